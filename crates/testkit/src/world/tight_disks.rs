//! Disks on which a snapshot does not fit beside the state. Their members discard the state, and
//! take the next snapshot.

use quorate_raft_node::MachineError;

use super::World;
use crate::member::ApplyTask;
use crate::rng::{Purpose, Stream};
use crate::violation::Violation;

impl World<'_> {
    /// Returns the number of blocks of a stream that fit on the disk of its receiver.
    pub(super) fn blocks_that_fit(&self, transfer: u64, receiver: usize) -> u64 {
        let member = &self.members[receiver];
        let failures = member.running.as_ref().map_or(0, |it| it.repair.failed_snapshots);
        let mut noise = Stream::new(self.plan.seed, Purpose::Bulk, transfer, u64::MAX - 2);
        let is_tight = self.recovery.is_none()
            && (member.lacks_state || self.scarcity().is_some())
            && failures < FAILURES_MAX
            && self.others_have_states(receiver)
            && noise.below(2) == 0;
        if is_tight { noise.below(3) } else { u64::MAX }
    }

    /// Returns whether another voter exists, and no other member has lost its state or its disk.
    pub(super) fn others_have_states(&self, index: usize) -> bool {
        let id = self.members[index].id;
        self.members.iter().all(|it| (it.id == id || !it.lacks_state) && !it.enrollment.is_lost)
            && self.consensus.memberships.last().voters().any(|voter| voter != id)
    }

    /// Handles a snapshot that its receiver could not store. A complete one must have made room.
    pub(super) fn snapshot_failed(
        &mut self,
        receiver: usize,
        failure: &MachineError,
    ) -> Result<(), Violation> {
        let member = &mut self.members[receiver];
        let now = member.local_time(self.now);
        let Some(running) = &mut member.running else { return Ok(()) };
        running.repair.failed_snapshots += 1;
        running.core.back_off_from_snapshots(now);
        let reader = running.machine.kv.store().reader();
        if !reader.is_discarded() {
            return Ok(());
        }
        if !std::mem::replace(&mut member.is_discarded, true) {
            member.lacks_state = true;
            member.has_lost_state = true;
            self.counts.states_discarded += 1;
            self.trace.line(self.now, || format!("member {} discards its state", receiver + 1));
        }
        if reader.engine().view().is_err() {
            return self.storage_failed(receiver, &failure.to_string());
        }
        self.apply_task(receiver, ApplyTask::CheckDamage);
        self.start_apply(receiver)
    }
}

/// After more, the pause of a member would outlast the time that the cluster has to recover.
const FAILURES_MAX: u32 = 2;
