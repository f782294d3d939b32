//! The fields that this program needs of some messages of etcd's API.

use bytes::Bytes;
use prost::Message;
use quorate_kv_api::Event;

/// `AuthenticateRequest`.
#[derive(Message)]
pub(crate) struct Login {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(string, tag = "2")]
    pub(crate) password: String,
}

/// `AuthenticateResponse`.
#[derive(Message)]
pub(crate) struct Token {
    #[prost(string, tag = "2")]
    pub(crate) token: String,
}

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
pub(crate) struct Names {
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

/// `WatchRequest`.
#[derive(Message)]
pub(crate) struct WatchRequest {
    #[prost(message, required, tag = "1")]
    create: WatchCreate,
}

#[derive(Message)]
struct WatchCreate {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    range_end: Vec<u8>,
    #[prost(int64, tag = "3")]
    start_revision: i64,
    #[prost(bool, tag = "8")]
    fragment: bool,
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

impl WatchRequest {
    /// Creates a watch of all keys.
    pub(crate) fn all_from(start_revision: i64) -> Self {
        let create =
            WatchCreate { key: vec![0], range_end: vec![0], start_revision, fragment: true };
        Self { create }
    }
}
