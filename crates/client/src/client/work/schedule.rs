//! Periodic tasks that run on one of several replicas.

mod cadence;
mod claiming;
mod record;
mod skipping;
mod tick;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use self::cadence::Cadence;
pub use self::tick::Tick;
use super::runner::Runner;
use crate::client::Client;
#[cfg(feature = "cron")]
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
#[cfg(doc)]
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::computed::whole_millis;

/// A task that all replicas offer to run, and that one of them runs for each tick.
///
/// One tick is claimed at a time, and each is completed at most once. A tick whose replica fails or
/// dies is claimed again. Ticks follow [`Client::time_of_day`], from the first use of the name on.
/// Another expression or interval for the name starts from its own first use.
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
    claim_ttl: Duration,
    /// The time of day at the first use of this handle or a clone.
    first_look_ms: Arc<AtomicU64>,
    /// The tick for whose time this handle or a clone has waited last.
    awaited_ms: Arc<AtomicU64>,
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
    /// The latest one runs only if it is at most this late. A tick for which a runner has waited is
    /// not late, unless that runner is held up for ten seconds more. So the time may be zero.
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
    /// repeated ticks once. A time is fixed unless its seconds, minutes or hours have
    /// a `*` or a `/`.
    ///
    /// ```
    /// # use quorate::{Client, Error};
    /// # use quorate::recipes::Schedule;
    /// # async fn example(db: &Client) -> Result<(), Error> {
    /// # async fn send_report(_: std::time::SystemTime) -> std::io::Result<()> { Ok(()) }
    /// let weekdays = Schedule::cron(db, "schedules/report", "30 6 * * MON-FRI", "Europe/Berlin")?;
    /// weekdays.runner().run(async |tick| send_report(tick.time()).await).await?;
    /// # Ok(()) }
    /// ```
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
        let claim_ttl = Duration::from_secs(10);
        Self {
            client: client.clone(),
            name,
            cadence,
            missed: Default::default(),
            claim_ttl,
            first_look_ms: Arc::new(u64::MAX.into()),
            awaited_ms: Arc::default(),
        }
    }

    /// Sets the rule for missed ticks. Default [`MissedTicks::RunLatest`].
    #[must_use]
    pub fn missed(self, missed: MissedTicks) -> Self {
        Self { missed, ..self }
    }

    /// Sets how long a claim outlasts a dead replica, and the first backoff. Default 10 s, from
    /// 1 ms to 285 years. With a shorter one, a replica that is only slow loses its claim sooner.
    #[must_use]
    pub fn claim_ttl(self, ttl: Duration) -> Self {
        Self { claim_ttl: ttl, ..self }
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
                if let Some(tick) = schedule.take(schedule.due(false).await?).await? {
                    return Ok(tick.renewed());
                }
            }
        })
    }

    /// Returns a runner, which offers to run each tick until its replica shuts down.
    ///
    /// A tick that has failed runs again after the [time of a claim](Self::claim_ttl). That wait
    /// doubles up to an hour. It does not delay the next tick, except with [`MissedTicks::RunAll`].
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::{Client, Error};
    /// # use quorate::recipes::Schedule;
    /// # async fn example(db: &Client) -> Result<(), Error> {
    /// # async fn remove_old_carts() -> std::io::Result<()> { Ok(()) }
    /// // Every replica runs this code, and one of them gets each tick.
    /// let hourly = Schedule::every(db, "schedules/cleanup", Duration::from_hours(1));
    /// hourly.runner().run(async |_tick| remove_old_carts().await).await?;
    /// # Ok(()) }
    /// ```
    pub fn runner(&self) -> Runner<Tick> {
        Runner::new(&self.client, Arc::new(self.clone()))
    }
}
