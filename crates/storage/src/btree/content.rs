//! All tables of an engine.

use std::sync::Arc;

use bytes::Bytes;

use super::group::GROUP_MAX;
use super::repeats::REPEATED_SIZE_MIN;
use super::{BTree, RepeatedValues};
use crate::copier::RowCopier;
use crate::{
    ContentBound, Counted, Direction, KeyRange, Scan, StorageError, Table, View, WriteBatch,
    WriteOp,
};

/// All tables. Copies are cheap and share what is equal.
#[derive(Clone, Debug)]
pub(crate) struct Content {
    tables: Arc<Vec<(Box<str>, BTree)>>,
    repeats: Option<&'static RepeatedValues>,
}

impl Content {
    /// Creates empty tables.
    pub(crate) fn new(tables: &[Table]) -> Self {
        let tables = tables.iter().map(|table| (table.0.into(), BTree::default())).collect();
        Self { tables: Arc::new(tables), repeats: None }
    }

    /// Keeps these values once, from now on.
    #[cfg(feature = "durable")]
    pub(crate) fn sharing(self, repeats: Option<&'static RepeatedValues>) -> Self {
        Self { repeats, ..self }
    }

    /// Returns the index of a table, which is created if it is missing. Tables that the engine was
    /// not opened with stay in checkpoints, so that another version finds them again.
    #[cfg(feature = "durable")]
    pub(crate) fn index_of_name(&mut self, name: &str) -> usize {
        let found = self.tables.iter().position(|(known, _)| **known == *name);
        found.unwrap_or_else(|| {
            let tables = Arc::make_mut(&mut self.tables);
            tables.push((name.into(), BTree::default()));
            tables.len() - 1
        })
    }

    /// Returns the index of `table`.
    ///
    /// # Panics
    ///
    /// If the engine was not opened with this table.
    pub(crate) fn index_of(&self, table: Table) -> usize {
        let index = self.tables.iter().position(|(known, _)| **known == *table.0);
        assert!(index.is_some(), "the engine was opened without the table {}", table.0);
        index.expect("the line above stops if the table is unknown")
    }

    pub(crate) fn btree(&self, index: usize) -> &BTree {
        &self.tables[index].1
    }

    #[cfg(feature = "durable")]
    pub(crate) fn replace(&mut self, table: Table, btree: BTree) {
        let index = self.index_of(table);
        Arc::make_mut(&mut self.tables)[index].1 = btree;
    }

    /// Returns the tables with their names.
    pub(crate) fn tables(&self) -> impl Iterator<Item = (&str, &BTree)> {
        self.tables.iter().map(|(name, btree)| (&**name, btree))
    }

    /// Adds a row behind all others of a table. Returns false if its key does not sort after them.
    pub(crate) fn append(&mut self, index: usize, key: &[u8], value: &[u8]) -> bool {
        if !self.btree(index).ends_before(key) {
            return false;
        }
        self.put(index, key, value);
        true
    }

    /// Puts a row, in the memory of its original if it has one.
    fn put(&mut self, index: usize, key: &[u8], value: &[u8]) {
        let mut joined = None;
        if let Some(repeats) = self.repeats.filter(|it| *self.tables[index].0 == *it.copies.0) {
            let originals = self.index_of(repeats.originals);
            joined = repeats.join(&mut Arc::make_mut(&mut self.tables)[originals].1, value);
        }
        let btree = &mut Arc::make_mut(&mut self.tables)[index].1;
        match joined {
            Some(joined) => btree.put_joined(key, joined),
            None => btree.put(key, value),
        }
    }

    pub(crate) fn apply(&mut self, batch: &WriteBatch) {
        // Unknown tables are found before anything changes, so that a batch is never half applied.
        let mut last: Option<(Table, usize)> = None;
        let index_of = |op: WriteOp<'_>| match last {
            Some((table, index)) if std::ptr::eq(table.0, op.table().0) => index,
            _ => last.insert((op.table(), self.index_of(op.table()))).1,
        };
        let indexes: Vec<usize> = batch.ops().map(index_of).collect();
        let ops = || batch.ops().zip(indexes.iter().copied());
        let copies = self.repeats.map(|repeats| self.index_of(repeats.copies));
        let is_long_copy = |(op, index): (WriteOp<'_>, usize)| {
            Some(index) == copies && op.size() >= REPEATED_SIZE_MIN
        };
        if !ops().any(is_long_copy) {
            return self.apply_in_groups(ops());
        }
        // The originals come first. The changes of each table keep their order.
        self.apply_in_groups(ops().filter(|(_, index)| Some(*index) != copies));
        for (op, index) in ops().filter(|(_, index)| Some(*index) == copies) {
            match op {
                WriteOp::Put { key, value, .. } => self.put(index, key, value),
                _ => self.apply_in_groups(std::iter::once((op, index))),
            }
        }
    }

    /// Applies changes, each with the index of its table.
    fn apply_in_groups<'a>(&mut self, ops: impl Iterator<Item = (WriteOp<'a>, usize)>) {
        let tables = Arc::make_mut(&mut self.tables);
        let mut group = Vec::with_capacity(GROUP_MAX);
        let mut ops = ops.peekable();
        while let Some((op, index)) = ops.next() {
            let btree = &mut tables[index].1;
            match op {
                WriteOp::Put { key, value, .. } => {
                    group.push((key, value));
                    let continues =
                        matches!(ops.peek(), Some((WriteOp::Put { .. }, it)) if *it == index);
                    if !continues || group.len() == GROUP_MAX {
                        btree.put_all(&group);
                        group.clear();
                    }
                }
                WriteOp::Delete { key, .. } => btree.delete(key),
                WriteOp::DeleteRange { range, .. } => btree.delete_range(range),
            }
        }
    }

    /// Returns the rows, and the bytes that they have in memory.
    #[cfg(feature = "durable")]
    pub(crate) fn memory_bound(&self) -> ContentBound {
        let lent: u64 = self.tables().map(|(_, btree)| btree.size().lent_bytes).sum();
        let bound = self.bound();
        ContentBound { bytes: bound.bytes - lent, ..bound }
    }

    pub(crate) fn bound(&self) -> ContentBound {
        let mut bound = ContentBound::default();
        for (_, btree) in self.tables() {
            bound.records += btree.size().rows;
            bound.bytes += btree.size().bytes;
        }
        bound
    }
}

impl View for Content {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        Ok(self.btree(self.index_of(table)).get(key))
    }

    fn scan(&self, table: Table, range: &KeyRange, direction: Direction) -> Scan<'_> {
        let btree = self.btree(self.index_of(table));
        let ranks = btree.rank_range(range);
        let mut rows = match direction {
            Direction::Forward => btree.rows(ranks),
            Direction::Backward => btree.rows_backward(ranks),
        };
        let mut copier = RowCopier::default();
        Box::new(std::iter::from_fn(move || rows.next_shared(&mut copier).map(Ok)))
    }

    fn count(&self, table: Table, range: &KeyRange, max: usize) -> Result<Counted, StorageError> {
        let btree = self.btree(self.index_of(table));
        let ranks = btree.rank_range(range);
        let all = ranks.end - ranks.start;
        let max = max as u64;
        if all < max || max == 0 {
            let count = usize::try_from(all.min(max)).expect("rows are in memory");
            return Ok(Counted { count, last: None });
        }
        let last = btree.rows(ranks.start + max - 1..ranks.end).next();
        let last = last.map(|(key, _)| Bytes::copy_from_slice(key));
        Ok(Counted { count: usize::try_from(max).expect("it came from there"), last })
    }

    fn content_bound(&self) -> Result<ContentBound, StorageError> {
        Ok(self.bound())
    }
}
