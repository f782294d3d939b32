//! Limits on idle snapshots of members: their number, their time, and their use.

use quorate_raft_node::core::Input;
use quorate_types::{LogPosition, MemberId};

use super::World;
use super::memberships::slot_of;
use crate::member::{SimProcess, StreamData};
use crate::oracle::invariants::check_snapshots;
use crate::plan::Limits;
use crate::violation::Violation;

impl SimProcess {
    /// Keeps the data received from a stream until the core decides about it; returns its id.
    pub(super) fn keep_received(&mut self, received: Option<StreamData>) -> u64 {
        self.received_count += 1;
        if let Some(received) = received {
            self.received.insert(self.received_count, received);
        }
        self.received_count
    }
}

impl World<'_> {
    /// Records that the core of a member is about to process its inbox.
    pub(super) fn note_inbox_read(&mut self, slot: usize) {
        let member = &mut self.members[slot];
        let now = Some(member.local_time(self.now));
        let Some(running) = &mut member.running else { return };
        for input in &running.inbox {
            match input {
                Input::SnapshotOpened { to, .. } | Input::SnapshotSent { to, .. } => {
                    running.opened.get_mut(to).into_iter().for_each(|opened| opened.since = now);
                }
                Input::SnapshotStaged { id, .. } | Input::SnapshotBroken { id, .. } => {
                    running.received.get_mut(id).into_iter().for_each(|part| part.since = now);
                }
                _ => {}
            }
        }
    }

    /// Closes a snapshot of a member. If it is in transfer, the stream ends soon.
    pub(super) fn close_snapshot(&mut self, slot: usize, to: MemberId) {
        let incarnation = self.members[slot].incarnation;
        if let Some(running) = self.running(slot) {
            running.opened.remove(&to);
        }
        let to = usize::try_from(to.get() - 1).unwrap_or(usize::MAX);
        for transfer in self.transfers.values_mut() {
            if (transfer.from, transfer.from_incarnation, transfer.to) == (slot, incarnation, to) {
                transfer.is_wanted = false;
            }
        }
    }

    /// Checks that a member only keeps one snapshot for each peer, one snapshot to be installed,
    /// and one partial snapshot that can still be completed, and that idle ones are closed in time.
    pub(super) fn check_kept(&self, slot: usize) -> Result<(), Violation> {
        let member = &self.members[slot];
        let Some(running) = &member.running else { return Ok(()) };
        let now = member.local_time(self.now);
        let limits = &self.plan.limits;
        let id = slot as u64 + 1;
        let received = || running.received.values().filter(|received| received.since.is_some());
        let whole = received().filter(|received| received.is_whole).count();
        let parts = received().count() - whole;
        check_snapshots(id, running.opened.len(), [whole, parts], self.members.len())?;
        let parts = received().filter(|received| !received.is_whole);
        let left = parts.filter_map(|received| received.since).map(|since| now - since).max();
        let view_ids = running.opened.values().filter_map(|opened| opened.since);
        let open = view_ids.map(|since| now - since).max();
        let left = left.unwrap_or_default();
        let open = open.unwrap_or_default();
        let open_max = limits.snapshot_pause_max.max(limits.election_timeout * 2);
        let in_time = left <= limits.snapshot_pause_max && open <= open_max;
        Violation::unless(in_time, "snapshots-bounded", || {
            format!(
                "member {id} has kept a partial snapshot for {left:?} and an open one for {open:?}"
            )
        })
    }

    /// Checks that a leader keeps the log entries that a receiver of its snapshot will need, also
    /// while the stream is stalled, unless limits prevent it. Removed members and closed
    /// snapshots need none.
    pub(super) fn check_followed(
        &self,
        slot: usize,
        through: LogPosition,
    ) -> Result<(), Violation> {
        let member = &self.members[slot];
        let Some(running) = &member.running else { return Ok(()) };
        if self.plan.limits.log_hold_size < Limits::default().log_hold_size || !member.last.leads {
            return Ok(());
        }
        let on_their_way = self.transfers.values().filter(|transfer| {
            (transfer.from, transfer.from_incarnation) == (slot, member.incarnation)
                && transfer.term == member.last.term
                && transfer.is_wanted
        });
        let on_their_way = on_their_way.map(|transfer| (transfer.to, &transfer.opened));
        let standing = running.opened.iter().filter(|(_, opened)| opened.since.is_some());
        let standing = standing.map(|(to, opened)| (to.get() as usize - 1, opened));
        let members = running.core.probe().members;
        let takes_part = |to: usize| members.iter().any(|member| slot_of(member.get()) == to);
        for (to, opened) in on_their_way.chain(standing).filter(|(to, _)| takes_part(*to)) {
            let last = self.holdings[to].issued.last();
            let needed = opened.source.position().index.get().max(last);
            let needed = needed.max(running.repair.damaged_last);
            Violation::unless(through.index.get() <= needed, "snapshot-followed", || {
                let from = slot + 1;
                let to = to + 1;
                format!("member {from} purges through {through}, member {to} will be at {needed}")
            })?;
        }
        Ok(())
    }
}
