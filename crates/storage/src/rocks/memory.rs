//! The sizes of an engine's caches and buffers, and the rule by which the caches of views fill.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_types::ByteSize;
use rocksdb::Cache;

/// The sizes that can change while the engine is open.
pub(super) struct EngineMemory {
    pub(super) blocks: Cache,
    /// For the rows that the gets of a view have found, and again for its scans.
    rows_size_max: AtomicUsize,
    /// What the caches of all views hold.
    rows_size: Arc<AtomicUsize>,
    unflushed_size_max: AtomicUsize,
}

/// The room of one cache of a view. It keeps the first rows that fit, and starts again after many
/// more have not. So it follows the keys in use, and costs little if they are too many.
pub(super) struct CacheRoom {
    size_max: usize,
    size: usize,
    offered: usize,
    total: Arc<AtomicUsize>,
}

/// What a cache does with rows that it is offered.
pub(super) enum CacheVerdict {
    Keep,
    Skip,
    /// It also drops all that it has.
    Restart,
}

impl EngineMemory {
    pub(super) fn new(cache: ByteSize, write_buffer: ByteSize) -> Self {
        let (blocks, rows) = divide(cache);
        Self {
            blocks: Cache::new_lru_cache(blocks),
            rows_size_max: rows.into(),
            rows_size: Arc::default(),
            unflushed_size_max: in_bytes(write_buffer).into(),
        }
    }

    pub(super) fn resize(&self, cache: ByteSize, write_buffer: ByteSize) {
        let (blocks, rows) = divide(cache);
        self.blocks.clone().set_capacity(blocks);
        self.rows_size_max.store(rows, Ordering::Relaxed);
        self.unflushed_size_max.store(in_bytes(write_buffer), Ordering::Relaxed);
    }

    pub(super) fn unflushed_size_max(&self) -> usize {
        self.unflushed_size_max.load(Ordering::Relaxed)
    }

    /// Returns the bytes in all caches.
    pub(super) fn cached_size(&self) -> usize {
        self.blocks.get_usage() + self.rows_size.load(Ordering::Relaxed)
    }

    pub(super) fn room(&self) -> CacheRoom {
        CacheRoom::new(self.rows_size_max.load(Ordering::Relaxed), self.rows_size.clone())
    }
}

impl CacheRoom {
    pub(super) fn new(size_max: usize, total: Arc<AtomicUsize>) -> Self {
        Self { size_max, size: 0, offered: 0, total }
    }

    pub(super) fn offer(&mut self, size: usize) -> CacheVerdict {
        self.offered += size;
        if self.offered <= self.size_max {
            self.size += size;
            self.total.fetch_add(size, Ordering::Relaxed);
            CacheVerdict::Keep
        } else if self.offered / OFFERED_FACTOR <= self.size_max {
            CacheVerdict::Skip
        } else {
            *self = Self::new(self.size_max, self.total.clone());
            CacheVerdict::Restart
        }
    }
}

impl Drop for CacheRoom {
    fn drop(&mut self) {
        self.total.fetch_sub(self.size, Ordering::Relaxed);
    }
}

/// Returns the size for blocks, and that for each cache of a view.
fn divide(cache: ByteSize) -> (usize, usize) {
    let rows = (in_bytes(cache) / 8).min(ROWS_SIZE_MAX);
    (in_bytes(cache) - 2 * rows, rows)
}

pub(super) fn in_bytes(size: ByteSize) -> usize {
    usize::try_from(size.bytes()).unwrap_or(usize::MAX)
}

/// An old view keeps its rows, so they must be few beside the write buffer that it also keeps.
const ROWS_SIZE_MAX: usize = 16 << 20;

/// A cache starts again when so many times its size has been offered.
const OFFERED_FACTOR: usize = 8;
