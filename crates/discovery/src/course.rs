//! A running search: its progress, deadline and cancellation.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use crossbeam::channel::{self, Receiver, RecvTimeoutError, Sender};
use parking_lot::Mutex;
use quorate_types::Backoff;
use tracing::{info, warn};

use crate::error::DiscoveryError;

/// The progress of a search.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Progress {
    /// How many members the cluster will have; 0 while unknown.
    pub size: usize,
    /// How many of them were found.
    pub found: usize,
    /// Why the latest request failed. It is retried. `None` after a success.
    pub trouble: Option<String>,
}

/// The state that all clones of a discovery share.
pub(crate) struct SearchState {
    progress: Mutex<Progress>,
    /// Dropped to cancel the search, which disconnects `cancelled`.
    going: Mutex<Option<Sender<()>>>,
    cancelled: Receiver<()>,
}

impl SearchState {
    pub(crate) fn new() -> Arc<Self> {
        let (going, cancelled) = channel::bounded(0);
        let progress = Mutex::default();
        let going = Mutex::new(Some(going));
        Arc::new(Self { progress, going, cancelled })
    }

    pub(crate) fn cancel(&self) {
        self.going.lock().take();
    }

    pub(crate) fn progress(&self) -> Progress {
        self.progress.lock().clone()
    }
}

/// One search, from its start to its deadline.
pub(crate) struct SearchRun {
    shared: Arc<SearchState>,
    deadline: Option<Instant>,
    /// Begins again after each success.
    backoff: Backoff,
}

impl SearchRun {
    pub(crate) fn begin(shared: Arc<SearchState>, within: Option<Duration>) -> Self {
        *shared.progress.lock() = Progress::default();
        // A timeout that overflows the clock means no deadline.
        let deadline = within.and_then(|within| Instant::now().checked_add(within));
        Self { shared, deadline, backoff: Backoff::new(PAUSE_FIRST, PAUSE_MAX) }
    }

    /// Records how many members were found.
    pub(crate) fn found(&mut self, found: usize, size: usize) {
        self.backoff.reset();
        let mut progress = self.shared.progress.lock();
        if (progress.found, progress.size) != (found, size) {
            info!(found, size, "found members of the new cluster");
        }
        *progress = Progress { size, found, trouble: None };
    }

    /// Runs `work` on a thread of its own. If the search ends first, that thread is abandoned and
    /// ends by itself: it holds nothing of importance.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, DiscoveryError> {
        if self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return Err(self.late());
        }
        let (sender, receiver) = channel::bounded(1);
        let body = move || drop(sender.send(work()));
        let spawned = thread::Builder::new().name("quorate-discovery".to_owned()).spawn(body);
        spawned.map_err(|error| DiscoveryError::Failed { detail: error.to_string() })?;
        let late = self.deadline.map_or_else(channel::never, channel::at);
        crossbeam::select! {
            recv(receiver) -> done => done.map_err(|_| DiscoveryError::Failed {
                detail: "the discovery thread panicked".to_owned(),
            }),
            recv(self.shared.cancelled) -> _ => Err(DiscoveryError::Cancelled),
            recv(late) -> _ => Err(self.late()),
        }
    }

    /// Waits before the next attempt, longer after each failure: 2, 4, 8 up to 256 seconds, as etcd
    /// does.
    pub(crate) fn back_off(&mut self, trouble: String) -> Result<(), DiscoveryError> {
        let pause = self.backoff.next_pause();
        warn!(trouble, ?pause, "discovery request failed, retrying");
        self.shared.progress.lock().trouble = Some(trouble);
        let left = self.deadline.map(|at| at.saturating_duration_since(Instant::now()));
        let ended = self.shared.cancelled.recv_timeout(left.unwrap_or(pause).min(pause));
        match ended {
            Err(RecvTimeoutError::Timeout) if left.is_some_and(|left| left <= pause) => {
                Err(self.late())
            }
            Err(RecvTimeoutError::Timeout) => Ok(()),
            _ => Err(DiscoveryError::Cancelled),
        }
    }

    fn late(&self) -> DiscoveryError {
        let Progress { size, found, trouble } = self.shared.progress();
        DiscoveryError::TimedOut { found, size, trouble }
    }
}

const PAUSE_FIRST: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(256);
