//! The rows of one table in a layer, with all their versions.

use std::hint::black_box;
use std::ops::Range;

use super::arena::{Arena, ArenaSpan};
use super::chunks::ChunkList;
use crate::KeyIndex;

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
    keys_size: usize,
    values: Arena,
    rows: ChunkList<BufferRow>,
    /// Versions that later batches have replaced. Older views still need them.
    replaced: ChunkList<RowVersion>,
    /// The batch and the row of each change, in order.
    changes: ChunkList<(BatchNumber, RowNumber)>,
    index: KeyIndex,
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
        self.set_hashed(self.index.hash(key), key, change, batch);
    }

    /// Adds up to [`GROUP_MAX`] versions in order.
    pub(super) fn set_all(&mut self, changes: &[(&[u8], RowChange<'_>)], batch: BatchNumber) {
        let hashes = &mut [0; GROUP_MAX][..changes.len()];
        for (hash, (key, _)) in hashes.iter_mut().zip(changes) {
            *hash = self.index.hash(key);
        }
        // A lookup misses the processor's cache up to four times. In short loops, the misses of
        // different keys overlap.
        let likely = &mut [None; GROUP_MAX][..changes.len()];
        for (row, hash) in likely.iter_mut().zip(&*hashes) {
            *row = self.index.find(*hash, |_| true);
        }
        for row in likely.iter().flatten() {
            black_box(self.key(*row).last().copied());
        }
        for (hash, (key, change)) in hashes.iter().zip(changes) {
            self.set_hashed(*hash, key, *change, batch);
        }
    }

    /// Removes all rows, and keeps the memory for about as many.
    pub(super) fn clear(&mut self) {
        self.index.clear(self.rows.len());
        self.keys.clear();
        self.keys_size = 0;
        self.values.clear();
        self.rows.clear();
        self.replaced.clear();
        self.changes.clear();
    }

    fn set_hashed(&mut self, hash: u32, key: &[u8], change: RowChange<'_>, batch: BatchNumber) {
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
        self.index.insert(hash, self.len());
        self.keys_size += key.len();
        self.rows.push(BufferRow { key: self.keys.push(key), newest });
    }

    /// Returns the number of keys.
    pub(super) fn len(&self) -> RowNumber {
        self.rows.len() as RowNumber
    }

    /// Returns the bytes of all keys.
    pub(super) fn keys_size(&self) -> usize {
        self.keys_size
    }

    pub(super) fn find(&self, key: &[u8]) -> Option<RowNumber> {
        if self.rows.is_empty() { None } else { self.find_hashed(self.index.hash(key), key) }
    }

    #[inline]
    pub(super) fn key(&self, row: RowNumber) -> &[u8] {
        self.keys.get(self.rows[row as usize].key)
    }

    /// Returns the last change of a row up to the batch `last`; `None` if later batches added it.
    #[inline]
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
        self.index.find(hash, |row| self.key(row) == key)
    }
}

/// So many rows are added or read under one lock.
pub(super) const GROUP_MAX: usize = 64;
