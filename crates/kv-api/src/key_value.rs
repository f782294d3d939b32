//! Keys with their values, and the header of every response.

use bytes::Bytes;

/// One key with its value at some revision; etcd's `mvccpb.KeyValue`.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct KeyValue {
    /// The key; never empty in a response.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The store revision at which the key was last created.
    #[prost(int64, tag = "2")]
    pub create_revision: i64,
    /// The store revision of the last put.
    #[prost(int64, tag = "3")]
    pub mod_revision: i64,
    /// The number of puts since the key was created; the first put makes 1.
    #[prost(int64, tag = "4")]
    pub version: i64,
    /// The value; may be empty.
    #[prost(bytes = "bytes", tag = "5")]
    pub value: Bytes,
    /// The lease the key is attached to; 0 for none.
    #[prost(int64, tag = "6")]
    pub lease: i64,
}

/// The member that responded and its revision; etcd's `ResponseHeader`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct ResponseHeader {
    /// The cluster id; 0 in responses of the state machine.
    #[prost(uint64, tag = "1")]
    pub cluster_id: u64,
    /// The member that responded; 0 in responses of the state machine.
    #[prost(uint64, tag = "2")]
    pub member_id: u64,
    /// The store revision at the time of the response.
    #[prost(int64, tag = "3")]
    pub revision: i64,
    /// The Raft term; 0 in responses of the state machine.
    #[prost(uint64, tag = "4")]
    pub raft_term: u64,
}

impl ResponseHeader {
    /// Creates a header with only the revision set.
    #[doc(hidden)]
    pub fn at(revision: i64) -> Self {
        Self { revision, ..Self::default() }
    }
}
