//! Writes a value together with its entries in the indexes of its collection.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use quorate_kv_api::PutRequest;
use quorate_kv_api::extended::PutOptions;

use super::fields::catch_panic;
use super::index::ValueTerms;
use super::index::writing::TermChange;
use super::untyped::UntypedCollection;
use super::{Malformed, malformed};
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::keys::computed::put_with_ttl;
use crate::client::keys::request::{TxnOp, delete, put};
use crate::client::transactions::transact::{AsyncTransaction, TxnDraft};

/// Stores a value in a transaction of its own, and returns the revision.
pub(super) fn store_alone(
    collection: Arc<dyn UntypedCollection>,
    request: Result<PutRequest, Error>,
    ttl: Option<Duration>,
) -> LazyRequest<i64> {
    let client = collection.client().clone();
    let put = client.transact(async move |tx| tx.store(&*collection, request?, ttl).await);
    LazyRequest::new(client.runtime(), async { Ok(put.await?.revision) })
}

/// Deletes a value in a transaction of its own, and returns whether it existed.
pub(super) fn remove_alone(
    collection: Arc<dyn UntypedCollection>,
    key: Bytes,
) -> LazyRequest<bool> {
    let client = collection.client().clone();
    let removal = client.transact(async move |tx| {
        let existed = tx.read_counted(key.clone()).await?.is_some();
        tx.remove(&*collection, key).await.map(|()| existed)
    });
    LazyRequest::new(client.runtime(), async { Ok(removal.await?.value) })
}

impl AsyncTransaction {
    pub(super) fn store<'a>(
        &'a mut self,
        collection: &'a dyn UntypedCollection,
        request: PutRequest,
        ttl: Option<Duration>,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            self.client.check_same_namespace(collection.client())?;
            let value = collection.fields().merged(self, &request).await?;
            self.replace(collection, request.key, Some(value), ttl).await
        })
    }

    pub(super) fn remove<'a>(
        &'a mut self,
        collection: &'a dyn UntypedCollection,
        key: Bytes,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            self.client.check_same_namespace(collection.client())?;
            self.replace(collection, key, None, None).await
        })
    }

    /// Writes a value with the entries that differ.
    async fn replace(
        &mut self,
        collection: &dyn UntypedCollection,
        key: Bytes,
        value: Option<Bytes>,
        ttl: Option<Duration>,
    ) -> Result<(), Error> {
        let count = collection.index_count();
        let name = key.slice(collection.prefix().len()..);
        let new = terms_of(collection, value.as_ref())
            .map_err(|cause| malformed(key.clone(), 0, cause))?;
        let stored = if count == 0 { None } else { self.read_uncounted(key.clone()).await? };
        // A value that cannot be decoded can be replaced. The keeper removes its entries.
        let old = catch_panic(|| terms_of(collection, stored.as_ref()).ok()).unwrap_or(None);
        let none = ValueTerms::new();
        let mut all = Vec::with_capacity(count);
        for position in 0..count {
            let change = TermChange {
                name: &name,
                old: old.as_ref().and_then(|old| old.get(position)).unwrap_or(&none),
                new: new.get(position).unwrap_or(&none),
                expires: ttl.is_some(),
            };
            let index = collection.open_index(position, &self.client);
            all.push((index.keys.clone(), index.entry_writes(self, change).await?));
        }
        let mut kept = Vec::new();
        let draft = self.writing();
        for (index, mut writes) in all {
            for key in writes.existing {
                if !make_permanent(draft, &key, &name) {
                    writes.put.push(key);
                }
            }
            let deletions = writes.deleted.iter().map(|key| (key, delete(key.clone()).into()));
            let puts = writes.put.iter().map(|key| (key, expiring(key.clone(), name.clone(), ttl)));
            for (key, op) in deletions.chain(puts) {
                draft.write(op);
                draft.kept.insert(key.clone(), vec![index.record.clone()]);
            }
            kept.extend((old.is_some() && !writes.is_partial).then(|| index.record.clone()));
        }
        // An earlier write that lacked an index has left its entries.
        if draft.writes.contains_key(&key) || draft.is_cleared(&key) {
            kept.retain(|record| draft.kept.get(&key).is_some_and(|it| it.contains(record)));
        }
        self.write(value.map_or(delete(key.clone()).into(), |it| expiring(key.clone(), it, ttl)));
        self.writing().kept.extend((!kept.is_empty()).then_some((key, kept)));
        Ok(())
    }
}

/// Sees to it that an entry that stays does not end with the former value, which may have had a
/// lease or a time to live. Returns false if that takes an ordinary put.
fn make_permanent(draft: &mut TxnDraft, entry: &Bytes, name: &Bytes) -> bool {
    // This transaction has put it, perhaps with a time to live.
    if draft.writes.contains_key(entry) {
        return false;
    }
    // A read does not show a time to live, so the state machine decides.
    let options = PutOptions { unless_equal: true, ..PutOptions::default() };
    let refresh = TxnOp::put_with(put(entry.clone(), name.clone()), options);
    draft.refreshes.insert(entry.clone(), refresh);
    true
}

/// Returns the terms of an encoded value in each index; nothing without a value.
pub(super) fn terms_of(
    collection: &dyn UntypedCollection,
    value: Option<&Bytes>,
) -> Result<Vec<ValueTerms>, Malformed> {
    let mut all = Vec::new();
    if let Some(value) = value {
        collection.visit_terms(value, &mut |terms| all.push(terms))?;
    }
    Ok(all)
}

pub(super) fn expiring(key: Bytes, value: Bytes, ttl: Option<Duration>) -> TxnOp {
    match ttl {
        Some(ttl) => put_with_ttl(key, value, ttl),
        None => put(key, value).into(),
    }
}
