//! Errors of recipes.

use thiserror::Error;

/// The reason why a recipe failed although its requests succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum RecipeError {
    /// The lease of the session has ended, or may have, and with it everything that the session
    /// held.
    #[error("the session with lease {lease:x} is lost")]
    SessionLost {
        /// The lease.
        lease: i64,
    },
    /// The session already holds this or waits for it.
    #[error("the session with lease {lease:x} already holds {name:?} or waits for it")]
    AlreadyHeld {
        /// The name of the lock or election.
        name: String,
        /// The lease of the session.
        lease: i64,
    },
    /// Another session is the leader by now.
    #[error("no longer the leader of {name:?}")]
    NotLeader {
        /// The name of the election.
        name: String,
    },
    /// The same name is in use with another number of permits or participants.
    #[error("{name:?} is in use with a count other than {count}")]
    CountsDiffer {
        /// The name of the semaphore or barrier.
        name: String,
        /// The number given in this call.
        count: u32,
    },
    /// A semaphore without permits or a barrier without participants, for which a call would wait
    /// forever.
    #[error("{name:?} has a count of 0, expected at least 1")]
    ZeroCount {
        /// The name of the semaphore or barrier.
        name: String,
    },
    /// In every attempt, another client changed what the transaction had read.
    #[error("the transaction conflicted in all {attempts} attempts")]
    TooManyConflicts {
        /// The number of attempts.
        attempts: u32,
    },
    /// A name contains a slash or is empty.
    #[error("name {name:?} is empty or contains a slash")]
    InvalidName {
        /// The name.
        name: String,
    },
    /// The key was taken over by another session, or deleted.
    #[error("key {key:?} no longer belongs to lease {lease:x}")]
    TakenOver {
        /// The key.
        key: String,
        /// The lease it was attached to.
        lease: i64,
    },
    /// A stored value is invalid.
    #[error("invalid value of {key:?} at revision {revision}: {reason}")]
    BadValue {
        /// The key.
        key: String,
        /// The revision that put it.
        revision: i64,
        /// The error of the parser.
        reason: String,
    },
    /// A delivery has no position: it was not created, or it was removed.
    #[error("delivery {name:?} does not exist")]
    NoDelivery {
        /// The name of the delivery.
        name: String,
    },
}
