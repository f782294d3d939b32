//! A collection without the type of its values. Code that uses only this is compiled once, and not
//! in each application for each of its types.

use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::fields::{FieldKeeper, catch_panic};
use super::index::{Index, OpenIndex, ValueTerms};
use super::{Collection, Encoding, Malformed, Typed};
use crate::client::Client;

/// What a write needs of a [`Collection`].
pub(super) trait UntypedCollection: Send + Sync {
    fn client(&self) -> &Client;

    /// Returns the prefix of the values.
    fn prefix(&self) -> &str;

    fn field_keeper(&self) -> FieldKeeper;

    fn index_count(&self) -> usize;

    /// Returns the index at a position below `index_count`, for the requests of `client`.
    fn open_index(&self, position: usize, client: &Client) -> OpenIndex;

    /// Decodes a value, and calls `visit` with its terms in each index.
    fn visit_terms(
        &self,
        stored: &[u8],
        visit: &mut dyn FnMut(ValueTerms),
    ) -> Result<(), Malformed>;
}

impl<C: Collection + Send + Sync> UntypedCollection for C {
    fn client(&self) -> &Client {
        &self.values().client
    }

    fn prefix(&self) -> &str {
        &self.values().prefix
    }

    fn field_keeper(&self) -> FieldKeeper {
        self.values().field_keeper()
    }

    fn index_count(&self) -> usize {
        self.indexes().len()
    }

    fn open_index(&self, position: usize, client: &Client) -> OpenIndex {
        self.indexes()[position].open(self.values(), client)
    }

    fn visit_terms(
        &self,
        stored: &[u8],
        visit: &mut dyn FnMut(ValueTerms),
    ) -> Result<(), Malformed> {
        let value: C::Value = self.values().reader().decode(stored)?;
        for index in self.indexes() {
            visit((index.terms)(&value));
        }
        Ok(())
    }
}

/// The parts of any collection. They are `Sync`, which [`Collection`] does not promise.
pub(super) struct CollectionParts<'a, T, E> {
    values: &'a Typed<T, E>,
    indexes: &'a [Index<T>],
}

impl<'a, T, E> CollectionParts<'a, T, E> {
    pub(super) fn of(collection: &'a impl Collection<Value = T, Encoding = E>) -> Self {
        Self { values: collection.values(), indexes: collection.indexes() }
    }
}

impl<T: Serialize + DeserializeOwned + 'static, E: Encoding> Collection
    for CollectionParts<'_, T, E>
{
    type Value = T;
    type Encoding = E;

    fn values(&self) -> &Typed<T, E> {
        self.values
    }

    fn indexes(&self) -> &[Index<T>] {
        self.indexes
    }
}

impl<T: DeserializeOwned + 'static> Index<T> {
    pub(super) fn open<E: Encoding>(&self, values: &Typed<T, E>, client: &Client) -> OpenIndex {
        let reader = values.reader();
        let terms = self.terms.clone();
        let terms = move |stored: &[u8]| catch_panic(|| Ok(terms(&reader.decode(stored)?)))?;
        OpenIndex {
            client: client.clone(),
            keys: self.keys.clone(),
            terms: Arc::new(terms),
            function: self.function,
        }
    }
}
