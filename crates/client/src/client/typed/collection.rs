//! Typed values in transactions, which also keep their indexes.

use quorate_kv_api::KeyValue;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::indexed::Index;
use super::{Encoding, Typed};
use crate::client::error::Error;
use crate::client::recipes::{AsyncTransaction, RecipeError};
use crate::client::request::{delete, put};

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
        &mut self,
        collection: &C,
        name: &str,
    ) -> Result<Option<C::Value>, Error> {
        let values = collection.values();
        self.client.check_same_namespace(&values.client)?;
        let key = values.key(name);
        let Some(value) = self.read(&key).await? else { return Ok(None) };
        let mod_revision = self.revision_of(key.as_bytes());
        let kv = KeyValue { key: key.into(), value, mod_revision, ..KeyValue::default() };
        Ok(Some(values.reader().read(kv)?.value))
    }

    /// Stores a value, and updates the indexes of the collection.
    ///
    /// # Errors
    ///
    /// [`RecipeError::NotUnique`], and the errors of [`Self::get`]. Nothing is buffered then.
    pub async fn put<C: Collection>(
        &mut self,
        collection: &C,
        name: &str,
        value: &C::Value,
    ) -> Result<(), Error> {
        let request = collection.values().putting(name, value)?;
        let terms = terms_of(collection, Some(value));
        self.check_unique(collection, name, &terms).await?;
        self.replace_entries(collection, name, &terms).await?;
        self.write(request);
        Ok(())
    }

    /// Deletes a value, and its entries in the indexes.
    ///
    /// # Errors
    ///
    /// As [`Self::get`].
    pub async fn delete<C: Collection>(&mut self, collection: &C, name: &str) -> Result<(), Error> {
        self.replace_entries(collection, name, &terms_of(collection, None)).await?;
        self.write(collection.values().deleting(name));
        Ok(())
    }

    /// Returns the term of a stored value in each index. One that cannot be decoded has none, so
    /// that it can be replaced.
    async fn stored_terms<C: Collection>(
        &mut self,
        collection: &C,
        name: &str,
    ) -> Result<Vec<Option<String>>, Error> {
        match self.get(collection, name).await {
            Err(Error::Malformed { .. }) => Ok(terms_of(collection, None)),
            other => Ok(terms_of(collection, other?.as_ref())),
        }
    }

    /// Refuses terms that another value has. An entry alone does not count, as it may be outdated.
    pub(super) async fn check_unique<C: Collection>(
        &mut self,
        collection: &C,
        name: &str,
        terms: &[Option<String>],
    ) -> Result<(), Error> {
        for (index, term) in collection.indexes().iter().zip(terms) {
            let (true, Some(term)) = (index.is_unique, term) else { continue };
            let Some(owner) = self.read(index.key(term, name)).await? else { continue };
            let owner = String::from_utf8_lossy(&owner).into_owned();
            if owner != name
                && self.get(collection, &owner).await?.is_some_and(|it| index.matches(&it, term))
            {
                let index = index.name.clone();
                return Err(RecipeError::NotUnique { index, term: term.clone(), owner }.into());
            }
        }
        Ok(())
    }

    /// Makes the indexes have these terms for a name. It writes only the entries that differ.
    pub(super) async fn replace_entries<C: Collection>(
        &mut self,
        collection: &C,
        name: &str,
        terms: &[Option<String>],
    ) -> Result<(), Error> {
        self.client.check_same_namespace(&collection.values().client)?;
        if terms.is_empty() {
            return Ok(());
        }
        let stored = self.stored_terms(collection, name).await?;
        let mut writes: Vec<crate::api::TxnOp> = Vec::new();
        for ((index, old), new) in collection.indexes().iter().zip(&stored).zip(terms) {
            if let Some(term) = old {
                let key = index.key(term, name);
                let exists = self.read(&key).await?.as_deref() == Some(name.as_bytes());
                if exists && old == new {
                    continue;
                }
                writes.extend(exists.then(|| delete(key).into()));
            }
            writes.extend(new.as_ref().map(|it| put(index.key(it, name), name.to_owned()).into()));
        }
        writes.into_iter().for_each(|write| self.write(write));
        Ok(())
    }
}

pub(super) fn terms_of<C: Collection>(
    collection: &C,
    value: Option<&C::Value>,
) -> Vec<Option<String>> {
    collection.indexes().iter().map(|index| value.and_then(&*index.term)).collect()
}
