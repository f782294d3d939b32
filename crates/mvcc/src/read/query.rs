//! Native queries: reads that etcd does not have. Each reads a bounded page from one view.

use bytes::Bytes;
use quorate_kv_api::{KeySpan, Usage, prefix_end};

use crate::history::changes::{self, HistoryPage, HistoryQuery};
use crate::history::differences::{self, DiffPage, DiffQuery};
use crate::history::holds::{DeliveryState, Hold};
use crate::history::{check_readable, timeline};
use crate::keys::source::ViewSource;
use crate::tables::meta::Head;
use crate::usage::accounts::{read_usage, usage_of};
use crate::{Reader, RequestError, StoreError};

/// A read of the member's own state.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum NativeQuery {
    /// A page of changes.
    History(HistoryQuery),
    /// A page of differences.
    Diff(DiffQuery),
    /// The revision of the last time mark up to a time, in microseconds since 1970.
    RevisionAt(u64),
    /// The usage of a prefix with limits.
    Usage {
        /// The prefix.
        prefix: Bytes,
        /// Whether longer prefixes that start with it are included.
        with_nested: bool,
    },
    /// The state of the delivery that has this key.
    Delivery(Bytes),
}

/// The response to a [`NativeQuery`] of the same name.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum NativeResponse {
    /// A page of changes.
    History(HistoryPage),
    /// A page of differences.
    Diff(DiffPage),
    /// A revision.
    RevisionAt(i64),
    /// The prefixes in order.
    Usage(Vec<Usage>),
    /// `None` if the delivery does not exist.
    Delivery(Option<DeliveryState>),
}

impl NativeQuery {
    /// Returns the name for the audit: `History`, `Diff`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::History(_) => "History",
            Self::Diff(_) => "Diff",
            Self::RevisionAt(_) => "RevisionAt",
            Self::Usage { .. } => "Usage",
            Self::Delivery(_) => "Delivery",
        }
    }

    /// Returns the keys that the caller must be permitted to read, if any.
    pub fn span(&self) -> Option<KeySpan> {
        match self {
            Self::History(HistoryQuery { span, .. }) | Self::Diff(DiffQuery { span, .. }) => {
                Some(span.clone())
            }
            Self::RevisionAt(_) => None,
            Self::Delivery(key) => Some(KeySpan::Key(key.clone())),
            Self::Usage { prefix, .. } if prefix.is_empty() => Some(KeySpan::From("\0".into())),
            Self::Usage { prefix, .. } => Some(KeySpan::new(prefix, &prefix_end(prefix))),
        }
    }
}

/// One consistent view of the store, for native queries.
pub struct QueryView {
    source: ViewSource,
    head: Head,
    records_max: usize,
}

impl Reader {
    /// Returns a view of the current state. The engine keeps it until the view is dropped.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn query_view(&self) -> Result<QueryView, StoreError> {
        let (source, head) = self.picture()?;
        Ok(QueryView { source, head, records_max: self.limits.watch_records_max })
    }
}

impl QueryView {
    /// Answers a query. It does not check permissions; see [`Reader::authorized`].
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] if a revision is compacted or in the future, or if a time is
    /// unknown; [`RequestError::Failed`].
    pub fn query(&self, query: &NativeQuery) -> Result<NativeResponse, RequestError> {
        let Self { source, head, records_max } = self;
        let view = &*source.view;
        Ok(match query {
            NativeQuery::History(query) => {
                NativeResponse::History(changes::read_page(source, head, query, *records_max)?)
            }
            NativeQuery::Diff(query) => {
                check_readable(head, query.from)?;
                check_readable(head, query.to)?;
                // Three scans share the work, and each difference needs further lookups.
                let has_hold = |key: &[u8]| Ok(Hold::read(view, key)?.is_some());
                let page = differences::read_page(source, &has_hold, query, records_max / 10)?;
                NativeResponse::Diff(page)
            }
            NativeQuery::Delivery(key) => {
                NativeResponse::Delivery(DeliveryState::read(source, head, key)?)
            }
            NativeQuery::RevisionAt(time_us) => {
                NativeResponse::RevisionAt(timeline::revision_at(view, head, *time_us)?)
            }
            NativeQuery::Usage { prefix, with_nested: true } => {
                NativeResponse::Usage(read_usage(view, prefix)?)
            }
            NativeQuery::Usage { prefix, with_nested: false } => {
                NativeResponse::Usage(usage_of(view, prefix)?.into_iter().collect())
            }
        })
    }
}
