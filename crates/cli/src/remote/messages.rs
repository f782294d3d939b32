//! The fields that this program needs of some messages of etcd's API.

use bytes::Bytes;
use prost::Message;
use quorate_kv_api::Event;

/// `AuthStatusResponse`.
#[derive(Message)]
pub(crate) struct AuthStatus {
    #[prost(bool, tag = "2")]
    pub(crate) is_enabled: bool,
    #[prost(uint64, tag = "3")]
    pub(crate) revision: u64,
}

/// `AuthUserListResponse` and `AuthRoleListResponse`.
#[derive(Message)]
pub(crate) struct NameList {
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(crate) names: Vec<Bytes>,
}

/// `SnapshotResponse`.
#[derive(Message)]
pub(crate) struct SnapshotPart {
    #[prost(uint64, tag = "2")]
    pub(crate) remaining_bytes: u64,
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) blob: Bytes,
}

/// `WatchResponse`.
#[derive(Message)]
pub(crate) struct WatchResponse {
    #[prost(bool, tag = "4")]
    pub(crate) is_canceled: bool,
    #[prost(int64, tag = "5")]
    pub(crate) compact_revision: i64,
    #[prost(string, tag = "6")]
    pub(crate) cancel_reason: String,
    /// Whether the next response may continue the revision of the last event.
    #[prost(bool, tag = "7")]
    pub(crate) is_fragment: bool,
    #[prost(message, repeated, tag = "11")]
    pub(crate) events: Vec<Event>,
}
