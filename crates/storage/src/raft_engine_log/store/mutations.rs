//! Behaviour of seeded bugs that needs private parts of the parent module.

use super::*;

impl RaftEngineLog {
    /// M159: moves the watermark to the record that is written next.
    pub(super) fn note_ahead(&self) -> Result<(), StorageError> {
        self.owner.as_ref().map_or(Ok(()), |owner| owner.note(self.meta.number + 1))
    }
}
