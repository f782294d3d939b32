//! Queries of the history, and the pages that response them.

use bytes::Bytes;

use crate::{Change, Difference, KeySpan};

/// Selects a page of changes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HistoryQuery {
    /// The keys.
    pub span: KeySpan,
    /// Only changes after this revision; `None` for all that are not compacted.
    pub after: Option<i64>,
    /// The last revision to include.
    pub last: i64,
    /// Whether the order is descending.
    pub newest_first: bool,
    /// Where the previous page has ended; `None` for the first page.
    pub from: Option<HistoryCursor>,
}

/// The place at which a read of the history continues.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HistoryCursor {
    /// The revision of the next change to examine.
    pub revision: i64,
    /// Its number among all changes of that revision.
    pub event: i64,
    /// Whether the keys have too many versions to list their revisions first.
    pub has_many_versions: bool,
    /// Whether so many changes were those of the keys that such a list would save little.
    pub is_dense: bool,
}

/// Some changes. It may be empty although more follow.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HistoryPage {
    /// The changes, in the requested order.
    pub changes: Vec<Change>,
    /// The start of the next page; `None` after the last one.
    pub next: Option<HistoryCursor>,
}

/// Selects a page of differences.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DiffQuery {
    /// The keys.
    pub span: KeySpan,
    /// The revision of [`Difference::before`].
    pub from: i64,
    /// The revision of [`Difference::after`]. It may be the earlier one.
    pub to: i64,
}

impl DiffQuery {
    /// Returns the query for the keys from `next` on.
    #[must_use]
    pub fn continued(&self, next: Bytes) -> Self {
        let span = match &self.span {
            KeySpan::Key(key) => {
                KeySpan::Range { start: next, end: [key, &[0][..]].concat().into() }
            }
            KeySpan::Range { end, .. } => KeySpan::Range { start: next, end: end.clone() },
            KeySpan::From(_) => KeySpan::From(next),
        };
        Self { span, ..*self }
    }
}

/// Some differences. It may be empty although more follow.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DiffPage {
    /// The differences, in key order.
    pub differences: Vec<Difference>,
    /// The first key of the next page; `None` after the last one.
    pub next: Option<Bytes>,
}
