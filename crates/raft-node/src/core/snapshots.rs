//! Snapshot transfers to slow peers and from peers.

mod open;
mod received;

use bytes::Bytes;
use quorate_types::{CommandId, Instant, LogIndex, LogPosition, MemberId, SnapshotPart};
use raft::SnapshotStatus;
use raft::eraftpb::{Message, MessageType, Snapshot};

use super::outputs::{OfferReply, ProposeError, SnapshotEnd, SnapshotOrder};
use super::repair::RepairState;
use super::{Core, CoreError};
use crate::core::messages::check::Verdict;
use crate::core::messages::{check, convert};
use crate::core::snapshots::open::{OpenSnapshots, PartOutcome};
use crate::core::snapshots::received::SnapshotParts;
use crate::membership::{Membership, conf_state_of};
use crate::wire::{PeerBody, PeerMessage, RaftMessage, ViewName, ViewPart};

/// The state of all snapshot transfers.
pub(super) struct SnapshotTransfers {
    pub(super) outgoing: OpenSnapshots,
    pub(super) incoming: SnapshotParts,
}

impl SnapshotTransfers {
    /// Creates the state without transfers for a new incarnation of the member.
    pub(super) fn new(incarnation: u64) -> Self {
        Self { outgoing: OpenSnapshots::new(incarnation), incoming: SnapshotParts::default() }
    }
}

/// Snapshots sent to peers.
impl<T, R> Core<T, R> {
    /// Opens snapshots for peers that need one, and gives up those that are no longer needed.
    pub(super) fn serve_snapshots(&mut self, behind: &[MemberId], now: Instant) {
        let peers = self.snapshot_receivers(behind, now);
        let wanted = self.snapshots.outgoing.want(&peers);
        let open = wanted.open.into_iter().map(|to| SnapshotOrder::Open { to });
        self.outputs.snapshots.extend(open);
        for (to, name) in wanted.ask {
            self.send(to, PeerBody::ViewQuestion(name));
        }
        let start = self.raw.store().start().index;
        let progress = self.raw.raft.prs();
        let tuning = &self.tuning;
        let leads = self.leads();
        let is_needed = |peer: MemberId, index: LogIndex| {
            let is_behind = progress.get(peer.get()).is_some_and(|it| it.matched < index.get());
            (leads && is_behind) || self.repairs.is_requested_by(peer)
        };
        let stale = self.snapshots.outgoing.give_up_stale(now, start, tuning, is_needed);
        self.close_snapshots(stale);
        let term = self.raw.raft.term;
        // A snapshot that ends at the commit index is of use for a damaged state.
        let is_damaged = self.repairs.is_damaged();
        let committed = self.raw.raft.raft_log.committed.saturating_sub(u64::from(is_damaged));
        let pause_max = self.tuning.snapshot_pause_max;
        let part = self.snapshots.incoming.give_up(term, committed, now, pause_max);
        self.outputs.discard.extend(part);
    }

    /// Gives up the snapshots of all peers but those that `keeps` selects. The next leader opens
    /// its own.
    pub(super) fn give_up_snapshots(&mut self, keeps: fn(&RepairState, MemberId) -> bool) {
        let closed = self.snapshots.outgoing.give_up_all(|peer| keeps(&self.repairs, peer));
        self.close_snapshots(closed);
    }

    fn close_snapshots(&mut self, peers: Vec<MemberId>) {
        for to in peers {
            self.retention.release(to);
            self.raw.mut_store().forget_snapshot(to);
            self.outputs.snapshots.push(SnapshotOrder::Close { to });
        }
    }

    /// Returns the encoded membership that is sent with a snapshot.
    pub(super) fn snapshot_membership(&self, applied: &Bytes) -> Bytes {
        if applied.is_empty() { self.membership().encode() } else { applied.clone() }
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M96, M53))]
    pub(super) fn on_snapshot_opened(
        &mut self,
        to: MemberId,
        position: LogPosition,
        membership: &Bytes,
        now: Instant,
    ) -> Result<(), CoreError> {
        // A snapshot that was ordered long ago may be older than the start of the log.
        let is_followed = position.index >= self.raw.store().start().index;
        let is_wanted =
            self.snapshots.outgoing.opened(to) && self.may_send_to(to) && self.is_peer(to);
        if !is_wanted || !is_followed {
            self.close_snapshots(vec![to]);
            return Ok(());
        }
        let membership = Membership::decode(&self.snapshot_membership(membership))
            .map_err(|detail| CoreError::CorruptMembership { detail })?;
        let committed = self.raw.raft.raft_log.committed;
        assert!(position.index.get() <= committed, "a snapshot at {position} after {committed}");
        if self.leads() {
            self.retention.hold(to, position.index);
        }
        let mut snapshot = Snapshot::default();
        let metadata = snapshot.mut_metadata();
        metadata.index = position.index.get();
        metadata.term = position.term.get();
        metadata.set_conf_state(conf_state_of(&membership));
        self.snapshots.outgoing.keep_ready(to, position, snapshot.clone(), now);
        self.offer_snapshot(to, snapshot);
        Ok(())
    }

    /// Whether this member is the one that sends a snapshot to `peer`, if that needs one.
    fn may_send_to(&self, peer: MemberId) -> bool {
        self.leads() || self.repairs.is_requested_by(peer)
    }

    /// Gives the `raft` crate the header of a snapshot, to be sent after the next message from the
    /// peer. A peer that was removed meanwhile gets nothing: the next call of `serve_snapshots`
    /// closes its snapshot.
    fn offer_snapshot(&mut self, to: MemberId, head: Snapshot) {
        if self.repairs.is_requested_by(to) && self.appends.is_durable(self.raw.raft.term) {
            return self.send_requested_snapshot(to, head);
        }
        if !self.leads() || self.raw.raft.prs().get(to.get()).is_none() {
            return;
        }
        self.raw.mut_store().supply_snapshot(to, head);
        self.raw.raft.send_append(to.get());
    }

    /// Starts the stream of a snapshot when the `raft` crate sends its header. That may happen
    /// after this member has lost leadership and given up all snapshots.
    pub(super) fn send_snapshot(&mut self, to: MemberId, mut head: RaftMessage) {
        self.raw.mut_store().forget_snapshot(to);
        let Some(after) = self.snapshots.outgoing.send(to) else { return };
        if let Some(snapshot) = &mut head.snapshot {
            snapshot.after = Some(after);
        }
        head.eras = self.eras_for(to);
        let head = PeerBody::Raft(head).into_bytes(self.peers.sender());
        let after = after.part();
        self.outputs.snapshots.push(SnapshotOrder::Send { to, head, after });
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M120, M42b))]
    pub(super) fn on_snapshot_sent(&mut self, to: MemberId, end: SnapshotEnd, now: Instant) {
        let pauses = end == SnapshotEnd::Broken
            && self.may_send_to(to)
            && self.snapshots.outgoing.pause(to, now);
        if pauses {
        } else {
            self.snapshots.outgoing.end(to);
            if end != SnapshotEnd::Delivered {
                self.close_snapshots(vec![to]);
            }
        }
        let delivered = end == SnapshotEnd::Delivered;
        let status = if delivered { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        self.raw.report_snapshot(to.get(), status);
    }

    /// Handles a peer's report of how much of a snapshot it has.
    pub(super) fn on_view_part(&mut self, from: MemberId, part: &ViewPart, now: Instant) {
        let pause_max = self.tuning.snapshot_pause_max;
        match self.snapshots.outgoing.hear(from, part, now, pause_max) {
            PartOutcome::GoOn(head) if self.may_send_to(from) => self.offer_snapshot(from, head),
            // A member that no longer leads gives up all snapshots shortly.
            PartOutcome::Nothing | PartOutcome::GoOn(_) => {}
            PartOutcome::GivenUp => self.close_snapshots(vec![from]),
        }
    }
}

/// Snapshots received from peers.
impl<T, R> Core<T, R> {
    /// Decides whether to receive a snapshot with this header: its sender must be a possible
    /// leader, and it must contain entries that this member lacks. A leader that only does not know
    /// this member's log gets a response with its last index.
    pub(super) fn decide_offer(
        &mut self,
        from: MemberId,
        head: Bytes,
        now: Instant,
    ) -> Result<OfferReply, CoreError> {
        if !self.is_of_same_log_history(from, &head)? {
            self.refuse("snapshot that is not known to continue the history of this member");
            return Ok(OfferReply::Refuse);
        }
        let is_busy = self.snapshots.incoming.has_staged()
            || self.appends.replacing()
            || self.puts_off_snapshots(now);
        if let Some((_, after)) = self.repairing_head(from, &head, now) {
            // One copy is enough, but the leader's is never put off.
            let other = self.snapshots.incoming.sender().filter(|sender| *sender != from);
            if is_busy || (other.is_some() && self.leader() != Some(from)) {
                return Ok(OfferReply::Refuse);
            }
            return Ok(self.accept_offer(from, self.raw.raft.term, after, now));
        }
        if self.is_obsolete_response(from, &head) {
            self.note_better_copy(from);
            return Ok(OfferReply::Refuse);
        }
        let Some((message, after)) = self.snapshot_message(from, head, now)? else {
            self.refuse("snapshot from an unknown member or with an invalid header");
            return Ok(OfferReply::Refuse);
        };
        let raft = &self.raw.raft;
        if message.term < raft.term || is_busy {
            return Ok(OfferReply::Refuse);
        }
        let metadata = message.get_snapshot().get_metadata();
        let log = &raft.raft_log;
        let index = metadata.index;
        let known = index < log.committed || log.match_term(index, metadata.term);
        if known {
            // The crate rejects the snapshot, too, but responds with this member's last index. It
            // returns errors only for messages from unknown members.
            let _ = self.raw.step(message);
            return Ok(OfferReply::Refuse);
        }
        if index <= log.committed {
            return Ok(OfferReply::Refuse);
        }
        Ok(self.accept_offer(from, message.term, after, now))
    }

    /// Notes that this member could not store the snapshot whose break is reported next.
    pub fn back_off_from_snapshots(&mut self, now: Instant) {
        self.snapshots.incoming.backoff.fail(now, self.tuning.election_timeout);
    }

    /// Whether this member neither asks for a snapshot nor accepts one, after such a failure.
    pub(super) fn puts_off_snapshots(&self, now: Instant) -> bool {
        self.snapshots.incoming.backoff.is_paused(now, self.resources.log_room())
    }

    fn accept_offer(
        &mut self,
        from: MemberId,
        term: u64,
        after: Option<ViewPart>,
        now: Instant,
    ) -> OfferReply {
        self.snapshots.incoming.backoff.begin_attempt(now, self.resources.log_room());
        let (reply, replaced) = self.snapshots.incoming.accept(from, term, after.as_ref());
        self.outputs.discard.extend(replaced);
        if reply != OfferReply::Refuse
            && let Some(after) = after
        {
            // This notifies the sender that it can resume the snapshot if the stream breaks.
            self.send(from, PeerBody::ViewPart(after));
        }
        reply
    }

    /// Whether a snapshot was sent on request, and must not reach the `raft` crate: the state needs
    /// no repair any more, or the crate would take the sender for the leader.
    fn is_obsolete_response(&self, from: MemberId, head: &Bytes) -> bool {
        let Ok((PeerBody::Raft(wire), _)) = PeerMessage::from_bytes(head.clone()) else {
            return false;
        };
        let is_of_leader = self.leader() == Some(from) && wire.term == self.raw.raft.term;
        let is_requested = wire.snapshot.is_some_and(|snapshot| snapshot.is_requested);
        is_requested && !(is_of_leader && self.repairs.is_damaged())
    }

    /// Decodes and checks the header of a snapshot from `from`. Returns the message and the part of
    /// the snapshot that is not sent, or `None` if the header is invalid.
    fn snapshot_message(
        &self,
        from: MemberId,
        head: Bytes,
        now: Instant,
    ) -> Result<Option<(Message, Option<ViewPart>)>, CoreError> {
        let Ok((PeerBody::Raft(wire), _)) = PeerMessage::from_bytes(head) else { return Ok(None) };
        let after = wire.snapshot.as_ref().and_then(|snapshot| snapshot.after);
        let Ok(message) = convert::from_wire(wire) else { return Ok(None) };
        if message.get_msg_type() != MessageType::MsgSnapshot || !self.is_peer(from) {
            return Ok(None);
        }
        let horizon = self.horizon.at(self.raw.raft.term, now);
        let verdict = check::check(&message, from, horizon, &self.raw, |_| {})?;
        Ok(matches!(verdict, Verdict::Accept).then_some((message, after)))
    }

    /// Handles the break of an accepted snapshot stream.
    pub(super) fn on_snapshot_broken(
        &mut self,
        id: u64,
        from: MemberId,
        part: SnapshotPart,
        now: Instant,
    ) {
        let term = self.raw.raft.term;
        let discarded = self.snapshots.incoming.keep(id, from, part, term, now);
        self.outputs.discard.extend(discarded);
    }

    /// Responds to a peer that asks how much of a snapshot this member has.
    pub(super) fn on_view_question(&mut self, from: MemberId, name: ViewName, now: Instant) {
        if let Some(part) = self.snapshots.incoming.held(from, &name)
            && !self.puts_off_snapshots(now)
        {
            self.send(from, PeerBody::ViewPart(ViewPart::new(name, part)));
        }
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M11, M148))]
    pub(super) fn on_snapshot_staged(
        &mut self,
        id: u64,
        from: MemberId,
        head: Bytes,
        position: LogPosition,
        now: Instant,
    ) -> Result<(), CoreError> {
        self.snapshots.incoming.collected(from);
        let fits = |(message, _): &(Message, _)| {
            let metadata = message.get_snapshot().get_metadata();
            (metadata.index, metadata.term) == (position.index.get(), position.term.get())
        };
        let free = !self.snapshots.incoming.has_staged() && !self.appends.replacing();
        let repairing = self.repairing_head(from, &head, now).filter(fits);
        if repairing.is_some() || self.is_obsolete_response(from, &head) {
            match repairing.filter(|_| free) {
                Some((message, _)) => self.stage_for_repair(id, message),
                None => self.outputs.discard.push(id),
            }
            return Ok(());
        }
        let Some((message, _)) = self.snapshot_message(from, head, now)?.filter(fits) else {
            self.refuse("snapshot header does not match its content");
            self.outputs.discard.push(id);
            return Ok(());
        };
        if !free {
            self.refuse("second snapshot while another one is being installed");
            self.outputs.discard.push(id);
            return Ok(());
        }
        // Stepping an outdated snapshot is harmless: the crate only sends a response.
        let stepped = self.raw.step(message).is_ok();
        self.show_membership();
        let pending = self.raw.snap().map(|snapshot| snapshot.get_metadata().index);
        if stepped && pending == Some(position.index.get()) {
            // From here on the crate uses the membership of the snapshot. Earlier changes that are
            // still being applied, and may finish before the snapshot is installed, must not be
            // applied on top of it.
            self.reconfiguration.clear();
            self.snapshots.incoming.stage(id, position);
        } else {
            self.outputs.discard.push(id);
        }
        Ok(())
    }

    /// Ends the commands that a snapshot has applied. Their responses were produced on other
    /// members and are lost.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M122))]
    pub(super) fn end_applied_elsewhere(&mut self, applied: Vec<CommandId>) {
        for id in applied {
            if let Some(ticket) = self.proposals.finish(id) {
                self.outputs.responses.push((ticket, Err(ProposeError::ResponseLost)));
            }
        }
    }
}
