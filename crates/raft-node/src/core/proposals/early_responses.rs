//! Responses to commands that their member has not applied yet.
//!
//! The renewal of a lease must not wait for a long command or a snapshot. Its response therefore
//! has two more sources: a [`Lookahead`](crate::Lookahead) at the committed entries while the state
//! machine is late, and the leader. Both serve only committed commands, which are applied later as
//! usual.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_storage::LogEntry;
use quorate_types::{CommandId, Instant, LoggedCommand, MemberId, since};
use raft::eraftpb::{Entry, EntryType};
use raft::{GetEntriesContext, Storage as _};

use crate::core::Core;
use crate::core::proposals::split;
use crate::machine::EarlyCodec;
use crate::wire::{CommandBatch, PeerBody, WireCommand, to_log_entry, visit_commands};

/// The early responses of one member.
pub(crate) struct EarlyResponses<R> {
    codec: Option<EarlyCodec<R>>,
    /// A commit index that is not applied, and the time from which the state machine is late.
    awaited: Option<(u64, Instant)>,
    /// The last entry that the lookahead has got.
    passed: u64,
    /// The leader's responses to pending commands, each with the time until which it leaves the
    /// command to the own state machine.
    received: BTreeMap<CommandId, (Instant, R)>,
}

impl<R> EarlyResponses<R> {
    pub(crate) fn new() -> Self {
        Self { codec: None, awaited: None, passed: 0, received: BTreeMap::new() }
    }

    /// Returns when to poll again.
    pub(crate) fn deadline(&self, now: Instant) -> Option<Instant> {
        let late = self.awaited.map(|(_, late)| late).filter(|late| *late > now);
        self.received.values().map(|(due, _)| *due).chain(late).min()
    }
}

impl<T, R> Core<T, R> {
    /// Lets commands be served early. Call this before the first input.
    pub fn set_early_codec(&mut self, codec: EarlyCodec<R>) {
        self.early.codec = Some(codec);
    }

    /// Returns the committed entries for the lookahead, if the state machine is late. Call this
    /// after each poll.
    pub fn take_late_entries(&mut self, now: Instant) -> Vec<LogEntry> {
        let Some((_, late)) = self.early.awaited else { return Vec::new() };
        let log = self.raw.store();
        let first = self.early.passed.max(self.applied.index.get()) + 1;
        let last = self.raw.raft.raft_log.committed.min(log.last());
        if now < late || first > last {
            return Vec::new();
        }
        self.early.passed = last;
        let entries = log.entries(first, last + 1, None, GetEntriesContext::empty(false));
        entries.iter().flatten().map(to_log_entry).collect()
    }

    /// Handles the results of the lookahead. Call [`Self::poll`] afterwards, as for an input.
    pub fn respond_early(&mut self, mut responses: Vec<(CommandId, Bytes)>, now: Instant) {
        let member = self.member;
        for (id, response) in responses.extract_if(.., |(id, _)| id.origin == member) {
            self.keep_response(id, response, now);
        }
        self.send_responses(responses, now);
    }

    /// Sends the responses to applied commands to their members, which may be behind.
    pub(in crate::core) fn share_responses(&mut self, responses: &[(CommandId, R)], now: Instant) {
        let Some(codec) = self.early.codec.as_ref().filter(|_| self.leads()) else { return };
        let foreign = responses.iter().filter(|(id, _)| id.origin != self.member);
        let encoded = foreign.filter_map(|(id, response)| Some((*id, (codec.encode)(response)?)));
        self.send_responses(encoded.collect(), now);
    }

    fn send_responses(&mut self, responses: Vec<(CommandId, Bytes)>, now: Instant) {
        if !self.leads() {
            return;
        }
        let mut by_origin: BTreeMap<MemberId, Vec<WireCommand>> = BTreeMap::new();
        for (id, payload) in responses {
            let response = WireCommand::new(LoggedCommand { id, floor: 0, payload });
            by_origin.entry(id.origin).or_default().push(response);
        }
        for (to, responses) in by_origin {
            if self
                .peers
                .silence(to, now)
                .is_some_and(|(_, version)| version >= since::EARLY_RESPONSES)
            {
                for batch in split(responses, self.tuning.message_size_max.bytes()) {
                    self.send(to, PeerBody::EarlyResponses(batch));
                }
            }
        }
    }

    pub(in crate::core) fn on_early_responses(
        &mut self,
        from: MemberId,
        batch: CommandBatch,
        now: Instant,
    ) {
        if self.leader() != Some(from) {
            return;
        }
        let due = now + self.tuning.heartbeat_interval;
        for response in batch.commands {
            self.keep_response(response.id_from(self.member), response.payload, due);
        }
    }

    fn keep_response(&mut self, id: CommandId, response: Bytes, due: Instant) {
        if let Some(codec) = &self.early.codec
            && self.proposals.sent_payload(id).is_some_and(codec.is_eligible)
            && let Some(response) = (codec.decode)(id, response)
        {
            let (kept, _) = self.early.received.entry(id).or_insert((due, response));
            *kept = due.min(*kept);
        }
    }

    /// Serves the commands that have waited long enough, and notices a late state machine.
    pub(in crate::core) fn pump_early_responses(&mut self, now: Instant) {
        let is_over = |id: &CommandId, (due, _): &mut (Instant, R)| {
            *due <= now || self.proposals.sent_payload(*id).is_none()
        };
        let over: Vec<_> = self.early.received.extract_if(.., is_over).collect();
        for (id, (_, response)) in over {
            let ticket = self.proposals.finish(id);
            self.outputs.responses.extend(ticket.map(|ticket| (ticket, Ok(response))));
        }
        let applied = self.applied.index.get();
        let committed = self.raw.raft.raft_log.committed;
        let has_state = !self.repairs.is_damaged() && !self.appends.replacing();
        let is_behind = has_state && committed > applied && self.early.codec.is_some();
        let earlier = self.early.awaited.filter(|(index, _)| *index > applied);
        let new = (committed, now + self.tuning.heartbeat_interval);
        self.early.awaited = is_behind.then_some(earlier.unwrap_or(new));
    }

    /// Forwards the commands that the leader can serve, although this member has no state.
    pub(in crate::core) fn forward_eligible(&mut self, now: Instant) {
        let leader = self.leader().filter(|_| !self.leads());
        let (Some(codec), Some(leader)) = (&self.early.codec, leader) else { return };
        let commands = self.proposals.take_urgent_if(codec.is_eligible, now);
        self.forward(leader, commands);
    }

    /// Returns whether a follower accepts entries although `waiting` bytes exceed its limit of
    /// unapplied ones. Renewals must be committed while all members apply a long command.
    pub(in crate::core) fn passes_backlog(&self, entries: &[Entry], waiting: u64) -> bool {
        let is_urgent = |entry: &Entry| {
            let mut are_urgent = entry.get_entry_type() == EntryType::EntryNormal;
            let visited = visit_commands(&entry.data, |command| {
                are_urgent &= (self.proposals.is_urgent)(command.payload);
            });
            visited.is_ok() && are_urgent
        };
        let limit = self.tuning.unapplied_size_max.bytes().saturating_add(URGENT_BACKLOG_MAX);
        self.early.codec.is_some() && waiting <= limit && entries.iter().all(is_urgent)
    }
}

/// Room for about 200,000 renewals.
const URGENT_BACKLOG_MAX: u64 = 16 << 20;
