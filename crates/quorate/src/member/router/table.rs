//! The connections of one server of HTTP, and the memory that they take without doing any work.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_types::ByteSize;
use tokio::time::{Instant, timeout_at};

use super::connection::{CONNECTION_SIZE, HttpConnection, IdleStanding};

/// Closes connections that are idle for too long, or that take the room of others. A new one is
/// never refused for memory, so probes and members get through. Applications must not use it.
pub struct ConnectionTable {
    room: usize,
    /// What connections have taken since they were last summed up.
    added: AtomicUsize,
    /// The large headers of running requests. They have as much room again.
    running_size: AtomicUsize,
    /// Whether the server had no descriptor for another connection at its last check.
    is_full: AtomicBool,
    connections: Mutex<Vec<Weak<HttpConnection>>>,
    checked: Mutex<Instant>,
}

impl ConnectionTable {
    /// Creates a table whose idle connections and unfinished requests take about `room`.
    pub fn new(room: ByteSize) -> Arc<Self> {
        Arc::new(Self {
            room: usize::try_from(room.bytes()).unwrap_or(usize::MAX),
            added: AtomicUsize::new(0),
            running_size: AtomicUsize::new(0),
            is_full: AtomicBool::new(false),
            connections: Mutex::default(),
            checked: Mutex::new(Instant::now()),
        })
    }

    /// Adds a connection that was just accepted.
    pub fn add(self: &Arc<Self>) -> Arc<HttpConnection> {
        let connection = Arc::new(HttpConnection::new(self.clone()));
        self.connections.lock().push(Arc::downgrade(&connection));
        self.note_growth(CONNECTION_SIZE);
        connection
    }

    /// Closes idle connections until `future` completes, and sooner on a full server.
    pub async fn check_during<T>(&self, future: impl Future<Output = T>, is_full: bool) -> T {
        let interval = if is_full { FULL_INTERVAL } else { CHECK_INTERVAL };
        let mut future = pin!(future);
        loop {
            if self.checked.lock().elapsed() >= interval {
                *self.checked.lock() = Instant::now();
                self.is_full.store(is_full, Ordering::Relaxed);
                self.open().iter().for_each(|connection| connection.close_if_idle(is_full));
                self.shrink_to(self.room);
            }
            let next = *self.checked.lock() + interval;
            if let Ok(output) = timeout_at(next, future.as_mut()).await {
                return output;
            }
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// Counts more memory. The sum is taken only for each part of the room, so the work for a
    /// connection stays constant.
    pub(super) fn note_growth(&self, size: usize) {
        let part = self.room / ROOM_PARTS;
        if self.added.fetch_add(size, Ordering::Relaxed) + size >= part {
            self.added.store(0, Ordering::Relaxed);
            self.shrink_to(self.room - part);
        }
    }

    /// Takes room for the header of a request, unless that is used up.
    pub(super) fn hold_header(&self, size: usize) -> bool {
        let add = |held: usize| held.checked_add(size).filter(|sum| *sum <= self.room);
        size == 0 || self.running_size.try_update(Ordering::Relaxed, Ordering::Relaxed, add).is_ok()
    }

    pub(super) fn release_header(&self, size: usize) {
        self.running_size.fetch_sub(size, Ordering::Relaxed);
    }

    /// Closes the connections that have been idle for the longest time. A client may be about to
    /// use one that was active a moment ago, so those stay until twice the room is taken.
    fn shrink_to(&self, size_max: usize) {
        let idle = self.open().into_iter().filter_map(|it| Some((it.idleness()?, it)));
        let mut idle = Vec::from_iter(idle);
        let mut size: usize = idle.iter().map(|(idleness, _)| idleness.size).sum();
        idle.sort_by_key(|(idleness, _)| (idleness.standing, idleness.since));
        for (idleness, connection) in idle {
            let limit = match idleness.standing {
                IdleStanding::Stale => size_max,
                IdleStanding::Recent => size_max.saturating_add(self.room),
                IdleStanding::New => usize::MAX,
            };
            if size <= limit {
                break;
            }
            size -= idleness.size;
            connection.close();
        }
    }

    fn open(&self) -> Vec<Arc<HttpConnection>> {
        let mut connections = self.connections.lock();
        connections.retain(|connection| connection.strong_count() > 0);
        connections.iter().filter_map(Weak::upgrade).collect()
    }
}

impl std::fmt::Debug for ConnectionTable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ConnectionTable").field("room", &self.room).finish_non_exhaustive()
    }
}

const ROOM_PARTS: usize = 8;

/// How often idle connections are looked for, usually and while new ones have to wait.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
pub(super) const FULL_INTERVAL: Duration = Duration::from_millis(100);
