//! Limits how many watches get a revision in a response of its own.

use parking_lot::Mutex;

/// Counts the single responses of recent revisions, for all streams of a gateway.
#[derive(Debug)]
pub(crate) struct SplitCounts {
    /// A ring, indexed by the revision modulo [`SLOTS`].
    slots: Mutex<Vec<SplitCount>>,
}

/// How many watches got a revision in a response of its own.
#[derive(Clone, Copy, Debug, Default)]
struct SplitCount {
    revision: i64,
    watches: u8,
}

impl SplitCounts {
    pub(crate) fn new() -> Self {
        Self { slots: Mutex::new(vec![SplitCount::default(); SLOTS]) }
    }

    /// Counts a response for each of the revisions, unless one of them is at its limit or too old.
    pub(super) fn try_add<I: Iterator<Item = i64>>(&self, revisions: impl Fn() -> I) -> bool {
        let index_of = |revision: i64| revision as usize % SLOTS;
        let mut slots = self.slots.lock();
        let is_refused = |revision: i64| {
            let slot = slots[index_of(revision)];
            slot.revision > revision || (slot.revision == revision && slot.watches == WATCHES_MAX)
        };
        if revisions().any(is_refused) {
            return false;
        }
        for revision in revisions() {
            let slot = &mut slots[index_of(revision)];
            let watches = if slot.revision == revision { slot.watches + 1 } else { 1 };
            *slot = SplitCount { revision, watches };
        }
        true
    }
}

/// Each API server of Kubernetes watches a key once. With a hundred watches of a key, single
/// responses for all would cost a third of the rate.
const WATCHES_MAX: u8 = 7;

/// How many recent revisions are counted. A watch that is further behind gets shared responses.
const SLOTS: usize = 4096;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_watches_of_some_revisions_do_not_limit_those_of_others() {
        let counts = SplitCounts::new();
        let added = |revisions: [i64; 2]| {
            (0..100).filter(|_| counts.try_add(|| revisions.into_iter())).count()
        };
        assert_eq!([[1, 3], [2, 3], [2, 4]].map(added), [7, 0, 7]);
        let later = SLOTS as i64;
        assert_eq!([[later + 1, later + 5], [5, 6]].map(added), [7, 0]);
    }
}
