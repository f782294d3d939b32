//! Round-trip times to peers.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::{Instant, MemberId};

/// The heartbeats of a leader.
#[derive(Default)]
pub(crate) struct RoundTrips {
    /// For each peer, when the oldest heartbeat without a response was sent.
    sent: BTreeMap<MemberId, Instant>,
    /// For each peer, the time of the last one with a response.
    last: BTreeMap<MemberId, Duration>,
}

impl RoundTrips {
    /// Notes a heartbeat sent to `peer`. One that is unanswered after `timeout` counts as lost.
    pub(crate) fn begin(&mut self, peer: MemberId, now: Instant, timeout: Duration) {
        let sent = self.sent.entry(peer).or_insert(now);
        if now.saturating_since(*sent) >= timeout {
            *sent = now;
        }
    }

    /// Notes a response from `peer` and returns the round-trip time.
    pub(crate) fn end(&mut self, peer: MemberId, now: Instant) -> Option<Duration> {
        let took = now.saturating_since(self.sent.remove(&peer)?);
        self.last.insert(peer, took);
        Some(took)
    }

    /// Returns the last round-trip time to `peer`.
    pub(crate) fn last(&self, peer: MemberId) -> Option<Duration> {
        self.last.get(&peer).copied()
    }

    /// Forgets all heartbeats. Those of an earlier leadership get no response.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }
}
