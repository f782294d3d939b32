//! The state of the v2 store shared with readers, and operation counts.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_kv_api::V2Action;
use quorate_types::ByteSize;

use crate::lease::Lessor;
use crate::tables::meta::Head;
use crate::v2::writer::{V2Changes, V2Writer};
use crate::watch::Announcer;

/// The shared state of the v2 store.
pub(crate) struct V2Shared {
    /// Measures the remaining time of nodes.
    pub(crate) lessor: Lessor,
    /// Wakes watchers. Its revision is the index of the v2 store, and its keys are those of the
    /// table `nodes`.
    pub(crate) announcer: Arc<Announcer>,
    /// The numbers of successful and refused operations, by action.
    counts: [[AtomicU64; ACTIONS]; 2],
}

/// The number of operations on the v2 store executed by this member since it was opened. Changes
/// are executed, and counted, on every member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct V2Counts {
    /// Successful operations, indexed by the number of their [`V2Action`].
    pub succeeded: [u64; ACTIONS],
    /// Refused operations, indexed in the same way.
    pub refused: [u64; ACTIONS],
    /// The number of waiting watchers.
    pub waiting: u64,
}

const ACTIONS: usize = 8;

impl V2Shared {
    pub(crate) fn new(v2: &V2Writer) -> Self {
        let announcer = Announcer::new(&head(v2.head.index));
        // Events are always read from their table.
        announcer.set_recent_size(ByteSize::new(0));
        Self {
            lessor: Lessor::of_nodes(v2.timers.leases()),
            announcer: Arc::new(announcer),
            counts: Default::default(),
        }
    }

    /// Publishes the changes of a run. Must be called after they are written to the engine.
    pub(crate) fn publish(&self, changes: V2Changes, timers_count: usize) {
        self.lessor.notify(&changes.timers, timers_count);
        if changes.has_jumped {
            self.announcer.publish_unwatched(&head(changes.index));
        } else {
            self.announcer.publish(&head(changes.index), None, changes.moments);
        }
    }

    /// Publishes a state that has replaced the previous one.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M143))]
    pub(crate) fn replace(&self, v2: &V2Writer) {
        self.lessor.replace(v2.timers.leases());
        self.announcer.reset(&head(v2.head.index));
    }

    /// Returns the operation counts.
    pub(crate) fn counts(&self) -> V2Counts {
        let [succeeded, refused] = self
            .counts
            .each_ref()
            .map(|counts| counts.each_ref().map(|it| it.load(Ordering::Relaxed)));
        V2Counts { succeeded, refused, waiting: self.announcer.waiting_count() as u64 }
    }

    /// Counts a successful or refused operation.
    pub(crate) fn count(&self, action: V2Action, is_refused: bool) {
        let counts = &self.counts[usize::from(is_refused)];
        if let Some(count) = usize::try_from(action as i32).ok().and_then(|at| counts.get(at)) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Returns an index as the head of an announcer.
fn head(index: u64) -> Head {
    Head { revision: index as i64, ..Head::FRESH }
}
