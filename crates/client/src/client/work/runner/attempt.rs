//! One call of a handler, from its claim to the end of that.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use quorate_types::Instant;
use tracing::{Instrument as _, warn};

use super::claim::{AnyWorkClaim, AttemptEnd};
use super::failure::failure_of;
use super::interruption::timed_out;
use crate::client::base::backend::{TaskHandle, TaskKind};
use crate::client::base::background::{RETRY_INTERVAL, in_background, unless};
use crate::client::base::refusals::refusal_in;

use crate::client::base::work_report::{AttemptOutcome, RunningAttempt, WorkEntry};
use crate::client::work::stop::{DROP_TIME, RETURN_TIME, WorkGuard, WorkStop};

/// What the attempts of a runner share.
pub(crate) struct RunContext {
    pub(crate) stop: WorkStop,
    pub(crate) entry: Arc<WorkEntry>,
    pub(crate) concurrency: usize,
    pub(super) timeout: Option<Duration>,
    /// The first and the last time of a refusal that concerns all its work.
    pub(super) refused: Mutex<Option<(Instant, Instant)>>,
}

/// A claim of a runner. Dropping it gives the work back.
pub(crate) struct KeptWorkClaim {
    work: AnyWorkClaim,
    context: Arc<RunContext>,
    /// What has to be recorded; `None` once it is.
    end: Option<AttemptEnd>,
    _running: RunningAttempt,
    /// It runs in the background, so that the handler may block.
    _keeper: TaskHandle,
    /// What its source keeps for as long as the attempt lasts.
    _held: Option<Box<dyn Send + Sync>>,
}

/// Passes an item to a handler, and records the outcome.
pub(super) fn attempt<I, E, F>(item: I, kept: KeptWorkClaim, handler: F) -> impl Future<Output = ()>
where
    E: Into<Box<dyn std::error::Error + Send + Sync>>,
    F: AsyncFnOnce(&I) -> Result<(), E>,
{
    let context = kept.context.clone();
    let work = kept.work.clone();
    let span = work.0.span(&context.entry.name);
    let attempt = async move {
        let claim = work.0.claim();
        let end = {
            // A handler may panic before it has returned its future.
            let call = pin!(async { handler(&item).await });
            let mut failure = None;
            // The handler is polled first, so it sees its interruption before it is dropped.
            let returned = async { failure = failure_of(call).await };
            let interruption = unless(returned, claim.interruption()).await;
            let end = interruption.or_else(|| claim.noticed_interruption());
            end.unwrap_or(failure.map_or(AttemptEnd::Succeeded, AttemptEnd::Failed))
        };
        kept.finish(end).await;
    };
    attempt.instrument(span)
}

impl KeptWorkClaim {
    pub(crate) fn new(work: AnyWorkClaim, context: &Arc<RunContext>) -> Self {
        let client = &context.stop.client;
        let own = KeeperEnd(work.clone());
        let guard = WorkGuard::new(client);
        let shared = context.clone();
        let keeper = async move {
            keep(&own, &shared).await;
            drop(guard);
        };
        let _keeper = client.runtime.spawn(TaskKind::Own, Box::pin(keeper));
        let _running = context.entry.begin_attempt(client);
        let end = Some(AttemptEnd::Stopped);
        Self { work, context: context.clone(), end, _running, _keeper, _held: None }
    }

    pub(crate) fn holding(mut self, held: impl Send + Sync + 'static) -> Self {
        self._held = Some(Box::new(held));
        self
    }

    /// Records the end, and then pauses if the store refuses all work.
    fn finish(mut self, end: AttemptEnd) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let context = self.context.clone();
            self.record(end.clone()).await;
            drop(self);
            if let AttemptEnd::Failed(failure) = end
                && failure.refuses_all(&context.entry.name)
            {
                context.pause().await;
            }
        })
    }

    pub(crate) async fn record(&mut self, end: AttemptEnd) {
        let WorkEntry { kind, name, .. } = &*self.context.entry;
        // A claim that is given back before its handler has begun is not interrupted.
        let is_unbegun =
            matches!(end, AttemptEnd::Stopped) && !self.work.0.claim().is_interrupted();
        if !is_unbegun && !self.work.0.is_suspended() {
            end.log(&self.context.entry);
        }
        let recording = end_claim(&self.work, self.end.insert(end));
        let outcome = unless(self.context.stop.overdue(RETURN_TIME), recording).await;
        let Some(outcome) = outcome else { return };
        self.end = None;
        self.context.entry.count(outcome);
        match outcome {
            AttemptOutcome::Dead => warn!(name, "a job is dead"),
            AttemptOutcome::Lost => warn!(kind, name, "an attempt has lost its claim"),
            _ => {}
        }
    }
}

impl Drop for KeptWorkClaim {
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M483))]
    fn drop(&mut self) {
        let client = &self.context.stop.client;
        let entry = self.context.entry.clone();

        let Some(end) = self.end.take() else { return };
        let work = self.work.clone();
        let guard = WorkGuard::new(client);
        in_background(client, async move {
            entry.count(end_claim(&work, &end).await);
            drop(guard);
        });
    }
}

impl RunContext {
    /// Waits longer the longer the store has refused writes. Further claims would only fill it.
    async fn pause(&self) {
        let now = self.stop.client.now();
        let lasting = self.refused.lock().filter(|(_, last)| now <= *last + 2 * PAUSE_MAX);
        let first = lasting.map_or(now, |(first, _)| first);
        *self.refused.lock() = Some((first, now));
        let pause = self.stop.client.after((now - first).clamp(PAUSE_FIRST, PAUSE_MAX));
        unless(self.stop.begun(), pause).await;
    }
}

/// Interrupts the handler when its claim is no longer kept, also because the member has stopped.
struct KeeperEnd(AnyWorkClaim);

impl Drop for KeeperEnd {
    fn drop(&mut self) {
        self.0.0.claim().interrupt(AttemptEnd::Lost);
    }
}

/// Renews a claim, and interrupts its handler when that is due.
async fn keep(KeeperEnd(work): &KeeperEnd, context: &RunContext) {
    let claim = work.0.claim();
    let timing = async {
        claim.interrupt(timed_out(&claim.client, context.timeout).await);
        pending::<()>().await;
    };
    let lost = unless(unless(timing, work.keep_renewing()), claim.lost());
    if unless(context.stop.overdue(Duration::ZERO), lost).await.is_some() {
        return;
    }
    claim.interrupt(AttemptEnd::Stopped);
    // A runner drops its handler first, unless that blocks.
    if claim.client.after(DROP_TIME).await.is_ok() {
        end_claim(work, &AttemptEnd::Stopped).await;
    }
}

/// Repeats the end of a claim until it was carried out or can no longer be.
pub(crate) async fn end_claim(work: &AnyWorkClaim, end: &AttemptEnd) -> AttemptOutcome {
    if matches!(end, AttemptEnd::Lost) {
        return AttemptOutcome::Lost;
    }
    loop {
        let ending = work.0.clone().end(end);
        match ending.await {
            Ok(outcome) => return outcome,
            // A tick that is done must not run again only because the store is full.
            Err(error) if refusal_in(&error).is_some() && matches!(end, AttemptEnd::Succeeded) => {
                drop(work.0.claim().client.after(PAUSE_FIRST).await)
            }
            Err(error) if !error.is_retryable() => return AttemptOutcome::Lost,
            // If the member has stopped, the next request fails.
            Err(_) => drop(work.0.claim().client.after(RETRY_INTERVAL).await),
        }
    }
}

const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
