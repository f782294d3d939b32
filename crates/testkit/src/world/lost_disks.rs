//! Members that restart without the data that their cluster has recorded.

use std::time::Duration;

use quorate::members::{MemberChange, NewMember};
use quorate_storage::LogStore as _;
use quorate_storage::memory::MemoryLog;
use quorate_types::{DataId, MemberId};

use super::World;
use super::faults::Lasting;
use super::memberships::place_of;
use crate::counts::FaultKind;
use crate::member::enrollment::DiskCopy;
use crate::member::machine::new_engine;
use crate::plan::Fault;
use crate::violation::Violation;
use crate::world::queue::Event;

impl World<'_> {
    /// Copies the disk of a member before it is opened, if it may restart with that copy.
    pub(super) fn copy_disk(&mut self, place: usize) {
        let copies = |timed: &crate::plan::TimedFault| {
            matches!(timed.fault, Fault::LoseDisk { copy: true, .. })
        };
        if self.plan.newcomers > 0 && self.plan.faults.iter().any(copies) {
            let member = &mut self.members[place];
            member.enrollment.copy = DiskCopy::of(&member.log, &member.engine).ok();
        }
    }

    /// Makes a member lose its disk, if its cluster can detect that and can continue without it.
    pub(super) fn lose_disk(&mut self, index: usize, place: usize, copy: bool, down: Duration) {
        if !self.may_lose_disk(place, copy) {
            return;
        }
        self.crash(place, down, FaultKind::Crash);
        self.holdings[place].lose();
        let member = &mut self.members[place];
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
        member.enrollment.last_life = copy.then_some(member.life);
        self.counts.note(if copy { FaultKind::DiskSetBack } else { FaultKind::DiskLost });
        self.administration.quiet_until = self.now + QUIET;
        self.lasting.insert(index, Lasting::Disk(place));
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
    fn may_lose_disk(&self, place: usize, copy: bool) -> bool {
        if self.members.iter().any(|member| member.lacks_state) {
            return false;
        }
        let cluster = self.applied.model().cluster();
        let id = place as u64 + 1;
        let Some(known) = cluster.members.iter().find(|member| member.id == id) else {
            return false;
        };
        let enrollment = &self.members[place].enrollment;
        let life = enrollment.copy.as_ref().map(|copy| copy.log.state().incarnation + 1);
        let is_told = known.data_id == enrollment.data.get()
            && (!copy || life.is_some_and(|life| life <= known.life));
        let told_at = cluster.told_at.get(&id).copied().unwrap_or(u64::MAX);
        let known_at = told_at.max(self.consensus.memberships.last_index());
        let others = cluster.members.iter().map(|member| place_of(member.id));
        let mut others =
            others.filter(|other| *other != place && self.members[*other].enrollment.is_sound());
        let is_known = others.all(|other| self.holdings[other].durable_applied >= known_at);
        let is_listed = |id: u64| cluster.members.iter().any(|member| member.id == id);
        let mut seats = (1..).zip(&self.members);
        let is_known_to_all =
            seats.all(|(id, member)| is_listed(id) || !member.enrollment.is_sound());
        let is_settled = self.administration.is_idle() && self.members_left().is_none();
        let keeps = |other: usize| other != place && self.members[other].enrollment.is_sound();
        let is_survived = self.can_decide(keeps) && !self.would_found_again(place);
        enrollment.is_sound() && is_told && is_known && is_known_to_all && is_settled && is_survived
    }

    /// Returns whether a majority of the bootstrap members would have no data or old data if this
    /// member lost its disk. They would consider each other new, and bootstrap the cluster once
    /// more.
    fn would_found_again(&self, place: usize) -> bool {
        let founders = self.plan.members;
        let is_empty = |other: &usize| {
            let enrollment = &self.members[*other].enrollment;
            *other == place || enrollment.is_lost && !enrollment.is_dismissed
        };
        (0..founders).filter(is_empty).count() > founders / 2
    }

    /// Requests the replacement of a member that has lost its data.
    pub(super) fn replace_lost(&mut self, index: usize, place: usize) -> Result<(), Violation> {
        let id = place as u64 + 1;
        if !self.applied.model().cluster().members.iter().any(|member| member.id == id) {
            return Ok(());
        }
        self.lasting.insert(index, Lasting::Disk(place));
        self.queue.push(self.now + RETRY, Event::FaultStep { fault: index, step: 0 });
        let asked = self.place(index);
        let newcomer = MemberChange::Add(NewMember::at(String::new()));
        self.change_members(asked, vec![MemberChange::Remove(MemberId::new(id)), newcomer])
    }

    /// Removes all members that have lost their data, at the end of the run.
    pub(super) fn remove_lost(&mut self) -> Result<(), Violation> {
        let cluster = self.applied.model().cluster();
        let lost =
            cluster.members.iter().filter(|it| self.members[place_of(it.id)].enrollment.is_lost);
        let gone: Vec<MemberChange> =
            lost.filter_map(|it| MemberId::from_u64(it.id)).map(MemberChange::Remove).collect();
        if gone.is_empty() || !self.administration.is_idle() {
            return Ok(());
        }
        self.change_members(self.place(0), gone)
    }
}

/// Greater than the id of every first disk.
const DISKS_MAX: u64 = 1_000;

/// Longer than the time for which a silent member counts as alive, by every clock.
const QUIET: Duration = Duration::from_secs(7);

/// Interval at which the replacement of a member is checked.
const RETRY: Duration = Duration::from_secs(3);
