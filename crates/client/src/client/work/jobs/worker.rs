//! Workers: what an attempt means for its job.

use std::sync::Arc;
use std::time::Duration;

use quorate_kv_api::jobs::PAYLOAD;
use quorate_runtime::executor::TaskFuture;
use tracing::{Span, info_span, warn};

use super::claiming::JobSource;
use super::ending::{JobClaim, JobEnding};
use super::isolation::{Admission, JobGate};
use super::monitor::QueueMonitor;
use super::postponed::PostponeCause;
use super::{Job, Jobs};
use crate::client::base::background::unless;
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::refusals::refusal_in;
use crate::client::base::work_report::{AttemptOutcome, WorkEntry};
use crate::client::keys::request::Range;
use crate::client::work::runner::attempt::{KeptWorkClaim, RunContext};
use crate::client::work::runner::claim::{AnyWorkClaim, AttemptEnd, ClaimedWork, WorkClaim};
use crate::client::work::runner::{AnyItem, NextWorkClaim, Runner, WorkSource};

impl<T: Send + Unpin + 'static> Jobs<T> {
    /// Returns a runner, which works on the jobs until its replica shuts down.
    ///
    /// If a handler fails because the quota or a limit has refused one of its requests, the attempt
    /// does not count. The job then waits, from 1 s up to about 30 s.
    ///
    /// ```
    /// # use quorate::recipes::Jobs;
    /// # async fn example(mails: Jobs<String>) -> Result<(), quorate::Error> {
    /// # async fn send(_: &str) -> std::io::Result<()> { Ok(()) }
    /// // Every replica runs this code, and one of them gets each job.
    /// mails.runner().concurrency(8).run(async |job| send(job.payload()).await).await?;
    /// # Ok(()) }
    /// ```
    pub fn runner(&self) -> Runner<Job<T>> {
        Runner::new(&self.queue.client, self.source().into_shared())
    }
}

impl<T> Runner<Job<T>> {
    /// Sets how many handlers run at once. Default 1, which is also the least.
    pub fn concurrency(mut self, concurrency: usize) -> Self {
        self.settings.concurrency = concurrency;
        self
    }
}

impl JobSource {
    fn into_shared(self) -> Arc<dyn WorkSource> {
        Arc::new(self)
    }

    /// Waits for a job that may start in this process. Returns `None` once the runner stops.
    async fn claim_for_runner(
        &self,
        context: &Arc<RunContext>,
    ) -> Result<Option<(AnyItem, KeptWorkClaim)>, Error> {
        let client = &self.queue.client;
        let gate = JobGate::of(client);
        while unless(context.stop.begun(), gate.open(client)).await.is_some()
            && let Some(claimed) = self.claim_within(None, Some(context)).await?
        {
            let work = AnyWorkClaim(claimed.claim.clone());
            let pass = match gate.admit(&claimed.claim, context.concurrency) {
                Admission::Start(pass) => pass,
                Admission::StartAlone(pass) => {
                    let id = &claimed.claim.id;
                    warn!(name = self.queue.name(), id, "{RUNS_ALONE}");
                    let mut waiting = WaitingJob(Some(claimed.claim));
                    let drained = gate.drained(client, self.queue.claim_ttl);
                    unless(context.stop.begun(), unless(work.keep_renewing(), drained)).await;
                    waiting.0 = None;
                    pass
                }
                Admission::GiveBack(ending) => {
                    claimed.claim.give_back(ending);
                    continue;
                }
            };
            return Ok(Some((claimed.job, KeptWorkClaim::new(work, context).holding(pass))));
        }
        Ok(None)
    }
}

/// Releases its job if the runner is dropped before the handler starts.
struct WaitingJob(Option<Arc<JobClaim>>);

impl Drop for WaitingJob {
    fn drop(&mut self) {
        if let Some(claim) = self.0.take() {
            claim.give_back(JobEnding::Release);
        }
    }
}

impl WorkSource for JobSource {
    fn name(&self) -> (&'static str, String) {
        ("jobs", self.queue.name())
    }

    fn claim(&self, context: Arc<RunContext>) -> NextWorkClaim {
        let source = self.clone();
        let runtime = self.queue.client.runtime();
        Pending::steps(runtime, async move { source.claim_for_runner(&context).await })
    }

    fn demand(&self) -> usize {
        self.queue.pool.demand()
    }

    fn monitor(&self, entry: Arc<WorkEntry>) -> TaskFuture {
        Box::pin(QueueMonitor::run(self.queue.clone(), entry))
    }
}

impl ClaimedWork for JobClaim {
    fn claim(&self) -> &WorkClaim {
        &self.claim
    }

    fn span(&self, queue: &str) -> Span {
        info_span!("job", queue, id = self.id, attempt = self.attempt)
    }

    fn is_suspended(&self) -> bool {
        matches!(*self.ending.lock(), Some(JobEnding::Sleep(_)))
    }

    fn end(self: Arc<Self>, end: &AttemptEnd) -> Pending<AttemptOutcome> {
        let own = self.ending.lock().clone();
        let is_own = own.is_some();
        let is_in_transaction = self.claim.is_ending() && !is_own;
        let ending =
            own.unwrap_or_else(|| self.decided.get_or_init(|| self.ending_after(end)).clone());
        if matches!(ending, JobEnding::Retry(..) | JobEnding::Postpone(..)) {
            self.queue.pool.note_failure(&self.id);
        }
        if is_own && matches!(ending, JobEnding::Postpone(..)) {
            self.queue.note_postponed(&self.id, PostponeCause::Hindered);
        }
        let has_result = matches!(ending, JobEnding::Acknowledge) && self.result.lock().is_some();
        let is_over =
            matches!(end, AttemptEnd::Succeeded) || ending.outcome() == AttemptOutcome::Dead;
        Pending::steps(self.queue.client.runtime(), async move {
            let outcome = match self.carry_out(&ending, is_in_transaction).await {
                Err(error) if has_result && refusal_in(&error).is_some() => {
                    let (_, pause) = self.queue.note_postponed(&self.id, PostponeCause::Hindered);
                    let reason = format!("its result was refused: {error}");
                    let ending = JobEnding::postpone(pause, &reason);
                    *self.ending.lock() = Some(ending.clone());
                    self.carry_out(&ending, false).await?
                }
                outcome => outcome?,
            };
            if is_over && outcome != AttemptOutcome::Postponed {
                self.queue.forget_postponed(&self.id);
            }
            Ok(outcome)
        })
    }
}

impl JobClaim {
    /// Ends the claim, unless a transaction of the handler has.
    async fn carry_out(
        &self,
        ending: &JobEnding,
        is_in_transaction: bool,
    ) -> Result<AttemptOutcome, Error> {
        let payload = Range::key(self.queue.key(PAYLOAD, &self.id)).count_only();
        if is_in_transaction
            && self.claim.endings.may_have_ended()
            && self.queue.client.range(payload.at_least(self.claim.token)).await?.count == 0
        {
            return Ok(AttemptOutcome::Done);
        }
        // The handler's own request, or an earlier one of the runner, may have failed.
        match self.finish(ending).await {
            Err(Error::Recipe(RecipeError::ClaimLost { .. }))
                if self.claim.endings.may_have_ended() && !is_in_transaction =>
            {
                Ok(ending.outcome())
            }
            result => result.map(|()| ending.outcome()),
        }
    }

    fn ending_after(&self, end: &AttemptEnd) -> JobEnding {
        match end {
            // This has no effect if that transaction has succeeded.
            AttemptEnd::Succeeded if self.claim.is_ending() => self.failure(None, UNCOMMITTED),
            AttemptEnd::Succeeded => JobEnding::Acknowledge,
            AttemptEnd::Failed(failure) if failure.refusal.is_some() => {
                match self.queue.note_postponed(&self.id, PostponeCause::Hindered) {
                    (waited, _) if failure.is_presumed && waited > PRESUMED_FOR => {
                        self.failure(None, &failure.reason)
                    }
                    (_, pause) => JobEnding::postpone(pause, &failure.reason),
                }
            }
            AttemptEnd::Failed(failure) => self.failure(None, &failure.reason),
            AttemptEnd::Stopped | AttemptEnd::Lost => JobEnding::Release,
        }
    }
}

const RUNS_ALONE: &str = "a job runs alone, because its process may have crashed with it";

const UNCOMMITTED: &str = "the transaction with the acknowledgement has not succeeded";

/// An error that is only presumed to pass may last, so its job must die in the end.
const PRESUMED_FOR: Duration = Duration::from_hours(1);
