//! Adds entries for stored values. Each value has a nested transaction, which does nothing if the
//! value has changed. So writers never conflict with it, and cannot hold it up.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_kv_api::extended::{PutOptions, TxnDetails};
use quorate_kv_api::indexes::{KeptIndex, LOST, MARKED, joined};
use quorate_kv_api::{
    CommandResponse, Compare, KeyValue, KvError, OpResponse, TxnResponse, bookkeeping,
};

use super::OpenIndex;
use super::coverage::TermedValue;
use super::state::{CURSOR, IndexState, SHARED};
use super::view::PinnedView;
use crate::client::IN_KIND;
use crate::client::base::error::Error;
use crate::client::keys::request::{TxnOp, delete, mod_revision, put};
use crate::client::keys::txn::Txn;

/// Writes to an index that may be sent in several requests.
#[derive(Default)]
pub(super) struct IndexBatch {
    /// Each with the name of its value.
    pub(super) ops: Vec<(Bytes, TxnOp)>,
    /// The flags that they need.
    pub(super) flags: BTreeSet<&'static str>,
    /// The writes of the record and the cursor, which follow all others.
    pub(super) progress: Vec<TxnOp>,
    /// The operations that fit into no request.
    pub(super) unsent: u64,
    /// Whether an operation that was sent has done nothing, because its guard has failed.
    pub(super) has_skipped: bool,
    /// Whether their values need marks.
    lacks_marks: bool,
    /// The unique terms that it gives to values.
    taken: BTreeSet<Vec<u8>>,
}

impl OpenIndex {
    /// Returns the puts of the entries. One that exists is put again if entries end with their
    /// values, because the lease or the time to live of its value may have changed.
    pub(super) async fn fill(
        &self,
        view: &PinnedView,
        state: &IndexState,
        values: &[TermedValue],
        are_marked: bool,
    ) -> Result<IndexBatch, Error> {
        let mut keys = Vec::new();
        for value in values {
            keys.extend(value.terms.iter().flatten().map(|it| self.keys.entry(it.0, &value.name)));
        }
        let mut entries = view.map(keys, |kv| kv).await?.into_iter();
        let options = PutOptions {
            ends_with_compared: state.record.is_tracked,
            unless_equal: !are_marked,
            ..PutOptions::default()
        };
        let mut batch = IndexBatch { lacks_marks: !are_marked, ..IndexBatch::default() };
        // The writer of such a value has put its entries.
        let is_adopted = state.record.is_served && state.record.built == 0;
        for value in values {
            let name = &value.name;
            let Ok(terms) = &value.terms else {
                if !are_marked && !is_adopted {
                    self.mark(&mut batch, name);
                }
                continue;
            };
            let mut txn = self.client.txn().comparing(self.unchanged(value));
            for term in terms.keys() {
                let entry = entries.next().flatten();
                let is_own = entry.as_ref().is_some_and(|it| it.value == name);
                if is_own && !are_marked && !options.ends_with_compared {
                    continue;
                }
                let compares = self.guards_to_take_entry(view, (term, name), entry).await?;
                if let Some(compares) =
                    compares.filter(|_| !self.keys.is_unique || batch.taken.insert(term.clone()))
                {
                    let put = put(self.keys.entry(term, name), name.clone());
                    txn = compares
                        .into_iter()
                        .fold(txn, Txn::comparing)
                        .then(TxnOp::put_with(put, options));
                } else {
                    batch.flags.insert(SHARED);
                    txn = txn.then(put(
                        [&self.keys.shared[..], term, name].concat(),
                        bookkeeping::marked(name),
                    ));
                }
            }
            let mark = joined(&self.keys.layout.marks, name);
            if are_marked {
                // A newer mark says that an entry was taken.
                txn = txn
                    .comparing(mod_revision(mark.clone()).less(view.revision + 1))
                    .then(delete(mark));
            } else if txn.request.success.is_empty() {
                continue;
            } else if self.keys.is_unique || !state.record.is_tracked {
                batch.flags.insert(MARKED);
                txn = txn.or_else(flagging(mark));
            }
            batch.ops.push((name.clone(), txn.into()));
        }
        Ok(batch)
    }

    /// Returns the conditions under which a value may take an entry; `None` if another one has it.
    pub(super) async fn guards_to_take_entry(
        &self,
        view: &PinnedView,
        (term, name): (&[u8], &[u8]),
        entry: Option<KeyValue>,
    ) -> Result<Option<Vec<Compare>>, Error> {
        if !self.keys.is_unique {
            return Ok(Some(Vec::new()));
        }
        let revision_of = |kv: &Option<KeyValue>| kv.as_ref().map_or(0, |kv| kv.mod_revision);
        let mut compares =
            vec![mod_revision(self.keys.entry(term, name)).equals(revision_of(&entry))];
        if let Some(key) = entry.filter(|it| it.value != name).map(|it| self.keys.value(&it.value))
        {
            let owner = view.get(key.clone()).await?;
            if self.may_have(owner.as_ref().map(|it| &it.value), term) {
                return Ok(None);
            }
            compares.push(mod_revision(key).equals(revision_of(&owner)));
        }
        Ok(Some(compares))
    }

    pub(super) fn unchanged(&self, value: &TermedValue) -> Compare {
        mod_revision(self.keys.value(&value.name)).equals(value.revision)
    }

    fn mark(&self, batch: &mut IndexBatch, name: &Bytes) {
        batch.flags.insert(MARKED);
        batch.ops.push((name.clone(), flagging(joined(&self.keys.layout.marks, name))));
    }

    /// Sends a batch. Returns its last revision; `None` if it is empty, or `state` is outdated.
    pub(super) async fn send(
        &self,
        state: &IndexState,
        batch: &mut IndexBatch,
    ) -> Result<Option<i64>, Error> {
        let is_current = [
            mod_revision(self.keys.record.clone()).equals(state.changed),
            mod_revision(self.keys.flag(LOST)).equals(0),
        ];
        self.send_if(&is_current, state, batch).await
    }

    /// Sends a batch. Returns its last revision; `None` if it is empty, or if a guard fails.
    pub(super) async fn send_if(
        &self,
        guards: &[Compare],
        state: &IndexState,
        batch: &mut IndexBatch,
    ) -> Result<Option<i64>, Error> {
        let mut count = batch.ops.len();
        loop {
            count = count.min(batch.ops.len());
            if count == 0 && batch.progress.is_empty() {
                return Ok(None);
            }
            let mut txn = guards.iter().cloned().fold(self.client.txn(), Txn::comparing);
            txn = batch.ops[..count].iter().fold(txn, |txn, (_, op)| txn.then(op.clone()));
            txn = batch.flags.iter().fold(txn, |txn, it| txn.then(flagging(self.keys.flag(it))));
            if !batch.progress.is_empty() && count == batch.ops.len() {
                txn = txn
                    .comparing(mod_revision(self.keys.flag(CURSOR)).equals(state.cursor_changed));
                txn = batch.progress.iter().cloned().fold(txn, Txn::then);
            }
            let result = self.commit(txn).await;
            batch.has_skipped |= result.as_ref().is_ok_and(has_failed_guard);
            match result {
                Ok(txn) if !txn.succeeded || count == batch.ops.len() => {
                    return Ok(txn.succeeded.then_some(txn.header.revision));
                }
                Ok(_) => drop(batch.ops.drain(..count)),
                Err(error) if count == 0 || !is_too_large(&error) => return Err(error),
                Err(_) if count > 1 => count /= 2,
                // Queries find a value whose entries fit into no request by its mark.
                Err(error) => {
                    let (name, op) = batch.ops.remove(0);
                    batch.unsent += 1;
                    if batch.lacks_marks {
                        self.mark(batch, &name);
                    }
                    if batch.ops.last() == Some(&(name, op)) {
                        return Err(error);
                    }
                }
            }
        }
    }

    /// Commits writes that keep the index complete.
    pub(super) async fn commit(&self, txn: Txn) -> Result<TxnResponse, Error> {
        let (_, mut request) = txn.into_extended();
        let layout = Some(self.keys.layout.clone());
        let indexes = vec![KeptIndex { record: self.keys.record.clone(), ops: Vec::new(), layout }];
        request.details = Some(Box::new(TxnDetails { indexes, ..TxnDetails::default() }));
        let CommandResponse::Extended(response) = self.client.write(request).await? else {
            unreachable!("{IN_KIND}")
        };
        Ok(response.txn)
    }
}

/// Returns a put of a mark or a flag.
pub(in crate::client::typed) fn flagging(key: Bytes) -> TxnOp {
    put(key, bookkeeping::marked("")).into()
}

/// Returns whether the guard of a nested transaction has failed.
fn has_failed_guard(txn: &TxnResponse) -> bool {
    let mut responses = txn.responses.iter().filter_map(|op| op.response.as_ref());
    responses.any(|response| matches!(response, OpResponse::Txn(nested) if !nested.succeeded))
}

fn is_too_large(error: &Error) -> bool {
    matches!(
        error,
        Error::Refused(
            KvError::RequestTooLarge { .. }
                | KvError::TooManyOperations { .. }
                | KvError::KeyTooLarge { .. }
        )
    )
}
