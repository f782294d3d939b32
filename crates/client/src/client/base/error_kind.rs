//! Sorts the errors of requests by what the caller should do.

use quorate_kv_api::ErrorKind;

use crate::client::base::error::Error;
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::remote_error::RemoteError;

impl Error {
    /// Returns what the caller should do. Match on this, and not on the variants.
    ///
    /// ```
    /// use quorate::error::ErrorKind;
    /// # let db = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let reply = match db.add_with(quorate::add("stock", -1).at_least(0)).wait() {
    ///     Ok(_) => "sold",
    ///     Err(error) if error.kind() == ErrorKind::ReadAgain => "sold out",
    ///     Err(error) => return Err(error.into()),
    /// };
    /// assert_eq!(reply, "sold out");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Refused(cause) => cause.kind(),
            Self::Recipe(cause) => of_recipe(cause),
            Self::Remote(RemoteError::HistoryLost) => ErrorKind::Restart,
            Self::Remote(RemoteError::Refused { .. }) => ErrorKind::Investigate,
            Self::Overloaded
            | Self::TimedOut
            | Self::NotTransferred { .. }
            | Self::NoLeader
            | Self::UnsafeChange { .. }
            | Self::NotCaughtUp { .. }
            | Self::Remote(RemoteError::Unreachable { .. }) => ErrorKind::Retry,
            Self::OutcomeUnknown | Self::ResponseLost => ErrorKind::RetryIfIdempotent,
            Self::Stopped(_) => ErrorKind::Restart,
            Self::NoSuchMember { .. } => ErrorKind::ReadAgain,
            Self::Malformed { revision: 0, .. } => ErrorKind::FixRequest,
            Self::Malformed { .. } => ErrorKind::Investigate,
            Self::StepFailed { .. } => ErrorKind::StopWork,
            Self::Store(_) if self.is_of_stopped_member() => ErrorKind::Restart,
            Self::Store(_) | Self::Unrecognized(_) => {
                match (self.is_retryable(), self.is_outcome_unknown()) {
                    (true, false) => ErrorKind::Retry,
                    (true, true) => ErrorKind::RetryIfIdempotent,
                    (false, _) => ErrorKind::Investigate,
                }
            }
        }
    }
}

fn of_recipe(cause: &RecipeError) -> ErrorKind {
    match cause {
        RecipeError::TooManyConflicts { .. }
        | RecipeError::IndexNotReady { .. }
        | RecipeError::CacheNotLoaded { .. } => ErrorKind::Retry,
        RecipeError::CountsDiffer { .. }
        | RecipeError::ZeroCount { .. }
        | RecipeError::InvalidName { .. }
        | RecipeError::InvalidSetting { .. }
        | RecipeError::OtherNamespace
        | RecipeError::StepRepeated { .. } => ErrorKind::FixRequest,
        RecipeError::AlreadyHeld { .. }
        | RecipeError::NoDelivery { .. }
        | RecipeError::NotNextChange { .. }
        | RecipeError::RequirementFailed { .. }
        | RecipeError::NotUnique { .. }
        | RecipeError::AlreadyExists { .. } => ErrorKind::ReadAgain,
        RecipeError::SessionLost { .. }
        | RecipeError::NotLeader { .. }
        | RecipeError::TakenOver { .. }
        | RecipeError::ClaimLost { .. }
        | RecipeError::Asleep { .. } => ErrorKind::StopWork,
        RecipeError::BadValue { .. } | RecipeError::IndexDiffers { .. } => ErrorKind::Investigate,
    }
}

#[cfg(test)]
mod tests {
    use quorate_kv_api::{AuthError, KvError, LimitKind};
    use quorate_types::errors::StopCause;

    use super::*;

    #[test]
    fn kinds_agree_with_the_flags_and_the_http_status() {
        use ErrorKind::*;
        let limit = |kind, limit| KvError::LimitExceeded { prefix: b"a/".to_vec(), kind, limit };
        let name = || "a".to_owned();
        let cases: [(Error, ErrorKind, u16); 19] = [
            (Error::TimedOut, Retry, 503),
            (KvError::Frozen.into(), Retry, 503),
            (limit(LimitKind::WritesPerSecond, 10).into(), Retry, 429),
            (RecipeError::IndexNotReady { index: name(), reason: name() }.into(), Retry, 503),
            (RemoteError::Unreachable { causes: name() }.into(), Retry, 503),
            (Error::OutcomeUnknown, RetryIfIdempotent, 503),
            (Error::ResponseLost, RetryIfIdempotent, 503),
            (KvError::EmptyKey.into(), FixRequest, 400),
            (KvError::IdempotencyKeyReused { key: Vec::new() }.into(), FixRequest, 422),
            (RecipeError::AlreadyExists { key: name() }.into(), ReadAgain, 409),
            (KvError::Compacted { requested: 1, compact_revision: 2 }.into(), ReadAgain, 410),
            (RecipeError::SessionLost { lease: 1 }.into(), StopWork, 503),
            (KvError::Auth(AuthError::NotRoot).into(), GetPermission, 403),
            (KvError::Auth(AuthError::UserExists { user: name() }).into(), ReadAgain, 500),
            (KvError::NoSpace.into(), FreeSpace, 507),
            (limit(LimitKind::Keys, 10).into(), FreeSpace, 507),
            (Error::Stopped(StopCause::Closed), Restart, 503),
            (RemoteError::HistoryLost.into(), Restart, 500),
            (KvError::Corrupt.into(), Investigate, 500),
        ];
        for (error, kind, status) in cases {
            assert_eq!((error.kind(), error.http_status()), (kind, status), "{error}");
            assert_eq!(error.is_retryable(), matches!(kind, Retry | RetryIfIdempotent), "{error}");
            assert!(kind != Retry || !error.is_outcome_unknown(), "{error}");
        }
    }

    #[test]
    fn a_limit_of_zero_is_no_reason_to_retry() {
        let kind = LimitKind::WritesPerSecond;
        let error = Error::from(KvError::LimitExceeded { prefix: Vec::new(), kind, limit: 0 });
        assert_eq!(error.kind(), ErrorKind::GetPermission);
    }
}
