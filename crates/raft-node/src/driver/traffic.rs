//! Traffic metrics by peer.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use quorate_transport::PeerAddress;
use quorate_types::{ByteSize, MemberId};

use super::durations::{Durations, Histogram};

/// The traffic to and from a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerMetrics {
    /// The peer.
    pub peer: MemberId,
    /// Payload bytes of messages handed to the transport; some may be lost.
    pub sent: ByteSize,
    /// The number of these messages.
    pub messages_sent: u64,
    /// Payload bytes of messages received.
    pub received: ByteSize,
    /// The number of these messages.
    pub messages_received: u64,
    /// How often the transport reported the peer as unreachable. A few messages may have been lost
    /// each time.
    pub unreachable: u64,
    /// Round-trip times of heartbeats while this member was leader.
    pub round_trips: RoundTrips,
    /// The same times as a histogram.
    pub round_trip_times: Durations,
}

/// Round-trip times of heartbeats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RoundTrips {
    /// The number of round trips. While it is 0, the times are 0, too.
    pub count: u64,
    /// The last round-trip time.
    pub last: Duration,
    /// The shortest one.
    pub shortest: Duration,
    /// The longest one.
    pub longest: Duration,
    /// The sum of all.
    pub sum: Duration,
    /// The sum of their squares, in square nanoseconds.
    squares: u128,
}

/// The traffic metrics while they are being collected, by peer.
#[derive(Default)]
pub(super) struct Traffic(RwLock<BTreeMap<MemberId, PeerCounters>>);

#[derive(Default)]
struct PeerCounters {
    sent: MessageCounter,
    received: MessageCounter,
    unreachable: AtomicU64,
    round_trips: Mutex<RoundTrips>,
    round_trip_times: Histogram,
}

#[derive(Default)]
struct MessageCounter {
    count: AtomicU64,
    size: AtomicU64,
}

impl RoundTrips {
    fn add(&mut self, took: Duration) {
        self.shortest = if self.count == 0 { took } else { self.shortest.min(took) };
        self.longest = self.longest.max(took);
        self.last = took;
        self.count += 1;
        self.sum = self.sum.saturating_add(took);
        self.squares = self.squares.saturating_add(took.as_nanos().saturating_pow(2));
    }

    /// Returns the average round-trip time.
    pub fn average(&self) -> Duration {
        self.sum.checked_div(u32::try_from(self.count).unwrap_or(u32::MAX)).unwrap_or_default()
    }

    /// Returns the standard deviation.
    pub fn deviation(&self) -> Duration {
        let count = self.count.max(1) as f64;
        let average = self.average().as_nanos() as f64;
        let variance = self.squares as f64 / count - average * average;
        Duration::from_nanos(variance.max(0.0).sqrt() as u64)
    }
}

impl Traffic {
    fn with(&self, peer: MemberId, count: impl FnOnce(&PeerCounters)) {
        if let Some(counts) = self.0.read().get(&peer) {
            return count(counts);
        }
        count(self.0.write().entry(peer).or_default());
    }

    /// Forgets the members that are no longer peers.
    pub(super) fn keep_only(&self, peers: &[PeerAddress]) {
        self.0.write().retain(|known, _| peers.iter().any(|peer| peer.member == *known));
    }

    pub(super) fn sent(&self, peer: MemberId, size: usize) {
        self.with(peer, |counts| counts.sent.add(size));
    }

    pub(super) fn received(&self, peer: MemberId, size: usize) {
        self.with(peer, |counts| counts.received.add(size));
    }

    pub(super) fn unreachable(&self, peer: MemberId) {
        self.with(peer, |counts| {
            counts.unreachable.fetch_add(1, Ordering::Relaxed);
        });
    }

    pub(super) fn round_trip(&self, peer: MemberId, took: Duration) {
        self.with(peer, |counts| {
            counts.round_trips.lock().add(took);
            counts.round_trip_times.add(took);
        });
    }

    pub(super) fn read(&self) -> Vec<PeerMetrics> {
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let peer = |(peer, counts): (&MemberId, &PeerCounters)| PeerMetrics {
            peer: *peer,
            sent: ByteSize::new(count(&counts.sent.size)),
            messages_sent: count(&counts.sent.count),
            received: ByteSize::new(count(&counts.received.size)),
            messages_received: count(&counts.received.count),
            unreachable: count(&counts.unreachable),
            round_trips: *counts.round_trips.lock(),
            round_trip_times: counts.round_trip_times.read(),
        };
        self.0.read().iter().map(peer).collect()
    }
}

impl MessageCounter {
    fn add(&self, size: usize) {
        self.count.fetch_add(1, Ordering::Relaxed);
        self.size.fetch_add(size as u64, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trip_times_are_summarized() {
        let traffic = Traffic::default();
        let peer = MemberId::new(2);
        for millis in [2, 4, 4, 4, 5, 5, 7, 9] {
            traffic.round_trip(peer, Duration::from_millis(millis));
        }
        let trips = traffic.read()[0].round_trips;
        let millis =
            [trips.shortest, trips.longest, trips.last, trips.average(), trips.deviation()]
                .map(|time| time.as_millis());
        assert_eq!((trips.count, millis), (8, [2, 9, 9, 5, 2]));
        assert_eq!(RoundTrips::default().average(), Duration::ZERO);
        assert_eq!(RoundTrips::default().deviation(), Duration::ZERO);
    }
}
