//! Behaviour of seeded bugs that needs private parts of the parent module.

use super::*;

impl<T, R> Core<T, R> {
    /// M152: ends the restriction as soon as the `raft` crate ends the transfer.
    pub(crate) fn forget_ended_transfer(&mut self) {
        if self.raw.raft.lead_transferee.is_none() {
            self.promises.transferred_in = 0;
        }
    }
}
