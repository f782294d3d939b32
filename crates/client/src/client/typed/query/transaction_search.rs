//! The reads of a query within a transaction, whatever the type of its values.
//!
//! It reads the values that lack their entries, and then the entries in the order of the result,
//! until the page is full up to the last entry that it has read. So no value beyond that can be in
//! the page, and the commit compares no entry beyond it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures_util::future::{BoxFuture, try_join_all};
use quorate_kv_api::KeyValue;

use super::span::ResultPosition;
use super::window::{EntryLayout, ResultWindow};
use crate::client::base::error::Error;
use crate::client::base::malformed::malformed;
use crate::client::keys::span::ReadSpan;
use crate::client::transactions::transact::AsyncTransaction;
use crate::client::typed::PageQuery;
use crate::client::typed::index::OpenIndex;
use crate::client::typed::index::view::READS_AT_ONCE;

/// The stored values of a page.
pub(super) struct StoredPage {
    pub(super) values: Vec<KeyValue>,
    /// The errors of those whose terms are unknown.
    pub(super) errors: Vec<Error>,
    pub(super) next: Option<PageQuery>,
}

/// Reads a page of a collection by its names.
pub(super) fn page_of_names<'a>(
    tx: &'a AsyncTransaction,
    prefix: &'a str,
    query: PageQuery,
) -> BoxFuture<'a, Result<StoredPage, Error>> {
    Box::pin(async move {
        let limit = query.limit as usize;
        let found = tx.read_page(query.keys(prefix), query.order, limit).await?;
        let last = found.last().filter(|_| found.len() == limit);
        let next = last.map(|(key, _)| query.after_name(&key[prefix.len()..]));
        let values = found.into_iter().map(|(key, value)| tx.as_read(key, value)).collect();
        Ok(StoredPage { values, errors: Vec::new(), next })
    })
}

/// Reads a page of an index.
pub(super) fn page_of_terms(
    tx: &AsyncTransaction,
    index: OpenIndex,
    window: ResultWindow,
) -> BoxFuture<'_, Result<StoredPage, Error>> {
    let search = TxnSearch {
        tx,
        index,
        window,
        names: BTreeSet::new(),
        found: BTreeMap::new(),
        errors: Vec::new(),
    };
    Box::pin(search.run())
}

struct TxnSearch<'a> {
    tx: &'a AsyncTransaction,
    index: OpenIndex,
    window: ResultWindow,
    /// The names of all values that were read.
    names: BTreeSet<Bytes>,
    /// Those that are in this page or a later one.
    found: BTreeMap<ResultPosition, KeyValue>,
    errors: Vec<Error>,
}

impl TxnSearch<'_> {
    async fn run(mut self) -> Result<StoredPage, Error> {
        let unlisted = self.index.unlisted_candidates(self.tx, &self.window.terms).await?;
        self.read_values(unlisted).await?;
        // The first page has named them. Without `skip_malformed`, each page must fail.
        if self.window.query.skips_malformed && !self.window.is_first_page() {
            self.errors.clear();
        }
        self.read_entries().await?;
        let mut found = self.window.order().arrange(Vec::from_iter(self.found));
        found.truncate(self.window.limit());
        let last = found.get(self.window.limit() - 1);
        let next = last.map(|(position, _)| self.window.after(position));
        let values = Vec::from_iter(found.into_iter().map(|(_, value)| value));
        self.tx.with_draft(|draft| draft.shown.extend(values.iter().map(|kv| kv.key.clone())));
        Ok(StoredPage { values, errors: self.errors, next })
    }

    async fn read_entries(&mut self) -> Result<(), Error> {
        let order = self.window.order();
        let limit = self.window.limit();
        let layout = EntryLayout::of_entries(&self.index.keys);
        let mut keys = self.window.keys(&layout);
        let mut count = self.window.query.limit as usize;
        let mut wanted_count = 0;
        loop {
            let entries = self.tx.read_page(keys.clone(), order, count).await?;
            self.read_values(entries.iter().map(|(_, name)| name.clone()).collect()).await?;
            let Some((key, name)) = entries.last().filter(|_| entries.len() == count) else {
                return Ok(());
            };
            let mut settled = 0;
            if let Some(last) = layout.position(key, name.clone()) {
                settled = self.found.keys().filter(|at| order.compare(*at, &last).is_le()).count();
            }
            if settled >= limit {
                return Ok(());
            }
            // Some entries were outdated. The more of those, the longer a read.
            wanted_count += entries.iter().filter(|(_, name)| self.is_wanted(name)).count();
            keys = keys.beyond(key, order);
            let missing = limit - settled + wanted_count.saturating_sub(limit);
            count = self.count_to_reach(&keys, missing).await?;
        }
    }

    fn is_wanted(&self, name: &[u8]) -> bool {
        self.window.query.names.contains(name)
    }

    /// Returns how many of the first stored entries it takes to get some with wanted names. The
    /// commit compares nothing for this, so it may look beyond them.
    async fn count_to_reach(&self, keys: &ReadSpan, missing: usize) -> Result<usize, Error> {
        if self.window.query.names == ReadSpan::ALL {
            return Ok(missing);
        }
        let mut count = missing;
        loop {
            count = count.saturating_mul(4);
            let range = keys.range(self.window.order());
            let entries = self.tx.fetch(range.limit_or_all(count)).await?;
            let mut wanted = (1..).zip(&entries).filter(|(_, entry)| self.is_wanted(&entry.value));
            match wanted.nth(missing - 1) {
                Some((number, _)) => return Ok(number),
                None if entries.len() < count => return Ok(count),
                None => {}
            }
        }
    }

    /// Reads the wanted values among some, unless they were read before.
    async fn read_values(&mut self, mut names: BTreeSet<Bytes>) -> Result<(), Error> {
        names.retain(|name| {
            self.window.query.names.contains(name) && self.names.insert(name.clone())
        });
        for names in Vec::from_iter(names).chunks(READS_AT_ONCE) {
            let keys = Vec::from_iter(names.iter().map(|name| self.index.keys.value(name)));
            let reads = Vec::from_iter(keys.iter().map(|key| self.tx.read_uncounted(key.clone())));
            let values = try_join_all(reads).await?;
            for ((name, key), value) in names.iter().zip(keys).zip(values) {
                let Some(value) = value else { continue };
                self.note_value(name, self.tx.as_read(key, value));
            }
        }
        Ok(())
    }

    fn note_value(&mut self, name: &Bytes, stored: KeyValue) {
        match (self.index.terms)(&stored.value) {
            Ok(terms) => {
                if let Some(position) = self.window.position(name, &terms) {
                    self.found.insert(position, stored);
                }
            }
            Err(cause) => {
                let error = malformed(stored.key, stored.mod_revision, cause);
                self.index.client.note_bad_value(&error);
                self.errors.push(error);
            }
        }
    }
}
