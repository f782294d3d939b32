//! Typed values in transactions.

use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::KeyValue;
#[cfg(doc)]
use quorate_kv_api::KvError;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::index::Index;
use super::storing::PutExpiry;
use super::untyped::CollectionParts;
use super::{Encoding, Typed};
use crate::client::base::error::Error;
#[cfg(doc)]
use crate::client::base::recipe_error::RecipeError;
use crate::client::transactions::transact::AsyncTransaction;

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
        let key = Bytes::from(values.key(name));
        let Some(stored) = self.read_counted(key.clone()).await? else { return Ok(None) };
        Ok(Some(values.reader().read(self.as_read(key, stored))?.value))
    }

    /// Stores a value, and updates the indexes of the collection. It counts as one write. The
    /// stored value's [unknown fields](Typed#unknown-fields) stay.
    ///
    /// If the transaction has read the value, and that has a lease or a time to live, it fails with
    /// [`KvError::WouldEndExpiry`]. Say what becomes of the expiry with
    /// [`Self::put_keeping_expiry`], [`Self::put_with_ttl`] or [`Self::put_permanent`].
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
        self.put_value(collection, name, value, PutExpiry::Unstated).await
    }

    /// Stores a value that is deleted after `ttl`, with its entries in the indexes.
    ///
    /// # Errors
    ///
    /// As [`Self::put`].
    pub async fn put_with_ttl<C: Collection>(
        &mut self,
        collection: &C,
        name: &str,
        value: &C::Value,
        ttl: Duration,
    ) -> Result<(), Error> {
        self.put_value(collection, name, value, PutExpiry::Ttl(ttl)).await
    }

    /// Stores a value that keeps its lease and its remaining time to live. A new value is
    /// permanent.
    ///
    /// ```
    /// # use quorate::{Client, Error};
    /// # async fn example(db: &Client) -> Result<(), Error> {
    /// // A wrong guess does not give the code more time.
    /// let guesses = db.typed::<u32>("codes/guesses/");
    /// db.transact(async |tx| match tx.get(&guesses, "7").await? {
    ///     Some(count) => tx.put_keeping_expiry(&guesses, "7", &(count + 1)).await,
    ///     None => Ok(()),
    /// })
    /// .await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::put`].
    pub async fn put_keeping_expiry<C: Collection>(
        &mut self,
        collection: &C,
        name: &str,
        value: &C::Value,
    ) -> Result<(), Error> {
        self.put_value(collection, name, value, PutExpiry::Kept).await
    }

    /// Stores a value, and ends its lease and its time to live.
    ///
    /// # Errors
    ///
    /// As [`Self::put`].
    pub async fn put_permanent<C: Collection>(
        &mut self,
        collection: &C,
        name: &str,
        value: &C::Value,
    ) -> Result<(), Error> {
        self.put_value(collection, name, value, PutExpiry::Permanent).await
    }

    /// Deletes a value, and its entries in the indexes.
    ///
    /// # Errors
    ///
    /// As [`Self::get`].
    pub async fn delete<C: Collection>(&mut self, collection: &C, name: &str) -> Result<(), Error> {
        let key = collection.values().key(name).into();
        self.remove(&CollectionParts::of(collection), key).await
    }

    async fn put_value<C: Collection>(
        &mut self,
        collection: &C,
        name: &str,
        value: &C::Value,
        expiry: PutExpiry,
    ) -> Result<(), Error> {
        let request = collection.values().encode(name, value)?;
        self.store(&CollectionParts::of(collection), request, expiry).await
    }

    pub(super) fn as_read(&self, key: Bytes, value: Bytes) -> KeyValue {
        KeyValue { mod_revision: self.revision_of(&key), key, value, ..KeyValue::default() }
    }
}
