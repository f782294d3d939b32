//! What ends the call of a handler early, for jobs, ticks and deliveries alike.

use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};
use tracing::warn;

use super::claim::AttemptEnd;
use super::failure::{WorkFailure, failure_of};
use crate::client::Client;
use crate::client::base::background::unless;
use crate::client::base::work_report::WorkEntry;
use crate::client::work::stop::WorkStop;

/// Awaits a handler. Drops it at its timeout, when its right is `lost`, and when the grace period
/// of a stop is over.
pub(crate) async fn call_handler(
    handler: impl Future<Output = Result<(), String>>,
    timeout: Option<Duration>,
    lost: impl Future,
    stop: &WorkStop,
) -> AttemptEnd {
    let interruption = async {
        let while_held = unless(lost, timed_out(&stop.client, timeout));
        let end = unless(stop.overdue(Duration::ZERO), while_held).await;
        end.map_or(AttemptEnd::Stopped, |end| end.unwrap_or(AttemptEnd::Lost))
    };
    match select(pin!(failure_of(pin!(handler))), pin!(interruption)).await {
        Either::Left((failure, _)) => failure.map_or(AttemptEnd::Succeeded, AttemptEnd::Failed),
        Either::Right((end, _)) => end,
    }
}

/// Completes when a handler has used its time; never if it has no limit, or the member stops.
pub(super) async fn timed_out(client: &Client, timeout: Option<Duration>) -> AttemptEnd {
    match timeout {
        Some(timeout) if client.after(timeout).await.is_ok() => {
            AttemptEnd::Failed(WorkFailure::timed_out(timeout))
        }
        _ => pending().await,
    }
}

impl AttemptEnd {
    /// Logs a failure of a handler, or that a stop has dropped it.
    pub(crate) fn log(&self, WorkEntry { kind, name, .. }: &WorkEntry) {
        match self {
            Self::Failed(WorkFailure { reason, refusal, .. }) => {
                warn!(kind, name, reason, is_refused = refusal.is_some(), "an attempt has failed");
            }
            Self::Stopped => {
                warn!(kind, name, "a handler has not finished within the grace period")
            }
            Self::Succeeded | Self::Lost => {}
        }
    }
}
