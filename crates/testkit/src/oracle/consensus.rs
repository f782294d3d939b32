//! Invariants of consensus, checked on every change: elections, votes, logs and commits.

use std::collections::BTreeMap;

use quorate_raft_node::Membership;
use quorate_raft_node::core::{Probe, Role};
use quorate_storage::{LogBatch, LogEntry};
use quorate_types::MemberId;

use super::memberships::Memberships;
use crate::network::raft_fields::{
    APPEND_RESPONSE, READ_INDEX, REQUEST_PRE_VOTE, REQUEST_PRE_VOTE_RESPONSE, REQUEST_VOTE,
    REQUEST_VOTE_RESPONSE, RaftFields,
};
use crate::oracle::log_terms::LogTerms;
use crate::rng::mix;
use crate::violation::Violation;

/// What a member stores, as known by the simulator, not as reported by the member.
#[derive(Clone, Debug, Default)]
pub(crate) struct RaftDisk {
    /// The log as the core wrote it.
    pub(crate) issued: LogTerms,
    /// The part of it that is persisted.
    pub(crate) durable: LogTerms,
    /// The last entry that the durable state contains.
    pub(crate) durable_applied: u64,
    /// What was persisted when its disk was lost, if that has happened: acknowledgements until then
    /// were true. What it has stored since does not count.
    pub(crate) lost: Option<Box<Self>>,
}

impl RaftDisk {
    /// Returns whether this entry would survive a crash now, in the log or in the state.
    pub(crate) fn keeps(&self, index: u64, term: u64) -> bool {
        match &self.lost {
            None => index <= self.durable_applied || self.durable.holds(index, term),
            Some(before) => before.keeps(index, term),
        }
    }

    /// Records that the member restarts without its data.
    pub(crate) fn lose(&mut self) {
        let before = std::mem::take(self);
        self.lost = Some(Box::new(before));
    }

    /// Returns whether the member may take part in a quorum of members that lack this entry.
    fn may_overlook(&self, index: u64, term: u64) -> bool {
        self.lost.is_none() && !self.keeps(index, term)
    }
}

/// Everything observed about the cluster.
#[derive(Debug)]
pub(crate) struct RaftOracle {
    pub(crate) memberships: Memberships,
    leaders: BTreeMap<u64, u64>,
    /// The candidate that got each vote, by (term, voter).
    votes: BTreeMap<(u64, u64), u64>,
    /// The leader that created the entries of each term.
    authors: BTreeMap<u64, u64>,
    /// For each entry ever written, by (index, term): the previous entry's term and a hash of its
    /// data.
    entries: BTreeMap<(u64, u64), (u64, u64)>,
    /// The term of each committed entry, from index 1.
    committed: Vec<u64>,
    /// For each committed entry, the term of the member that was the first to know: it was
    /// committed in that term or before. Never decreases.
    known_in: Vec<u64>,
}

/// The last observations of one incarnation of a member.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LastSeen {
    pub(crate) term: u64,
    pub(crate) commit: u64,
    pub(crate) applied: u64,
    pub(crate) leads: bool,
    pub(crate) log_start: u64,
}

impl RaftOracle {
    /// Creates the state of a cluster that was just bootstrapped.
    pub(crate) fn bootstrapped(bootstrap_count: usize) -> Self {
        Self {
            memberships: Memberships::bootstrapped(bootstrap_count),
            leaders: BTreeMap::new(),
            votes: BTreeMap::new(),
            authors: BTreeMap::new(),
            entries: BTreeMap::new(),
            committed: Vec::new(),
            known_in: Vec::new(),
        }
    }

    /// Returns the highest index that any member knew to be committed.
    pub(crate) fn commit(&self) -> u64 {
        self.committed.len() as u64
    }

    /// Returns the term of a committed entry.
    pub(crate) fn committed_term(&self, index: u64) -> Option<u64> {
        let slot = usize::try_from(index.checked_sub(1)?).ok()?;
        self.committed.get(slot).copied()
    }

    /// Checks a member after it was polled.
    pub(crate) fn look(
        &mut self,
        member: u64,
        probe: &Probe,
        last: &mut LastSeen,
        holdings: &[RaftDisk],
    ) -> Result<(), Violation> {
        let own = &holdings[usize::try_from(member - 1).unwrap_or(usize::MAX)];
        let term = probe.term.get();
        let commit = probe.commit.get();
        let applied = probe.applied.index.get();
        Violation::unless(term >= last.term, "term-monotonic", || {
            format!("member {member} went from term {} to {term}", last.term)
        })?;
        Violation::unless(commit >= last.commit, "commit-monotonic", || {
            format!("member {member} went from commit {} to {commit}", last.commit)
        })?;
        Violation::unless(applied >= last.applied, "applied-monotonic", || {
            format!("member {member} went from applied {} to {applied}", last.applied)
        })?;
        Violation::unless(applied <= commit, "applied-after-commit", || {
            format!("member {member} applied {applied} with commit {commit}")
        })?;
        let leads = probe.role == Role::Leader;
        let led = last.leads && last.term == term;
        if leads && !led {
            self.elected(member, term, own)?;
            self.elected_up_to_date(member, term, applied)?;
            self.elected_by_majority(member, term, (last.applied, applied))?;
        }
        if commit > last.commit {
            let own_term = own.issued.term_at(commit) == Some(term);
            Violation::unless(!leads || !led || own_term, "commit-own-term", || {
                format!("leader {member} of term {term} commits {commit} of an earlier term")
            })?;
            let counted = (last.applied, applied);
            self.commits((member, term), commit, counted, holdings)?;
        }
        *last = LastSeen { term, commit, applied, leads, log_start: probe.log_start.index.get() };
        Ok(())
    }

    fn elected(&mut self, member: u64, term: u64, own: &RaftDisk) -> Result<(), Violation> {
        let leader = *self.leaders.entry(term).or_insert(member);
        Violation::unless(leader == member, "one-leader", || {
            format!("members {leader} and {member} both lead in term {term}")
        })?;
        // Late votes can elect a leader for a term that is over, and it may lack what was committed
        // since.
        let commit = self.known_in.partition_point(|known_in| *known_in < term) as u64;
        let Some(committed_term) = self.committed_term(commit) else { return Ok(()) };
        Violation::unless(own.issued.holds(commit, committed_term), "leader-complete", || {
            format!("leader {member} of term {term} lacks committed entry {commit}")
        })
    }

    /// Checks that a new leader lacks at most one change of the members. Two changes can make a
    /// disjoint quorum, so a member that lacks both must not lead.
    fn elected_up_to_date(&self, member: u64, term: u64, applied: u64) -> Result<(), Violation> {
        let commit = self.known_in.partition_point(|known_in| *known_in < term) as u64;
        let changes = self.memberships.changes_until(commit);
        let own = self.memberships.changes_until(applied);
        Violation::unless(changes <= own + 1, "leader-membership", || {
            format!("member {member} leads in term {term} after {own} of {changes} changes")
        })
    }

    /// Checks that a leader has the recorded votes of a quorum. The only voter needs no recorded
    /// vote. `counted` is the applied index before and after the election.
    fn elected_by_majority(
        &self,
        member: u64,
        term: u64,
        counted: (u64, u64),
    ) -> Result<(), Violation> {
        let voted = |voter: MemberId| self.votes.get(&(term, voter.get())) == Some(&member);
        let elects = |membership: &Membership| {
            membership.has_majority(voted) || membership.voters().map(MemberId::get).eq([member])
        };
        let mut memberships = self.memberships.between(counted.0, counted.1);
        Violation::unless(memberships.any(elects), "leader-elected", || {
            let votes = self.votes.range((term, 0)..(term + 1, 0));
            let votes: Vec<u64> =
                votes.filter(|(_, vote)| **vote == member).map(|((_, voter), _)| *voter).collect();
            let last = self.memberships.last();
            format!("member {member} leads in term {term} by the votes of {votes:?} in {last:?}")
        })
    }

    /// Checks that only one leader creates the entries of a term.
    pub(crate) fn authored(
        &mut self,
        member: u64,
        probe: &Probe,
        batch: &LogBatch,
        holdings: &RaftDisk,
    ) -> Result<(), Violation> {
        let own = |entry: &LogEntry| entry.position.term == probe.term;
        if probe.role != Role::Leader || !batch.entries.iter().any(own) {
            return Ok(());
        }
        self.memberships.proposed(member, probe.applied.index.get(), batch, holdings)?;
        let term = probe.term.get();
        let author = *self.authors.entry(term).or_insert(member);
        Violation::unless(author == member, "one-author", || {
            format!("members {author} and {member} both create entries of term {term}")
        })
    }

    fn commits(
        &mut self,
        (member, observed_in): (u64, u64),
        commit: u64,
        counted: (u64, u64),
        holdings: &[RaftDisk],
    ) -> Result<(), Violation> {
        let own = &holdings[usize::try_from(member - 1).unwrap_or(usize::MAX)];
        let missing = || {
            let detail = format!("member {member} commits {commit}, which is not in its log");
            Violation::new("commit-in-log", detail)
        };
        if let Some(term) = self.committed_term(commit) {
            return Violation::unless(own.issued.holds(commit, term), "commit-agreement", || {
                format!(
                    "member {member} commits {commit} with another entry than the one of term \
                     {term}"
                )
            });
        }
        let known = self.commit();
        if let Some(term) = self.committed_term(known) {
            Violation::unless(own.issued.holds(known, term), "commit-agreement", || {
                format!("member {member} commits {commit} without committed entry {known}")
            })?;
        }
        for index in known + 1..=commit {
            self.committed.push(own.issued.term_at(index).ok_or_else(missing)?);
            let before = self.known_in.last().copied().unwrap_or(0);
            self.known_in.push(before.max(observed_in));
        }
        let term = own.issued.term_at(commit).ok_or_else(missing)?;
        let keeps = |voter: MemberId| of(holdings, voter).keeps(commit, term);
        let mut memberships = self.memberships.between(counted.0, counted.1);
        let decides = memberships.any(|membership| membership.has_majority(keeps));
        Violation::unless(decides, "commit-durable", || {
            describe_keepers(commit, term, holdings, self.memberships.last())
        })
    }

    /// Checks an acknowledged command in the entry at `index`.
    pub(crate) fn acknowledged(&self, index: u64, holdings: &[RaftDisk]) -> Result<(), Violation> {
        let Some(term) = self.committed_term(index) else {
            let detail = format!("entry {index} is acknowledged and not committed");
            return Err(Violation::new("acknowledged-durable", detail));
        };
        // The voters may have changed since the entry was committed. What counts is that no quorum
        // is possible without a member that has the entry.
        let overlooks = |voter: MemberId| of(holdings, voter).may_overlook(index, term);
        let membership = self.memberships.last();
        Violation::unless(!membership.has_majority(overlooks), "acknowledged-durable", || {
            describe_keepers(index, term, holdings, membership)
        })
    }

    /// Checks the entries that a member writes to its log.
    pub(crate) fn appended(
        &mut self,
        member: u64,
        batch: &LogBatch,
        before: &LogTerms,
    ) -> Result<(), Violation> {
        let Some(first) = batch.entries.first() else { return Ok(()) };
        let mut previous = before.chain(batch).ok_or_else(|| {
            let detail = format!("member {member} appends {} after a gap", first.position);
            Violation::new("log-gap", detail)
        })?;
        for entry in &batch.entries {
            let key = (entry.position.index.get(), entry.position.term.get());
            let value = (previous, hash_entry(entry));
            let known = *self.entries.entry(key).or_insert(value);
            Violation::unless(known == value, "log-matching", || {
                format!("member {member} has another entry, or another before it, at {:?}", key)
            })?;
            previous = key.1;
        }
        Ok(())
    }

    /// Checks a message that a member sends to a peer.
    pub(crate) fn sent(
        &mut self,
        member: u64,
        message: &RaftFields,
        own: &RaftDisk,
    ) -> Result<(), Violation> {
        // A forwarded read keeps the id of the member that requested it.
        let honest = message.from == member || message.kind == READ_INDEX;
        Violation::unless(honest, "message-honest", || {
            format!("member {member} sends as {}: {message:?}", message.from)
        })?;
        // Pre-votes are requested and granted for a term that no member has entered yet.
        let term = match message.kind {
            REQUEST_PRE_VOTE | REQUEST_PRE_VOTE_RESPONSE => 0,
            _ => message.term,
        };
        let durable = own.durable.hard_state.term.get();
        Violation::unless(term <= durable, "term-sent-durable", || {
            format!("member {member} sends {message:?}, durable is term {durable}")
        })?;
        match message.kind {
            // A response to the leader of an earlier term may name entries that the leader of this
            // durable term has replaced before they were written: that is equivalent to having
            // written both.
            APPEND_RESPONSE
                if !message.reject && message.term >= own.durable.hard_state.term.get() =>
            {
                let last = own.durable.last().max(own.durable_applied);
                Violation::unless(message.index <= last, "answer-durable", || {
                    let index = message.index;
                    format!("member {member} acknowledges entry {index}, durable are {last}")
                })
            }
            REQUEST_VOTE_RESPONSE if !message.reject => {
                self.voted(member, message.term, message.to, own)
            }
            REQUEST_VOTE => self.voted(member, message.term, member, own),
            _ => Ok(()),
        }
    }

    fn voted(&mut self, member: u64, term: u64, to: u64, own: &RaftDisk) -> Result<(), Violation> {
        if own.lost.is_some() {
            // The member lost the record of its votes, so its votes do not count.
            return Ok(());
        }
        let first = *self.votes.entry((term, member)).or_insert(to);
        Violation::unless(first == to, "one-vote", || {
            format!("member {member} votes for {first} and for {to} in term {term}")
        })?;
        let durable = own.durable.hard_state;
        let kept = durable.term.get() > term || (durable.term.get() == term && durable.vote == to);
        Violation::unless(kept, "vote-durable", || {
            format!("member {member} votes for {to} in term {term}, durable is {durable:?}")
        })
    }
}

/// Returns what a member stores. Ids are positions, counted from 1.
fn of(holdings: &[RaftDisk], member: MemberId) -> &RaftDisk {
    &holdings[usize::try_from(member.get() - 1).unwrap_or(usize::MAX)]
}

fn describe_keepers(
    index: u64,
    term: u64,
    holdings: &[RaftDisk],
    membership: &Membership,
) -> String {
    let keeping = (1..).zip(holdings).filter(|(_, member)| member.keeps(index, term));
    let keeping: Vec<u64> = keeping.map(|(id, _)| id).collect();
    format!("entry {index} of term {term} is durable on {keeping:?} only, of {membership:?}")
}

/// Returns a hash of the content of an entry.
pub(crate) fn hash_entry(entry: &LogEntry) -> u64 {
    hash_bytes(entry.kind as u64, &entry.data)
}

/// Returns a hash of bytes; it is not safe against an adversary.
pub(crate) fn hash_bytes(seed: u64, bytes: &[u8]) -> u64 {
    let mut hash = mix(seed ^ (bytes.len() as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let (words, rest) = bytes.as_chunks();
    for word in words {
        hash = mix(hash ^ u64::from_le_bytes(*word));
    }
    let mut word = [0; 8];
    word[..rest.len()].copy_from_slice(rest);
    mix(hash ^ u64::from_le_bytes(word))
}

#[cfg(test)]
mod tests;
