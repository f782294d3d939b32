//! Comparison of the members' data by hash.

use crate::{CommandRequest, ResponseHeader};

/// Requests a hash of the store's history; etcd's `HashKVRequest`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HashKvRequest {
    /// The last revision to include; 0 for the current one.
    #[prost(int64, tag = "1")]
    pub revision: i64,
}

/// Makes all members hash their stores at this log entry, so that the hashes can be compared. Only
/// the leader proposes it. Not in etcd, where the leader queries its peers.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct HashMarkRequest {}

impl CommandRequest for HashMarkRequest {}

/// Reports the hash of one member for a [`HashMarkRequest`]; not in etcd.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct HashReportRequest {
    /// The log index of the [`HashMarkRequest`].
    #[prost(uint64, tag = "1")]
    pub mark: u64,
    /// The member that computed the hash.
    #[prost(uint64, tag = "2")]
    pub member_id: u64,
    /// The compact revision at the time of hashing.
    #[prost(int64, tag = "3")]
    pub compact_revision: i64,
    /// The hash at the revision of the [`HashMarkRequest`].
    #[prost(uint32, tag = "4")]
    pub hash: u32,
}

impl CommandRequest for HashReportRequest {}

/// The response to a [`HashKvRequest`]; etcd's `HashKVResponse`. Members with equal `hash_revision`
/// and `compact_revision` must have equal hashes.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HashKvResponse {
    /// The response header.
    #[prost(message, required, tag = "1")]
    pub header: ResponseHeader,
    /// CRC-32C over the revisions after `compact_revision` up to and including `hash_revision`.
    #[prost(uint32, tag = "2")]
    pub hash: u32,
    /// The compact revision; -1 if the store was never compacted.
    #[prost(int64, tag = "3")]
    pub compact_revision: i64,
    /// The last revision included.
    #[prost(int64, tag = "4")]
    pub hash_revision: i64,
}

/// A hash of the store's history. If two stores have different hashes at the same revision and
/// compact revision, their data differs.
///
/// Of the changes up to the compact revision, only those still current at the hashed revision are
/// included. If no key exists at that revision, those current at the compact revision are included
/// instead, because these are what etcd's table then contains.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoreHash {
    /// CRC-32C over the table name `key` and, for each change in order, the row of etcd's table of
    /// that name: the revision as key and the marshalled `KeyValue` as value. A store
    /// whose current values differ from its history has another hash.
    pub hash: u32,
    /// The last revision included.
    pub revision: i64,
    /// The compact revision; -1 if the store was never compacted.
    pub compact_revision: i64,
}
