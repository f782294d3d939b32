//! Copies of the ranges that consist mostly of deleted rows.
//!
//! A scan steps over each deleted row, in a layer and in the engine below. Where keys come and go,
//! those are many more than the rows that it returns. Such a scan leaves a copy of its rows in a
//! tree, which knows no deleted rows. The writer applies each batch to that tree, too. So later
//! scans cost what they return, in both directions and after any number of spills.
//!
//! A copy always has exactly the keys of its range, in the view to which it belongs. It has their
//! values if those are short. An empty value says that a scan must look the key up.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use super::rows::BatchNumber;
use crate::btree::BTree;
use crate::copier::RowCopier;
use crate::ranges::Ranges;
use crate::{Direction, KeyRange, Table, WriteBatch, WriteOp};

/// A key and its value.
pub(super) type Row = (Bytes, Bytes);

/// The copies of all tables. Clones are cheap, and share what is equal.
#[derive(Clone, Default)]
pub(super) struct RangeCopies(Arc<Vec<TableCopies>>);

#[derive(Clone)]
struct TableCopies {
    table: Table,
    ranges: Arc<Ranges>,
    /// The memory of `ranges`.
    ranges_size: u64,
    /// All rows of these ranges, and no others.
    rows: BTree,
}

/// All rows that a range has had in one view.
pub(super) struct ScannedRange {
    pub(super) table: Table,
    pub(super) range: KeyRange,
    pub(super) rows: Vec<Row>,
    /// The number of the view's active layer, and its last batch.
    pub(super) layer: u64,
    pub(super) batch: BatchNumber,
}

/// The copies of one view. Its scans add to them.
pub(super) struct ViewCopies {
    own: RwLock<RangeCopies>,
    pub(super) inbox: Arc<CopyInbox>,
}

/// What scans have read, for the writer. Their views may be older than its own.
#[derive(Default)]
pub(super) struct CopyInbox {
    waiting: Mutex<Vec<ScannedRange>>,
    /// The most memory of the copies, and again of what waits here.
    size_max: AtomicU64,
}

impl RangeCopies {
    /// Returns the keys with which a scan of `range` begins, as far as all or none of them are
    /// copied, and whether they are.
    pub(super) fn first_part(
        &self,
        table: Table,
        range: &KeyRange,
        direction: Direction,
    ) -> (KeyRange, bool) {
        match self.of(table) {
            Some(copies) => copies.ranges.first_part(range, direction),
            None => (range.clone(), false),
        }
    }

    /// Returns whether some keys of `range` are copied.
    pub(super) fn overlaps(&self, table: Table, range: &KeyRange) -> bool {
        self.of(table).is_some_and(|copies| copies.ranges.overlapping(range).next().is_some())
    }

    /// Returns the first rows of a range that is copied.
    pub(super) fn rows(
        &self,
        table: Table,
        (range, direction): (&KeyRange, Direction),
        count_max: usize,
        copier: &mut RowCopier,
    ) -> Vec<Row> {
        let btree = &self.of(table).expect("the range is copied").rows;
        let ranks = btree.rank_range(range);
        let mut rows = match direction {
            Direction::Forward => btree.rows(ranks),
            Direction::Backward => btree.rows_backward(ranks),
        };
        std::iter::from_fn(|| rows.next_shared(copier)).take(count_max).collect()
    }

    /// Adds a copy. If there is no room for it, the longest one goes, and then all others.
    pub(super) fn add(&mut self, scanned: &ScannedRange, size_max: u64) {
        if self.size() + scanned.size() > size_max {
            self.remove_longest();
        }
        if self.size() + scanned.size() > size_max {
            *self = Self::default();
        }
        let tables = Arc::make_mut(&mut self.0);
        tables.retain(|copies| copies.ranges.list().len() < RANGES_MAX);
        let known = tables.iter().position(|copies| copies.table == scanned.table);
        let position = known.unwrap_or_else(|| {
            tables.push(TableCopies::new(scanned.table));
            tables.len() - 1
        });
        let copies = &mut tables[position];
        copies.change_ranges(|ranges| ranges.add(&scanned.range));
        copies.rows.delete_range(&scanned.range);
        for (key, value) in &scanned.rows {
            copies.rows.put(key, value);
        }
    }

    /// Removes the copy with the most rows, so that a list that never fits spares the short ones.
    fn remove_longest(&mut self) {
        let tables = Arc::make_mut(&mut self.0).iter_mut();
        let with_longest = tables.filter_map(|copies| Some((copies.longest()?, copies)));
        if let Some(((_, start), copies)) = with_longest.max_by_key(|((count, _), _)| *count) {
            copies.remove_around(&start);
        }
    }

    /// Applies the changes of a batch.
    pub(super) fn apply_batch(&mut self, batch: &WriteBatch, size_max: u64) {
        if self.size() > size_max {
            *self = Self::default();
        }
        if !self.0.is_empty() {
            batch.ops().for_each(|op| self.apply(op, size_max));
        }
    }

    /// Applies one change. A copy that a put lets grow beyond `size_max` goes.
    pub(super) fn apply(&mut self, op: WriteOp<'_>, size_max: u64) {
        let Some(position) = self.0.iter().position(|copies| copies.is_changed_by(op)) else {
            return;
        };
        let room = size_max.saturating_sub(self.size());
        let copies = &mut Arc::make_mut(&mut self.0)[position];
        match op {
            WriteOp::Put { key, value, .. } => {
                let value = if is_short(value) { value } else { &[] };
                if row_size(key, value) > room {
                    copies.remove_around(key);
                } else {
                    copies.rows.put(key, value);
                }
            }
            WriteOp::Delete { key, .. } => copies.rows.delete(key),
            WriteOp::DeleteRange { range, .. } => copies.rows.delete_range(range),
        }
    }

    /// Returns the approximate memory in bytes.
    pub(super) fn size(&self) -> u64 {
        self.0.iter().map(TableCopies::size).sum()
    }

    fn of(&self, table: Table) -> Option<&TableCopies> {
        self.0.iter().find(|copies| copies.table == table)
    }
}

impl TableCopies {
    fn new(table: Table) -> Self {
        Self { table, ranges: Arc::default(), ranges_size: 0, rows: BTree::default() }
    }

    fn is_changed_by(&self, op: WriteOp<'_>) -> bool {
        if op.table() != self.table {
            return false;
        }
        match op {
            WriteOp::Put { key, .. } | WriteOp::Delete { key, .. } => self.ranges.contains(key),
            WriteOp::DeleteRange { range, .. } => self.ranges.overlapping(range).next().is_some(),
        }
    }

    /// Returns the number of rows and the start of the range that has the most rows.
    fn longest(&self) -> Option<(u64, Bytes)> {
        let counted = |range: &KeyRange| {
            let ranks = self.rows.rank_range(range);
            (ranks.end.saturating_sub(ranks.start), range.start.clone())
        };
        self.ranges.list().iter().map(counted).max()
    }

    fn remove_around(&mut self, key: &[u8]) {
        let range = self.change_ranges(|ranges| ranges.remove_around(key));
        self.rows.delete_range(&range.expect("the key is copied"));
    }

    fn change_ranges<T>(&mut self, change: impl FnOnce(&mut Ranges) -> T) -> T {
        let result = change(Arc::make_mut(&mut self.ranges));
        self.ranges_size = self.ranges.list().iter().map(range_size).sum();
        result
    }

    fn size(&self) -> u64 {
        let rows = self.rows.size();
        self.ranges_size + rows.bytes + rows.rows * ROW_OVERHEAD
    }
}

impl ScannedRange {
    fn size(&self) -> u64 {
        let rows: u64 = self.rows.iter().map(|(key, value)| row_size(key, value)).sum();
        range_size(&self.range) + rows
    }
}

impl ViewCopies {
    /// Creates those of an engine that has none.
    pub(super) fn new(inbox: Arc<CopyInbox>) -> Self {
        Self { own: RwLock::default(), inbox }
    }

    pub(super) fn get(&self) -> RangeCopies {
        self.own.read().clone()
    }

    pub(super) fn set(&mut self, copies: RangeCopies) {
        *self.own.get_mut() = copies;
    }

    /// Takes what a scan of this view has read, for its next scans and for the writer.
    pub(super) fn offer(&self, scanned: ScannedRange) {
        let size_max = self.inbox.size_max();
        if scanned.size() > size_max {
            return;
        }
        self.own.write().add(&scanned, size_max);
        let mut waiting = self.inbox.waiting.lock();
        let size: u64 = waiting.iter().chain([&scanned]).map(ScannedRange::size).sum();
        if waiting.len() < WAITING_MAX && size <= size_max {
            waiting.push(scanned);
        }
    }
}

impl Clone for ViewCopies {
    fn clone(&self) -> Self {
        Self { own: RwLock::new(self.get()), inbox: Arc::clone(&self.inbox) }
    }
}

impl CopyInbox {
    /// Sets the memory of the copies to a share of that of a layer.
    pub(super) fn fit(&self, layer_size: u64) {
        self.size_max.store((layer_size / LAYER_SHARE).max(SIZE_MIN), Ordering::Relaxed);
    }

    pub(super) fn size_max(&self) -> u64 {
        self.size_max.load(Ordering::Relaxed)
    }

    pub(super) fn take(&self) -> Vec<ScannedRange> {
        std::mem::take(&mut self.waiting.lock())
    }
}

/// Returns whether a copy has a value.
pub(super) fn is_short(value: &[u8]) -> bool {
    value.len() <= VALUE_SIZE_MAX
}

/// Returns the memory of a copied row.
pub(super) fn row_size(key: &[u8], value: &[u8]) -> u64 {
    (key.len() + value.len()) as u64 + ROW_OVERHEAD
}

fn range_size(range: &KeyRange) -> u64 {
    row_size(&range.start, range.end.as_deref().unwrap_or_default())
}

/// A lookup of a longer value takes about as long as a scan of it.
const VALUE_SIZE_MAX: usize = 1 << 10;

/// The memory of a row or a range besides its bytes.
const ROW_OVERHEAD: u64 = 64;

/// The copies take at most this fraction of the memory of a layer.
const LAYER_SHARE: u64 = 4;
/// Even a tiny buffer has room to remember where queues begin.
const SIZE_MIN: u64 = 64 << 10;

/// The most ranges of one table. Adding one copies their list.
const RANGES_MAX: usize = 1_024;

/// The writer brings at most so many scanned ranges up to date before one batch.
const WAITING_MAX: usize = 16;
