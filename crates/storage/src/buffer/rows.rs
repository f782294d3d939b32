//! The rows of one table in a layer, with all their versions.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::ops::Range;

use hashbrown::HashTable;

use super::arena::{Arena, ArenaSpan};

/// The number of a batch within its layer, from 1.
pub(super) type BatchNumber = u32;

/// The number of a key within its table and layer, in the order of arrival.
pub(super) type RowNumber = u32;

/// What a batch did to a key: the value that it put, or `None` if it deleted the key.
pub(super) type RowChange<'a> = Option<&'a [u8]>;

/// Rows are only added, and keep their numbers.
#[derive(Default)]
pub(super) struct RowStore {
    /// Keys are apart from values, so that sorting them touches little memory.
    keys: Arena,
    values: Arena,
    rows: Vec<BufferRow>,
    /// Versions that later batches have replaced. Older views still need them.
    replaced: Vec<RowVersion>,
    /// The batch and the row of each change, in order.
    changes: Vec<(BatchNumber, RowNumber)>,
    /// The number of each row, with a part of its key's hash.
    index: HashTable<(u32, RowNumber)>,
    /// It has a secret seed, because users choose the keys.
    hasher: RandomState,
}

struct BufferRow {
    key: ArenaSpan,
    newest: RowVersion,
}

#[derive(Clone, Copy)]
struct RowVersion {
    batch: BatchNumber,
    value: Option<ArenaSpan>,
    /// The index of the version before it in [`RowStore::replaced`].
    previous: Option<u32>,
}

impl RowStore {
    /// Adds a version of `key`.
    pub(super) fn set(&mut self, key: &[u8], change: RowChange<'_>, batch: BatchNumber) {
        let hash = self.hash(key);
        let value = change.map(|value| self.values.push(value));
        let mut newest = RowVersion { batch, value, previous: None };
        if let Some(number) = self.find_hashed(hash, key) {
            let row = &mut self.rows[number as usize];
            newest.previous = Some(self.replaced.len() as u32);
            self.replaced.push(std::mem::replace(&mut row.newest, newest));
            self.changes.push((batch, number));
            return;
        }
        self.changes.push((batch, self.len()));
        let entry = (hash, self.len());
        self.index.insert_unique(widen(hash), entry, |(hash, _)| widen(*hash));
        self.rows.push(BufferRow { key: self.keys.push(key), newest });
    }

    /// Returns the number of keys.
    pub(super) fn len(&self) -> RowNumber {
        self.rows.len() as RowNumber
    }

    pub(super) fn find(&self, key: &[u8]) -> Option<RowNumber> {
        if self.rows.is_empty() { None } else { self.find_hashed(self.hash(key), key) }
    }

    pub(super) fn key(&self, row: RowNumber) -> &[u8] {
        self.keys.get(self.rows[row as usize].key)
    }

    /// Returns the last change of a row up to the batch `last`; `None` if later batches added it.
    pub(super) fn change(&self, row: RowNumber, last: BatchNumber) -> Option<RowChange<'_>> {
        let mut version = &self.rows[row as usize].newest;
        while version.batch > last {
            version = &self.replaced[version.previous? as usize];
        }
        Some(version.value.map(|value| self.values.get(value)))
    }

    /// Returns the numbers of the changes that the batches after `after` up to `last` have made.
    pub(super) fn changes_between(&self, after: BatchNumber, last: BatchNumber) -> Range<usize> {
        let end_of = |last| self.changes.partition_point(|(batch, _)| *batch <= last);
        end_of(after)..end_of(last)
    }

    pub(super) fn changed_key(&self, change: usize) -> &[u8] {
        self.key(self.changes[change].1)
    }

    fn find_hashed(&self, hash: u32, key: &[u8]) -> Option<RowNumber> {
        let is_key = |(other, row): &(u32, RowNumber)| *other == hash && self.key(*row) == key;
        self.index.find(widen(hash), is_key).map(|(_, row)| *row)
    }

    fn hash(&self, key: &[u8]) -> u32 {
        let mut hasher = self.hasher.build_hasher();
        hasher.write(key);
        hasher.finish() as u32
    }
}

/// The index uses both the highest and the lowest bits of a hash.
fn widen(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}
