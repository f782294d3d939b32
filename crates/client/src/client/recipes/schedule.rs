//! Periodic tasks that run on one of several replicas.

mod cadence;
mod tick;

use std::pin::pin;
use std::time::{Duration, SystemTime};

use quorate_kv_api::{KeyValue, PutRequest, bookkeeping};
use tracing::{debug, warn};

use self::cadence::Cadence;
pub use self::tick::Tick;
use super::RecipeError;
use super::changes::ChangeFeed;
use super::renewal::{WorkFailure, failure_of, outlast};
use crate::client::Client;
use crate::client::background::persist;
use crate::client::computed::{put_with_ttl, whole_millis};
use crate::client::error::Error;
use crate::client::lazy_call::LazyCall;
use crate::client::lazy_request::LazyRequest;
use crate::client::request::{Range, TxnOp, mod_revision, put, version};
use crate::client::watch::Watch;

/// A task that all replicas offer to run, and that one of them runs for each tick.
///
/// One tick is claimed at a time, and each is completed at most once. A tick whose replica fails or
/// dies is claimed again. Ticks follow [`Client::time_of_day`], from the first use of the name on.
///
/// ```
/// use quorate::recipes::Schedule;
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let often = Schedule::every(&node, "schedules/report", std::time::Duration::from_millis(50));
/// let tick = often.next().wait()?;
/// assert!(tick.completing().then(quorate::add("reports", 1)).commit().wait()?.succeeded);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Schedule {
    client: Client,
    name: String,
    cadence: Cadence,
    missed: MissedTicks,
    claim_timeout: Duration,
}

/// What happens to ticks that were not completed in their time, because no replica ran, or the task
/// failed or was still busy.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum MissedTicks {
    /// Only the latest one runs, however late it is.
    #[default]
    RunLatest,
    /// All run, in their order. One that always fails holds up the later ones.
    RunAll,
    /// The latest one runs only if it is at most this late.
    SkipAfter(Duration),
}

impl Schedule {
    /// Creates a schedule that ticks at each multiple of `interval` since 1970. The interval counts
    /// in whole milliseconds, and must not be zero.
    pub fn every(client: &Client, name: impl Into<String>, interval: Duration) -> Self {
        Self::new(client, name.into(), Cadence::Interval(whole_millis(interval)))
    }

    /// Creates a schedule from a cron expression, such as `30 2 * * MON-FRI`, in a time zone such
    /// as `Europe/Berlin` or `UTC`. With six fields, the first one has the seconds.
    ///
    /// A fixed time that a change of the clocks skips ticks at the end of the gap, and one that is
    /// repeated ticks once.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidSetting`] if the expression or the zone is invalid, or never matches.
    #[cfg(feature = "cron")]
    pub fn cron(
        client: &Client,
        name: impl Into<String>,
        expression: &str,
        zone: &str,
    ) -> Result<Self, Error> {
        Ok(Self::new(client, name.into(), Cadence::cron(expression, zone)?))
    }

    fn new(client: &Client, name: String, cadence: Cadence) -> Self {
        let claim_timeout = Duration::from_secs(10);
        Self { client: client.clone(), name, cadence, missed: Default::default(), claim_timeout }
    }

    /// Sets the rule for missed ticks. Default [`MissedTicks::RunLatest`].
    #[must_use]
    pub fn missed(self, missed: MissedTicks) -> Self {
        Self { missed, ..self }
    }

    /// Sets how long a claim outlasts a failed task or a dead replica. Default 10 s, from 1 ms to
    /// 285 years. With a shorter one, a replica that is only slow loses its claim sooner.
    #[must_use]
    pub fn claim_timeout(self, claim_timeout: Duration) -> Self {
        Self { claim_timeout, ..self }
    }

    /// Waits until this caller has claimed a tick.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidSetting`] if there is no further tick, [`RecipeError::BadValue`] if
    /// the key `NAME/last` was overwritten, and the errors of [`Client::put_with_ttl`].
    pub fn next(&self) -> LazyRequest<Tick> {
        let schedule = self.clone();
        LazyRequest::new(self.client.runtime(), async move {
            loop {
                if let Some(tick) = schedule.claim_or_wait().await? {
                    return Ok(tick);
                }
            }
        })
    }

    /// Passes each tick that this caller claims to a clone of `task`. After `Ok` the tick is
    /// completed, unless the task has put that into a transaction. Otherwise, also after a panic,
    /// it is claimed again when the claim has timed out or the next tick is due.
    ///
    /// It returns only an error that does not end by itself, as [`Jobs::work`](super::Jobs::work).
    pub fn run<E, F>(&self, task: F) -> LazyCall<impl Future<Output = Error> + use<E, F>>
    where
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
        F: AsyncFnOnce(&Tick) -> Result<(), E> + Clone,
    {
        let schedule = self.clone();
        LazyCall::new(&self.client, async move {
            let Self { client, name, .. } = &schedule;
            loop {
                let tick = match schedule.next().await {
                    Ok(tick) => tick,
                    Err(error) => match outlast(client, name, error).await {
                        Ok(()) => continue,
                        Err(error) => return error,
                    },
                };
                let failure = failure_of(pin!(task.clone()(&tick))).await;
                if let Some(WorkFailure { reason, .. }) = failure {
                    warn!(name, ?tick, reason, "a scheduled task has failed");
                    tick.give_up();
                } else if tick.has_own_completion() {
                    tick.give_up();
                } else if let Some(error) = persist(client, || tick.complete()).await {
                    debug!(name, ?tick, %error, "the replica has not completed its tick");
                }
            }
        })
    }

    /// Claims the tick that is due, or else waits until it is worth looking again.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M437))]
    async fn claim_or_wait(&self) -> Result<Option<Tick>, Error> {
        let client = &self.client;
        let read = client.txn().then(Range::key(self.key(LAST))).then(Range::key(self.key(CLAIM)));
        let found = read.commit().await?;
        let now_ms = millis_of(client.time_of_day().await?);
        let Some(last) = found.kv(0) else {
            self.cadence.after(now_ms)?;
            let create = client.txn().when(version(self.key(LAST)).equals(0));
            return create.then(self.put_last(now_ms)).commit().await.map(|_| None);
        };
        let time_ms = self.choose(self.decode_last(last)?, now_ms)?;
        if time_ms > now_ms {
            client.after(SLEEP_MAX.min(Duration::from_millis(time_ms - now_ms))).await?;
            return Ok(None);
        }
        if found.kv(1).is_some() {
            let watch = Watch::key(self.key(CLAIM)).from_revision(found.header.revision + 1);
            return ChangeFeed::of(client, watch.without_puts()).await?.next().await.map(|_| None);
        }
        let is_open = mod_revision(self.key(LAST)).equals(last.mod_revision);
        let txn = client.txn().when(version(self.key(CLAIM)).equals(0));
        let claim = txn.when(is_open).then(self.put_claim(self.claim_timeout)).commit().await?;
        Ok(claim.succeeded.then(|| Tick::new(self.clone(), time_ms, claim.header.revision)))
    }

    /// Returns the time of the tick to run next.
    fn choose(&self, last_ms: u64, now_ms: u64) -> Result<u64, Error> {
        let next_ms = self.cadence.after(last_ms)?;
        if next_ms > now_ms || self.missed == MissedTicks::RunAll {
            return Ok(next_ms);
        }
        let latest_ms = self.cadence.latest(next_ms, now_ms);
        match self.missed {
            MissedTicks::SkipAfter(late) if now_ms - latest_ms > whole_millis(late) => {
                self.cadence.after(now_ms)
            }
            _ => Ok(latest_ms),
        }
    }

    fn key(&self, kind: &str) -> String {
        format!("{}/{kind}", self.name)
    }

    fn put_last(&self, time_ms: u64) -> PutRequest {
        put(self.key(LAST), bookkeeping::marked(time_ms.to_string()))
    }

    fn put_claim(&self, ttl: Duration) -> TxnOp {
        put_with_ttl(self.key(CLAIM), bookkeeping::marked(""), ttl)
    }

    fn decode_last(&self, last: &KeyValue) -> Result<u64, RecipeError> {
        let text = String::from_utf8_lossy(bookkeeping::unmarked(&last.value));
        text.trim().parse().map_err(|_| RecipeError::BadValue {
            key: self.key(LAST),
            revision: last.mod_revision,
            reason: "expected milliseconds since 1970".to_owned(),
        })
    }
}

/// Returns the milliseconds since 1970.
pub(super) fn millis_of(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

/// The key with the time of the last completed tick.
const LAST: &str = "last";

/// The key that exists while a tick is claimed. Its create revision is the fencing token.
const CLAIM: &str = "claim";

/// The time of day may jump during a sleep.
const SLEEP_MAX: Duration = Duration::from_secs(30);
