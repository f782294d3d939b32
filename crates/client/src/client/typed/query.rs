//! Finds values by their terms.

mod candidates;
mod span;

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::try_join_all;
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::candidates::CandidateMerge;
pub(super) use self::span::TermSpan;
use self::span::{ResultOrder, ResultPosition};
use super::index::Index;
use super::index::view::READS_AT_ONCE;
use super::{Encoding, Entry, Indexed, Page, PageQuery, TermRange, Typed};
use crate::client::error::Error;
use crate::client::lazy_request::LazyRequest;
use crate::client::recipes::AsyncTransaction;
#[cfg(doc)]
use crate::client::recipes::RecipeError;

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
        let values = self.values.clone();
        LazyRequest::new(values.client.runtime(), async move {
            selection?.page(&values, order, query).await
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
    async fn page<E: Encoding>(
        &self,
        values: &Typed<T, E>,
        order: ResultOrder,
        query: PageQuery,
    ) -> Result<Page<T>, Error> {
        let mut last =
            query.after.as_deref().map(|it| order.position(&self.span, it)).transpose()?;
        let limit = if query.limit == 0 { usize::MAX } else { query.limit as usize };
        let keys = &self.index.keys;
        let index = self.index.open(values, &values.client);
        let (view, state, coverage) = if query.revision > 0 {
            let (view, state) = index.state(query.revision).await?;
            let coverage = match index.coverage(&view, &state).await? {
                Some(coverage) => coverage,
                None => index.scanned(&view, &self.span).await?,
            };
            (view, state, coverage)
        } else {
            index.covered(values.client.timeout).await?
        };
        let mut candidates =
            CandidateMerge::new(keys, (&state, &coverage), &self.span, last.clone(), limit);
        let mut page = Page::at(view.revision);
        if last.is_none() {
            page.malformed.extend(coverage.values.into_iter().filter_map(|it| it.terms.err()));
        }
        let reader = values.reader();
        while page.entries.len() < limit {
            let found =
                candidates.take(&view, READS_AT_ONCE.min(limit - page.entries.len())).await?;
            if found.is_empty() {
                break;
            }
            let stored = found.iter().map(|it| keys.value(&it.name)).collect();
            for (kv, position) in view.map(stored, |kv| kv).await?.into_iter().zip(found) {
                // An entry may be outdated.
                let is_here = |it: &Entry<T>| self.position(it).as_ref() == Some(&position);
                if let Some(read) =
                    kv.map(|kv| reader.read(kv)).filter(|it| it.as_ref().map_or(true, is_here))
                {
                    page.add(read, reader.prefix, query.skips_malformed)?;
                }
                last = Some(position);
            }
        }
        page.malformed.sort_by(|one, other| one.name.cmp(&other.name));
        page.malformed.dedup();
        if !candidates.take(&view, 1).await?.is_empty() {
            page.next = last.map(|last| query.after(order.cursor(&last)).revision(view.revision));
        }
        Ok(page)
    }

    async fn all<E: Encoding>(
        &self,
        values: &Typed<T, E>,
        tx: &AsyncTransaction,
    ) -> Result<Vec<(String, T)>, Error> {
        tx.client.check_same_namespace(&values.client)?;
        let names = self.index.open(values, &tx.client).candidates(tx, &self.span).await?;
        let keys: Vec<Bytes> = names.iter().map(|name| self.index.keys.value(name)).collect();
        let reader = values.reader();
        let mut found = BTreeMap::new();
        for keys in keys.chunks(READS_AT_ONCE) {
            let reads: Vec<_> = keys.iter().map(|key| tx.read_uncounted(key.clone())).collect();
            for (value, key) in try_join_all(reads).await?.into_iter().zip(keys) {
                let Some(value) = value else { continue };
                let entry = reader.read(tx.as_read(key.clone(), value))?;
                found.extend(self.position(&entry).map(|it| (it, (entry.name, entry.value))));
            }
        }
        Ok(found.into_values().collect())
    }

    fn position(&self, entry: &Entry<T>) -> Option<ResultPosition> {
        let term = self.span.first_of(&(self.index.terms)(&entry.value))?;
        Some(ResultPosition { term, name: entry.name.clone().into() })
    }
}
