//! The engine as the writer and the readers share it.

use std::sync::Arc;

use parking_lot::RwLock;
use quorate_storage::{Engine, StorageError, View};

/// The engine, and what readers may see of it.
pub(crate) struct SharedTables {
    engine: Arc<dyn Engine>,
    /// The view that readers use while the engine contains parts of an incomplete run.
    pub(crate) concealed: RwLock<Option<Arc<dyn View>>>,
}

impl SharedTables {
    pub(crate) fn new(engine: Arc<dyn Engine>) -> Self {
        Self { engine, concealed: RwLock::new(None) }
    }

    pub(crate) fn engine(&self) -> &Arc<dyn Engine> {
        &self.engine
    }

    /// Returns a view of the state that readers may see.
    pub(crate) fn view(&self) -> Result<Arc<dyn View>, StorageError> {
        let concealed = self.concealed.read();
        concealed.clone().map_or_else(|| self.engine.view(), Ok)
    }

    /// Keeps the current content of the engine as the readers' view until [`Self::reveal`],
    /// regardless of later writes.
    pub(crate) fn conceal(&self) -> Result<(), StorageError> {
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
