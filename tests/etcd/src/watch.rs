//! The messages of etcd's watch service, and the parts of a watch that are compared.

use bytes::Bytes;
use quorate_kv_api::{Event, ResponseHeader};

/// Begins a watch; etcd's `WatchCreateRequest`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct WatchCreateRequest {
    /// The first key; empty means the smallest.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The same as in a range.
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// The first revision to receive; 0 means the next one.
    #[prost(int64, tag = "3")]
    pub start_revision: i64,
    /// Whether to send the current revision from time to time.
    #[prost(bool, tag = "4")]
    pub progress_notify: bool,
    /// Kinds of events to omit: [`WITHOUT_PUTS`], [`WITHOUT_DELETES`].
    #[prost(int32, repeated, tag = "5")]
    pub filters: Vec<i32>,
    /// Whether events contain the previous value of the key.
    #[prost(bool, tag = "6")]
    pub prev_kv: bool,
    /// The id within the stream; 0 lets the server choose.
    #[prost(int64, tag = "7")]
    pub watch_id: i64,
    /// Whether large revisions may be split.
    #[prost(bool, tag = "8")]
    pub fragment: bool,
}

/// The filter that omits puts.
pub const WITHOUT_PUTS: i32 = 0;

/// The filter that omits deletions.
pub const WITHOUT_DELETES: i32 = 1;

/// Ends a watch; etcd's `WatchCancelRequest`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct WatchCancelRequest {
    /// The watch.
    #[prost(int64, tag = "1")]
    pub watch_id: i64,
}

/// Message of a client on a watch stream; etcd's `WatchRequest`. Exactly one field is set.
#[derive(Clone, PartialEq, prost::Message)]
pub struct WatchRequest {
    /// Begins a watch.
    #[prost(message, optional, tag = "1")]
    pub create_request: Option<WatchCreateRequest>,
    /// Ends a watch.
    #[prost(message, optional, tag = "2")]
    pub cancel_request: Option<WatchCancelRequest>,
}

/// Message of a server on a watch stream; etcd's `WatchResponse`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct WatchResponse {
    /// The same as in every response.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The watch.
    #[prost(int64, tag = "2")]
    pub watch_id: i64,
    /// Whether this is the response to a request that begins a watch.
    #[prost(bool, tag = "3")]
    pub created: bool,
    /// Whether the watch has ended.
    #[prost(bool, tag = "4")]
    pub canceled: bool,
    /// The compact revision, if the watch has ended because older revisions were requested.
    #[prost(int64, tag = "5")]
    pub compact_revision: i64,
    /// Why the watch has ended.
    #[prost(string, tag = "6")]
    pub cancel_reason: String,
    /// Whether more events of the same revision follow.
    #[prost(bool, tag = "7")]
    pub fragment: bool,
    /// The events.
    #[prost(message, repeated, tag = "11")]
    pub events: Vec<Event>,
}

/// The parts of a watch that are compared. The distribution of events over responses depends on
/// timing, so it is not included.
#[derive(Clone, PartialEq, Debug)]
pub enum WatchLog {
    /// It began.
    Began,
    /// It has ended, or could not begin, because revisions before this one were requested.
    Compacted {
        /// The compact revision.
        compact_revision: i64,
    },
    /// It has ended, or could not begin, for another reason.
    Canceled {
        /// Text of the reason.
        reason: String,
    },
    /// All events up to the requested revision, in order.
    Events(Vec<Event>),
}

/// Returns the end of a watch from its last response.
pub fn over(response: &WatchResponse) -> WatchLog {
    match response.compact_revision {
        0 => WatchLog::Canceled { reason: response.cancel_reason.clone() },
        compact_revision => WatchLog::Compacted { compact_revision },
    }
}
