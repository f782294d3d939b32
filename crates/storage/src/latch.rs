//! Keeps a store stopped after its first failure.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::StorageError;

/// The first failure of a store, if any. Shared by all threads that use the store.
#[derive(Debug, Default)]
pub(crate) struct FailureLatch {
    /// Whether `cause` is set; avoids the lock in the common case.
    stopped: AtomicBool,
    cause: Mutex<Option<Arc<StorageError>>>,
}

impl FailureLatch {
    /// Returns an error if the store has stopped.
    pub(crate) fn check(&self) -> Result<(), StorageError> {
        match self.cause() {
            None => Ok(()),
            Some(cause) => Err(StorageError::Stopped { cause }),
        }
    }

    /// Returns an error if the store has stopped for another cause than damage of its content. New
    /// content repairs that.
    pub(crate) fn check_restorable(&self) -> Result<(), StorageError> {
        self.check().or_else(|stopped| stopped.corruption().map(drop).ok_or(stopped.clone()))
    }

    /// Lets the store work again if it has stopped because of damage in content that was replaced.
    pub(crate) fn clear_damage(&self) {
        if self.cause().is_some_and(|cause| cause.corruption().is_some()) {
            self.clear();
        }
    }

    /// Stops the store because of `cause` and returns that. A later cause does not replace the
    /// first.
    pub(crate) fn stop(&self, cause: StorageError) -> StorageError {
        self.cause.lock().get_or_insert_with(|| Arc::new(cause.clone()));
        self.stopped.store(true, Ordering::Release);
        cause
    }

    /// Returns the first failure itself, for the call that caused it.
    ///
    /// # Panics
    ///
    /// If the store has not stopped.
    #[cfg(feature = "durable")]
    pub(crate) fn failure(&self) -> StorageError {
        let cause = self.cause().expect("asked only after `is_stopped`");
        StorageError::clone(&cause)
    }

    /// Returns why the store has stopped, if it has.
    fn cause(&self) -> Option<Arc<StorageError>> {
        if self.is_stopped() { self.cause.lock().clone() } else { None }
    }

    /// Returns whether the store has stopped.
    pub(crate) fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Acquire)
    }

    /// Lets the store work again after it was reopened.
    pub(crate) fn clear(&self) {
        let mut cause = self.cause.lock();
        *cause = None;
        self.stopped.store(false, Ordering::Release);
    }
}
