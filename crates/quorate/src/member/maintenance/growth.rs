//! Wakes the background maintenance when the history grows fast.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use quorate_mvcc::Store;
use quorate_raft_node::driver::Timers;

use super::Maintenance;

/// Connects the thread that applies commands with the one of the background maintenance.
#[derive(Default)]
pub(crate) struct GrowthSignal {
    /// The timers of that thread, and the size of changes after which it has work.
    target: OnceLock<(Arc<Timers>, u64)>,
    /// The size of the changes at the last signal.
    signalled: AtomicU64,
}

impl GrowthSignal {
    pub(crate) fn connect(&self, maintenance: &Maintenance, timers: &Arc<Timers>) {
        let step_size = maintenance.history.as_ref().map(|history| history.step_size());
        if let Some(step_size) = step_size.filter(|size| *size < u64::MAX) {
            self.target.get_or_init(|| (timers.clone(), step_size));
        }
    }

    /// Wakes the maintenance if the store has grown by a step.
    pub(crate) fn look(&self, store: &Store) {
        let Some((timers, step_size)) = self.target.get() else { return };
        let size = store.reader().changes_size();
        if size - self.signalled.load(Ordering::Relaxed) >= *step_size {
            self.signalled.store(size, Ordering::Relaxed);
            timers.nudge();
        }
    }
}
