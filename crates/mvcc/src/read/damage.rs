//! Damage of the state. In a cluster it suspends all reads and writes until a snapshot from another
//! member has replaced the state, or until it turns out that no member sends one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::StoreError;
use crate::auth::AuthState;
use crate::read::Reader;
use crate::read::shared::SharedState;

/// The first damage that was found in the present content of the engine.
#[derive(Default)]
pub(crate) struct FirstDamage {
    cause: Mutex<Option<StoreError>>,
    /// Whether the state waits for a snapshot. Every read asks, so that takes no lock.
    awaits_repair: AtomicBool,
    /// Whether the state is lost, or a write to it has failed.
    is_unusable: AtomicBool,
    /// Whether the state is used in spite of its damage, because no snapshot has arrived.
    is_stranded: AtomicBool,
    /// Held while entries are applied, and while the content of the engine is replaced.
    pub(crate) writer: Mutex<()>,
    /// The cause of the latest repair, until it is reported. A repair may be over by then.
    unreported: Mutex<Option<StoreError>>,
}

impl FirstDamage {
    pub(crate) fn awaits_repair(&self) -> bool {
        self.awaits_repair.load(Ordering::SeqCst)
    }

    /// Returns [`StoreError::Repairing`] while the state waits for a snapshot.
    pub(crate) fn check(&self) -> Result<(), StoreError> {
        let cause = self.awaits_repair().then(|| self.cause.lock().clone()).flatten();
        cause.map_or(Ok(()), |cause| Err(StoreError::Repairing { cause: Arc::new(cause) }))
    }

    fn is_usable(&self) -> bool {
        !self.is_unusable.load(Ordering::SeqCst)
    }

    /// Notes that the state cannot be used again, whatever the peers have.
    pub(crate) fn mark_as_unusable(&self) {
        self.is_unusable.store(true, Ordering::SeqCst);
    }

    fn record(&self, failure: &StoreError, is_repairable: bool) {
        let mut cause = self.cause.lock();
        cause.get_or_insert_with(|| failure.clone());
        let goes_on = self.is_stranded.load(Ordering::SeqCst) && self.is_usable();
        if is_repairable && !goes_on && !self.awaits_repair.swap(true, Ordering::SeqCst) {
            *self.unreported.lock() = Some(failure.clone());
        }
    }

    /// Forgets the damage, because the content of the engine was replaced.
    pub(crate) fn clear(&self) {
        let mut cause = self.cause.lock();
        *cause = None;
        self.is_unusable.store(false, Ordering::SeqCst);
        self.is_stranded.store(false, Ordering::SeqCst);
        self.awaits_repair.store(false, Ordering::SeqCst);
    }
}

impl SharedState {
    /// Records a failure if it is damage. A lone member goes on with what it can still read.
    pub(crate) fn note(&self, failure: &StoreError) {
        if failure.is_damage() {
            let has_peers = self.members.lock().list().count() > 1;
            if self.engine().view().is_err() {
                self.damage.mark_as_unusable();
            }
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
    pub fn take_new_damage(&self) -> Option<StoreError> {
        self.shared.damage.unreported.lock().take()
    }

    /// Checks that the state does not wait for its repair.
    ///
    /// # Errors
    ///
    /// [`StoreError::Repairing`].
    pub fn check_intact(&self) -> Result<(), StoreError> {
        self.shared.damage.check()
    }

    /// Returns whether no more than reads of the state have failed.
    pub fn is_usable(&self) -> bool {
        self.shared.damage.is_usable()
    }

    /// Ends the wait for a snapshot if the state is usable. Only reads that meet the damage fail
    /// from then on.
    pub fn resume(&self) {
        let damage = &self.shared.damage;
        let cause = damage.cause.lock();
        if cause.is_some() && damage.is_usable() {
            damage.is_stranded.store(true, Ordering::SeqCst);
            damage.awaits_repair.store(false, Ordering::SeqCst);
        }
        drop(cause);
        self.shared.announcer().wake_everybody();
        self.shared.v2().announcer.wake_everybody();
    }

    /// Lets a damaged state wait for a snapshot again.
    pub fn suspend(&self) {
        let damage = &self.shared.damage;
        let cause = damage.cause.lock();
        damage.is_stranded.store(false, Ordering::SeqCst);
        damage.awaits_repair.store(cause.is_some(), Ordering::SeqCst);
    }

    /// Lets the state wait for a snapshot, because the real one was lost for this `cause`. Its
    /// users are unknown until then, so no client is let in.
    pub fn mark_as_lost(&self, cause: &StoreError) {
        self.shared.damage.mark_as_unusable();
        self.shared.damage.record(cause, true);
        *self.shared.auth.write() = AuthState::locked();
    }

    /// Empties the engine durably, and lets the state wait for a snapshot for this `cause`. Nothing
    /// is applied or installed between the call of `is_useless` and that.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`].
    pub fn discard_if(
        &self,
        is_useless: impl FnOnce() -> bool,
        cause: &StoreError,
    ) -> Result<(), StoreError> {
        let shared = &self.shared;
        let _writer = shared.damage.writer.lock();
        if !is_useless() {
            return Ok(());
        }
        let empty = shared.engine().restore()?;
        shared.damage.mark_as_unusable();
        shared.damage.record(cause, true);
        shared.gc().lock().end();
        shared.forget_changes(i64::MAX);
        shared.tables.mark_as_discarded();
        Ok(empty.commit()?)
    }

    /// Returns whether [`Self::discard_if`] has emptied the engine since the last snapshot.
    pub fn is_discarded(&self) -> bool {
        self.shared.tables.is_discarded()
    }
}
