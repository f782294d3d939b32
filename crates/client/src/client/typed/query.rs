//! Finds values by their terms.

mod candidates;
mod in_transaction;
mod search;
mod span;
mod transaction_search;
mod window;

use quorate_kv_api::KeyValue;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::in_transaction::TxnPage;
use self::search::TermSearch;
use self::span::ResultOrder;
pub(super) use self::span::TermSpan;
use self::window::ResultWindow;
#[cfg(doc)]
use super::Typed;
use super::index::{Index, ValueTerms};
use super::{Encoding, Entry, Indexed, Page, PageQuery, TermRange};
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
#[cfg(doc)]
use crate::client::base::recipe_error::RecipeError;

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
        self.query(self.by_text(index, term), query)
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
    /// the order of these. A value with several of them comes once, at the first one that the query
    /// meets. [`PageQuery::prefix`] and [`PageQuery::names`] only filter here, so the entries of
    /// other names are read, too.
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
        self.query(self.by_range(index, terms), query)
    }

    fn query(
        &self,
        selection: Result<TermSelection<T>, Error>,
        query: PageQuery,
    ) -> LazyRequest<Page<T>> {
        let client = &self.values.client;
        let reader = self.values.reader();
        let opened = selection.and_then(|TermSelection { index, span, kind }| {
            let window = ResultWindow::new(span, kind, query)?;
            Ok((TermSearch { index: index.open(&self.values, client), window }, index.terms))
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
            let Page { revision, next, malformed, .. } = search.page(&mut take).await?;
            Ok(Page { entries, revision, next, malformed })
        })
    }
}

impl<T, E> Indexed<T, E> {
    fn by_text(&self, index: &str, term: &str) -> Result<TermSelection<T>, Error> {
        let index = self.named(index)?.clone();
        Ok(TermSelection {
            span: TermSpan::of_text(&index.keys, term)?,
            index,
            kind: ResultOrder::Names,
        })
    }

    fn by_range(&self, index: &str, terms: impl TermRange) -> Result<TermSelection<T>, Error> {
        let index = self.named(index)?.clone();
        Ok(TermSelection {
            span: TermSpan::of_range(&index.keys, &terms)?,
            index,
            kind: ResultOrder::Terms,
        })
    }
}

struct TermSelection<T> {
    index: Index<T>,
    span: TermSpan,
    kind: ResultOrder,
}
