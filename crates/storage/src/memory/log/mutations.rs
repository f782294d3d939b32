//! Behaviour of seeded bugs that needs private parts of the parent module.

use super::*;

impl MemoryLog {
    /// Mutant M33: continues after a failed sync. The operating system then treats the bytes as
    /// clean and never writes them.
    pub(super) fn is_forgotten(&self, content: &mut LogContent) -> bool {
        if self.check(FaultPoint::Sync).is_err() {
            self.shared.latch.clear();
            content.forgotten = true;
        }
        content.forgotten
    }
}
