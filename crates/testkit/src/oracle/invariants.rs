//! Invariants of a single member: its observable state after each poll, its output, and its state
//! when it is opened.
//!
//! Those that involve several members are in [`super::consensus`].

use std::collections::BTreeMap;

use quorate_raft_node::core::{Probe, Role};
use quorate_storage::{HardState, LogBatch};
use quorate_types::LogPosition;

use super::consensus::LastSeen;
use crate::oracle::log_terms::LogTerms;
use crate::violation::Violation;

/// Checks that the log starts at or below the applied index, that applied entries are committed,
/// and that committed entries are in the log. The start of the log and the list of members must not
/// move back.
pub(crate) fn check_positions(
    member: u64,
    probe: &Probe,
    last: &LastSeen,
) -> Result<(), Violation> {
    let positions = [probe.log_start.index, probe.applied.index, probe.commit, probe.log_last];
    Violation::unless(positions.is_sorted(), "position-order", || {
        format!("member {member}: start, applied, commit and last are {positions:?}")
    })?;
    let start = probe.log_start.index.get();
    Violation::unless(start >= last.log_start, "start-monotonic", || {
        format!("the log of member {member} started at {} and now at {start}", last.log_start)
    })
}

/// Checks that a member stays within its limits. Urgent commands have as many slots as all others.
pub(crate) fn check_bounds(
    member: u64,
    probe: &Probe,
    commands_max: usize,
) -> Result<(), Violation> {
    let pending = probe.commands_pending;
    let commands_max = 2 * commands_max;
    Violation::unless(pending <= commands_max, "queue-bounds", || {
        format!("{pending} commands wait at member {member}, the limit is {commands_max}")
    })
}

/// Checks that only snapshots in use are kept: one for each peer, one to be installed, and a part
/// of one.
pub(crate) fn check_snapshots(
    member: u64,
    opened: usize,
    [whole, parts]: [usize; 2],
    members: usize,
) -> Result<(), Violation> {
    Violation::unless(opened < members && whole <= 1 && parts <= 1, "snapshots-bounded", || {
        format!(
            "member {member} keeps {opened} open, {whole} received and {parts} partial snapshots"
        )
    })
}

/// Checks that a leader only appends to its log while it leads in one term, and only entries of
/// that term.
pub(crate) fn check_append_only(
    member: u64,
    probe: &Probe,
    last: &LastSeen,
    before: &LogTerms,
    batch: &LogBatch,
) -> Result<(), Violation> {
    let leads = probe.role == Role::Leader && last.leads && last.term == probe.term.get();
    let Some(first) = batch.entries.first().filter(|_| leads) else { return Ok(()) };
    let appends = batch.reset.is_none() && first.position.index.get() == before.last() + 1;
    Violation::unless(appends, "leader-append-only", || {
        format!("leader {member} replaces {} in a log to {}", first.position, before.last())
    })?;
    let foreign = batch.entries.iter().find(|entry| entry.position.term != probe.term);
    Violation::unless(foreign.is_none(), "leader-append-only", || {
        format!("leader {member} of term {} adds {foreign:?}", probe.term)
    })
}

/// Checks that a purge only drops log entries that the persisted state contains.
pub(crate) fn check_purge(
    member: u64,
    through: LogPosition,
    durable_applied: u64,
) -> Result<(), Violation> {
    Violation::unless(through.index.get() <= durable_applied, "purge-durable", || {
        format!("member {member} purges through {through}, its durable state is {durable_applied}")
    })
}

/// Checks that a member opens with its persisted vote, both from its disk and in its core.
pub(crate) fn check_vote_kept(
    member: u64,
    durable: HardState,
    opened: HardState,
    probe: &Probe,
) -> Result<(), Violation> {
    let vote = probe.vote.map_or(0, |vote| vote.get());
    let forgot = |term: u64, vote: u64| term == durable.term.get() && vote != durable.vote;
    let fine = durable.vote == 0
        || !(forgot(opened.term.get(), opened.vote) || forgot(probe.term.get(), vote));
    Violation::unless(fine, "vote-kept", || {
        format!("member {member} opens with {opened:?} and vote {vote}, persisted was {durable:?}")
    })
}

/// Checks that a member opens with the last entry that was persisted and committed; `committed`
/// returns the term of a committed entry. An entry of another term may have been replaced since.
pub(crate) fn check_log_kept(
    member: u64,
    commit: u64,
    committed: impl Fn(u64) -> Option<u64>,
    durable: &LogTerms,
    opened: &LogTerms,
) -> Result<(), Violation> {
    let index = commit.min(durable.last());
    let Some(term) = durable.term_at(index) else { return Ok(()) };
    let kept = committed(index) != Some(term) || opened.holds(index, term);
    Violation::unless(kept, "log-kept", || {
        format!("member {member} opens without entry {index} of term {term}, which was persisted")
    })
}

/// The revision of the store at each applied index that was observed.
#[derive(Debug, Default)]
pub(crate) struct RevisionLog(BTreeMap<u64, i64>);

impl RevisionLog {
    /// Records that a member that applied everything up to `index` is at this revision. All members
    /// must have the same revision there, in all incarnations, and it must grow with the index.
    pub(crate) fn stands(
        &mut self,
        member: u64,
        index: u64,
        revision: i64,
    ) -> Result<(), Violation> {
        let below = self.0.range(..=index).next_back().map(|(index, revision)| (*index, *revision));
        let above = self.0.range(index..).next().map(|(index, revision)| (*index, *revision));
        let fine = below.is_none_or(|(_, known)| known <= revision)
            && above.is_none_or(|(_, known)| revision <= known);
        Violation::unless(fine, "revision-monotonic", || {
            let known = |known: Option<(u64, i64)>, otherwise: &str| match known {
                Some((index, revision)) => format!("{revision} (at index {index})"),
                None => otherwise.to_owned(),
            };
            let least = known(below, "the first");
            let most = known(above, "the newest");
            format!(
                "found revision {revision}, expected one from {least} to {most}: member {member} \
                 at index {index}"
            )
        })?;
        self.0.insert(index, revision);
        Ok(())
    }
}

/// The lowest index that each linearizable read may be served from.
#[derive(Debug, Default)]
pub(crate) struct ReadFloors(BTreeMap<usize, u64>);

impl ReadFloors {
    /// Records a call of a client while entries up to `commit` are known to be committed.
    pub(crate) fn called(&mut self, ticket: usize, commit: u64) {
        self.0.insert(ticket, commit);
    }

    /// Records the end of a call; `applied` is the index of the state that the member may now read
    /// for it.
    pub(crate) fn ended(&mut self, ticket: usize, applied: Option<u64>) -> Result<(), Violation> {
        let floor = self.0.remove(&ticket).unwrap_or(0);
        let Some(applied) = applied.filter(|applied| *applied < floor) else { return Ok(()) };
        let reported = format!("found index {applied}, expected {floor} or later");
        let detail =
            format!("{reported}: the state of a read, and the commit index when it was called");
        Err(Violation::new("read-index", detail).about(ticket))
    }
}

/// Checks that a call ends only once.
pub(crate) fn check_open(ticket: usize, ended: bool) -> Result<(), Violation> {
    Violation::unless(!ended, "answered-once", || format!("call {ticket} gets a second response"))
}

/// Checks that only a running member sends.
pub(crate) fn check_runs(member: u64, running: bool) -> Result<(), Violation> {
    Violation::unless(running, "stopped-silent", || {
        format!("member {member} sends although it does not run")
    })
}

#[cfg(test)]
mod tests;
