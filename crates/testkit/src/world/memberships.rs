//! Membership of the cluster: members begin when they are added, connect to the members that they
//! know, and stop for good once they are notified of their removal.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use quorate::simulation::{GivenAddresses, MemberFacts};
use quorate::transport::PeerAddress;
use quorate_kv_api::{COMMANDS_VERSION, Command, Member as MemberRecord};
use quorate_raft_node::core::{Append, CoreError, Probe, Role};
use quorate_raft_node::{Membership, StateMachine as _};
use quorate_storage::EntryKind;
use quorate_types::{CommittedEntry, LogIndex, MemberId, Term};

use super::World;
use crate::exemptions::Exemption;
use crate::member::SimMember;
use crate::member::enrollment::{Addresses, address_of, next_address};
use crate::oracle::history::Call;
use crate::plan::Target;
use crate::rng::{MILLION, Purpose, Stream, rng};
use crate::timeline::describe_call;
use crate::violation::Violation;
use crate::world::queue::Event;

impl World<'_> {
    /// Returns the present members in order; the plan refers to them by position.
    pub(super) fn present(&self) -> Vec<usize> {
        let cluster = self.applied.model().cluster();
        if self.plan.joining_members == 0 || cluster.members.is_empty() {
            return (0..self.plan.members).collect();
        }
        let positions = cluster.members.iter().map(|member| slot_of(member.id));
        positions.filter(|slot| self.members[*slot].enrollment.is_sound()).collect()
    }

    /// Returns the member at a position of the plan.
    pub(super) fn slot(&self, planned: usize) -> usize {
        if self.plan.joining_members == 0 {
            return planned;
        }
        let present = self.present();
        present.get(planned % present.len().max(1)).copied().unwrap_or(planned)
    }

    /// Returns the member affected by a fault; `None` if that is the leader and there is none.
    pub(super) fn target(&self, target: Target) -> Option<usize> {
        match target {
            Target::Member(planned) => Some(self.slot(planned)),
            Target::Leader => self.leader(),
        }
    }

    /// Returns the facts that a member has about itself and about the bootstrap members.
    pub(super) fn facts(&self, slot: usize, incarnation: u64, boot_id: u64) -> MemberFacts {
        let own = MemberRecord {
            data_id: self.members[slot].enrollment.data.get(),
            incarnation,
            boot_id,
            version: COMMANDS_VERSION,
            ..record(slot)
        };
        MemberFacts { own, bootstrap_members: self.bootstrap_members(slot) }
    }

    /// Returns the bootstrap members if this is one of them; otherwise none.
    pub(super) fn bootstrap_members(&self, slot: usize) -> Vec<MemberRecord> {
        let member = |slot| MemberRecord { peer_urls: vec![address_of(slot, 0)], ..record(slot) };
        let bootstraps = slot < self.plan.members;
        (0..self.plan.members).filter(|_| bootstraps).map(member).collect()
    }

    /// Returns the addresses that a member is given when it is opened.
    pub(super) fn given_addresses(&self, slot: usize) -> GivenAddresses {
        let SimMember { id, enrollment, .. } = &self.members[slot];
        GivenAddresses::new(*id, enrollment.given.clone(), enrollment.moved_to.clone())
    }

    /// Moves all members to new addresses, in half of the cases when all of them have lost power;
    /// each one is given the addresses of all.
    pub(super) fn move_all(&mut self, fault: usize, present: &[usize]) {
        let entity = MOVES_OF_ALL + fault as u64;
        let mut noise = Stream::new(self.plan.seed, Purpose::JoiningMembers, entity, 0);
        let runs = |slot: &usize| self.members[*slot].running.is_some();
        if self.plan.joining_members == 0 || !noise.chance(MILLION / 2) || present.iter().any(runs)
        {
            return;
        }
        self.counts.moves_of_all += 1;
        let mut reported = BTreeMap::new();
        for slot in present {
            let enrollment = &mut self.members[*slot].enrollment;
            let address = next_address(*slot, enrollment.address());
            reported.insert(name_of(*slot), address.clone());
            enrollment.return_at(address);
        }
        for slot in present {
            self.members[*slot].enrollment.given = reported.clone();
        }
    }

    /// Returns the peers of a member that was just opened.
    pub(super) fn first_peers(&self, slot: usize) -> Addresses {
        let enrollment = &self.members[slot].enrollment;
        if slot < self.plan.members {
            let address = |slot: usize| match enrollment.given.get(&name_of(slot)) {
                Some(reported) => format!("{},{reported}", address_of(slot, 0)),
                None => address_of(slot, 0),
            };
            return (0..self.plan.members).map(|slot| (slot, address(slot))).collect();
        }
        enrollment.contacts.clone()
    }

    /// Sets the peers that a member communicates with from now on.
    pub(super) fn serve_peers(&mut self, slot: usize, peers: Vec<PeerAddress>) {
        let address = |peer: PeerAddress| (slot_of(peer.member.get()), peer.address);
        if let Some(running) = self.running(slot) {
            let target = running.machine.kv.target_membership();
            let is_listed = |member: MemberId| {
                target.as_ref().is_some_and(|it| it.get(member).is_some() || it.was_removed(member))
            };
            let was_notified = peers.iter().any(|peer| !is_listed(peer.member));
            running.peers = peers.into_iter().map(address).collect();
            self.counts.contacts_used += u64::from(was_notified);
        }
    }

    /// Returns whether a member knows the address of another one.
    pub(super) fn reaches(&self, from: usize, to: usize) -> bool {
        self.plan.joining_members == 0
            || self.members[from].running.as_ref().is_some_and(|running| {
                running.peers.get(&to).is_some_and(|at| self.members[to].enrollment.is_at(at))
            })
    }

    /// Returns whether a member accepts messages of another one.
    pub(super) fn listens(&self, to: usize, from: usize) -> bool {
        self.plan.joining_members == 0
            || self.members[to].running.as_ref().is_some_and(|it| it.peers.contains_key(&from))
    }

    /// Processes new entries of the log: starts members that were added, and moves members with new
    /// addresses.
    pub(super) fn note_members(&mut self) {
        let cluster = self.applied.model().cluster();
        if cluster.changed == self.members_changed {
            return;
        }
        self.members_changed = cluster.changed;
        let address = |member: &MemberRecord| {
            (slot_of(member.id), member.peer_urls.first().cloned().unwrap_or_default())
        };
        let addresses: Addresses = cluster.members.iter().map(address).collect();
        for (slot, address) in &addresses {
            let enrollment = &mut self.members[*slot].enrollment;
            enrollment.move_to(address);
            if !enrollment.has_begun {
                enrollment.has_begun = true;
                enrollment.contacts = addresses.clone();
                self.begin_joiner(*slot);
            }
        }
    }

    /// Checks that the first command of the log registers a quorum of the members with their data
    /// folders: a member that loses its disk after an acknowledged write is then rejected.
    pub(super) fn check_registered(&self) -> Result<(), Violation> {
        let Some(first) = self.applied.commands().first() else { return Ok(()) };
        let command = Command::decode(&first.payload);
        let is_registered = match command {
            Some(Command::MembersFound(found)) => {
                let known = found.members.iter().filter(|member| member.data_id != 0).count();
                known > found.members.len() / 2
            }
            _ => false,
        };
        Violation::unless(is_registered, "registered-first", || {
            let call = Call::Write(first.payload.clone());
            format!("found {} as the first command, expected that", describe_call(&call))
        })
    }

    /// Records the changes of the voters that a member applied.
    pub(super) fn note_memberships(
        &mut self,
        member: u64,
        run: &[(CommittedEntry, u64)],
    ) -> Result<(), Violation> {
        for (entry, _) in run {
            let Some(bytes) = &entry.membership else { continue };
            let membership = Membership::decode(bytes)
                .map_err(|detail| Violation::new("entry-readable", detail))?;
            let index = entry.position.index.get();
            let was_joint = self.consensus.memberships.last().is_joint();
            if self.consensus.memberships.applied(member, index, &membership)? {
                let leader = self.leader().and_then(|slot| MemberId::from_u64(slot as u64 + 1));
                let leaves =
                    leader.is_some_and(|leader| !membership.voters().any(|it| it == leader));
                self.counts.joint_memberships += u64::from(membership.is_joint());
                self.counts.joint_memberships_left += u64::from(was_joint);
                self.counts.leaders_leaving += u64::from(leaves);
            }
        }
        Ok(())
    }

    /// Checks that a leader changes votes only while a quorum of the new voters is alive. A member
    /// that has just stopped may have responded before.
    pub(super) fn check_living_quorum(
        &self,
        slot: usize,
        appends: &[Append],
    ) -> Result<(), Violation> {
        let SimMember { running: Some(running), frozen, .. } = &self.members[slot] else {
            return Ok(());
        };
        let entries = appends.iter().flat_map(|append| &append.batch.entries);
        for entry in entries.filter(|entry| entry.kind == EntryKind::Membership) {
            let probe = running.core.probe();
            let proposes = probe.role == Role::Leader && entry.position.term == probe.term;
            let after = LoggedChange::decode(entry.data.clone()).map_err(|it| it.to_string());
            let after = after.and_then(|change| Membership::decode(&change.result));
            let after = after.map_err(|detail| Violation::new("entry-readable", detail))?;
            let keeps_votes = !after.is_joint() && after.voters().eq(probe.membership.voters());
            if !proposes || probe.membership.is_joint() || keeps_votes {
                continue;
            }
            // Responses count for one election timeout by the leader's clock.
            let counted = self.plan.limits.election_timeout * CLOCK_RATES_RATIO + *frozen;
            let is_alive = |voter: MemberId| {
                let member = &self.members[slot_of(voter.get())];
                member.running.is_some() || self.now - member.ended_at <= counted
            };
            Violation::unless(after.has_majority(is_alive), "living-quorum", || {
                let index = entry.position.index;
                format!("leader {} changes the votes at {index} to {after:?}", slot + 1)
            })?;
        }
        Ok(())
    }

    /// Schedules the start of a member that was added, mostly soon. One in five is only started
    /// after all faults have ended; meanwhile others are added.
    fn begin_joiner(&mut self, slot: usize) {
        let mut noise = Stream::new(self.plan.seed, Purpose::JoiningMembers, slot as u64, 0);
        let mut memory = Stream::new(self.plan.seed, Purpose::JoiningMembers, slot as u64, 1);
        if memory.below(5) == 0 && self.recovery.is_none() {
            return;
        }
        let late = noise.long_tail(Duration::from_millis(50), Duration::from_secs(10));
        let event = Event::Restart { member: slot, incarnation: self.members[slot].incarnation };
        self.queue.push(self.now + late, event);
    }

    /// Returns whether a member must not be opened: it was not added, or it was notified of its
    /// removal. A member with an old copy of its disk is not opened twice either: its cluster would
    /// consider it a later incarnation of the recorded one.
    pub(super) fn is_absent(&self, slot: usize) -> bool {
        let SimMember { enrollment, incarnation, .. } = &self.members[slot];
        !enrollment.has_begun
            || enrollment.is_retired
            || enrollment.last_incarnation.is_some_and(|last| *incarnation > last)
    }

    /// Handles a core that stopped its member. That is only right if the member was removed, or if
    /// its data is lost.
    pub(super) fn core_stopped(&mut self, slot: usize, error: &CoreError) -> Result<(), Violation> {
        let id = slot as u64 + 1;
        let enrollment = &self.members[slot].enrollment;
        let was_removed = self.applied.model().cluster().removed.contains(&id);
        let is_due = match error {
            CoreError::Removed => was_removed,
            CoreError::DataLost
            | CoreError::LogLost { .. }
            | CoreError::Copy { .. }
            | CoreError::HistoryContradicted { .. }
            | CoreError::HistoryLost { .. }
            | CoreError::HistoryForked { .. }
            | CoreError::LeaderLostData { .. } => enrollment.is_lost,
            _ => false,
        };
        Violation::unless(is_due, "core-error", || format!("member {id}: {error}"))?;
        match error {
            CoreError::Removed => self.counts.removal_notices += 1,
            _ => self.counts.lost_disks_refused += 1,
        }
        let cause = error.to_string();
        self.trace.line(self.now, || format!("member {id} stopped for good: {cause}"));
        self.recorder.stopped(self.now, slot, &cause);
        self.end_incarnation(slot);
        self.members[slot].enrollment.is_retired = true;
        Ok(())
    }

    /// Returns whether the present members can decide, by the newest membership and by the
    /// requested one.
    pub(super) fn can_decide(&self, present: impl Fn(usize) -> bool) -> bool {
        let present = |member: MemberId| present(slot_of(member.get()));
        let asked = self.applied.model().cluster().members.iter();
        let asked = asked.filter(|member| !member.is_learner);
        let asked = Membership::of_voters(asked.filter_map(|it| MemberId::from_u64(it.id)));
        self.consensus.memberships.last().has_majority(present)
            && (asked.is_empty() || asked.has_majority(present))
    }

    /// Returns whether these members must recover alone. Until a change is reported as complete,
    /// that also takes a quorum of the former voters.
    pub(super) fn is_quorum(&self, who: &[usize]) -> bool {
        let running = self.members.iter().filter_map(|member| member.running.as_ref());
        let known = running.filter_map(|it| it.core.probe().health_report?.known_change).max();
        let is_complete =
            known.is_some_and(|it| it.get() >= self.applied.model().cluster().changed);
        let memberships = &self.consensus.memberships;
        let last = memberships.last_index();
        let mut recent = memberships.between(last.saturating_sub(1), last);
        self.can_decide(|slot| who.contains(&slot))
            && !Exemption::FormerVoters.applies(
                !is_complete
                    && !recent.all(|it| it.has_majority(|id| who.contains(&slot_of(id.get())))),
            )
    }

    /// Returns a membership change that is incomplete after everything is healed; `None` if all are
    /// complete.
    pub(super) fn members_left(&self) -> Option<String> {
        let cluster = self.applied.model().cluster();
        if let Some(member) = cluster.members.iter().find(|member| member.is_joining) {
            return Some(format!("member {} has no vote yet", member.id));
        }
        let ids = |learners: bool| {
            let chosen = cluster.members.iter().filter(move |it| it.is_learner == learners);
            chosen.filter_map(|member| MemberId::from_u64(member.id))
        };
        for (slot, member) in self.members.iter().enumerate() {
            let Some(running) = &member.running else { continue };
            if cluster.members.is_empty() {
                continue;
            }
            let known = cluster.members.iter().find(|known| slot_of(known.id) == slot);
            let Some(known) = known.filter(|_| !member.enrollment.is_lost) else {
                if self.can_be_notified(slot, &running.core.probe()) {
                    return Some(format!("member {} does not know about its removal", slot + 1));
                }
                continue;
            };
            let boot_id = rng(self.plan.seed, Purpose::Core, slot as u64, member.incarnation);
            if known.boot_id != boot_id {
                return Some(format!("another incarnation of member {} is recorded", slot + 1));
            }
            let counts = running.core.probe().membership;
            let agrees = counts.voters().eq(ids(false)) && counts.learners().eq(ids(true));
            if counts.is_joint() || !agrees {
                return Some(format!("member {} uses the membership {counts:?}", slot + 1));
            }
        }
        None
    }

    /// Returns whether enough reachable members are left to notify a member of its removal: one if
    /// the member is new, otherwise a majority of its fellow voters, because a single member must
    /// not be trusted.
    fn can_be_notified(&self, slot: usize, probe: &Probe) -> bool {
        let present = self.present();
        let connects = |one, other| self.reaches(one, other) && self.listens(other, one);
        let notifies =
            |other: usize| other != slot && connects(slot, other) && connects(other, slot);
        let voters = probe.membership.voters().map(|voter| slot_of(voter.get()));
        let others: Vec<usize> = voters.filter(|voter| *voter != slot).collect();
        let notifiers = others.iter().filter(|other| present.contains(other) && notifies(**other));
        let is_new = probe.term == Term::default() && probe.log_last == LogIndex::default();
        if notifiers.count() > others.len() / 2 {
            return true;
        }
        is_new && (present.into_iter().any(notifies) || self.has_somebody_to_ask(slot))
    }
}

/// Distinguishes this entity from the positions of new members.
const MOVES_OF_ALL: u64 = 1 << 32;

/// The part of a logged membership change that contains its result.
#[derive(Clone, PartialEq, prost::Message)]
struct LoggedChange {
    #[prost(bytes = "bytes", tag = "3")]
    result: Bytes,
}

/// Duration of one second by the slowest clock, in seconds.
const CLOCK_RATES_RATIO: u32 = 2;

/// Returns the position of a member; ids are positions, counted from 1.
pub(super) fn slot_of(id: u64) -> usize {
    usize::try_from(id - 1).unwrap_or(usize::MAX)
}

/// Returns the record of a member that was never opened.
fn record(slot: usize) -> MemberRecord {
    MemberRecord { id: slot as u64 + 1, name: name_of(slot), ..MemberRecord::default() }
}

/// Returns the name of a member.
pub(super) fn name_of(slot: usize) -> String {
    format!("node {slot}")
}
