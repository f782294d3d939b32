//! Runs for which readers wait, because there is no memory for their view.
//!
//! A long run hides its parts behind a view of the former state, and that view keeps the rows that
//! the run deletes. A member sets memory aside for this. But data may be larger than their room,
//! as after a container has shrunk. Their deletion must then reuse the rows as it goes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::RwLockWriteGuard;
use quorate_storage::View;

use crate::auth::AuthState;
use crate::read::shared::SharedState;

/// Blocks all readers until it ends.
pub(super) struct ReaderExclusion<'a> {
    shared: &'a SharedState,
    auth: RwLockWriteGuard<'a, AuthState>,
    _concealed: RwLockWriteGuard<'a, Option<Arc<dyn View>>>,
    is_run_written: bool,
}

impl<'a> ReaderExclusion<'a> {
    /// Begins the exclusion if memory is short.
    pub(super) fn if_needed(shared: &'a SharedState) -> Option<Self> {
        if !shared.is_memory_short() {
            return None;
        }
        let auth = shared.auth.write();
        let concealed = shared.tables.concealed.write();
        shared.tables.is_exclusive.store(true, Ordering::Relaxed);
        Some(Self { shared, auth, _concealed: concealed, is_run_written: false })
    }

    /// Lets readers see a run that is written, together with its users and roles.
    pub(super) fn end(mut self, auth: &AuthState) {
        self.auth.clone_from(auth);
        self.is_run_written = true;
    }
}

impl Drop for ReaderExclusion<'_> {
    fn drop(&mut self) {
        self.shared.tables.is_exclusive.store(false, Ordering::Relaxed);
        if !self.is_run_written {
            // The tables may have parts of a run that has failed.
            self.shared.tables.refuse_views();
        }
    }
}
