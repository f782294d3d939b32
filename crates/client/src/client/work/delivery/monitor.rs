//! Measures a delivery while this process consumes it, or stands by to.

use std::sync::Arc;
use std::time::Duration;

use quorate_kv_api::delivery::{FAILED, Position};
use quorate_types::Instant;

use super::Delivery;
use crate::client::base::error::Error;
use crate::client::base::work_report::{WorkEntry, WorkFault};
use crate::client::keys::request::Range;
use crate::client::work::runner::MONITOR_INTERVAL;

/// A fault, and the key of its change.
type DeliveryFault = (WorkFault, Option<String>);

/// Reports the changes that were moved aside, and one that has waited for long.
pub(super) async fn monitor(delivery: Delivery, entry: Arc<WorkEntry>) {
    let client = &delivery.client;
    let mut late = None;
    let mut stuck = None;
    let mut next_search = client.now() + SEARCH_INTERVAL;
    while client.after(MONITOR_INTERVAL).await.is_ok() {
        let Ok((position, state)) = delivery.state().await else { continue };
        let may_wait = state.last_change.is_none_or(|last| position < last);
        let since = stuck_since(&mut stuck, may_wait.then_some(position), client.now());
        let is_blocked = matches!(late, Some((WorkFault::Blocked { .. }, _)));
        let has_changed = is_blocked != (client.now() >= since + BLOCKED_MAX);
        if !may_wait {
            late = None;
        } else if (client.now() >= next_search || (has_changed && state.last_change.is_some()))
            && let Ok(found) = lateness(&delivery, since).await
        {
            late = found;
            next_search = client.now() + SEARCH_INTERVAL;
        }
        let failed = Range::prefix(delivery.key(FAILED)).count_only().local();
        if let Ok(found) = client.range(failed).await {
            let count = found.count.unsigned_abs();
            let moved = (count > 0).then_some((WorkFault::FailedChanges(count), None));
            entry.set_found_with_examples(moved.into_iter().chain(late.clone()).collect());
        }
    }
}

/// Returns since when a change has waited at the same position.
fn stuck_since(
    stuck: &mut Option<(Position, Instant)>,
    position: Option<Position>,
    now: Instant,
) -> Instant {
    let known = stuck.filter(|(known, _)| Some(*known) == position);
    *stuck = known.or(position.map(|position| (position, now)));
    stuck.map_or(now, |(_, since)| since)
}

/// Returns what is wrong with the next change, which has been the next one `since` then at most.
async fn lateness(delivery: &Delivery, since: Instant) -> Result<Option<DeliveryFault>, Error> {
    let client = &delivery.client;
    let (lag, Some((change, _))) = delivery.waiting(1).await? else { return Ok(None) };
    let now = client.time_of_day().await?;
    let age = change.time.map(|time| now.duration_since(time).unwrap_or_default());
    let time = client.now().saturating_since(since);
    let has_used_hold =
        lag.revisions.unsigned_abs() > (delivery.held_revisions_max / 10).max(1_000);
    let fault = match age {
        _ if time >= BLOCKED_MAX => WorkFault::Blocked { revision: change.revision, time },
        Some(age) if age > WAIT_MAX || (has_used_hold && age > MONITOR_INTERVAL) => {
            WorkFault::Undelivered(age)
        }
        _ => return Ok(None),
    };
    Ok(Some((fault, Some(client.text_of_key(&change.key)))))
}

/// The search for the next change may read much history of other keys.
const SEARCH_INTERVAL: Duration = Duration::from_secs(30);
const BLOCKED_MAX: Duration = Duration::from_secs(60);
const WAIT_MAX: Duration = Duration::from_mins(10);
