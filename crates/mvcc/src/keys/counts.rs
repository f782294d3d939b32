//! A cache of key counts.
//!
//! A range response contains the number of keys in the whole range, however few of them it returns.
//! Counting takes as long as reading, so without a cache one page of a large directory would cost
//! as much as all of it. Each range read therefore stores its counts here, in stretches of a few
//! thousand keys, and the writer updates them when a key is created or deleted. Later reads count
//! only the ends of their range and the parts that no read has counted since the store was opened.
//!
//! A count is valid for all views of the store since the last key was created or deleted in its
//! stretch. Reads of older views count on their own, or take back the recent changes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_kv_api::KeySpan;

/// The cache. It never changes a result.
pub(crate) struct KeyCounts(Mutex<CountCache>);

struct CountCache {
    /// Keyed by first key. Stretches do not overlap, and there may be gaps.
    stretches: BTreeMap<Bytes, CountedRange>,
    /// An upper bound of the memory of the stretches.
    size: usize,
    /// The target number of keys in a stretch.
    length: usize,
    /// The latest created and deleted keys, used to convert counts between revisions.
    recent: VecDeque<CountChange>,
    recent_size: usize,
    /// The newest revision with changes that are missing from `recent`.
    forgotten: i64,
    /// Whether any read has counted keys. Until then no changes are recorded.
    is_used: bool,
}

/// A counted key range, from its key in the map up to and excluding `end`.
struct CountedRange {
    end: Bytes,
    count: usize,
    /// The revision since which the count is valid.
    since: i64,
}

struct CountChange {
    revision: i64,
    key: Bytes,
    is_new: bool,
}

/// The cached count for the beginning of a range.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CachedCount {
    pub(crate) count: usize,
    /// The number of stretches that were added up.
    pub(crate) steps: usize,
    /// The first key that is not counted.
    pub(crate) next: Bytes,
    /// The start or end of the next stretch; `None` if it is beyond the end of the range.
    pub(crate) until: Option<Bytes>,
    /// Whether the gap between `next` and `until` is part of a stretch.
    pub(crate) is_within: bool,
}

impl KeyCounts {
    /// Creates an empty cache for a store at this revision.
    pub(crate) fn new(revision: i64) -> Self {
        Self(Mutex::new(CountCache {
            stretches: BTreeMap::new(),
            size: 0,
            length: LENGTH,
            recent: VecDeque::new(),
            recent_size: 0,
            forgotten: revision,
            is_used: false,
        }))
    }

    /// Sets the target number of keys in a stretch.
    pub(crate) fn set_length(&self, length: usize) {
        self.0.lock().length = length.max(1);
    }

    /// Clears the cache, because the store was replaced by one that is first readable at
    /// `revision`.
    pub(crate) fn clear(&self, revision: i64) {
        let mut counts = self.0.lock();
        counts.stretches.clear();
        counts.recent.clear();
        (counts.recent_size, counts.forgotten) = (0, revision);
    }

    /// Records that a key was created or deleted. Must be called before readers can see the change.
    pub(crate) fn change(&self, key: &[u8], is_new: bool, revision: i64) {
        let mut counts = self.0.lock();
        if !counts.is_used {
            counts.forgotten = revision;
            return;
        }
        counts.recent_size += key.len() + CHANGE_SIZE;
        counts.recent.push_back(CountChange { revision, key: Bytes::copy_from_slice(key), is_new });
        while counts.recent_size > RECENT_SIZE_MAX
            && let Some(oldest) = counts.recent.pop_front()
        {
            counts.recent_size -= oldest.key.len() + CHANGE_SIZE;
            counts.forgotten = oldest.revision;
        }
        let length = counts.length;
        let Some((start, stretch)) = counts.around(key) else { return };
        stretch.change(is_new, revision);
        if stretch.count > 2 * length {
            let start = start.clone();
            counts.stretches.remove(&start);
        }
    }

    /// Returns the cached counts at `revision` from `start` on, up to `end` if given.
    pub(crate) fn look_up(&self, start: Bytes, end: Option<&Bytes>, revision: i64) -> CachedCount {
        let mut counts = self.0.lock();
        counts.is_used = true;
        let is_within = |key: &Bytes| end.is_none_or(|end| key <= end);
        let mut known =
            CachedCount { count: 0, steps: 0, next: start, until: None, is_within: false };
        while known.steps < STEPS_MAX
            && let Some(stretch) = counts.stretches.get(&known.next)
            && stretch.since <= revision
            && is_within(&stretch.end)
        {
            known.count += stretch.count;
            known.steps += 1;
            known.next = stretch.end.clone();
        }
        let around = counts.around(&known.next).map(|(_, stretch)| stretch.end.clone());
        known.is_within = around.is_some();
        let next = (Bound::Excluded(known.next.clone()), Bound::Unbounded);
        let next = || counts.stretches.range(next).next().map(|(start, _)| start.clone());
        known.until = around.or_else(next).filter(is_within);
        known
    }

    /// Adds the number of keys from `known.next` up to `end`, counted at `revision`.
    pub(crate) fn learn(&self, known: &CachedCount, end: &Bytes, count: usize, revision: i64) {
        let mut counts = self.0.lock();
        let start = &known.next;
        let is_too_late = revision < counts.forgotten;
        let next = counts.stretches.range::<Bytes, _>(start..).next();
        let overlaps = next.is_some_and(|(other, _)| other < end);
        if known.is_within || is_too_late || overlaps || counts.around(start).is_some() {
            return;
        }
        let mut stretch = CountedRange { end: Bytes::copy_from_slice(end), count, since: revision };
        let later = counts.recent.partition_point(|change| change.revision <= revision);
        for CountChange { revision: at, key, is_new } in counts.recent.range(later..) {
            if start <= key && key < end {
                stretch.change(*is_new, *at);
            }
        }
        // Short stretches are merged.
        let length = counts.length;
        if let Some((_, before)) = counts.stretches.range_mut::<Bytes, _>(..start).next_back()
            && before.end == *start
            && before.count + stretch.count <= length
        {
            before.end = stretch.end;
            before.count += stretch.count;
            before.since = before.since.max(stretch.since);
            counts.size += end.len();
        } else if stretch.count >= length / CHEAP_PART {
            counts.size += stretch.size(start);
            // Keys are copied, so that they do not keep the buffer of their request in memory.
            counts.stretches.insert(Bytes::copy_from_slice(start), stretch);
        }
        if counts.size > SIZE_MAX {
            counts.evict();
        }
    }

    /// Returns by how many keys a span has grown after the revision `after` up to `last`; `None` if
    /// those changes are forgotten, or more than `changes_max`.
    pub(crate) fn growth(
        &self,
        span: &KeySpan,
        (after, last): (i64, i64),
        changes_max: usize,
    ) -> Option<i64> {
        let counts = self.0.lock();
        let end_of = |last| counts.recent.partition_point(|change| change.revision <= last);
        let between = end_of(after)..end_of(last);
        if after < counts.forgotten || between.len() > changes_max {
            return None;
        }
        let changes = counts.recent.range(between).filter(|change| span.contains(&change.key));
        Some(changes.map(|change| if change.is_new { 1 } else { -1 }).sum())
    }

    /// Returns the number of keys to count in one step.
    pub(crate) fn length(&self) -> usize {
        self.0.lock().length
    }
}

impl CountCache {
    /// Frees half of the memory. The stretches that are cheapest to count again go first.
    fn evict(&mut self) {
        let mut all: Vec<_> = std::mem::take(&mut self.stretches).into_iter().collect();
        all.sort_by_key(|(_, stretch)| Reverse(stretch.count));
        self.size = 0;
        let kept = all.into_iter().take_while(|(start, stretch)| {
            self.size += stretch.size(start);
            self.size <= SIZE_MAX / 2
        });
        self.stretches = kept.collect();
    }

    /// Returns the stretch that contains a key.
    fn around(&mut self, key: &[u8]) -> Option<(&Bytes, &mut CountedRange)> {
        let up_to = (Bound::Unbounded, Bound::Included(key));
        let (start, stretch) = self.stretches.range_mut::<[u8], _>(up_to).next_back()?;
        (key < &stretch.end[..]).then_some((start, stretch))
    }
}

impl CountedRange {
    fn size(&self, start: &[u8]) -> usize {
        STRETCH_SIZE + start.len() + self.end.len()
    }

    fn change(&mut self, is_new: bool, revision: i64) {
        self.count = if is_new { self.count + 1 } else { self.count.saturating_sub(1) };
        self.since = self.since.max(revision);
    }
}

/// Counting so many keys takes a few milliseconds.
const LENGTH: usize = 4_096;

/// The number of stretches read before the lock is released for the writer.
const STEPS_MAX: usize = 1_000;

/// The memory of all stretches: enough for hundreds of millions of keys.
const SIZE_MAX: usize = 16 << 20;

/// The approximate memory of a stretch in addition to its keys.
const STRETCH_SIZE: usize = 128;

/// Fewer keys than this part of a stretch are counted again each time.
const CHEAP_PART: usize = 64;

/// The approximate memory of a change in addition to its key.
const CHANGE_SIZE: usize = 64;

/// The largest size of `recent`, in bytes.
const RECENT_SIZE_MAX: usize = 2 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(text: &'static str) -> Bytes {
        Bytes::from_static(text.as_bytes())
    }

    /// Returns the cached number of keys from `start` on, and the first key not counted.
    fn known(counts: &KeyCounts, start: &'static str, revision: i64) -> (usize, Bytes) {
        let known = counts.look_up(bytes(start), None, revision);
        (known.count, known.next)
    }

    fn learn(counts: &KeyCounts, from: &'static str, to: &'static str, count: usize, at: i64) {
        let gap = counts.look_up(bytes(from), None, at);
        counts.learn(&gap, &bytes(to), count, at);
    }

    #[test]
    fn counts_from_older_views_are_brought_up_to_date() {
        let counts = KeyCounts::new(5);
        counts.set_length(100);
        assert_eq!(known(&counts, "a", 5), (0, bytes("a")));
        counts.change(b"b", true, 6);
        counts.change(b"c", false, 7);
        counts.change(b"d", true, 7);
        learn(&counts, "a", "d", 10, 6);
        assert_eq!(known(&counts, "a", 6), (0, bytes("a")), "it is as of revision 7");
        assert_eq!(known(&counts, "a", 7), (9, bytes("d")));
        counts.change(b"a", true, 8);
        assert_eq!(known(&counts, "a", 8), (10, bytes("d")));
    }

    #[test]
    fn counts_older_than_the_recorded_changes_are_refused() {
        let counts = KeyCounts::new(5);
        counts.set_length(100);
        counts.change(b"b", true, 6);
        learn(&counts, "a", "d", 10, 5);
        assert_eq!(known(&counts, "a", 9).0, 0);
        learn(&counts, "a", "d", 11, 6);
        assert_eq!(known(&counts, "a", 9).0, 11);
        counts.clear(20);
        learn(&counts, "a", "d", 11, 19);
        assert_eq!(known(&counts, "a", 30).0, 0);
    }

    #[test]
    fn many_small_prefixes_do_not_keep_a_large_one_from_being_remembered() {
        for (count, remembered_max) in [(3, 0), (100, SIZE_MAX / STRETCH_SIZE)] {
            let counts = KeyCounts::new(1);
            learn(&counts, "a", "b", 4_000, 1);
            for prefix in 0..150_000 {
                let gap = counts.look_up(format!("{prefix:06}/").into(), None, 1);
                counts.learn(&gap, &format!("{prefix:06}0").into(), count, 1);
            }
            learn(&counts, "b", "c", 4_000, 1);
            assert_eq!(known(&counts, "a", 1).0, 8_000);
            assert!(counts.0.lock().stretches.len() <= 2 + remembered_max);
        }
    }

    #[test]
    fn short_stretches_are_merged_and_long_ones_removed() {
        let counts = KeyCounts::new(1);
        counts.set_length(4);
        learn(&counts, "a", "b", 2, 1);
        learn(&counts, "b", "c", 2, 1);
        learn(&counts, "c", "d", 1, 1);
        let all = counts.look_up(bytes("a"), None, 1);
        assert_eq!((all.count, all.steps, all.next), (5, 2, bytes("d")));
        // For a start within a stretch, only the end of that stretch is returned.
        let part = counts.look_up(bytes("aa"), Some(&bytes("cc")), 1);
        assert_eq!((part.count, part.until, part.is_within), (0, Some(bytes("c")), true));
        for number in 0..5 {
            counts.change(&[b'a', number], true, 2);
        }
        assert_eq!(known(&counts, "a", 2), (0, bytes("a")));
        assert_eq!(known(&counts, "c", 2), (1, bytes("d")));
    }
}
