//! The last membership change that a quorum knows to be committed.
//!
//! A member that has applied a change knows every member's address, but right after the commit that
//! may be the leader alone. If the leader fails then, the other members use the old address of a
//! member that has moved, and may lack a quorum without it. So a leader that has applied a change
//! proposes an empty entry: each member that appends it also learns that the change is committed.
//! Once a quorum has that entry, every later quorum contains a member that knows the change and can
//! send it to the others.
//!
//! The same holds for the entries that change the votes. Members that restart without knowing of
//! their commit would wait for the vote of a member that is gone. So a change counts as known only
//! when the votes agree with it, and a quorum has an empty entry after the last of those steps.

use quorate_types::{Instant, LogIndex};

use crate::core::Core;

/// The state of the last membership change.
#[derive(Default)]
pub(crate) struct KnownChange {
    /// The last change that a quorum knows.
    known: LogIndex,
    /// What this leader had applied when it last proposed an empty entry, and the index of that
    /// entry.
    under_way: Option<(AppliedChange, LogIndex)>,
}

/// The last change of the recorded members, and the number of steps that consensus has taken.
type AppliedChange = (LogIndex, u64);

impl KnownChange {
    /// Returns the last change that a quorum knows, as far as this member has been informed.
    pub(crate) fn known(&self) -> LogIndex {
        self.known
    }

    /// Notes a change reported by the leader.
    pub(crate) fn note_reported(&mut self, known: LogIndex) {
        self.known = self.known.max(known);
    }

    /// Forgets the empty entry. After a change of term it may be missing from the log.
    pub(crate) fn forget_entry(&mut self) {
        self.under_way = None;
    }
}

impl<T, R> Core<T, R> {
    /// If this member leads, makes the last change that it has applied known to a quorum.
    pub(in crate::core) fn spread_change(&mut self, now: Instant) {
        let Some(changed) = self.peers.target().map(|target| target.changed) else { return };
        if !self.leads() || changed <= self.known_change.known {
            return;
        }
        let applied = (changed, self.counters.memberships_applied);
        match self.known_change.under_way {
            Some((before, entry)) if before == applied => {
                let is_spread = self.raw.raft.raft_log.committed >= entry.get();
                if is_spread && self.reconfiguration.is_settled {
                    self.known_change.known = changed;
                    // A caller may wait for the next health report.
                    self.next_health_report = now;
                }
            }
            _ => {
                // A leader that is transferring its leadership rejects the proposal; the next call
                // retries.
                if self.raw.propose(Vec::new(), Vec::new()).is_ok() {
                    let entry = LogIndex::new(self.raw.raft.raft_log.last_index());
                    self.known_change.under_way = Some((applied, entry));
                }
            }
        }
    }
}
