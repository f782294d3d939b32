//! Damage of the state. In a cluster it suspends all reads and writes until a snapshot from another
//! member has replaced the state.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::StoreError;
use crate::auth::AuthState;
use crate::store::reader::Reader;
use crate::store::shared::SharedState;

/// The first damage that was found in the present content of the engine.
#[derive(Default)]
pub(crate) struct Damage {
    cause: Mutex<Option<StoreError>>,
    /// Whether the state waits for a snapshot. Every read asks, so that takes no lock.
    awaits_repair: AtomicBool,
    /// The cause of the latest repair, until it is reported. A repair may be over by then.
    unreported: Mutex<Option<StoreError>>,
}

impl Damage {
    pub(crate) fn awaits_repair(&self) -> bool {
        self.awaits_repair.load(Ordering::SeqCst)
    }

    /// Returns [`StoreError::Repairing`] while the state waits for a snapshot.
    pub(crate) fn check(&self) -> Result<(), StoreError> {
        let cause = self.awaits_repair().then(|| self.cause.lock().clone()).flatten();
        cause.map_or(Ok(()), |cause| Err(StoreError::Repairing { cause: Arc::new(cause) }))
    }

    fn record(&self, failure: &StoreError, is_repairable: bool) {
        let mut cause = self.cause.lock();
        cause.get_or_insert_with(|| failure.clone());
        if is_repairable && !self.awaits_repair.swap(true, Ordering::SeqCst) {
            *self.unreported.lock() = Some(failure.clone());
        }
    }

    /// Forgets the damage, because the content of the engine was replaced.
    pub(crate) fn clear(&self) {
        let mut cause = self.cause.lock();
        *cause = None;
        self.awaits_repair.store(false, Ordering::SeqCst);
    }
}

impl SharedState {
    /// Records a failure if it is damage. A lone member goes on with what it can still read.
    pub(crate) fn note(&self, failure: &StoreError) {
        if failure.is_damage() {
            let has_peers = self.members.lock().list().count() > 1;
            self.damage.record(failure, has_peers);
        }
    }
}

impl Reader {
    /// Records an error returned by one of these methods if it means that data is damaged.
    /// [`Self::damage`] then returns it. If the cluster has other members, reads and writes fail
    /// with [`StoreError::Repairing`] until a snapshot is installed.
    pub fn note(&self, failure: &StoreError) {
        self.shared.note(failure);
    }

    /// Returns the first damage recorded since the store was opened or has installed a snapshot.
    pub fn damage(&self) -> Option<StoreError> {
        self.shared.damage.cause.lock().clone()
    }

    /// Returns the cause of a repair that has begun since the last call.
    #[doc(hidden)]
    pub fn take_new_damage(&self) -> Option<StoreError> {
        self.shared.damage.unreported.lock().take()
    }

    /// Checks that the state does not wait for its repair.
    ///
    /// # Errors
    ///
    /// [`StoreError::Repairing`].
    #[doc(hidden)]
    pub fn check_intact(&self) -> Result<(), StoreError> {
        self.shared.damage.check()
    }

    /// Lets the state wait for a snapshot, because the real one was lost for this `cause`. Its
    /// users are unknown until then, so no client is let in.
    #[doc(hidden)]
    pub fn mark_as_lost(&self, cause: &StoreError) {
        self.shared.damage.record(cause, true);
        *self.shared.auth.write() = AuthState::locked();
    }
}
