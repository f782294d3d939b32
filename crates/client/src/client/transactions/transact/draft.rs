//! The reads and the buffered writes of one transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use quorate_kv_api::extended::{ReceiptKey, visit_puts};
use quorate_kv_api::{Compare, KeySpan, KvError, OpRequest};

use crate::client::keys::origin::TxnFault;
use crate::client::keys::request::TxnOp;
use crate::client::transactions::transact::sequence::DependentPut;

#[derive(Clone, Debug, Default)]
pub(crate) struct TxnDraft {
    /// The prefix that keys have in the errors of the store.
    pub(super) namespace: Option<Arc<[u8]>>,
    /// The revision of all reads, once the first one has pinned it.
    pub(super) revision: Option<i64>,
    /// The keys that were read, alone or in a range.
    pub(super) reads: BTreeMap<Bytes, KeyRead>,
    /// The ranges that were read: first key and range end.
    pub(super) ranges: BTreeSet<(Bytes, Bytes)>,
    /// The single keys that the application has read, unlike those that only a recipe has.
    pub(crate) shown: BTreeSet<Bytes>,
    /// Further conditions under which its reads hold, by their keys and range ends.
    pub(crate) guards: BTreeMap<(Bytes, Bytes), Compare>,
    /// The ranges that are deleted before all other writes.
    pub(super) cleared: Vec<(Bytes, Bytes)>,
    /// The records of the indexes that the write of a key keeps complete.
    pub(crate) kept: BTreeMap<Bytes, Vec<Bytes>>,
    /// The reads and writes of the application.
    pub(super) read_count: u32,
    pub(super) write_count: u32,
    /// The last put or deletion of each key.
    pub(crate) writes: BTreeMap<Bytes, TxnOp>,
    /// The puts that depend on a key that was neither read nor written before them. They precede
    /// any entry of that key in `writes` or `cleared`.
    pub(super) sequences: BTreeMap<Bytes, Vec<DependentPut>>,
    dependent_count: u32,
    /// Puts of the value that was read, which the log skips unless the key has an expiry.
    pub(crate) refreshes: BTreeMap<Bytes, TxnOp>,
    /// The other operations whose effect is known only in the log.
    pub(super) computed: Vec<TxnOp>,
    /// The comparisons of the application. They follow those of the reads.
    pub(super) requirements: Vec<Compare>,
    /// The position and the error of the first dependent put that is known to be refused.
    pub(super) refusal: Option<(u32, KvError)>,
    /// The first reason why an operation or a fence of the application was not accepted.
    pub(super) fault: Option<TxnFault>,
    /// The result that the commit keeps.
    pub(super) receipt: Option<Box<ReceiptKey>>,
}

/// What a read of one key has found.
#[derive(Clone, Debug, Default)]
pub(super) struct KeyRead {
    /// The mod revision; 0 if the key does not exist, or has a source.
    pub(super) revision: i64,
    pub(super) value: Option<Bytes>,
    /// The transaction of the group that writes the key.
    pub(super) source: Option<u32>,
}

/// The lease and the time to live that a key has after the writes of a draft.
#[cfg(feature = "serde")]
pub(crate) enum DraftExpiry {
    None,
    /// Those that it has in the store, if any.
    Stored,
    /// The draft gives it one.
    New,
}

impl TxnDraft {
    pub(super) fn new(namespace: Option<Arc<[u8]>>) -> Self {
        Self { namespace, ..Self::default() }
    }

    /// Returns the value that a key has for the next read, if that is known.
    pub(crate) fn value(&self, key: &[u8]) -> Option<Option<Bytes>> {
        match self.writes.get(key).map(|op| &op.request.request) {
            Some(Some(OpRequest::Put(put))) => Some(Some(put.value.clone())),
            Some(_) => Some(None),
            None if self.is_cleared(key) => Some(None),
            None => self.reads.get(key).map(|read| read.value.clone()),
        }
    }

    /// Returns whether the application has read a key, alone or in a range.
    #[cfg(feature = "serde")]
    pub(crate) fn has_shown(&self, key: &[u8]) -> bool {
        let has_key = |(start, end): &(Bytes, Bytes)| KeySpan::new(start, end).contains(key);
        self.shown.contains(key) || self.ranges.iter().any(has_key)
    }

    /// Returns the expiry of a key that was read.
    #[cfg(feature = "serde")]
    pub(crate) fn expiry_of(&self, key: &[u8]) -> DraftExpiry {
        if self.value(key).flatten().is_none() {
            return DraftExpiry::None;
        }
        let Some(op) = self.writes.get(key) else { return DraftExpiry::Stored };
        let options = op.options.first().copied().unwrap_or_default();
        match &op.request.request {
            Some(OpRequest::Put(put)) if put.lease != 0 || options.ttl_ms.is_some() => {
                DraftExpiry::New
            }
            Some(OpRequest::Put(put)) if put.ignore_lease => DraftExpiry::Stored,
            _ if options.keeps_expiry || options.unless_expiring => DraftExpiry::Stored,
            _ => DraftExpiry::None,
        }
    }

    /// Returns whether a read of a key needs nothing from the store.
    pub(super) fn can_serve(&self, key: &[u8]) -> bool {
        self.value(key).is_some() && !self.sequences.contains_key(key)
    }

    /// Buffers an operation. Returns false if its key has an earlier one.
    pub(crate) fn write(&mut self, op: TxnOp) -> bool {
        if let Some(dependent) = DependentPut::of(&op, self.dependent_count) {
            self.dependent_count += 1;
            return self.write_dependent(dependent);
        }
        let is_next = op.options.first().is_some_and(|options| options.is_next);
        match &op.request.request {
            Some(OpRequest::Put(put)) if !is_next && !put.ignore_value && !put.ignore_lease => {
                self.replace(put.key.clone(), op)
            }
            Some(OpRequest::DeleteRange(delete)) if delete.range_end.is_empty() => {
                self.replace(delete.key.clone(), op)
            }
            Some(OpRequest::DeleteRange(delete)) if !self.computes_within(&delete.span()) => {
                let span = delete.span();
                for key in Vec::from_iter(within(&self.writes, &span).map(|(key, _)| key.clone())) {
                    self.writes.remove(&key);
                    self.kept.remove(&key);
                }
                self.cleared.push((delete.key.clone(), delete.range_end.clone()));
                true
            }
            _ => {
                self.computed.push(op);
                true
            }
        }
    }

    /// Makes a put of a known value or a deletion the last write of its key. Returns false if the
    /// key has an earlier one.
    pub(super) fn replace(&mut self, key: Bytes, op: TxnOp) -> bool {
        self.kept.remove(&key);
        let has_sequence = self.sequences.contains_key(&key);
        self.writes.insert(key, op).is_none() && !has_sequence
    }

    /// Returns the refreshes of the keys that no other operation writes.
    pub(super) fn open_refreshes(&self) -> impl Iterator<Item = &TxnOp> {
        self.refreshes.iter().filter(|(key, _)| !self.is_overwritten(key)).map(|(_, op)| op)
    }

    /// Returns the most operations of the commit, without the deletions of ranges.
    pub(super) fn op_count(&self) -> usize {
        self.writes.len() + self.sequences.len() + self.refreshes.len() + self.computed.len()
    }

    /// Returns whether the draft has the value that the commit puts.
    pub(super) fn knows_value_after(&self, key: &[u8]) -> bool {
        self.writes.contains_key(key) || self.refreshes.contains_key(key)
    }

    pub(super) fn is_overwritten(&self, key: &[u8]) -> bool {
        self.writes.contains_key(key) || self.is_cleared(key)
    }

    pub(crate) fn is_cleared(&self, key: &[u8]) -> bool {
        self.cleared.iter().any(|(start, end)| KeySpan::new(start, end).contains(key))
    }

    fn computes_within(&self, span: &KeySpan) -> bool {
        let mut is_found = false;
        for op in &self.computed {
            visit_puts(std::slice::from_ref(&op.request), &mut |put| {
                is_found |= span.contains(&put.key)
            });
        }
        is_found
    }

    /// Returns whether only the log knows some of the keys or values that it writes.
    pub(super) fn has_unknown_writes(&self) -> bool {
        !self.sequences.is_empty() || !self.computed.is_empty() || !self.cleared.is_empty()
    }

    /// Returns whether the transaction has read a write that is not committed.
    pub(super) fn has_sources(&self) -> bool {
        self.reads.values().any(|read| read.source.is_some())
    }
}

/// Returns the part of a map whose keys are in a span.
pub(crate) fn within<'a, V>(
    map: &'a BTreeMap<Bytes, V>,
    span: &KeySpan,
) -> impl Iterator<Item = (&'a Bytes, &'a V)> {
    map.range(first_key(span).clone()..).take_while(|(key, _)| span.contains(key))
}

pub(super) fn first_key(span: &KeySpan) -> &Bytes {
    let (KeySpan::Key(first) | KeySpan::From(first) | KeySpan::Range { start: first, .. }) = span;
    first
}
