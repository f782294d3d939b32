//! Limits how many watches get a revision in a response of its own.

use parking_lot::Mutex;

/// Counts the single responses of recent revisions, for all streams of a gateway.
#[derive(Debug)]
pub(crate) struct SplitCounts {
    /// A revision and its count, at the remainder of the revision.
    slots: Mutex<Vec<(i64, u8)>>,
}

impl SplitCounts {
    pub(crate) fn new() -> Self {
        Self { slots: Mutex::new(vec![(0, 0); SLOTS]) }
    }

    /// Counts a response for each of the revisions, unless one of them is at its limit or too old.
    pub(super) fn try_add(&self, revisions: impl Iterator<Item = i64> + Clone) -> bool {
        let index_of = |revision: i64| revision as usize % SLOTS;
        let mut slots = self.slots.lock();
        if revisions.clone().any(|it| slots[index_of(it)] >= (it, WATCHES_MAX)) {
            return false;
        }
        for revision in revisions {
            let slot = &mut slots[index_of(revision)];
            *slot = (revision, if slot.0 == revision { slot.1 + 1 } else { 1 });
        }
        true
    }
}

/// Each API server of Kubernetes watches a key once. With a hundred watches of a key, single
/// responses for all would cost a third of the rate.
const WATCHES_MAX: u8 = 7;

/// A watch that is more revisions behind does not keep up.
const SLOTS: usize = 4096;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_watches_of_some_revisions_do_not_limit_those_of_others() {
        let counts = SplitCounts::new();
        let added = |revisions: [i64; 2]| {
            (0..100).filter(|_| counts.try_add(revisions.into_iter())).count()
        };
        assert_eq!([[1, 3], [2, 3], [2, 4]].map(added), [7, 0, 7]);
        let later = SLOTS as i64;
        assert_eq!([[later + 1, later + 5], [5, 6]].map(added), [7, 0]);
    }
}
