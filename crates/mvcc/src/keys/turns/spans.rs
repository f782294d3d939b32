//! The keys for which a transaction waits, in bounded space. It may get further keys, but never
//! loses one.

use bytes::Bytes;
use prost::Message as _;
use quorate_kv_api::{key_after, prefix_end};

/// A key or a range, as in a request.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct AwaitedSpan {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    range_end: Bytes,
}

/// The keys from `start` to before `end`; without an end, all further ones.
#[derive(Clone)]
struct KeyInterval {
    start: Bytes,
    end: Option<Bytes>,
}

impl AwaitedSpan {
    /// Copies the keys, so that they do not keep a log entry in memory.
    pub(super) fn new(key: &[u8], range_end: &[u8]) -> Self {
        Self { key: Bytes::copy_from_slice(key), range_end: Bytes::copy_from_slice(range_end) }
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        match self.range_end[..] {
            [] => self.key == key,
            [0] => self.key[..] <= *key,
            _ => self.key[..] <= *key && *key < self.range_end[..],
        }
    }

    fn interval(&self) -> KeyInterval {
        let end = match self.range_end[..] {
            [] => Some(key_after(&self.key)),
            [0] => None,
            _ => Some(self.range_end.clone()),
        };
        KeyInterval { start: self.key.clone(), end }
    }
}

impl KeyInterval {
    /// Returns an interval that contains this one, and whose bounds have at most `size` bytes.
    fn widened(&self, size: usize) -> Self {
        let start = self.start.slice(..size.min(self.start.len()));
        let end = match &self.end {
            Some(end) if end.len() > size => {
                Some(prefix_end(&end[..size])).filter(|it| it[..] != [0])
            }
            end => end.clone(),
        };
        Self { start, end }
    }

    fn into_span(self) -> AwaitedSpan {
        match self.end {
            Some(end) if end.strip_suffix(&[0]) == Some(&self.start) => {
                AwaitedSpan::new(&self.start, b"")
            }
            Some(end) => AwaitedSpan::new(&self.start, &end),
            None => AwaitedSpan::new(&self.start, &[0]),
        }
    }
}

/// Returns the encoded size of some spans.
pub(super) fn size_of(spans: &[AwaitedSpan]) -> usize {
    spans.iter().map(|span| span.encoded_len()).sum()
}

/// Returns spans of at most `size_max` bytes that contain all keys of the given ones.
///
/// If these do not fit, each key stands for all keys that begin with its first bytes. So keys with
/// a long common prefix become one range, and distant ones stay apart.
pub(super) fn merged(spans: &[AwaitedSpan], size_max: usize) -> Vec<AwaitedSpan> {
    let mut intervals = Vec::from_iter(spans.iter().map(AwaitedSpan::interval));
    intervals.sort_by(|one, other| one.start.cmp(&other.start));
    let exact = joined(intervals.iter().cloned());
    if size_of(&exact) <= size_max {
        return exact;
    }
    let cut_to = |size| joined(intervals.iter().map(|interval| interval.widened(size)));
    // Bounds without any byte give one range of all keys, which always fits.
    let mut fitting = 0;
    let mut too_long = size_max;
    while fitting + 1 < too_long {
        let middle = fitting.midpoint(too_long);
        if size_of(&cut_to(middle)) <= size_max {
            fitting = middle;
        } else {
            too_long = middle;
        }
    }
    let spans = cut_to(fitting);
    assert!(size_of(&spans) <= size_max, "{size_max} bytes have room for one range of all keys");
    spans
}

/// Joins the intervals that overlap or touch. They must be sorted by their starts.
fn joined(intervals: impl Iterator<Item = KeyInterval>) -> Vec<AwaitedSpan> {
    let mut all: Vec<KeyInterval> = Vec::new();
    for next in intervals {
        match all.last_mut() {
            Some(KeyInterval { end: None, .. }) => {}
            Some(KeyInterval { end: last_end @ Some(_), .. })
                if Some(&next.start) <= last_end.as_ref() =>
            {
                if next.end.is_none() || next.end > *last_end {
                    *last_end = next.end;
                }
            }
            _ => all.push(next),
        }
    }
    all.into_iter().map(KeyInterval::into_span).collect()
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn key() -> impl Strategy<Value = Vec<u8>> {
        vec(prop::sample::select(vec![0, 1, b'a', 0xfe, 0xff]), 0..6)
    }

    proptest! {
        #[test]
        fn merged_spans_lose_no_key_and_gain_none_if_they_fit(
            spans in vec((key(), prop_oneof![Just(Vec::new()), key()]), 0..30),
            keys in vec(key(), 50),
            size_max in 8..400_usize,
        ) {
            let spans = Vec::from_iter(spans.iter().map(|(key, end)| AwaitedSpan::new(key, end)));
            let has = |spans: &[AwaitedSpan], key: &[u8]| spans.iter().any(|it| it.contains(key));
            let small = merged(&spans, size_max);
            let exact = merged(&spans, 1_000);
            prop_assert!(size_of(&small) <= size_max);
            for key in keys.iter().map(|it| &it[..]).chain(spans.iter().map(|it| &it.key[..])) {
                prop_assert!(has(&small, key) || !has(&spans, key));
                prop_assert_eq!(has(&exact, key), has(&spans, key));
            }
        }
    }
}
