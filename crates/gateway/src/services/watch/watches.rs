//! The active watches of one stream.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use quorate::api::WatchResponse;
use quorate::simulation::noting_deferral;
use quorate::{Error, Watcher};
use tokio::sync::OwnedSemaphorePermit;

/// The active watches of one stream by id. Only woken watches are polled, so that thousands can
/// wait.
#[derive(Default)]
pub(super) struct WatchSet {
    running: BTreeMap<i64, ActiveWatch>,
    /// The watches whose next events wait for memory. They are behind, but not in the queue.
    deferred: BTreeSet<i64>,
    /// Whether a mark waits for them.
    is_mark_due: bool,
    bells: Arc<WakeQueue>,
}

struct ActiveWatch {
    watcher: Watcher,
    bell: Arc<WatchWaker>,
    is_paused: bool,
    /// Returned to the connection's limit together with the watch.
    _permits: OwnedSemaphorePermit,
}

/// The watches to poll, in the order in which they were woken.
#[derive(Default)]
struct WakeQueue {
    rung: Mutex<VecDeque<WakeSource>>,
    stream: AtomicWaker,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum WakeSource {
    Watch(i64),
    /// All watches woken before this mark have been polled when it is reached.
    Mark,
}

/// Adds a watch to the queue when it is woken.
struct WatchWaker {
    id: i64,
    /// Whether the watch is in the queue.
    is_rung: AtomicBool,
    bells: Arc<WakeQueue>,
}

/// The result of [`WatchSet::next`].
pub(super) enum WatchUpdate {
    /// A response of a watch, or the error that ended it.
    By(i64, Result<WatchResponse, Error>),
    /// All watches woken before [`WatchSet::mark`] have been polled.
    Mark,
}

impl WatchSet {
    pub(super) fn contains(&self, id: i64) -> bool {
        self.running.contains_key(&id)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    pub(super) fn insert(&mut self, id: i64, watcher: Watcher, _permits: OwnedSemaphorePermit) {
        let bell = WatchWaker { id, is_rung: AtomicBool::new(false), bells: self.bells.clone() };
        let bell = Arc::new(bell);
        bell.wake_by_ref();
        self.running.insert(id, ActiveWatch { watcher, bell, is_paused: false, _permits });
    }

    /// Removes a watch; returns whether it existed.
    pub(super) fn remove(&mut self, id: i64) -> bool {
        self.deferred.remove(&id);
        self.running.remove(&id).is_some()
    }

    /// Stops polling a watch until [`Self::resume`].
    pub(super) fn pause(&mut self, id: i64) {
        self.running.entry(id).and_modify(|running| running.is_paused = true);
    }

    pub(super) fn resume(&mut self, id: i64) {
        if let Some(running) = self.running.get_mut(&id) {
            running.is_paused = false;
            running.bell.wake_by_ref();
        }
    }

    /// Returns the next revision of each watch.
    pub(super) fn positions(&self) -> impl Iterator<Item = i64> {
        self.running.values().map(|running| running.watcher.next_revision())
    }

    /// Returns whether a watch may have events up to `revision`.
    pub(super) fn is_behind(&self, revision: i64) -> bool {
        let rung = self.bells.rung.lock();
        !self.deferred.is_empty()
            || rung.iter().any(|rung| match rung {
                WakeSource::Watch(id) => self
                    .running
                    .get(id)
                    .is_some_and(|running| running.watcher.next_revision() <= revision),
                WakeSource::Mark => false,
            })
    }

    /// Adds a mark, which is returned after all watches woken so far have been polled.
    pub(super) fn mark(&mut self) {
        self.is_mark_due = !self.deferred.is_empty();
        if !self.is_mark_due {
            self.bells.ring(WakeSource::Mark);
        }
    }

    /// Waits for the next result. It can be cancelled without loss.
    pub(super) async fn next(&mut self) -> WatchUpdate {
        std::future::poll_fn(|context| self.poll_next(context)).await
    }

    /// Waits for the next result of one watch. The others keep their places in the queue.
    pub(super) async fn next_of(&mut self, id: i64) -> WatchUpdate {
        let running = self.running.get_mut(&id).expect("a watch runs until it fails");
        let received = std::future::poll_fn(|context| running.watcher.poll_next(context)).await;
        let received = received.expect("a watch ends only after an error");
        running.bell.wake_by_ref();
        if received.is_err() {
            self.running.remove(&id);
        }
        WatchUpdate::By(id, received)
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<WatchUpdate> {
        if self.is_mark_due {
            self.mark();
        }
        self.bells.stream.register(context.waker());
        for _ in 0..TURN_MAX {
            let Some(rung) = self.bells.rung.lock().pop_front() else { return Poll::Pending };
            let WakeSource::Watch(id) = rung else { return Poll::Ready(WatchUpdate::Mark) };
            // A cancelled watch may be woken once more.
            let Some(running) = self.running.get_mut(&id) else { continue };
            let (polled, is_deferred) = noting_deferral(|| running.poll());
            self.deferred.extend(is_deferred.then_some(id));
            if let Poll::Ready(Some(received)) = polled {
                self.deferred.remove(&id);
                if received.is_err() {
                    self.running.remove(&id);
                }
                return Poll::Ready(WatchUpdate::By(id, received));
            }
            // A watcher that wakes itself has used up its time.
            if running.bell.is_rung.load(Ordering::SeqCst) {
                break;
            }
        }
        // Lets other tasks run.
        context.waker().wake_by_ref();
        Poll::Pending
    }
}

impl ActiveWatch {
    fn poll(&mut self) -> Poll<Option<Result<WatchResponse, Error>>> {
        // Reset before polling, so that no concurrent wake-up is missed.
        self.bell.is_rung.store(false, Ordering::SeqCst);
        if self.is_paused {
            return Poll::Pending;
        }
        let waker = Waker::from(self.bell.clone());
        let polled = self.watcher.poll_next(&mut Context::from_waker(&waker));
        if polled.is_ready() {
            // There may be more events immediately.
            self.bell.wake_by_ref();
        }
        polled
    }
}

impl WakeQueue {
    fn ring(&self, rung: WakeSource) {
        self.rung.lock().push_back(rung);
        self.stream.wake();
    }
}

impl Wake for WatchWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_rung.swap(true, Ordering::SeqCst) {
            self.bells.ring(WakeSource::Watch(self.id));
        }
    }
}

/// The number of watches polled without a result before other tasks run.
const TURN_MAX: usize = 256;
