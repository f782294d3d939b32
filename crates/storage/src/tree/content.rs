//! All tables of an engine.

use std::sync::Arc;

use bytes::Bytes;

use super::Tree;
use crate::{
    ContentBound, Counted, Direction, KeyRange, Scan, StorageError, Table, View, WriteBatch,
    WriteOp,
};

/// All tables. Copies are cheap and share what is equal.
#[derive(Clone, Debug)]
pub(crate) struct Content {
    tables: Arc<Vec<(Box<str>, Tree)>>,
}

impl Content {
    /// Creates empty tables.
    pub(crate) fn new(tables: &[Table]) -> Self {
        let tables = tables.iter().map(|table| (table.0.into(), Tree::default())).collect();
        Self { tables: Arc::new(tables) }
    }

    /// Returns the place of a table, which is created if it is missing. Tables that the engine was
    /// not opened with stay in checkpoints, so that another version finds them again.
    #[cfg(feature = "durable")]
    pub(crate) fn place_of_name(&mut self, name: &str) -> usize {
        let found = self.tables.iter().position(|(known, _)| **known == *name);
        found.unwrap_or_else(|| {
            let tables = Arc::make_mut(&mut self.tables);
            tables.push((name.into(), Tree::default()));
            tables.len() - 1
        })
    }

    /// Returns the place of `table`.
    ///
    /// # Panics
    ///
    /// If the engine was not opened with this table.
    pub(crate) fn place_of(&self, table: Table) -> usize {
        let place = self.tables.iter().position(|(known, _)| **known == *table.0);
        assert!(place.is_some(), "the engine was opened without the table {}", table.0);
        place.expect("the line above stops if the table is unknown")
    }

    pub(crate) fn tree(&self, place: usize) -> &Tree {
        &self.tables[place].1
    }

    /// Returns the tables with their names.
    pub(crate) fn tables(&self) -> impl Iterator<Item = (&str, &Tree)> {
        self.tables.iter().map(|(name, tree)| (&**name, tree))
    }

    /// Adds a row behind all others of a table. Returns false if its key does not sort after them.
    pub(crate) fn append(&mut self, place: usize, key: &[u8], value: &[u8]) -> bool {
        let tree = &mut Arc::make_mut(&mut self.tables)[place].1;
        tree.append(key, value)
    }

    pub(crate) fn apply(&mut self, batch: &WriteBatch) {
        // Unknown tables are found before anything changes, so that a batch is never half applied.
        let places: Vec<usize> = batch.ops().map(|op| self.place_of(op.table())).collect();
        let tables = Arc::make_mut(&mut self.tables);
        for (op, place) in batch.ops().zip(places) {
            let tree = &mut tables[place].1;
            match op {
                WriteOp::Put { key, value, .. } => tree.put(key, value),
                WriteOp::Delete { key, .. } => tree.delete(key),
                WriteOp::DeleteRange { range, .. } => tree.delete_range(range),
            }
        }
    }

    pub(crate) fn bound(&self) -> ContentBound {
        let mut bound = ContentBound::default();
        for (_, tree) in self.tables() {
            bound.records += tree.size().rows;
            bound.bytes += tree.size().bytes;
        }
        bound
    }
}

impl View for Content {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        Ok(self.tree(self.place_of(table)).get(key))
    }

    fn scan(&self, table: Table, range: &KeyRange, direction: Direction) -> Scan<'_> {
        let tree = self.tree(self.place_of(table));
        let ranks = tree.rank_range(range);
        let mut rows = match direction {
            Direction::Forward => tree.rows(ranks),
            Direction::Backward => tree.rows_backward(ranks),
        };
        Box::new(std::iter::from_fn(move || rows.next_shared().map(Ok)))
    }

    fn count(&self, table: Table, range: &KeyRange, max: usize) -> Result<Counted, StorageError> {
        let tree = self.tree(self.place_of(table));
        let ranks = tree.rank_range(range);
        let all = ranks.end - ranks.start;
        let max = max as u64;
        if all < max || max == 0 {
            let count = usize::try_from(all.min(max)).expect("rows are in memory");
            return Ok(Counted { count, last: None });
        }
        let last = tree.rows(ranks.start + max - 1..ranks.end).next();
        let last = last.map(|(key, _)| Bytes::copy_from_slice(key));
        Ok(Counted { count: usize::try_from(max).expect("it came from there"), last })
    }

    fn content_bound(&self) -> Result<ContentBound, StorageError> {
        Ok(self.bound())
    }
}
