//! The memory that the caches of all views take together.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// One cache's part of a total, until it is dropped.
#[derive(Default)]
pub(super) struct CacheShare {
    total: Arc<AtomicUsize>,
    size: AtomicUsize,
}

impl CacheShare {
    pub(super) fn of(total: &Arc<AtomicUsize>) -> Self {
        Self { total: Arc::clone(total), size: AtomicUsize::new(0) }
    }

    pub(super) fn set(&self, size: usize) {
        let before = self.size.swap(size, Ordering::Relaxed);
        self.total.fetch_add(size.wrapping_sub(before), Ordering::Relaxed);
    }
}

impl Drop for CacheShare {
    fn drop(&mut self) {
        self.set(0);
    }
}
