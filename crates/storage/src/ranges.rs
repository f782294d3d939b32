//! Sets of key ranges.

use bytes::Bytes;

use crate::{Direction, KeyRange};

/// Ranges in ascending order that are not empty, and neither overlap nor touch.
#[derive(Clone, Default)]
pub(crate) struct Ranges(Vec<KeyRange>);

impl Ranges {
    pub(crate) fn list(&self) -> &[KeyRange] {
        &self.0
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        self.around(key).is_some()
    }

    /// Returns the range that contains a key.
    pub(crate) fn around(&self, key: &[u8]) -> Option<&KeyRange> {
        self.0.get(self.first_ending_after(key)).filter(|range| range.contains(key))
    }

    /// Adds a range to a set that serves as a cache. To bound its memory, it may lose ranges.
    #[cfg(feature = "rocksdb")]
    pub(crate) fn remember(&mut self, range: &KeyRange) {
        if self.0.len() >= REMEMBERED_MAX {
            self.0.clear();
        }
        if range.start.len() + range.end.as_ref().map_or(0, Bytes::len) <= REMEMBERED_SIZE_MAX {
            self.add(range);
        }
    }

    /// Removes the range that contains a key, and returns it.
    pub(crate) fn remove_around(&mut self, key: &[u8]) -> Option<KeyRange> {
        self.around(key)?;
        Some(self.0.remove(self.first_ending_after(key)))
    }

    /// Returns the keys with which a scan of `range` begins, as far as all or none of them are in
    /// the set, and whether they are.
    pub(crate) fn first_part(&self, range: &KeyRange, direction: Direction) -> (KeyRange, bool) {
        let Some(nearest) = self.nearest(range, direction) else { return (range.clone(), false) };
        let shared = intersection(range, nearest);
        match direction {
            Direction::Forward if shared.start > range.start => {
                (KeyRange::new(range.start.clone(), shared.start), false)
            }
            Direction::Backward if shared.end != range.end => {
                let start = shared.end.expect("it ends before the range does");
                (KeyRange { start, end: range.end.clone() }, false)
            }
            Direction::Forward | Direction::Backward => (shared, true),
        }
    }

    /// Returns the first range of the set that a scan of `range` meets.
    fn nearest(&self, range: &KeyRange, direction: Direction) -> Option<&KeyRange> {
        let first = self.first_ending_after(&range.start);
        let end =
            self.0.partition_point(|own| range.end.as_ref().is_none_or(|end| own.start < end));
        let overlapping = self.0.get(first..end)?;
        match direction {
            Direction::Forward => overlapping.first(),
            Direction::Backward => overlapping.last(),
        }
    }

    /// Adds a range, and joins it with those that it overlaps or touches.
    pub(crate) fn add(&mut self, range: &KeyRange) {
        if is_empty(range) {
            return;
        }
        let first =
            self.0.partition_point(|it| it.end.as_ref().is_some_and(|it| it < &range.start));
        let end = self.0.partition_point(|it| range.end.as_ref().is_none_or(|end| it.start <= end));
        let mut joined = range.clone();
        for other in self.0.drain(first..end) {
            joined.start = joined.start.min(other.start);
            joined.end = joined.end.zip(other.end).map(|(own, other)| own.max(other));
        }
        self.0.insert(first, joined);
    }

    /// Returns the parts of `range` that are not in the set, in ascending order.
    pub(crate) fn gaps(&self, range: &KeyRange) -> Vec<KeyRange> {
        let mut gaps = Vec::new();
        let mut rest = range.clone();
        for other in self.overlapping(range) {
            gaps.push(KeyRange::new(rest.start, other.start.clone()));
            rest = match &other.end {
                Some(end) => KeyRange { start: end.clone(), end: rest.end },
                None => KeyRange::new("", ""),
            };
        }
        gaps.push(rest);
        gaps.retain(|gap| !is_empty(gap));
        gaps
    }

    /// Returns the first of [`Self::gaps`].
    #[cfg(any(test, feature = "rocksdb"))]
    pub(crate) fn first_gap(&self, range: &KeyRange) -> Option<KeyRange> {
        let start = self.around(&range.start).map_or(Some(&range.start), |it| it.end.as_ref())?;
        let rest = KeyRange { start: start.clone(), end: range.end.clone() };
        let next = self.overlapping(&rest).next().map(|next| next.start.clone());
        Some(KeyRange { start: rest.start, end: next.or(rest.end) }).filter(|gap| !is_empty(gap))
    }

    /// Returns the ranges of the set that share keys with `range`.
    pub(crate) fn overlapping<'a>(
        &'a self,
        range: &'a KeyRange,
    ) -> impl Iterator<Item = &'a KeyRange> {
        let later = self.0[self.first_ending_after(&range.start)..].iter();
        later.take_while(|other| range.end.as_ref().is_none_or(|end| other.start < end))
    }

    fn first_ending_after(&self, key: &[u8]) -> usize {
        self.0.partition_point(|range| range.end.as_ref().is_some_and(|end| &end[..] <= key))
    }
}

pub(crate) fn is_empty(range: &KeyRange) -> bool {
    range.end.as_ref().is_some_and(|end| *end <= range.start)
}

fn intersection(one: &KeyRange, other: &KeyRange) -> KeyRange {
    let end = match (&one.end, &other.end) {
        (Some(one), Some(other)) => Some(one.min(other).clone()),
        (end, None) | (None, end) => end.clone(),
    };
    KeyRange { start: one.start.clone().max(other.start.clone()), end }
}

/// Returns what is left of `range` for a scan that has passed its first keys, `part`.
pub(crate) fn beyond(range: &KeyRange, part: &KeyRange, direction: Direction) -> Option<KeyRange> {
    let rest = match direction {
        Direction::Forward => KeyRange { start: part.end.clone()?, end: range.end.clone() },
        Direction::Backward => KeyRange::new(range.start.clone(), part.start.clone()),
    };
    Some(rest).filter(|rest| !is_empty(rest))
}

/// Returns the keys of `range` that a scan has passed once it has returned `key`.
pub(crate) fn through(range: &KeyRange, key: &Bytes, direction: Direction) -> KeyRange {
    match direction {
        Direction::Forward => KeyRange::new(range.start.clone(), following(key)),
        Direction::Backward => KeyRange { start: key.clone(), end: range.end.clone() },
    }
}

/// Returns the first key after `key`.
pub(crate) fn following(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

/// The most ranges in a cache. A change moves up to so many.
#[cfg(feature = "rocksdb")]
const REMEMBERED_MAX: usize = 1_024;

/// The largest size of both keys of a range in a cache, in bytes.
#[cfg(feature = "rocksdb")]
const REMEMBERED_SIZE_MAX: usize = 8 << 10;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn range() -> impl Strategy<Value = KeyRange> {
        (0..20_u8, prop::option::weighted(0.9, 0..20_u8)).prop_map(|(start, end)| KeyRange {
            start: vec![start].into(),
            end: end.map(|end| vec![end].into()),
        })
    }

    proptest! {
        #[test]
        fn a_key_is_in_the_set_or_in_one_gap(
            added in prop::collection::vec(range(), 0..6),
            searched in range(),
        ) {
            let mut ranges = Ranges::default();
            added.iter().for_each(|range| ranges.add(range));
            let is_before =
                |a: &KeyRange, b: &KeyRange| a.end.as_ref().is_some_and(|end| *end < b.start);
            let gaps = ranges.gaps(&searched);
            prop_assert!(ranges.list().is_sorted_by(is_before) && gaps.is_sorted_by(is_before));
            prop_assert_eq!(ranges.first_gap(&searched), gaps.first().cloned());
            for key in (0..22).map(|key| [key]) {
                let is_added = added.iter().any(|range| range.contains(&key));
                prop_assert_eq!(ranges.contains(&key), is_added);
                let is_in_gap = gaps.iter().any(|gap| gap.contains(&key));
                prop_assert_eq!(is_in_gap, searched.contains(&key) && !is_added);
            }
        }
    }
}
