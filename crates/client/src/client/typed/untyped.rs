//! A collection without the type of its values. Code that uses only this is compiled once, and not
//! in each application for each of its types.

use std::sync::Arc;

use serde::de::DeserializeOwned;

use super::fields::{FieldRules, catch_panic};
use super::index::{Index, OpenIndex, ValueTerms};
use super::{Encoding, Indexed, Malformed, Typed};
use crate::client::Client;

/// What a write needs of a [`Typed`] or an [`Indexed`].
#[doc(hidden)]
pub trait UntypedCollection: Send + Sync {
    fn client(&self) -> &Client;

    /// Returns the prefix of the values.
    fn prefix(&self) -> &str;

    fn fields(&self) -> &FieldRules;

    fn index_count(&self) -> usize;

    /// Returns one of those indexes, for the requests of `client`.
    fn open_index(&self, position: usize, client: &Client) -> OpenIndex;

    /// Decodes a value, and calls `visit` with its terms in each index.
    ///
    /// # Errors
    ///
    /// The value cannot be decoded.
    fn visit_terms(
        &self,
        stored: &[u8],
        visit: &mut dyn FnMut(ValueTerms),
    ) -> Result<(), Malformed>;
}

impl<T: DeserializeOwned + 'static, E: Encoding> UntypedCollection for Typed<T, E> {
    fn client(&self) -> &Client {
        &self.client
    }

    fn prefix(&self) -> &str {
        &self.prefix
    }

    fn fields(&self) -> &FieldRules {
        &self.fields
    }

    fn index_count(&self) -> usize {
        0
    }

    fn open_index(&self, position: usize, _: &Client) -> OpenIndex {
        unreachable!("a collection without indexes is asked for index {position}")
    }

    fn visit_terms(&self, stored: &[u8], _: &mut dyn FnMut(ValueTerms)) -> Result<(), Malformed> {
        self.reader().decode::<T>(stored).map(drop)
    }
}

impl<T: DeserializeOwned + 'static, E: Encoding> UntypedCollection for Indexed<T, E> {
    fn client(&self) -> &Client {
        &self.values.client
    }

    fn prefix(&self) -> &str {
        &self.values.prefix
    }

    fn fields(&self) -> &FieldRules {
        &self.values.fields
    }

    fn index_count(&self) -> usize {
        self.indexes.len()
    }

    fn open_index(&self, position: usize, client: &Client) -> OpenIndex {
        self.indexes[position].open(&self.values, client)
    }

    fn visit_terms(
        &self,
        stored: &[u8],
        visit: &mut dyn FnMut(ValueTerms),
    ) -> Result<(), Malformed> {
        let value: T = self.values.reader().decode(stored)?;
        for index in &self.indexes {
            visit((index.terms)(&value));
        }
        Ok(())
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
