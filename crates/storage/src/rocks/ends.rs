//! Where the tables of a database end.
//!
//! RocksDB hides an ingested file from earlier snapshots by a sequence number, and later rewrites
//! the whole file only to remove that number. A file beyond the end of its table needs none,
//! because a view never reads beyond the end that the table had when the view was taken.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::KeyRange;
use crate::ranges::following;

/// For each table, a key above all rows that it has had since the database was opened.
#[derive(Clone, Default)]
pub(super) struct TableEnds(BTreeMap<String, Bytes>);

impl TableEnds {
    /// Returns whether a key is before the end of its table.
    pub(super) fn covers(&self, table: &str, key: &[u8]) -> bool {
        self.0.get(table).is_some_and(|end| key < &end[..])
    }

    /// Moves the end of a table beyond a key.
    pub(super) fn cover(&mut self, table: &str, key: &[u8]) {
        if !self.covers(table, key) {
            self.0.insert(table.to_owned(), following(key));
        }
    }

    /// Returns the part of a range that is before the end of its table.
    pub(super) fn limit(&self, table: &str, range: &KeyRange) -> Option<KeyRange> {
        let end = self.0.get(table)?;
        let end = range.end.as_ref().map_or(end, |own| own.min(end));
        Some(KeyRange::new(range.start.clone(), end.clone()))
    }
}
