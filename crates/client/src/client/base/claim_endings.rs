//! Counts the requests that have ended the claim of a job or a tick, or may have.
//!
//! When the key of a claim is gone, that count tells an end by its handler from a loss.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Weak};

use crate::client::base::error::Error;
use crate::client::base::pending::Pending;

#[derive(Clone, Default)]
pub(crate) struct ClaimEndings(Arc<AtomicU32>);

impl ClaimEndings {
    pub(crate) fn may_have_ended(&self) -> bool {
        self.0.load(Ordering::SeqCst) > 0
    }

    /// Counts a request before it is sent.
    pub(crate) fn note_sending(&self) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }

    /// Stops counting a request that is known to have had no effect.
    pub(crate) fn note_result(&self, has_succeeded: Result<bool, &Error>) {
        if !has_succeeded.unwrap_or_else(Error::is_outcome_unknown) {
            self.0.fetch_sub(1, Ordering::SeqCst);
        }
    }

    /// Sends a request, and counts it until it is known to have had no effect.
    pub(crate) fn counting<T: 'static>(
        self,
        send: impl FnOnce() -> Pending<T>,
        has_succeeded: fn(&T) -> bool,
    ) -> Pending<T> {
        self.note_sending();
        send().then_result(move |result| {
            self.note_result(result.as_ref().map(has_succeeded));
            result
        })
    }

    /// Returns the count, for a simulation.
    pub(crate) fn observed(&self) -> Weak<AtomicU32> {
        Arc::downgrade(&self.0)
    }
}
