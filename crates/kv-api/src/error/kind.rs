//! What the caller should do about an error.

use super::KvError;
use crate::{AuthError, V2ErrorKind};

/// What the caller should do about an error. `Error::kind` returns it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum ErrorKind {
    /// Send the same request again after a pause. Nothing has happened, and the cause passes: an
    /// election, an overload, a rate limit, an index that is being built.
    Retry,
    /// The write may have happened, or may still happen. Send it again only if a repetition is
    /// harmless, as it is with an idempotency key.
    RetryIfIdempotent,
    /// Change the request or a setting of the call, which is invalid or too large.
    FixRequest,
    /// Read the state again, and decide again. It is not what the request needs: a name is taken, a
    /// number would pass its bound, a revision is compacted.
    ReadAgain,
    /// Stop the work, and return the error from its handler. The session, lease or claim on which
    /// it relies has ended, or this attempt at a job is over.
    StopWork,
    /// Use credentials or a handle with the permission.
    GetPermission,
    /// Delete data, or raise the limit. The store, or the share of a prefix, is full.
    FreeSpace,
    /// End the process, or open the member or the connection again. This handle will not work any
    /// more. A write that was in flight may have happened.
    Restart,
    /// Report the error, and let a person look at the data or the cluster. The message names what
    /// is wrong.
    Investigate,
}

impl KvError {
    /// Returns what the caller should do. Applications use `Error::kind`.
    #[doc(hidden)]
    pub fn kind(&self) -> ErrorKind {
        match self {
            _ if self.is_retryable() => ErrorKind::Retry,
            Self::TooManyWatches { .. }
            | Self::MemberNotStarted { .. }
            | Self::MemberNotUpdated { .. }
            | Self::Frozen => ErrorKind::Retry,
            Self::EmptyKey
            | Self::ValueProvided
            | Self::LeaseProvided
            | Self::TooManyOperations { .. }
            | Self::TooDeep { .. }
            | Self::DuplicateKey
            | Self::InvalidSortOption
            | Self::RequestTooLarge { .. }
            | Self::FutureRevision { .. }
            | Self::LeaseTtlTooLarge { .. }
            | Self::KeyTooLarge { .. }
            | Self::ValueTooLarge { .. }
            | Self::EmptyWatchRange
            | Self::ResponseTooLarge { .. }
            | Self::UnorderedStream
            | Self::InvalidAlarm
            | Self::InvalidMember
            | Self::NoVoterLeft
            | Self::TooManyMembers { .. }
            | Self::NotReadOnly
            | Self::NoV2InNamespace
            | Self::UnknownTime { .. }
            | Self::HoldTooLong { .. }
            | Self::InvalidTtl { .. }
            | Self::WouldEndExpiry { .. }
            | Self::IdempotencyKeyReused { .. } => ErrorKind::FixRequest,
            Self::KeyNotFound
            | Self::Compacted { .. }
            | Self::LeaseExists { .. }
            | Self::MemberNotFound { .. }
            | Self::MemberExists { .. }
            | Self::PeerAddressExists { .. }
            | Self::NotLearner { .. }
            | Self::MembersChanged
            | Self::ChangedSince { .. }
            | Self::HistoryHeld { .. }
            | Self::OutOfBounds { .. }
            | Self::Overflow { .. }
            | Self::UndoConflict { .. } => ErrorKind::ReadAgain,
            Self::LeaseNotFound { .. } => ErrorKind::StopWork,
            // A limit of zero on writes or watches forbids them.
            Self::LimitExceeded { kind, .. } if kind.is_of_load() => ErrorKind::GetPermission,
            Self::NoSpace
            | Self::LimitExceeded { .. }
            | Self::TooManyPrefixes { .. }
            | Self::TooManyHolds { .. } => ErrorKind::FreeSpace,
            Self::Auth(cause) => of_auth(cause),
            Self::V2(cause) => of_v2(cause.kind),
            Self::Corrupt
            | Self::MemberDataLost { .. }
            | Self::MembersNotKept
            | Self::MalformedCommand
            | Self::NotKnownToAll
            | Self::NotANumber { .. }
            | Self::Receipt(_)
            | Self::Unrecognized(_) => ErrorKind::Investigate,
        }
    }
}

fn of_auth(cause: &AuthError) -> ErrorKind {
    match cause {
        _ if cause.is_denial() => ErrorKind::GetPermission,
        AuthError::UserExists { .. }
        | AuthError::UserNotFound { .. }
        | AuthError::RoleExists { .. }
        | AuthError::RoleNotFound { .. }
        | AuthError::RoleNotGranted { .. }
        | AuthError::PermissionNotGranted { .. }
        | AuthError::Changed => ErrorKind::ReadAgain,
        _ => ErrorKind::FixRequest,
    }
}

fn of_v2(cause: V2ErrorKind) -> ErrorKind {
    match cause {
        V2ErrorKind::RootReadOnly | V2ErrorKind::InvalidPath | V2ErrorKind::TooDeep => {
            ErrorKind::FixRequest
        }
        _ => ErrorKind::ReadAgain,
    }
}
