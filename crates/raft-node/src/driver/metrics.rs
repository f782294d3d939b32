//! Metrics that a member's threads collect.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use crossbeam::utils::CachePadded;
use parking_lot::Mutex;
pub use quorate_types::status::SnapshotProgress;
use quorate_types::{ByteSize, MemberId};

use super::durations::{Durations, Histogram};
use super::traffic::{PeerMetrics, Traffic};

/// Metrics of a member's threads since it was opened.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct DriverMetrics {
    /// Syncs of the log.
    pub log_syncs: Durations,
    /// Payload bytes written to the log.
    pub log_written: ByteSize,
    /// The size of the log entries in memory. Not for applications.
    #[doc(hidden)]
    pub log_memory: ByteSize,
    /// Changes of the state, each by a run of log entries.
    pub applies: Durations,
    /// Commands of this member's callers, from the call to the response.
    pub commands: Durations,
    /// Linearizable reads of this member's callers, until they may be served.
    pub reads: Durations,
    /// The number of successful requests by name.
    pub successes: Vec<(&'static str, u64)>,
    /// Commands and reads that failed: overloaded, timed out, or with an unknown outcome.
    pub requests_failed: u64,
    /// The number of callers that are waiting now.
    pub callers: usize,
    /// The payload size of their commands.
    pub callers_size: ByteSize,
    /// How often this member has learned of a leader.
    pub leader_changes: u64,
    /// How often the member, as the leader, was delayed by more than a heartbeat interval.
    pub heartbeats_late: u64,
    /// The traffic to and from each peer, sorted by id.
    pub peers: Vec<PeerMetrics>,
    /// Snapshots that are being transferred now.
    pub snapshots: Vec<SnapshotProgress>,
}

/// The metrics while they are being collected.
#[derive(Default)]
pub(super) struct LiveMetrics {
    // Each of these is written by one thread, which other threads must not slow down.
    pub(super) log_syncs: CachePadded<Histogram>,
    pub(super) log_written: AtomicU64,
    pub(super) log_memory: CachePadded<AtomicU64>,
    pub(super) applies: CachePadded<Histogram>,
    pub(super) commands: CachePadded<Histogram>,
    pub(super) reads: Histogram,
    /// The lease reads that callers have confirmed themselves.
    pub(super) lease_reads: AtomicU64,
    successes: [(OnceLock<&'static str>, AtomicU64); KINDS_MAX],
    pub(super) requests_failed: AtomicU64,
    pub(super) leader_changes: AtomicU64,
    pub(super) heartbeats_late: AtomicU64,
    pub(super) traffic: Traffic,
    /// By transfer number.
    snapshots: Mutex<BTreeMap<u64, SnapshotProgress>>,
    last_transit: AtomicU64,
}

impl LiveMetrics {
    /// Counts a successful request.
    pub(super) fn count_success(&self, what: &'static str) {
        let is_meant =
            |(kind, _): &&(OnceLock<&'static str>, AtomicU64)| *kind.get_or_init(|| what) == what;
        if let Some((_, count)) = self.successes.iter().find(is_meant) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Counts a snapshot as being transferred until the returned value is dropped.
    pub(super) fn begin_snapshot(
        self: &Arc<Self>,
        peer: MemberId,
        is_outgoing: bool,
        size_max: Option<u64>,
    ) -> TransferMeter {
        let done = ByteSize::new(0);
        let size_max = size_max.map(ByteSize::new);
        let progress = SnapshotProgress { peer, is_outgoing, done, size_max, resumptions: 0 };
        let number = self.last_transit.fetch_add(1, Ordering::Relaxed) + 1;
        self.snapshots.lock().insert(number, progress);
        TransferMeter { metrics: self.clone(), number }
    }

    /// Returns at most one transfer to each peer and one from each: the part left of an older one
    /// does not count once a newer one has started.
    pub(super) fn snapshots(&self) -> Vec<SnapshotProgress> {
        let snapshots = self.snapshots.lock();
        let newest = snapshots.values().map(|it| ((it.peer, it.is_outgoing), *it));
        newest.collect::<BTreeMap<_, _>>().into_values().collect()
    }

    pub(super) fn read(&self) -> DriverMetrics {
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let successes = |(kind, number): &(OnceLock<&'static str>, AtomicU64)| {
            Some((*kind.get()?, count(number)))
        };
        DriverMetrics {
            log_syncs: self.log_syncs.read(),
            log_written: ByteSize::new(count(&self.log_written)),
            log_memory: ByteSize::new(count(&self.log_memory)),
            applies: self.applies.read(),
            commands: self.commands.read(),
            reads: self.reads.read(),
            successes: self.successes.iter().filter_map(successes).collect(),
            requests_failed: count(&self.requests_failed),
            callers: 0,
            callers_size: ByteSize::new(0),
            leader_changes: count(&self.leader_changes),
            heartbeats_late: count(&self.heartbeats_late),
            peers: self.traffic.read(),
            snapshots: self.snapshots(),
        }
    }
}

/// The number of request names that are counted separately; more than there are.
const KINDS_MAX: usize = 32;

/// A snapshot transfer.
pub(super) struct TransferMeter {
    metrics: Arc<LiveMetrics>,
    number: u64,
}

impl TransferMeter {
    /// Adds transferred bytes.
    pub(super) fn moved(&self, size: usize) {
        self.change(|progress| progress.done = ByteSize::new(progress.done.bytes() + size as u64));
    }

    /// Notes that the transfer resumes after its first `held` bytes. Any bytes after those were
    /// sent but did not arrive.
    pub(super) fn go_on_after(&self, held: u64) {
        self.change(|progress| {
            progress.done = ByteSize::new(held);
            progress.resumptions += 1;
        });
    }

    fn change(&self, change: impl FnOnce(&mut SnapshotProgress)) {
        if let Some(progress) = self.metrics.snapshots.lock().get_mut(&self.number) {
            change(progress);
        }
    }

    /// Returns the number of bytes transferred.
    pub(super) fn done(&self) -> ByteSize {
        let snapshots = self.metrics.snapshots.lock();
        snapshots.get(&self.number).map_or(ByteSize::new(0), |progress| progress.done)
    }
}

impl Drop for TransferMeter {
    fn drop(&mut self) {
        self.metrics.snapshots.lock().remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_counted_by_name_and_not_by_address() {
        let metrics = LiveMetrics::default();
        for _ in 0..2 * KINDS_MAX {
            metrics.count_success(Box::leak("Put".to_owned().into_boxed_str()));
        }
        assert_eq!(metrics.read().successes, [("Put", 2 * KINDS_MAX as u64)]);
    }
}
