//! A claimed job.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use quorate_kv_api::jobs::JobStep;

use super::ending::{JobClaim, JobEnding};
use crate::client::base::pending::Pending;
use crate::client::keys::computed::whole_millis;
use crate::client::keys::txn::{Conditional, Fence, Txn};
use crate::client::transactions::transact::AsyncTransaction;
use crate::client::work::runner::claim::AnyWorkClaim;
#[cfg(doc)]
use {crate::client::base::recipe_error::RecipeError, quorate_kv_api::KvError};

/// A job that a worker has claimed. If it is dropped, the job returns when its
/// [claim expires](crate::recipes::Jobs::claim_ttl).
///
/// A [runner](crate::recipes::Jobs::runner) acknowledges the job when its handler returns `Ok`, and
/// fails it after an error. So most handlers only read the payload:
///
/// ```
/// # use quorate::recipes::Jobs;
/// # async fn example(mails: &Jobs<String>) -> Result<(), quorate::Error> {
/// # async fn send(_: &str, _: &str) -> std::io::Result<()> { Ok(()) }
/// mails.runner().run(async |job| send(job.payload(), job.idempotency_key()).await).await?;
/// # Ok(()) }
/// ```
///
/// # Errors
///
/// Its requests fail with [`RecipeError::ClaimLost`] once the claim has expired or was ended, and
/// with the [errors of every request](crate::Client#errors).
#[must_use = "a job returns to its queue unless it is acknowledged"]
pub struct Job<T = bytes::Bytes> {
    pub(super) claim: Arc<JobClaim>,
    pub(super) payload: T,
}

impl<T> Job<T> {
    /// Returns the payload.
    pub fn payload(&self) -> &T {
        &self.payload
    }

    /// Returns the id, which is the same in all attempts. Another cluster has the same ids, so give
    /// an outside system the [idempotency key](Self::idempotency_key).
    pub fn id(&self) -> &str {
        &self.claim.id
    }

    /// Returns a key that no other job has, in this cluster or in any other one. It is the same in
    /// all attempts, also after a restore, and has at most 44 digits, letters and hyphens.
    ///
    /// For a job that was enqueued before its cluster had version 8, it is the [id](Self::id).
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::Job;
    /// # async fn example(job: &Job) -> Result<(), Error> {
    /// # async fn charge(_: &[u8], _: &str) -> Result<(), Error> { Ok(()) }
    /// // The provider charges once, although the job may run twice.
    /// charge(job.payload(), job.idempotency_key()).await?;
    /// # Ok(()) }
    /// ```
    pub fn idempotency_key(&self) -> &str {
        &self.claim.idempotency_key
    }

    /// Returns the number of this attempt, from 1.
    pub fn attempt(&self) -> u32 {
        self.claim.attempt
    }

    /// Returns the fencing token. Every later claim has a greater one.
    pub fn token(&self) -> i64 {
        self.claim.claim.token
    }

    /// Returns the fence for a transaction: the claim is still valid.
    ///
    /// ```
    /// # use quorate::{Client, Error};
    /// # use quorate::recipes::Job;
    /// # async fn example(db: &Client, job: &Job) -> Result<(), Error> {
    /// // A worker that has lost the job cannot overwrite the progress of the next one.
    /// db.txn().fenced(job.held()).then(quorate::put("imports/progress", "40")).commit().await?;
    /// # Ok(()) }
    /// ```
    pub fn held(&self) -> Fence {
        Fence::of(&self.claim.queue.client, self.claim.claim.held())
    }

    /// Returns a future that completes when work on this attempt must end: the job was cancelled,
    /// the claim is lost, or the timeout or the grace period of its runner is over. A loss shows
    /// within about a second, if the cluster can be reached. Give it to tasks that the handler
    /// starts. What a handler returns after it has seen this does not count.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::Job;
    /// # async fn example(job: &Job) -> Result<(), Error> {
    /// # fn spawn_converter(_: &[u8], _stop: quorate::Pending<()>) {}
    /// // The runner drops the handler, but not the tasks that it has started.
    /// spawn_converter(job.payload(), job.interrupted());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// None: the interruption is the result.
    pub fn interrupted(&self) -> Pending<()> {
        AnyWorkClaim(self.claim.clone()).interrupted()
    }

    /// Returns whether a runner has [interrupted](Self::interrupted) this attempt. It
    /// suits a handler that blocks.
    pub fn is_interrupted(&self) -> bool {
        self.claim.claim.notice_interruption()
    }

    /// Removes the job, because it is done.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::Jobs;
    /// # async fn example(mails: &Jobs) -> Result<(), Error> {
    /// let job = mails.claim().await?;
    /// println!("sending {:?}", job.payload());
    /// job.acknowledge().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`Job`].
    pub fn acknowledge(&self) -> Pending<()> {
        self.claim.end_as_asked(JobEnding::Acknowledge)
    }

    /// Returns a transaction that removes the job if the claim is still valid. Operations that the
    /// caller adds to it take effect once for the job.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::Job;
    /// # async fn example(job: &Job) -> Result<(), Error> {
    /// let response = job.acknowledging().then(quorate::add("mails/sent", 1)).commit().await?;
    /// if !response.succeeded {
    ///     println!("the claim was lost, so this attempt has counted nothing");
    /// }
    /// # Ok(()) }
    /// ```
    pub fn acknowledging(&self) -> Txn<Conditional> {
        self.claim.acknowledging().ending_claim(self.claim.claim.prepare_ending())
    }

    /// Lets the claim last for `timeout` from now.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::Error;
    /// # use quorate::recipes::Job;
    /// # async fn example(job: &Job) -> Result<(), Error> {
    /// # async fn upload(_: &[u8]) -> Result<(), Error> { Ok(()) }
    /// for part in job.payload().chunks(64 * 1024) {
    ///     job.extend(Duration::from_secs(60)).await?;
    ///     upload(part).await?;
    /// }
    /// job.acknowledge().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::InvalidTtl`]; see also [`Job`].
    pub fn extend(&self, timeout: Duration) -> Pending<()> {
        self.claim.unless_lost(self.claim.send(JobStep::Extend(whole_millis(timeout)), ""))
    }

    /// Makes the job ready again at once. The attempt does not count.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::Job;
    /// # async fn example(job: &Job, is_busy: bool) -> Result<(), Error> {
    /// // This process cannot do the work now, but another one may.
    /// if is_busy {
    ///     return job.release().await;
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`Job`].
    pub fn release(&self) -> Pending<()> {
        self.claim.end_as_asked(JobEnding::Release)
    }

    /// Lets the job return after `delay`. The attempt does not count. While other jobs are ready,
    /// postponed ones get a quarter of the claims.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::{Client, Error};
    /// # use quorate::recipes::Job;
    /// # async fn example(db: &Client, job: &Job) -> Result<(), Error> {
    /// if db.get("mails/paused").await?.is_some() {
    ///     return job.postpone(Duration::from_secs(60)).await;
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::InvalidTtl`]; see also [`Job`].
    pub fn postpone(&self, delay: Duration) -> Pending<()> {
        self.claim.end_as_asked(JobEnding::postpone(delay, ""))
    }

    /// Lets the job return after its backoff, or [buries](Self::bury) it after the last attempt.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::Job;
    /// # async fn example(job: &Job) -> Result<(), Error> {
    /// # async fn send(_: &[u8]) -> std::io::Result<()> { Ok(()) }
    /// if let Err(error) = send(job.payload()).await {
    ///     job.fail(error).await?;
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`Job`].
    pub fn fail(&self, reason: impl Display) -> Pending<()> {
        self.claim.end_as_asked(self.claim.failure(None, reason))
    }

    /// [Fails](Self::fail) the job, with `delay` in place of its backoff.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::Error;
    /// # use quorate::recipes::Job;
    /// # async fn example(job: &Job, status: u16) -> Result<(), Error> {
    /// if status == 429 {
    ///     return job.retry_after(Duration::from_mins(2), "the provider limits our rate").await;
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::InvalidTtl`]; see also [`Job`].
    pub fn retry_after(&self, delay: Duration, reason: impl Display) -> Pending<()> {
        self.claim.end_as_asked(self.claim.failure(Some(delay), reason))
    }

    /// Gives up: makes the job a dead one, whatever attempts it has left. The first 1,024 bytes of
    /// a reason are kept if there is room.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::Job;
    /// # async fn example(job: &Job<String>) -> Result<(), Error> {
    /// // No further attempt can help.
    /// if !job.payload().contains('@') {
    ///     return job.bury("the address is invalid").await;
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`Job`].
    #[doc(alias = "give_up")]
    pub fn bury(&self, reason: impl Display) -> Pending<()> {
        self.claim.end_as_asked(JobEnding::bury(reason))
    }
}

impl AsyncTransaction {
    /// [Requires](Self::require) that the claim is still valid, and removes the job. So the
    /// transaction takes effect once for the job.
    ///
    /// ```
    /// # use quorate::{Client, Error};
    /// # use quorate::recipes::Job;
    /// # async fn example(db: &Client, job: &Job) -> Result<(), Error> {
    /// // The sale counts once, even if the job runs twice.
    /// db.transact(async |tx| {
    ///     tx.write(quorate::add("sales", 1));
    ///     tx.acknowledge(job);
    ///     Ok::<_, Error>(())
    /// })
    /// .await?;
    /// # Ok(()) }
    /// ```
    pub fn acknowledge<T>(&mut self, job: &Job<T>) {
        self.require(job.held());
        self.endings.push(job.claim.claim.prepare_ending());
        job.claim.final_writes().into_iter().for_each(|write| self.write(write));
    }
}

impl<T> std::fmt::Debug for Job<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Job({}, attempt {}, token {})", self.id(), self.attempt(), self.token())
    }
}

impl<T> From<&Job<T>> for Fence {
    fn from(holder: &Job<T>) -> Self {
        holder.held()
    }
}
