//! The reads and the buffered writes of one transaction.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_kv_api::extended::{PutOptions, ReceiptKey, visit_puts};
use quorate_kv_api::{Compare, KeySpan, KvError, OpRequest};

use crate::client::request::{TxnOp, put};

#[derive(Clone, Debug, Default)]
pub(crate) struct TxnDraft {
    /// The revision of all reads, once the first one has pinned it.
    pub(super) revision: Option<i64>,
    /// The keys that were read, alone or in a range.
    pub(super) reads: BTreeMap<Bytes, KeyRead>,
    /// The ranges that were read: first key and range end.
    pub(super) ranges: BTreeSet<(Bytes, Bytes)>,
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
    /// Operations whose effect is known only in the log.
    pub(super) computed: Vec<TxnOp>,
    /// The comparisons of the application. They follow those of the reads.
    pub(super) requirements: Vec<Compare>,
    /// The error of an addition that was computed here.
    pub(super) refusal: Option<KvError>,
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

impl TxnDraft {
    /// Returns the value that a key has for the next read, if that is known.
    pub(super) fn value(&self, key: &[u8]) -> Option<Option<Bytes>> {
        match self.writes.get(key).map(|op| &op.request.request) {
            Some(Some(OpRequest::Put(put))) => Some(Some(put.value.clone())),
            Some(_) => Some(None),
            None if self.is_cleared(key) => Some(None),
            None => self.reads.get(key).map(|read| read.value.clone()),
        }
    }

    /// Buffers an operation. Returns false if it replaces an earlier one.
    pub(crate) fn write(&mut self, op: TxnOp) -> bool {
        let options = op.options.first().copied().unwrap_or_default();
        let is_known = !options.is_next && options.addition.is_none();
        let key = match &op.request.request {
            Some(OpRequest::Put(put)) if is_known && !put.ignore_value && !put.ignore_lease => {
                &put.key
            }
            Some(OpRequest::DeleteRange(delete)) if delete.range_end.is_empty() => &delete.key,
            Some(OpRequest::DeleteRange(delete)) if !self.computes_within(&delete.span()) => {
                let span = delete.span();
                for key in Vec::from_iter(within(&self.writes, &span).map(|(key, _)| key.clone())) {
                    self.writes.remove(&key);
                    self.kept.remove(&key);
                }
                self.cleared.push((delete.key.clone(), delete.range_end.clone()));
                return true;
            }
            _ => {
                if let Some(put) = self.known_sum(&op) {
                    return self.write(put);
                }
                self.computed.push(op);
                return true;
            }
        };
        self.kept.remove(key);
        self.writes.insert(key.clone(), op).is_none()
    }

    /// Returns a put of a number, with the lease and the time to live that its key has by now.
    pub(super) fn put_of_sum(&self, key: Bytes, sum: i64, ttl_ms: Option<u64>) -> TxnOp {
        let mut request = put(key.clone(), sum.to_string());
        let mut options =
            PutOptions { keeps_expiry: !self.is_cleared(&key), ..PutOptions::default() };
        if let Some(earlier) = self.writes.get(&key) {
            options = earlier.options.first().copied().unwrap_or_default();
            if let Some(OpRequest::Put(earlier)) = &earlier.request.request {
                request.lease = earlier.lease;
            }
        }
        options.ttl_ms = options.ttl_ms.or(ttl_ms);
        TxnOp::put_with(request, options)
    }

    /// Computes an addition to a key in a deleted range.
    fn known_sum(&mut self, op: &TxnOp) -> Option<TxnOp> {
        let Some(OpRequest::Put(put)) = &op.request.request else { return None };
        let options = op.options.first().filter(|_| self.is_cleared(&put.key))?;
        let sum = options.addition?.apply(&put.key, self.value(&put.key)?.as_deref());
        let sum = sum.map_err(|cause| self.refusal.get_or_insert(cause)).ok()?;
        Some(self.put_of_sum(put.key.clone(), sum, options.ttl_ms))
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
        !self.computed.is_empty() || !self.cleared.is_empty()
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
