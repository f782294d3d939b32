//! The rows that the gets of one view have found. The content of a view never changes, so nothing
//! is ever invalidated. A get from RocksDB's own cache takes several times as long.

use std::ops::Range;

use bytes::Bytes;
use parking_lot::RwLock;

use super::memory::{CacheRoom, CacheVerdict};
use crate::{KeyIndex, Table, reserve_in_own_heap};

pub(super) struct RowCache {
    content: RwLock<(CachedRows, CacheRoom)>,
}

#[derive(Default)]
struct CachedRows {
    index: KeyIndex,
    rows: Vec<CachedRow>,
    bytes: Vec<u8>,
}

/// The value follows the key in the bytes.
struct CachedRow {
    table: Table,
    key: Range<usize>,
    end: usize,
}

impl RowCache {
    pub(super) fn new(room: CacheRoom) -> Self {
        Self { content: RwLock::new((CachedRows::default(), room)) }
    }

    pub(super) fn get(&self, table: Table, key: &[u8]) -> Option<Bytes> {
        let CachedRows { index, rows, bytes } = &self.content.try_read()?.0;
        let number = index.find(index.hash(key), |number| {
            let row = &rows[number as usize];
            row.table == table && bytes[row.key.clone()] == *key
        })?;
        let row = &rows[number as usize];
        Some(Bytes::copy_from_slice(&bytes[row.key.end..row.end]))
    }

    /// Offers a row that [`Self::get`] has not found. It never waits for another thread.
    pub(super) fn offer(&self, table: Table, key: &[u8], value: &[u8]) {
        let size = key.len() + value.len();
        if size > ROW_SIZE_MAX {
            return;
        }
        let Some(mut content) = self.content.try_write() else { return };
        let (cached, room) = &mut *content;
        let CachedRows { index, rows, bytes } = match room.offer(size + ROW_OVERHEAD) {
            CacheVerdict::Keep => cached,
            CacheVerdict::Skip => return,
            CacheVerdict::Restart => return *cached = CachedRows::default(),
        };
        index.insert(index.hash(key), rows.len() as u32);
        reserve_in_own_heap(rows, 1);
        reserve_in_own_heap(bytes, size);
        rows.push(CachedRow {
            table,
            key: bytes.len()..bytes.len() + key.len(),
            end: bytes.len() + size,
        });
        bytes.extend_from_slice(key);
        bytes.extend_from_slice(value);
    }
}

/// The time of a larger row is mostly that of its copy.
const ROW_SIZE_MAX: usize = 4 << 10;

/// The memory of a row in the list and in the index.
const ROW_OVERHEAD: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_of_different_tables_are_kept_apart() {
        let cache = RowCache::new(CacheRoom::new(1000, Default::default()));
        cache.offer(Table("a"), b"k", b"first");
        assert_eq!(cache.get(Table("b"), b"k"), None);
        cache.offer(Table("b"), b"k", b"");
        let found = ["a", "b"].map(|table| cache.get(Table(table), b"k").unwrap());
        assert_eq!(found, ["first", ""]);
    }

    #[test]
    fn a_full_cache_follows_the_keys_in_use() {
        let cache = RowCache::new(CacheRoom::new(10 * (ROW_OVERHEAD + 2), Default::default()));
        let hits = |keys: Range<u8>| {
            let is_hit = |key: &u8| {
                let found = cache.get(Table("a"), &[*key]).inspect(|it| assert_eq!(it[..], [!key]));
                if found.is_none() {
                    cache.offer(Table("a"), &[*key], &[!key]);
                }
                found.is_some()
            };
            keys.filter(is_hit).count()
        };
        assert_eq!([hits(0..20), hits(0..20)], [0, 10]);
        assert!((0..=8).any(|_| hits(50..60) == 10));
    }
}
