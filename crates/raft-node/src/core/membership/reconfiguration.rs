//! Brings the membership of consensus to the one that the state machine has recorded.
//!
//! A change of the recorded members is an ordinary command and changes no vote by itself. The
//! leader then proposes one membership change after the other, each in an entry of its own, until
//! both agree:
//!
//! - A new member is a learner first, whatever its final role.
//! - Adding or removing one vote is a simple change. Several at once, or the leader's own, go
//!   through joint consensus, in which a quorum of both configurations is needed (Raft thesis,
//!   section 4.3).
//! - Joint consensus is ended by a leader that stays a voter. Any other leader transfers its
//!   leadership first.
//! - Votes change only while a quorum of the new voters responds (`quorum_check.rs`).
//!
//! A change takes effect on a member when its state machine has applied it. A leader proposes the
//! next change only after it has applied the previous one. So two members that are up to date are
//! at most one change apart, and quorums of adjacent memberships share a member. A member that was
//! away may be further behind. But a member that has the later of two such entries in its log knows
//! that the earlier one is committed, see [`surely_committed`], and applies it before it starts an
//! election.

use std::collections::VecDeque;

use quorate_types::{Instant, LogIndex, MemberId};
use raft::eraftpb::{Entry, EntryType, Message, MessageType};

use super::peers::RemovalReason;
use crate::core::{Core, CoreError};
use crate::membership::membership_of;
use crate::membership::{Membership, MembershipChange, Step};

/// Membership changes that are not finished.
pub(crate) struct Reconfiguration {
    /// Committed changes handed out to be applied, each with the resulting membership.
    handed_out: VecDeque<(LogIndex, MembershipChange, Membership)>,
    /// Members that have left, each with the index of the change. They may be needed again until
    /// that change is in the durable state: a member that restarts from an earlier state would use
    /// the old membership.
    left: Vec<(LogIndex, MemberId)>,
    /// The earliest time of the next leadership transfer by which this leader leaves joint
    /// consensus.
    next_transfer: Instant,
    /// The number of such transfers; it selects the next target.
    transfers: usize,
    /// Whether this member is a quorum by itself.
    pub(crate) decides_alone: bool,
    /// Whether the membership was found to be the recorded one, and neither has changed since.
    pub(crate) is_settled: bool,
}

impl Reconfiguration {
    pub(crate) fn new(now: Instant) -> Self {
        let handed_out = VecDeque::new();
        let left = Vec::new();
        Self {
            handed_out,
            left,
            next_transfer: now,
            transfers: 0,
            decides_alone: false,
            is_settled: false,
        }
    }

    /// Lets the next leadership transfer begin at once, with the best voter.
    pub(crate) fn restart_transfers(&mut self, now: Instant) {
        self.next_transfer = now;
        self.transfers = 0;
    }

    /// Whether a member that has left may still be needed.
    pub(crate) fn may_need(&self, member: MemberId) -> bool {
        self.left.iter().any(|(_, left)| *left == member)
    }

    /// Notes a committed entry that is handed out to be applied.
    pub(crate) fn hand_out(&mut self, entry: &Entry) {
        if entry.get_entry_type() == EntryType::EntryNormal {
            return;
        }
        let (change, result) = MembershipChange::decode(&entry.data)
            .expect("entries are checked before they are taken");
        self.handed_out.push_back((LogIndex::new(entry.index), change, result));
    }

    /// Forgets all changes handed out, because a snapshot replaces them.
    pub(crate) fn clear(&mut self) {
        self.handed_out.clear();
    }

    fn take_applied(
        &mut self,
        applied: LogIndex,
    ) -> Option<(LogIndex, MembershipChange, Membership)> {
        self.handed_out.pop_front_if(|(index, ..)| *index <= applied)
    }
}

impl<T, R> Core<T, R> {
    /// Puts the membership changes up to `applied` into effect. Must be called before that index is
    /// reported to the `raft` crate.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M29, M126))]
    pub(in crate::core) fn apply_membership_changes(
        &mut self,
        applied: LogIndex,
    ) -> Result<(), CoreError> {
        while let Some((index, change, result)) = self.reconfiguration.take_applied(applied) {
            let before = self.membership();
            let impossible = |detail: String| {
                let detail =
                    format!("the change at index {index} is invalid after {before:?}: {detail}");
                CoreError::CorruptMembership { detail }
            };
            let state = self.raw.apply_conf_change(&change.to_raft());
            let now = membership_of(&state.map_err(|e| impossible(e.to_string()))?);
            if now != result {
                return Err(impossible(format!("it leads to {now:?} instead of {result:?}")));
            }
            // A quorum of an earlier membership need not share a member with those after the next
            // change.
            self.reads.forget_confirmed();
            self.counters.memberships_applied += 1;
            self.show_membership();
            self.outputs.memberships.push((index, now.clone()));
            if self.leads() && !now.has_voter(self.member) {
                let term = self.raw.raft.term;
                self.raw.raft.become_follower(term, raft::INVALID_ID);
            }
            self.after_raft();
            self.note_left(index, &before, &now);
        }
        Ok(())
    }

    fn note_left(&mut self, index: LogIndex, before: &Membership, now: &Membership) {
        let stays = now.members();
        for left in before.members().into_iter().filter(|member| !stays.contains(member)) {
            self.reconfiguration.left.push((index, left));
            self.flushes.want(index);
        }
    }

    /// Notifies removed members that they must stop, once their removal is in this member's durable
    /// state and their votes are never needed again.
    pub(in crate::core) fn notify_all_removed(&mut self) {
        let flushes = &self.flushes;
        let left = self.reconfiguration.left.extract_if(.., |(index, _)| flushes.keeps(*index));
        for (_, left) in left.collect::<Vec<_>>() {
            let removed = self.peers.target().is_some_and(|target| target.was_removed(left));
            if removed && left != self.member {
                self.notify_removed(left, RemovalReason::Removed);
            }
        }
    }

    /// Proposes the next membership change if this member leads and no change is pending.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M28, M136))]
    pub(in crate::core) fn pump_membership(&mut self, now: Instant) {
        let is_busy = self.raw.raft.has_pending_conf()
            || self.raw.raft.lead_transferee.is_some()
            || !self.raw.raft.commit_to_current_term();
        if !self.leads() || is_busy || self.reconfiguration.is_settled {
            return;
        }
        let present = self.membership_shown.clone();
        if present.is_joint() {
            match present.voters().any(|voter| voter == self.member) {
                true => self.propose_change(MembershipChange::leave()),
                false => self.hand_over_to(&present, now),
            }
            return;
        }
        let Some(change) = self.next_change(&present) else {
            self.reconfiguration.is_settled = true;
            return;
        };
        let Some(target) = self.result_of(&change) else { return };
        let keeps_votes = !target.is_joint() && target.voters().eq(present.voters());
        if keeps_votes || self.quorum_responds(&target, now) {
            self.propose_change(change);
        }
    }

    /// Returns the next change from `present` towards the recorded members; `None` if they agree.
    fn next_change(&self, present: &Membership) -> Option<MembershipChange> {
        let target = self.peers.target()?;
        let members = present.members();
        let joiner = target.members.iter().find(|member| !members.contains(&member.id));
        if let Some(joiner) = joiner {
            return Some(MembershipChange::simple(Step::Listen(joiner.id)));
        }
        let is_voter = |member: MemberId| present.voters().any(|voter| voter == member);
        let mut votes = Vec::new();
        let mut others = Vec::new();
        votes.extend(target.ids(true).filter(|id| !is_voter(*id)).map(Step::Vote));
        votes.extend(target.ids(false).filter(|id| is_voter(*id)).map(Step::Listen));
        for gone in members.into_iter().filter(|id| target.get(*id).is_none()) {
            if is_voter(gone) { &mut votes } else { &mut others }.push(Step::Leave(gone));
        }
        match &votes[..] {
            [] => others.first().map(|step| MembershipChange::simple(*step)),
            [only] if !self.gives_up_own_vote(only) => Some(MembershipChange::simple(*only)),
            several => Some(MembershipChange::joint(several)),
        }
    }

    fn gives_up_own_vote(&self, step: &Step) -> bool {
        [Step::Leave(self.member), Step::Listen(self.member)].contains(step)
    }

    /// Proposes a change. If the `raft` crate rejects it, the next poll retries.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M29))]
    fn propose_change(&mut self, change: MembershipChange) {
        let Some(result) = self.result_of(&change) else { return };
        let mut entry = Entry::default();
        entry.set_entry_type(EntryType::EntryConfChangeV2);
        entry.data = change.clone().leading_to(&result).encode();
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.member.get();
        message.set_entries(vec![entry].into());
        // A rejected proposal is made again by the next call of `pump_membership`.
        let _dropped = self.raw.step(message);
        self.after_raft();
    }

    /// Returns the membership that results from applying a change to the current one.
    fn result_of(&self, change: &MembershipChange) -> Option<Membership> {
        let raft = change.to_raft();
        let mut changer = raft::Changer::new(self.raw.raft.prs());
        let changed = if raft.leave_joint() {
            changer.leave_joint()
        } else if raft.enter_joint().is_some() {
            changer.enter_joint(false, &raft.changes)
        } else {
            changer.simple(&raft.changes)
        };
        changed.ok().map(|(configuration, _)| membership_of(&configuration.to_conf_state()))
    }

    /// Transfers leadership to a voter that stays: to each in turn, beginning with the most
    /// complete log.
    pub(in crate::core) fn hand_over_to(&mut self, present: &Membership, now: Instant) {
        if now < self.reconfiguration.next_transfer {
            return;
        }
        self.reconfiguration.next_transfer = now + self.tuning.election_timeout;
        let matched = |voter: &MemberId| self.raw.raft.prs().get(voter.get()).map(|it| it.matched);
        let mut staying: Vec<MemberId> = present.voters().collect();
        staying.retain(|voter| *voter != self.member && !self.repairs.is_requested_by(*voter));
        staying.sort_by_key(|voter| std::cmp::Reverse(matched(voter)));
        let next = staying.get(self.reconfiguration.transfers % staying.len().max(1)).copied();
        self.reconfiguration.transfers += 1;
        if let Some(next) = next {
            self.transfer_to(next.get());
        }
    }
}

/// Returns the last index that the entries after `applied` prove to be committed. A leader proposes
/// a membership change only after it has applied the previous one, so of two such entries the first
/// is committed. The commit index on disk is only a hint and may be lower.
pub(crate) fn surely_committed<'a>(entries: impl Iterator<Item = &'a Entry>) -> u64 {
    let changes = entries.filter(|entry| entry.get_entry_type() != EntryType::EntryNormal);
    let mut before = 0;
    let mut last = 0;
    for change in changes {
        (before, last) = (last, change.index);
    }
    before
}
