//! The keys that remain for a read in pages, in either direction.

use std::cmp::Ordering;

use bytes::Bytes;
use quorate_kv_api::{KeySpan, SortOrder, SortTarget, key_after};

use crate::client::keys::request::Range;

/// The direction of a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum KeyOrder {
    Ascending,
    Descending,
}

/// Byte strings from `start` (included) to `end` (excluded); without `end`, all from `start` on.
///
/// Unlike in a request, no end has a special meaning. So cursors and names can be anything.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ReadSpan {
    pub(crate) start: Bytes,
    pub(crate) end: Option<Bytes>,
}

impl KeyOrder {
    /// Returns the order of a range; `None` if it is not sorted by its keys.
    pub(crate) fn of(range: &Range) -> Option<Self> {
        if range.request.sort_target != i32::from(SortTarget::Key) {
            return None;
        }
        let is_descending = range.request.sort_order == i32::from(SortOrder::Descend);
        Some(if is_descending { Self::Descending } else { Self::Ascending })
    }

    /// Compares two keys or positions. The lesser one is read first.
    pub(crate) fn compare<T: Ord + ?Sized>(self, one: &T, other: &T) -> Ordering {
        match self {
            Self::Ascending => one.cmp(other),
            Self::Descending => other.cmp(one),
        }
    }

    /// Puts an ascending list into this order.
    pub(crate) fn arrange<T>(self, mut ascending: Vec<T>) -> Vec<T> {
        if self == Self::Descending {
            ascending.reverse();
        }
        ascending
    }
}

impl ReadSpan {
    #[cfg(feature = "serde")]
    pub(crate) const ALL: Self = Self { start: Bytes::new(), end: None };

    /// Returns the keys of a request.
    pub(crate) fn of(span: KeySpan) -> Self {
        match span {
            KeySpan::Key(key) => Self { end: Some(key_after(&key)), start: key },
            KeySpan::From(start) => Self { start, end: None },
            KeySpan::Range { start, end } => Self { start, end: Some(end) },
        }
    }

    #[cfg(feature = "serde")]
    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        key >= &self.start[..] && self.end.as_ref().is_none_or(|end| key < &end[..])
    }

    /// Returns what is in both spans.
    #[cfg(feature = "serde")]
    pub(crate) fn within(&self, other: &Self) -> Self {
        let end = self.end.iter().chain(&other.end).min().cloned();
        Self { start: self.start.clone().max(other.start.clone()), end }
    }

    /// Returns what is left for a read that has passed `key`.
    #[cfg(feature = "serde")]
    pub(crate) fn beyond(&self, key: &[u8], order: KeyOrder) -> Self {
        self.within(&match order {
            KeyOrder::Ascending => Self { start: key_after(key), end: None },
            KeyOrder::Descending => Self { start: Bytes::new(), end: Some(key.to_vec().into()) },
        })
    }

    /// Does the same for a read that stands on `key`, which so is included.
    #[cfg(feature = "serde")]
    pub(crate) fn starting_with(&self, key: &[u8], order: KeyOrder) -> Self {
        self.within(&match order {
            KeyOrder::Ascending => Self { start: key.to_vec().into(), end: None },
            KeyOrder::Descending => Self { start: Bytes::new(), end: Some(key_after(key)) },
        })
    }

    /// Returns what a read has passed once it has found `key`.
    pub(crate) fn through(&self, key: &[u8], order: KeyOrder) -> Self {
        let mut passed = self.clone();
        match order {
            KeyOrder::Ascending => passed.end = Some(key_after(key)),
            KeyOrder::Descending => passed.start = key.to_vec().into(),
        }
        passed
    }

    /// Returns the keys that consist of `prefix` and one of these strings.
    #[cfg(feature = "serde")]
    pub(crate) fn below(&self, prefix: &[u8]) -> Self {
        let joined = |rest: &Bytes| Bytes::from([prefix, rest].concat());
        let end = match &self.end {
            Some(end) => Some(joined(end)),
            None => Some(quorate_kv_api::prefix_end(prefix)).filter(|end| end[..] != *NO_END),
        };
        Self { start: joined(&self.start), end }
    }

    /// Returns the key and the range end of a request; `None` if there can be no key.
    pub(crate) fn bounds(&self) -> Option<(Bytes, Bytes)> {
        // No key is empty.
        let start = self.start.clone().max(Bytes::from_static(b"\0"));
        match &self.end {
            Some(end) if *end <= start => None,
            Some(end) => Some((start, end.clone())),
            None => Some((start, Bytes::from_static(NO_END))),
        }
    }

    /// Returns a range that reads these keys in an order, and counts no others.
    pub(crate) fn range(&self, order: KeyOrder) -> Range {
        let Some((start, end)) = self.bounds() else { return Range::header_only() };
        let range = Range::between(start, end).without_count();
        match order {
            KeyOrder::Ascending => range,
            KeyOrder::Descending => range.sort(SortTarget::Key, SortOrder::Descend),
        }
    }
}

/// The range end of a request for all keys from its first one on.
const NO_END: &[u8] = b"\0";
