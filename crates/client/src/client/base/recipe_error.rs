//! Errors of recipes.

use thiserror::Error;

use crate::client::base::malformed::description_of_text;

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
    /// The same name is in use with another number of permits, participants or shards.
    #[error("{name:?} is in use with a count other than {count}")]
    CountsDiffer {
        /// The name of the recipe.
        name: String,
        /// The number given in this call.
        count: u32,
    },
    /// A semaphore without permits, a barrier without participants or jobs without attempts, for
    /// which a call would wait forever.
    #[error("{name:?} has a count of 0, expected at least 1")]
    ZeroCount {
        /// The name of the recipe.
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
    #[error("invalid value of {key:?} at revision {revision}: {}", description_of_text(reason))]
    BadValue {
        /// The key.
        key: String,
        /// The revision that put it.
        revision: i64,
        /// The error of the parser. It may quote the value, so the text of this error has at most
        /// its position and the expected type.
        reason: String,
    },
    /// A delivery has no position: it was not created, or it was removed.
    #[error("delivery {name:?} does not exist")]
    NoDelivery {
        /// The name of the delivery.
        name: String,
    },
    /// A comparison that a transaction requires does not hold. Nothing was written.
    #[error("requirement {index} of the transaction fails for \"{}\"", key.escape_ascii())]
    RequirementFailed {
        /// Its position among the requirements, from 0.
        index: usize,
        /// The compared key.
        key: Vec<u8>,
    },
    /// Another value has the same term in a unique index. The text names neither, so it may be sent
    /// to the caller of a service.
    #[error("another value has the same term in the unique index {index:?}")]
    NotUnique {
        /// The name of the index.
        index: String,
        /// The term.
        term: String,
        /// The name of the other value.
        owner: String,
    },
    /// The claim of a job or tick has expired, or was ended.
    #[error("the claim of {name:?} with token {token} has expired or was ended")]
    ClaimLost {
        /// The id of the job, or the name of the schedule.
        name: String,
        /// The fencing token of the claim.
        token: i64,
    },
    /// A recipe was given a setting with which it cannot work.
    #[error("invalid {setting}: {reason}")]
    InvalidSetting {
        /// What the setting is.
        setting: String,
        /// What is wrong with it.
        reason: String,
    },
    /// A transaction was given a collection, a queue, an operation, a comparison or a fence from a
    /// handle with another namespace.
    #[error("a part of the transaction comes from a handle with another namespace")]
    OtherNamespace,
    /// An index cannot give a complete result yet.
    #[error("the index {index:?} is not ready: {reason}")]
    IndexNotReady {
        /// The name of the index.
        index: String,
        /// What it waits for.
        reason: String,
    },
    /// An attempt at a job has used the name of a step twice.
    #[error("the step {name:?} has been used in this attempt already")]
    StepRepeated {
        /// The name of the step.
        name: String,
    },
    /// The job has begun to sleep, so this attempt is over. Return this error from the handler.
    #[error("the job sleeps in the step {name:?}")]
    Asleep {
        /// The name of the sleep.
        name: String,
    },
    /// The name of a value that a transaction inserts is taken. Nothing was written.
    #[error("the value {key:?} exists already")]
    AlreadyExists {
        /// The prefix of the collection, and the name.
        key: String,
    },
    /// Stored values lack the entries that this handle derives from them, so a query would miss
    /// them. Usually the function of the index has changed, and its name has not.
    #[error(
        "the index {index:?} was built with another function: give it a new name, or call \
         `reindex` once all processes have this function"
    )]
    IndexDiffers {
        /// The name of the index.
        index: String,
    },
    /// A [cache](crate::Client::cache) has not received its keys yet.
    #[error("the cache of {prefix:?} is not loaded yet")]
    CacheNotLoaded {
        /// The prefix of its keys.
        prefix: String,
    },
    /// The change is not the one that a delivery has to deliver next.
    #[error("delivery {name:?} does not wait at the change of {key:?} at revision {revision}")]
    NotNextChange {
        /// The name of the delivery.
        name: String,
        /// The key that was named.
        key: String,
        /// The revision that was named.
        revision: i64,
    },
}

impl RecipeError {
    /// Returns whether the same call may succeed later; see
    /// [`Error::is_retryable`](crate::Error::is_retryable).
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::IndexNotReady { .. } | Self::CacheNotLoaded { .. })
    }

    /// Returns whether the call may have taken effect: always `false`.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }

    pub(crate) fn invalid(setting: &str, reason: impl std::fmt::Display) -> crate::Error {
        Self::InvalidSetting { setting: setting.to_owned(), reason: reason.to_string() }.into()
    }
}
