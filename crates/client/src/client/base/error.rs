//! The error of requests.

use std::sync::Arc;

use bytes::Bytes;
use quorate_kv_api::KvError;
use quorate_types::MemberId;
use quorate_types::errors::{StopCause, StoreError};
use thiserror::Error;

use crate::client::base::malformed::description;
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::remote_error::RemoteError;

/// The reason why a request failed. [`Self::kind`] says what the caller should do, and
/// [`Self::http_status`] what a service should respond.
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
    #[doc(alias = "AnswerLost")]
    ResponseLost,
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
    #[error("invalid value of {} {}: {}", key.escape_ascii(), at(*revision), description(&**cause))]
    Malformed {
        /// The key.
        key: Bytes,
        /// The revision of its put; 0 if the value was not stored.
        revision: i64,
        /// The error of the encoding. It may quote the value, so the text of this error has only
        /// its position and the expected type.
        cause: Arc<dyn std::error::Error + Send + Sync>,
    },
    /// The work of a [step](crate::recipes::Job::step) has returned an error.
    #[error("the step {name:?} has failed")]
    StepFailed {
        /// The name of the step.
        name: String,
        /// That error.
        #[source]
        cause: Arc<dyn std::error::Error + Send + Sync>,
    },
    /// A recipe cannot continue, although its requests succeeded.
    #[error(transparent)]
    Recipe(RecipeError),
    /// A remote client cannot use the cluster. Nothing was changed.
    #[error(transparent)]
    Remote(RemoteError),
    /// An error that only a later release knows. Applications must not match on it.
    #[doc(hidden)]
    #[error(transparent)]
    Unrecognized(Box<quorate_types::codec::ErrorRecord>),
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

    /// Returns whether the member has stopped, or is about to because its store has.
    pub(crate) fn is_of_stopped_member(&self) -> bool {
        use quorate_types::errors::StorageError::Stopped;
        matches!(self, Self::Stopped(_) | Self::Store(StoreError::Storage(Stopped { .. })))
    }

    /// Returns whether the same request may succeed later, without reopening the member. If
    /// [`Self::is_outcome_unknown`] holds for a write, a retry may carry it out twice.
    ///
    /// It is false for [`RecipeError::TooManyConflicts`], although a later call may succeed: the
    /// transaction has used all its attempts, and repeating it at once adds to the contention.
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
            | Self::ResponseLost
            | Self::NotTransferred { .. }
            | Self::NoLeader
            | Self::UnsafeChange { .. }
            | Self::NotCaughtUp { .. } => true,
            Self::Refused(cause) => cause.is_retryable(),
            Self::Recipe(cause) => cause.is_retryable(),
            Self::Stopped(_)
            | Self::NoSuchMember { .. }
            | Self::StepFailed { .. }
            | Self::Malformed { .. } => false,
            Self::Store(cause) => cause.is_retryable(),
            Self::Remote(cause) => cause.is_retryable(),
            Self::Unrecognized(record) => record.flags.is_retryable,
        }
    }

    /// Returns whether the member waits for the repair of its state. The next read waits for it.
    pub(crate) fn is_repairing(&self) -> bool {
        matches!(self, Self::Store(StoreError::Repairing { .. }))
    }

    /// Returns whether the write was applied and its response was lost: [`Self::ResponseLost`].
    ///
    /// ```
    /// use quorate::Error;
    /// assert!(Error::ResponseLost.is_response_lost() && !Error::TimedOut.is_response_lost());
    /// ```
    pub fn is_response_lost(&self) -> bool {
        matches!(self, Self::ResponseLost)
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
            Self::OutcomeUnknown | Self::ResponseLost | Self::Stopped(_) => true,
            Self::Refused(_)
            | Self::Overloaded
            | Self::TimedOut
            | Self::NoSuchMember { .. }
            | Self::NotTransferred { .. }
            | Self::NoLeader
            | Self::UnsafeChange { .. }
            | Self::NotCaughtUp { .. }
            | Self::StepFailed { .. }
            | Self::Malformed { .. }
            | Self::Remote(_)
            | Self::Recipe(_) => false,
            Self::Store(cause) => cause.is_outcome_unknown(),
            Self::Unrecognized(record) => record.flags.is_outcome_unknown,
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

impl From<RemoteError> for Error {
    fn from(cause: RemoteError) -> Self {
        Self::Remote(cause)
    }
}
