//! Requests of callers: commands to propose or forward, and reads to confirm.

use prost::Message as _;
use quorate_types::{CommandId, Instant, LogIndex, MemberId};
use raft::eraftpb::{Entry, Message, MessageType};

use super::proposals::{IsUrgent, split};
use super::{Core, ProposeError};
use crate::wire::{CommandBatch, PeerBody, ReadIndexRequest, ReadIndexResponse, WireCommand};

impl<T, R> Core<T, R> {
    /// Sets the function that decides which commands are urgent and pass all others; see
    /// [`IsUrgent`]. By default none is. Call this before the first input.
    pub fn set_urgent(&mut self, is_urgent: IsUrgent) {
        self.proposals.is_urgent = is_urgent;
    }

    /// Proposes waiting commands if this member leads, otherwise forwards them to the leader.
    pub(super) fn pump_proposals(&mut self, now: Instant) {
        if self.repairs.is_damaged() {
            // The responses would be lost with the snapshot that replaces the state.
            return self.forward_eligible(now);
        }
        if self.leads() {
            let may_propose = !self.is_log_busy(now) && self.raw.raft.lead_transferee.is_none();
            if may_propose && !self.awaits_batch(now) {
                self.propose(now);
            }
            return;
        }
        if self.proposals.has_sent() && now >= self.next_resend {
            self.proposals.take_lost_back(now, self.tuning.election_timeout);
            self.next_resend = now + self.tuning.election_timeout / 2;
        }
        let Some(leader) = self.leader() else { return };
        if self.awaits_batch(now) {
            return;
        }
        let mut commands = self.proposals.take_urgent(now);
        let sent_max = (self.unapplied_size_max() / 2)
            .clamp(FORWARDED_SIZE_MAX / 8, FORWARDED_SIZE_MAX)
            .min(self.tuning.commands_pending_size_max.bytes());
        while self.proposals.sent_size() < sent_max
            && let Some(command) = self.proposals.take_next(now)
        {
            commands.push(command);
        }
        self.forward(leader, commands);
    }

    /// Sends commands of this member's callers to the leader.
    pub(super) fn forward(&mut self, leader: MemberId, commands: Vec<WireCommand>) {
        let term = self.raw.raft.term;
        for batch in split(commands, self.tuning.message_size_max.bytes()) {
            self.send(leader, PeerBody::Commands(CommandBatch { term, ..batch }));
        }
    }

    /// Takes the commands that a follower has forwarded, if they are meant for this leadership.
    ///
    /// A follower in an earlier term may have sent commands that were lost with that term, and
    /// these would overtake them. It repeats all in their order when it learns of this term.
    pub(super) fn take_forwarded(&mut self, from: MemberId, batch: CommandBatch) {
        let is_of_this_term = batch.term == 0 || batch.term == self.raw.raft.term;
        if self.leads() && is_of_this_term {
            let size_max = self.tuning.commands_pending_size_max.bytes();
            self.forwarded.add(from, batch, self.proposals.is_urgent, size_max);
        }
    }

    /// Returns whether the queued commands wait for further ones. Those of a lone voter gather only
    /// while its log is written.
    fn awaits_batch(&mut self, now: Instant) -> bool {
        let own = self.proposals.queued();
        let in_flight = match self.leads() {
            true if self.decides_alone() => 0,
            true => self.pace.in_flight(),
            false => self.proposals.pending_count() - own.count,
        };
        self.batching.holds(own.and(self.forwarded.queued()), in_flight, now, &self.tuning)
    }

    /// While two appends wait for the disk, further commands are collected for the next one. But
    /// not for long: on a slow disk they would miss a whole sync.
    fn is_log_busy(&self, now: Instant) -> bool {
        let is_recent = |since| now < since + self.tuning.tick();
        self.appends.in_flight() >= APPENDS_IN_FLIGHT_MAX
            && self.appends.newest().is_some_and(is_recent)
    }

    /// Returns whether a command that arrives now loses no time if it is handled together with the
    /// next other input, which is the end of an append at the latest.
    pub(crate) fn collects_commands(&self, now: Instant) -> bool {
        let awaits_own_log = self.decides_alone() && self.appends.in_flight() > 0;
        self.leads() && (awaits_own_log || self.is_log_busy(now))
    }

    /// Returns the same for a read, which cannot join a round or request that has begun.
    pub(crate) fn collects_reads(&self, by_clock: bool, now: Instant) -> bool {
        self.reads.is_asking() && !(by_clock && self.may_read_by_clock(now))
    }

    /// Returns the limit for the entries that are not applied.
    pub(crate) fn unapplied_size_max(&self) -> u64 {
        self.tuning.unapplied_size_max.bytes()
    }

    /// Returns the size of the log entries in memory.
    pub(crate) fn log_memory(&self) -> u64 {
        self.raw.store().size()
    }

    /// Proposes all urgent commands, and as many others as the limit on unapplied bytes allows.
    fn propose(&mut self, now: Instant) {
        // The registration precedes all writes, or is lost together with them.
        let registration = self.bootstrap_entry();
        let mut commands = self.proposals.take_urgent(now);
        commands.extend(self.forwarded.take_urgent());
        let unapplied = self.raw.store().unapplied_size();
        let mut room = self.pace.room(unapplied, &self.tuning);
        commands.reserve(self.proposals.queued().count.min(RESERVED_COUNT_MAX));
        while room > 0
            && let Some(command) = self.next_in_turn(now)
        {
            room = room.saturating_sub(command.size() as u64);
            commands.push(command);
        }
        if commands.is_empty() && registration.is_none() {
            // The crate accepts no empty proposal.
            return;
        }
        let foreign = commands.iter().filter(|command| command.origin != self.member.get());
        let ids: Vec<CommandId> =
            foreign.map(|command| command.id_from(MemberId::new(command.origin))).collect();
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.member.get();
        let entry =
            |batch: CommandBatch| Entry { data: batch.encode_to_vec().into(), ..Entry::default() };
        let count = commands.len();
        let batches = split(commands, self.tuning.entry_size_max.bytes());
        let entries = registration.into_iter().chain(batches.into_iter().map(entry));
        let entries: Vec<Entry> = entries.collect();
        let size: u64 = entries.iter().map(|entry| entry.data.len() as u64).sum();
        message.set_entries(entries.into());
        if self.raw.step(message).is_ok() {
            self.bootstrapped();
            let last = LogIndex::new(self.raw.raft.raft_log.last_index());
            self.forwarded.logged(ids, last);
            self.pace.proposed(count, last, unapplied + size, now);
        } else {
            // The proposal was dropped. Own commands are retried; followers send theirs again.
            self.proposals.take_back(now);
            self.forwarded.dropped(&ids);
        }
        self.after_raft();
    }

    /// Takes a command that is not urgent. Members take turns, so that the callers of each wait
    /// equally long however many commands the others have.
    fn next_in_turn(&mut self, now: Instant) -> Option<WireCommand> {
        let own = self.proposals.has_queued().then_some(self.member);
        let waiting = || self.forwarded.origins().chain(own);
        let next = waiting().filter(|member| *member > self.last_turn).min();
        let next = next.or_else(|| waiting().min())?;
        self.last_turn = next;
        match next == self.member {
            true => self.proposals.take_next(now),
            false => self.forwarded.take_next(next),
        }
    }

    /// Returns whether a linearizable read needs no [`Input::Read`](super::Input::Read) until the
    /// next poll: this member leads, is a quorum by itself, and has applied all that is committed.
    /// No member learns of a later commit or term before the outputs of that poll are carried out.
    pub fn serves_reads_at_once(&self) -> bool {
        let raft = &self.raw.raft;
        let is_current = self.applied.index.get() == raft.raft_log.committed;
        self.decides_alone() && self.leads() && is_current && raft.commit_to_current_term()
    }

    /// Returns until when the same holds for a lease read. A transfer of the leadership ends that,
    /// so the result of a poll must be published before its outputs are carried out.
    pub fn serves_lease_reads_until(&self) -> Option<Instant> {
        let is_current = self.applied.index.get() == self.raw.raft.raft_log.committed;
        self.lease_end().filter(|_| is_current && !self.repairs.is_damaged())
    }

    /// Takes back the emptied list of [`Outputs::responses`](super::Outputs), for its memory.
    pub(crate) fn reuse_responses(&mut self, list: Vec<(T, Result<R, ProposeError>)>) {
        if self.outputs.responses.is_empty() && list.capacity() <= RESERVED_COUNT_MAX {
            self.outputs.responses = list;
        }
    }

    /// Starts a round for the waiting reads, or sends a request to the leader.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M23, M25, M41d, M152, M19a, M17b))]
    pub(super) fn pump_reads(&mut self, now: Instant) {
        if self.leads() {
            // Before its first commit in a term the crate drops reads silently.
            if self.may_read_by_clock(now) {
                let index = LogIndex::new(self.raw.raft.raft_log.committed);
                self.counters.reads_by_clock += self.reads.confirm_by_clock(index);
            }
            let responses = self.raw.raft.commit_to_current_term();
            if self.reads.wants_round() && responses {
                let context = self.reads.start_round(now);
                self.raw.read_index(context.to_be_bytes().to_vec());
                self.after_raft();
            }
            return;
        }
        let Some(leader) = self.leader() else { return };
        let before = now - self.tuning.heartbeat_interval;
        let committed = LogIndex::new(self.raw.raft.raft_log.committed);
        if let Some(request) = self.reads.next_request(now, before, committed) {
            let request = ReadIndexRequest { term: self.raw.raft.term, ..request };
            self.send(leader, PeerBody::ReadIndexRequest(request));
        }
    }

    /// Responds to a follower at once if the two are a quorum, and else after the next round.
    ///
    /// The follower sent the request after its reads arrived. If both are still in this term, no
    /// quorum had elected another leader by then. A round of heartbeats would show no more.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M440))]
    pub(super) fn on_read_request(&mut self, from: MemberId, request: ReadIndexRequest) {
        if !self.leads() {
            return;
        }
        let raft = &self.raw.raft;
        let is_quorum = raft.prs().has_quorum(&[raft.id, from.get()].into_iter().collect());
        if is_quorum && request.term == raft.term && raft.commit_to_current_term() {
            let ReadIndexRequest { incarnation, id, .. } = request;
            let response = ReadIndexResponse { incarnation, id, index: raft.raft_log.committed };
            return self.send(from, PeerBody::ReadIndexResponse(response));
        }
        let dropped = self.reads.add_remote(from, request, self.tuning.read_requests_max);
        self.counters.read_requests_dropped += u64::from(dropped);
    }
}

/// With two, one append is being synced while the log thread collects the next.
const APPENDS_IN_FLIGHT_MAX: usize = 2;

/// Limits the payload bytes forwarded to the leader and not known to be in its log: about what a
/// fast network carries in one round trip. An urgent command waits behind no more than this.
const FORWARDED_SIZE_MAX: u64 = 8 << 20;
/// Lists get memory for at most so many commands in advance.
const RESERVED_COUNT_MAX: usize = 1_024;
