//! Keeps the revision of a watch up with the store while only other keys change.
//!
//! A waiting watch advances without cost, but reports that only at the end of its wait. So the wait
//! ends just after each confirmation while the store changes, and is long while it does not.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use quorate_kv_api::{KvError, Query, Response};

use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::base::wait_line::{LineTicket, WaitLine};
use crate::client::keys::confirmation::Confirmations;
use crate::client::keys::watch::{WatchResponse, Watcher};

/// Lets a reader ask for the present revision of the watch.
#[derive(Default)]
pub(crate) struct ProgressDemand {
    is_raised: AtomicBool,
    tracker: WaitLine,
}

/// Sends the requests of a watcher.
pub(crate) struct ProgressTracker {
    confirmations: Arc<Confirmations>,
    demand: Arc<ProgressDemand>,
    on_change: LineTicket,
    on_demand: LineTicket,
    /// Whether the present wait is a long one.
    is_quiet: bool,
    /// A request beside the wait, which does not wait. A compaction can overtake it.
    probe: Option<Pending<Response>>,
    /// Whether a reader waits for the probe.
    is_demanded: bool,
}

impl ProgressDemand {
    pub(crate) fn raise(&self, client: &Client) {
        self.is_raised.store(true, Ordering::SeqCst);
        self.tracker.wake_all(&*client.runtime);
    }
}

impl ProgressTracker {
    pub(crate) fn new(confirmations: Arc<Confirmations>, demand: Arc<ProgressDemand>) -> Self {
        let on_change = confirmations.changed.listen();
        let on_demand = demand.tracker.listen();
        Self {
            confirmations,
            demand,
            on_change,
            on_demand,
            is_quiet: false,
            probe: None,
            is_demanded: false,
        }
    }

    /// Begins the next wait at once, because a compaction could overtake a watch without one.
    pub(super) fn begin(&mut self, watcher: &mut Watcher, context: &mut Context<'_>) {
        let until_next = self.confirmations.latest().1.saturating_since(watcher.client.now());
        let timeout = if self.is_quiet { QUIET_WAIT } else { until_next + ROUND_TRIP };
        let mut wait = watcher.client.backend.query(Query::Watch(watcher.query.clone()), timeout);
        if let Poll::Ready(reply) = wait.poll_result(context) {
            wait = Pending::ready(reply);
        }
        watcher.progress_interval = Some(timeout);
        watcher.pending = Some(wait.yielding());
        self.probe = None;
    }

    /// Returns the next response with events or with a later revision.
    pub(super) fn poll(
        &mut self,
        watcher: &mut Watcher,
        context: &mut Context<'_>,
    ) -> Poll<Result<WatchResponse, Error>> {
        loop {
            let from = watcher.query.from;
            let reply = match watcher.pending.as_mut().expect("it has begun").poll_result(context) {
                Poll::Ready(reply) => reply,
                Poll::Pending => ready!(self.poll_probe(watcher, context)),
            };
            let response = watcher.accept(reply).transpose()?;
            let has_moved = watcher.query.from > from;
            self.is_quiet = !has_moved && !self.is_behind(watcher);
            self.begin(watcher, context);
            if let Some(response) = response.filter(|_| has_moved) {
                return Poll::Ready(Ok(response));
            }
        }
    }

    /// Returns the response to a probe if that gets further than the watch has.
    fn poll_probe(
        &mut self,
        watcher: &Watcher,
        context: &mut Context<'_>,
    ) -> Poll<Result<Response, Error>> {
        self.on_demand.note_poll(context.waker());
        if self.is_quiet {
            self.on_change.note_poll(context.waker());
        }
        let mut pause = None;
        loop {
            if let Some(probe) = &mut self.probe {
                let result = ready!(probe.poll_result(context));
                self.probe = None;
                match result {
                    Ok(Response::Watch(update)) if update.batch.next > watcher.query.from => {
                        return Poll::Ready(Ok(Response::Watch(update)));
                    }
                    // A new load is faster than the end of the wait.
                    Err(error @ Error::Refused(KvError::Compacted { .. }))
                        if self.is_quiet
                            && (self.is_demanded
                                || self.demand.is_raised.load(Ordering::SeqCst)) =>
                    {
                        return Poll::Ready(Err(error));
                    }
                    Err(Error::Stopped(_) | Error::Refused(_)) => return Poll::Pending,
                    _ => pause = Some(watcher.client.after(ROUND_TRIP)),
                }
            }
            self.is_demanded = self.demand.is_raised.swap(false, Ordering::SeqCst);
            let is_wanted = self.is_demanded || (self.is_quiet && self.is_behind(watcher));
            if !is_wanted {
                return Poll::Pending;
            }
            let client = watcher.client.clone();
            let query = Query::WatchNow(watcher.query.clone());
            let pause =
                pause.take().filter(|_| !self.is_demanded).unwrap_or(Pending::ready(Ok(())));
            self.probe = Some(Pending::steps(client.runtime(), async move {
                pause.await?;
                client.query(query, Some).await
            }));
        }
    }

    fn is_behind(&self, watcher: &Watcher) -> bool {
        watcher.next_revision() <= self.confirmations.latest().0
    }
}

/// A compaction that overtakes the probe delays the revision by at most this.
const QUIET_WAIT: Duration = Duration::from_secs(3);

/// The time that a confirmation has to arrive. After a slower one, the next wait is this short.
const ROUND_TRIP: Duration = Duration::from_millis(200);
