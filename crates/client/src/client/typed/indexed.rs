//! Values with secondary indexes and unique constraints.

use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Collection, Encoding, Entry, Json, Page, PageQuery, Typed};
use crate::client::error::Error;
use crate::client::lazy_request::LazyRequest;
use crate::client::pending::Pending;
use crate::client::recipes::{AsyncTransaction, RecipeError};
use crate::client::request::Range;

/// Typed values that can also be found by *terms*, which functions derive from them. Each write
/// changes the value and its entries in the indexes in one transaction.
///
/// All writers must use the same indexes. Values that were written in another way are missing from
/// the indexes, and exempt from the constraints, until [`Self::reindex`] has run.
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
    prefix: String,
    pub(super) indexes: Vec<Index<T>>,
}

/// An index. Its entries are `PREFIX INDEX/TERM/NAME`, without the name if it is unique, and their
/// value is the name. Applications must not use it.
#[doc(hidden)]
pub struct Index<T> {
    pub(super) name: String,
    pub(super) prefix: String,
    pub(super) is_unique: bool,
    pub(super) term: Arc<TermFunction<T>>,
}

type TermFunction<T> = dyn Fn(&T) -> Option<String> + Send + Sync;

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
    #[must_use]
    pub fn index<R: Into<Option<String>>>(
        mut self,
        name: &str,
        term: impl Fn(&T) -> R + Send + Sync + 'static,
    ) -> Self {
        self.indexes.retain(|index| index.name != name);
        self.indexes.push(Index {
            name: name.to_owned(),
            prefix: format!("{}{}/", self.prefix, escaped(name)),
            is_unique: false,
            term: Arc::new(move |value| term(value).into()),
        });
        self
    }

    /// Adds an index as [`Self::index`] does, in which no two values may have the same term. Each
    /// put checks that, so delete one of two values before they swap their terms.
    #[must_use]
    pub fn unique<R: Into<Option<String>>>(
        self,
        name: &str,
        term: impl Fn(&T) -> R + Send + Sync + 'static,
    ) -> Self {
        let mut indexed = self.index(name, term);
        indexed.indexes.last_mut().expect("it was just added").is_unique = true;
        indexed
    }

    fn named(&self, name: &str) -> Result<&Index<T>, Error> {
        let unknown = || RecipeError::invalid("index", format!("the collection has no {name:?}"));
        self.indexes.iter().find(|index| index.name == name).ok_or_else(unknown)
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

    /// Stores a value in a transaction of its own, and returns the revision.
    ///
    /// # Errors
    ///
    /// As [`AsyncTransaction::put`] and [`Client::transact`](crate::Client::transact).
    pub fn put(&self, name: &str, value: &T) -> LazyRequest<i64> {
        let request = self.values.putting(name, value);
        let terms = super::collection::terms_of(self, Some(value));
        let indexed = self.clone();
        let name = name.to_owned();
        let put = self.values.client.transact(async move |tx| {
            tx.check_unique(&indexed, &name, &terms).await?;
            tx.replace_entries(&indexed, &name, &terms).await?;
            request.map(|request| tx.write(request))
        });
        LazyRequest::new(self.values.client.runtime(), async { Ok(put.await?.revision) })
    }

    /// Deletes a value in a transaction of its own. Returns whether it existed.
    ///
    /// # Errors
    ///
    /// As [`Client::transact`](crate::Client::transact).
    pub fn delete(&self, name: &str) -> LazyRequest<bool> {
        let indexed = self.clone();
        let name = name.to_owned();
        let delete = self.values.client.transact(async move |tx| {
            let existed = tx.read(indexed.values.key(&name)).await?.is_some();
            tx.delete(&indexed, &name).await.map(|()| existed)
        });
        LazyRequest::new(self.values.client.runtime(), async { Ok(delete.await?.value) })
    }

    /// Reads a page of the values that have `term` in an index.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidSetting`] for an unknown index, and the errors of [`Typed::page`].
    pub fn find(&self, index: &str, term: &str, query: PageQuery) -> LazyRequest<Page<T>> {
        let index = self.named(index).cloned();
        let values = self.values.clone();
        let term = term.to_owned();
        LazyRequest::new(values.client.runtime(), async move {
            let index = index?;
            let prefix = index.key(&term, "");
            let range = match index.is_unique {
                true => Range::key(prefix.clone()).revision(query.revision),
                false => query.range(&prefix),
            };
            let found = values.client.range(range).await?;
            let mut page = query.clone().page(prefix.len(), &found);
            for entries in found.kvs.chunks(READS_AT_ONCE) {
                let mut reads = Vec::new();
                for entry in entries {
                    let key = Range::key([values.prefix.as_bytes(), &entry.value].concat());
                    reads.push(values.read(key.revision(page.revision).at_least(page.revision)));
                }
                for read in reads {
                    page.entries.extend(read.await?.filter(|it| {
                        index.matches(&it.value, &term) && Some(&it.name) > query.after.as_ref()
                    }));
                }
            }
            Ok(page)
        })
    }

    /// Reads the first value that has `term` in an index.
    ///
    /// # Errors
    ///
    /// As [`Self::find`].
    pub fn find_one(&self, index: &str, term: &str) -> LazyRequest<Option<Entry<T>>> {
        let indexed = self.clone();
        let [index, term] = [index, term].map(str::to_owned);
        LazyRequest::new(self.values.client.runtime(), async move {
            let mut page = indexed.find(&index, &term, PageQuery::first(1)).await?;
            while let Some(next) = page.next.take_if(|_| page.entries.is_empty()) {
                page = indexed.find(&index, &term, next).await?;
            }
            Ok(page.entries.pop())
        })
    }
}

impl AsyncTransaction {
    /// Reads the names and values that have `term` in an index. Each counts as two reads.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidSetting`] for an unknown index, and the errors of [`Self::get`].
    pub async fn find<T: Serialize + DeserializeOwned + 'static, E: Encoding>(
        &mut self,
        collection: &Indexed<T, E>,
        index: &str,
        term: &str,
    ) -> Result<Vec<(String, T)>, Error> {
        self.client.check_same_namespace(&collection.values.client)?;
        let index = collection.named(index)?;
        let mut found = Vec::new();
        for (_, name) in self.read_prefix(index.key(term, "")).await? {
            let name = String::from_utf8_lossy(&name).into_owned();
            let value = self.get(collection, &name).await?.filter(|it| index.matches(it, term));
            found.extend(value.map(|value| (name, value)));
        }
        Ok(found)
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

impl<T> Index<T> {
    pub(super) fn key(&self, term: &str, name: &str) -> String {
        format!("{}{}/{}", self.prefix, escaped(term), if self.is_unique { "" } else { name })
    }

    pub(super) fn matches(&self, value: &T, term: &str) -> bool {
        (self.term)(value).is_some_and(|own| own == term)
    }
}

/// Returns a text without slashes, so that no term is the start of another one's keys.
fn escaped(text: &str) -> String {
    text.replace('%', "%25").replace('/', "%2F")
}

impl<T> Clone for Index<T> {
    fn clone(&self) -> Self {
        Self {
            name: self.name.clone(),
            prefix: self.prefix.clone(),
            term: self.term.clone(),
            ..*self
        }
    }
}

impl<T> std::fmt::Debug for Index<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Index").field(&self.prefix).finish()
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

/// The values of a page that are requested before the first one is awaited.
const READS_AT_ONCE: usize = 64;
