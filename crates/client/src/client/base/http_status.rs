//! What an error means to the caller of an HTTP service.

#[cfg(feature = "axum")]
mod response;

use quorate_kv_api::{KvError, LimitKind};

use crate::client::base::error::Error;
use crate::client::base::recipe_error::RecipeError;

impl Error {
    /// Returns the HTTP status with which a service reports the error.
    ///
    /// | status | [kind](Self::kind) | causes |
    /// |---|---|---|
    /// | 400 | `FixRequest` | an empty key; an invalid name, time to live, revision or page |
    /// | 403 | `GetPermission` | a missing permission |
    /// | 409 | `ReadAgain` | a duplicate term, a bound of a number, a failed requirement or undo |
    /// | 410 | `ReadAgain` | a compacted revision |
    /// | 413 | `FixRequest` | too many bytes or operations |
    /// | 422 | `FixRequest` | a reused idempotency key; a value that cannot be stored |
    /// | 429 | `Retry` | the rate or the watches of a prefix; `GetPermission` if the limit is 0 |
    /// | 503 | `Retry`, `RetryIfIdempotent` | all else that may pass |
    /// | 503 | `Restart`, `StopWork` | a stopped member; a lost session or leadership |
    /// | 507 | `FreeSpace` | the quota, or the space of a prefix |
    /// | 500 | `Investigate` | a stored value that cannot be decoded, and the like |
    /// | 500 | any other | the rest, for which the caller of the service is not to blame |
    ///
    /// After 503, the caller repeats its request with the same idempotency key.
    ///
    /// ```
    /// assert_eq!(quorate::Error::TimedOut.http_status(), 503);
    /// ```
    pub fn http_status(&self) -> u16 {
        let status = match self {
            _ if self.is_permission_denied() => Some(403),
            Self::Refused(cause) => of_refusal(cause),
            Self::Recipe(cause) => of_recipe(cause),
            Self::Malformed { revision: 0, .. } => Some(422),
            _ => None,
        };
        status.unwrap_or(if self.is_retryable() || self.is_outcome_unknown() { 503 } else { 500 })
    }
}

fn of_refusal(cause: &KvError) -> Option<u16> {
    Some(match cause {
        KvError::EmptyKey
        | KvError::InvalidTtl { .. }
        | KvError::LeaseTtlTooLarge { .. }
        | KvError::FutureRevision { .. } => 400,
        KvError::OutOfBounds { .. }
        | KvError::Overflow { .. }
        | KvError::ChangedSince { .. }
        | KvError::UndoConflict { .. } => 409,
        KvError::Compacted { .. } => 410,
        KvError::KeyTooLarge { .. }
        | KvError::ValueTooLarge { .. }
        | KvError::RequestTooLarge { .. }
        | KvError::TooManyOperations { .. } => 413,
        KvError::IdempotencyKeyReused { .. } => 422,
        KvError::LimitExceeded {
            kind: LimitKind::WritesPerSecond | LimitKind::Watches, ..
        } => 429,
        KvError::LimitExceeded { .. } | KvError::NoSpace => 507,
        _ => return None,
    })
}

fn of_recipe(cause: &RecipeError) -> Option<u16> {
    Some(match cause {
        RecipeError::InvalidName { .. } => 400,
        RecipeError::InvalidSetting { setting, .. }
            if [CURSOR_SETTING, PAGE_SETTING].contains(&&**setting) =>
        {
            400
        }
        RecipeError::NotUnique { .. }
        | RecipeError::AlreadyExists { .. }
        | RecipeError::RequirementFailed { .. }
        | RecipeError::AlreadyHeld { .. } => 409,
        RecipeError::TooManyConflicts { .. }
        | RecipeError::SessionLost { .. }
        | RecipeError::NotLeader { .. } => 503,
        _ => return None,
    })
}

/// The settings that come from the caller of a service.
pub(crate) const CURSOR_SETTING: &str = "cursor";
pub(crate) const PAGE_SETTING: &str = "size of a page";
