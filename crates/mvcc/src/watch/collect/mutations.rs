//! Behaviour of seeded bugs that needs private parts of the parent module.

use super::*;

impl<'a> BatchBuilder<'a> {
    /// M07: repeats the revision `last` if it was delivered, instead of continuing at `end`.
    pub(crate) fn repeating(&self, last: i64, end: WatchPosition) -> WatchPosition {
        if self.has_begun(last) { WatchPosition::at(last) } else { end }
    }
}
