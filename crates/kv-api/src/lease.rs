//! Leases: attached keys are deleted when the lease is no longer renewed.
//!
//! Field names follow Rust's conventions. Messages and field numbers are etcd's, except for
//! [`LeaseExpireRequest`] and the additional fields of [`LeaseCheckpoint`] and
//! [`LeaseCheckpointRequest`], which are never sent to clients.

use bytes::Bytes;
use quorate_types::since;

use crate::{CommandRequest, KvError, Limits, ResponseHeader};

/// Creates a lease; etcd's `LeaseGrantRequest`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeaseGrantRequest {
    /// The time to live without renewal, in seconds.
    #[prost(int64, tag = "1")]
    pub ttl: i64,
    /// The id, which may be negative; 0 lets the store choose a positive one.
    #[prost(int64, tag = "2")]
    pub id: i64,
}

impl CommandRequest for LeaseGrantRequest {
    fn check(&self, _limits: &Limits) -> Result<(), KvError> {
        let ttl = self.ttl;
        let limit = Limits::LEASE_TTL_MAX;
        if ttl > limit { Err(KvError::LeaseTtlTooLarge { ttl, limit }) } else { Ok(()) }
    }

    fn space_cost(&self) -> u64 {
        LEASE_COST
    }
}

/// The response to a [`LeaseGrantRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaseGrantResponse {
    /// The response header.
    #[prost(message, required, tag = "1")]
    pub header: ResponseHeader,
    /// The lease.
    #[prost(int64, tag = "2")]
    pub id: i64,
    /// The granted time to live, in seconds; may be longer than requested.
    #[prost(int64, tag = "3")]
    pub ttl: i64,
    /// Never set, as in etcd.
    #[prost(string, tag = "4")]
    pub error: String,
}

/// Revokes a lease and deletes its keys; etcd's `LeaseRevokeRequest`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeaseRevokeRequest {
    /// The lease.
    #[prost(int64, tag = "1")]
    pub id: i64,
}

impl CommandRequest for LeaseRevokeRequest {}

/// The response to a `LeaseRevokeRequest`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeaseRevokeResponse {
    /// The response header.
    #[prost(message, required, tag = "1")]
    pub header: ResponseHeader,
}

/// Renews a lease; etcd's `LeaseKeepAliveRequest`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeaseKeepAliveRequest {
    /// The lease.
    #[prost(int64, tag = "1")]
    pub id: i64,
}

impl CommandRequest for LeaseKeepAliveRequest {}

/// The response to a `LeaseKeepAliveRequest`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeaseKeepAliveResponse {
    /// The response header.
    #[prost(message, required, tag = "1")]
    pub header: ResponseHeader,
    /// The lease.
    #[prost(int64, tag = "2")]
    pub id: i64,
    /// The renewed time to live, in seconds; 0 if the lease does not exist.
    #[prost(int64, tag = "3")]
    pub ttl: i64,
}

/// Requests the remaining time to live of a lease; etcd's `LeaseTimeToLiveRequest`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeaseTimeToLiveRequest {
    /// The lease.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// Whether to list the keys attached to it.
    #[prost(bool, tag = "2")]
    pub keys: bool,
}

/// The response to a `LeaseTimeToLiveRequest`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaseTimeToLiveResponse {
    /// The response header.
    #[prost(message, required, tag = "1")]
    pub header: ResponseHeader,
    /// The lease.
    #[prost(int64, tag = "2")]
    pub id: i64,
    /// The remaining time in seconds, rounded down; 0 if the lease is about to expire; -1 if it
    /// does not exist.
    #[prost(int64, tag = "3")]
    pub ttl: i64,
    /// The granted time to live, in seconds; 0 if the lease does not exist.
    #[prost(int64, tag = "4")]
    pub granted_ttl: i64,
    /// The attached keys in ascending order, if requested.
    #[prost(bytes = "bytes", repeated, tag = "5")]
    pub keys: Vec<Bytes>,
}

/// A lease in a list; etcd's `LeaseStatus`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeaseStatus {
    /// The lease.
    #[prost(int64, tag = "1")]
    pub id: i64,
}

/// All leases; etcd's `LeaseLeasesResponse`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaseLeasesResponse {
    /// The response header.
    #[prost(message, required, tag = "1")]
    pub header: ResponseHeader,
    /// The leases, sorted by expiry, the earliest first.
    #[prost(message, repeated, tag = "2")]
    pub leases: Vec<LeaseStatus>,
}

/// The remaining time to live of a lease, kept for a restart of all members; etcd's
/// `LeaseCheckpoint`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeaseCheckpoint {
    /// The lease.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// The remaining time in seconds. A negative number has it in milliseconds, from cluster
    /// version 7 on.
    #[prost(int64, tag = "2")]
    pub remaining_ttl: i64,
    /// The log index of the last grant or renewal when the time was measured. The checkpoint is
    /// ignored if the lease has been renewed since. Not in etcd.
    #[prost(uint64, tag = "100")]
    pub renewed_at: u64,
}

/// Records remaining times to live; etcd's `LeaseCheckpointRequest`. Only the leader proposes it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaseCheckpointRequest {
    /// At most one checkpoint for each lease.
    #[prost(message, repeated, tag = "1")]
    pub checkpoints: Vec<LeaseCheckpoint>,
    /// Whether the checkpoints are for nodes of the v2 store. The id of such a checkpoint is the
    /// index of the change that set the time to live. Not in etcd.
    #[prost(bool, tag = "100")]
    pub of_nodes: bool,
}

impl CommandRequest for LeaseCheckpointRequest {
    fn since(&self) -> u32 {
        if self.checkpoints.iter().any(|it| it.remaining_ttl < 0) {
            return since::CHECKPOINT_MILLISECONDS;
        }
        if self.of_nodes { since::V2_STORE } else { 0 }
    }
}

/// Deletes an expired lease and its keys. Only the leader proposes it. Not in etcd, which sends an
/// ordinary revocation.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeaseExpireRequest {
    /// The lease.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// The log index of the last grant or renewal when the lease was found expired. If it has been
    /// renewed since, the request does nothing.
    #[prost(uint64, tag = "2")]
    pub renewed_at: u64,
    /// Whether a node of the v2 store expires. `id` is then the index of the change that set its
    /// time to live.
    #[prost(bool, tag = "3")]
    pub of_node: bool,
}

impl CommandRequest for LeaseExpireRequest {
    fn since(&self) -> u32 {
        if self.of_node { since::V2_STORE } else { 0 }
    }
}

/// The bytes counted for a lease against the space quota.
const LEASE_COST: u64 = 64;
