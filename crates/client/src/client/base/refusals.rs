//! Notices the refusals and outages that a handler's requests meet, whatever it makes of them.

use std::cell::Cell;

use quorate_kv_api::KvError;

use crate::client::base::error::Error;

thread_local! {
    static NOTED: Cell<Option<Error>> = const { Cell::new(None) };
}

/// Returns the cause if the store refuses a request for now, although that may be sound.
pub(crate) fn refusal_in(error: &Error) -> Option<&KvError> {
    use KvError::{Corrupt, LimitExceeded, NoSpace, NotKnownToAll};
    match error {
        Error::Refused(it @ (LimitExceeded { .. } | NotKnownToAll | NoSpace | Corrupt)) => Some(it),
        _ => None,
    }
}

/// Notes an error that the code on this thread receives.
pub(crate) fn note(error: &Error) {
    if refusal_in(error).is_some() || error.is_retryable() {
        let _thread_ends = NOTED.try_with(|noted| noted.set(Some(error.clone())));
    }
}

/// Returns the result of `work`, which must not unwind, and the last such error that it has got.
pub(crate) fn during<T>(work: impl FnOnce() -> T) -> (T, Option<Error>) {
    let outer = NOTED.take();
    (work(), NOTED.replace(outer))
}
