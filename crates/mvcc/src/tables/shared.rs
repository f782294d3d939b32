//! The engine as the writer and the readers share it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;
use quorate_storage::{Engine, StorageError, View};

/// The engine, and what readers may see of it.
pub(crate) struct SharedTables {
    engine: Arc<dyn Engine>,
    /// The view that readers use while the engine contains parts of an incomplete run.
    pub(crate) concealed: RwLock<Option<Arc<dyn View>>>,
    /// Whether the engine was emptied, to make room for a snapshot.
    is_discarded: AtomicBool,
    /// Whether the writer holds the lock of `concealed`, so that there is no reader to hide from.
    pub(crate) is_exclusive: AtomicBool,
}

impl SharedTables {
    pub(crate) fn new(engine: Arc<dyn Engine>) -> Self {
        Self {
            engine,
            concealed: RwLock::new(None),
            is_discarded: AtomicBool::new(false),
            is_exclusive: AtomicBool::new(false),
        }
    }

    pub(crate) fn engine(&self) -> &Arc<dyn Engine> {
        &self.engine
    }

    /// Returns a view of the state that readers may see.
    pub(crate) fn view(&self) -> Result<Arc<dyn View>, StorageError> {
        let concealed = self.concealed.read();
        if self.is_discarded() {
            let detail = "it was discarded".to_owned();
            return Err(StorageError::Corrupt { path: "state".into(), offset: 0, detail });
        }
        concealed.clone().map_or_else(|| self.engine.view(), Ok)
    }

    /// Refuses views until [`Self::mark_as_filled`], because the engine is about to be emptied.
    pub(crate) fn mark_as_discarded(&self) {
        let mut concealed = self.concealed.write();
        *concealed = None;
        self.refuse_views();
    }

    /// Does the same for a caller that holds the lock of the concealed view.
    pub(crate) fn refuse_views(&self) {
        self.is_discarded.store(true, Ordering::SeqCst);
    }

    /// Notes that the engine has a content again.
    pub(crate) fn mark_as_filled(&self) {
        self.is_discarded.store(false, Ordering::SeqCst);
    }

    pub(crate) fn is_discarded(&self) -> bool {
        self.is_discarded.load(Ordering::SeqCst)
    }

    /// Keeps the current content of the engine as the readers' view until [`Self::reveal`],
    /// regardless of later writes.
    pub(crate) fn conceal(&self) -> Result<(), StorageError> {
        if self.is_exclusive.load(Ordering::Relaxed) {
            return Ok(());
        }
        let mut concealed = self.concealed.write();
        if concealed.is_none() {
            *concealed = Some(self.engine.view()?);
        }
        Ok(())
    }

    /// Lets readers see the current content of the engine again.
    pub(crate) fn reveal(&self) {
        *self.concealed.write() = None;
    }
}
