//! Handles messages from peers.

pub(super) mod check;
pub(super) mod convert;

use bytes::Bytes;
use quorate_types::{Instant, MemberId};
use raft::eraftpb::{Message, MessageType};

use self::check::Verdict;
use super::{Core, CoreError};
use crate::core::membership::lost_majority::is_of_leader;
use crate::core::membership::peers::RemovalReason;
use crate::wire::{HealthReportRequest, PeerBody, PeerMessage, TransferLeader, WireCommand};

impl<T, R> Core<T, R> {
    pub(super) fn on_message(
        &mut self,
        from: MemberId,
        bytes: Bytes,
        now: Instant,
    ) -> Result<(), CoreError> {
        if self.appends.replacing() {
            // The state is being replaced. Peers repeat every message that matters.
            match PeerMessage::from_bytes(bytes) {
                Ok((PeerBody::EarlyResponses(all), _)) => self.on_early_responses(from, all, now),
                _ => self.counters.messages_dropped += 1,
            }
            return Ok(());
        }
        if !self.is_peer(from) {
            self.refuse("unknown sender");
            return Ok(());
        }
        let Ok((body, sender)) = PeerMessage::from_bytes(bytes) else {
            self.refuse("message cannot be decoded");
            return Ok(());
        };
        let tip = sender.and_then(|sender| sender.tip);
        // A member that has lost its whole folder has nothing to keep, and is refused as such.
        let is_compared = !sender.is_some_and(|it| self.peers.is_other_folder(from, it.data));
        let agrees = (!is_compared || self.agrees_with(from, tip, now)) && !self.awaits_lineage();
        // Notices are handled before the sender is checked: two members that reject each other
        // would otherwise exchange them forever.
        match body {
            PeerBody::RemovalNotice(notice)
                if agrees || notice.reason != RemovalReason::Removed as u32 =>
            {
                return self.on_removal_notice(from, notice);
            }
            PeerBody::Lineage(notice) if is_compared => return self.on_lineage(from, notice, now),
            _ if !agrees => return Ok(()),
            _ => {}
        }
        if self.heeds(from, sender, now) {
            let mut is_before_era = false;
            if let PeerBody::Raft(message) = &body {
                self.check_eras(message, tip)?;
                is_before_era = tip.is_some_and(|tip| tip.term < message.term);
            }
            match self.on_body(from, body, now) {
                Err(error) if is_before_era => self.await_lineage(error, now)?,
                handled => handled?,
            }
        } else if is_of_leader(&body) {
            self.hear_refused_leader(from, now)?;
        }
        Ok(())
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M41c, M41b, M61, M50))]
    fn on_body(&mut self, from: MemberId, body: PeerBody, now: Instant) -> Result<(), CoreError> {
        match body {
            PeerBody::Raft(wire) => match convert::from_wire(wire) {
                Ok(message) if message.get_msg_type() != MessageType::MsgSnapshot => {
                    self.step_foreign(from, message, now)?;
                }
                _ => self.refuse("invalid or unexpected raft message"),
            },
            PeerBody::Commands(batch) => {
                let is_possible =
                    |command: &WireCommand| command.id_from(from).is_possible(command.floor);
                // A member forwards commands of its own callers only. A command with an invalid
                // origin would stop every member once it is in the log.
                if batch.commands.iter().any(|command| command.origin != from.get()) {
                    self.refuse("commands of another member than the sender");
                } else if !batch.commands.iter().all(is_possible) {
                    self.refuse("command with an impossible id");
                } else {
                    self.take_forwarded(from, batch);
                }
            }
            PeerBody::ReadIndexRequest(request) => self.on_read_request(from, request),
            PeerBody::ReadIndexResponse(response) => {
                if self.leader() == Some(from) {
                    self.reads.confirm_request(response)?;
                } else {
                    self.refuse("read index response from a member that is not the leader");
                }
            }
            PeerBody::TransferLeader(TransferLeader { to }) => {
                if self.leads() {
                    self.transfer_to(to);
                }
            }
            PeerBody::ViewPart(part) => self.on_view_part(from, &part, now),
            PeerBody::ViewQuestion(name) => self.on_view_question(from, name, now),
            PeerBody::SnapshotRequest(request) => self.on_snapshot_request(from, request, now),
            PeerBody::EarlyResponses(batch) => self.on_early_responses(from, batch, now),
            PeerBody::Contacts(contacts) => self.on_contacts(from, contacts),
            PeerBody::RemovalNotice(_) | PeerBody::Lineage(_) => {
                self.refuse("notice from another folder")
            }
            PeerBody::HealthReport(report) => self.on_health_report(from, &report, now),
            PeerBody::HealthReportRequest(HealthReportRequest {}) => self.report_health_soon(now),
            PeerBody::Resources(received) => self.on_resources(from, received),
            PeerBody::Clock(received) => self.on_clock(from, received, now),
        }
        Ok(())
    }

    /// Checks a peer's message and passes it to the `raft` crate if it is valid.
    pub(super) fn step_foreign(
        &mut self,
        from: MemberId,
        mut message: Message,
        now: Instant,
    ) -> Result<(), CoreError> {
        if self.promised_against(&message, now) {
            return Ok(());
        }
        if self.elects_old_log(&message, now) {
            self.refuse("the candidate lacks entries that another member has committed");
            return Ok(());
        }
        let kind = message.get_msg_type();
        let must_not_lead = self.would_lead_too_early() || self.repairs.is_damaged();
        if kind == MessageType::MsgTimeoutNow && must_not_lead {
            return Ok(());
        }
        if kind == MessageType::MsgRequestPreVote && self.awaits_votes(now) {
            return Ok(());
        }
        let term = message.term;
        let note = |id| self.proposals.note_logged(id);
        let horizon = self.horizon.at(self.raw.raft.term, now);
        self.horizon.hear(term, self.raw.raft.term, now);
        match check::check(&message, from, horizon, &self.raw, note)? {
            Verdict::Refuse(reason) => self.refuse(reason),
            Verdict::RefuseCommitted(reason) => {
                self.refuse(reason);
                self.report_end_of_log(from);
            }
            Verdict::Accept => {
                if kind == MessageType::MsgHeartbeatResponse && term == self.raw.raft.term {
                    self.note_response(from, &message.context, now);
                }
                if kind == MessageType::MsgHeartbeat {
                    message.commit = check::proven_commit(&message, &self.raw);
                }
                let is_notice = self.is_commit_notice(&message);
                let committed = self.raw.raft.raft_log.committed;
                self.note_probe_response(&message);
                self.skip_known_entries(&mut message);
                self.postpone_entries(&mut message);
                self.withhold_commit(&mut message);
                self.note_vote(&message);
                // The crate returns errors only for proposals and for responses from unknown
                // members.
                if self.step_within_limit(message, now).is_err() {
                    self.refuse("response from an unknown member");
                }
                if is_notice {
                    self.drop_response_to_notice(committed);
                }
                // The crate ignores heartbeats of older terms, so these renew no guarantee.
                if kind == MessageType::MsgHeartbeat && term == self.raw.raft.term {
                    self.promise(now);
                }
                self.hints.is_handed_over |= kind == MessageType::MsgTimeoutNow;
                if kind == MessageType::MsgHeartbeatResponse {
                    let took = self.round_trips.end(from, now);
                    self.outputs.round_trips.extend(took.map(|took| (from, took)));
                }
            }
        }
        Ok(())
    }

    /// Removes the entries from an append message if too many committed entries wait to be applied,
    /// or if the disk has no room for them. The leader learns that they did not arrive, and sends
    /// them again later. Entries that overwrite others are always accepted, or a log with a long
    /// conflicting suffix would never be repaired. Uncommitted entries do not count towards the
    /// limit: they may need just these entries to be committed, and the leader limits their size.
    fn postpone_entries(&mut self, message: &mut Message) {
        let adds_only = message.index >= self.raw.raft.raft_log.last_index();
        // A damaged member withholds the commit index. It may refuse entries only if the leader is
        // ahead of that, because only then the leader has a state that can repair it.
        let is_withheld = message.commit > self.raw.raft.raft_log.committed;
        let waiting = match self.repairs.is_damaged() {
            true if is_withheld => self.raw.store().unapplied_size(),
            true => 0,
            false => self.raw.store().applicable_size(),
        };
        let behind = waiting > self.tuning.unapplied_size_max.bytes()
            && !self.passes_backlog(message.get_entries(), waiting);
        let size = message.get_entries().iter().map(|entry| entry.data.len() as u64).sum();
        let adds = adds_only && !message.get_entries().is_empty();
        if adds && (behind || !self.resources.take_log_room(size)) {
            message.clear_entries();
            self.counters.appends_postponed += 1;
        }
    }

    /// Whether `from` is another member of the cluster, or was one and may not know of its removal.
    pub(super) fn is_peer(&self, from: MemberId) -> bool {
        from != self.member
            && (self.raw.raft.prs().get(from.get()).is_some() || self.peers.is_known(from))
    }

    pub(super) fn refuse(&mut self, reason: &'static str) {
        self.counters.messages_refused += 1;
        self.counters.last_refusal = Some(reason);
    }

    pub(super) fn on_transfer_leader(&mut self, to: MemberId) {
        if self.leads() {
            self.transfer_to(to.get());
        } else if let Some(leader) = self.leader() {
            self.send(leader, PeerBody::TransferLeader(TransferLeader { to: to.get() }));
        } else if to == self.member && self.awaits_first_election() {
            // A campaign that is refused leaves the election to the timeout.
            let _refused = self.raw.campaign();
            self.after_raft();
        }
    }

    fn awaits_first_election(&self) -> bool {
        let raft = &self.raw.raft;
        raft.term == 0
            && raft.state == raft::StateRole::Follower
            && raft.promotable()
            && self.may_campaign()
    }
}
