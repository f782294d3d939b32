//! Linearizable reads, from arrival until they may be served.
//!
//! A member may serve a read once it has applied the commit index that the leader had after the
//! read arrived, provided that a quorum confirmed the leader after that, too (Raft thesis, section
//! 6.4). The leader's read rounds have contexts of their own that only grow. A context from the
//! network never reaches the `raft` crate: if one came twice, the crate's queue would confirm newer
//! reads with old responses.

pub(super) mod lease;
#[cfg(feature = "mutants")]
mod mutations;

use std::collections::{BTreeMap, VecDeque};

use quorate_types::{Instant, LogIndex, MemberId};

use super::CoreError;
use crate::wire::{ReadIndexRequest, ReadIndexResponse};

/// All reads of this member that are not served yet.
pub(super) struct ReadQueue<T> {
    /// Distinguishes the requests of this incarnation from those of earlier ones.
    incarnation: u64,
    /// Reads that are not yet part of a round or request.
    waiting: Vec<PendingRead<T>>,
    /// Requests of followers that are not yet part of a round.
    remote: VecDeque<(MemberId, ReadIndexRequest)>,
    /// Rounds of this leader that no quorum has confirmed yet, by context.
    rounds: BTreeMap<u64, ReadRound<T>>,
    next_context: u64,
    /// The requests that this follower has sent to the leader, oldest first, each with the reads
    /// that it was the first to cover. None is without reads.
    requests: VecDeque<ReadRequest<T>>,
    next_request: u64,
    /// When the last request was sent.
    requested: Instant,
    /// The start of the newest round that a quorum has confirmed in this term.
    last_confirmed: Option<Instant>,
    /// Reads that may be served once the index is applied.
    confirmed: BTreeMap<LogIndex, Vec<PendingRead<T>>>,
    /// No read expires before this time. It may be earlier than the first deadline, never later.
    earliest: Instant,
}

struct PendingRead<T> {
    ticket: T,
    deadline: Instant,
    /// Whether the leader lease is sufficient for this read.
    by_clock: bool,
}

struct ReadRound<T> {
    sent: Instant,
    local: Vec<PendingRead<T>>,
    remote: Vec<(MemberId, ReadIndexRequest)>,
}

struct ReadRequest<T> {
    id: u64,
    /// This member's commit index when it sent the request.
    committed: LogIndex,
    reads: Vec<PendingRead<T>>,
}

impl<T> ReadQueue<T> {
    pub(super) fn new(incarnation: u64) -> Self {
        Self {
            incarnation,
            waiting: Vec::new(),
            remote: VecDeque::new(),
            rounds: BTreeMap::new(),
            next_context: 1,
            requests: VecDeque::new(),
            next_request: 1,
            requested: Instant::ZERO,
            last_confirmed: None,
            confirmed: BTreeMap::new(),
            earliest: Instant::MAX,
        }
    }

    /// Adds a caller's read. With `by_clock` it may be served under the leader lease.
    pub(super) fn add(&mut self, ticket: T, deadline: Instant, by_clock: bool) {
        self.earliest = self.earliest.min(deadline);
        self.waiting.push(PendingRead { ticket, deadline, by_clock });
    }

    /// Adds a follower's request. If `requests_max` are already waiting, drops the oldest one,
    /// which its sender repeats, and returns true.
    pub(super) fn add_remote(
        &mut self,
        from: MemberId,
        request: ReadIndexRequest,
        requests_max: usize,
    ) -> bool {
        let dropped = match self.remote.len() >= requests_max {
            true => self.remote.pop_front(),
            false => None,
        };
        self.remote.push_back((from, request));
        dropped.is_some()
    }

    /// Whether a leader should start a round now. Only one round is in flight at a time, so that
    /// reads that arrive meanwhile share the next one.
    pub(super) fn wants_round(&self) -> bool {
        self.rounds.is_empty() && !(self.waiting.is_empty() && self.remote.is_empty())
    }

    /// Whether a round or a request is in flight.
    pub(super) fn is_asking(&self) -> bool {
        !self.rounds.is_empty() || !self.requests.is_empty()
    }

    /// Starts a round with all waiting reads and returns its context, which was never used before.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M17a))]
    pub(super) fn start_round(&mut self, now: Instant) -> u64 {
        let context = self.next_context;
        self.next_context += 1;
        let local = std::mem::take(&mut self.waiting);
        let remote = self.remote.drain(..).collect();
        self.rounds.insert(context, ReadRound { sent: now, local, remote });
        context
    }

    /// Handles the confirmation of a round by a quorum: its reads may be served once `index` is
    /// applied. Returns the responses to followers.
    pub(super) fn confirm_round(
        &mut self,
        context: u64,
        index: LogIndex,
    ) -> Vec<(MemberId, ReadIndexResponse)> {
        let Some(round) = self.rounds.remove(&context) else { return Vec::new() };
        self.last_confirmed = self.last_confirmed.max(Some(round.sent));
        self.confirmed.entry(index).or_default().extend(round.local);
        let response = |(to, request): (MemberId, ReadIndexRequest)| {
            let ReadIndexRequest { incarnation, id, .. } = request;
            (to, ReadIndexResponse { incarnation, id, index: index.get() })
        };
        round.remote.into_iter().map(response).collect()
    }

    /// Returns the start of the newest round that a quorum has confirmed in this term.
    pub(super) fn last_confirmed(&self) -> Option<Instant> {
        self.last_confirmed
    }

    /// Forgets the last confirmed round. After a membership change its quorum may not be one any
    /// more.
    pub(super) fn forget_confirmed(&mut self) {
        self.last_confirmed = None;
    }

    /// Confirms all waiting reads that accept the leader lease: they may be served once `index` is
    /// applied. Returns their number.
    pub(super) fn confirm_by_clock(&mut self, index: LogIndex) -> u64 {
        let content: Vec<_> = self.waiting.extract_if(.., |read| read.by_clock).collect();
        let count = content.len() as u64;
        if !content.is_empty() {
            self.confirmed.entry(index).or_default().extend(content);
        }
        count
    }

    /// Moves the reads of all rounds and requests back to the waiting ones. After a change of
    /// leader or term, those rounds and requests get no response.
    pub(super) fn restart(&mut self) {
        self.last_confirmed = None;
        for (_, round) in std::mem::take(&mut self.rounds) {
            self.waiting.extend(round.local);
        }
        self.remote.clear();
        for request in self.requests.drain(..) {
            self.waiting.extend(request.reads);
        }
    }

    /// Returns the request that a follower should send now: if reads are waiting and no request is
    /// in flight, or if the last one, sent at or before `before`, got no response. Earlier
    /// requests stay valid. `committed` is this member's commit index. The caller adds its term.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M19b))]
    pub(super) fn next_request(
        &mut self,
        now: Instant,
        before: Instant,
        committed: LogIndex,
    ) -> Option<ReadIndexRequest> {
        let is_due = match self.requests.is_empty() {
            true => !self.waiting.is_empty(),
            false => self.requested <= before,
        };
        if !is_due {
            return None;
        }
        let id = self.next_request;
        self.next_request += 1;
        self.requested = now;
        if !self.waiting.is_empty() {
            let reads = std::mem::take(&mut self.waiting);
            self.requests.push_back(ReadRequest { id, committed, reads });
        }
        Some(ReadIndexRequest { incarnation: self.incarnation, id, term: 0 })
    }

    /// Handles the leader's response to a read request. It confirms the reads of that request
    /// and of all earlier ones, because they arrived before it was sent.
    ///
    /// # Errors
    ///
    /// [`CoreError::HistoryLost`] if the leader has committed less than this member had when it
    /// sent the request. Every leader has all committed entries, so a majority of members lost its
    /// data, and the state of this member is not that of the cluster.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M81, M20, M163, M57, M320))]
    pub(super) fn confirm_request(&mut self, response: ReadIndexResponse) -> Result<(), CoreError> {
        if response.incarnation != self.incarnation || response.id >= self.next_request {
            return Ok(());
        }
        while let Some(request) = self.requests.pop_front_if(|first| first.id <= response.id) {
            let committed = request.committed;
            let last = LogIndex::new(response.index);
            if last < committed {
                return Err(CoreError::HistoryLost { committed, last });
            }
            let index = LogIndex::new(response.index);
            self.confirmed.entry(index).or_default().extend(request.reads);
        }
        Ok(())
    }

    /// Returns when the last request was sent, if any is in flight.
    pub(super) fn request_sent(&self) -> Option<Instant> {
        (!self.requests.is_empty()).then_some(self.requested)
    }

    /// Returns the reads that may be served now that everything up to `applied` is applied.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M71))]
    pub(super) fn take_ready(&mut self, applied: LogIndex) -> Vec<T> {
        let mut ready = Vec::new();
        while let Some(entry) = self.confirmed.first_entry() {
            if *entry.key() > applied {
                break;
            }
            ready.extend(entry.remove().into_iter().map(|read| read.ticket));
        }
        ready
    }

    /// Removes and returns the reads past their deadline.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M19b))]
    pub(super) fn expire(&mut self, now: Instant) -> Vec<T> {
        let mut expired = Vec::new();
        if now < self.earliest {
            return expired;
        }
        let mut earliest = Instant::MAX;
        let mut sift = |reads: &mut Vec<PendingRead<T>>| {
            expired.extend(reads.extract_if(.., |read| read.deadline <= now).map(|r| r.ticket));
            let first = reads.iter().map(|read| read.deadline).min();
            earliest = earliest.min(first.unwrap_or(Instant::MAX));
        };
        sift(&mut self.waiting);
        self.rounds.values_mut().for_each(|round| sift(&mut round.local));
        self.confirmed.values_mut().for_each(&mut sift);
        self.requests.iter_mut().for_each(|request| sift(&mut request.reads));
        self.earliest = earliest;
        self.confirmed.retain(|_, reads| !reads.is_empty());
        self.requests.retain(|request| !request.reads.is_empty());
        expired
    }

    /// Returns when to look for expired reads next; never later than the first deadline.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        (self.earliest < Instant::MAX).then_some(self.earliest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LATE: Instant = Instant::from_nanos(1_000);
    const NOW: Instant = Instant::from_nanos(10);
    const NONE: LogIndex = LogIndex::new(0);

    #[test]
    fn contexts_never_repeat_even_after_a_restart() {
        let mut reads = ReadQueue::new(1);
        reads.add("a", LATE, false);
        assert_eq!(reads.start_round(NOW), 1);
        reads.restart();
        assert!(reads.wants_round());
        assert_eq!(reads.start_round(NOW), 2);
        assert!(reads.confirm_round(1, LogIndex::new(9)).is_empty());
        assert!(reads.take_ready(LogIndex::new(9)).is_empty());
        reads.confirm_round(2, LogIndex::new(9));
        assert!(reads.take_ready(LogIndex::new(8)).is_empty());
        assert_eq!(reads.take_ready(LogIndex::new(9)), ["a"]);
    }

    #[test]
    fn a_response_confirms_the_reads_that_arrived_before_its_request() {
        let mut reads = ReadQueue::new(2);
        reads.add("a", LATE, false);
        let first = reads.next_request(NOW, Instant::ZERO, NONE).expect("a read waits");
        assert_eq!(reads.next_request(NOW, Instant::ZERO, NONE), None);
        reads.add("b", LATE, false);
        reads.next_request(NOW, NOW, NONE).expect("no response in time");
        let third = reads.next_request(NOW, NOW, NONE).expect("still none");
        reads.add("c", LATE, false);
        let mut confirmed = |incarnation, id| {
            reads.confirm_request(ReadIndexResponse { incarnation, id, index: 0 }).expect("valid");
            reads.take_ready(NONE)
        };
        assert!(confirmed(1, third.id).is_empty(), "another incarnation");
        assert!(confirmed(2, third.id + 1).is_empty(), "never sent");
        assert_eq!(confirmed(2, first.id), ["a"]);
        assert!(confirmed(2, first.id).is_empty());
        assert_eq!(confirmed(2, third.id), ["b"]);
    }

    #[test]
    fn a_leader_with_a_lower_commit_index_proves_data_loss() {
        let mut reads = ReadQueue::new(1);
        for (index, is_possible) in [(10, true), (9, true), (8, false)] {
            reads.add("a", LATE, false);
            let committed = LogIndex::new(9);
            let request = reads.next_request(NOW, Instant::ZERO, committed).expect("a read waits");
            let response = ReadIndexResponse { incarnation: 1, id: request.id, index };
            assert_eq!(reads.confirm_request(response).is_ok(), is_possible, "{index}");
        }
        assert_eq!(reads.take_ready(LogIndex::new(10)).len(), 2);
    }

    #[test]
    fn above_the_limit_the_oldest_request_is_dropped() {
        let mut reads = ReadQueue::<()>::new(1);
        let request = |id| ReadIndexRequest { incarnation: 1, id, term: 0 };
        let dropped = [1, 2, 3].map(|id| reads.add_remote(MemberId::new(id), request(id), 2));
        assert_eq!(dropped, [false, false, true]);
        let context = reads.start_round(NOW);
        let responses = reads.confirm_round(context, LogIndex::new(9));
        assert_eq!(responses.iter().map(|(_, response)| response.id).collect::<Vec<_>>(), [2, 3]);
    }

    #[test]
    fn reads_expire_in_every_stage() {
        let mut reads = ReadQueue::new(1);
        reads.add("confirmed", LATE, false);
        let context = reads.start_round(NOW);
        reads.confirm_round(context, LogIndex::new(9));
        reads.add("round", LATE, false);
        reads.start_round(NOW);
        reads.add("request", LATE, false);
        reads.next_request(NOW, Instant::ZERO, NONE);
        reads.add("waiting", LATE, false);
        assert_eq!(reads.next_deadline(), Some(LATE));
        assert_eq!(reads.expire(LATE), ["waiting", "round", "confirmed", "request"]);
        assert_eq!(reads.next_deadline(), None);
    }
}
