//! Members that restart without the data that their cluster has recorded.

use std::time::Duration;

use quorate::members::{MemberChange, NewMember};
use quorate_storage::LogStore as _;
use quorate_storage::memory::MemoryLog;
use quorate_types::{DataId, MemberId};

use super::World;
use super::faults::FaultEffect;
use super::memberships::slot_of;
use crate::counts::FaultKind;
use crate::exemptions::Exemption;
use crate::member::enrollment::DiskCopy;
use crate::member::machine::new_engine;
use crate::plan::Fault;
use crate::violation::Violation;
use crate::world::queue::Event;

impl World<'_> {
    /// Copies the disk of a member before it is opened, if it may restart with that copy.
    pub(super) fn copy_disk(&mut self, slot: usize) {
        let copies = |timed: &crate::plan::TimedFault| {
            matches!(timed.fault, Fault::LoseDisk { copy: true, .. })
        };
        if self.plan.joining_members > 0 && self.plan.faults.iter().any(copies) {
            let member = &mut self.members[slot];
            member.enrollment.copy = DiskCopy::of(&member.log, &member.engine).ok();
        }
    }

    /// Makes a member lose its disk, if its cluster can detect that and can continue without it.
    pub(super) fn lose_disk(&mut self, index: usize, slot: usize, copy: bool, down: Duration) {
        if !self.may_lose_disk(slot, copy) {
            return;
        }
        self.crash(slot, down, FaultKind::Crash);
        self.holdings[slot].lose();
        let member = &mut self.members[slot];
        let data = DataId::new(member.enrollment.data.get() + DISKS_MAX);
        let kept = member.enrollment.copy.take().filter(|_| copy);
        (member.log, member.engine) = match kept {
            Some(DiskCopy { log, engine }) => (log, engine),
            None => {
                member.enrollment.data = data;
                (MemoryLog::new(), new_engine())
            }
        };
        member.enrollment.is_lost = true;
        member.enrollment.last_incarnation = copy.then_some(member.incarnation);
        self.counts.note(if copy { FaultKind::DiskSetBack } else { FaultKind::DiskLost });
        self.administration.quiet_until = self.now + QUIET;
        self.lasting.insert(index, FaultEffect::Disk(slot));
        self.queue.push(self.now + QUIET, Event::FaultStep { fault: index, step: 0 });
    }

    /// Returns whether a member may lose its disk safely:
    ///
    /// - Its cluster rejects the member only if it has recorded another data folder or a later
    ///   incarnation. All other members must have persisted that record, because one that has not
    ///   applied it would accept the member.
    /// - They must also have persisted the last change of votes; otherwise they may wait for a vote
    ///   of the lost member.
    /// - No change may be in progress that could give members without data a quorum.
    /// - No removed member may run that does not know about its removal: two such members could
    ///   elect a leader with outdated votes.
    /// - No member may lack its state: this one may have the only state that can repair it.
    fn may_lose_disk(&self, slot: usize, copy: bool) -> bool {
        if Exemption::UnrecordedDisk.applies(self.members.iter().any(|it| it.lacks_state)) {
            return false;
        }
        let cluster = self.applied.model().cluster();
        let id = slot as u64 + 1;
        let Some(known) = cluster.members.iter().find(|member| member.id == id) else {
            return false;
        };
        let enrollment = &self.members[slot].enrollment;
        let incarnation = enrollment.copy.as_ref().map(|copy| copy.log.state().incarnation + 1);
        let is_notified = known.data_id == enrollment.data.get()
            && (!copy || incarnation.is_some_and(|incarnation| incarnation <= known.incarnation));
        let published_at = cluster.published_at.get(&id).copied().unwrap_or(u64::MAX);
        let known_at = published_at.max(self.consensus.memberships.last_index());
        let others = cluster.members.iter().map(|member| slot_of(member.id));
        let mut others =
            others.filter(|other| *other != slot && self.members[*other].enrollment.is_sound());
        let is_known = others.all(|other| self.holdings[other].durable_applied >= known_at);
        let is_listed = |id: u64| cluster.members.iter().any(|member| member.id == id);
        let mut seats = (1..).zip(&self.members);
        let is_known_to_all =
            seats.all(|(id, member)| is_listed(id) || !member.enrollment.is_sound());
        let is_settled = self.administration.is_idle() && self.members_left().is_none();
        let keeps = |other: usize| other != slot && self.members[other].enrollment.is_sound();
        let is_survived = self.can_decide(keeps) && !self.would_found_again(slot);
        let is_safe = is_notified && is_known && is_known_to_all && is_settled && is_survived;
        enrollment.is_sound() && !Exemption::UnrecordedDisk.applies(!is_safe)
    }

    /// Returns whether a majority of the bootstrap members would have no data or old data if this
    /// member lost its disk. They would consider each other new, and bootstrap the cluster once
    /// more.
    fn would_found_again(&self, slot: usize) -> bool {
        let bootstrap_members = self.plan.members;
        let is_empty = |other: &usize| {
            let enrollment = &self.members[*other].enrollment;
            *other == slot || (enrollment.is_lost && !enrollment.is_retired)
        };
        (0..bootstrap_members).filter(is_empty).count() > bootstrap_members / 2
    }

    /// Requests the replacement of a member that has lost its data.
    pub(super) fn replace_lost(&mut self, index: usize, slot: usize) -> Result<(), Violation> {
        let id = slot as u64 + 1;
        if !self.applied.model().cluster().members.iter().any(|member| member.id == id) {
            return Ok(());
        }
        self.lasting.insert(index, FaultEffect::Disk(slot));
        self.queue.push(self.now + RETRY, Event::FaultStep { fault: index, step: 0 });
        let asked = self.slot(index);
        let joiner = MemberChange::Add(NewMember::at(String::new()));
        self.change_members(asked, vec![MemberChange::Remove(MemberId::new(id)), joiner])
    }

    /// Removes all members that have lost their data, at the end of the run.
    pub(super) fn remove_lost(&mut self) -> Result<(), Violation> {
        let cluster = self.applied.model().cluster();
        let lost =
            cluster.members.iter().filter(|it| self.members[slot_of(it.id)].enrollment.is_lost);
        let gone: Vec<MemberChange> =
            lost.filter_map(|it| MemberId::from_u64(it.id)).map(MemberChange::Remove).collect();
        if gone.is_empty() || !self.administration.is_idle() {
            return Ok(());
        }
        self.change_members(self.slot(0), gone)
    }
}

/// Greater than the id of every first disk.
const DISKS_MAX: u64 = 1_000;

/// Longer than the time for which a silent member counts as alive, by every clock.
const QUIET: Duration = Duration::from_secs(7);

/// Interval at which the replacement of a member is checked.
const RETRY: Duration = Duration::from_secs(3);
