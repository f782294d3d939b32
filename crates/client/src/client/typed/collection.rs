//! Typed values in transactions, which also keep their indexes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::extended::PutOptions;
use quorate_kv_api::{KeyValue, KvError, PutRequest};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::fields::catch_panic;
use super::index::writing::TermChange;
use super::index::{Index, OpenIndex, ValueTerms};
use super::{Encoding, Malformed, Typed, malformed};
use crate::client::Client;
use crate::client::computed::put_with_ttl;
use crate::client::error::Error;
use crate::client::features::Feature;
#[cfg(doc)]
use crate::client::recipes::RecipeError;
use crate::client::recipes::{AsyncTransaction, TxnDraft};
use crate::client::request::{TxnOp, delete, put};

/// Values that a transaction can read and write: a [`Typed`] or an [`Indexed`](super::Indexed).
/// Applications cannot implement it.
pub trait Collection {
    /// The type of the values.
    type Value: Serialize + DeserializeOwned + 'static;
    /// Their encoding.
    type Encoding: Encoding;

    #[doc(hidden)]
    fn values(&self) -> &Typed<Self::Value, Self::Encoding>;

    #[doc(hidden)]
    fn indexes(&self) -> &[Index<Self::Value>];
}

impl<T: Serialize + DeserializeOwned + 'static, E: Encoding> Collection for Typed<T, E> {
    type Value = T;
    type Encoding = E;

    fn values(&self) -> &Self {
        self
    }

    fn indexes(&self) -> &[Index<T>] {
        &[]
    }
}

impl AsyncTransaction {
    /// Reads a value; `None` if there is no value called `name`.
    ///
    /// # Errors
    ///
    /// [`Error::Malformed`], [`RecipeError::OtherNamespace`], and the errors of [`Self::read`].
    pub async fn get<C: Collection>(
        &self,
        collection: &C,
        name: &str,
    ) -> Result<Option<C::Value>, Error> {
        let values = collection.values();
        self.client.check_same_namespace(&values.client)?;
        let key = values.key(name);
        let stored = self.read(&key).await?;
        stored.map(|it| Ok(values.reader().read(self.as_read(key.into(), it))?.value)).transpose()
    }

    /// Stores a value, and updates the indexes of the collection. It counts as one write.
    ///
    /// ```
    /// # use quorate::{Config, Error, MemoryData, Node};
    /// # let db = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// # pollster::block_on(async {
    /// let stock = db.typed::<u32>("stock/");
    /// db.transact(async |tx| {
    ///     let count = tx.get(&stock, "boots").await?.unwrap_or(0);
    ///     tx.put(&stock, "boots", &(count + 12)).await
    /// })
    /// .await?;
    /// assert_eq!(stock.get("boots").await?.map(|entry| entry.value), Some(12));
    /// # Ok::<(), Error>(()) })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`RecipeError::NotUnique`], [`Error::Malformed`] if the value could not be read back, and
    /// the errors of [`Self::get`]. Nothing is buffered then.
    pub async fn put<C: Collection>(
        &mut self,
        collection: &C,
        name: &str,
        value: &C::Value,
    ) -> Result<(), Error> {
        let request = collection.values().encode(name, value)?;
        self.store(collection, request, None).await
    }

    /// Stores a value that is deleted after `ttl`, with its entries in the indexes.
    ///
    /// # Errors
    ///
    /// As [`Self::put`]. With indexes, [`KvError::NotKnownToAll`] below cluster version 7.
    pub async fn put_with_ttl<C: Collection>(
        &mut self,
        collection: &C,
        name: &str,
        value: &C::Value,
        ttl: Duration,
    ) -> Result<(), Error> {
        let request = collection.values().encode(name, value)?;
        self.store(collection, request, Some(ttl)).await
    }

    /// Deletes a value, and its entries in the indexes.
    ///
    /// # Errors
    ///
    /// As [`Self::get`].
    pub async fn delete<C: Collection>(&mut self, collection: &C, name: &str) -> Result<(), Error> {
        self.client.check_same_namespace(&collection.values().client)?;
        self.replace(collection, collection.values().key(name).into(), None, None).await
    }

    pub(super) async fn store<C: Collection>(
        &mut self,
        collection: &C,
        request: PutRequest,
        ttl: Option<Duration>,
    ) -> Result<(), Error> {
        self.client.check_same_namespace(&collection.values().client)?;
        // Without marks, a value that a later put makes permanent would lose its entries.
        if ttl.is_some()
            && !collection.indexes().is_empty()
            && !self.client.gains(Feature::IndexMarks).await?
        {
            return Err(KvError::NotKnownToAll.into());
        }
        let value = collection.values().fields.merged(self, &request).await?;
        self.replace(collection, request.key, Some(value), ttl).await
    }

    /// Writes a value with the entries that differ.
    async fn replace<C: Collection>(
        &mut self,
        collection: &C,
        key: Bytes,
        value: Option<Bytes>,
        ttl: Option<Duration>,
    ) -> Result<(), Error> {
        let indexes = collection.indexes();
        let name = key.slice(collection.values().prefix.len()..);
        let new = terms_of(collection, value.as_ref())
            .map_err(|cause| malformed(key.clone(), 0, cause))?;
        let stored =
            if indexes.is_empty() { None } else { self.read_uncounted(key.clone()).await? };
        // A value that cannot be decoded can be replaced. The keeper removes its entries.
        let old = catch_panic(|| terms_of(collection, stored.as_ref()).ok()).unwrap_or(None);
        let unknown = ValueTerms::new();
        let mut all = Vec::new();
        for (position, index) in indexes.iter().enumerate() {
            let old = old.as_ref().map_or(&unknown, |old| &old[position]);
            let change =
                TermChange { name: &name, old, new: &new[position], expires: ttl.is_some() };
            all.push(
                index.open(collection.values(), &self.client).entry_writes(self, change).await?,
            );
        }
        let mut kept = Vec::new();
        let draft = self.writing();
        for (index, mut writes) in indexes.iter().zip(all) {
            for key in writes.existing {
                if !make_permanent(draft, &key, &name) {
                    writes.put.push(key);
                }
            }
            let deletions = writes.deleted.iter().map(|key| (key, delete(key.clone()).into()));
            let puts = writes.put.iter().map(|key| (key, expiring(key.clone(), name.clone(), ttl)));
            for (key, op) in deletions.chain(puts) {
                draft.write(op);
                draft.kept.insert(key.clone(), vec![index.keys.record.clone()]);
            }
            kept.extend((old.is_some() && !writes.is_partial).then(|| index.keys.record.clone()));
        }
        // An earlier write that lacked an index has left its entries.
        if draft.writes.contains_key(&key) || draft.is_cleared(&key) {
            kept.retain(|record| draft.kept.get(&key).is_some_and(|it| it.contains(record)));
        }
        self.write(value.map_or(delete(key.clone()).into(), |it| expiring(key.clone(), it, ttl)));
        self.writing().kept.extend((!kept.is_empty()).then_some((key, kept)));
        Ok(())
    }

    pub(super) fn as_read(&self, key: Bytes, value: Bytes) -> KeyValue {
        KeyValue { mod_revision: self.revision_of(&key), key, value, ..KeyValue::default() }
    }
}

impl<T: DeserializeOwned + 'static> Index<T> {
    pub(super) fn open<E: Encoding>(&self, values: &Typed<T, E>, client: &Client) -> OpenIndex {
        let reader = values.reader();
        let terms = self.terms.clone();
        let terms = move |stored: &[u8]| catch_panic(|| Ok(terms(&reader.decode(stored)?)))?;
        OpenIndex { client: client.clone(), keys: self.keys.clone(), terms: Arc::new(terms) }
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
    if draft.features.has(Feature::ExpiryComparison) {
        let options = PutOptions { unless_equal: true, ..PutOptions::default() };
        let refresh = TxnOp::put_with(put(entry.clone(), name.clone()), options);
        draft.refreshes.insert(entry.clone(), refresh);
        return true;
    }
    // Without marks, no entry has an expiry.
    !draft.features.has(Feature::IndexMarks)
}

/// Returns the terms of an encoded value in each index.
fn terms_of<C: Collection>(
    collection: &C,
    value: Option<&Bytes>,
) -> Result<Vec<ValueTerms>, Malformed> {
    let value: Option<C::Value> =
        value.map(|it| collection.values().reader().decode(it)).transpose()?;
    let terms = collection.indexes().iter().map(|index| value.as_ref().map(&*index.terms));
    Ok(terms.map(Option::unwrap_or_default).collect())
}

pub(super) fn expiring(key: Bytes, value: Bytes, ttl: Option<Duration>) -> TxnOp {
    match ttl {
        Some(ttl) => put_with_ttl(key, value, ttl),
        None => put(key, value).into(),
    }
}
