//! Checks that a member orders the flushes that its limits require.

use crate::violation::Violation;

/// The flushes of one incarnation of a member.
#[derive(Debug)]
pub(crate) struct FlushOracle {
    /// Applied index at the last flush or installed snapshot.
    since: u64,
    under_way: bool,
    /// Bytes that a flush writes at least. The log may grow by as much before one is due.
    size: u64,
}

impl FlushOracle {
    /// Creates the record of a member that was opened at `applied`: that state needs no flush.
    pub(crate) fn opened(applied: u64) -> Self {
        Self { since: applied, under_way: false, size: 0 }
    }

    /// Checks a member after it was polled; `ordered` is the flush that it orders now.
    pub(crate) fn look(
        &mut self,
        member: u64,
        ordered: Option<u64>,
        applied: u64,
        entries_max: u64,
    ) -> Result<(), Violation> {
        if let Some(index) = ordered {
            *self = Self { since: index, under_way: true, size: self.size };
        }
        let entries = applied.saturating_sub(self.since);
        let entries_max = entries_max.max(self.size.div_ceil(ENTRY_SIZE_MIN));
        Violation::unless(self.under_way || entries < entries_max, "flush-due", || {
            format!("member {member} applied {entries} entries up to {applied} and flushes none")
        })
    }

    /// Records that a flush has finished, and how many bytes the next one writes at least.
    pub(crate) fn done(&mut self, size: u64) {
        self.under_way = false;
        self.size = size;
    }

    /// Records that a snapshot, which is already persisted, replaced the state.
    pub(crate) fn installed(&mut self, index: u64) {
        self.since = self.since.max(index);
    }
}

/// Every entry takes at least so many bytes in the log.
const ENTRY_SIZE_MIN: u64 = 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flushes_are_due_after_the_limit_of_entries_and_one_at_a_time() {
        let mut flushes = FlushOracle::opened(100);
        assert!(flushes.look(1, None, 109, 10).is_ok());
        assert!(flushes.look(1, Some(110), 110, 10).is_ok());
        assert!(flushes.look(1, None, 150, 10).is_ok());
        flushes.done(0);
        assert!(flushes.look(1, None, 119, 10).is_ok());
        assert!(flushes.look(1, None, 120, 10).is_err());
        flushes.installed(115);
        assert!(flushes.look(1, None, 120, 10).is_ok());
        assert!(flushes.look(1, Some(120), 120, 10).is_ok());
        flushes.done(20 * ENTRY_SIZE_MIN);
        assert!(flushes.look(1, None, 139, 10).is_ok());
        assert!(flushes.look(1, None, 140, 10).is_err());
    }
}
