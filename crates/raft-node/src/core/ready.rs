//! Converts the `raft` crate's `Ready` into outputs, and reports finished writes and applied
//! entries to the crate.

use quorate_storage::{HardState, LogBatch};
use quorate_types::{CommandId, Instant, LogIndex, LogPosition, MemberId, Term};
use raft::Ready;
use raft::eraftpb::{self, MessageType};

use super::outputs::{Append, Install, Outbound};
use super::{Core, CoreError};
use crate::core::messages::convert;
use crate::wire::{PeerBody, to_log_entry};

impl<T, R> Core<T, R> {
    /// Converts everything that the `raft` crate has ready into outputs.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M153))]
    pub(super) fn process_readies(&mut self, now: Instant) {
        while self.raw.has_ready() {
            let mut ready = self.raw.ready();
            let messages = ready.take_messages();
            self.time_heartbeats(&messages, now);
            // A leader that is the only voter may send messages before its term is durable. After a
            // crash it could become leader in the same term again, so these messages wait for the
            // disk.
            let (messages, early): (Vec<_>, Vec<_>) =
                messages.into_iter().partition(|it| self.appends.is_durable(it.term));
            self.send_all(messages);
            self.apply_later(ready.take_committed_entries());
            self.confirm_reads(&mut ready);
            self.append_later(ready, early, now);
            self.after_raft();
        }
    }

    /// Notes when heartbeats are sent. Peers respond to them at once, so they measure the
    /// round-trip time.
    fn time_heartbeats(&mut self, messages: &[eraftpb::Message], now: Instant) {
        let heartbeats = messages.iter().filter(|m| m.get_msg_type() == MessageType::MsgHeartbeat);
        for peer in heartbeats.filter_map(|heartbeat| MemberId::from_u64(heartbeat.to)) {
            self.round_trips.begin(peer, now, self.tuning.election_timeout);
        }
    }

    fn send_all(&mut self, messages: Vec<eraftpb::Message>) {
        for message in messages {
            if let Some(outbound) = self.outbound(message) {
                self.outputs.messages.push(outbound);
            }
        }
    }

    /// Encodes a message. A snapshot becomes an order to send it as a stream, and returns `None`.
    pub(super) fn outbound(&mut self, mut message: eraftpb::Message) -> Option<Outbound> {
        let to = MemberId::from_u64(message.to)?;
        if message.get_msg_type() == MessageType::MsgHeartbeat {
            // The receiver compares it with its own entry. Earlier versions ignore it.
            message.commit_term = self.raw.raft.raft_log.term(message.commit).unwrap_or(0);
        }
        self.empty_repeated_probe(&mut message);
        let is_snapshot = message.get_msg_type() == MessageType::MsgSnapshot;
        let is_append = message.get_msg_type() == MessageType::MsgAppend;
        let mut message = convert::to_wire(message);
        if is_append {
            self.name_eras(&mut message);
        }
        if is_snapshot {
            self.send_snapshot(to, message);
            return None;
        }
        let message = PeerBody::Raft(message).into_bytes(self.peers.sender());
        Some(Outbound { to, message })
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M26))]
    pub(super) fn apply_later(&mut self, entries: Vec<eraftpb::Entry>) {
        for entry in &entries {
            // The snapshot that repairs the state contains these entries.
            if entry.index <= self.applied.index.get() || self.repairs.skip(entry) {
                continue;
            }
            self.flushes.committed(entry.data.len());
            self.reconfiguration.hand_out(entry);
            self.outputs.apply.push(to_log_entry(entry));
        }
    }

    fn confirm_reads(&mut self, ready: &mut Ready) {
        for state in ready.take_read_states() {
            let context: Option<[u8; 8]> = state.request_ctx.try_into().ok();
            let context = u64::from_be_bytes(context.expect("contexts are our own"));
            let committed = self.raw.raft.raft_log.committed;
            assert!(state.index <= committed, "a read of {} after {committed}", state.index);
            let responses = self.reads.confirm_round(context, LogIndex::new(state.index));
            for (to, response) in responses {
                self.send(to, PeerBody::ReadIndexResponse(response));
            }
        }
    }

    /// Hands the log part of a ready to the disk, and lets the crate continue meanwhile. `messages`
    /// wait for the disk, too.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M69, M147, M40, M80, M31, M03, M82))]
    fn append_later(
        &mut self,
        mut ready: Ready,
        mut messages: Vec<eraftpb::Message>,
        now: Instant,
    ) {
        let number = ready.number();
        messages.extend(ready.take_persisted_messages());
        self.respond_to_heartbeats(&mut messages);
        let then_send: Vec<_> = messages.into_iter().filter_map(|m| self.outbound(m)).collect();
        let mut batch = LogBatch::default();
        if !ready.snapshot().is_empty() {
            batch.reset = Some(self.install_later(number, &ready));
        }
        let entries = ready.take_entries();
        self.raw.mut_store().append(&entries);
        batch.entries = entries.iter().map(to_log_entry).collect();
        // A new commit index alone is not worth a write, as the stored one is only a hint. It is
        // written with the next change, though the crate does not report it again then. Without it,
        // a restarted member would not know that membership changes are committed, would use old
        // addresses, and might never find its peers.
        let must_sync = ready.must_sync();
        let present = hard_state(&self.repairs.with_commit(self.raw.raft.hard_state()));
        let is_new = must_sync && present != self.noted;
        if is_new {
            if (present.term, present.vote) != (self.noted.term, self.noted.vote) {
                self.election.begin_write(number, now);
            }
            self.noted = present;
        }
        batch.hard_state = is_new.then_some(present);
        self.raw.advance_append_async(ready);
        let nothing_to_write = batch.is_empty() && !must_sync;
        if nothing_to_write && self.appends.idle() {
            self.appends.skip(number);
            self.outputs.messages.extend(then_send);
            self.raw.on_persist_ready(number);
        } else if nothing_to_write && then_send.is_empty() {
            self.appends.skip(number);
        } else {
            let append = Append { number, batch, sync: must_sync, then_send };
            self.outputs.appends.extend(self.appends.start(append, now));
        }
    }

    /// Sends heartbeat responses at once, even while earlier entries are being written. Such a
    /// response acknowledges no entry. It only confirms that this member follows the leader in a
    /// term that is durable here. Linearizable reads of the whole cluster wait for it.
    fn respond_to_heartbeats(&mut self, messages: &mut Vec<eraftpb::Message>) {
        let responses = messages.extract_if(.., |message| {
            message.get_msg_type() == MessageType::MsgHeartbeatResponse
                && self.appends.is_durable(message.term)
        });
        let responses: Vec<_> = responses.collect();
        self.send_all(responses);
    }

    /// Starts to replace the state with the staged snapshot of a ready; returns the new start of
    /// the log.
    fn install_later(&mut self, number: u64, ready: &Ready) -> LogPosition {
        let metadata = ready.snapshot().get_metadata();
        let position = LogPosition::new(Term::new(metadata.term), LogIndex::new(metadata.index));
        let id = self.snapshots.incoming.take_staged(position);
        self.raw.mut_store().reset(position);
        self.appends.hold(number, metadata.index);
        let awaited = self.proposals.sent();
        self.outputs.install = Some(Install { id, position, awaited });
        position
    }

    pub(super) fn on_installed(&mut self, position: LogPosition) {
        assert!(position.index >= self.applied.index, "{position} before {}", self.applied);
        self.applied = position;
        self.counters.snapshots_installed += 1;
        self.flushes.restart(position.index);
        self.notify_all_removed();
        if !self.end_repair(position) {
            let held = self.appends.release();
            self.outputs.appends.extend(held);
        }
    }

    pub(super) fn on_appended(&mut self, number: u64, now: Instant) {
        self.end_vote_write(number, now);
        let persisted = self.appends.finish(number);
        self.raw.on_persist_ready(persisted);
        if let Some(index) = self.appends.take_reset(number) {
            self.raw.advance_apply_to(index);
        }
    }

    pub(super) fn on_applied(
        &mut self,
        position: LogPosition,
        responses: Vec<(CommandId, R)>,
        now: Instant,
    ) -> Result<(), CoreError> {
        if !self.appends.holding() && position.index > self.applied.index {
            self.applied = position;
            self.apply_membership_changes(position.index)?;
            self.raw.advance_apply_to(position.index.get());
            self.raw.mut_store().advance(position.index, LogIndex::default());
            self.forwarded.applied(position.index);
            self.pace.applied(position.index, now, &self.tuning);
        }
        self.share_responses(&responses, now);
        self.outputs.responses.reserve(responses.len().min(self.proposals.pending_count()));
        for (id, response) in responses {
            if let Some(ticket) = self.proposals.finish(id) {
                self.outputs.responses.push((ticket, Ok(response)));
            }
        }
        Ok(())
    }
}

#[cfg_attr(feature = "mutants", quorate_types::seeded(M39))]
fn hard_state(state: &eraftpb::HardState) -> HardState {
    HardState { term: Term::new(state.term), vote: state.vote, commit: LogIndex::new(state.commit) }
}
