//! The first keys of ranges that commands consume from the front. A scan would step over the
//! tombstones of all earlier jobs, and take longer than all else in a claim.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use quorate_storage::{KeyRange, StorageError};

use crate::keys::source::Source;

/// It must get every change of the table `live`, and then never changes a result.
#[derive(Default)]
pub(crate) struct RangeFronts(VecDeque<RangeFront>);

/// Its keys are copies, so that they keep no log entry in memory.
struct RangeFront {
    range: KeyRange,
    /// All keys of the range before `unread`, and their bytes.
    keys: BTreeSet<Bytes>,
    size: usize,
    /// `None` if there are no further keys.
    unread: Option<Bytes>,
}

impl RangeFronts {
    /// Returns the first key of a range of `live`.
    pub(crate) fn first(
        &mut self,
        source: &dyn Source,
        range: &KeyRange,
    ) -> Result<Option<Bytes>, StorageError> {
        let position = self.0.iter().position(|front| front.range == *range).unwrap_or_else(|| {
            self.0.truncate(FRONTS_MAX - 1);
            let unread = Some(range.start.clone());
            self.0.push_front(RangeFront {
                range: range.clone(),
                keys: [].into(),
                size: 0,
                unread,
            });
            0
        });
        let front = &mut self.0[position];
        if let Some(start) = front.unread.take_if(|_| front.keys.is_empty()) {
            for row in source.live_scan(&KeyRange { start, end: range.end.clone() })? {
                front.insert(&row?.0, KEYS_PER_SCAN);
                if front.unread.is_some() {
                    break;
                }
            }
        }
        Ok(front.keys.first().cloned())
    }

    /// Notes that a key was put or deleted.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M488))]
    pub(crate) fn note(&mut self, key: &[u8], exists: bool) {
        for front in self.0.iter_mut().filter(|it| it.range.contains(key)) {
            if !exists {
                front.size -= usize::from(front.keys.remove(key)) * key.len();
            } else if front.unread.as_deref().is_none_or(|unread| key < unread) {
                front.insert(key, KEYS_MAX);
            }
        }
    }
}

impl RangeFront {
    fn insert(&mut self, key: &[u8], count_max: usize) {
        self.size += usize::from(self.keys.insert(Bytes::copy_from_slice(key))) * key.len();
        while self.keys.len() > if self.size > SIZE_MAX { 1 } else { count_max } {
            self.unread = self.keys.pop_last().inspect(|last| self.size -= last.len());
        }
    }
}

/// Each change is compared with all of them.
const FRONTS_MAX: usize = 16;

const KEYS_PER_SCAN: usize = 16;

/// A queue whose workers keep up has fewer ready jobs, and is never scanned.
const KEYS_MAX: usize = 256;
const SIZE_MAX: usize = 32 << 10;

#[cfg(test)]
mod tests {
    use quorate_storage::memory::MemoryEngine;
    use quorate_storage::{Engine as _, WriteBatch};
    use quorate_types::SplitMix64;

    use super::*;
    use crate::LIVE;
    use crate::keys::counts::KeyCounts;
    use crate::keys::source::ViewSource;

    #[test]
    fn the_first_key_is_that_of_a_scan_while_backlogs_grow_and_shrink() {
        let engine = MemoryEngine::new(&[LIVE]);
        let mut fronts = RangeFronts::default();
        let mut random = SplitMix64::new(1);
        for step in 0..20_000 {
            let ranges_count = if step < 15_000 { 2 } else { 20 };
            let range = KeyRange::new(format!("{:02}", random.below(ranges_count)), "9");
            let source =
                ViewSource { view: engine.view().unwrap(), key_counts: KeyCounts::new(1).into() };
            let first = source.live_scan(&range).unwrap().next().map(|row| row.unwrap().0);
            assert_eq!(fronts.first(&source, &range).unwrap(), first);
            let exists = random.below(10) < [8, 1][step / 1_000 % 2];
            let padding = if random.below(500) == 0 { SIZE_MAX } else { 0 };
            let any = format!("{:04}{}", random.below(10_000), "x".repeat(padding));
            let key = first.filter(|_| !exists && step % 9 > 0).unwrap_or(any.into());
            let mut batch = WriteBatch::new();
            if exists {
                batch.put(LIVE, &key, "")
            } else {
                batch.delete(LIVE, &key)
            }
            engine.write(&batch).unwrap();
            fronts.note(&key, exists);
            assert!(fronts.0.iter().all(|it| it.keys.len() <= KEYS_MAX && it.size < 2 * SIZE_MAX));
        }
    }
}
