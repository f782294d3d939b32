//! Registered waits.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_kv_api::WatchPosition;

use crate::watch::announcer::{Announcer, WaitKind};
use crate::watch::waiters::{ASLEEP, WakeRevision};

/// A registered wait. Dropping it cancels the wait, but a call that has already started may still
/// complete.
pub struct Subscription {
    announcer: Arc<Announcer>,
    waiting: WaitKind,
    from: WatchPosition,
    woken: WakeRevision,
}

impl Subscription {
    pub(crate) fn new(
        announcer: Arc<Announcer>,
        waiting: WaitKind,
        from: WatchPosition,
        woken: WakeRevision,
    ) -> Self {
        Self { announcer, waiting, from, woken }
    }

    /// Returns the position to continue from: all events before it were delivered or do not match.
    /// While the watch waits, the position advances with the store, so that a compaction does not
    /// affect it. Once the watch is woken, the position stays.
    ///
    /// For a [`Milestone`](crate::Milestone), this is the position after the store's revision.
    pub fn position(&self) -> WatchPosition {
        let position = |revision: i64| {
            let same = revision == self.from.revision;
            if same { self.from } else { WatchPosition::at(revision) }
        };
        self.announcer.with_revision(|revision| match self.woken.load(Ordering::Relaxed) {
            ASLEEP => position(self.from.revision.max(revision + 1)),
            woken => position(woken),
        })
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.announcer.withdraw(&self.waiting);
    }
}

impl fmt::Debug for Subscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription").field("waiting", &self.waiting).finish_non_exhaustive()
    }
}
