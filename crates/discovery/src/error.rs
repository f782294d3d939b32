//! Errors of the discovery.

use thiserror::Error;

/// Why the discovery failed. If etcd has a text for the error, the message begins with that.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum DiscoveryError {
    /// A file of the credentials cannot be used, or etcd has refused the user.
    #[error("invalid credentials for the discovery: {detail}")]
    InvalidCredentials {
        /// The file and its fault, or the response of etcd.
        detail: String,
    },
    /// The URL or endpoint is invalid.
    #[error("discovery: invalid URL: found {url:?}, expected {expected}")]
    InvalidUrl {
        /// The invalid text.
        url: String,
        /// The expected format.
        expected: &'static str,
    },
    /// The number of members was not written to the registry.
    #[error("discovery: size key not found: first write the number of members to {key}")]
    SizeNotFound {
        /// The key that must contain the number.
        key: String,
    },
    /// The number of members is invalid.
    #[error(
        "discovery: size key is bad: found {found:?}, expected a number of members from 1 to \
         {max}"
    )]
    InvalidSize {
        /// The found value.
        found: String,
        /// The largest allowed number.
        max: usize,
    },
    /// This member's id is already registered, but not by this data folder. The folder was lost, or
    /// another member has the same addresses.
    #[error(
        "discovery: found duplicate id: member {id} was registered by another data folder; use \
         that folder, replace the member in the running cluster, or bootstrap a new cluster with \
         a new token"
    )]
    DuplicateId {
        /// The member's id.
        id: String,
    },
    /// Two members registered with the same name.
    #[error("discovery: found duplicate name: use distinct names and a new token: {members}")]
    DuplicateName {
        /// The registered members.
        members: String,
    },
    /// A member registered with an invalid address.
    #[error("discovery: invalid peer URL: {detail}, in {members}")]
    InvalidMembers {
        /// The registered members.
        members: String,
        /// What is wrong with the address.
        detail: String,
    },
    /// All slots of the cluster are taken. etcd can start a proxy in this case, which Quorate does
    /// not support, since each member has its own data.
    #[error("discovery: cluster is full: join it through one of its members: {members}")]
    ClusterFull {
        /// The members of the cluster, in the format of etcd's `--initial-cluster`.
        members: String,
    },
    /// The server at the address is not a discovery service.
    #[error("discovery: bad discovery endpoint: {detail}")]
    InvalidResponse {
        /// What is wrong with its response.
        detail: String,
    },
    /// The discovery service refused the request.
    #[error("discovery: refused by the service: {response}")]
    Refused {
        /// The text of its response.
        response: String,
    },
    /// The DNS has no records of members.
    #[error("error querying DNS SRV records for {services}: {detail}")]
    NoRecords {
        /// The names of the services that were looked up.
        services: String,
        /// The errors of the lookup, if any.
        detail: String,
    },
    /// The DNS has records of members, but none for this one.
    #[error(
        "cannot find local etcd member {name:?} in SRV records: no record matches {urls}, found \
         {members}"
    )]
    NotAmongRecords {
        /// The name of this member.
        name: String,
        /// The peer URLs of this member.
        urls: String,
        /// The members in the records.
        members: String,
    },
    /// [`Discovery::cancel`](crate::Discovery::cancel) was called.
    #[error("discovery was cancelled")]
    Cancelled,
    /// The timeout expired before all members were found.
    #[error(
        "discovery timed out with {found} of {size} members{}",
        trouble.as_ref().map(|trouble| format!(": {trouble}")).unwrap_or_default()
    )]
    TimedOut {
        /// How many members were found.
        found: usize,
        /// How many members are needed; 0 if unknown.
        size: usize,
        /// Why the latest request failed, if it did.
        trouble: Option<String>,
    },
    /// A local operation failed.
    #[error("discovery failed: {detail}")]
    Failed {
        /// The error.
        detail: String,
    },
}

impl DiscoveryError {
    /// Returns whether the same search may succeed later without any change.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::TimedOut { .. } | Self::NoRecords { .. } | Self::Failed { .. })
    }

    /// Returns false: a member that has registered keeps a record of that, and continues from
    /// there.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}
