//! The reads and the buffered writes of transactions that commit together.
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
//! A transaction that writes nothing needs no commit: all that it read is the state at R, which a
//! quorum confirmed after the transaction had begun.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use quorate_kv_api::extended::{ExtendedRequest, visit_puts};
use quorate_kv_api::{Compare, KeySpan, OpRequest};

use crate::client::Client;
use crate::client::request::{TxnOp, mod_revision};
use crate::client::txn::Txn;

#[derive(Clone, Debug, Default)]
pub(super) struct TxnDraft {
    /// The revision of all reads, once the first one has pinned it.
    pub(super) revision: Option<i64>,
    /// Whether the first read asks no quorum. The draft may then be stale, and must be committed.
    pub(super) is_local: bool,
    /// Keys that were fetched in one request, like `reads`. They are compared only once they are
    /// read.
    pub(super) prefetched: Arc<BTreeMap<Bytes, (i64, Option<Bytes>)>>,
    /// The mod revision and the value of each key that was read, alone or in a range.
    pub(super) reads: BTreeMap<Bytes, (i64, Option<Bytes>)>,
    /// The ranges that were read: first key and range end.
    pub(super) ranges: BTreeSet<(Bytes, Bytes)>,
    /// The last put or deletion of each key.
    pub(super) writes: BTreeMap<Bytes, TxnOp>,
    /// Operations whose effect is known only in the log.
    pub(super) computed: Vec<TxnOp>,
    /// The comparisons of the application. They follow those of the reads.
    pub(super) requirements: Vec<Compare>,
}

impl TxnDraft {
    /// Returns the value that a key has for the next read, if that is known.
    pub(super) fn value(&self, key: &[u8]) -> Option<Option<Bytes>> {
        match self.writes.get(key).map(|op| &op.request.request) {
            Some(Some(OpRequest::Put(put))) => Some(Some(put.value.clone())),
            Some(_) => Some(None),
            None => self.reads.get(key).map(|(_, value)| value.clone()),
        }
    }

    /// Buffers an operation. Returns whether the draft can still be shared.
    pub(super) fn write(&mut self, op: TxnOp) -> bool {
        let is_known = op.options.iter().all(|it| !it.is_next && it.addition.is_none());
        let key = match &op.request.request {
            Some(OpRequest::Put(put)) if is_known && !put.ignore_value && !put.ignore_lease => {
                &put.key
            }
            Some(OpRequest::DeleteRange(delete)) if delete.range_end.is_empty() => &delete.key,
            _ => {
                let is_shared = only_appends(&op);
                self.computed.push(op);
                return is_shared;
            }
        };
        self.writes.insert(key.clone(), op);
        true
    }

    /// Returns whether a next key of the draft may turn out to be in a span.
    pub(super) fn appends_to(&self, span: &KeySpan) -> bool {
        let (KeySpan::Key(start) | KeySpan::From(start) | KeySpan::Range { start, .. }) = span;
        let mut appends = false;
        for op in &self.computed {
            visit_puts(std::slice::from_ref(&op.request), &mut |put| {
                appends |= span.contains(&put.key) || start.starts_with(&put.key);
            });
        }
        appends
    }

    /// Returns whether the draft may change the result of a comparison.
    pub(super) fn affects(&self, compare: &Compare) -> bool {
        let span = compare.span();
        self.writes.keys().any(|key| span.contains(key)) || self.appends_to(&span)
    }

    /// Returns the request that commits the draft.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M115))]
    pub(super) fn request(&self, client: &Client) -> ExtendedRequest {
        let mut txn = client.txn();
        for (key, (revision, _)) in &self.reads {
            txn = txn.when(mod_revision(key.clone()).equals(*revision));
        }
        for (start, end) in self.ranges.iter().cloned() {
            let read_at = self.revision.expect("a read pins the revision");
            let is_unchanged = mod_revision(start).up_to(end).less(read_at + 1);
            txn = txn.when(is_unchanged);
        }
        txn = self.requirements.iter().cloned().fold(txn, Txn::when);
        self.writes.values().chain(&self.computed).cloned().fold(txn, Txn::then).into_extended().1
    }
}

/// Returns whether an operation only puts next keys, so that it depends on no earlier write.
fn only_appends(op: &TxnOp) -> bool {
    let is_unconditional = match &op.request.request {
        Some(OpRequest::Put(_)) => op.options.len() == 1,
        Some(OpRequest::Txn(txn)) => {
            txn.compare.is_empty()
                && txn.success.len() == op.options.len()
                && txn.success.iter().all(|op| matches!(op.request, Some(OpRequest::Put(_))))
        }
        _ => false,
    };
    is_unconditional && op.options.iter().all(|options| options.is_next)
}
