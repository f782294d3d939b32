//! A hash index over keys that are stored elsewhere.

use std::hash::{BuildHasher, Hasher, RandomState};

use hashbrown::HashTable;

/// Finds the number of a key. It cannot be iterated, so no result depends on the order of hashes.
/// Applications must not use it.
#[derive(Debug, Default)]
pub struct KeyIndex {
    /// The hash and the number of each key.
    table: HashTable<(u32, u32)>,
    /// It has a secret seed, because users choose the keys.
    hasher: RandomState,
}

impl KeyIndex {
    /// Returns the hash that the other methods take.
    #[inline]
    pub fn hash(&self, key: &[u8]) -> u32 {
        let mut hasher = self.hasher.build_hasher();
        hasher.write(key);
        hasher.finish() as u32
    }

    /// Returns a number with this hash that `is_key` accepts.
    #[inline]
    pub fn find(&self, hash: u32, is_key: impl Fn(u32) -> bool) -> Option<u32> {
        let is_entry = |(other, number): &(u32, u32)| *other == hash && is_key(*number);
        self.table.find(widen(hash), is_entry).map(|(_, number)| *number)
    }

    /// Adds a key that is absent.
    #[inline]
    pub fn insert(&mut self, hash: u32, number: u32) {
        self.table.insert_unique(widen(hash), (hash, number), |(hash, _)| widen(*hash));
    }

    /// Removes all keys, and keeps memory for about `capacity` new ones at most.
    pub fn clear(&mut self, capacity: usize) {
        self.table.clear();
        self.table.shrink_to(capacity, |(hash, _)| widen(*hash));
    }
}

/// The table uses both the highest and the lowest bits of a hash.
#[inline]
fn widen(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}
