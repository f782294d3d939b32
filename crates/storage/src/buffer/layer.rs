//! The changes of consecutive batches.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use super::order::{Cursor, KeyOrder};
use super::rows::{BatchNumber, RowNumber, RowStore};
use super::tombstones::{EmptyRanges, LayerState};
use crate::ranges::Ranges;
use crate::{ContentBound, Direction, Engine, KeyRange, StorageError, Table, WriteBatch, WriteOp};

/// The changes of all tables up to some batch.
///
/// Copies are cheap. They share the rows, and ignore those of later batches. So only the newest
/// copy may take another batch.
#[derive(Clone)]
pub(super) struct Layer {
    tables: Arc<[TableChanges]>,
    /// The deleted ranges of each table. They hide rows of older layers only.
    deleted: Arc<Vec<Ranges>>,
    last: BatchNumber,
    /// The last batch that deleted a range.
    range_deletion: BatchNumber,
    bound: ContentBound,
    /// The memory besides the bytes of `bound`.
    overhead: u64,
}

/// The changed rows of one table. Lock `order` or `empty` before `rows`.
struct TableChanges {
    table: Table,
    order: Mutex<KeyOrder>,
    empty: Mutex<EmptyRanges>,
    rows: RwLock<RowStore>,
}

/// A key, and its value unless it is deleted.
pub(super) type ChangedRow = (Bytes, Option<Bytes>);

impl Layer {
    /// Creates a layer without changes.
    pub(super) fn new(tables: impl Iterator<Item = Table>) -> Self {
        let new = |table| TableChanges {
            table,
            order: Mutex::default(),
            empty: Mutex::default(),
            rows: RwLock::default(),
        };
        let tables: Arc<[TableChanges]> = tables.map(new).collect();
        let deleted = Arc::new(vec![Ranges::default(); tables.len()]);
        Self {
            tables,
            deleted,
            last: 0,
            range_deletion: 0,
            bound: ContentBound::default(),
            overhead: 0,
        }
    }

    /// Creates a layer of the same tables without changes.
    pub(super) fn successor(&self) -> Self {
        Self::new(self.tables.iter().map(|changes| changes.table))
    }

    /// Returns the index of a table, which the other methods take.
    ///
    /// # Panics
    ///
    /// If the layer was not created with this table.
    pub(super) fn index_of(&self, table: Table) -> usize {
        let index = self.tables.iter().position(|changes| changes.table == table);
        assert!(index.is_some(), "the engine was opened without the table {}", table.0);
        index.expect("the line above stops if the table is unknown")
    }

    pub(super) fn apply(&mut self, batch: &WriteBatch) {
        if batch.is_empty() {
            return;
        }
        self.last += 1;
        let tables = Arc::clone(&self.tables);
        let mut ops = batch.ops().peekable();
        while let Some(first) = ops.peek().copied() {
            let index = self.index_of(first.table());
            if let WriteOp::DeleteRange { range, .. } = first {
                self.delete_range(index, range);
                ops.next();
                continue;
            }
            let mut rows = tables[index].rows.write();
            for _ in 0..LOCKED_MAX {
                let (key, change) = match ops.peek().filter(|op| op.table() == first.table()) {
                    Some(WriteOp::Put { key, value, .. }) => (*key, Some(*value)),
                    Some(WriteOp::Delete { key, .. }) => (*key, None),
                    Some(WriteOp::DeleteRange { .. }) | None => break,
                };
                rows.set(key, change, self.last);
                self.count(key.len(), change.map_or(0, <[u8]>::len));
                ops.next();
            }
        }
    }

    fn delete_range(&mut self, index: usize, range: &KeyRange) {
        let tables = Arc::clone(&self.tables);
        for row in self.cursor(index, range, Direction::Forward) {
            let mut rows = tables[index].rows.write();
            if rows.change(row, self.last).flatten().is_some() {
                let key = rows.key(row).to_vec();
                rows.set(&key, None, self.last);
                self.count(0, 0);
            }
        }
        Arc::make_mut(&mut self.deleted)[index].add(range);
        self.range_deletion = self.last;
        let keys = range.start.len() + range.end.as_ref().map_or(0, Bytes::len);
        self.overhead += keys as u64 + RANGE_OVERHEAD;
    }

    fn count(&mut self, key_len: usize, value_len: usize) {
        self.bound.records += 1;
        self.bound.bytes += (key_len + value_len) as u64;
        // The order has a copy of the key.
        self.overhead += key_len as u64 + ROW_OVERHEAD;
    }

    /// Returns `None` if the key is unchanged, and `Some(None)` if it is deleted.
    pub(super) fn get(&self, index: usize, key: &[u8]) -> Option<Option<Bytes>> {
        if self.is_empty() {
            return None;
        }
        let rows = self.tables[index].rows.read();
        match rows.find(key).and_then(|row| rows.change(row, self.last)) {
            Some(change) => Some(change.map(Bytes::copy_from_slice)),
            None => self.deleted[index].contains(key).then_some(None),
        }
    }

    /// Returns the rows of `range`, for [`Self::row`].
    pub(super) fn cursor(&self, index: usize, range: &KeyRange, direction: Direction) -> Cursor {
        let TableChanges { order, rows, .. } = &self.tables[index];
        order.lock().cursor(rows, range, direction)
    }

    /// Returns a row; `None` if a later batch added it.
    pub(super) fn row(&self, index: usize, row: RowNumber) -> Option<ChangedRow> {
        let rows = self.tables[index].rows.read();
        let value = rows.change(row, self.last)?.map(Bytes::copy_from_slice);
        Some((Bytes::copy_from_slice(rows.key(row)), value))
    }

    /// Returns the end of a stretch after `key` with no rows here or below, if one is known.
    pub(super) fn empty_until(&self, index: usize, key: &[u8]) -> Option<Bytes> {
        let TableChanges { empty, rows, .. } = &self.tables[index];
        empty.lock().end_after(rows, self.state(), key)
    }

    /// Records that a range has no rows here or below.
    pub(super) fn note_empty(&self, index: usize, range: &KeyRange) {
        let TableChanges { empty, rows, .. } = &self.tables[index];
        empty.lock().add(rows, self.state(), range);
    }

    fn state(&self) -> LayerState {
        LayerState { batch: self.last, range_deletion: self.range_deletion }
    }

    pub(super) fn deleted(&self, index: usize) -> &Ranges {
        &self.deleted[index]
    }

    /// Writes the net effect of the layer to `engine`. The layer must be frozen.
    pub(super) fn write_to(&self, engine: &dyn Engine) -> Result<(), StorageError> {
        let all = KeyRange::all();
        let cursors: Vec<Cursor> =
            (0..self.tables.len()).map(|it| self.cursor(it, &all, Direction::Forward)).collect();
        let locked: Vec<_> = self.tables.iter().map(|changes| changes.rows.read()).collect();
        let mut ops = Vec::with_capacity(locked.iter().map(|rows| rows.len() as usize).sum());
        for (index, (cursor, rows)) in cursors.into_iter().zip(&locked).enumerate() {
            let table = self.tables[index].table;
            let ranges = self.deleted[index].list().iter();
            ops.extend(ranges.map(|range| WriteOp::DeleteRange { table, range }));
            ops.extend(cursor.filter_map(|row| {
                let key = rows.key(row);
                Some(match rows.change(row, self.last)? {
                    Some(value) => WriteOp::Put { table, key, value },
                    None => WriteOp::Delete { table, key },
                })
            }));
        }
        engine.write_sorted(&ops)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.last == 0
    }

    /// Returns the number and size of all versions of rows.
    pub(super) fn bound(&self) -> ContentBound {
        self.bound
    }

    /// Returns the approximate memory in bytes.
    pub(super) fn memory_bytes(&self) -> u64 {
        self.bound.bytes + self.overhead
    }
}

/// Readers of a table wait while at most so many rows are added to it.
const LOCKED_MAX: usize = 256;

/// The memory of a row besides its bytes: its version, and its entries in three lists.
const ROW_OVERHEAD: u64 = 88;

/// A deleted range counts as this many bytes, so that a layer has only hundreds. Their list is
/// copied for each new one, and RocksDB sorts them again for reads.
const RANGE_OVERHEAD: u64 = 128 << 10;
