//! When to flush the state, and to purge the log after that.

use quorate_types::{Instant, LogIndex, LogPosition, MemberId};

use crate::core::{Core, Tuning};

/// Decides when the state machine must make the applied state durable: one flush at a time, each
/// after enough new entries.
pub(crate) struct FlushSchedule {
    /// The applied index at the last flush order, or at a snapshot that replaced the state.
    ordered: LogIndex,
    /// The last index that is durable in the state.
    durable: LogIndex,
    /// An index that must become durable soon, however little was applied since the last flush.
    wanted: LogIndex,
    is_under_way: bool,
    /// Bytes of commands committed since the last flush order.
    size_since: u64,
    /// How many bytes a flush writes at least, as the state machine reported.
    flush_size: u64,
    /// The last entry that only a damaged log store has, until it is purged.
    damaged_last: Option<LogIndex>,
}

impl FlushSchedule {
    /// Creates the state for a durable state at `position`.
    pub(crate) fn new(position: LogIndex) -> Self {
        Self {
            ordered: position,
            durable: position,
            wanted: LogIndex::default(),
            is_under_way: false,
            size_since: 0,
            flush_size: 0,
            damaged_last: None,
        }
    }

    /// Starts again after a snapshot replaced the state, which is durable at `position`.
    pub(crate) fn restart(&mut self, position: LogIndex) {
        let Self { flush_size, damaged_last, wanted, .. } = *self;
        *self = Self { flush_size, damaged_last, wanted, ..Self::new(position) };
    }

    /// Notes how many bytes the next flush writes, however little changed.
    pub(crate) fn set_flush_size(&mut self, flush_size: u64) {
        self.flush_size = flush_size;
    }

    /// Requests a flush that contains `index` as soon as that is applied.
    pub(crate) fn want(&mut self, index: LogIndex) {
        self.wanted = self.wanted.max(index);
    }

    /// Whether this member has applied `index` even after a restart, whatever its log contains.
    pub(crate) fn keeps(&self, index: LogIndex) -> bool {
        self.durable >= index
    }

    pub(crate) fn committed(&mut self, size: usize) {
        self.size_since += size as u64;
    }

    /// Whether to flush the state at `applied` now. If so, starts counting from there.
    fn order(&mut self, applied: LogIndex, tuning: &Tuning) -> bool {
        assert!(self.ordered <= applied, "flushed up to {}, applied to {applied}", self.ordered);
        let entries = applied.get() - self.ordered.get();
        let is_due = entries >= tuning.flush_after_entries
            || self.size_since >= tuning.flush_after_size.bytes();
        // A flush that writes everything waits until the log has grown as much. So the bytes
        // written stay proportional to those that changed.
        let logged = self.size_since.saturating_add(entries.saturating_mul(ENTRY_OVERHEAD));
        let is_enough = (is_due && logged >= self.flush_size) || self.wanted > self.ordered;
        let orders = is_enough && entries > 0 && !self.is_under_way;
        if orders {
            (self.ordered, self.is_under_way, self.size_since) = (applied, true, 0);
        }
        orders
    }

    /// Notes that the state is durable up to `position`.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M42a))]
    fn finish(&mut self, position: LogIndex) {
        assert!(position <= self.ordered, "flushed to {position}, ordered to {}", self.ordered);
        self.durable = self.durable.max(position);
        self.is_under_way = false;
    }
}

/// Bytes that an entry takes in the log besides its command, at least.
const ENTRY_OVERHEAD: u64 = 32;

impl<T, R> Core<T, R> {
    /// Stops relying on the present content of the log store, which is damaged. The state is
    /// flushed with all entries. Those that are not in memory are purged, so followers that need
    /// them get a snapshot. A [`Fetch`](crate::core::Fetch) that has met the damage needs no
    /// response.
    pub fn drop_damaged_log(&mut self) {
        let tail = self.raw.store();
        self.flushes.want(LogIndex::new(tail.last()));
        self.flushes.damaged_last = Some(tail.last_evicted());
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M375))]
    fn purge_damaged(&mut self) {
        let Some(last) = self.flushes.damaged_last else { return };
        self.purge_through(last.min(self.flushes.durable));
        if self.raw.store().start().index >= last {
            self.flushes.damaged_last = None;
            self.fetches.clear();
        }
    }

    pub(in crate::core) fn order_flush(&mut self, now: Instant) {
        if let Some(through) = self.retention.postponed.filter(|it| !self.overtakes(*it, now)) {
            self.retention.postponed = None;
            self.purge_through(through);
        }
        if !self.appends.replacing() {
            self.purge_damaged();
        }
        if !self.appends.holding() && self.flushes.order(self.applied.index, &self.tuning) {
            self.outputs.flush = Some(self.applied);
        }
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M58))]
    pub(in crate::core) fn on_flushed(&mut self, position: LogPosition, now: Instant) {
        self.flushes.finish(position.index);
        self.notify_all_removed();
        if self.appends.holding() {
            return;
        }
        let through = self.purgeable(position);
        assert!(through <= position.index, "{through} is purged, {position} durable");
        let earlier = self.retention.postponed.take();
        if self.overtakes(through, now) {
            self.retention.postponed = Some(through);
            self.purge_through(earlier.unwrap_or_default().min(through));
        } else {
            self.purge_through(through);
        }
    }

    /// Keeps the entries after the last one that an archive has, within the bounds of the log.
    pub(crate) fn note_archived(&mut self, last: Option<LogIndex>) {
        self.retention.archived = last;
    }

    /// Returns whether a purge would cost a follower a snapshot that is merely behind in a burst.
    fn overtakes(&self, through: LogIndex, now: Instant) -> bool {
        let purged = self.raw.store().start().index.get()..through.get();
        let responds = |id: u64| {
            let silence = MemberId::from_u64(id).and_then(|peer| self.peers.silence(peer, now));
            silence.is_some_and(|(time, _)| time < self.tuning.heartbeat_interval * 2)
        };
        let mut followers = self.raw.raft.prs().iter();
        self.leads() && followers.any(|(id, it)| purged.contains(&it.matched) && responds(*id))
    }

    fn purge_through(&mut self, through: LogIndex) {
        let tail = self.raw.mut_store();
        if through <= tail.start().index {
            return;
        }
        let through = tail.position(through).expect("applied entries are in the log");
        tail.purge(through);
        self.outputs.purge = Some(through);
    }

    /// Returns the last entry in the durable state that no follower needs.
    fn purgeable(&mut self, flushed: LogPosition) -> LogIndex {
        let progress = self.raw.raft.prs();
        let snapshots = &self.snapshots.outgoing;
        self.retention.purgeable(flushed.index, self.raw.store().kept(), &self.tuning, |peer| {
            let matched = progress.get(peer.get()).map_or(u64::MAX, |progress| progress.matched);
            (LogIndex::new(matched), snapshots.is_under_way(peer))
        })
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::ByteSize;

    use super::*;

    #[test]
    fn one_flush_at_a_time_and_each_after_enough_work() {
        let tuning = Tuning {
            flush_after_entries: 10,
            flush_after_size: ByteSize::new(100),
            ..Tuning::default()
        };
        let mut flushes = FlushSchedule::new(LogIndex::new(5));
        assert!(!flushes.order(LogIndex::new(14), &tuning), "nine entries");
        assert!(flushes.order(LogIndex::new(15), &tuning), "ten entries");
        flushes.committed(100);
        assert!(!flushes.order(LogIndex::new(16), &tuning), "one is under way");
        flushes.finish(LogIndex::new(15));
        assert!(!flushes.order(LogIndex::new(15), &tuning), "there is nothing new");
        assert!(flushes.order(LogIndex::new(16), &tuning), "a hundred bytes");
        flushes.finish(LogIndex::new(16));
        flushes.want(LogIndex::new(17));
        assert!(flushes.keeps(LogIndex::new(16)) && !flushes.keeps(LogIndex::new(17)));
        assert!(flushes.order(LogIndex::new(17), &tuning), "one entry that is waited for");
    }

    #[test]
    fn a_flush_that_writes_everything_waits_for_the_log() {
        let tuning = Tuning { flush_after_entries: 10, ..Tuning::default() };
        let mut flushes = FlushSchedule::new(LogIndex::default());
        flushes.set_flush_size(1_000);
        assert!(!flushes.order(LogIndex::new(10), &tuning), "the log has less than the state");
        flushes.committed(1_000 - 10 * ENTRY_OVERHEAD as usize);
        assert!(flushes.order(LogIndex::new(10), &tuning), "it has as much");
        flushes.finish(LogIndex::new(10));
        flushes.want(LogIndex::new(11));
        assert!(flushes.order(LogIndex::new(11), &tuning), "one entry that is waited for");
        flushes.restart(LogIndex::new(20));
        assert!(!flushes.order(LogIndex::new(30), &tuning), "a snapshot changes nothing");
    }
}
