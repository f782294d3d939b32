//! Pages and queries of typed values within a transaction.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::TermSelection;
use super::transaction_search::{StoredPage, page_of_names, page_of_terms};
use super::window::ResultWindow;
use crate::client::base::error::Error;
use crate::client::base::recipe_error::RecipeError;
use crate::client::transactions::transact::AsyncTransaction;
use crate::client::typed::{
    Collection, Encoding, Indexed, MalformedValue, Page, PageQuery, TermRange, Typed,
};

/// Some values as a transaction sees them. They have no revisions, because that of a write is known
/// only after the commit.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct TxnPage<T> {
    /// The names and values, in the order of the query.
    pub values: Vec<(String, T)>,
    /// The page that follows a full one, for this transaction or a later one. It may be empty,
    /// because a look beyond the page would let that conflict, too.
    pub next: Option<PageQuery>,
    /// The values that [`PageQuery::skip_malformed`] has left out.
    pub malformed: Vec<MalformedValue>,
}

impl AsyncTransaction {
    /// Reads a page of a collection. It counts as one read.
    ///
    /// Only what would change the page is a conflict: a change from where it begins through its
    /// last value, or to the end if it is not full.
    ///
    /// ```
    /// # use quorate::typed::{PageQuery, Typed};
    /// # use quorate::{Client, Error};
    /// # async fn example(db: &Client, bids: &Typed<u64>) -> Result<(), Error> {
    /// // The names of the bids are numbers of one length, so the last one is the newest.
    /// db.transact(async |tx| {
    ///     let newest = tx.page(bids, PageQuery::last(1).prefix("lot-7/")).await?;
    ///     if newest.values.iter().all(|(_, cents)| *cents < 1_500) {
    ///         tx.put(bids, "lot-7/000042", &1_500).await?;
    ///     }
    ///     Ok::<_, Error>(())
    /// })
    /// .await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidSetting`] if the query has a revision. Otherwise as [`Self::get`].
    pub async fn page<C: Collection>(
        &self,
        collection: &C,
        query: PageQuery,
    ) -> Result<TxnPage<C::Value>, Error> {
        let values = collection.values();
        self.client.check_same_namespace(&values.client)?;
        check_query(&query)?;
        let skips_malformed = query.skips_malformed;
        let stored = page_of_names(self, &values.prefix, query).await?;
        decoded(values, stored, skips_malformed)
    }

    /// Reads all names and values that have `term` in an index. It counts as one read, and a value
    /// that gets the term in the meantime is a conflict. The commit names each value, so use
    /// [`Self::find_page`] if there can be thousands.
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
        Ok(self.find_page(collection, index, term, PageQuery::all()).await?.values)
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
        Ok(self.find_range_page(collection, index, terms, PageQuery::all()).await?.values)
    }

    /// Reads a page of the values that have `term` in an index. Conflicts are those of
    /// [`Self::page`]. While the index is built, or writers lack it, their puts are conflicts, too.
    ///
    /// # Errors
    ///
    /// As [`Self::find`] and [`Self::page`].
    pub async fn find_page<T: Serialize + DeserializeOwned + 'static, E: Encoding>(
        &self,
        collection: &Indexed<T, E>,
        index: &str,
        term: &str,
        query: PageQuery,
    ) -> Result<TxnPage<T>, Error> {
        self.query(&collection.values, collection.by_text(index, term)?, query).await
    }

    /// Does the same for some terms of a sorted index.
    ///
    /// ```
    /// # use quorate::typed::{Indexed, PageQuery};
    /// # use quorate::{Client, Error};
    /// # async fn example(db: &Client, prices: &Indexed<u32>) -> Result<(), Error> {
    /// // Sells the cheapest offer, however many there are.
    /// db.transact(async |tx| {
    ///     let cheapest = tx.find_range_page(prices, "cents", .., PageQuery::first(1)).await?;
    ///     for (name, _) in cheapest.values {
    ///         tx.delete(prices, &name).await?;
    ///     }
    ///     Ok::<_, Error>(())
    /// })
    /// .await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::find_range`] and [`Self::page`].
    pub async fn find_range_page<T: Serialize + DeserializeOwned + 'static, E: Encoding>(
        &self,
        collection: &Indexed<T, E>,
        index: &str,
        terms: impl TermRange,
        query: PageQuery,
    ) -> Result<TxnPage<T>, Error> {
        let selection = collection.by_range(index, terms)?;
        self.query(&collection.values, selection, query).await
    }

    async fn query<T: DeserializeOwned + 'static, E: Encoding>(
        &self,
        values: &Typed<T, E>,
        TermSelection { index, span, kind }: TermSelection<T>,
        query: PageQuery,
    ) -> Result<TxnPage<T>, Error> {
        self.client.check_same_namespace(&values.client)?;
        check_query(&query)?;
        let skips_malformed = query.skips_malformed;
        let window = ResultWindow::new(span, kind, query)?;
        let stored = page_of_terms(self, index.open(values, &self.client), window).await?;
        decoded(values, stored, skips_malformed)
    }
}

fn check_query(query: &PageQuery) -> Result<(), Error> {
    if query.revision > 0 {
        let reason = "a transaction reads at its own revision; go on with `revision(0)`";
        return Err(RecipeError::invalid("query", reason));
    }
    query.check()
}

fn decoded<T: DeserializeOwned + 'static, E: Encoding>(
    values: &Typed<T, E>,
    stored: StoredPage,
    skips_malformed: bool,
) -> Result<TxnPage<T>, Error> {
    let reader = values.reader();
    let mut page = Page::at(0);
    for error in stored.errors {
        page.add(Err(error), reader.prefix, skips_malformed)?;
    }
    for kv in stored.values {
        page.add(reader.read(kv), reader.prefix, skips_malformed)?;
    }
    let values = page.entries.into_iter().map(|entry| (entry.name, entry.value)).collect();
    Ok(TxnPage { values, next: stored.next, malformed: page.malformed })
}
