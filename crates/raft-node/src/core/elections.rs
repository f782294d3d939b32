//! Elections on slow disks.
//!
//! An election takes two fsyncs in a row, the candidate's and the voter's, which may be longer than
//! the election timeout. So that the next attempt does not cancel the one in flight:
//!
//! - A member without a leader neither counts time nor grants a pre-vote while it writes its term
//!   or its vote, and afterwards for as long again, which is what the others probably need.
//! - A candidate whose time is over still counts the votes of its term while it asks for pre-votes.

pub(super) mod horizon;
pub(super) mod role_change;
pub(super) mod transfers;

use std::collections::BTreeSet;

use quorate_types::Instant;
use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::Core;

/// This member's part in the election in flight.
#[derive(Default)]
pub(super) struct ElectionState {
    /// The append with the newest term and vote, and its start, until it is durable.
    writing: Option<(u64, Instant)>,
    /// Until then, other members may be writing their votes.
    waits_until: Instant,
    /// The term in which this member is a candidate and has neither led nor followed, and the
    /// others that have voted for it.
    candidacy: Option<(u64, BTreeSet<u64>)>,
}

impl ElectionState {
    /// Notes that append `number` has a new term or vote.
    pub(super) fn begin_write(&mut self, number: u64, now: Instant) {
        self.writing = Some((number, now));
    }

    /// Notes the state of the `raft` crate. Must follow each of its changes.
    pub(super) fn note_state(&mut self, state: StateRole, term: u64) {
        let is_same = self.candidacy.as_ref().is_some_and(|(known, _)| *known == term);
        match state {
            StateRole::Candidate | StateRole::PreCandidate if is_same => {}
            StateRole::Candidate => self.candidacy = Some((term, BTreeSet::new())),
            _ => self.candidacy = None,
        }
    }
}

impl<T, R> Core<T, R> {
    /// Notes that the appends up to `number` are durable.
    pub(super) fn end_vote_write(&mut self, number: u64, now: Instant) {
        if let Some((_, since)) = self.election.writing.take_if(|(write, _)| *write <= number) {
            let wait_max = self.tuning.election_timeout * WAIT_TIMEOUTS_MAX;
            self.election.waits_until = now + now.saturating_since(since).min(wait_max);
        }
    }

    /// Whether an election in which this member takes part is waiting for disks.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M322))]
    pub(super) fn awaits_votes(&self, now: Instant) -> bool {
        let is_in_flight = self.election.writing.is_some() || now < self.election.waits_until;
        is_in_flight && self.leader().is_none()
    }

    /// Notes a vote for this member. If it is late, makes this member a candidate again, so that
    /// the crate counts it. That is safe: a request for pre-votes changes neither term nor log.
    pub(super) fn note_vote(&mut self, message: &Message) {
        let raft = &mut self.raw.raft;
        let Some((term, votes)) = &mut self.election.candidacy else { return };
        let is_vote = message.get_msg_type() == MessageType::MsgRequestVoteResponse
            && !message.reject
            && message.term == *term;
        if is_vote && votes.insert(message.from) && raft.state == StateRole::PreCandidate {
            raft.state = StateRole::Candidate;
            raft.election_elapsed = 0;
            raft.mut_prs().reset_votes();
            for voter in votes.iter().copied().chain([self.member.get()]) {
                raft.mut_prs().record_vote(voter, true);
            }
        }
    }
}

/// Limits the wait for the others, in election timeouts: a disk that was stuck for a minute says
/// nothing about theirs.
const WAIT_TIMEOUTS_MAX: u32 = 3;
