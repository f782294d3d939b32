//! Errors of requests, of the configuration and of opening a member.

mod cluster;

use std::path::PathBuf;

pub use quorate_archive::ArchiveError;
#[doc(inline)]
pub use quorate_client::Error;
pub use quorate_client::error::RemoteError;
pub use quorate_kv_api::{ErrorKind, KvError};
pub use quorate_mvcc::StoreError;
pub use quorate_raft_node::core::CoreError;
pub use quorate_raft_node::driver::{StartError, StopCause};
pub use quorate_raft_node::{MachineError, RecoveryError};
pub use quorate_storage::StorageError;
pub use quorate_transport::TransportError;
use thiserror::Error;

pub use self::cluster::ParseClusterError;

/// An invalid value of a [`Config`](crate::Config) setting.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("invalid config field {field}: {found}, expected {expected}")]
pub struct ConfigError {
    /// The name of the field.
    pub field: &'static str,
    /// Its value.
    pub found: String,
    /// The allowed values.
    pub expected: String,
}

impl ConfigError {
    /// Returns `false`: the setting must be corrected.
    pub fn is_retryable(&self) -> bool {
        false
    }

    /// Returns `false`: an invalid setting changes nothing.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}

/// The reason why a member could not be opened.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum OpenError {
    /// A configuration value is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A variable of the environment is missing or invalid.
    #[error("{name}: {reason}")]
    Variable {
        /// Its name.
        name: String,
        /// What is wrong. It has no part of a secret.
        reason: String,
    },
    /// The data folder belongs to another member or cluster than the configured one.
    #[error(
        "data folder {path} belongs to {found}, not to {expected}: correct the configuration, or \
         use an empty folder"
    )]
    ForeignData {
        /// The data folder.
        path: PathBuf,
        /// The member to which the data belong.
        found: String,
        /// The member that was to be opened.
        expected: String,
    },
    /// A restore or repair of the data was interrupted. Run it again from the start.
    #[error("the data in {path} are incomplete: {work} was interrupted, repeat it")]
    Unfinished {
        /// The data folder.
        path: PathBuf,
        /// The interrupted operation: `restore` or `force-new-cluster`.
        work: String,
    },
    /// The cluster rejected these data at a previous opening: they were lost, they are a copy of a
    /// member's data, or they belong to a second cluster. See [`StopCause::is_data_lost`].
    #[error(
        "the cluster has rejected the data in {path} as lost or outdated: move them away and let \
         the member rejoin, or make a copy a cluster of its own with `quorate detach-copy`"
    )]
    Refused {
        /// The data folder.
        path: PathBuf,
    },
    /// The folder to repair holds no data.
    #[error("{path} contains no data of a member")]
    NoData {
        /// The data folder.
        path: PathBuf,
    },
    /// The target of a restore already holds data, which are never overwritten.
    #[error("{path} already contains data: restore into another folder, or move this one away")]
    DataExists {
        /// The data folder.
        path: PathBuf,
    },
    /// The data folder was written by a newer version of Quorate.
    #[error(
        "{path} has format version {found}, but only versions up to {supported} are supported: use \
         a newer Quorate"
    )]
    NewerFormat {
        /// The file that contains the version.
        path: PathBuf,
        /// The version of the data.
        found: u32,
        /// The newest supported version.
        supported: u32,
    },
    /// The data folder is in use, inaccessible or damaged.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The state machine rejected the stored state.
    #[error("cannot open the state: {0}")]
    Store(StoreError),
    /// The transport could not be opened.
    #[error("cannot open the transport: {0}")]
    Transport(TransportError),
    /// The join request failed. No cluster was bootstrapped.
    #[error("cannot join the cluster of the member at {via}: {cause}")]
    #[doc(alias = "JoinRefused")]
    NotTakenIn {
        /// The address to which the join request was sent.
        via: String,
        /// The response, or the reason why there was none.
        cause: TransportError,
    },
    /// Discovery did not find the other members. No cluster was bootstrapped.
    #[cfg(feature = "discovery-no-provider")]
    #[error(transparent)]
    Discovery(#[from] quorate_discovery::DiscoveryError),
    /// The recovery of the log or the start of the member's threads failed.
    #[error(transparent)]
    Start(#[from] StartError),
}

impl OpenError {
    /// Returns whether a later attempt may succeed with the same configuration, for example because
    /// another process has released the folder or the network address.
    ///
    /// ```
    /// let error = quorate::Node::open(quorate::Config::new("")).unwrap_err();
    /// assert!(!error.is_retryable());
    /// ```
    pub fn is_retryable(&self) -> bool {
        #[cfg(feature = "discovery-no-provider")]
        if let Self::Discovery(cause) = self {
            return cause.is_retryable();
        }
        match self {
            Self::Config(cause) => cause.is_retryable(),
            Self::Start(cause) => cause.is_retryable(),
            Self::Storage(cause) => matches!(cause, StorageError::Locked { .. }),
            other => matches!(other, Self::Transport(_) | Self::NotTakenIn { .. }),
        }
    }

    /// Returns whether a join request was refused or got no response: [`Self::NotTakenIn`].
    ///
    /// ```
    /// use quorate::{Config, MemoryData, Node, hub::Hub};
    /// let config = Config::in_memory(&MemoryData::new()).named("b").in_process(&Hub::new());
    /// assert!(Node::open(config.join("a")).unwrap_err().is_join_refused());
    /// ```
    pub fn is_join_refused(&self) -> bool {
        matches!(self, Self::NotTakenIn { .. })
    }

    /// Returns `false`: opening a member writes nothing on behalf of a caller.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}

/// The reason why `Replica::serve_http` has ended.
#[cfg(feature = "axum")]
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ServeError {
    /// An address cannot be bound, or the signals cannot be received.
    #[error("cannot listen for {what}")]
    Listen {
        /// The address, or the signals.
        what: String,
        /// The error of the system.
        #[source]
        cause: std::io::Error,
    },
    /// The replica has stopped with this error.
    #[error(transparent)]
    Stopped(#[from] crate::Error),
}

#[cfg(feature = "axum")]
impl ServeError {
    pub(crate) fn listen(what: &str, cause: std::io::Error) -> Self {
        Self::Listen { what: what.to_owned(), cause }
    }

    /// Returns whether the call may succeed later, because another process has the address.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Listen { cause, .. } if cause.kind() == std::io::ErrorKind::AddrInUse)
    }

    /// Returns `false`: the call writes nothing on behalf of a caller.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}
