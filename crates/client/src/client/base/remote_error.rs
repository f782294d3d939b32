//! The errors that only a remote client has.

use thiserror::Error;

/// Why a remote client cannot use the cluster. The request was not carried out.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum RemoteError {
    /// No member has welcomed the client in time.
    #[error("cannot connect to a member: {causes}")]
    Unreachable {
        /// The last failure of each address.
        causes: String,
    },
    /// A member and the client do not accept each other's credentials or version, or the member
    /// serves no remote clients.
    #[error("cannot use the member at {address}: {reason}")]
    Refused {
        /// The address of the member.
        address: String,
        /// The cause, for people.
        reason: String,
    },
    /// The cluster was created again or restored, so it lacks what the client has seen. All further
    /// requests of this client fail: connect again, and read and lock again.
    #[error("the cluster has lost the history that this client has seen")]
    HistoryLost,
}

impl RemoteError {
    /// Returns whether the same attempt may succeed later.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Unreachable { .. })
    }

    /// Returns whether the request may have taken effect: always `false`.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}
