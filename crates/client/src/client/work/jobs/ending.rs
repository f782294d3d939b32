//! The ways in which the claim of a job ends.

use std::fmt::Display;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_kv_api::jobs::{JobRequest, JobStep, PAYLOAD, SERIES, StateMark, TAKEN, decode_state};
use quorate_kv_api::{CommandRequest as _, KeyValue, KvError, TxnResponse};
use tracing::warn;

use super::{JobQueue, id_in};
use crate::client::IN_KIND;
use crate::client::base::background::{in_background, persist};
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::work_report::AttemptOutcome;
use crate::client::keys::computed::whole_millis;
use crate::client::keys::request::{TxnOp, delete};
use crate::client::keys::txn::Txn;
use crate::client::work::runner::claim::WorkClaim;
use crate::client::work::stop::WorkGuard;

pub(super) struct JobClaim {
    pub(super) queue: JobQueue,
    pub(super) id: String,
    pub(super) attempt: u32,
    pub(super) claim: WorkClaim,
    /// The id, after the name of its series if it has one.
    pub(super) idempotency_key: String,
    /// What has happened to the job before this attempt.
    pub(super) mark: StateMark,
    #[cfg(feature = "serde")]
    pub(super) steps: super::steps::StepBook,
    #[cfg(feature = "serde")]
    pub(super) activity: super::sleeping::StepActivity,
    /// The put of the result, which goes with the acknowledgement.
    pub(super) result: Mutex<Option<TxnOp>>,
    /// What the handler has asked for. It stands, whatever the handler returns.
    pub(super) ending: Mutex<Option<JobEnding>>,
    /// What the runner has decided otherwise, and repeats through an outage.
    pub(super) decided: OnceLock<JobEnding>,
}

#[derive(Clone)]
pub(super) enum JobEnding {
    Acknowledge,
    Release,
    Postpone(Duration, String),
    Retry(Duration, String),
    Bury(String),
    /// The handler has not begun.
    Defer(Duration),
    #[cfg_attr(not(feature = "serde"), expect(dead_code, reason = "only steps sleep"))]
    Sleep(Duration),
}

impl JobEnding {
    pub(super) fn bury(reason: impl Display) -> Self {
        Self::Bury(shortened(reason))
    }

    pub(super) fn postpone(delay: Duration, reason: &str) -> Self {
        Self::Postpone(delay.max(Duration::from_millis(1)), shortened(reason))
    }

    pub(super) fn outcome(&self) -> AttemptOutcome {
        match self {
            Self::Acknowledge => AttemptOutcome::Done,
            Self::Release | Self::Defer(_) => AttemptOutcome::Returned,
            Self::Postpone(..) | Self::Sleep(_) => AttemptOutcome::Postponed,
            Self::Retry(..) => AttemptOutcome::Failed,
            Self::Bury(_) => AttemptOutcome::Dead,
        }
    }
}

impl JobClaim {
    /// `further` has the pairs that follow the payload in the response to the claim.
    pub(super) fn new(queue: &JobQueue, state: &KeyValue, further: &[KeyValue]) -> Arc<Self> {
        let (attempt, _) = decode_state(&state.value);
        let id = id_in(&state.key);
        let claim = WorkClaim::new(
            &queue.client,
            queue.key(TAKEN, &id),
            state.create_revision,
            queue.claim_ttl,
        );
        let idempotency_key = match further.iter().find(|kv| kv.key.ends_with(SERIES.as_bytes())) {
            Some(series) => format!("{}-{id}", String::from_utf8_lossy(&series.value)),
            None => id.clone(),
        };
        Arc::new(Self {
            queue: queue.clone(),
            idempotency_key,
            mark: StateMark::of(&state.value),
            #[cfg(feature = "serde")]
            steps: super::steps::StepBook::after_claim(further),
            #[cfg(feature = "serde")]
            activity: Default::default(),
            result: Mutex::default(),
            id,
            attempt,
            claim,
            ending: Mutex::default(),
            decided: OnceLock::new(),
        })
    }

    /// Returns the ending of a failed attempt, with the backoff unless there is a `delay`.
    pub(super) fn failure(&self, delay: Option<Duration>, reason: impl Display) -> JobEnding {
        if self.attempt >= self.queue.attempts_max {
            return JobEnding::bury(reason);
        }
        let wait_ms = whole_millis(self.queue.backoff.pause_at(self.attempt.saturating_sub(1)));
        let spread_ms = self.queue.client.random() % (wait_ms / 4 + 1);
        let delay = delay.unwrap_or(Duration::from_millis(wait_ms.saturating_add(spread_ms)));
        JobEnding::Retry(delay.max(Duration::from_millis(1)), shortened(reason))
    }

    pub(super) fn check(&self, ending: &JobEnding) -> Result<(), KvError> {
        let (JobEnding::Postpone(delay, _) | JobEnding::Retry(delay, _) | JobEnding::Sleep(delay)) =
            ending
        else {
            return Ok(());
        };
        self.request(JobStep::Postpone(whole_millis(*delay)), "")
            .check(self.queue.client.backend.limits())
    }

    /// Ends the claim as the handler has asked. That stands, whatever the handler returns.
    pub(super) fn end_as_asked(&self, ending: JobEnding) -> Pending<()> {
        if let Err(invalid) = self.check(&ending) {
            return Pending::ready(Err(invalid.into()));
        }
        if let JobEnding::Retry(_, reason) | JobEnding::Bury(reason) = &ending {
            warn!(
                name = self.queue.name(),
                id = self.id,
                reason,
                "a handler has reported a failure"
            );
        }
        self.claim.prepare_ending();
        self.ending.lock().get_or_insert(ending.clone());
        self.finish(&ending)
    }

    /// Ends the claim of a job that no handler has got, also through an outage.
    pub(super) fn give_back(self: Arc<Self>, ending: JobEnding) {
        let client = self.queue.client.clone();
        let guard = WorkGuard::new(&client);
        in_background(&client, async move {
            persist(&self.queue.client, || self.finish(&ending)).await;
            drop(guard);
        });
    }

    pub(super) fn finish(&self, ending: &JobEnding) -> Pending<()> {
        let endings = self.claim.endings.clone();
        self.unless_lost(endings.counting(|| self.send_ending(ending), |txn| txn.succeeded))
    }

    fn send_ending(&self, ending: &JobEnding) -> Pending<TxnResponse> {
        match ending {
            JobEnding::Defer(delay) => self.send(JobStep::Defer(whole_millis(*delay)), ""),
            JobEnding::Sleep(delay) => self.send(JobStep::Sleep(whole_millis(*delay)), ""),
            JobEnding::Acknowledge => self.acknowledging().commit(),
            JobEnding::Release => self.send(JobStep::Release(()), ""),
            JobEnding::Postpone(delay, reason) => {
                let step = JobStep::Postpone(whole_millis(*delay));
                self.or_without_reason(self.send(step.clone(), reason), step)
            }
            JobEnding::Retry(delay, reason) => {
                let step = JobStep::Retry(whole_millis(*delay));
                self.or_without_reason(self.send(step.clone(), reason), step)
            }
            JobEnding::Bury(reason) => self.or_without_reason(
                self.send(JobStep::Bury(reason.clone()), ""),
                JobStep::Bury(String::new()),
            ),
        }
    }

    pub(super) fn acknowledging(&self) -> Txn {
        self.final_writes()
            .into_iter()
            .fold(self.queue.client.txn().comparing(self.claim.held()), Txn::then)
    }

    /// Returns the operations of the acknowledgement.
    pub(super) fn final_writes(&self) -> Vec<TxnOp> {
        let deletions = [TAKEN, PAYLOAD].map(|kind| delete(self.queue.key(kind, &self.id)).into());
        deletions.into_iter().chain(self.result.lock().clone()).collect()
    }

    pub(super) fn lost_error(&self) -> Error {
        RecipeError::ClaimLost { name: self.id.clone(), token: self.claim.token }.into()
    }

    pub(super) fn send(&self, step: JobStep, reason: &str) -> Pending<TxnResponse> {
        self.queue.client.write(self.request(step, reason))
    }

    pub(super) fn unless_lost(&self, request: Pending<TxnResponse>) -> Pending<()> {
        let lost = self.lost_error();
        request.then(|txn| if txn.succeeded { Ok(()) } else { Err(lost) })
    }

    /// Sends `step` if there is no room for the `first` request, even if the caller does not wait.
    fn or_without_reason(
        &self,
        first: Pending<TxnResponse>,
        step: JobStep,
    ) -> Pending<TxnResponse> {
        use KvError::{LimitExceeded, NoSpace, RequestTooLarge};
        let client = self.queue.client.clone();
        let second = self.request(step, "");
        let (promise, pending) = client.runtime.promise();
        in_background(&self.queue.client, async move {
            let response = match first.await {
                Err(Error::Refused(NoSpace | LimitExceeded { .. } | RequestTooLarge { .. })) => {
                    client.write(second).await
                }
                other => other,
            };
            promise(response.map(Into::into));
        });
        pending.pick(|response| response.into_command().expect(IN_KIND))
    }

    fn request(&self, step: JobStep, reason: &str) -> JobRequest {
        JobRequest {
            id: self.id.clone().into(),
            token: self.claim.token,
            ..self.queue.request(step, reason)
        }
    }
}

fn shortened(reason: impl Display) -> String {
    let mut reason = reason.to_string();
    reason.truncate(reason.floor_char_boundary(REASON_SIZE_MAX));
    reason
}

const REASON_SIZE_MAX: usize = 1_024;
