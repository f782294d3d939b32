//! The ways in which the claim of a job ends.

use std::fmt::Display;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_kv_api::jobs::{JobRequest, JobStep, PAYLOAD, TAKEN, decode_state};
use quorate_kv_api::{CommandRequest as _, DeleteRangeRequest, KeyValue, KvError, TxnResponse};
use quorate_types::backports::floor_char_boundary;

use super::{JobQueue, id_in, send_step};
use crate::client::IN_KIND;
use crate::client::base::background::in_background;
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::work_report::AttemptOutcome;
use crate::client::keys::computed::whole_millis;
use crate::client::keys::request::delete;
use crate::client::keys::txn::Txn;
use crate::client::work::runner::claim::WorkClaim;

pub(super) struct JobClaim {
    pub(super) queue: JobQueue,
    pub(super) id: String,
    pub(super) attempt: u32,
    pub(super) claim: WorkClaim,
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
            Self::Release => AttemptOutcome::Returned,
            Self::Postpone(..) => AttemptOutcome::Postponed,
            Self::Retry(..) => AttemptOutcome::Failed,
            Self::Bury(_) => AttemptOutcome::Dead,
        }
    }
}

impl JobClaim {
    pub(super) fn new(queue: &JobQueue, state: &KeyValue) -> Arc<Self> {
        let (attempt, _) = decode_state(&state.value);
        let id = id_in(&state.key);
        let claim = WorkClaim::new(
            &queue.client,
            queue.key(TAKEN, &id),
            state.create_revision,
            queue.visibility_timeout,
        );
        Arc::new(Self {
            queue: queue.clone(),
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
        let (JobEnding::Postpone(delay, _) | JobEnding::Retry(delay, _)) = ending else {
            return Ok(());
        };
        self.request(JobStep::Postpone(whole_millis(*delay)), "")
            .check(self.queue.client.backend.limits())
    }

    pub(super) fn finish(&self, ending: &JobEnding) -> Pending<()> {
        self.unless_lost(match ending {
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
        })
    }

    pub(super) fn acknowledging(&self) -> Txn {
        self.deletions()
            .into_iter()
            .fold(self.queue.client.txn().when(self.claim.held()), Txn::then)
    }

    pub(super) fn deletions(&self) -> [DeleteRangeRequest; 2] {
        [TAKEN, PAYLOAD].map(|kind| delete(self.queue.key(kind, &self.id)))
    }

    pub(super) fn send(&self, step: JobStep, reason: &str) -> Pending<TxnResponse> {
        send_step(&self.queue.client, self.request(step, reason))
    }

    pub(super) fn unless_lost(&self, request: Pending<TxnResponse>) -> Pending<()> {
        let lost = RecipeError::ClaimLost { name: self.id.clone(), token: self.claim.token };
        request.then(|txn| if txn.succeeded { Ok(()) } else { Err(lost.into()) })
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
                    send_step(&client, second).await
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
    reason.truncate(floor_char_boundary(&reason, REASON_SIZE_MAX));
    reason
}

const REASON_SIZE_MAX: usize = 1_024;
