//! Measures how much of a store is current data, which no compaction removes.

use bytes::Bytes;
use quorate_storage::KeyRange;

use crate::budget::Budget;
use crate::{HISTORY, LIVE, Reader, StoreError, TABLES, VERSIONS};

/// Adds up the current data in steps. Each step has a view of its own, so the result is an
/// estimate while the store changes. Not for applications.
#[derive(Debug, Default)]
pub struct UsageScan {
    /// The index of the table that is being read, and its next key.
    table: usize,
    next: Bytes,
    size: u64,
}

impl UsageScan {
    /// Reads about `records_max` records. At the end, returns the bytes of the current data, and
    /// those of the whole store. Both are before compression.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`].
    pub fn step(
        &mut self,
        reader: &Reader,
        records_max: usize,
    ) -> Result<Option<(u64, u64)>, StoreError> {
        let view = reader.shared.tables.view()?;
        let mut budget = Budget::exactly(records_max.max(1));
        while let Some(&table) = TABLES.get(self.table) {
            // The current version of a key is also in the history.
            let copies = if table == LIVE { 2 } else { 1 };
            let range = KeyRange { start: std::mem::take(&mut self.next), end: None };
            let is_history = table == HISTORY || table == VERSIONS;
            for row in (!is_history).then(|| view.bulk_scan(table, &range)).into_iter().flatten() {
                let (key, value) = row?;
                if budget.is_spent() {
                    self.next = key;
                    return Ok(None);
                }
                budget.spend(value.len());
                self.size += copies * ((key.len() + value.len()) as u64 + ROW_OVERHEAD);
            }
            self.table += 1;
        }
        let all = view.content_bound()?;
        Ok(Some((self.size, all.bytes + all.records * ROW_OVERHEAD)))
    }
}

/// The most that an engine counts for a row besides its key and value.
const ROW_OVERHEAD: u64 = 100;
