//! Metrics of a store.

use std::sync::atomic::Ordering;

use quorate_types::ByteSize;

use crate::{Reader, V2Counts};

/// The current metrics of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoreMetrics {
    /// The newest revision.
    pub revision: i64,
    /// The oldest readable revision; -1 if the store was never compacted.
    pub compact_revision: i64,
    /// The revision up to which the garbage of compactions is removed; -1 before the first removal.
    pub collected: i64,
    /// The size of the engine on disk, or in memory if it has no disk.
    pub size: ByteSize,
    /// The engine's memory usage.
    pub memory: ByteSize,
    /// The approximate memory of the cached versions of recently written keys.
    pub headers_memory: ByteSize,
    /// The approximate memory of the newest events.
    pub events_memory: ByteSize,
    /// The number of leases.
    pub leases: usize,
    /// The number of watches that have received all events and wait for new ones.
    pub watches_waiting: usize,
    /// The number of operations on the v2 store.
    pub v2: V2Counts,
}

impl Reader {
    /// Returns the current metrics.
    pub fn metrics(&self) -> StoreMetrics {
        let shared = self.shared();
        StoreMetrics {
            revision: self.revision(),
            compact_revision: self.compact_revision(),
            collected: self.collected(),
            size: ByteSize::new(self.size_bytes()),
            memory: ByteSize::new(shared.engine().memory_bytes()),
            headers_memory: ByteSize::new(shared.headers.used.load(Ordering::Relaxed)),
            events_memory: shared.announcer().recent_size(),
            leases: shared.lessor().count(),
            watches_waiting: shared.announcer().waiting_count(),
            v2: shared.v2().counts(),
        }
    }

    /// Returns the revision up to which the garbage of compactions is removed; -1 before the first
    /// removal.
    pub fn collected(&self) -> i64 {
        self.shared().collected()
    }

    /// Returns the bytes of all changes that were applied since the store was opened: keys, values
    /// and about ten bytes for each.
    pub fn changes_size(&self) -> u64 {
        self.shared().changes_size.load(Ordering::Relaxed)
    }

    /// Returns the number of those changes. Not for applications.
    pub fn changes_count(&self) -> u64 {
        self.shared().changes_count.load(Ordering::Relaxed)
    }

    /// Changes the sizes of the store's caches. Not for applications.
    pub fn resize_caches(&self, headers: ByteSize, events: ByteSize) {
        self.shared().headers.wanted.store(headers.bytes(), Ordering::Relaxed);
        self.shared().announcer().set_recent_size(events);
    }

    /// Changes the sizes of the engine's cache and write buffer. Not for applications.
    pub fn resize_engine(&self, cache: ByteSize, write_buffer: ByteSize) {
        self.shared().engine().resize(cache, write_buffer);
    }

    /// Returns how often the alarms have changed since the store was opened, by commands or
    /// snapshots. To wait for the next change, use
    /// [`Milestone::Cluster`](crate::Milestone::Cluster).
    pub fn cluster_changes(&self) -> i64 {
        self.shared().announcer().cluster_changes()
    }
}
