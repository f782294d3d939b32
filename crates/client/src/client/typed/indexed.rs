//! Values with secondary indexes and unique constraints.

use std::any::Any as _;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::index::{Index, IndexKeys, plain_terms, sorted_terms};
use super::storing::{remove_alone, store_alone};
use super::term::{IndexTerm as _, IndexTerms, bytes_of};
use super::{Changes, Collection, Encoding, Entry, Feed, Json, Page, PageQuery, Typed};
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::pending::Pending;
use crate::client::base::recipe_error::RecipeError;
#[cfg(doc)]
use crate::client::transactions::transact::AsyncTransaction;

/// Typed values that can also be found by *terms*, which functions derive from them. Each write
/// changes the value and its entries in the indexes in one transaction.
///
/// A new index is built in the background from its first use on. Its queries, and the puts of new
/// unique terms, wait for that. Its queries also find the values of writers that lack it.
///
/// A changed function needs a new name, or [`Self::reindex`]. Each process compares some values
/// with their entries, and after a difference these calls fail with [`RecipeError::IndexDiffers`].
///
/// ```
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let mails = node.typed::<String>("users/mail/").indexed("users/by/")?;
/// let mails = mails.unique("address", |mail| mail.to_lowercase());
/// mails.put("7", &"A@example.com".to_owned()).wait()?;
/// assert!(mails.put("8", &"a@example.com".to_owned()).wait().is_err());
/// assert_eq!(mails.find_one("address", "a@example.com").wait()?.unwrap().name, "7");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Indexed<T, E = Json> {
    pub(super) values: Typed<T, E>,
    pub(super) prefix: String,
    pub(super) indexes: Vec<Index<T>>,
}

impl<T, E> Typed<T, E> {
    /// Returns the same values with indexes below `prefix`. Give both prefixes a common parent, so
    /// that one permission, limit or restore covers them.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidSetting`] if one prefix starts with the other.
    pub fn indexed(self, prefix: impl Into<String>) -> Result<Indexed<T, E>, Error> {
        let prefix: String = prefix.into();
        if prefix.starts_with(&self.prefix) || self.prefix.starts_with(&prefix) {
            let reason = format!("{prefix:?} overlaps the values below {:?}", self.prefix);
            return Err(RecipeError::invalid("prefix of indexes", reason));
        }
        Ok(Indexed { values: self, prefix, indexes: Vec::new() })
    }
}

impl<T, E> Indexed<T, E> {
    /// Adds an index, or replaces that with the same name. `term` returns a `String`, or an
    /// `Option` if some values have no entry. It must depend on the value alone.
    ///
    /// ```
    /// # use quorate::{Client, Error};
    /// # async fn example(db: &Client) -> Result<(), Error> {
    /// #[derive(serde::Serialize, serde::Deserialize)]
    /// struct Order {
    ///     state: String,
    /// }
    ///
    /// let orders = db.typed::<Order>("orders/all/").indexed("orders/by/")?;
    /// let orders = orders.index("state", |order| order.state.clone());
    /// orders.put("17", &Order { state: "paid".to_owned() }).await?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn index<R: Into<Option<String>>>(
        self,
        name: &str,
        term: impl Fn(&T) -> R + Send + Sync + 'static,
    ) -> Self {
        self.with_plain(name, false, term)
    }

    /// Adds an index as [`Self::index`] does, in which no two values may have the same term. Each
    /// put checks that, so delete one of two values before they swap their terms.
    #[must_use]
    pub fn unique<R: Into<Option<String>>>(
        self,
        name: &str,
        term: impl Fn(&T) -> R + Send + Sync + 'static,
    ) -> Self {
        self.with_plain(name, true, term)
    }

    /// Adds an index for [ranges](Self::find_range), or replaces that with the same name. `terms`
    /// returns a number, a time, a text or a tuple, or several of them; see [`IndexTerms`].
    ///
    /// ```
    /// # use quorate::typed::PageQuery;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let sizes = node.typed::<Vec<u32>>("shoes/")
    ///     .indexed("shoes-by/")?.sorted_index("size", |sizes| sizes.clone());
    /// sizes.put("boot", &vec![9, 11]).wait()?;
    /// assert_eq!(sizes.find_range("size", 10.., PageQuery::first(20)).wait()?.entries.len(), 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn sorted_index<R: IndexTerms>(
        self,
        name: &str,
        terms: impl Fn(&T) -> R + Send + Sync + 'static,
    ) -> Self {
        self.with_sorted(name, false, terms)
    }

    /// Adds an index as [`Self::sorted_index`] does, with the constraint of [`Self::unique`].
    #[must_use]
    pub fn sorted_unique<R: IndexTerms>(
        self,
        name: &str,
        terms: impl Fn(&T) -> R + Send + Sync + 'static,
    ) -> Self {
        self.with_sorted(name, true, terms)
    }

    fn with_plain<R: Into<Option<String>>>(
        self,
        name: &str,
        is_unique: bool,
        term: impl Fn(&T) -> R + Send + Sync + 'static,
    ) -> Self {
        let keys = Arc::new(IndexKeys::new(self.prefixes(), name, is_unique, ""));
        let function = term.type_id();
        let terms = move |value: &T| plain_terms(term(value).into());
        self.with(Index { keys, terms: Arc::new(terms), function })
    }

    fn with_sorted<R: IndexTerms>(
        self,
        name: &str,
        is_unique: bool,
        terms: impl Fn(&T) -> R + Send + Sync + 'static,
    ) -> Self {
        let keys = Arc::new(IndexKeys::new(self.prefixes(), name, is_unique, &R::Term::shape()));
        let function = terms.type_id();
        let terms = move |value: &T| {
            let shown = |it: &R::Term| {
                if is_unique {
                    format!("{it:?}").trim_matches('"').to_owned()
                } else {
                    String::new()
                }
            };
            let terms = terms(value).into_terms();
            sorted_terms(terms.iter().map(|term| (bytes_of(term), shown(term))).collect())
        };
        self.with(Index { keys, terms: Arc::new(terms), function })
    }

    fn with(mut self, index: Index<T>) -> Self {
        self.indexes.retain(|other| other.keys.name != index.keys.name);
        self.indexes.push(index);
        self
    }

    /// Returns the prefixes of the values and of the indexes.
    pub(super) fn prefixes(&self) -> [&str; 2] {
        [&self.values.prefix, &self.prefix]
    }

    pub(super) fn named(&self, name: &str) -> Result<&Index<T>, Error> {
        let unknown = || RecipeError::invalid("index", format!("the collection has no {name:?}"));
        self.indexes.iter().find(|index| index.keys.name == name).ok_or_else(unknown)
    }
}

impl<T: Serialize + DeserializeOwned + Send + Unpin + 'static, E: Encoding> Indexed<T, E> {
    /// Reads a value; `None` if there is no value called `name`.
    ///
    /// # Errors
    ///
    /// As [`Typed::get`].
    pub fn get(&self, name: &str) -> Pending<Option<Entry<T>>> {
        self.values.get(name)
    }

    /// Reads a page of all values.
    ///
    /// # Errors
    ///
    /// As [`Typed::page`].
    pub fn page(&self, query: PageQuery) -> Pending<Page<T>> {
        self.values.page(query)
    }

    /// Reads all values, sorted by name. They must fit into memory.
    ///
    /// # Errors
    ///
    /// As [`Typed::list`].
    pub fn list(&self) -> Pending<Vec<Entry<T>>> {
        self.values.list()
    }

    /// Watches all values from now on.
    ///
    /// # Errors
    ///
    /// As [`Typed::watch`].
    pub fn watch(&self) -> Pending<Changes<T, E>> {
        self.values.watch()
    }

    /// Returns all values, sorted by name, and then each change; see [`Feed`].
    ///
    /// # Errors
    ///
    /// As [`Typed::follow`].
    pub fn follow(&self) -> Feed<T, E> {
        self.values.follow()
    }

    /// Does the same for the values whose names begin with `prefix`.
    ///
    /// # Errors
    ///
    /// As [`Typed::follow`].
    pub fn follow_prefix(&self, prefix: &str) -> Feed<T, E> {
        self.values.follow_prefix(prefix)
    }

    /// Stores a value in a transaction of its own, and returns the revision.
    ///
    /// # Errors
    ///
    /// As [`AsyncTransaction::put`] and [`Client::transact`](crate::Client::transact).
    pub fn put(&self, name: &str, value: &T) -> LazyRequest<i64> {
        self.store(name, value, None)
    }

    /// Stores a value that is deleted after `ttl`, with its entries in the indexes.
    ///
    /// # Errors
    ///
    /// As [`AsyncTransaction::put_with_ttl`] and [`Client::transact`](crate::Client::transact).
    pub fn put_with_ttl(&self, name: &str, value: &T, ttl: Duration) -> LazyRequest<i64> {
        self.store(name, value, Some(ttl))
    }

    fn store(&self, name: &str, value: &T, ttl: Option<Duration>) -> LazyRequest<i64> {
        store_alone(Arc::new(self.clone()), self.values.encode(name, value), ttl)
    }

    /// Deletes a value in a transaction of its own. Returns whether it existed.
    ///
    /// # Errors
    ///
    /// As [`Client::transact`](crate::Client::transact).
    pub fn delete(&self, name: &str) -> LazyRequest<bool> {
        remove_alone(Arc::new(self.clone()), self.values.key(name).into())
    }
}

impl<T: Serialize + DeserializeOwned + 'static, E: Encoding> Collection for Indexed<T, E> {
    type Value = T;
    type Encoding = E;

    fn values(&self) -> &Typed<T, E> {
        &self.values
    }

    fn indexes(&self) -> &[Index<T>] {
        &self.indexes
    }
}

impl<T, E: Clone> Clone for Indexed<T, E> {
    fn clone(&self) -> Self {
        let Self { values, prefix, indexes } = self;
        Self { values: values.clone(), prefix: prefix.clone(), indexes: indexes.clone() }
    }
}

impl<T, E> std::fmt::Debug for Indexed<T, E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Indexed").field(&self.values).field(&self.indexes).finish()
    }
}
