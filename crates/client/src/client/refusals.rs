//! Notices the refusals that a handler's requests get, whatever error the handler makes of them.

use std::cell::Cell;

use quorate_kv_api::KvError;

use crate::client::error::Error;

/// Who refuses requests for now, although they may be sound.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Refuser {
    /// The limits of one prefix.
    Prefix,
    /// The whole store.
    Store,
}

thread_local! {
    static NOTED: Cell<Option<Refuser>> = const { Cell::new(None) };
}

impl Refuser {
    pub(super) fn of(error: &Error) -> Option<Self> {
        use KvError::{Corrupt, LimitExceeded, NoSpace, NotKnownToAll};
        match error {
            Error::Refused(LimitExceeded { .. } | NotKnownToAll) => Some(Self::Prefix),
            Error::Refused(NoSpace | Corrupt) => Some(Self::Store),
            _ => None,
        }
    }
}

/// Notes an error that the code on this thread receives.
pub(super) fn note(error: &Error) {
    NOTED.set(NOTED.get().max(Refuser::of(error)));
}

/// Returns the result of `work`, which must not unwind, and who has refused it meanwhile.
pub(super) fn during<T>(work: impl FnOnce() -> T) -> (T, Option<Refuser>) {
    let outer = NOTED.take();
    (work(), NOTED.replace(outer))
}
