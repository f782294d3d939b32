//! The request that commits a draft.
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
//! For a large range, the commit compares the number of keys instead of 1. A subset of S with as
//! many keys is S.
//!
//! In a group, a key may have been read from an earlier transaction. By 1 it then has the revision
//! of that transaction's put, or does not exist after its deletion. 2 leaves such keys out.
//!
//! A transaction that writes nothing needs no commit: all that it read is the state at R, which was
//! current at some time after the transaction had begun.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_kv_api::extended::{ExtendedRequest, TxnDetails};
use quorate_kv_api::group::GroupedTxn;
use quorate_kv_api::indexes::KeptIndex;
use quorate_kv_api::{DeleteRangeRequest, KeySpan, RequestOp, key_after};

use crate::client::Client;
use crate::client::keys::request::mod_revision;
use crate::client::keys::txn::Txn;
use crate::client::transactions::transact::draft::{TxnDraft, within};

/// A transaction that is ready to be sent.
#[derive(Clone)]
pub(super) struct PreparedTxn {
    pub(super) grouped: GroupedTxn,
    /// The index of the first comparison that is a requirement.
    pub(super) first_required: usize,
}

impl TxnDraft {
    /// Returns the request that commits the draft.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M115))]
    pub(super) fn request(&self, client: &Client) -> PreparedTxn {
        let requirements = self.requirements.len() as u32;
        let reads = self.read_count + requirements;
        let mut details =
            TxnDetails { reads, writes: self.write_count, requirements, ..TxnDetails::default() };
        let mut txn = client.txn();
        txn.request.compare.reserve_exact(self.reads.len().min(LISTED_MAX) + self.guards.len());
        txn.request.success.reserve_exact(self.op_count());
        let mut sources = Vec::new();
        for (key, read) in &self.reads {
            let Some(source) = read.source else { continue };
            sources.push(source);
            txn = txn.comparing(mod_revision(key.clone()).equals(i64::from(read.value.is_some())));
        }
        let mut counted = BTreeSet::new();
        let mut ranges = Vec::new();
        for (start, end) in self.ranges.iter().flat_map(|range| self.without_sources(range)) {
            let span = KeySpan::new(&start, &end);
            let count = within(&self.reads, &span).filter(|(_, it)| it.value.is_some()).count();
            let is_large = count > LISTED_MAX;
            counted.extend(within(&self.reads, &span).filter(|_| is_large).map(|(key, _)| key));
            ranges.push((start, end, is_large.then_some(count as u64)));
        }
        for (key, read) in &self.reads {
            if read.source.is_none() && !counted.contains(key) {
                txn = txn.comparing(mod_revision(key.clone()).equals(read.revision));
            }
        }
        for (start, end, count) in ranges {
            let read_at = self.revision.expect("a read pins the revision");
            let is_unchanged = mod_revision(start).up_to(end).less(read_at + 1);
            details.key_counts.extend(count.map(|count| (txn.request.compare.len() as u32, count)));
            txn = txn.comparing(is_unchanged);
        }
        txn = self.guards.values().cloned().fold(txn, Txn::comparing);
        let first_required = txn.request.compare.len();
        txn = self.requirements.iter().cloned().fold(txn, Txn::comparing);
        txn = self.writes.values().cloned().fold(txn, Txn::then);
        txn = self.merged_puts().fold(txn, Txn::then);
        txn = self.open_refreshes().chain(&self.computed).cloned().fold(txn, Txn::then);
        let (_, mut request) = txn.into_extended();
        let deletions = self.deletions(&request);
        details.indexes = self.kept_indexes(deletions.len() as u32);
        request.txn.success.splice(..0, deletions);
        request.receipt.clone_from(&self.receipt);
        request.details = Some(Box::new(details));
        PreparedTxn { grouped: GroupedTxn { request, sources }, first_required }
    }

    /// Returns the parts of a range between the keys that have a source.
    fn without_sources(&self, range: &(Bytes, Bytes)) -> Vec<(Bytes, Bytes)> {
        let span = KeySpan::new(&range.0, &range.1);
        between(
            range,
            within(&self.reads, &span).filter_map(|(key, read)| read.source.and(Some(key))),
        )
    }

    /// Returns the deletions of ranges, around the keys that were written after them.
    fn deletions(&self, request: &ExtendedRequest) -> Vec<RequestOp> {
        if self.cleared.is_empty() {
            return Vec::new();
        }
        let next =
            request.puts().filter(|(_, it)| it.is_next || it.is_label).map(|(put, _)| &put.key);
        let written = BTreeSet::from_iter(self.writes.keys().chain(next));
        let parts = self
            .cleared
            .iter()
            .flat_map(|it| between(it, written.range::<&Bytes, _>(&it.0..).copied()));
        parts
            .map(|(key, range_end)| DeleteRangeRequest { key, range_end, prev_kv: false }.into())
            .collect()
    }

    /// Returns which operations keep which index, given the position of the first write.
    fn kept_indexes(&self, first: u32) -> Vec<KeptIndex> {
        let mut indexes: BTreeMap<&Bytes, Vec<u32>> = BTreeMap::new();
        for (position, key) in (first..).zip(self.writes.keys()) {
            for record in self.kept.get(key).into_iter().flatten() {
                indexes.entry(record).or_default().push(position);
            }
        }
        indexes
            .into_iter()
            .map(|(key, ops)| KeptIndex { record: key.clone(), ops, layout: None })
            .collect()
    }
}

/// Returns the parts of a range between some keys, which ascend from its start on.
fn between<'a>(
    (start, end): &(Bytes, Bytes),
    keys: impl Iterator<Item = &'a Bytes>,
) -> Vec<(Bytes, Bytes)> {
    let span = KeySpan::new(start, end);
    let mut parts = Vec::new();
    let mut next = start.clone();
    for key in keys.take_while(|key| span.contains(key)) {
        if next < *key {
            parts.push((next, key.clone()));
        }
        next = key_after(key);
    }
    if span.contains(&next) {
        parts.push((next, end.clone()));
    }
    parts
}

/// The keys of a smaller range are compared one by one, so that a conflict names its key.
const LISTED_MAX: usize = 32;
