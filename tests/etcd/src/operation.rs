//! Operations for both stores, and their responses.

use quorate_kv_api::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, HashKvRequest,
    HashKvResponse, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest,
    LeaseKeepAliveResponse, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, PutRequest, PutResponse, RangeRequest,
    RangeResponse, TxnRequest, TxnResponse,
};

use crate::watch::{WatchCreateRequest, WatchLog};

/// The kinds of [`Operation`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    /// Sets a key.
    Put,
    /// Deletes keys.
    DeleteRange,
    /// Reads keys.
    Range,
    /// A transaction.
    Txn,
    /// A hash over the history.
    HashKv,
    /// Compacts old revisions.
    Compact,
    /// Grants a lease.
    LeaseGrant,
    /// Revokes a lease.
    LeaseRevoke,
    /// Renews a lease.
    LeaseKeepAlive,
    /// Returns the remaining time of a lease.
    LeaseTimeToLive,
    /// Lists the leases.
    Leases,
    /// Begins a watch.
    WatchStart,
    /// Ends a watch and compares the events that it received.
    WatchEnd,
}

/// An operation that both stores execute.
#[derive(Clone, PartialEq, Debug)]
pub enum Operation {
    /// Sets a key.
    Put(PutRequest),
    /// Deletes keys.
    DeleteRange(DeleteRangeRequest),
    /// Reads keys.
    Range(RangeRequest),
    /// A transaction.
    Txn(TxnRequest),
    /// A hash over the history.
    HashKv(HashKvRequest),
    /// Compacts old revisions.
    Compact(CompactionRequest),
    /// Grants a lease.
    LeaseGrant(LeaseGrantRequest),
    /// Revokes a lease.
    LeaseRevoke(LeaseRevokeRequest),
    /// Renews a lease.
    LeaseKeepAlive(LeaseKeepAliveRequest),
    /// Returns the remaining time of a lease.
    LeaseTimeToLive(LeaseTimeToLiveRequest),
    /// Lists the leases.
    Leases,
    /// Begins a watch with a number of its own.
    WatchStart {
        /// The number that [`Operation::WatchEnd`] refers to.
        number: u64,
        /// The request.
        request: WatchCreateRequest,
    },
    /// Ends a watch once it has received everything up to a revision.
    WatchEnd {
        /// The number of the watch.
        number: u64,
        /// A revision with an event for this watch: the last one to receive.
        revision: i64,
    },
}

impl Operation {
    /// Returns its kind.
    pub fn kind(&self) -> Kind {
        match self {
            Self::Put(_) => Kind::Put,
            Self::DeleteRange(_) => Kind::DeleteRange,
            Self::Range(_) => Kind::Range,
            Self::Txn(_) => Kind::Txn,
            Self::HashKv(_) => Kind::HashKv,
            Self::Compact(_) => Kind::Compact,
            Self::LeaseGrant(_) => Kind::LeaseGrant,
            Self::LeaseRevoke(_) => Kind::LeaseRevoke,
            Self::LeaseKeepAlive(_) => Kind::LeaseKeepAlive,
            Self::LeaseTimeToLive(_) => Kind::LeaseTimeToLive,
            Self::Leases => Kind::Leases,
            Self::WatchStart { .. } => Kind::WatchStart,
            Self::WatchEnd { .. } => Kind::WatchEnd,
        }
    }
}

/// The response of a store.
#[derive(Clone, PartialEq, Debug)]
pub enum OpResult {
    /// A gRPC error.
    Refused {
        /// The status code.
        code: i32,
        /// The text.
        message: String,
    },
    /// Response to a put.
    Put(PutResponse),
    /// Response to a deletion.
    DeleteRange(DeleteRangeResponse),
    /// Response to a range.
    Range(RangeResponse),
    /// Response to a transaction.
    Txn(TxnResponse),
    /// Response to a hash.
    HashKv(HashKvResponse),
    /// Response to a compaction.
    Compact(CompactionResponse),
    /// Response to a grant.
    LeaseGrant(LeaseGrantResponse),
    /// Response to a revocation.
    LeaseRevoke(LeaseRevokeResponse),
    /// Response to a renewal.
    LeaseKeepAlive(LeaseKeepAliveResponse),
    /// Response with the remaining time of a lease.
    LeaseTimeToLive(LeaseTimeToLiveResponse),
    /// Response with the list of leases.
    Leases(LeaseLeasesResponse),
    /// Events of a watch or, at its start, whether it could begin.
    Watched(WatchLog),
}

impl OpResult {
    /// Returns the store revision in the response, if there is one.
    pub fn revision(&self) -> Option<i64> {
        let header = match self {
            Self::Put(response) => response.header,
            Self::DeleteRange(response) => response.header,
            Self::Range(response) => response.header,
            Self::Txn(response) => response.header,
            Self::Compact(response) => response.header,
            Self::LeaseRevoke(response) => response.header,
            _ => return None,
        };
        Some(header.revision)
    }

    /// Returns whether it is an error, or the end of a watch.
    pub fn is_refused(&self) -> bool {
        matches!(
            self,
            Self::Refused { .. }
                | Self::Watched(WatchLog::Compacted { .. } | WatchLog::Canceled { .. })
        )
    }
}

/// A store that executes operations.
pub trait Responder {
    /// Executes one operation.
    ///
    /// # Errors
    ///
    /// Returns a description if the store did not respond, or not like a working store.
    fn respond(&mut self, operation: &Operation) -> Result<OpResult, String>;
}
