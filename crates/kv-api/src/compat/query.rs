//! The released form of the queries of a view. `quorate-mvcc` exports them.

use bytes::Bytes;

use crate::delivery::DeliveryState;
use crate::protocol::{Response, ViewQuery};
use crate::{DiffPage, DiffQuery, HistoryPage, HistoryQuery, KeySpan, Usage};

/// A read of the member's own state.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use the methods of `quorate::Client`")]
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
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use the methods of `quorate::Client`")]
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
        ViewQuery::from(self.clone()).name()
    }

    /// Returns the keys that the caller must be permitted to read, if any.
    pub fn span(&self) -> Option<KeySpan> {
        ViewQuery::from(self.clone()).span()
    }
}

impl From<NativeQuery> for ViewQuery {
    fn from(value: NativeQuery) -> Self {
        match value {
            NativeQuery::History(query) => Self::History(query),
            NativeQuery::Diff(query) => Self::Diff(query),
            NativeQuery::RevisionAt(time_us) => Self::RevisionAt(time_us),
            NativeQuery::Usage { prefix, with_nested } => Self::Usage { prefix, with_nested },
            NativeQuery::Delivery(key) => Self::Delivery(key),
        }
    }
}

impl From<ViewQuery> for NativeQuery {
    fn from(value: ViewQuery) -> Self {
        match value {
            ViewQuery::History(query) => Self::History(query),
            ViewQuery::Diff(query) => Self::Diff(query),
            ViewQuery::RevisionAt(time_us) => Self::RevisionAt(time_us),
            ViewQuery::Usage { prefix, with_nested } => Self::Usage { prefix, with_nested },
            ViewQuery::Delivery(key) => Self::Delivery(key),
        }
    }
}

impl From<NativeResponse> for Response {
    fn from(value: NativeResponse) -> Self {
        match value {
            NativeResponse::History(page) => Self::History(page),
            NativeResponse::Diff(page) => Self::Diff(page),
            NativeResponse::RevisionAt(revision) => Self::RevisionAt(revision),
            NativeResponse::Usage(all) => Self::Usage(all),
            NativeResponse::Delivery(state) => Self::Delivery(state),
        }
    }
}

/// Returns the response unchanged as the error if it is of another kind.
impl TryFrom<Response> for NativeResponse {
    type Error = Response;

    fn try_from(response: Response) -> Result<Self, Response> {
        match response {
            Response::History(page) => Ok(Self::History(page)),
            Response::Diff(page) => Ok(Self::Diff(page)),
            Response::RevisionAt(revision) => Ok(Self::RevisionAt(revision)),
            Response::Usage(all) => Ok(Self::Usage(all)),
            Response::Delivery(state) => Ok(Self::Delivery(state)),
            other => Err(other),
        }
    }
}
