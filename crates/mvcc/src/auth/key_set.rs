//! The keys that permissions cover.

use bytes::Bytes;
use quorate_kv_api::{Access, Api, Permission, prefix_end};

/// Sorted ranges of keys that neither overlap nor touch.
#[derive(Debug)]
pub(super) struct KeySet(Vec<(Bytes, RangeEnd<Bytes>)>);

/// The end of a range. The derived order is that of the keys.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum RangeEnd<Key> {
    Before(Key),
    Never,
}

impl<'a> RangeEnd<&'a [u8]> {
    /// Reads a `range_end` that is not empty.
    pub(super) fn of(range_end: &'a [u8]) -> Self {
        if range_end == [0] { Self::Never } else { Self::Before(range_end) }
    }
}

impl KeySet {
    /// Creates the set of the keys for which one of the permissions includes `access`.
    pub(super) fn new(api: Api, permissions: &[Permission], access: Access) -> Self {
        let granted = permissions.iter().filter(|it| it.access().includes(access));
        let mut ranges: Vec<_> = match api {
            Api::V3 => granted.map(|it| range(it.key.clone(), &it.range_end)).collect(),
            Api::V2 => granted.map(|it| range_of_pattern(&it.key)).collect(),
        };
        ranges.sort();
        let mut merged: Vec<(Bytes, RangeEnd<Bytes>)> = Vec::new();
        for (start, end) in ranges {
            match merged.last_mut() {
                Some((_, last)) if *last >= RangeEnd::Before(start.clone()) => {
                    *last = end.max(last.clone());
                }
                _ => merged.push((start, end)),
            }
        }
        Self(merged)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the start and the end of each range.
    pub(super) fn ranges(&self) -> impl Iterator<Item = (&[u8], RangeEnd<&[u8]>)> {
        self.0.iter().map(|(start, end)| match end {
            RangeEnd::Before(end) => (&start[..], RangeEnd::Before(&end[..])),
            RangeEnd::Never => (&start[..], RangeEnd::Never),
        })
    }

    /// Returns the end of the range that contains `key`; `None` if no range does.
    pub(super) fn reach(&self, key: &[u8]) -> Option<RangeEnd<&[u8]>> {
        let begun = self.0.partition_point(|(start, _)| start[..] <= *key);
        match &self.0[begun.checked_sub(1)?].1 {
            RangeEnd::Before(end) => (*key < end[..]).then_some(RangeEnd::Before(end)),
            RangeEnd::Never => Some(RangeEnd::Never),
        }
    }
}

#[cfg_attr(feature = "mutants", quorate_types::seeded(M207))]
fn range(key: Bytes, range_end: &Bytes) -> (Bytes, RangeEnd<Bytes>) {
    let end = match range_end[..] {
        [] => RangeEnd::Before([&key[..], &[0]].concat().into()),
        [0] => RangeEnd::Never,
        _ => RangeEnd::Before(range_end.clone()),
    };
    (key, end)
}

/// Converts a pattern of the v2 API, in which a final `*` matches any rest.
fn range_of_pattern(pattern: &Bytes) -> (Bytes, RangeEnd<Bytes>) {
    match pattern.strip_suffix(b"*") {
        Some(prefix) => range(pattern.slice_ref(prefix), &prefix_end(prefix)),
        None => range(pattern.clone(), &Bytes::new()),
    }
}
