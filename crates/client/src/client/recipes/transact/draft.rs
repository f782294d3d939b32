//! The reads and the buffered writes of one transaction.
//!
//! # Why a commit is sound
//!
//! Let R be the pinned revision. The commit compares, at its own revision C:
//!
//! 1. for every key that was read, alone or in a range: its mod revision is the one that was read,
//!    or 0 if the key did not exist;
//! 2. for every range that was read: no key in it has a mod revision greater than R.
//!
//! A mod revision belongs to exactly one put. So by 1, each of those keys has the same value at C
//! as at R, and a key that did not exist at R does not exist at C. For a range, let S be the set of
//! its keys with their mod revisions at R, and S' the same set at C. By 1, S is a subset of S'. The
//! last put of a key in S' was at some revision, by 2 not greater than R. The key was not deleted
//! since, or it would not exist or have a greater mod revision. So it existed at R with the same
//! mod revision, and S' is a subset of S. Hence both sets are equal: nothing was changed, added or
//! deleted. As everything that was read is unchanged, the whole transaction could have run at C.
//!
//! In a group, a key may have been read from an earlier transaction. By 1 it then has the revision
//! of that transaction's put, or does not exist after its deletion. 2 leaves such keys out.
//!
//! A transaction that writes nothing needs no commit: all that it read is the state at R, which was
//! current at some time after the transaction had begun.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_kv_api::extended::ReceiptKey;
use quorate_kv_api::group::GroupedTxn;
use quorate_kv_api::{Compare, KeySpan, OpRequest};

use crate::client::Client;
use crate::client::request::{TxnOp, mod_revision};
use crate::client::txn::Txn;

#[derive(Clone, Debug, Default)]
pub(super) struct TxnDraft {
    /// The revision of all reads, once the first one has pinned it.
    pub(super) revision: Option<i64>,
    /// The keys that were read, alone or in a range.
    pub(super) reads: BTreeMap<Bytes, KeyRead>,
    /// The ranges that were read: first key and range end.
    pub(super) ranges: BTreeSet<(Bytes, Bytes)>,
    /// The last put or deletion of each key.
    pub(super) writes: BTreeMap<Bytes, TxnOp>,
    /// Operations whose effect is known only in the log.
    pub(super) computed: Vec<TxnOp>,
    /// The comparisons of the application. They follow those of the reads.
    pub(super) requirements: Vec<Compare>,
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

/// A transaction that is ready to be sent.
pub(super) struct PreparedTxn {
    pub(super) grouped: GroupedTxn,
    /// The index of the first comparison that is a requirement.
    pub(super) first_required: usize,
}

impl TxnDraft {
    /// Returns the value that a key has for the next read, if that is known.
    pub(super) fn value(&self, key: &[u8]) -> Option<Option<Bytes>> {
        match self.writes.get(key).map(|op| &op.request.request) {
            Some(Some(OpRequest::Put(put))) => Some(Some(put.value.clone())),
            Some(_) => Some(None),
            None => self.reads.get(key).map(|read| read.value.clone()),
        }
    }

    /// Buffers an operation.
    pub(super) fn write(&mut self, op: TxnOp) {
        let is_known = op.options.iter().all(|it| !it.is_next && it.addition.is_none());
        let key = match &op.request.request {
            Some(OpRequest::Put(put)) if is_known && !put.ignore_value && !put.ignore_lease => {
                &put.key
            }
            Some(OpRequest::DeleteRange(delete)) if delete.range_end.is_empty() => &delete.key,
            _ => return self.computed.push(op),
        };
        self.writes.insert(key.clone(), op);
    }

    /// Returns whether the transaction has read a write that is not committed.
    pub(super) fn has_sources(&self) -> bool {
        self.reads.values().any(|read| read.source.is_some())
    }

    /// Returns the request that commits the draft.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M115))]
    pub(super) fn request(&self, client: &Client) -> PreparedTxn {
        let mut txn = client.txn();
        let mut sources = Vec::new();
        for (key, read) in &self.reads {
            let Some(source) = read.source else { continue };
            sources.push(source);
            txn = txn.when(mod_revision(key.clone()).equals(i64::from(read.value.is_some())));
        }
        for (key, read) in self.reads.iter().filter(|(_, read)| read.source.is_none()) {
            txn = txn.when(mod_revision(key.clone()).equals(read.revision));
        }
        for (start, end) in self.ranges.iter().flat_map(|range| self.without_sources(range)) {
            let read_at = self.revision.expect("a read pins the revision");
            let is_unchanged = mod_revision(start).up_to(end).less(read_at + 1);
            txn = txn.when(is_unchanged);
        }
        let first_required = txn.request.compare.len();
        txn = self.requirements.iter().cloned().fold(txn, Txn::when);
        txn = self.writes.values().chain(&self.computed).cloned().fold(txn, Txn::then);
        let (_, mut request) = txn.into_extended();
        request.receipt.clone_from(&self.receipt);
        PreparedTxn { grouped: GroupedTxn { request, sources }, first_required }
    }

    /// Returns the parts of a range between the keys that have a source.
    fn without_sources(&self, (start, end): &(Bytes, Bytes)) -> Vec<(Bytes, Bytes)> {
        let span = KeySpan::new(start, end);
        let within = self.reads.range(start.clone()..).take_while(|(key, _)| span.contains(key));
        let mut parts = Vec::new();
        let mut next = start.clone();
        for (key, _) in within.filter(|(_, read)| read.source.is_some()) {
            if next < *key {
                parts.push((next, key.clone()));
            }
            next = [&key[..], &[0]].concat().into();
        }
        if span.contains(&next) {
            parts.push((next, end.clone()));
        }
        parts
    }
}
