//! Wakes the background maintenance when the history grows fast.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use quorate_mvcc::Store;
use quorate_raft_node::driver::Timers;

use super::{GC_RECORDS_MAX, Maintenance};
use crate::member::Member;
use crate::member::memory::gauge::STEP_SIZE;
use crate::member::memory::{KeyHistoryCost, VERSION_SIZE};
use crate::member::space_quota::SpaceQuota;

/// Connects the thread that applies commands with the one of the background maintenance.
#[derive(Default)]
pub(crate) struct GrowthSignal {
    target: OnceLock<SignalTarget>,
    /// The size of the changes at the last signal.
    signalled: AtomicU64,
    /// The size of the changes for which garbage was collected.
    collected: AtomicU64,
}

struct SignalTarget {
    timers: Arc<Timers>,
    /// The size of changes after which the maintenance has work.
    step_size: u64,
    /// Whether the state is in memory that can run out.
    is_in_memory: bool,
    quota: SpaceQuota,
}

impl GrowthSignal {
    pub(crate) fn connect(&self, maintenance: &Maintenance, member: &Member) {
        let Some(history) = &maintenance.history else { return };
        let is_in_memory = maintenance.reader.deletion_size().is_some();
        let mut step_size = history.step_size();
        if is_in_memory && maintenance.gauge.limit().is_some() {
            step_size = step_size.min(STEP_SIZE);
        }
        if step_size < u64::MAX {
            self.target.get_or_init(|| SignalTarget {
                timers: member.housekeeping.clone(),
                step_size,
                is_in_memory,
                quota: member.memory.quota,
            });
        }
    }

    /// Wakes the maintenance if the store has grown by a step.
    pub(crate) fn look(&self, store: &Store) {
        let Some(target) = self.target.get() else { return };
        self.collect_garbage(store, target);
        let cost =
            if target.is_in_memory { KeyHistoryCost::Memory } else { KeyHistoryCost::Encoded };
        let size = cost.of_changes(&store.reader());
        if size - self.signalled.load(Ordering::Relaxed) >= target.step_size {
            self.signalled.store(size, Ordering::Relaxed);
            target.timers.nudge();
        }
    }

    /// Removes garbage faster than the changes add to it, so that compacted versions fill neither
    /// the memory nor the quota, even while the member catches up.
    fn collect_garbage(&self, store: &Store, target: &SignalTarget) {
        let reader = store.reader();
        let size = KeyHistoryCost::Memory.of_changes(&reader);
        let steps = (size - self.collected.load(Ordering::Relaxed)) / SIZE_PER_GC_STEP;
        self.collected.fetch_add(steps * SIZE_PER_GC_STEP, Ordering::Relaxed);
        let has_room = || !target.is_in_memory && !target.quota.is_used_up_by(reader.size_bytes());
        if steps == 0 || reader.collected() >= reader.compact_revision() || has_room() {
            return;
        }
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
