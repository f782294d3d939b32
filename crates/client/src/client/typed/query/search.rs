//! The requests of a query, whatever the type of its values.

use futures_util::future::BoxFuture;
use quorate_kv_api::KeyValue;

use super::candidates::CandidateMerge;
use super::window::ResultWindow;
use crate::client::base::error::Error;
use crate::client::typed::Page;
use crate::client::typed::index::view::READS_AT_ONCE;
use crate::client::typed::index::{OpenIndex, ValueTerms};

/// A search for some terms of an index, outside of a transaction.
pub(super) struct TermSearch {
    pub(super) index: OpenIndex,
    pub(super) window: ResultWindow,
}

/// Decodes a value, and keeps it if its terms are wanted. Returns whether they are.
type TakeValue<'a> =
    dyn FnMut(KeyValue, &dyn Fn(ValueTerms) -> bool) -> Result<bool, Error> + Send + 'a;

impl TermSearch {
    /// Passes the values of a page to `take`, in order. Returns the page without its entries.
    pub(super) fn page<'a>(
        self,
        take: &'a mut TakeValue<'a>,
    ) -> BoxFuture<'a, Result<Page<()>, Error>> {
        Box::pin(self.read_page(take))
    }

    async fn read_page(self, take: &mut TakeValue<'_>) -> Result<Page<()>, Error> {
        let Self { index, window } = &self;
        let query = &window.query;
        let limit = window.limit();
        let (view, state, coverage) = if query.revision > 0 {
            let (view, state) = index.state(query.revision).await?;
            let coverage = match index.coverage(&view, &state).await? {
                Some(coverage) if !index.differed(&view, &state).await? => coverage,
                _ => index.scanned(&view, &window.terms).await?,
            };
            (view, state, coverage)
        } else {
            let (view, state, coverage) = index.covered(index.client.timeout).await?;
            if index.differs(&view, &state).await? {
                return Err(index.difference());
            }
            (view, state, coverage)
        };
        let keys = &index.keys;
        let mut candidates = CandidateMerge::new(keys, (&state, &coverage), window);
        let mut page = Page::at(view.revision);
        if window.is_first_page() {
            let wanted =
                coverage.values.into_iter().filter(|value| query.names.contains(&value.name));
            page.malformed.extend(wanted.filter_map(|value| value.terms.err()));
        }
        let mut last = None;
        let mut count = 0;
        while count < limit {
            let found = candidates.take(&view, READS_AT_ONCE.min(limit - count)).await?;
            if found.is_empty() {
                break;
            }
            let stored = found.iter().map(|position| keys.value(&position.name)).collect();
            for (stored, position) in view.map(stored, |kv| kv).await?.into_iter().zip(found) {
                // An entry may be outdated.
                let is_here =
                    |terms| window.position(&position.name, &terms).as_ref() == Some(&position);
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
            page.next = last.map(|last| window.after(&last).revision(view.revision));
        }
        Ok(page)
    }
}
