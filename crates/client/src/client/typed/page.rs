//! Pages of values.

use std::ops::{Bound, RangeBounds};

use bytes::Bytes;
use quorate_kv_api::{RangeResponse, key_after, prefix_end};
use serde::de::DeserializeOwned;

use super::{Encoding, Entry, Typed};
use crate::client::base::error::Error;
use crate::client::base::http_status::PAGE_SETTING;
use crate::client::base::malformed::{description, fault};
use crate::client::base::pending::Pending;
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::request::Range;
use crate::client::keys::span::{KeyOrder, ReadSpan};

/// Selects a page of values, in the order of their names or in the reverse one.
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
    /// 0 for all values.
    pub(super) limit: u32,
    /// Whether the application has asked for no value, which is refused.
    is_zero: bool,
    pub(super) skips_malformed: bool,
    pub(super) order: KeyOrder,
    /// The wanted names.
    pub(super) names: ReadSpan,
    /// The cursor after which it begins. A name that another writer has stored may be no text.
    pub(super) after: Option<Bytes>,
    /// The same as a text.
    cursor: Option<String>,
    pub(super) revision: i64,
}

/// Some values at one revision.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Page<T> {
    /// The values, sorted by name; those of a range first by their terms. With
    /// [`PageQuery::last`], the greatest comes first.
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
    /// The position and the expected type, without any part of the value.
    pub reason: String,
}

impl MalformedValue {
    pub(super) fn new(
        name: &[u8],
        revision: i64,
        cause: &(dyn std::error::Error + 'static),
    ) -> Self {
        Self {
            name: String::from_utf8_lossy(name).into_owned(),
            revision,
            reason: description(cause),
        }
    }

    pub(super) fn into_error(self, prefix: &[u8]) -> Error {
        super::malformed(
            [prefix, self.name.as_bytes()].concat().into(),
            self.revision,
            fault(self.reason),
        )
    }
}

impl<T> Page<T> {
    /// Returns the text with which [`PageQuery::after`] continues in a later request; `None` after
    /// the last page.
    pub fn cursor(&self) -> Option<&str> {
        self.next.as_ref()?.cursor.as_deref()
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
                self.malformed.push(MalformedValue::new(&key[prefix_size..], revision, &*cause))
            }
            other => self.entries.push(other?),
        }
        Ok(())
    }
}

impl PageQuery {
    /// Selects up to `limit` values at the newest revision. A query with 0 is refused.
    pub fn first(limit: u32) -> Self {
        Self { limit, is_zero: limit == 0, ..Self::all() }
    }

    /// Selects all values as one page. They must fit into memory.
    pub fn all() -> Self {
        Self {
            limit: 0,
            is_zero: false,
            skips_malformed: false,
            order: KeyOrder::Ascending,
            names: ReadSpan::ALL,
            after: None,
            cursor: None,
            revision: 0,
        }
    }

    /// Does what [`Self::first`] does from the end: the greatest name or term comes first, and
    /// further pages go on backwards.
    ///
    /// ```
    /// # use quorate::typed::PageQuery;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let totals = node.typed::<u32>("totals/");
    /// totals.put("2031-05-01", &40).wait()?;
    /// totals.put("2031-05-02", &55).wait()?;
    /// assert_eq!(totals.page(PageQuery::last(1)).wait()?.entries[0].value, 55);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn last(limit: u32) -> Self {
        Self { order: KeyOrder::Descending, ..Self::first(limit) }
    }

    /// Keeps the values whose names begin with `prefix`. Entries and cursors have the whole names.
    ///
    /// ```
    /// # use quorate::typed::PageQuery;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let seats = node.typed::<bool>("seats/");
    /// seats.put("event-7/12a", &true).wait()?;
    /// seats.put("event-8/12a", &true).wait()?;
    /// let page = seats.page(PageQuery::first(100).prefix("event-7/")).wait()?;
    /// assert_eq!((page.entries.len(), &*page.entries[0].name), (1, "event-7/12a"));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn prefix(self, prefix: impl AsRef<str>) -> Self {
        let prefix = Bytes::copy_from_slice(prefix.as_ref().as_bytes());
        // A text has no byte 0xff, so only the empty one has no end.
        let end = (!prefix.is_empty()).then(|| prefix_end(&prefix));
        Self { names: self.names.within(&ReadSpan { start: prefix, end }), ..self }
    }

    /// Keeps the values whose names are in a range, by their bytes. Beside [`Self::prefix`], both
    /// must hold.
    ///
    /// ```
    /// # use quorate::typed::PageQuery;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let totals = node.typed::<u32>("totals/");
    /// totals.put("2031-05-31", &40).wait()?;
    /// totals.put("2031-06-01", &55).wait()?;
    /// let may = PageQuery::first(31).names("2031-05-01"..="2031-05-31");
    /// assert_eq!(totals.page(may).wait()?.entries.len(), 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn names<'a>(self, names: impl RangeBounds<&'a str>) -> Self {
        self.between(names.start_bound().cloned(), names.end_bound().cloned())
    }

    fn between(self, start: Bound<&str>, end: Bound<&str>) -> Self {
        let start = match start {
            Bound::Included(name) => Bytes::copy_from_slice(name.as_bytes()),
            Bound::Excluded(name) => key_after(name.as_bytes()),
            Bound::Unbounded => Bytes::new(),
        };
        let end = match end {
            Bound::Included(name) => Some(key_after(name.as_bytes())),
            Bound::Excluded(name) => Some(Bytes::copy_from_slice(name.as_bytes())),
            Bound::Unbounded => None,
        };
        Self { names: self.names.within(&ReadSpan { start, end }), ..self }
    }

    /// Goes on past values that cannot be decoded, and names them in [`Page::malformed`].
    pub fn skip_malformed(self) -> Self {
        Self { skips_malformed: true, ..self }
    }

    /// Begins after a [`Page::cursor`], in the direction of the query. Except for a range of terms,
    /// that is the name of a value.
    pub fn after(self, name: impl Into<String>) -> Self {
        self.after_name(name.into().as_bytes())
    }

    /// Reads the values as they were at `revision`; 0 means the newest one.
    pub fn revision(self, revision: i64) -> Self {
        Self { revision, ..self }
    }

    pub(super) fn check(&self) -> Result<(), Error> {
        if self.is_zero {
            let reason = "it is 0; to read all values, use `PageQuery::all()`";
            return Err(RecipeError::invalid(PAGE_SETTING, reason));
        }
        Ok(())
    }

    /// Returns the keys that may be in the page, among those that consist of `prefix` and a name.
    pub(super) fn keys(&self, prefix: &str) -> ReadSpan {
        let names = match &self.after {
            Some(name) => self.names.beyond(name, self.order),
            None => self.names.clone(),
        };
        names.below(prefix.as_bytes())
    }

    /// Returns the query that goes on after a name.
    pub(super) fn after_name(self, name: &[u8]) -> Self {
        let cursor = Some(String::from_utf8_lossy(name).into_owned());
        Self { cursor, after: Some(Bytes::copy_from_slice(name)), ..self }
    }

    /// Returns the page for the response to the range of its keys, still without entries.
    fn page<T>(self, prefix_size: usize, found: &RangeResponse) -> Page<T> {
        let revision = if self.revision > 0 { self.revision } else { found.header.revision };
        let last = found.kvs.last().filter(|_| found.more);
        let next = last.map(|last| self.after_name(&last.key[prefix_size..]).revision(revision));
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
    /// [`RecipeError::InvalidSetting`] for a page of 0 values, and the errors of [`Self::list`].
    pub fn page(&self, query: PageQuery) -> Pending<Page<T>> {
        if let Err(error) = query.check() {
            return Pending::ready(Err(error));
        }
        let reader = self.reader();
        let skips_malformed = query.skips_malformed;
        let range = query.keys(&self.prefix).range(query.order).limit_or_all(query.limit as usize);
        super::decoding::decoded(
            self.client.range(range.revision(query.revision)),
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
