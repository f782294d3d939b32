//! The requests of a query, whatever the type of its values.

use bytes::Bytes;
use futures_util::future::{BoxFuture, try_join_all};
use quorate_kv_api::KeyValue;

use super::candidates::CandidateMerge;
use super::span::{ResultOrder, TermSpan};
use crate::client::base::error::Error;
use crate::client::transactions::transact::AsyncTransaction;
use crate::client::typed::index::view::READS_AT_ONCE;
use crate::client::typed::index::{OpenIndex, ValueTerms};
use crate::client::typed::{Page, PageQuery};

/// A search for some terms of an index, outside of a transaction.
pub(super) struct TermSearch {
    pub(super) index: OpenIndex,
    pub(super) span: TermSpan,
}

/// Decodes a value, and keeps it if its terms are wanted. Returns whether they are.
type TakeValue<'a> =
    dyn FnMut(KeyValue, &dyn Fn(ValueTerms) -> bool) -> Result<bool, Error> + Send + 'a;

impl TermSearch {
    /// Passes the values of a page to `take`, in order. Returns the page without its entries.
    pub(super) fn page<'a>(
        self,
        order: ResultOrder,
        query: PageQuery,
        take: &'a mut TakeValue<'a>,
    ) -> BoxFuture<'a, Result<Page<()>, Error>> {
        Box::pin(self.read_page(order, query, take))
    }

    async fn read_page(
        self,
        order: ResultOrder,
        query: PageQuery,
        take: &mut TakeValue<'_>,
    ) -> Result<Page<()>, Error> {
        let Self { index, span } = &self;
        let mut last = query.after.as_deref().map(|name| order.position(span, name)).transpose()?;
        let limit = if query.limit == 0 { usize::MAX } else { query.limit as usize };
        let (view, state, coverage) = if query.revision > 0 {
            let (view, state) = index.state(query.revision).await?;
            let coverage = match index.coverage(&view, &state).await? {
                Some(coverage) => coverage,
                None => index.scanned(&view, span).await?,
            };
            (view, state, coverage)
        } else {
            index.covered(index.client.timeout).await?
        };
        let keys = &index.keys;
        let mut candidates =
            CandidateMerge::new(keys, (&state, &coverage), span, last.clone(), limit);
        let mut page = Page::at(view.revision);
        if last.is_none() {
            page.malformed
                .extend(coverage.values.into_iter().filter_map(|value| value.terms.err()));
        }
        let mut count = 0;
        while count < limit {
            let found = candidates.take(&view, READS_AT_ONCE.min(limit - count)).await?;
            if found.is_empty() {
                break;
            }
            let stored = found.iter().map(|position| keys.value(&position.name)).collect();
            for (stored, position) in view.map(stored, |kv| kv).await?.into_iter().zip(found) {
                // An entry may be outdated.
                let is_here = |terms| span.first_of(&terms).as_ref() == Some(&position.term);
                match stored.map(|stored| take(stored, &is_here)) {
                    Some(Ok(true)) => count += 1,
                    Some(Ok(false)) | None => {}
                    Some(Err(error)) => {
                        page.add(Err(error), keys.layout.values.len(), query.skips_malformed)?;
                    }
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
}

/// Returns the keys of all values that may have some terms within a transaction.
pub(super) fn candidate_keys<'a>(
    tx: &'a AsyncTransaction,
    index: &'a OpenIndex,
    span: &'a TermSpan,
) -> BoxFuture<'a, Result<Vec<Bytes>, Error>> {
    Box::pin(async move {
        let names = index.candidates(tx, span).await?;
        Ok(names.iter().map(|name| index.keys.value(name)).collect())
    })
}

/// Reads keys concurrently within a transaction, and returns those that exist.
pub(super) fn read_existing<'a>(
    tx: &'a AsyncTransaction,
    keys: &'a [Bytes],
) -> BoxFuture<'a, Result<Vec<KeyValue>, Error>> {
    Box::pin(async move {
        let reads: Vec<_> = keys.iter().map(|key| tx.read_uncounted(key.clone())).collect();
        let values = try_join_all(reads).await?;
        let existing = keys.iter().zip(values);
        Ok(existing.filter_map(|(key, value)| Some(tx.as_read(key.clone(), value?))).collect())
    })
}
