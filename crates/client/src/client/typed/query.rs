//! Finds values by their terms.

mod candidates;
mod search;
mod span;

use std::collections::BTreeMap;

use quorate_kv_api::KeyValue;
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::search::TermSearch;
pub(super) use self::span::TermSpan;
use self::span::{ResultOrder, ResultPosition};
use super::index::view::READS_AT_ONCE;
use super::index::{Index, ValueTerms};
use super::{Encoding, Entry, Indexed, Page, PageQuery, TermRange, Typed};
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
#[cfg(doc)]
use crate::client::base::recipe_error::RecipeError;
use crate::client::transactions::transact::AsyncTransaction;

impl<T: Serialize + DeserializeOwned + Send + Unpin + 'static, E: Encoding> Indexed<T, E> {
    /// Reads a page of the values that have `term` in an index. The result is complete: while the
    /// index is built, the call waits up to its timeout.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::typed::{Indexed, PageQuery};
    /// # async fn example(orders: &Indexed<String>) -> Result<(), Error> {
    /// let page = orders.find("state", "paid", PageQuery::first(100)).await?;
    /// for order in page.entries {
    ///     println!("order {} can be shipped", order.name);
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`RecipeError::IndexNotReady`], [`RecipeError::InvalidSetting`] for an unknown index or one
    /// whose terms are no texts, and the errors of [`Typed::page`].
    pub fn find(&self, index: &str, term: &str, query: PageQuery) -> LazyRequest<Page<T>> {
        self.query(self.by_text(index, term), ResultOrder::Names, query)
    }

    /// Reads the first value that has `term` in an index.
    ///
    /// # Errors
    ///
    /// As [`Self::find`]. If there is none, [`Error::Malformed`] for a value whose terms
    /// are unknown.
    pub fn find_one(&self, index: &str, term: &str) -> LazyRequest<Option<Entry<T>>> {
        let prefix = self.values.prefix.clone();
        self.find(index, term, PageQuery::first(1)).then(move |mut page| {
            match (page.entries.pop(), page.malformed.pop()) {
                (None, Some(unknown)) => Err(unknown.into_error(prefix.as_bytes())),
                (found, _) => Ok(found),
            }
        })
    }

    /// Reads a page of the values that have some terms in a [sorted index](Self::sorted_index), in
    /// the order of these. A value with several of them comes once, at its first one.
    ///
    /// ```
    /// # use quorate::{Config, Error, MemoryData, Node};
    /// # use quorate::typed::PageQuery;
    /// # let db = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// # pollster::block_on(async {
    /// let stock = db.typed::<u32>("stock/all/").indexed("stock/by/")?;
    /// let stock = stock.sorted_index("count", |count| *count);
    /// stock.put("boots", &3).await?;
    /// stock.put("socks", &80).await?;
    /// let scarce = stock.find_range("count", ..10, PageQuery::first(100)).await?;
    /// assert_eq!(scarce.entries.len(), 1);
    /// assert_eq!(scarce.entries[0].name, "boots");
    /// # Ok::<(), Error>(()) })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::find`]; [`RecipeError::InvalidSetting`] also for terms of another type, and for
    /// an invalid cursor.
    pub fn find_range(
        &self,
        index: &str,
        terms: impl TermRange,
        query: PageQuery,
    ) -> LazyRequest<Page<T>> {
        self.query(self.by_range(index, terms), ResultOrder::Terms, query)
    }

    fn query(
        &self,
        selection: Result<TermSelection<T>, Error>,
        order: ResultOrder,
        query: PageQuery,
    ) -> LazyRequest<Page<T>> {
        let client = &self.values.client;
        let reader = self.values.reader();
        let opened = selection.map(|TermSelection { index, span }| {
            (TermSearch { index: index.open(&self.values, client), span }, index.terms)
        });
        LazyRequest::new(client.runtime(), async move {
            let (search, terms_of) = opened?;
            let mut entries = Vec::new();
            let mut take = |stored: KeyValue, is_wanted: &dyn Fn(ValueTerms) -> bool| {
                let entry: Entry<T> = reader.read(stored)?;
                let is_taken = is_wanted(terms_of(&entry.value));
                if is_taken {
                    entries.push(entry);
                }
                Ok(is_taken)
            };
            let Page { revision, next, malformed, .. } =
                search.page(order, query, &mut take).await?;
            Ok(Page { entries, revision, next, malformed })
        })
    }
}

impl AsyncTransaction {
    /// Reads the names and values that have `term` in an index. It counts as one read, and a value
    /// that gets the term in the meantime is a conflict.
    ///
    /// # Errors
    ///
    /// As [`Indexed::find`] and [`Self::get`], also for a value whose terms are unknown.
    pub async fn find<T: Serialize + DeserializeOwned + 'static, E: Encoding>(
        &self,
        collection: &Indexed<T, E>,
        index: &str,
        term: &str,
    ) -> Result<Vec<(String, T)>, Error> {
        collection.by_text(index, term)?.all(&collection.values, self).await
    }

    /// Does the same for some terms of a sorted index.
    ///
    /// # Errors
    ///
    /// As [`Indexed::find_range`] and [`Self::get`].
    pub async fn find_range<T: Serialize + DeserializeOwned + 'static, E: Encoding>(
        &self,
        collection: &Indexed<T, E>,
        index: &str,
        terms: impl TermRange,
    ) -> Result<Vec<(String, T)>, Error> {
        collection.by_range(index, terms)?.all(&collection.values, self).await
    }
}

impl<T, E> Indexed<T, E> {
    fn by_text(&self, index: &str, term: &str) -> Result<TermSelection<T>, Error> {
        let index = self.named(index)?.clone();
        Ok(TermSelection { span: TermSpan::of_text(&index.keys, term)?, index })
    }

    fn by_range(&self, index: &str, terms: impl TermRange) -> Result<TermSelection<T>, Error> {
        let index = self.named(index)?.clone();
        Ok(TermSelection { span: TermSpan::of_range(&index.keys, &terms)?, index })
    }
}

struct TermSelection<T> {
    index: Index<T>,
    span: TermSpan,
}

impl<T: DeserializeOwned + 'static> TermSelection<T> {
    async fn all<E: Encoding>(
        &self,
        values: &Typed<T, E>,
        tx: &AsyncTransaction,
    ) -> Result<Vec<(String, T)>, Error> {
        tx.client.check_same_namespace(&values.client)?;
        let index = self.index.open(values, &tx.client);
        let keys = search::candidate_keys(tx, &index, &self.span).await?;
        let reader = values.reader();
        let mut found = BTreeMap::new();
        for keys in keys.chunks(READS_AT_ONCE) {
            for stored in search::read_existing(tx, keys).await? {
                let entry = reader.read(stored)?;
                if let Some(position) = self.position(&entry) {
                    found.insert(position, (entry.name, entry.value));
                }
            }
        }
        Ok(found.into_values().collect())
    }

    fn position(&self, entry: &Entry<T>) -> Option<ResultPosition> {
        let term = self.span.first_of(&(self.index.terms)(&entry.value))?;
        Some(ResultPosition { term, name: entry.name.clone().into() })
    }
}
