//! Pages of values.

use bytes::Bytes;
use quorate_kv_api::{RangeResponse, key_after, prefix_end};
use serde::de::DeserializeOwned;

use super::{Encoding, Entry, Typed};
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::keys::request::Range;

/// Selects a page of values, in the order of their names.
///
/// ```
/// use quorate::typed::PageQuery;
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let sizes = node.typed::<u64>("sizes/");
/// let mut next = Some(PageQuery::first(100));
/// while let Some(query) = next {
///     let page = sizes.page(query).wait()?;
///     println!("{:?}", page.entries);
///     next = page.next;
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use]
pub struct PageQuery {
    pub(super) limit: u32,
    pub(super) skips_malformed: bool,
    pub(super) after: Option<String>,
    pub(super) revision: i64,
}

/// Some values at one revision.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Page<T> {
    /// The values, sorted by name; those of a range first by their terms.
    pub entries: Vec<Entry<T>>,
    /// The revision that was read.
    pub revision: i64,
    /// The next page at the same revision; `None` after the last one.
    pub next: Option<PageQuery>,
    /// The values that were left out. A query of an index also names those whose terms are unknown.
    pub malformed: Vec<MalformedValue>,
}

/// A stored value that cannot be decoded.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize)]
#[non_exhaustive]
pub struct MalformedValue {
    /// Its name.
    pub name: String,
    /// The revision of its put.
    pub revision: i64,
    /// The error of the encoding.
    pub reason: String,
}

impl MalformedValue {
    pub(super) fn new(name: &[u8], revision: i64, reason: impl ToString) -> Self {
        Self {
            name: String::from_utf8_lossy(name).into_owned(),
            revision,
            reason: reason.to_string(),
        }
    }

    pub(super) fn into_error(self, prefix: &[u8]) -> Error {
        super::malformed(
            [prefix, self.name.as_bytes()].concat().into(),
            self.revision,
            self.reason.into(),
        )
    }
}

impl<T> Page<T> {
    /// Returns the text with which [`PageQuery::after`] continues in a later request; `None` after
    /// the last page.
    pub fn cursor(&self) -> Option<&str> {
        self.next.as_ref()?.after.as_deref()
    }

    pub(super) fn at(revision: i64) -> Self {
        Self { entries: Vec::new(), revision, next: None, malformed: Vec::new() }
    }

    /// Adds a value, or names it if that is allowed.
    pub(super) fn add(
        &mut self,
        read: Result<Entry<T>, Error>,
        prefix_size: usize,
        skips_malformed: bool,
    ) -> Result<(), Error> {
        match read {
            Err(Error::Malformed { key, revision, cause }) if skips_malformed => {
                self.malformed.push(MalformedValue::new(&key[prefix_size..], revision, cause))
            }
            other => self.entries.push(other?),
        }
        Ok(())
    }
}

impl PageQuery {
    /// Selects up to `limit` values at the newest revision; all with 0.
    pub fn first(limit: u32) -> Self {
        Self { limit, skips_malformed: false, after: None, revision: 0 }
    }

    /// Goes on past values that cannot be decoded, and names them in [`Page::malformed`].
    pub fn skip_malformed(self) -> Self {
        Self { skips_malformed: true, ..self }
    }

    /// Begins after a [`Page::cursor`]. Except for a range of terms, that is the name of a value.
    pub fn after(self, name: impl Into<String>) -> Self {
        Self { after: Some(name.into()), ..self }
    }

    /// Reads the values as they were at `revision`; 0 means the newest one.
    pub fn revision(self, revision: i64) -> Self {
        Self { revision, ..self }
    }

    /// Returns the range of the page among keys that consist of `prefix` and a name.
    pub(super) fn range(&self, prefix: &str) -> Range {
        let range = match &self.after {
            Some(name) => {
                let start: Bytes = key_after(format!("{prefix}{name}").as_bytes());
                Range::between(start, prefix_end(prefix.as_bytes()))
            }
            None => Range::prefix(prefix.to_owned()),
        };
        range.limit(self.limit.into()).revision(self.revision).without_count()
    }

    /// Returns the page for the response to that range, still without entries.
    pub(super) fn page<T>(self, prefix_size: usize, found: &RangeResponse) -> Page<T> {
        let revision = if self.revision > 0 { self.revision } else { found.header.revision };
        let last = found.kvs.last().filter(|_| found.more);
        let name = last.map(|last| String::from_utf8_lossy(&last.key[prefix_size..]));
        let next = name.map(|name| self.after(name).revision(revision));
        Page { next, ..Page::at(revision) }
    }
}

impl<T: DeserializeOwned + 'static, E: Encoding> Typed<T, E> {
    /// Reads a page of the values.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::typed::{PageQuery, Typed};
    /// # async fn example(stock: &Typed<u32>, cursor: &str) -> Result<(), Error> {
    /// // The cursor comes from the response to the previous request.
    /// let page = stock.page(PageQuery::first(50).after(cursor)).await?;
    /// println!("{:?}, continued after {:?}", page.entries, page.cursor());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::list`].
    pub fn page(&self, query: PageQuery) -> Pending<Page<T>> {
        let reader = self.reader();
        let skips_malformed = query.skips_malformed;
        super::decoding::decoded(
            self.client.range(query.range(&self.prefix)),
            move |found| query.clone().page(reader.prefix, found),
            move |page, kv| page.add(reader.read(kv), reader.prefix, skips_malformed),
        )
    }

    /// Reads a value as it was at `revision`.
    ///
    /// # Errors
    ///
    /// As [`Self::get`].
    pub fn get_at(&self, name: &str, revision: i64) -> Pending<Option<Entry<T>>> {
        self.read(Range::key(self.key(name)).revision(revision))
    }
}
