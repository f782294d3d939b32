//! Errors in the description of a cluster.

use thiserror::Error;

/// The reason why a text does not describe a cluster. The messages are etcd's.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ParseClusterError {
    /// The text names no members.
    #[error("no valid URLs given")]
    NoMember,
    /// The scheme of an address is missing or not supported.
    #[error("URL scheme must be http, https, unix, or unixs: {url}")]
    InvalidScheme {
        /// The address.
        url: String,
    },
    /// An address has no host or no port.
    #[error("URL address does not have the form \"host:port\": {url}")]
    InvalidHost {
        /// The address.
        url: String,
    },
    /// An address has a path after the port.
    #[error("URL must not contain a path: {url}")]
    HasPath {
        /// The address.
        url: String,
    },
}

impl ParseClusterError {
    /// Returns `false`: the same text is rejected again.
    pub fn is_retryable(&self) -> bool {
        false
    }

    /// Returns `false`: parsing changes nothing.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}
