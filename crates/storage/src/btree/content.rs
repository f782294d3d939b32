//! All tables of an engine.

use std::sync::Arc;

use bytes::Bytes;

use super::BTree;
use super::group::GROUP_MAX;
use crate::copier::RowCopier;
use crate::{
    ContentBound, Counted, Direction, KeyRange, Scan, StorageError, Table, View, WriteBatch,
    WriteOp,
};

/// All tables. Copies are cheap and share what is equal.
#[derive(Clone, Debug)]
pub(crate) struct Content {
    tables: Arc<Vec<(Box<str>, BTree)>>,
}

impl Content {
    /// Creates empty tables.
    pub(crate) fn new(tables: &[Table]) -> Self {
        let tables = tables.iter().map(|table| (table.0.into(), BTree::default())).collect();
        Self { tables: Arc::new(tables) }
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
        let btree = &mut Arc::make_mut(&mut self.tables)[index].1;
        btree.append(key, value)
    }

    pub(crate) fn apply(&mut self, batch: &WriteBatch) {
        // Unknown tables are found before anything changes, so that a batch is never half applied.
        let mut last: Option<(Table, usize)> = None;
        let index_of = |op: WriteOp<'_>| match last {
            Some((table, index)) if std::ptr::eq(table.0, op.table().0) => index,
            _ => last.insert((op.table(), self.index_of(op.table()))).1,
        };
        let indexes: Vec<usize> = batch.ops().map(index_of).collect();
        let tables = Arc::make_mut(&mut self.tables);
        let mut group = Vec::with_capacity(GROUP_MAX);
        let mut ops = batch.ops().zip(indexes).peekable();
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
