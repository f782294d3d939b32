//! Notices the refusals that a handler's requests get, whatever error the handler makes of them.

use std::cell::Cell;

use quorate_kv_api::KvError;

use crate::client::error::Error;

thread_local! {
    static NOTED: Cell<Option<KvError>> = const { Cell::new(None) };
}

/// Returns the cause if the store refuses a request for now, although that may be sound.
pub(super) fn refusal_in(error: &Error) -> Option<&KvError> {
    use KvError::{Corrupt, LimitExceeded, NoSpace, NotKnownToAll};
    match error {
        Error::Refused(it @ (LimitExceeded { .. } | NotKnownToAll | NoSpace | Corrupt)) => Some(it),
        _ => None,
    }
}

/// Notes an error that the code on this thread receives.
pub(super) fn note(error: &Error) {
    if let Some(refusal) = refusal_in(error) {
        let _thread_ends = NOTED.try_with(|noted| noted.set(Some(refusal.clone())));
    }
}

/// Returns the result of `work`, which must not unwind, and the last refusal that it has received.
pub(super) fn during<T>(work: impl FnOnce() -> T) -> (T, Option<KvError>) {
    let outer = NOTED.take();
    (work(), NOTED.replace(outer))
}
