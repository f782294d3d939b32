//! The changes of consecutive batches.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use super::filter::FilterBuilder;
use super::order::{Cursor, KeyOrder};
use super::rows::{BatchNumber, GROUP_MAX, RowStore};
use super::scan::LayerScan;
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

/// The changed rows of one table. Lock `order` before `rows`.
struct TableChanges {
    table: Table,
    order: Mutex<KeyOrder>,
    rows: RwLock<RowStore>,
}

impl Layer {
    /// Creates a layer without changes.
    pub(super) fn new(tables: impl Iterator<Item = Table>) -> Self {
        let new = |table| TableChanges { table, order: Mutex::default(), rows: RwLock::default() };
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

    /// Does the same with the memory of this layer; `None` while there are copies of it.
    pub(super) fn into_successor(mut self) -> Option<Self> {
        let successor = self.successor();
        for (old, new) in Arc::get_mut(&mut self.tables)?.iter_mut().zip(&*successor.tables) {
            old.rows.get_mut().clear();
            *new.rows.write() = std::mem::take(old.rows.get_mut());
        }
        Some(successor)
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
        let mut group = [(&[][..], None); GROUP_MAX];
        while let Some(first) = ops.peek().copied() {
            let index = self.index_of(first.table());
            if let WriteOp::DeleteRange { range, .. } = first {
                self.delete_range(index, range);
                ops.next();
                continue;
            }
            let mut count = 0;
            while count < GROUP_MAX {
                let (key, change) = match ops.peek().filter(|op| op.table() == first.table()) {
                    Some(WriteOp::Put { key, value, .. }) => (*key, Some(*value)),
                    Some(WriteOp::Delete { key, .. }) => (*key, None),
                    Some(WriteOp::DeleteRange { .. }) | None => break,
                };
                group[count] = (key, change);
                count += 1;
                self.count(key.len(), change.map_or(0, <[u8]>::len));
                ops.next();
            }
            let mut rows = tables[index].rows.write();
            let before = keys_overhead(&rows);
            rows.set_all(&group[..count], self.last);
            self.overhead += keys_overhead(&rows) - before;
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
        self.overhead += VERSION_OVERHEAD;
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

    /// Returns the rows of `range`, for [`Self::scan`].
    pub(super) fn cursor(&self, index: usize, range: &KeyRange, direction: Direction) -> Cursor {
        let TableChanges { order, rows, .. } = &self.tables[index];
        order.lock().cursor(rows, range, direction)
    }

    /// Returns the rows of a cursor, except those that later batches added.
    pub(super) fn scan(&self, index: usize, cursor: Cursor) -> LayerScan<'_> {
        LayerScan::new(&self.tables[index].rows, self.last, cursor)
    }

    /// Returns the number of its last batch.
    pub(super) fn last(&self) -> BatchNumber {
        self.last
    }

    /// Returns the keys of `range` that the batches after `after` have changed; `None` if a
    /// deleted range may hide further ones, or if there are too many changes to examine.
    pub(super) fn changed_keys(
        &self,
        index: usize,
        range: &KeyRange,
        after: BatchNumber,
    ) -> Option<Vec<Bytes>> {
        let rows = self.tables[index].rows.read();
        let changes = rows.changes_between(after, self.last);
        let may_hide_keys =
            self.range_deletion > after && self.deleted[index].overlapping(range).next().is_some();
        if may_hide_keys || changes.len() > EXAMINED_CHANGES_MAX {
            return None;
        }
        let keys = changes.map(|change| rows.changed_key(change));
        Some(keys.filter(|key| range.contains(key)).map(Bytes::copy_from_slice).collect())
    }

    pub(super) fn deleted(&self, index: usize) -> &Ranges {
        &self.deleted[index]
    }

    /// Writes the net effect of the layer to `engine`. The layer must be frozen.
    pub(super) fn write_to(
        &self,
        engine: &dyn Engine,
        filter: Option<&mut FilterBuilder>,
    ) -> Result<(), StorageError> {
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
        if let Some(filter) = filter {
            ops.retain(|op| filter.admit(op));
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

/// Returns the memory that it takes to find, sort and spill rows. The order has a copy of each key.
fn keys_overhead(rows: &RowStore) -> u64 {
    rows.keys_size() as u64 + u64::from(rows.len()) * KEY_OVERHEAD
}

/// The writer takes about a quarter of a millisecond for so many.
const EXAMINED_CHANGES_MAX: usize = 16_384;

/// The memory of a change besides its bytes.
const VERSION_OVERHEAD: u64 = 36;

/// The entries of a key in the index, in the order, and in the list of a spill.
const KEY_OVERHEAD: u64 = 52 + size_of::<WriteOp<'_>>() as u64;

/// A deleted range counts as this many bytes, so that a layer has only hundreds. Their list is
/// copied for each new one, and RocksDB sorts them again for reads.
const RANGE_OVERHEAD: u64 = 128 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_successor_has_the_memory_but_no_rows_of_a_layer_without_copies() {
        let table = Table("table");
        let mut layer = Layer::new([table].into_iter());
        for round in 0..3_u32 {
            let keys = (round * 500..round * 500 + 1_000).map(u32::to_be_bytes);
            let value = Bytes::from(vec![round as u8; 300]);
            let mut batch = WriteBatch::new();
            keys.clone().for_each(|key| batch.put(table, key, &value));
            layer.apply(&batch);
            let rows = layer.scan(0, layer.cursor(0, &KeyRange::all(), Direction::Forward));
            assert!(rows.eq(keys.map(|key| (key.to_vec().into(), Some(value.clone())))));
            assert_eq!(layer.get(0, &[0; 4]).is_some(), round == 0);
            assert!(layer.clone().into_successor().is_none());
            layer = layer.into_successor().unwrap();
        }
    }
}
