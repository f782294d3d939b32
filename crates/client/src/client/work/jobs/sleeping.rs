//! The sleep of a job. It ends the attempt when no other step of that is busy.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use quorate_kv_api::jobs::steps::{StepKind, decode_value};
use quorate_types::Instant;

use super::Job;
use super::ending::{JobClaim, JobEnding};
use super::steps::stored_form;
use crate::client::base::background::before;
use crate::client::base::error::Error;
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::wait_line::WaitLine;
use crate::client::keys::computed::whole_millis;
use crate::client::work::runner::claim::ClaimedWork as _;
use crate::typed::{Encoding as _, Json};
#[cfg(doc)]
use quorate_kv_api::KvError;

impl<T> Job<T> {
    /// Lets the job go on after `duration`. Meanwhile it holds no worker, and uses no attempt.
    ///
    /// The first call ends this attempt, and returns [`RecipeError::Asleep`]. Pass that on with
    /// `?`. The handler is called again after that time, gets the results of its earlier steps, and
    /// this call then returns `Ok`. A sleep is a [step](Self::step), with the same rules for its
    /// name. Its end is fixed at the first call, by the [time of day](crate::Client::time_of_day).
    /// Time in which the whole cluster is down is added, as for any delay.
    ///
    /// Beside other steps of the same attempt, it lets those finish first. Of several sleeps, the
    /// earliest wakes the job.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::Error;
    /// # use quorate::recipes::Job;
    /// # async fn example(job: &Job) -> Result<(), Error> {
    /// job.sleep("cooling-off", Duration::from_hours(1)).await?;
    /// println!("an hour has passed");
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`RecipeError::Asleep`], [`KvError::InvalidTtl`] beyond 285 years, and the errors of
    /// [`Self::step`].
    pub async fn sleep(&self, name: &str, duration: Duration) -> Result<(), Error> {
        self.claim.sleep(name, duration).await
    }
}

/// The steps and sleeps that a handler has begun, and that have not returned.
#[derive(Default)]
pub(super) struct StepActivity {
    busy_count: Mutex<usize>,
    /// The ends of the sleeps that wait for those steps.
    sleep_ends: Mutex<Vec<Instant>>,
    waiters: WaitLine,
}

/// Counts a step as busy until it returns or is dropped.
pub(super) struct BusyStep<'a>(&'a JobClaim);

/// Counts a sleep as waiting in the same way.
struct WaitingSleep<'a>(&'a JobClaim, Instant);

impl JobClaim {
    fn sleep<'a>(
        self: &'a Arc<Self>,
        name: &'a str,
        duration: Duration,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            self.check(&JobEnding::Sleep(duration.max(SLEEP_MIN)))?;
            let busy = BusyStep::new(self);
            let time_left = self.time_left(name, duration).await?;
            if time_left.is_zero() {
                return Ok(());
            }
            let client = &self.queue.client;
            let end = client.now() + time_left;
            let _waiting = WaitingSleep::new(self, end);
            drop(busy);
            // Other branches of a `join!` begin meanwhile, even if nothing here had to wait.
            client.after(SLEEP_MIN).await?;
            let is_idle = || (*self.activity.busy_count.lock() == 0).then_some(());
            let is_over =
                before(client, end, self.activity.waiters.until(is_idle)).await?.is_none();
            if !self.is_suspended() {
                if is_over {
                    return Ok(());
                }
                let earliest = self.activity.sleep_ends.lock().iter().copied().fold(end, Ord::min);
                let delay = earliest.saturating_since(client.now()).max(SLEEP_MIN);
                // If this fails, the runner repeats it.
                self.end_as_asked(JobEnding::Sleep(delay)).await?;
            }
            Err(RecipeError::Asleep { name: name.to_owned() }.into())
        })
    }

    /// Returns the rest of a sleep. The first call stores its end.
    async fn time_left(
        self: &Arc<Self>,
        name: &str,
        duration: Duration,
    ) -> Result<Duration, Error> {
        let step = self.begin_step(StepKind::Sleep, name).await?;
        let now = self.queue.client.time_of_day().await?;
        let now_ms = whole_millis(now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default());
        let Some(stored) = &step.stored else {
            let end_ms = now_ms.saturating_add(whole_millis(duration));
            step.store(stored_form(&step.key, Json.encode(&end_ms))?).await?;
            return Ok(duration);
        };
        let end_ms: u64 =
            Json.decode(decode_value(&stored.value)).map_err(|cause| step.undecodable(cause))?;
        Ok(Duration::from_millis(end_ms.saturating_sub(now_ms)))
    }
}

impl<'a> BusyStep<'a> {
    pub(super) fn new(job: &'a JobClaim) -> Self {
        *job.activity.busy_count.lock() += 1;
        Self(job)
    }
}

impl Drop for BusyStep<'_> {
    fn drop(&mut self) {
        let Self(job) = self;
        *job.activity.busy_count.lock() -= 1;
        job.activity.waiters.wake_all(&*job.queue.client.runtime);
    }
}

impl<'a> WaitingSleep<'a> {
    fn new(job: &'a JobClaim, end: Instant) -> Self {
        job.activity.sleep_ends.lock().push(end);
        Self(job, end)
    }
}

impl Drop for WaitingSleep<'_> {
    fn drop(&mut self) {
        let Self(job, own) = self;
        let mut ends = job.activity.sleep_ends.lock();
        let position = ends.iter().position(|end| end == own).expect("it was added");
        ends.swap_remove(position);
    }
}

const SLEEP_MIN: Duration = Duration::from_millis(1);
