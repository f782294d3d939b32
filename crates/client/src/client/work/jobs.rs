//! A queue of jobs that outlive their workers.

mod ages;
mod cancel;
mod claiming;
mod dead;
mod ending;
mod enqueue;
mod isolation;
mod job;
mod listing;
mod monitor;
mod postponed;
#[cfg(feature = "serde")]
mod results;
mod settling;
#[cfg(feature = "serde")]
mod sleeping;
mod status;
#[cfg(feature = "serde")]
mod steps;
mod unfinished;
mod worker;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::TxnResponse;
use quorate_kv_api::extended::SEQUENCE_SIZE;
use quorate_kv_api::jobs::labels::BLOCKED;
use quorate_kv_api::jobs::{self, DEAD, JobRequest, JobStep, LATER, READY, TAKEN};
use quorate_types::Backoff;

use self::claiming::WorkerPool;
pub use self::dead::DeadJob;
pub use self::enqueue::{EnqueuedJob, JobOptions, JobTicket};
pub use self::job::Job;
pub use self::listing::ListedJob;
#[cfg(feature = "serde")]
pub use self::results::JobResult;
pub use self::status::{JobState, JobStatus};
use crate::client::Client;
use crate::client::base::local::ScopedKey;
use crate::client::base::pending::Pending;
use crate::client::keys::computed::whole_millis;
use crate::client::keys::request::Range;

/// A queue of jobs with payloads of type `T`. Each job is worked on at least once: it stays until
/// it is acknowledged, and returns if its worker fails or dies. Ready jobs are claimed oldest
/// first, and [groups](JobOptions::group) take turns.
/// [Postponed](Job::postpone) jobs mostly yield.
///
/// The settings belong to the handle that claims. No time of day has any effect.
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
    decode: Decoder<T>,
}

type Decoder<T> = fn(Bytes) -> Result<T, PayloadError>;
type PayloadError = Box<dyn std::error::Error + Send + Sync>;

/// What does not depend on the type of the payloads.
#[derive(Clone)]
struct JobQueue {
    client: Client,
    folder: Bytes,
    pool: Arc<WorkerPool>,
    claim_ttl: Duration,
    attempts_max: u32,
    backoff: Backoff,
    decode_timeout: Duration,
    keep_dead: Option<Duration>,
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
    /// Jobs that wait for others of their group.
    pub blocked: u64,
}

impl Jobs {
    /// Returns the queue with this name, whose payloads are bytes. Nothing is sent yet.
    pub fn new(client: &Client, name: impl Into<String>) -> Self {
        let queue = JobQueue::new(client, name.into());
        Self { queue, encode: |payload| Ok(payload.clone()), decode: Ok }
    }
}

#[cfg(feature = "serde")]
impl<T: serde::Serialize + serde::de::DeserializeOwned> Jobs<T> {
    /// Returns the queue with this name, whose payloads are stored as JSON. A claim that cannot
    /// decode a payload [leaves that job](Self::decode_timeout) to others, and takes the next one.
    pub fn json(client: &Client, name: impl Into<String>) -> Self {
        Self {
            queue: Jobs::new(client, name).queue,
            encode: |payload| Ok(crate::client::base::json::encode_readable(payload)?.into()),
            decode: |bytes| Ok(serde_json::from_slice(&bytes)?),
        }
    }
}

impl<T> Jobs<T> {
    /// Sets how long a claim lasts unless it is renewed, as a runner does. Default 30 s, from 1 ms
    /// to 285 years. With a shorter one the jobs of dead workers return sooner, and so do those of
    /// slow ones.
    #[must_use]
    #[doc(alias = "visibility_timeout")]
    pub fn claim_ttl(mut self, ttl: Duration) -> Self {
        self.queue.claim_ttl = ttl;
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
        self.queue.backoff = Backoff::new(first, max);
        self
    }

    /// Sets how long a payload that cannot be decoded waits for a worker of another version.
    /// Default one hour, from when this process first met it. After that, each claim
    /// [fails](Job::fail) the job; with zero, from the first one on.
    #[must_use]
    pub fn decode_timeout(mut self, timeout: Duration) -> Self {
        self.queue.decode_timeout = timeout;
        self
    }

    /// Sets the time after which a job that dies at this handle is removed, from 1 ms to 285 years.
    /// By default it stays.
    #[must_use]
    pub fn keep_dead(mut self, time: Duration) -> Self {
        self.queue.keep_dead = Some(time);
        self
    }

    /// Counts the jobs in each state.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::Jobs;
    /// # async fn example(mails: &Jobs) -> Result<(), Error> {
    /// let counts = mails.counts().await?;
    /// println!("{} mails wait, and {} have failed for good", counts.ready, counts.dead);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn counts(&self) -> Pending<JobCounts> {
        let counts = STATES.into_iter().map(|state| self.queue.range(state).count_only());
        counts
            .fold(self.queue.client.txn(), |txn, count| txn.then(count))
            .commit()
            .then(|txn| Ok(JobCounts::of(&txn)))
    }
}

impl JobCounts {
    /// Reads the counts of [`STATES`].
    fn of(txn: &TxnResponse) -> Self {
        let [ready, claimed, delayed, dead, blocked] =
            [0, 1, 2, 3, 4].map(|position| txn.count(position).unsigned_abs());
        Self { ready, claimed, delayed, dead, blocked }
    }
}

impl JobQueue {
    fn new(client: &Client, name: String) -> Self {
        let folder = Bytes::from(name + "/");
        Self {
            client: client.clone(),
            pool: client.local.shared(ScopedKey::new(client, folder.clone())),
            folder,
            claim_ttl: Duration::from_secs(30),
            attempts_max: 10,
            backoff: Backoff::new(Duration::from_secs(1), Duration::from_mins(10)),
            decode_timeout: Duration::from_hours(1),
            keep_dead: None,
        }
    }

    fn key(&self, kind: &str, id: &str) -> Bytes {
        jobs::key(&self.folder, kind, id.as_bytes())
    }

    fn range(&self, kind: &str) -> Range {
        let (start, end) = jobs::range(&self.folder, kind);
        Range::between(start, end)
    }

    fn request(&self, step: JobStep, reason: &str) -> JobRequest {
        JobRequest {
            folder: self.folder.clone(),
            step: Some(step),
            reason: reason.to_owned(),
            dead_ttl_ms: self.keep_dead.map(whole_millis),
            ..JobRequest::default()
        }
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

const STATES: [&str; 5] = [READY, TAKEN, LATER, DEAD, BLOCKED];
