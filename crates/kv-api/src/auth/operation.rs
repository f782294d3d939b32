//! What a caller wants to do, as permissions see it.

use crate::{
    Api, AuthQuery, Command, KeySpan, LeaseTimeToLiveRequest, Query, RangeRequest, TxnRequest,
    V2Read, V2Wait, ViewQuery,
};

/// Something that a caller wants to do.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Operation<'a> {
    /// Applies a command.
    Apply(&'a Command),
    /// Reads history or usage.
    View(&'a ViewQuery),
    /// Reads keys.
    Range(&'a RangeRequest),
    /// Runs a read-only transaction.
    Txn(&'a TxnRequest),
    /// Receives the events of keys.
    Watch(&'a KeySpan),
    /// Reads a lease.
    TimeToLive(&'a LeaseTimeToLiveRequest),
    /// Lists all leases.
    Leases,
    /// Reads or watches a node of the v2 store.
    Nodes {
        /// The path of the node.
        path: &'a str,
        /// Whether the nodes below it are included.
        recursive: bool,
    },
    /// Reads members, alarms or the status.
    Inspect,
    /// Hashes, copies or reorganizes the whole store, or moves the leadership.
    Administer,
    /// Changes the users and roles of an API.
    Manage(Api),
    /// Reads users and roles.
    Query(&'a AuthQuery),
}

impl<'a> Operation<'a> {
    /// Returns what the caller of a query must be permitted to do.
    pub fn of(query: &'a Query) -> Self {
        match query {
            Query::Range(read) => Self::Range(&read.range),
            Query::ReadTxn(txn) => Self::Txn(txn),
            Query::LeaseTimeToLive(request) => Self::TimeToLive(request),
            Query::Leases => Self::Leases,
            Query::Alarms | Query::Members | Query::HealthReport | Query::TimeOfDay => {
                Self::Inspect
            }
            Query::Hash(_) | Query::GarbageCollection(_) | Query::Gateway(_) => Self::Administer,
            Query::Watch(query) | Query::WatchNow(query) => Self::Watch(&query.span),
            Query::V2(V2Read { path, recursive, .. })
            | Query::V2Wait(V2Wait { path, recursive, .. }) => {
                Self::Nodes { path, recursive: *recursive }
            }
            Query::Auth(query) => Self::Query(query),
            Query::View(query) => Self::View(query),
            Query::Known(query) => Self::of(query),
        }
    }
}

impl Operation<'_> {
    /// Returns the name for the audit: `Put`, `Range`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Apply(command) => command.name(),
            Self::Range(_) => "Range",
            Self::Txn(_) => "Txn",
            Self::Watch(_) => "Watch",
            Self::TimeToLive(_) => "LeaseTimeToLive",
            Self::Leases => "Leases",
            Self::Nodes { .. } => "Tree",
            Self::Inspect | Self::Query(AuthQuery::MayInspect) => "Inspect",
            Self::Administer | Self::Query(AuthQuery::MayAdminister) => "Administer",
            Self::Manage(_) | Self::Query(_) => "Auth",
            Self::View(query) => query.name(),
        }
    }
}
