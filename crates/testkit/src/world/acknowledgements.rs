//! Administrative calls survive a crash of all members in the instant of their acknowledgement.
//!
//! A command does so once a quorum has it in its log, which is checked for every response. A
//! membership change needs more: members use it only if they know that it is committed.

use quorate::members::MembersResponse;
use quorate_kv_api::Command;
use quorate_raft_node::Membership;
use quorate_types::{MemberId, since};

use super::World;
use super::memberships::slot_of;
use crate::oracle::history::Call;
use crate::plan::Fault;
use crate::rng::{Purpose, Stream};
use crate::violation::Violation;
use crate::world::queue::Event;

impl World<'_> {
    /// Checks that an acknowledged change is in effect, and that a quorum of the voters would use
    /// it after a restart. The former members and addresses may be gone by then.
    pub(super) fn check_change_kept(&self, changed: &MembersResponse) -> Result<(), Violation> {
        if self.applied.model().cluster().changed != changed.changed {
            // A later change has overtaken it.
            return Ok(());
        }
        let ids = |learners: bool| {
            let chosen = changed.members.iter().filter(move |it| it.is_learner == learners);
            chosen.filter_map(|member| MemberId::from_u64(member.id))
        };
        let memberships = &self.consensus.memberships;
        let last = memberships.last();
        let is_in_effect =
            !last.is_joint() && last.voters().eq(ids(false)) && last.learners().eq(ids(true));
        let index = changed.changed.max(memberships.last_index());
        let knows = |voter: MemberId| {
            let holdings = &self.holdings[slot_of(voter.get())];
            let holdings = holdings.lost.as_deref().unwrap_or(holdings);
            holdings.durable_applied.max(holdings.durable.hard_state.commit.get()) >= index
        };
        let is_kept = is_in_effect && Membership::of_voters(ids(false)).has_majority(knows);
        Violation::unless(is_kept, "change-durable", || {
            format!(
                "the change at {} is acknowledged, but no quorum of its voters has persisted the \
                 commit of it and of {last:?} at {index}",
                changed.changed
            )
        })
    }

    /// Handles the acknowledgement of a command.
    pub(super) fn crash_all_after(&mut self, ticket: usize) {
        if self.next_crash_of_all().is_some() && is_administrative(&self.history[ticket].call) {
            self.crash_all_now(ticket as u64, COMMANDS_PER_CRASH);
        }
    }

    /// Brings the next planned crash of all members forward to this instant, in one of so many
    /// cases.
    pub(super) fn crash_all_now(&mut self, counter: u64, cases: u64) {
        let mut noise = Stream::new(self.plan.seed, Purpose::Crash, ALL_MEMBERS, counter);
        if let Some(fault) = self.next_crash_of_all().filter(|_| noise.below(cases) == 0) {
            self.administration.crashes_planned.retain(|planned| *planned != fault);
            self.queue.push(self.now, Event::Fault(fault));
        }
    }

    fn next_crash_of_all(&self) -> Option<usize> {
        self.administration.crashes_planned.first().copied()
    }

    /// Notes the crashes of all members in the plan, which begins now.
    pub(super) fn plan_crashes_of_all(&mut self) {
        let faults = self.plan.faults.iter().enumerate();
        let crashes = faults.filter(|(_, timed)| matches!(timed.fault, Fault::CrashAll { .. }));
        self.administration.crashes_planned = crashes.map(|(index, _)| index).collect();
    }

    /// Notes that a fault is due. Returns `false` if it was brought forward and has happened.
    pub(super) fn begins(&mut self, fault: usize) -> bool {
        let administration = &mut self.administration;
        administration.crashes_planned.retain(|planned| *planned != fault);
        !matches!(self.plan.faults[fault].fault, Fault::CrashAll { .. })
            || administration.crashes_done.insert(fault)
    }
}

/// Returns whether a call changes users, limits or alarms, restores keys, or compacts.
fn is_administrative(call: &Call) -> bool {
    let Call::Write(payload) = call else { return false };
    Command::decode(payload).is_some_and(|command| match command {
        Command::Compaction(_) | Command::Alarm(_) => true,
        Command::MarkTime(_) => false,
        other => other.since() >= since::USERS,
    })
}

/// The random stream of these crashes; members use their positions as streams.
const ALL_MEMBERS: u64 = u64::MAX;

/// Such commands are frequent, and crashes at other times must remain.
const COMMANDS_PER_CRASH: u64 = 16;
