//! A limit on requests that all processes share.

#[cfg(feature = "axum")]
pub(crate) mod layer;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use quorate_kv_api::KvError;
use quorate_kv_api::extended::parse_number;
use quorate_types::Instant;

use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::time_of_day::millis_of;
use crate::client::keys::computed::{add, whole_millis};
use crate::client::keys::request::Range;

/// Allows each subject, such as a customer, a number of permits in each window of time.
///
/// Windows begin at multiples of their length since 1970, by [`Client::time_of_day`]. So up to
/// twice the limit can pass around the end of a window. A grant is one [`add`], and a refusal
/// mostly a local read. The counters expire by themselves.
///
/// ```
/// use quorate::recipes::RateLimit;
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let searches = RateLimit::new(&node, "limits/search", 100, std::time::Duration::from_secs(60));
/// let verdict = searches.acquire("customer-7", 1).wait()?;
/// assert!(verdict.is_allowed && verdict.remaining == 99);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct RateLimit {
    client: Client,
    name: String,
    permits: u32,
    window: Duration,
    /// The last reading of the time of day, and when it was made.
    clock: Arc<Mutex<Option<(SystemTime, Instant)>>>,
}

/// The result of [`RateLimit::acquire`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
#[must_use = "the permits may have been refused"]
pub struct RateVerdict {
    /// Whether the permits were granted.
    pub is_allowed: bool,
    /// The permits that are left in this window.
    pub remaining: u32,
    /// The time until the next window.
    pub resets_after: Duration,
}

impl RateLimit {
    /// Creates a limit of `permits` for each `window`, which counts in whole milliseconds and must
    /// not be zero. All processes must use the same window for one name.
    pub fn new(client: &Client, name: impl Into<String>, permits: u32, window: Duration) -> Self {
        Self { client: client.clone(), name: name.into(), permits, window, clock: Arc::default() }
    }

    /// Returns the same limit with another number of permits, for the subjects of another plan.
    /// What a subject has used in this window still counts.
    #[must_use]
    pub fn with_permits(&self, permits: u32) -> Self {
        Self { permits, ..self.clone() }
    }

    /// Takes `count` permits of a subject, or none if fewer are left. It does not wait for them.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidSetting`] for the window, and the errors of [`Client::add`].
    pub fn acquire(&self, subject: &str, count: u32) -> LazyRequest<RateVerdict> {
        let limit = self.clone();
        let subject = subject.to_owned();
        LazyRequest::new(self.client.runtime(), async move { limit.take(&subject, count).await })
    }

    async fn take(&self, subject: &str, count: u32) -> Result<RateVerdict, Error> {
        let window_ms = whole_millis(self.window);
        if window_ms == 0 {
            return Err(RecipeError::invalid("window", "it is zero"));
        }
        let now_ms = millis_of(self.time_of_day().await?);
        let resets_after = Duration::from_millis(window_ms - now_ms % window_ms);
        let key = format!("{}/{}/{subject}", self.name, now_ms - now_ms % window_ms);
        let permits = i64::from(self.permits);
        let verdict = |is_allowed, used| {
            let remaining = permits.saturating_sub(used).clamp(0, permits) as u32;
            Ok(RateVerdict { is_allowed, remaining, resets_after })
        };
        // A counter only grows, so a stale one suffices to refuse.
        let seen = self.client.get(Range::key(key.clone()).local()).await?;
        let seen = seen.and_then(|kv| parse_number(&kv.value)).unwrap_or(0);
        if seen > permits - i64::from(count) {
            return verdict(false, seen);
        }
        let ttl = resets_after + CLOCK_DIFFERENCE_MAX;
        match self.client.add_with(add(key, count.into()).at_most(permits).ttl(ttl)).await {
            Ok(used) => verdict(true, used),
            Err(Error::Refused(KvError::OutOfBounds { value, .. })) => verdict(false, value),
            Err(error) => Err(error),
        }
    }

    async fn time_of_day(&self) -> Result<SystemTime, Error> {
        let known = *self.clock.lock();
        match known.map(|(time, at)| (time, self.client.now().saturating_since(at))) {
            Some((time, age)) if age < READING_AGE_MAX => Ok(time + age),
            _ => {
                let time = self.client.time_of_day().await?;
                *self.clock.lock() = Some((time, self.client.now()));
                Ok(time)
            }
        }
    }
}

/// The clocks of two members may differ by this before either is corrected.
const CLOCK_DIFFERENCE_MAX: Duration = Duration::from_secs(20);

const READING_AGE_MAX: Duration = Duration::from_secs(1);
