//! The time in which a runner works on one shard, whatever the type of its handler.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use quorate_types::Instant;
use tracing::{Span, info, info_span};

use super::Shard;
use super::health::HandlerEnd;
use super::participant::Participant;
use crate::client::base::background::unless;
use crate::client::base::work_report::{AttemptOutcome, RunningAttempt};
use crate::client::work::runner::claim::AttemptEnd;
use crate::client::work::runner::failure::WorkFailure;
use crate::client::work::stop::{WorkGuard, WorkStop};

/// Dropping it lets a revoked shard move.
pub(super) struct Shift {
    pub(super) shard: Shard,
    participant: Arc<Participant>,
    stop: WorkStop,
    grace_period: Duration,
    running: Option<(RunningAttempt, WorkGuard)>,
    /// When a handler has first ended with an error that may be due to an outage.
    first_outage: Option<Instant>,
}

impl Shift {
    pub(super) fn new(
        shard: Shard,
        participant: Arc<Participant>,
        stop: WorkStop,
        grace_period: Duration,
    ) -> Self {
        // The shard moves after that time.
        let grace_period = grace_period.min(participant.assignment.handover_timeout);
        Self { shard, participant, stop, grace_period, running: None, first_outage: None }
    }

    /// Waits until a handler may start, and returns its span; `None` if the shift is over.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M532))]
    pub(super) fn begin_call(&mut self) -> BoxFuture<'_, Option<Span>> {
        Box::pin(async {
            let Participant { assignment, entry, health, .. } = &*self.participant;
            let next_start = health.lock().next_start(self.shard.number());
            if let Some(next_start) = next_start {
                unless(self.ending(), assignment.client.runtime().timer(next_start)).await?.ok()?;
            }
            let guard = self.stop.admit()?;
            if self.shard.is_revoked() {
                return None;
            }
            self.running = Some((entry.begin_attempt(&assignment.client), guard));
            let (name, shard, token) = (&entry.name, self.shard.number(), self.shard.token());
            if assignment.count == 1 {
                info!(name, token, "this process runs the singleton");
            }
            Some(info_span!("shard", name, shard, token))
        })
    }

    /// Completes when the handler has to be dropped.
    pub(super) fn interruption(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let grace = async {
                self.ending().await;
                if !self.grace_period.is_zero() {
                    // The only replica keeps its shards during a shutdown.
                    self.shard.revoke();
                    let period = self.stop.client.after(self.grace_period);
                    unless(self.stop.overdue(Duration::ZERO), period).await;
                }
            };
            unless(self.lost(), grace).await;
        })
    }

    /// Notes how a call has ended: `None` if it was dropped, or else with its failure.
    pub(super) fn end_call(&mut self, end: Option<Option<WorkFailure>>) {
        self.running = None;
        let Participant { assignment, entry, health, .. } = &*self.participant;
        let is_over = self.shard.is_revoked() || self.stop.has_begun();
        let end = match end {
            Some(None) if !is_over => HandlerEnd::Returned,
            Some(Some(failure)) if !is_over => {
                AttemptEnd::Failed(failure.clone()).log(entry);
                // An outage that is longer than the time to live would have ended the shift.
                let now = assignment.client.now();
                let is_outage = failure.refusal.is_some_and(|error| error.is_retryable())
                    && now < *self.first_outage.get_or_insert(now) + assignment.session_ttl;
                if is_outage { HandlerEnd::Outage } else { HandlerEnd::Failed(failure.reason) }
            }
            _ if self.shard.session().is_lost() => return entry.count(AttemptOutcome::Lost),
            _ => return entry.count(AttemptOutcome::Returned),
        };
        let has_returned = matches!(end, HandlerEnd::Returned);
        entry.count(if has_returned { AttemptOutcome::Done } else { AttemptOutcome::Failed });
        let keeps_failing = health.lock().note(self.shard.number(), end, assignment.client.now());
        self.participant.report();
        // The cause may lie in this process. It joins again, as the last one.
        if keeps_failing && assignment.count == 1 && self.participant.has_others() {
            let _abandoned = self.shard.session().clone().close();
        }
    }

    /// Completes when the work should end.
    async fn ending(&self) {
        unless(self.stop.begun(), unless(self.lost(), self.shard.revoked())).await;
    }

    /// Looks at the clock each time that it is polled, so a process that was suspended does not
    /// poll its handler again.
    async fn lost(&self) {
        let _lost = self.shard.session().lost().await;
    }
}
