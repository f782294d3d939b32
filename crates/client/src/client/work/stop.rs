//! The orderly end of the claimed work of a process: jobs, ticks, shards and deliveries.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_types::Instant;
use quorate_types::errors::StopCause;

use crate::client::Client;
use crate::client::base::background::before;
use crate::client::base::error::Error;
use crate::client::base::wait_line::WaitLine;

#[derive(Default)]
struct ProcessWork {
    /// When all claims are given back. From when it is set, nothing is claimed.
    deadline: Mutex<Option<Instant>>,
    guards: AtomicUsize,
    waiters: WaitLine,
}

/// The stop of one runner, which also follows that of its process.
#[derive(Clone)]
pub(crate) struct WorkStop {
    pub(crate) client: Client,
    deadline: Arc<Mutex<Option<Instant>>>,
}

/// Lets a shutdown wait, because something is claimed or may be.
pub(crate) struct WorkGuard(Arc<ProcessWork>);

impl Client {
    /// Lets the recipes of this handle and its relatives claim no more, and give back at
    /// `deadline` what they still have. Applications must not use it.
    #[doc(hidden)]
    pub fn stop_work(&self, deadline: Instant) {
        self.set_deadline(&self.process_work().deadline, deadline);
    }

    /// Returns whether a shutdown still has to wait for them, for a write that has not left, or for
    /// an item that is being put back. Applications must not use it.
    #[doc(hidden)]
    pub fn has_work(&self) -> bool {
        let work = self.process_work();
        let is_busy = work.guards.load(Ordering::SeqCst) > 0 || self.has_unsent_writes();
        (is_busy && work.deadline.lock().is_none_or(|it| self.now() < it + RETURN_TIME))
            || self.has_open_returns()
    }

    /// Waits until that is over. Applications must not use it.
    #[doc(hidden)]
    pub async fn work_ended(&self) {
        while self.has_work() && self.after(LOOK_INTERVAL).await.is_ok() {}
    }

    /// Waits until the member or the replica has stopped, and returns the error of its requests.
    pub(crate) async fn stopped(&self) -> Error {
        let end = before(self, self.now() + FOR_EVER, pending::<()>()).await;
        end.err().unwrap_or(Error::Stopped(StopCause::Closed))
    }

    fn set_deadline(&self, slot: &Mutex<Option<Instant>>, deadline: Instant) {
        let mut slot = slot.lock();
        if slot.is_none_or(|known| deadline < known) {
            *slot = Some(deadline);
            drop(slot);
            self.process_work().waiters.wake_all(&*self.runtime);
        }
    }

    fn process_work(&self) -> &Arc<ProcessWork> {
        self.local.part()
    }
}

impl WorkStop {
    pub(crate) fn new(client: &Client) -> Self {
        Self { client: client.clone(), deadline: Arc::default() }
    }

    /// Stops this runner alone.
    pub(crate) fn begin(&self, grace_period: Duration) {
        self.client.set_deadline(&self.deadline, self.client.now() + grace_period);
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.deadline().is_some()
    }

    /// Returns whether this runner alone was stopped.
    pub(crate) fn has_begun_alone(&self) -> bool {
        self.deadline.lock().is_some()
    }

    pub(crate) async fn begun(&self) {
        self.changed(None).await;
    }

    /// Waits until `delay` after the deadline, which may move forward, or until the member stops.
    pub(crate) async fn overdue(&self, delay: Duration) {
        let mut deadline = self.changed(None).await;
        while let Ok(Some(earlier)) =
            before(&self.client, deadline + delay, self.changed(Some(deadline))).await
        {
            deadline = earlier;
        }
    }

    /// Returns a guard for a claim that is about to be sent; `None` once the stop has begun.
    pub(crate) fn admit(&self) -> Option<WorkGuard> {
        // The guard comes first, so that a stop that begins after the check waits for it.
        let guard = WorkGuard::new(&self.client);
        (!self.has_begun()).then_some(guard)
    }

    async fn changed(&self, known: Option<Instant>) -> Instant {
        let other = || self.deadline().filter(|it| Some(*it) != known);
        self.client.process_work().waiters.until(other).await
    }

    fn deadline(&self) -> Option<Instant> {
        let of_process = *self.client.process_work().deadline.lock();
        of_process.into_iter().chain(*self.deadline.lock()).min()
    }
}

impl std::fmt::Debug for WorkStop {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("WorkStop").field(&self.deadline()).finish()
    }
}

impl WorkGuard {
    pub(crate) fn new(client: &Client) -> Self {
        client.process_work().guards.fetch_add(1, Ordering::SeqCst);
        Self(client.process_work().clone())
    }
}

impl Drop for WorkGuard {
    fn drop(&mut self) {
        self.0.guards.fetch_sub(1, Ordering::SeqCst);
    }
}

/// The default time of handlers after a signal. It ends before that of Kubernetes.
pub(crate) const GRACE_PERIOD: Duration = Duration::from_secs(25);

/// The time after the deadline in which a runner drops its handler and ends the claim itself.
pub(crate) const DROP_TIME: Duration = Duration::from_millis(100);

/// The time after the deadline in which claims are given back. Without a quorum they expire.
pub(crate) const RETURN_TIME: Duration = Duration::from_millis(1_500);

const LOOK_INTERVAL: Duration = Duration::from_millis(10);
const FOR_EVER: Duration = Duration::from_secs(100 * 365 * 86_400);
