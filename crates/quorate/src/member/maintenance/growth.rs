//! Wakes the background maintenance when the history grows fast.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use quorate_mvcc::Store;
use quorate_raft_node::driver::Timers;

use super::{GC_RECORDS_MAX, Maintenance};
use crate::member::memory::{KeyHistoryCost, VERSION_SIZE};

/// Connects the thread that applies commands with the one of the background maintenance.
#[derive(Default)]
pub(crate) struct GrowthSignal {
    /// The timers of that thread, and the size of changes after which it has work.
    target: OnceLock<(Arc<Timers>, u64, KeyHistoryCost)>,
    /// The size of the changes at the last signal.
    signalled: AtomicU64,
    /// The size of the changes for which garbage was collected.
    collected: AtomicU64,
}

impl GrowthSignal {
    pub(crate) fn connect(&self, maintenance: &Maintenance, timers: &Arc<Timers>) {
        if let Some(history) = maintenance.history.as_ref().filter(|it| it.step_size() < u64::MAX) {
            self.target.get_or_init(|| (timers.clone(), history.step_size(), history.cost));
        }
    }

    /// Wakes the maintenance if the store has grown by a step.
    pub(crate) fn look(&self, store: &Store) {
        let Some((timers, step_size, cost)) = self.target.get() else { return };
        let size = cost.of_changes(&store.reader());
        if *cost == KeyHistoryCost::Memory {
            self.collect_garbage(store, size);
        }
        if size - self.signalled.load(Ordering::Relaxed) >= *step_size {
            self.signalled.store(size, Ordering::Relaxed);
            timers.nudge();
        }
    }

    /// Removes garbage faster than the changes add to it, so that no rate of writes fills the
    /// memory with compacted versions.
    fn collect_garbage(&self, store: &Store, size: u64) {
        let steps = (size - self.collected.load(Ordering::Relaxed)) / SIZE_PER_GC_STEP;
        self.collected.fetch_add(steps * SIZE_PER_GC_STEP, Ordering::Relaxed);
        for _ in 0..steps {
            // The background maintenance repeats a failed step, and handles its error.
            if !store.garbage_collector().step(GC_RECORDS_MAX).unwrap_or(false) {
                break;
            }
        }
    }
}

/// A step removes about 200 versions.
const SIZE_PER_GC_STEP: u64 = 100 * VERSION_SIZE;
