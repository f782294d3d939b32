//! A claimed job.

use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_kv_api::jobs::{JobRequest, JobStep, PAYLOAD, TAKEN, decode_state};
use quorate_kv_api::{Compare, DeleteRangeRequest, KeyValue, KvError, TxnResponse};
use quorate_types::backports::floor_char_boundary;

use super::{JobQueue, id_in};
use crate::client::backend::TaskHandle;
use crate::client::computed::whole_millis;
use crate::client::error::Error;
use crate::client::pending::Pending;
use crate::client::recipes::renewal::keep_renewing;
use crate::client::recipes::{AsyncTransaction, RecipeError};
use crate::client::request::{create_revision, delete};
use crate::client::txn::Txn;

/// A job that a worker has claimed. If it is dropped, the job returns after its visibility timeout.
///
/// # Errors
///
/// Its requests fail with [`RecipeError::ClaimLost`] once the claim has expired or was ended, and
/// with the [errors of every request](crate::Client#errors).
#[must_use = "a job returns to its queue unless it is acknowledged"]
pub struct Job<T = bytes::Bytes> {
    claim: JobClaim,
    payload: T,
    /// Whether a transaction was given the acknowledgement.
    is_in_transaction: AtomicBool,
}

#[derive(Clone)]
pub(super) struct JobClaim {
    queue: JobQueue,
    id: String,
    token: i64,
    attempt: u32,
}

impl<T> Job<T> {
    pub(super) fn new(claim: JobClaim, payload: T) -> Self {
        Self { claim, payload, is_in_transaction: AtomicBool::new(false) }
    }

    /// Returns the payload.
    pub fn payload(&self) -> &T {
        &self.payload
    }

    /// Returns the id, which is the same in all attempts.
    pub fn id(&self) -> &str {
        &self.claim.id
    }

    /// Returns the number of this attempt, from 1.
    pub fn attempt(&self) -> u32 {
        self.claim.attempt
    }

    /// Returns the fencing token. Every later claim has a greater one.
    pub fn token(&self) -> i64 {
        self.claim.token
    }

    /// Returns a comparison for a transaction: the claim is still valid.
    pub fn held(&self) -> Compare {
        create_revision(self.claim.queue.key(TAKEN, self.id())).equals(self.token())
    }

    /// Removes the job, because it is done.
    ///
    /// # Errors
    ///
    /// See [`Job`].
    pub fn acknowledge(&self) -> Pending<()> {
        self.claim.unless_lost(self.acknowledging().commit())
    }

    /// Returns a transaction that removes the job if the claim is still valid. Operations that the
    /// caller adds to it take effect once for the job.
    pub fn acknowledging(&self) -> Txn {
        let txn = self.claim.queue.client.txn().when(self.held());
        self.deletions().into_iter().fold(txn, Txn::then)
    }

    /// Lets the claim last for `timeout` from now.
    ///
    /// # Errors
    ///
    /// [`KvError::InvalidTtl`]; see also [`Job`].
    pub fn extend(&self, timeout: Duration) -> Pending<()> {
        self.claim.step(JobStep::Extend(whole_millis(timeout)))
    }

    /// Makes the job ready again at once. The attempt does not count.
    ///
    /// # Errors
    ///
    /// See [`Job`].
    pub fn release(&self) -> Pending<()> {
        self.claim.step(JobStep::Release(()))
    }

    /// Lets the job return after `delay`. The attempt does not count.
    ///
    /// # Errors
    ///
    /// [`KvError::InvalidTtl`]; see also [`Job`].
    pub fn postpone(&self, delay: Duration) -> Pending<()> {
        self.claim.step(JobStep::Postpone(whole_millis(delay)))
    }

    /// Lets the job return after its backoff, or [buries](Self::bury) it after the last attempt.
    ///
    /// # Errors
    ///
    /// See [`Job`].
    pub fn fail(&self, reason: impl Display) -> Pending<()> {
        self.claim.fail(reason.to_string())
    }

    /// Makes the job a dead one. The first 1,024 bytes of the reason are kept if there is room.
    ///
    /// # Errors
    ///
    /// See [`Job`].
    pub fn bury(&self, reason: impl Display) -> Pending<()> {
        self.claim.bury(reason.to_string())
    }

    pub(super) fn keep_extending(&self) -> TaskHandle {
        let claim = self.claim.clone();
        let timeout = claim.queue.visibility_timeout;
        let extend = move || drop(claim.step(JobStep::Extend(whole_millis(timeout))));
        keep_renewing(&self.claim.queue.client, timeout, extend)
    }

    pub(super) fn has_own_acknowledgement(&self) -> bool {
        self.is_in_transaction.load(Ordering::Relaxed)
    }

    fn deletions(&self) -> [DeleteRangeRequest; 2] {
        self.is_in_transaction.store(true, Ordering::Relaxed);
        [TAKEN, PAYLOAD].map(|kind| delete(self.claim.queue.key(kind, self.id())))
    }
}

impl AsyncTransaction {
    /// [Requires](Self::require) that the claim is still valid, and removes the job. So the
    /// transaction takes effect once for the job.
    pub fn acknowledge<T>(&mut self, job: &Job<T>) {
        self.require(job.held());
        job.deletions().into_iter().for_each(|deletion| self.write(deletion));
    }
}

impl JobClaim {
    pub(super) fn new(queue: JobQueue, state: &KeyValue) -> Self {
        let (attempt, _) = decode_state(&state.value);
        Self { queue, id: id_in(&state.key), token: state.create_revision, attempt }
    }

    pub(super) fn step(&self, step: JobStep) -> Pending<()> {
        self.unless_lost(self.queue.client.write(JobRequest {
            folder: self.queue.folder.clone(),
            id: self.id.clone().into(),
            token: self.token,
            step: Some(step),
            attempts_max: 0,
        }))
    }

    pub(super) fn fail(&self, reason: String) -> Pending<()> {
        if self.attempt >= self.queue.attempts_max {
            return self.bury(reason);
        }
        let (first, max) = self.queue.backoff;
        let factor = 2_u32.saturating_pow(self.attempt.saturating_sub(1));
        let wait_ms = whole_millis(first.saturating_mul(factor).min(max)).max(1);
        let spread_ms = self.queue.client.random() % (wait_ms / 4 + 1);
        self.step(JobStep::Retry(wait_ms.saturating_add(spread_ms)))
    }

    fn bury(&self, mut reason: String) -> Pending<()> {
        reason.truncate(floor_char_boundary(&reason, REASON_SIZE_MAX));
        let buried = self.step(JobStep::Bury(reason));
        let claim = self.clone();
        Pending::steps(self.queue.client.runtime(), async move {
            match buried.await {
                Err(error @ Error::Refused(KvError::NoSpace | KvError::LimitExceeded { .. }))
                    if !error.is_retryable() => {}
                other => return other,
            }
            claim.step(JobStep::Bury(String::new())).await
        })
    }

    fn unless_lost(&self, request: Pending<TxnResponse>) -> Pending<()> {
        let lost = RecipeError::ClaimLost { name: self.id.clone(), token: self.token };
        request.then(|txn| if txn.succeeded { Ok(()) } else { Err(lost.into()) })
    }
}

impl<T> std::fmt::Debug for Job<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Job({}, attempt {}, token {})", self.id(), self.attempt(), self.token())
    }
}

const REASON_SIZE_MAX: usize = 1_024;
