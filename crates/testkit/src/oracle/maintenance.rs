//! Checks the commands that members propose on their own: which ones, and not too early.

use std::time::Duration;

use quorate_kv_api::{
    Command, CompactionRequest, LeaseExpireRequest, MemberChange, MemberChangeKind,
};
use quorate_types::{Instant, LogIndex};

use super::model::Model;
use crate::plan::Plan;
use crate::violation::Violation;

/// True times at which the log reached each entry and revision.
#[derive(Debug, Default)]
pub(crate) struct LogTimes {
    /// Time when each entry was first applied by any member, from index 1.
    entries: Vec<Instant>,
    /// Time when each revision was reached, from 0.
    revisions: Vec<Instant>,
}

impl LogTimes {
    /// Records that a member applied the log up to an entry, which brought its store to `revision`.
    pub(crate) fn note(&mut self, now: Instant, index: u64, revision: i64) {
        let len = |last: u64| usize::try_from(last).unwrap_or(usize::MAX);
        self.entries.resize(len(index), now);
        self.revisions.resize(len(revision.unsigned_abs()) + 1, now);
    }

    /// Returns when an entry was first applied.
    pub(crate) fn applied_at(&self, index: u64) -> Option<Instant> {
        let slot = usize::try_from(index).ok()?.checked_sub(1)?;
        self.entries.get(slot).copied()
    }

    /// Returns when a revision was first reached.
    pub(crate) fn reached_at(&self, revision: i64) -> Option<Instant> {
        self.revisions.get(usize::try_from(revision).ok()?).copied()
    }
}

/// A member that proposes something on its own.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Proposer {
    pub(crate) member: u64,
    pub(crate) leads: bool,
    /// The revision of its store.
    pub(crate) revision: i64,
    /// When a new term or store restarted the time of the lease that it ends, and the index that it
    /// had applied by then.
    pub(crate) since: (Instant, LogIndex),
}

/// Data that proposals are checked against.
pub(crate) struct ProposalRules<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) model: &'a Model,
    pub(crate) progress: &'a LogTimes,
    pub(crate) now: Instant,
}

impl ProposalRules<'_> {
    /// Checks one command. Only a leader may expire leases, write their checkpoints and compact: if
    /// a second member does so, the work is done twice, and a member that does not lead may have
    /// missed renewals.
    pub(crate) fn check(&self, by: &Proposer, command: &Command) -> Result<(), Violation> {
        let is_for_leaders = matches!(
            command,
            Command::LeaseExpire(_)
                | Command::LeaseCheckpoint(_)
                | Command::Compaction(_)
                | Command::HashMark(_)
                | Command::MembersFound(_)
                | Command::Version(_)
        );
        // Members publish their own new addresses.
        let moves_itself = |change: &MemberChange| match &change.kind {
            Some(MemberChangeKind::Move(moved)) => moved.id == by.member,
            _ => false,
        };
        let is_for_leaders = match command {
            Command::MembersChange(request) => !request.changes.iter().all(moves_itself),
            _ => is_for_leaders,
        };
        Violation::unless(by.leads || !is_for_leaders, "led-chores", || {
            format!("member {} does not lead and proposes {command:?}", by.member)
        })?;
        match command {
            Command::LeaseExpire(expire) => self.check_lease(by, expire),
            Command::Compaction(request) => self.check_compaction(by, request),
            _ => Ok(()),
        }
    }

    /// Checks that the time to live of an expired lease has passed, even by the fastest of all
    /// clocks, since it was granted or renewed. After the first change of leadership the lease must
    /// get its whole time again, plus an election timeout, in which it could not be renewed.
    fn check_lease(&self, by: &Proposer, expire: &LeaseExpireRequest) -> Result<(), Violation> {
        let LeaseExpireRequest { id, renewed_at, of_node } = *expire;
        let early = |detail: String| {
            let leader = by.member;
            let what = if of_node { "node" } else { "lease" };
            let text = format!("leader {leader} ends {what} {id} of entry {renewed_at}: {detail}");
            Err(Violation::new("lease-early", text))
        };
        let begun = self.progress.applied_at(renewed_at);
        let renewal = self.model.renewal(id, of_node, renewed_at);
        let (Some(begun), Some(renewal)) = (begun, renewal) else {
            return early("that entry belongs to another one".to_owned());
        };
        let seconds = |count: i64| Duration::from_secs(u64::try_from(count).unwrap_or(0));
        if self.now < begun + self.plan.shortest(seconds(renewal.granted)) {
            return early(format!("it lives for {} s from {begun:?}", renewal.granted));
        }
        // Entries applied after the term began are counted from when they were applied, like any
        // renewal.
        let (since, applied) = by.since;
        let extended = seconds(renewal.left) + self.plan.limits.election_timeout;
        if renewed_at <= applied.get() && self.now < since + self.plan.shortest(extended) {
            return early(format!(
                "the term is new since {since:?}, it lives for {extended:?} from then"
            ));
        }
        Ok(())
    }

    /// Checks that an automatic compaction retains enough: the configured number of revisions, and
    /// everything that was readable within the retention time, even by the fastest clock.
    fn check_compaction(
        &self,
        by: &Proposer,
        request: &CompactionRequest,
    ) -> Result<(), Violation> {
        let housekeeping = &self.plan.housekeeping;
        let revision = request.revision;
        let keep = housekeeping.revisions_kept;
        let early = |detail: String| {
            let text = format!("leader {} compacts up to {revision}: {detail}", by.member);
            Err(Violation::new("compaction-early", text))
        };
        if revision > by.revision - keep {
            return early(format!("the store is at {} and must retain {keep}", by.revision));
        }
        let Some(reached) = self.progress.reached_at(revision) else {
            return early("no such revision exists".to_owned());
        };
        let retention = housekeeping.retention;
        if self.now < reached + self.plan.shortest(retention) {
            return early(format!("reached at {reached:?}, and {retention:?} must be retained"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
