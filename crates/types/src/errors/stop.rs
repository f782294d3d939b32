//! Why a member has stopped.

use std::error::Error;
use std::sync::Arc;

use super::{CoreError, StorageError};

/// Why a member stopped. It must be opened again to run.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StopCause {
    /// It was closed by the application.
    #[error("the member was closed")]
    Closed,
    /// Its log store failed.
    #[error("the log failed: {0}")]
    Log(StorageError),
    /// Its state could not be made durable.
    #[error("cannot flush the state to disk: {0}")]
    Flush(StorageError),
    /// Its state machine failed.
    #[error("the state machine failed: {0}")]
    Machine(MachineError),
    /// Consensus cannot continue.
    #[error("consensus cannot continue: {0}")]
    Core(CoreError),
    /// The cluster has applied commands of a later incarnation of this member than the current one.
    /// Its data folder was lost, or replaced by an older copy. The member must not vote under its
    /// old identity, and its writes would be taken for duplicates of old ones.
    #[error(
        "the cluster knows incarnation {known} of this member, but its data folder is at \
         incarnation {own}: its data were lost or replaced by an older copy; remove it and add it \
         as a new member, or let it rejoin"
    )]
    DataLost {
        /// The latest incarnation that the cluster knows.
        known: u64,
        /// The current incarnation of the member.
        own: u64,
    },
    /// A log entry cannot be decoded.
    #[error("damaged log entry at {detail}")]
    CorruptEntry {
        /// Its position and what is wrong.
        detail: String,
    },
    /// A broken invariant: a bug in Quorate.
    #[error("thread {thread} panicked: {message}")]
    Panic {
        /// The thread.
        thread: &'static str,
        /// The panic message.
        message: String,
    },
    /// A replica has reached the end of its grace period, and neither other replicas nor the
    /// archive have taken over.
    #[error("the replica had to stop before it had handed over its data: {detail}")]
    NotHandedOver {
        /// What was missing, for people.
        detail: String,
    },
    /// A replica could not use its data folder at the time of its shutdown.
    #[error("the replica cannot use its data folder: {detail}")]
    Folder {
        /// The cause, for people.
        detail: String,
    },
    /// The client of a replica has ended for good, as it does when its history is lost.
    #[error("the client of the replica has ended: {detail}")]
    Client {
        /// Its error, for people.
        detail: String,
    },
    /// A cause that only a later release knows. Applications must not match on it.
    #[doc(hidden)]
    #[error(transparent)]
    Unrecognized(Box<crate::codec::ErrorRecord>),
}

impl StopCause {
    /// Whether the cluster knows that the member's data were lost, are a copy, or belong to a
    /// second cluster. These data must not be opened again as that member.
    pub fn is_data_lost(&self) -> bool {
        use CoreError::{Copy, DataLost, LogLost, SecondCluster};
        matches!(
            self,
            Self::DataLost { .. }
                | Self::Core(DataLost | LogLost { .. } | Copy { .. } | SecondCluster { .. })
        )
    }

    /// Returns `false`: a stopped member serves no request until it is opened again.
    pub fn is_retryable(&self) -> bool {
        false
    }

    /// Returns `true`: the other members may still commit the writes that were in flight.
    pub fn is_outcome_unknown(&self) -> bool {
        true
    }
}

/// The cause for which the state machine cannot continue. Opaque to consensus; cloneable, so that
/// it can be returned to every caller.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct MachineError(pub Arc<dyn Error + Send + Sync>);

impl MachineError {
    /// Wraps the cause.
    #[doc(hidden)]
    pub fn new(cause: impl Error + Send + Sync + 'static) -> Self {
        Self(Arc::new(cause))
    }

    /// Returns `false`: the member has stopped.
    pub fn is_retryable(&self) -> bool {
        false
    }

    /// Returns `true`: the other members may still commit the writes that were in flight.
    pub fn is_outcome_unknown(&self) -> bool {
        true
    }
}
