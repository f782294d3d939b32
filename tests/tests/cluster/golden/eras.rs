//! Describes what the eras of two histories say about them. They exist from format 10 on.

use quorate::error::{CoreError, StopCause};

/// Describes the fork for which a member has stopped, if that is the cause.
pub(crate) fn fork(cause: &StopCause) -> Option<String> {
    let StopCause::Core(CoreError::HistoryForked { first, own_last, .. }) = cause else {
        return None;
    };
    Some(format!("the histories differ from index {first}, and that of c ends at {own_last}\n"))
}
