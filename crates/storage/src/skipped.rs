//! Counts the deleted rows that scans step over. A scan returns no trace of them, so the write
//! buffer learns here what the scan of the engine below has cost.

use std::cell::Cell;

/// Returns how many deleted rows the scans of this thread have stepped over. Not for applications.
pub fn skipped_rows() -> u64 {
    SKIPPED.get()
}

pub(crate) fn note_skipped_rows(count: u64) {
    SKIPPED.set(SKIPPED.get() + count);
}

thread_local! {
    static SKIPPED: Cell<u64> = const { Cell::new(0) };
}
