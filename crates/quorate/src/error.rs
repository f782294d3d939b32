//! Errors of requests, of the configuration and of opening a member.

mod cluster;
pub(crate) mod recipe;

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
pub use quorate_kv_api::KvError;
pub use quorate_mvcc::StoreError;
pub use quorate_raft_node::core::CoreError;
use quorate_raft_node::core::ProposeError;
pub use quorate_raft_node::driver::{StartError, StopCause};
pub use quorate_raft_node::{MachineError, RecoveryError};
pub use quorate_storage::StorageError;
pub use quorate_transport::TransportError;
use quorate_types::MemberId;
use thiserror::Error;

pub use self::cluster::ParseClusterError;
use self::recipe::RecipeError;

/// The reason why a request failed.
///
/// ```
/// # let folder = tempfile::tempdir().unwrap();
/// # let node = quorate::Node::open(quorate::Config::new(folder.path()))?;
/// let error = node.put("", "no key").wait().unwrap_err();
/// assert!(!error.is_retryable() && !error.is_outcome_unknown());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum Error {
    /// The store rejected the request. Nothing was changed.
    #[error(transparent)]
    Refused(KvError),
    /// Too many requests are pending on this member. Nothing was changed.
    #[error("too many requests are pending on this member; retry later")]
    Overloaded,
    /// No quorum responded in time. The request was not carried out, and will not be.
    #[error("request timed out")]
    TimedOut,
    /// No quorum responded in time. The write may have been carried out, or may still be.
    #[error("request timed out, its outcome is unknown")]
    OutcomeUnknown,
    /// The write was applied, or rejected by the store, while this member was behind. The member
    /// then received a snapshot, which contains the state but no responses. The write is settled,
    /// so a read shows its outcome.
    #[error("the request was applied, but its response was lost; read to find its outcome")]
    #[doc(alias = "ResponseLost")]
    AnswerLost,
    /// The member has stopped. A pending write may have been carried out.
    #[error("the member has stopped: {0}")]
    Stopped(StopCause),
    /// The state of the member could not be read.
    #[error("cannot read the store: {0}")]
    Store(StoreError),
    /// The cluster has no such member.
    #[error("the cluster has no member {member}")]
    NoSuchMember {
        /// The member that was requested.
        member: MemberId,
    },
    /// Leadership did not move in time. It may still move.
    #[error("leadership was not transferred to member {to} in time")]
    NotTransferred {
        /// The member that was to become the leader.
        to: MemberId,
    },
    /// There has been no leader for a while, so the membership cannot change. Nothing was changed.
    #[error("cannot change the membership without a leader")]
    NoLeader,
    /// After the change, no quorum of the voters would be alive, and writes would be impossible.
    /// Nothing was changed.
    #[error(
        "the change would leave no quorum: no response from {}",
        missing.iter().map(MemberId::to_string).collect::<Vec<_>>().join(", ")
    )]
    UnsafeChange {
        /// The voters that do not respond.
        missing: Vec<MemberId>,
    },
    /// A learner cannot become a voter, because it lacks too many log entries or does not respond.
    /// Nothing was changed.
    #[error("member {member} has not caught up: {}", lacks(*behind))]
    NotCaughtUp {
        /// The member.
        member: MemberId,
        /// The number of log entries that it lacks; `None` if the leader has never heard from it.
        behind: Option<u64>,
    },
    /// A value could not be decoded, or could not be encoded and was not stored.
    #[error("invalid value of {} {}: {cause}", key.escape_ascii(), at(*revision))]
    Malformed {
        /// The key.
        key: Bytes,
        /// The revision of its put; 0 if the value was not stored.
        revision: i64,
        /// The error of the encoding.
        cause: Arc<dyn std::error::Error + Send + Sync>,
    },
    /// A recipe cannot continue, although its requests succeeded.
    #[error(transparent)]
    Recipe(RecipeError),
}

impl Error {
    /// Returns whether the handle lacks a permission; [`KvError::Auth`] says which.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, auth::*};
    /// # let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// let reader = node.restricted_to("", Access::Read);
    /// assert!(reader.put("k", "v").wait().unwrap_err().is_permission_denied());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn is_permission_denied(&self) -> bool {
        matches!(self, Self::Refused(KvError::Auth(cause)) if cause.is_denial())
    }

    /// Returns whether the same request may succeed later, without reopening the member. If
    /// [`Self::is_outcome_unknown`] holds for a write, a retry may carry it out twice.
    ///
    /// ```
    /// use quorate::Error;
    /// assert!(Error::Overloaded.is_retryable());
    /// assert!(Error::OutcomeUnknown.is_outcome_unknown());
    /// ```
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Overloaded
            | Self::TimedOut
            | Self::OutcomeUnknown
            | Self::AnswerLost
            | Self::NotTransferred { .. }
            | Self::NoLeader
            | Self::UnsafeChange { .. }
            | Self::NotCaughtUp { .. } => true,
            Self::Refused(cause) => cause.is_retryable(),
            Self::Stopped(_)
            | Self::Recipe(_)
            | Self::NoSuchMember { .. }
            | Self::Malformed { .. } => false,
            Self::Store(cause) => cause.is_retryable(),
        }
    }

    /// Returns whether the member waits for the repair of its state. The next read waits for it.
    pub(crate) fn is_repairing(&self) -> bool {
        matches!(self, Self::Store(quorate_mvcc::StoreError::Repairing { .. }))
    }

    /// Returns whether the write was applied and its response was lost: [`Self::AnswerLost`].
    ///
    /// ```
    /// use quorate::Error;
    /// assert!(Error::AnswerLost.is_response_lost() && !Error::TimedOut.is_response_lost());
    /// ```
    pub fn is_response_lost(&self) -> bool {
        matches!(self, Self::AnswerLost)
    }

    /// Returns whether the write may have been carried out, or may still be, although the request
    /// failed.
    ///
    /// ```
    /// # use quorate::Error;
    /// assert!(Error::OutcomeUnknown.is_outcome_unknown());
    /// assert!(!Error::TimedOut.is_outcome_unknown());
    /// ```
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            Self::OutcomeUnknown | Self::AnswerLost | Self::Stopped(_) => true,
            Self::Refused(_)
            | Self::Overloaded
            | Self::TimedOut
            | Self::NoSuchMember { .. }
            | Self::NotTransferred { .. }
            | Self::NoLeader
            | Self::UnsafeChange { .. }
            | Self::NotCaughtUp { .. }
            | Self::Malformed { .. }
            | Self::Recipe(_) => false,
            Self::Store(cause) => cause.is_outcome_unknown(),
        }
    }
}

fn at(revision: i64) -> String {
    if revision == 0 { "to be put".to_owned() } else { format!("at revision {revision}") }
}

fn lacks(behind: Option<u64>) -> String {
    match behind {
        None => "it does not respond".to_owned(),
        Some(0) => "its data folder is not recorded yet".to_owned(),
        Some(behind) => format!("it is {behind} log entries behind"),
    }
}

impl From<ProposeError> for Error {
    fn from(cause: ProposeError) -> Self {
        match cause {
            ProposeError::Overloaded => Self::Overloaded,
            ProposeError::TimedOut => Self::TimedOut,
            ProposeError::AnswerLost => Self::AnswerLost,
            _ => Self::OutcomeUnknown,
        }
    }
}

impl From<KvError> for Error {
    fn from(cause: KvError) -> Self {
        Self::Refused(cause)
    }
}

impl From<RecipeError> for Error {
    fn from(cause: RecipeError) -> Self {
        Self::Recipe(cause)
    }
}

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

/// The reason why a member could not be opened.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum OpenError {
    /// A configuration value is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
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
    #[cfg(feature = "discovery")]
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
        #[cfg(feature = "discovery")]
        if let Self::Discovery(cause) = self {
            return cause.is_retryable();
        }
        matches!(
            self,
            Self::Storage(StorageError::Locked { .. })
                | Self::Transport(_)
                | Self::NotTakenIn { .. }
                | Self::Start(StartError::Transport(_) | StartError::Thread { .. })
        )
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
