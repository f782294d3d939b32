//! Counts the replaced rows that lasting views keep, such as those of snapshots and backups.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::btree::Content;

#[derive(Default)]
pub(super) struct OldViews {
    /// The views since the last count, oldest first.
    recent: Mutex<Vec<Weak<Content>>>,
    /// The earlier ones, each with the bytes that it keeps beside the next.
    counted: Mutex<Vec<(Weak<Content>, u64)>>,
    /// The bytes that have changed since the last count.
    changed_size: Mutex<u64>,
}

impl OldViews {
    pub(super) fn add(&self, view: &Arc<Content>) {
        let mut recent = self.recent.lock();
        if recent.len() == recent.capacity() {
            recent.retain(|it| it.strong_count() > 0);
        }
        recent.push(Arc::downgrade(view));
    }

    /// Returns the memory that only views use, as of the last count.
    pub(super) fn size(&self) -> u64 {
        let counted = self.counted.lock();
        counted.iter().skip_while(|(view, _)| view.strong_count() == 0).map(|it| it.1).sum()
    }

    /// Notes a change of `size` bytes, and counts again after each `interval` of them.
    pub(super) fn note_change(&self, size: u64, interval: u64, current: impl FnOnce() -> Content) {
        let mut changed_size = self.changed_size.lock();
        *changed_size += size;
        if *changed_size < interval {
            return;
        }
        *changed_size = 0;
        let mut views = Vec::from_iter(self.counted.lock().iter().filter_map(|it| it.0.upgrade()));
        views.push(Arc::new(current()));
        let lasting =
            views.windows(2).map(|it| (Arc::downgrade(&it[0]), it[0].size_beside(&it[1])));
        let mut counted = Vec::from_iter(lasting);
        // Most of these end before the next count.
        counted.extend(self.recent.lock().drain(..).map(|view| (view, 0)));
        *self.counted.lock() = counted;
    }
}
