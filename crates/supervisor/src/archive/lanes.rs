//! The results of a replica's shipments and probes. Each kind has its own failures and backoff.

use std::time::Duration;

use quorate_types::{Backoff, Instant};
use tracing::warn;

use super::shipping::NewBackup;

/// The shipments of a replica, of which one runs at a time.
#[derive(Default)]
pub(crate) struct ShippingLane {
    pub(crate) running: Option<RunningShipment>,
    /// When the last one began.
    pub(crate) begun: Option<Instant>,
    /// The bytes that the member had written by then.
    pub(crate) written_size: u64,
    /// How long the last successful one took.
    pub(crate) took: Duration,
    pub(crate) failure: Option<Failures>,
    pub(crate) new_backup: Option<NewBackup>,
}

/// A shipment whose result is awaited.
#[derive(Clone, Copy)]
pub(crate) struct RunningShipment {
    pub(crate) begun: Instant,
    pub(crate) backup: Option<NewBackup>,
}

/// What the probes of a replica have shown.
#[derive(Default)]
pub(crate) struct ProbeResults {
    /// When the last successful one began.
    pub(crate) passed: Option<Instant>,
    pub(crate) failure: Option<Failures>,
}

/// The attempts that have failed since the last success.
pub(crate) struct Failures {
    pub(crate) cause: String,
    /// When the first one began.
    pub(crate) since: Instant,
    /// When the last one ended.
    pub(crate) ended: Instant,
    pub(crate) next_attempt: Instant,
    count: u32,
}

impl Failures {
    /// Adds an attempt that was `begun` then.
    pub(crate) fn note(slot: &mut Option<Self>, cause: String, begun: Instant, now: Instant) {
        let since = slot.as_ref().map_or(begun, |failures| failures.since);
        let count = slot.as_ref().map_or(0, |failures| failures.count);
        // The second attempt mostly succeeds.
        if count == 1 {
            warn!(cause, "cannot write to the archive");
        }
        let next_attempt = now + Backoff::new(BACKOFF_FIRST, BACKOFF_MAX).pause_at(count);
        *slot =
            Some(Self { cause, since, ended: now, next_attempt, count: count.saturating_add(1) });
    }
}

impl ShippingLane {
    /// Returns whether a further shipment may begin.
    pub(crate) fn is_free(&self, now: Instant) -> bool {
        self.running.is_none() && self.failure.as_ref().is_none_or(|it| now >= it.next_attempt)
    }

    /// Returns for how long a due shipment has not succeeded.
    pub(crate) fn delay(&self, now: Instant) -> Duration {
        let failing_since = self.failure.as_ref().map(|failures| failures.since);
        let since = failing_since.or(self.running.map(|running| running.begun));
        since.map_or(Duration::ZERO, |since| now.saturating_since(since))
    }
}

const BACKOFF_FIRST: Duration = Duration::from_millis(250);
/// A stop, a start or a lease may wait for the next attempt.
const BACKOFF_MAX: Duration = Duration::from_secs(2);
