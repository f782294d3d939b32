//! The rows of one table of a layer, in the order of a cursor.

use std::collections::VecDeque;

use bytes::Bytes;
use parking_lot::RwLock;

use super::order::Cursor;
use super::rows::{BatchNumber, GROUP_MAX, RowStore};
use crate::copier::RowCopier;

/// A key, and its value unless it is deleted.
pub(super) type ChangedRow = (Bytes, Option<Bytes>);

/// Copies rows in groups, which grow with the number of rows so far.
pub(super) struct LayerScan<'a> {
    rows: &'a RwLock<RowStore>,
    last: BatchNumber,
    cursor: Cursor,
    copier: RowCopier,
    group: VecDeque<ChangedRow>,
    count: usize,
}

impl<'a> LayerScan<'a> {
    /// Begins a scan of the rows as they were after the batch `last`.
    pub(super) fn new(rows: &'a RwLock<RowStore>, last: BatchNumber, cursor: Cursor) -> Self {
        Self { rows, last, cursor, copier: RowCopier::default(), group: VecDeque::new(), count: 0 }
    }

    fn copy_group(&mut self) {
        let rows = self.rows.read();
        let mut size = 0;
        for row in self.cursor.by_ref().take((self.count / 4).clamp(1, GROUP_MAX)) {
            self.count += 1;
            let Some(change) = rows.change(row, self.last) else { continue };
            let key = self.copier.keys.copy(rows.key(row));
            size += key.len() + change.map_or(0, <[u8]>::len);
            self.group.push_back((key, change.map(|value| self.copier.values.copy(value))));
            if size >= GROUP_SIZE_MAX {
                break;
            }
        }
    }
}

impl Iterator for LayerScan<'_> {
    type Item = ChangedRow;

    #[inline]
    fn next(&mut self) -> Option<ChangedRow> {
        while self.group.is_empty() && !self.cursor.is_empty() {
            self.copy_group();
        }
        self.group.pop_front()
    }
}

/// The writer waits while so many bytes are copied.
const GROUP_SIZE_MAX: usize = 32 << 10;
