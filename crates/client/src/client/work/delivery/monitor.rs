//! Measures a delivery while this process consumes it, or stands by to.

use std::sync::Arc;
use std::time::Duration;

use quorate_kv_api::delivery::FAILED;

use super::Delivery;
use crate::client::base::error::Error;
use crate::client::base::work_report::{WorkEntry, WorkFault};
use crate::client::keys::request::Range;
use crate::client::work::runner::MONITOR_INTERVAL;

/// Reports the changes that were moved aside, and one that has waited for long.
pub(super) async fn monitor(delivery: Delivery, entry: Arc<WorkEntry>) {
    let client = &delivery.client;
    let mut late = None;
    let mut next_dating = client.now() + DATING_INTERVAL;
    while client.after(MONITOR_INTERVAL).await.is_ok() {
        if client.now() >= next_dating
            && let Ok(wait) = longest_wait(&delivery).await
        {
            late = (wait > WAIT_MAX).then_some(WorkFault::Undelivered(wait));
            next_dating = client.now() + DATING_INTERVAL;
        }
        let failed = Range::prefix(delivery.key(FAILED)).count_only().local();
        if let Ok(found) = client.range(failed).await {
            let count = found.count.unsigned_abs();
            let moved = (count > 0).then_some(WorkFault::FailedChanges(count));
            entry.set_found(moved.into_iter().chain(late.clone()).collect());
        }
    }
}

/// Returns the age of the next change; zero if there is none, or the history has no times.
async fn longest_wait(delivery: &Delivery) -> Result<Duration, Error> {
    let Some(time) = delivery.lag_up_to(1).await?.oldest else { return Ok(Duration::ZERO) };
    Ok(delivery.client.time_of_day().await?.duration_since(time).unwrap_or_default())
}

/// The search for the next change may read much history of other keys.
const DATING_INTERVAL: Duration = Duration::from_secs(60);
const WAIT_MAX: Duration = Duration::from_mins(10);
