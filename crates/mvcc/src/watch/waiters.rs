//! Lookup of waiting watches by key.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::Bytes;
use quorate_kv_api::{KeySpan, WatchPosition, WatchQuery};

use crate::keys::record::{HistoryRecord, KeyChange};

/// Wakes the owner of a watch. It is never called while a lock is held.
pub(crate) type WakeFn = Box<dyn FnOnce() + Send>;

/// The first revision that a woken watch may have missed; [`ASLEEP`] before it is woken. Written
/// under the announcer's lock.
pub(crate) type WakeRevision = Arc<AtomicI64>;

pub(crate) const ASLEEP: i64 = -1;

/// A watch that has received everything up to the announcer's revision.
pub(crate) struct Waiter {
    span: KeySpan,
    puts: bool,
    deletes: bool,
    /// The first position of interest.
    pub(crate) from: WatchPosition,
    wake: WakeFn,
    woken: WakeRevision,
}

impl Waiter {
    pub(crate) fn new(query: &WatchQuery, from: WatchPosition, wake: WakeFn) -> Self {
        let WatchQuery { puts, deletes, .. } = *query;
        let woken = Arc::new(AtomicI64::new(ASLEEP));
        Self { span: query.span.clone(), puts, deletes, from, wake, woken }
    }

    pub(crate) fn woken(&self) -> WakeRevision {
        self.woken.clone()
    }

    pub(crate) fn into_wake(self) -> WakeFn {
        self.wake
    }

    fn wants(&self, revision: i64, record: &HistoryRecord) -> bool {
        let wanted = match record.change {
            KeyChange::Put(_) => self.puts,
            KeyChange::Delete => self.deletes,
        };
        wanted && revision >= self.from.revision && self.span.contains(record.key())
    }

    /// Marks the waiter as woken; `revision` is the first one that it may have missed.
    pub(crate) fn rouse(self, revision: i64) -> WakeFn {
        self.woken.store(revision, Ordering::Relaxed);
        self.wake
    }
}

/// The index key under which a waiter is stored.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum WaiterKey {
    /// A watch of a single key.
    Key(Bytes),
    /// A watch of a range.
    Range {
        /// The common prefix of all keys in the range.
        common: Bytes,
        /// The first key of the range.
        start: Bytes,
    },
}

impl WaiterKey {
    pub(crate) fn of(span: &KeySpan) -> Self {
        match span {
            KeySpan::Key(key) => Self::Key(key.clone()),
            KeySpan::From(start) => Self::Range { common: Bytes::new(), start: start.clone() },
            KeySpan::Range { start, end } => {
                let common = start.iter().zip(end).take_while(|(a, b)| a == b).count();
                Self::Range { common: start.slice(..common), start: start.clone() }
            }
        }
    }
}

/// An index key and a unique number.
pub(crate) type WaiterSlot = (WaiterKey, u64);

/// All waiting watches. For each changed key, watches of the single key are looked up, and then
/// ranges, once for each length of a common prefix. The cost of an event therefore depends on the
/// number of watches of its key, and of ranges that share their common prefix with it and start
/// before it. Other watches cost almost nothing, in particular those of a key or a prefix.
#[derive(Default)]
pub(crate) struct Waiters {
    waiters: BTreeMap<WaiterSlot, Waiter>,
    /// The number of range watches for each length of the common prefix.
    lengths: BTreeMap<usize, usize>,
}

impl Waiters {
    pub(crate) fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }

    pub(crate) fn count(&self) -> usize {
        self.waiters.len()
    }

    pub(crate) fn insert(&mut self, slot: WaiterSlot, waiter: Waiter) {
        if let WaiterKey::Range { common, .. } = &slot.0 {
            *self.lengths.entry(common.len()).or_default() += 1;
        }
        let before = self.waiters.insert(slot, waiter);
        assert!(before.is_none(), "the number of a waiter is given once");
    }

    pub(crate) fn remove(&mut self, slot: &WaiterSlot) -> Option<Waiter> {
        let waiter = self.waiters.remove(slot)?;
        if let WaiterKey::Range { common, .. } = &slot.0
            && let Some(count) = self.lengths.get_mut(&common.len())
        {
            *count -= 1;
            if *count == 0 {
                self.lengths.remove(&common.len());
            }
        }
        Some(waiter)
    }

    /// Removes all waiters that match `record`, in a fixed order.
    pub(crate) fn take(&mut self, revision: i64, record: &HistoryRecord, wakes: &mut Vec<WakeFn>) {
        for slot in self.wanting(revision, record) {
            wakes.extend(self.remove(&slot).map(|waiter| waiter.rouse(revision)));
        }
    }

    /// Finds all waiters that match `record`, in a fixed order.
    pub(crate) fn wanting(&self, revision: i64, record: &HistoryRecord) -> Vec<WaiterSlot> {
        let mut found: Vec<WaiterSlot> = Vec::new();
        let key = &record.shared_key();
        let single = (WaiterKey::Key(key.clone()), WaiterKey::Key(key.clone()));
        let lengths = self.lengths.range(..=key.len());
        let ranges = lengths.map(|(&length, _)| {
            let waiter_key = |start| WaiterKey::Range { common: key.slice(..length), start };
            (waiter_key(Bytes::new()), waiter_key(key.clone()))
        });
        for (first, last) in std::iter::once(single).chain(ranges) {
            let slots = self.waiters.range((first, 0)..=(last, u64::MAX));
            let wanting = slots.filter(|(_, waiter)| waiter.wants(revision, record));
            found.extend(wanting.map(|(slot, _)| slot.clone()));
        }
        found
    }

    /// Removes all waiters.
    pub(crate) fn take_all(&mut self) -> impl Iterator<Item = Waiter> {
        self.lengths.clear();
        std::mem::take(&mut self.waiters).into_values()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::record::{Attributes, Revision};

    fn span(key: &'static str, range_end: &'static str) -> KeySpan {
        KeySpan::new(&Bytes::from_static(key.as_bytes()), &Bytes::from_static(range_end.as_bytes()))
    }

    fn record(key: &'static str, is_delete: bool) -> HistoryRecord {
        match is_delete {
            true => HistoryRecord::delete(key.as_bytes(), Revision::default()),
            false => {
                let attributes = Attributes::default();
                HistoryRecord::put(key.as_bytes(), Revision::default(), attributes, b"")
            }
        }
    }

    /// Adds a waiter; returns the state that shows whether it was woken.
    fn add(waiters: &mut Waiters, number: u64, query: &WatchQuery) -> WakeRevision {
        let waiter = Waiter::new(query, query.from, Box::new(|| {}));
        let woken = waiter.woken();
        waiters.insert((WaiterKey::of(&query.span), number), waiter);
        woken
    }

    #[test]
    fn ranges_are_indexed_by_their_common_prefix() {
        let waiter_key = |common: &'static str, start: &'static str| WaiterKey::Range {
            common: common.into(),
            start: start.into(),
        };
        assert_eq!(WaiterKey::of(&span("ab", "")), WaiterKey::Key("ab".into()));
        assert_eq!(WaiterKey::of(&span("ab", "\0")), waiter_key("", "ab"));
        assert_eq!(WaiterKey::of(&span("foo/", "foo0")), waiter_key("foo", "foo/"));
        assert_eq!(WaiterKey::of(&span("ab", "ab\x7f")), waiter_key("ab", "ab"));
        assert_eq!(WaiterKey::of(&span("a", "b")), waiter_key("", "a"));
    }

    #[test]
    fn exactly_the_matching_waiters_are_found() {
        let names = ["", "\0", "a", "ab", "abc", "abd", "ac", "b", "ba", "c"];
        let mut spans = Vec::new();
        for key in names {
            spans.extend(names.iter().map(|&end| span(key, end)));
        }
        for key in names {
            let mut waiters = Waiters::default();
            let queries = spans.iter().map(|span| WatchQuery::new(span.clone(), 0));
            let queries: Vec<_> = queries.collect();
            let woken: Vec<_> =
                (0..).zip(&queries).map(|(n, query)| add(&mut waiters, n, query)).collect();
            let mut wakes = Vec::new();
            waiters.take(7, &record(key, false), &mut wakes);
            let wanting = spans.iter().filter(|span| span.contains(key.as_bytes())).count();
            assert_eq!(wakes.len(), wanting);
            for (span, woken) in spans.iter().zip(woken) {
                let expected = if span.contains(key.as_bytes()) { 7 } else { ASLEEP };
                assert_eq!(woken.load(Ordering::Relaxed), expected, "{span:?} and {key:?}");
            }
            assert_eq!(waiters.take_all().count(), spans.len() - wanting);
            assert!(waiters.is_empty() && waiters.lengths.is_empty());
        }
    }

    #[test]
    fn waiters_respect_filters_and_future_positions() {
        let mut waiters = Waiters::default();
        let all = WatchQuery::new(span("k", ""), 5);
        let puts = add(&mut waiters, 0, &WatchQuery { deletes: false, ..all.clone() });
        let deletes = add(&mut waiters, 1, &WatchQuery { puts: false, ..all });
        let mut take = |revision, is_delete| {
            waiters.take(revision, &record("k", is_delete), &mut Vec::new());
            [&puts, &deletes].map(|woken| woken.load(Ordering::Relaxed))
        };
        assert_eq!(take(4, false), [ASLEEP, ASLEEP]);
        assert_eq!(take(5, true), [ASLEEP, 5]);
        assert_eq!(take(6, false), [6, 5]);
    }

    #[test]
    fn removed_waiters_are_not_found() {
        let mut waiters = Waiters::default();
        for number in 0..3 {
            add(&mut waiters, number, &WatchQuery::new(span("ab", "ad"), 0));
        }
        let slot = |number| (WaiterKey::of(&span("ab", "ad")), number);
        assert!(waiters.remove(&slot(1)).is_some() && waiters.remove(&slot(1)).is_none());
        let mut wakes = Vec::new();
        waiters.take(7, &record("ac", false), &mut wakes);
        assert_eq!((wakes.len(), waiters.lengths.len()), (2, 0));
    }
}
