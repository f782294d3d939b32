//! The in-memory buffer of the newest events.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use quorate_types::ByteSize;

use crate::keys::record::{Attributes, HistoryRecord, Revision};

/// Enough for the last seconds of a busy store.
pub(crate) const RECENT_SIZE: ByteSize = ByteSize::mib(16);

/// The approximate memory of an event in addition to its record.
const EVENT_SIZE: u64 = 256;

/// All events of one revision.
#[derive(Clone, Debug)]
pub(crate) struct EventSet {
    pub(crate) revision: i64,
    /// The events of all revisions that were applied together. They are freed with the last one.
    run: Arc<[(Revision, HistoryRecord)]>,
    /// The positions of its own events in the run.
    own: Range<usize>,
    /// The approximate memory in bytes.
    size: u64,
}

impl EventSet {
    /// Groups changes, which must be in order, by main revision.
    pub(crate) fn split(changes: impl IntoIterator<Item = (Revision, HistoryRecord)>) -> Vec<Self> {
        let run: Arc<[_]> = changes.into_iter().collect();
        let mut moments = Vec::with_capacity(run.len());
        let mut start = 0;
        for events in run.chunk_by(|a, b| a.0.main == b.0.main) {
            let size = events.iter().map(|(_, record)| event_size(record)).sum();
            let own = start..start + events.len();
            start = own.end;
            moments.push(Self { revision: events[0].0.main, run: run.clone(), own, size });
        }
        moments
    }

    /// Creates the event of a v2 node for an announcer with v2 indexes as revisions. `node` is
    /// the key of the node and whether it was removed; `None` if watchers are not notified.
    pub(crate) fn of_node(index: i64, node: Option<(Bytes, bool)>) -> Self {
        let first = node.map(|(key, is_removed)| {
            let superseded = Revision::default();
            let record = match is_removed {
                true => HistoryRecord::delete(&key, superseded),
                false => HistoryRecord::put(&key, superseded, Attributes::default(), &[]),
            };
            (Revision::new(index, 0), record)
        });
        let run: Arc<[_]> = first.into_iter().collect();
        Self { revision: index, own: 0..run.len(), run, size: EVENT_SIZE }
    }

    /// Returns the events in order.
    pub(crate) fn events(&self) -> impl Iterator<Item = &(Revision, HistoryRecord)> {
        self.run[self.own.clone()].iter()
    }
}

fn event_size(record: &HistoryRecord) -> u64 {
    record.encoded().len() as u64 + EVENT_SIZE
}

/// The events of the newest revisions without a gap, up to a size limit.
#[derive(Debug)]
pub(crate) struct RecentEvents {
    moments: VecDeque<EventSet>,
    size: u64,
    size_max: u64,
}

impl RecentEvents {
    pub(crate) fn new(size_max: ByteSize) -> Self {
        Self { moments: VecDeque::new(), size: 0, size_max: size_max.bytes() }
    }

    pub(crate) fn size(&self) -> ByteSize {
        ByteSize::new(self.size)
    }

    pub(crate) fn set_size_max(&mut self, size_max: ByteSize) {
        self.size_max = size_max.bytes();
        self.shrink();
    }

    /// Adds the next revision and discards the oldest ones beyond the size limit, including the new
    /// one if it is too large by itself.
    ///
    /// # Panics
    ///
    /// If a revision is skipped.
    pub(crate) fn push(&mut self, moment: EventSet) {
        if let Some(last) = self.moments.back() {
            let last = last.revision;
            let next = moment.revision;
            assert!(next == last + 1, "revisions have no gaps: {next} comes after {last}");
        }
        self.size += moment.size;
        self.moments.push_back(moment);
        self.shrink();
    }

    /// Returns after how many revisions without any watch the buffer is not worth filling: about as
    /// many as it holds.
    pub(crate) fn unwatched_max(&self) -> usize {
        usize::try_from(self.size_max / (4 * EVENT_SIZE)).unwrap_or(usize::MAX)
    }

    pub(crate) fn clear(&mut self) {
        self.moments.clear();
        self.size = 0;
    }

    /// Returns at most `count_max` revisions from `revision` on; `None` if that revision is not in
    /// the buffer.
    pub(crate) fn since(&self, revision: i64, count_max: usize) -> Option<Vec<EventSet>> {
        let first = self.moments.front()?.revision;
        let skipped = usize::try_from(revision.checked_sub(first)?).ok()?;
        if skipped >= self.moments.len() {
            return None;
        }
        Some(self.moments.iter().skip(skipped).take(count_max).cloned().collect())
    }

    fn shrink(&mut self) {
        while self.size > self.size_max
            && let Some(oldest) = self.moments.pop_front()
        {
            self.size -= oldest.size;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn moments(revisions: &[(i64, i64)]) -> Vec<EventSet> {
        let record = HistoryRecord::delete(b"k", Revision::new(1, 0));
        let at = |&(main, sub)| (Revision::new(main, sub), record.clone());
        EventSet::split(revisions.iter().map(at))
    }

    fn known(recent: &RecentEvents, from: i64) -> Option<Vec<i64>> {
        let moments = recent.since(from, 3)?;
        Some(moments.iter().map(|moment| moment.revision).collect())
    }

    #[test]
    fn records_are_split_by_revision() {
        let moments = moments(&[(4, 0), (5, 0), (5, 1), (6, 0)]);
        let counts: Vec<_> = moments.iter().map(|m| (m.revision, m.events().count())).collect();
        assert_eq!(counts, [(4, 1), (5, 2), (6, 1)]);
    }

    #[test]
    fn oldest_revisions_are_discarded() {
        let all = moments(&[(4, 0), (5, 0), (6, 0), (7, 0), (7, 1), (8, 0)]);
        let mut recent = RecentEvents::new(ByteSize::new(all[0].size * 4));
        assert_eq!(known(&recent, 4), None);
        for moment in &all[..4] {
            recent.push(moment.clone());
        }
        // The fourth revision has two events, so the first one is discarded.
        assert_eq!(known(&recent, 4), None);
        assert_eq!(known(&recent, 5), Some(vec![5, 6, 7]));
        assert_eq!((known(&recent, 7), known(&recent, 8)), (Some(vec![7]), None));
        recent.set_size_max(ByteSize::new(all[0].size));
        assert_eq!((recent.moments.len(), recent.size), (0, 0));
        recent.push(all[4].clone());
        assert_eq!(known(&recent, 8), Some(vec![8]));
        recent.clear();
        assert_eq!((known(&recent, 8), recent.size), (None, 0));
    }

    #[test]
    #[should_panic(expected = "revisions have no gaps")]
    fn skipped_revisions_cause_a_panic() {
        let mut recent = RecentEvents::new(RECENT_SIZE);
        for moment in moments(&[(4, 0), (6, 0)]) {
            recent.push(moment);
        }
    }
}
