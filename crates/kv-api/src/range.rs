//! Range requests.

use bytes::Bytes;

use crate::{KeySpan, KeyValue, ResponseHeader};

/// The sort order of a range response.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum SortOrder {
    /// Ascending by key. With another sort target, only the first `limit + 1` keys in key order are
    /// sorted, ascending by that target, as in etcd.
    None = 0,
    /// Smallest first.
    Ascend = 1,
    /// Largest first.
    Descend = 2,
}

/// The field by which a range response is sorted. Equal entries stay in key order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum SortTarget {
    /// The key, by bytes.
    Key = 0,
    /// The version.
    Version = 1,
    /// The create revision.
    Create = 2,
    /// The mod revision.
    Mod = 3,
    /// The value, by bytes.
    Value = 4,
}

/// Reads the keys of a range, at the current or an older revision.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RangeRequest {
    /// The first key; must not be empty.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The first key after the range; see [`prefix_end`](crate::prefix_end). If empty, only `key`
    /// is read; if a single zero byte, all keys from `key` on.
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// The largest number of keys to return; 0 or less for no limit.
    #[prost(int64, tag = "3")]
    pub limit: i64,
    /// The revision to read at; 0 or less for the current one. Within a transaction, a negative
    /// revision below the compact revision is refused as compacted.
    #[prost(int64, tag = "4")]
    pub revision: i64,
    /// A [`SortOrder`].
    #[prost(enumeration = "SortOrder", tag = "5")]
    pub sort_order: i32,
    /// A [`SortTarget`].
    #[prost(enumeration = "SortTarget", tag = "6")]
    pub sort_target: i32,
    /// Whether the contacted member may respond from its own, possibly stale, state.
    #[prost(bool, tag = "7")]
    pub serializable: bool,
    /// Whether to omit the values.
    #[prost(bool, tag = "8")]
    pub keys_only: bool,
    /// Whether to return only the count.
    #[prost(bool, tag = "9")]
    pub count_only: bool,
    /// Omits keys with a lower mod revision; 0 for no bound.
    #[prost(int64, tag = "10")]
    pub min_mod_revision: i64,
    /// Omits keys with a higher mod revision; 0 for no bound.
    #[prost(int64, tag = "11")]
    pub max_mod_revision: i64,
    /// Omits keys with a lower create revision; 0 for no bound.
    #[prost(int64, tag = "12")]
    pub min_create_revision: i64,
    /// Omits keys with a higher create revision; 0 for no bound.
    #[prost(int64, tag = "13")]
    pub max_create_revision: i64,
}

impl RangeRequest {
    /// Creates a request for the header of a response alone. It counts an empty range, so it needs
    /// no permission.
    #[doc(hidden)]
    pub fn header_only() -> Self {
        let key = Bytes::from_static(b"\x01");
        Self { range_end: key.clone(), count_only: true, ..Self::key(key) }
    }

    /// Returns whether the request is like [`Self::header_only`], with any key.
    #[doc(hidden)]
    pub fn is_header_only(&self) -> bool {
        self.count_only && self.key == self.range_end && self.span().is_empty()
    }

    /// Creates a request for one key.
    pub fn key(key: impl Into<Bytes>) -> Self {
        Self { key: key.into(), ..Self::default() }
    }

    /// Returns the requested keys.
    #[doc(hidden)]
    pub fn span(&self) -> KeySpan {
        KeySpan::new(&self.key, &self.range_end)
    }
}

/// The response to a [`RangeRequest`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct RangeResponse {
    /// The response header. Its revision is the store's current one, even for a read at an older
    /// revision.
    #[prost(message, required, tag = "1")]
    pub header: ResponseHeader,
    /// The keys in the requested order; empty with `count_only`.
    #[prost(message, repeated, tag = "2")]
    pub kvs: Vec<KeyValue>,
    /// Whether the limit excluded further keys.
    #[prost(bool, tag = "3")]
    pub more: bool,
    /// The number of keys in the range at that revision, ignoring the limit and the revision
    /// bounds.
    #[prost(int64, tag = "4")]
    pub count: i64,
}

/// A read of a range of keys.
#[derive(Clone, Debug, PartialEq)]
pub struct Read {
    /// The keys; they are read from the member's own state if the request is `serializable`.
    pub range: RangeRequest,
    /// The minimum revision of the member's own state, for a `serializable` range.
    pub at_least: Option<i64>,
    /// Whether a leader may respond under its leader lease, unless the range is `serializable`.
    pub by_clock: bool,
    /// Whether the keys beyond the limit are ignored. The count is then the number of returned
    /// keys.
    pub is_part: bool,
}

impl From<RangeRequest> for Read {
    fn from(range: RangeRequest) -> Self {
        Self { range, at_least: None, by_clock: false, is_part: false }
    }
}
