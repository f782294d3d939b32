//! A bounded cache of the current versions of keys, which saves a lookup in the engine for most
//! puts.

use std::hint::black_box;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_types::ByteSize;

use crate::keys::record::LiveHeader;

/// Caches the headers of records in the table `live`, without values. It saves lookups and never
/// changes a result.
///
/// The table is set-associative: the checksum of a key selects a row of [`WAYS`] slots, and a new
/// key replaces the last one of a full row. Overwritten keys go to the front, and only a few of the
/// others, so that a stream of new keys seldom displaces counters. Lookup and eviction cost the
/// same at any size. Ordered maps with eviction by generation cost more than they save.
#[derive(Debug)]
pub(crate) struct MetadataCache {
    /// Empty, or a power-of-two number of rows. The filled slots of a row come first.
    slots: Vec<Option<CacheEntry>>,
    entries_count: usize,
    slots_max: usize,
    /// The insertions of keys that were written once.
    first_versions: u64,
}

/// What other threads know and want of the writer's cache, in bytes.
#[derive(Default)]
pub(crate) struct HeadersMemory {
    pub(crate) used: AtomicU64,
    /// A new limit; 0 for none.
    pub(crate) wanted: AtomicU64,
}

/// A cached key.
#[derive(Debug)]
struct CacheEntry {
    checksum: u32,
    /// The key is its first `key_len` bytes. It passes to the entry that evicts this one.
    room: Box<[u8]>,
    key_len: u8,
    /// `None` if the key does not exist.
    header: Option<LiveHeader>,
}

/// Room for 131,072 keys, more than most configuration stores have. With keys of twenty bytes that
/// takes 15 MiB; the rest allows for longer keys.
pub(crate) const HEADERS_SIZE: ByteSize = ByteSize::mib(32);

/// The entries of so many keys stay in the first cache of a processor.
pub(crate) const PRELOADED_MAX: usize = 32;
/// Longer keys are not cached, so that the number of entries limits the memory.
const KEY_LEN_MAX: usize = 128;
/// With the overhead of the allocator.
const KEY_SIZE_USUAL: usize = 48;

/// The number of slots in a row. With four, few keys are evicted before the table is full.
const WAYS: usize = 4;
const FIRST_VERSIONS_PER_PICK: u64 = 7;

/// The largest memory of an entry: its slot, its key and the overhead of the allocator.
const ENTRY_SIZE_MAX: usize = size_of::<Option<CacheEntry>>() + KEY_LEN_MAX + 16;

impl MetadataCache {
    /// Creates an empty cache that never exceeds `size`.
    pub(crate) fn new(size: ByteSize) -> Self {
        let entries = usize::try_from(size.bytes()).unwrap_or(usize::MAX) / ENTRY_SIZE_MAX;
        let rows_max = (entries / WAYS).checked_ilog2().map_or(0, |bits| 1 << bits);
        Self { slots: Vec::new(), entries_count: 0, slots_max: rows_max * WAYS, first_versions: 0 }
    }

    /// Returns the cached version of a key: `Some(None)` if the key does not exist, `None` if it is
    /// not cached.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Option<LiveHeader>> {
        let checksum = crc32c::crc32c(key);
        let row = self.slots.get(self.row(checksum)..)?.iter().take(WAYS);
        let found = row.flatten().find(|entry| entry.is_of(checksum, key));
        found.map(|entry| entry.header)
    }

    /// Loads the entries of up to [`PRELOADED_MAX`] keys into the processor's cache. In these short
    /// loops, the misses of different keys overlap.
    pub(crate) fn preload<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        let mut checksums = [0; PRELOADED_MAX];
        let mut count = 0;
        for (checksum, key) in checksums.iter_mut().zip(keys) {
            *checksum = crc32c::crc32c(key);
            count += 1;
        }
        let row = |checksum| self.slots.iter().skip(self.row(checksum)).take(WAYS);
        for checksum in &checksums[..count] {
            row(*checksum).for_each(|slot| _ = black_box(slot.is_some()));
        }
        for checksum in &checksums[..count] {
            let entry = row(*checksum).flatten().find(|entry| entry.checksum == *checksum);
            black_box(entry.and_then(|entry| entry.key().last().copied()));
        }
    }

    /// Caches the version of a key in the engine, or that it does not exist.
    pub(crate) fn set(&mut self, key: &[u8], header: Option<LiveHeader>) {
        if key.len() > KEY_LEN_MAX || self.slots_max == 0 {
            return;
        }
        let checksum = crc32c::crc32c(key);
        let start = self.row(checksum);
        let row = self.slots.iter_mut().skip(start).take(WAYS);
        if let Some(known) = row.flatten().find(|entry| entry.is_of(checksum, key)) {
            known.header = header;
            return;
        }
        if self.entries_count >= self.slots.len() / 2 && self.slots.len() < self.slots_max {
            self.grow();
        }
        let last = self.row(checksum) + WAYS - 1;
        let evicted = self.slots[last].as_mut().map(|entry| std::mem::take(&mut entry.room));
        let mut room = evicted.filter(|it| it.len() >= key.len()).unwrap_or_else(|| key.into());
        room[..key.len()].copy_from_slice(key);
        self.insert(CacheEntry { checksum, room, key_len: key.len() as u8, header });
    }

    /// Takes a new limit, and reports the size with keys of a usual length.
    pub(crate) fn exchange(&mut self, memory: &HeadersMemory) {
        if let size @ 1.. = memory.wanted.swap(0, Ordering::Relaxed) {
            *self = Self::new(ByteSize::new(size));
        }
        let used = size_of_val(&self.slots[..]) + self.entries_count * KEY_SIZE_USUAL;
        memory.used.store(used as u64, Ordering::Relaxed);
    }

    /// Clears the cache, because the content of the engine was replaced.
    pub(crate) fn clear(&mut self) {
        self.slots.clear();
        self.entries_count = 0;
    }

    /// Returns the first slot of the row for a checksum.
    fn row(&self, checksum: u32) -> usize {
        let rows = self.slots.len() / WAYS;
        (checksum as usize & rows.saturating_sub(1)) * WAYS
    }

    fn insert(&mut self, entry: CacheEntry) {
        let start = self.row(entry.checksum);
        let row = &mut self.slots[start..start + WAYS];
        let version = entry.header.map_or(0, |it| it.attributes.version);
        self.first_versions += u64::from(version == 1);
        // A key that is only compared returns after each eviction, until it is picked.
        let is_picked = version == 1 && self.first_versions.is_multiple_of(FIRST_VERSIONS_PER_PICK);
        let stays = version > 1 || is_picked;
        let slot = row.iter().position(Option::is_none).unwrap_or(WAYS - 1);
        self.entries_count += usize::from(row[slot].replace(entry).is_none());
        row[..=slot].rotate_right(stays.into());
    }

    /// Doubles the number of rows.
    fn grow(&mut self) {
        let slots_count = (2 * self.slots.len()).max(WAYS);
        let old = std::mem::take(&mut self.slots);
        self.slots.resize_with(slots_count, || None);
        self.entries_count = 0;
        // In reverse, because insertions go to the front of their row.
        for entry in old.into_iter().rev().flatten() {
            self.insert(entry);
        }
    }
}

impl CacheEntry {
    fn is_of(&self, checksum: u32, key: &[u8]) -> bool {
        self.checksum == checksum && self.key() == key
    }

    fn key(&self) -> &[u8] {
        &self.room[..self.key_len.into()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::record::{Attributes, Revision};

    fn header(main: i64) -> Option<LiveHeader> {
        Some(LiveHeader::new(
            Revision::new(main, 0),
            Attributes { version: 2, ..Attributes::default() },
        ))
    }

    fn headers(rows: usize) -> MetadataCache {
        MetadataCache::new(ByteSize::new((rows * WAYS * ENTRY_SIZE_MAX) as u64))
    }

    #[test]
    fn the_last_header_of_a_key_is_cached() {
        let mut headers = headers(4);
        assert_eq!(headers.get(b"a"), None);
        for expected in [header(2), None, header(5)] {
            headers.set(b"a", expected);
            assert_eq!(headers.get(b"a"), Some(expected));
        }
        headers.clear();
        assert_eq!(headers.get(b"a"), None);
    }

    #[test]
    fn growing_keeps_the_latest_headers() {
        let mut headers = headers(1 << 12);
        for key in 0..4_000i64 {
            headers.set(&key.to_be_bytes(), header(key));
            headers.set(&(key / 2).to_be_bytes(), None);
        }
        let known = |key: &i64| headers.get(&key.to_be_bytes());
        assert!((0..4_000).filter(|key| known(key).is_some()).count() > 3_900);
        assert!((0..2_000).all(|key| known(&key).is_none_or(|header| header.is_none())));
        let all = (2_000..4_000).filter_map(|key| Some((key, known(&key)?)));
        assert!(all.into_iter().all(|(key, found)| found == header(key)));
    }

    #[test]
    fn a_full_row_evicts_its_oldest_key() {
        let mut headers = headers(1);
        for key in 0..100u8 {
            headers.set(&[key], header(i64::from(key)));
            let known: Vec<u8> = (0..=key).filter(|key| headers.get(&[*key]).is_some()).collect();
            let first = (key + 1).saturating_sub(WAYS as u8);
            assert_eq!(known, (first..=key).collect::<Vec<u8>>());
        }
        assert_eq!((headers.slots.len(), headers.entries_count), (WAYS, WAYS));
    }

    #[test]
    fn keys_that_are_written_once_and_read_often_get_all_slots() {
        let mut headers = headers(1);
        (0..4).for_each(|key| headers.set(&[key], header(2)));
        let first = LiveHeader::new(
            Revision::new(3, 0),
            Attributes { version: 1, ..Attributes::default() },
        );
        (4..8).cycle().take(200).for_each(|key| headers.set(&[key], Some(first)));
        assert!((4..8).all(|key| headers.get(&[key]).is_some()));
    }

    #[test]
    fn absent_keys_displace_only_each_other() {
        let mut headers = headers(1);
        headers.set(b"counter", header(2));
        for length in (1..50).chain((1..50).rev()) {
            headers.set(&vec![7; length], None);
            assert_eq!(headers.get(&vec![7; length]), Some(None));
        }
        assert_eq!(headers.get(b"counter"), Some(header(2)));
    }

    #[test]
    fn keys_beyond_the_size_limits_are_not_cached() {
        let mut none = MetadataCache::new(ByteSize::new(ENTRY_SIZE_MAX as u64));
        none.set(b"a", None);
        assert_eq!((none.get(b"a"), none.slots.len()), (None, 0));
        let mut headers = headers(1);
        for (length, expected) in [(KEY_LEN_MAX, Some(None)), (KEY_LEN_MAX + 1, None)] {
            headers.set(&vec![0; length], None);
            assert_eq!(headers.get(&vec![0; length]), expected);
        }
    }
}
