//! A queue of jobs that outlive their workers.

mod claiming;
mod dead;
mod job;
mod worker;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::extended::{PutOptions, SEQUENCE_SIZE};
use quorate_kv_api::jobs::{self, DEAD, LATER, PAYLOAD, READY, TAKEN, encode_state};

use self::claiming::WorkerPool;
pub use self::dead::DeadJob;
pub use self::job::Job;
use super::AsyncTransaction;
use crate::client::computed::{put_next, whole_millis};
use crate::client::error::Error;
use crate::client::local::ScopedKey;
use crate::client::pending::Pending;
use crate::client::request::{Range, TxnOp, delete, put};
use crate::client::{Client, IN_KIND};

/// A queue of jobs with payloads of type `T`. Each job is worked on at least once: it stays until
/// it is acknowledged, and returns if its worker fails or dies. Ready jobs are claimed oldest
/// first.
///
/// The settings belong to the handle that claims. No clock of a worker has any effect.
///
/// ```
/// use quorate::recipes::Jobs;
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let mails = Jobs::new(&node, "jobs/mails");
/// mails.enqueue(&"welcome".into()).wait()?;
/// let job = mails.claim().wait()?;
/// assert_eq!(job.payload(), "welcome");
/// job.acknowledge().wait()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Jobs<T = Bytes> {
    queue: JobQueue,
    encode: fn(&T) -> Result<Bytes, PayloadError>,
    decode: fn(Bytes) -> Result<T, PayloadError>,
}

type PayloadError = Box<dyn std::error::Error + Send + Sync>;

/// What does not depend on the type of the payloads.
#[derive(Clone)]
struct JobQueue {
    client: Client,
    folder: Bytes,
    pool: Arc<WorkerPool>,
    visibility_timeout: Duration,
    attempts_max: u32,
    backoff: (Duration, Duration),
}

/// The numbers of jobs at one revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct JobCounts {
    /// Jobs that wait for a worker.
    pub ready: u64,
    /// Jobs that a worker has.
    pub claimed: u64,
    /// Jobs that wait for their delay or backoff.
    pub delayed: u64,
    /// Jobs that have used all their attempts.
    pub dead: u64,
}

impl Jobs {
    /// Returns the queue with this name, whose payloads are bytes. Nothing is sent yet.
    pub fn new(client: &Client, name: impl Into<String>) -> Self {
        let folder = Bytes::from(name.into() + "/");
        let queue = JobQueue {
            client: client.clone(),
            pool: client.local.shared(ScopedKey::new(client, folder.clone())),
            folder,
            visibility_timeout: Duration::from_secs(30),
            attempts_max: 10,
            backoff: (Duration::from_secs(1), Duration::from_secs(600)),
        };
        Self { queue, encode: |payload| Ok(payload.clone()), decode: Ok }
    }
}

#[cfg(feature = "serde")]
impl<T: serde::Serialize + serde::de::DeserializeOwned> Jobs<T> {
    /// Returns the queue with this name, whose payloads are stored as JSON. A claim that cannot
    /// decode a payload [fails](Job::fail) that job, and takes the next one.
    pub fn json(client: &Client, name: impl Into<String>) -> Self {
        Self {
            queue: Jobs::new(client, name).queue,
            encode: |payload| Ok(serde_json::to_vec(payload)?.into()),
            decode: |bytes| Ok(serde_json::from_slice(&bytes)?),
        }
    }
}

impl<T> Jobs<T> {
    /// Sets how long a claim lasts unless it is extended. Default 30 s, from 1 ms to 285 years.
    /// With a shorter one the jobs of dead workers return sooner, and so do those of slow ones.
    #[must_use]
    pub fn visibility_timeout(mut self, timeout: Duration) -> Self {
        self.queue.visibility_timeout = timeout;
        self
    }

    /// Sets the number of failed or expired claims after which a job is dead. Default 10, at least
    /// 1. With a million or more no job ever dies.
    #[must_use]
    pub fn attempts_max(mut self, attempts: u32) -> Self {
        self.queue.attempts_max = attempts;
        self
    }

    /// Sets the wait after the first failure, which doubles with each further one up to `max`. Up
    /// to a quarter is added at random. Default 1 s and 10 minutes; with zero there is no wait.
    #[must_use]
    pub fn backoff(mut self, first: Duration, max: Duration) -> Self {
        self.queue.backoff = (first, max);
        self
    }

    /// Adds a job, and returns its id.
    ///
    /// # Errors
    ///
    /// As [`Self::enqueue_after`].
    pub fn enqueue(&self, payload: &T) -> Pending<String> {
        self.enqueue_after(payload, Duration::ZERO)
    }

    /// Adds a job that becomes ready after `delay`, and returns its id.
    ///
    /// # Errors
    ///
    /// The errors of [`Self::enqueuing`] and of [`Client::put_with_ttl`].
    pub fn enqueue_after(&self, payload: &T, delay: Duration) -> Pending<String> {
        match self.enqueuing(payload, delay) {
            Ok(op) => self.queue.client.txn().then(op).commit().then(|txn| {
                Ok(id_in(&txn.nested(0).and_then(|puts| puts.kv(0)).expect(IN_KIND).key))
            }),
            Err(error) => Pending::ready(Err(error)),
        }
    }

    /// Returns an operation that adds a job, for a transaction in the same namespace.
    ///
    /// # Errors
    ///
    /// [`Error::Malformed`] if the payload cannot be encoded.
    pub fn enqueuing(&self, payload: &T, delay: Duration) -> Result<TxnOp, Error> {
        let key = self.queue.key(PAYLOAD, "");
        let payload = (self.encode)(payload).map_err(|cause| Error::Malformed {
            key: key.clone(),
            revision: 0,
            cause: cause.into(),
        })?;
        let ttl_ms = (!delay.is_zero()).then(|| whole_millis(delay));
        let options = PutOptions { ttl_ms, is_next: true, is_job: true, ..PutOptions::default() };
        let state = self.queue.key(if delay.is_zero() { READY } else { LATER }, "");
        let state = TxnOp::put_with(put(state, encode_state(0, "")), options);
        Ok(self.queue.client.txn().then(put_next(key, payload)).then(state).into())
    }

    /// Removes a job in any state; its worker loses the claim. Returns whether it existed.
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn cancel(&self, id: &str) -> Pending<bool> {
        let keys = [PAYLOAD, READY, TAKEN, LATER, DEAD].map(|kind| self.queue.key(kind, id));
        let txn = keys.into_iter().fold(self.queue.client.txn(), |txn, key| txn.then(delete(key)));
        txn.commit().then(|txn| Ok(txn.count(0) > 0))
    }

    /// Counts the jobs in each state.
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn counts(&self) -> Pending<JobCounts> {
        let mut txn = self.queue.client.txn();
        for state in [READY, TAKEN, LATER, DEAD] {
            txn = txn.then(self.queue.range(state).count_only());
        }
        txn.commit().then(|txn| {
            let [ready, claimed, delayed, dead] =
                [0, 1, 2, 3].map(|it| txn.count(it).unsigned_abs());
            Ok(JobCounts { ready, claimed, delayed, dead })
        })
    }
}

impl AsyncTransaction {
    /// Adds a job if the transaction commits.
    ///
    /// # Errors
    ///
    /// As [`Self::enqueue_after`].
    pub fn enqueue<T>(&mut self, jobs: &Jobs<T>, payload: &T) -> Result<(), Error> {
        self.enqueue_after(jobs, payload, Duration::ZERO)
    }

    /// Adds a job that becomes ready `delay` after the commit.
    ///
    /// # Errors
    ///
    /// As [`Jobs::enqueuing`], and
    /// [`RecipeError::OtherNamespace`](super::RecipeError::OtherNamespace).
    pub fn enqueue_after<T>(
        &mut self,
        jobs: &Jobs<T>,
        payload: &T,
        delay: Duration,
    ) -> Result<(), Error> {
        self.client.check_same_namespace(&jobs.queue.client)?;
        jobs.enqueuing(payload, delay).map(|op| self.write(op))
    }
}

impl JobQueue {
    fn key(&self, kind: &str, id: &str) -> Bytes {
        jobs::key(&self.folder, kind, id.as_bytes())
    }

    fn range(&self, kind: &str) -> Range {
        let (start, end) = jobs::range(&self.folder, kind);
        Range::between(start, end)
    }

    fn name(&self) -> String {
        String::from_utf8_lossy(&self.folder[..self.folder.len() - 1]).into_owned()
    }
}

fn id_in(key: &[u8]) -> String {
    String::from_utf8_lossy(&key[key.len().saturating_sub(SEQUENCE_SIZE)..]).into_owned()
}

impl<T> Clone for Jobs<T> {
    fn clone(&self) -> Self {
        Self { queue: self.queue.clone(), ..*self }
    }
}

impl<T> std::fmt::Debug for Jobs<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Jobs").field(&self.queue.name()).finish()
    }
}
