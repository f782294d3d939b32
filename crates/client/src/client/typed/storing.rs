//! Writes a value together with its entries in the indexes of its collection.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use quorate_kv_api::extended::PutOptions;
use quorate_kv_api::{KvError, PutRequest};

use super::fields::catch_panic;
use super::index::ValueTerms;
use super::index::writing::TermChange;
use super::untyped::UntypedCollection;
use super::{Malformed, malformed};
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::keys::computed::{put_keeping_expiry, put_with_ttl};
use crate::client::keys::request::{TxnOp, delete, put};
use crate::client::transactions::transact::{AsyncTransaction, DraftExpiry, TxnDraft};

/// What a put does about the lease and the time to live of its value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PutExpiry {
    /// It is refused if they end although the application has read the value.
    Unstated,
    Permanent,
    Kept,
    Ttl(Duration),
}

/// Stores a value in a transaction of its own, and returns the revision.
pub(super) fn store_alone(
    collection: Arc<dyn UntypedCollection>,
    request: Result<PutRequest, Error>,
    ttl: Option<Duration>,
) -> LazyRequest<i64> {
    let client = collection.client().clone();
    let expiry = ttl.map_or(PutExpiry::Permanent, PutExpiry::Ttl);
    let put = client.transact(async move |tx| tx.store(&*collection, request?, expiry).await);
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
        expiry: PutExpiry,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            self.client.check_same_namespace(collection.client())?;
            let value = self.with_unknown_fields(collection, &request).await?;
            self.replace(collection, request.key, Some(value), expiry).await
        })
    }

    /// Returns the value of a put, with the unknown fields of the stored one if that is read.
    async fn with_unknown_fields(
        &self,
        collection: &dyn UntypedCollection,
        put: &PutRequest,
    ) -> Result<Bytes, Error> {
        let keeper = collection.field_keeper();
        let is_known = self.with_draft(|draft| draft.value(&put.key).is_some());
        if is_known || collection.index_count() > 0 || keeper.reads_always() {
            return keeper.merged_in(self, put).await;
        }
        let Some(keeper) = keeper.if_reading(&put.key) else { return Ok(put.value.clone()) };
        match keeper.merged_in(self, put).await {
            // The put must not fail only because another value has unknown fields.
            Err(error) if error.is_permission_denied() => Ok(put.value.clone()),
            merged => merged,
        }
    }

    /// Returns the put of a value itself.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M526))]
    fn put_of_value(&self, key: Bytes, value: Bytes, expiry: PutExpiry) -> Result<TxnOp, Error> {
        let guarded = PutOptions { unless_expiring: true, ..PutOptions::default() };
        self.with_draft(|draft| match expiry {
            PutExpiry::Ttl(ttl) => Ok(put_with_ttl(key, value, ttl)),
            PutExpiry::Kept => Ok(put_keeping_expiry(key, value)),
            // A read does not show a time to live, so the state machine decides.
            PutExpiry::Unstated if draft.has_shown(&key) => match draft.expiry_of(&key) {
                DraftExpiry::Stored => Ok(TxnOp::put_with(put(key, value), guarded)),
                DraftExpiry::None => Ok(put(key, value).into()),
                DraftExpiry::New => {
                    let namespace = self.client.namespace.as_deref().unwrap_or_default();
                    Err(KvError::WouldEndExpiry { key: [namespace, &key].concat() }.into())
                }
            },
            PutExpiry::Unstated | PutExpiry::Permanent => Ok(put(key, value).into()),
        })
    }

    pub(super) fn remove<'a>(
        &'a mut self,
        collection: &'a dyn UntypedCollection,
        key: Bytes,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            self.client.check_same_namespace(collection.client())?;
            self.replace(collection, key, None, PutExpiry::Permanent).await
        })
    }

    /// Writes a value with the entries that differ.
    async fn replace(
        &mut self,
        collection: &dyn UntypedCollection,
        key: Bytes,
        value: Option<Bytes>,
        expiry: PutExpiry,
    ) -> Result<(), Error> {
        let count = collection.index_count();
        let name = key.slice(collection.prefix().len()..);
        let new = terms_of(collection, value.as_ref())
            .map_err(|cause| malformed(key.clone(), 0, cause))?;
        let stored = if count == 0 { None } else { self.read_uncounted(key.clone()).await? };
        // A value that cannot be decoded can be replaced. The keeper removes its entries.
        let old = catch_panic(|| terms_of(collection, stored.as_ref()).ok()).unwrap_or(None);
        let write = match value {
            Some(value) => self.put_of_value(key.clone(), value, expiry)?,
            None => delete(key.clone()).into(),
        };
        let none = ValueTerms::new();
        let mut all = Vec::with_capacity(count);
        for position in 0..count {
            let change = TermChange {
                name: &name,
                old: old.as_ref().and_then(|old| old.get(position)).unwrap_or(&none),
                new: new.get(position).unwrap_or(&none),
                expiry,
            };
            let index = collection.open_index(position, &self.client);
            all.push((index.keys.clone(), index.entry_writes(self, change).await?));
        }
        let ttl = if let PutExpiry::Ttl(ttl) = expiry { Some(ttl) } else { None };
        let mut kept = Vec::new();
        let draft = self.writing();
        for (index, mut writes) in all {
            if expiry == PutExpiry::Kept {
                // The entries that stay end with the value already. New ones get its expiry from
                // the keeper, for which the value gets a mark.
                writes.existing.clear();
                writes.is_partial |= !writes.put.is_empty();
            }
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
        self.write(write);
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
