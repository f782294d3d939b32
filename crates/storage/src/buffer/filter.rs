//! A Bloom filter over the keys of the engine below.
//!
//! Most keys of a transaction are new. RocksDB proves that with one filter for each of its levels
//! and young files, so the proof gets slower as the data grow. This filter takes one word.

use std::hash::{DefaultHasher, Hasher as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use crate::{ContentBound, KeyRange, Table, View, WriteOp};

/// Keys are only added, so it also holds for all earlier views since it was complete.
pub(super) struct KeyFilter {
    tables: &'static [Table],
    words: Box<[AtomicU64]>,
}

/// Fills a filter with the keys of spills, and in steps with those that were stored before.
pub(super) struct FilterBuilder {
    filter: Arc<KeyFilter>,
    /// The tables that are not read yet, and the next key of the first one.
    unread: &'static [Table],
    next: Bytes,
    /// The keys that have set a bit, and the deletions, whose bits stay.
    added: usize,
    deleted: usize,
}

impl KeyFilter {
    /// Returns true only if the key is absent.
    pub(super) fn lacks(&self, table: Table, key: &[u8]) -> bool {
        self.bits(table, key)
            .is_some_and(|(word, bits)| word.load(Ordering::Relaxed) & bits != bits)
    }

    /// The hash needs no secret: keys that collide only cost their lookups.
    fn bits(&self, table: Table, key: &[u8]) -> Option<(&AtomicU64, u64)> {
        if !self.tables.contains(&table) {
            return None;
        }
        let mut hasher = DefaultHasher::new();
        hasher.write(key);
        let hash = hasher.finish();
        let bits = 1 << (hash & 63) | 1 << (hash >> 6 & 63) | 1 << (hash >> 12 & 63);
        Some((&self.words[((hash >> 18) % self.words.len() as u64) as usize], bits))
    }
}

impl FilterBuilder {
    /// Begins a filter of `size` bytes, a multiple of eight.
    pub(super) fn new(tables: &'static [Table], size: u64) -> Self {
        assert!(size >= 8, "a filter of {size} bytes has a word");
        let words = (0..size / 8).map(|_| AtomicU64::new(0)).collect();
        let filter = Arc::new(KeyFilter { tables, words });
        Self { filter, unread: tables, next: Bytes::new(), added: 0, deleted: 0 }
    }

    pub(super) fn size(&self) -> u64 {
        size_of_val(&*self.filter.words) as u64
    }

    /// Returns the filter once it has all keys.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M487))]
    pub(super) fn complete(&self) -> Option<Arc<KeyFilter>> {
        self.unread.is_empty().then(|| self.filter.clone())
    }

    /// Returns whether a new filter would be much better, because many keys are gone.
    pub(super) fn is_outdated(&self) -> bool {
        self.added > KEYS_PER_WORD * self.filter.words.len() && self.deleted > self.added / 2
    }

    /// Notes a change before the engine gets it. Returns false if it deletes an absent key: its
    /// tombstone would only slow down scans.
    pub(super) fn admit(&mut self, op: &WriteOp<'_>) -> bool {
        match *op {
            WriteOp::Put { table, key, .. } => self.add(table, key),
            WriteOp::Delete { table, key } => {
                if self.unread.is_empty() && self.filter.lacks(table, key) {
                    return false;
                }
                self.deleted += usize::from(self.filter.tables.contains(&table));
            }
            WriteOp::DeleteRange { .. } => {}
        }
        true
    }

    /// Adds stored keys from the newest view, in proportion to what was `written`. After an error,
    /// the next call tries again.
    pub(super) fn read(&mut self, view: &dyn View, written: ContentBound) {
        let mut left = READ_FACTOR * (written.bytes + written.records * ROW_COST);
        while let [table, rest @ ..] = self.unread
            && self.added <= KEYS_PER_WORD_MAX * self.filter.words.len()
        {
            for row in view.bulk_scan(*table, &KeyRange { start: self.next.clone(), end: None }) {
                let Ok((key, value)) = row else { return };
                if left == 0 {
                    self.next = key;
                    return;
                }
                self.add(*table, &key);
                left = left.saturating_sub((key.len() + value.len()) as u64 + ROW_COST);
            }
            self.unread = rest;
            self.next = Bytes::new();
        }
    }

    fn add(&mut self, table: Table, key: &[u8]) {
        let Some((word, bits)) = self.filter.bits(table, key) else { return };
        // No other thread writes.
        let before = word.load(Ordering::Relaxed);
        word.store(before | bits, Ordering::Relaxed);
        self.added += usize::from(before & bits != bits);
    }
}

/// With so many, about one of 25 absent keys passes the filter.
const KEYS_PER_WORD: usize = 8;
/// With so many, most do, and the rest of the tables is not worth reading.
const KEYS_PER_WORD_MAX: usize = 32;

/// Reading so many times the rows of a spill takes about as long as the spill.
const READ_FACTOR: u64 = 2;
/// A row takes as long as so many of its bytes.
const ROW_COST: u64 = 256;
