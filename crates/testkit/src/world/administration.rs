//! Administrators: clients that change the members while the cluster is in use. They use the
//! production code, which first checks whether a change is safe.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use quorate::error::KvError;
use quorate::members::{MemberChange, MembersResponse, NewMember};
use quorate::{Client, LazyRequest};
use quorate_kv_api::{Command, Member as MemberRecord, MemberChangeKind};
use quorate_types::{Instant, MemberId};

use super::World;
use super::memberships::{name_of, slot_of};
use crate::actors::backend::SimulatedMember;
use crate::member::enrollment::{address_of, next_address};
use crate::plan::{MemberStep, Target};
use crate::violation::Violation;
use crate::world::queue::Event;

/// Membership changes in progress.
#[derive(Default)]
pub(super) struct Administration {
    changes: Vec<LazyRequest<MembersResponse>>,
    woken: Arc<WakeFlag>,
    /// Time until which no change is made that could give members without data a quorum.
    pub(super) quiet_until: Instant,
    /// The crashes of all members that are still to come, as slots in the plan.
    pub(super) crashes_planned: Vec<usize>,
    /// Those that have happened.
    pub(super) crashes_done: BTreeSet<usize>,
}

/// Whether an administrator was woken.
#[derive(Default)]
struct WakeFlag(AtomicBool);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Administration {
    /// Returns whether no change is in progress.
    pub(super) fn is_idle(&self) -> bool {
        self.changes.is_empty()
    }
}

impl World<'_> {
    /// Begins a change by several administrators, each with a part of the steps.
    pub(super) fn begin_changes(
        &mut self,
        asked: &[usize],
        steps: &[MemberStep],
    ) -> Result<(), Violation> {
        if self.now < self.administration.quiet_until {
            return Ok(());
        }
        for (number, planned) in asked.iter().enumerate() {
            let own = steps.iter().skip(number).step_by(asked.len());
            let all: Vec<MemberChange> = own.filter_map(|step| self.change_of(*step)).collect();
            // The new address of a member that is being removed would never be published.
            let is_vain = |change: &MemberChange| match change {
                MemberChange::Move(member, _) => all.iter().any(|it| self.lets_go(it, *member)),
                _ => false,
            };
            let changes = all.iter().filter(|change| !is_vain(change)).cloned().collect();
            self.change_members(self.slot(*planned), changes)?;
        }
        Ok(())
    }

    /// Returns whether a change removes a member, or gives its vote to its replacement.
    fn lets_go(&self, change: &MemberChange, member: MemberId) -> bool {
        let replaces_it = |other: &MemberId| {
            let mut members = self.applied.model().cluster().members.iter();
            members.any(|it| it.id == other.get() && it.replaces == member.get())
        };
        match change {
            MemberChange::Remove(removed) => *removed == member,
            MemberChange::Promote(promoted) => replaces_it(promoted),
            _ => false,
        }
    }

    /// Makes an administrator request changes from a member.
    pub(super) fn change_members(
        &mut self,
        slot: usize,
        changes: Vec<MemberChange>,
    ) -> Result<(), Violation> {
        let Some(stage) = self.stage.clone().filter(|_| !changes.is_empty()) else {
            return Ok(());
        };
        let incarnation = self.members[slot].incarnation;
        let backend = Arc::new(SimulatedMember::new(stage, slot, incarnation));
        let change = Client::over(backend.clone(), backend, CHANGE_TIMEOUT).change_members(changes);
        self.administration.changes.push(change);
        self.advance_changes()
    }

    /// Continues all changes as far as possible.
    pub(super) fn advance_changes(&mut self) -> Result<(), Violation> {
        let Some(stage) = &self.stage else { return Ok(()) };
        stage.set_time(self.now);
        let waker = Waker::from(self.administration.woken.clone());
        let mut context = Context::from_waker(&waker);
        let counts = &mut self.counts;
        let members = &mut self.members;
        let mut acknowledged = Vec::new();
        self.administration.changes.retain_mut(|change| {
            let polled = Future::poll(Pin::new(change), &mut context);
            if let std::task::Poll::Ready(result) = &polled {
                counts.member_changes_done += u64::from(result.is_ok());
                counts.member_changes_refused += u64::from(result.is_err());
                acknowledged.extend(result.iter().cloned());
                for member in result.iter().flat_map(|changed| &changed.members) {
                    let address = member.peer_urls.first().map_or("", String::as_str);
                    members[slot_of(member.id)].enrollment.settle_at(address);
                }
            }
            polled.is_pending()
        });
        for changed in acknowledged {
            self.check_change_kept(&changed)?;
            self.crash_all_now(changed.changed, 2);
        }
        self.take_asks()
    }

    /// Schedules the next step of changes that were woken.
    pub(super) fn wake_administrators(&mut self) {
        if self.stage.is_some() && self.administration.woken.0.swap(false, Ordering::Relaxed) {
            self.queue.push(self.now + WAKE_DELAY, Event::Administrators);
        }
    }

    /// Returns the change that a planned step stands for, given the present members.
    fn change_of(&self, step: MemberStep) -> Option<MemberChange> {
        let cluster = self.applied.model().cluster();
        let chosen = |target: Target, learners: &[bool]| {
            let fitting = cluster.members.iter().filter(|it| learners.contains(&it.is_learner));
            let fitting: Vec<&MemberRecord> = fitting.collect();
            let leader = self.leader().map(|slot| slot as u64 + 1);
            let found = match target {
                Target::Member(planned) => fitting.get(planned % fitting.len().max(1)),
                Target::Leader => fitting.iter().find(|member| Some(member.id) == leader),
            };
            found.and_then(|member| MemberId::from_u64(member.id))
        };
        // Its identity depends on the position where it will be started.
        let joiner = NewMember::at(String::new());
        Some(match step {
            MemberStep::Add => MemberChange::Add(joiner),
            MemberStep::AddListener => MemberChange::Add(joiner.learner()),
            MemberStep::Remove(target) => MemberChange::Remove(chosen(target, &[true, false])?),
            MemberStep::Replace(target) => MemberChange::Replace(chosen(target, &[false])?, joiner),
            MemberStep::Promote(planned) => {
                MemberChange::Promote(chosen(Target::Member(planned), &[true])?)
            }
            MemberStep::Demote(target) => MemberChange::Demote(chosen(target, &[false])?),
            MemberStep::Move(target) => {
                let member = chosen(target, &[true, false])?;
                let slot = slot_of(member.get());
                let address = next_address(slot, self.members[slot].enrollment.address());
                MemberChange::Move(member, vec![address])
            }
        })
    }

    /// Gives new members in a request the identities of the positions where they will be started.
    ///
    /// # Errors
    ///
    /// Returns [`KvError::TooManyMembers`] if there are not enough positions.
    pub(super) fn assign_joiners(&self, command: &mut Command) -> Result<(), KvError> {
        let Command::MembersChange(change) = command else { return Ok(()) };
        let vacant = |slot: &usize| !self.members[*slot].enrollment.has_begun;
        let mut vacant = (0..self.members.len()).filter(vacant);
        for step in &mut change.changes {
            let Some(MemberChangeKind::Add(member)) = &mut step.kind else { continue };
            let limit = self.members.len();
            let slot = vacant.next().ok_or(KvError::TooManyMembers { limit })?;
            member.id = slot as u64 + 1;
            member.name = name_of(slot);
            member.peer_urls = vec![address_of(slot, 0)];
        }
        Ok(())
    }
}

/// Timeout of an administrator.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// Approximate time that an operating system needs to wake a thread.
const WAKE_DELAY: Duration = Duration::from_micros(20);
