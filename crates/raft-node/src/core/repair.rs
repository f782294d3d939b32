//! Replaces a damaged state by a snapshot from a peer.
//!
//! A member with a damaged state is treated like one that applies nothing. It still stores and
//! acknowledges entries, and it votes, so the cluster keeps its quorum. It does not follow the
//! commit index, and its callers wait. It gives up its leadership, and asks one peer after the
//! other for a snapshot, the leader first.
//!
//! A snapshot that ends with an entry of this member's log replaces only the state. The log stays,
//! because the entries after that one may be acknowledged. Any member may send such a snapshot, as
//! every state is a result of committed entries. That matters when this member has the longest log,
//! so that no other can be elected. A snapshot beyond the log must come from the leader, and is
//! installed like that of a slow follower.

mod stranded;

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_types::{Instant, LogIndex, LogPosition, MemberId, Term};
use raft::StateRole;
use raft::eraftpb::{Entry, EntryType, HardState, Message, MessageType, Snapshot};

use self::stranded::StrandedState;
use super::outputs::Install;
use super::{Core, Recovered};
use crate::core::membership::reconfiguration::surely_committed;
use crate::core::messages::convert;
use crate::membership::membership_of;
use crate::wire::{PeerBody, PeerMessage, SnapshotRequest, ViewPart};

/// The repair of this member's state, and its part in the repairs of its peers.
#[derive(Default)]
pub(super) struct RepairState {
    /// Set while the own state is damaged.
    own: Option<OwnRepair>,
    /// The last entry of the log that is committed without the `raft` crate knowing it.
    withheld: u64,
    /// The peers that need a snapshot, and when they last asked for it.
    requests: BTreeMap<MemberId, Instant>,
    /// The requests that were not served yet.
    new_requests: Vec<MemberId>,
    stranding: StrandedState,
}

struct OwnRepair {
    /// False if the member was opened without its state.
    knows_membership: bool,
    /// The time since which no snapshot has been arriving. It selects the peer to ask.
    waits_since: Instant,
    next_request: Instant,
    /// The number of election timeouts that have passed without a leader.
    timeouts: u32,
    /// A received snapshot that ends with an entry of the log.
    staged: Option<StagedState>,
    /// Whether the member may use the state again if no snapshot arrives.
    may_strand: bool,
    /// The committed entries that the state machine has not got.
    skipped: Vec<Entry>,
}

struct StagedState {
    /// The driver's id for it.
    id: u64,
    head: Snapshot,
    is_installing: bool,
}

impl RepairState {
    /// Begins the repair if a member is opened without its state. Also returns the hard state for
    /// the `raft` crate.
    pub(super) fn open(
        mut hard_state: HardState,
        found: &Recovered,
        now: Instant,
    ) -> (HardState, Self) {
        let mut repairs = Self::default();
        if !found.has_state {
            repairs.begin(false, now);
            repairs.withheld = std::mem::replace(&mut hard_state.commit, found.applied.index.get());
        }
        (hard_state, repairs)
    }

    /// Returns the hard state to be written. It has the true commit index, because a membership
    /// change is complete once a quorum has stored that.
    pub(super) fn with_commit(&self, mut hard_state: HardState) -> HardState {
        hard_state.commit = self.true_commit(hard_state.commit);
        hard_state
    }

    /// Returns the commit index, given the one that the `raft` crate knows.
    pub(super) fn true_commit(&self, known: u64) -> u64 {
        known.max(self.withheld)
    }

    fn begin(&mut self, knows_membership: bool, now: Instant) {
        self.own = Some(OwnRepair {
            knows_membership,
            waits_since: now,
            next_request: now,
            timeouts: 0,
            staged: None,
            may_strand: false,
            skipped: Vec::new(),
        });
        self.stranding.asking = None;
    }

    /// Holds back a committed entry while the state is damaged. Returns whether it does.
    pub(super) fn skip(&mut self, entry: &Entry) -> bool {
        self.own.as_mut().map(|repair| repair.skipped.push(entry.clone())).is_some()
    }

    /// Whether the own state is damaged.
    pub(super) fn is_damaged(&self) -> bool {
        self.own.is_some()
    }

    /// Whether `peer` has lately asked this member for a snapshot.
    pub(super) fn is_requested_by(&self, peer: MemberId) -> bool {
        self.requests.contains_key(&peer)
    }

    /// Returns when to ask for a snapshot again.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let of_stranded = self.stranding.asking.map(|(next, _)| next);
        self.own.as_ref().map(|repair| repair.next_request).or(of_stranded)
    }
}

/// The member with the damaged state.
impl<T, R> Core<T, R> {
    /// Begins the repair of the state. The state machine must have reported all that it has
    /// applied. It must ignore entries and [`SnapshotOrder::Open`](super::SnapshotOrder::Open)
    /// until it has installed a snapshot.
    pub fn repair_state(&mut self, now: Instant) {
        self.repairs.begin(true, now);
        self.give_up_snapshots(|_, _| false);
        self.snapshots.outgoing.forget_opening();
        self.proposals.take_all_back();
        self.reconfiguration.restart_transfers(now);
        if !self.leads() {
            self.stop_campaign();
        }
    }

    /// Returns whether the state waits for its repair.
    pub fn is_state_damaged(&self) -> bool {
        self.repairs.is_damaged()
    }

    fn stop_campaign(&mut self) {
        if self.raw.raft.state != StateRole::Follower {
            self.raw.raft.become_follower(self.raw.raft.term, raft::INVALID_ID);
            self.after_raft();
        }
    }

    /// Advances the logical clock. A member with a damaged state forgets a silent leader as usual,
    /// so that it votes, but it starts no election.
    pub(super) fn tick(&mut self) {
        let may_campaign = self.may_campaign();
        let raft = &mut self.raw.raft;
        let Some(repair) = self.repairs.own.as_mut().filter(|_| !may_campaign) else {
            self.tick_raft();
            return;
        };
        if raft.leader_id != raft::INVALID_ID {
            repair.timeouts = 0;
        }
        raft.election_elapsed += 1;
        if raft.election_elapsed >= raft.randomized_election_timeout() {
            repair.timeouts = repair.timeouts.saturating_add(1);
            raft.become_follower(raft.term, raft::INVALID_ID);
        }
    }

    /// Whether this member may start an election, or go on leading. With a damaged state that is
    /// the last resort: no other member has won, and none has a state that is new enough. The
    /// others then get this member's log, and one of them takes over.
    pub(super) fn may_campaign(&self) -> bool {
        let Some(repair) = &self.repairs.own else { return true };
        let is_needed = repair.timeouts >= TIMEOUTS_BEFORE_CAMPAIGN
            && self.leader().is_none()
            && repair.staged.is_none();
        let mut unapplied = self.raw.store().after(self.applied.index);
        if self.leads() {
            return true;
        }
        is_needed
            && repair.knows_membership
            && unapplied.all(|entry| entry.get_entry_type() == EntryType::EntryNormal)
    }

    /// Keeps the commit index where it was when the damage was found. So every later state of a
    /// peer can replace the own one, and no entry has to be applied twice.
    pub(super) fn withhold_commit(&mut self, message: &mut Message) {
        if !self.repairs.is_damaged() || self.leads() {
            return;
        }
        let log = &self.raw.raft.raft_log;
        let proven = match message.get_msg_type() {
            _ if message.term < self.raw.raft.term => 0,
            MessageType::MsgHeartbeat => message.commit,
            MessageType::MsgAppend
                if message.index >= log.committed
                    && log.match_term(message.index, message.log_term) =>
            {
                message.commit.min(message.index + message.get_entries().len() as u64)
            }
            _ => 0,
        };
        self.repairs.withheld = self.repairs.withheld.max(proven);
        message.commit = message.commit.min(log.committed);
    }

    /// Carries out the steps of the repair that are due.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M391))]
    pub(super) fn pump_repair(&mut self, now: Instant) {
        self.pump_stranding(now);
        let Some(repair) = &mut self.repairs.own else { return };
        let is_due = now >= repair.next_request;
        if is_due {
            repair.next_request = now + self.tuning.heartbeat_interval * HEARTBEATS_PER_REQUEST;
        }
        if let Some(staged) = &mut repair.staged {
            let position = position_of(&staged.head);
            // The `raft` crate counts only durable entries as applied.
            if !staged.is_installing && position.index.get() <= self.raw.raft.raft_log.persisted {
                staged.is_installing = true;
                let awaited = self.proposals.sent();
                self.outputs.install = Some(Install { id: staged.id, position, awaited });
            }
            return;
        }
        let sender = self.snapshots.incoming.sender();
        if sender.is_some() {
            repair.waits_since = now;
        }
        let waited = now - repair.waits_since;
        if self.leads() {
            self.hand_over_to(&self.membership_shown.clone(), now);
        }
        let turn =
            waited.as_nanos() / (self.tuning.election_timeout * TIMEOUTS_PER_PEER).as_nanos();
        if is_due
            && !self.appends.replacing()
            && !self.puts_off_snapshots(now)
            && let Some(peer) = sender.or_else(|| self.peer_to_ask(turn))
        {
            let index = self.raw.raft.raft_log.committed;
            self.send(peer, PeerBody::SnapshotRequest(SnapshotRequest { index }));
        }
    }

    /// Returns the leader for the first turn, and then the other peers.
    fn peer_to_ask(&self, turn: u128) -> Option<MemberId> {
        let mut peers: Vec<MemberId> = self.peers.addresses().into_keys().collect();
        peers.extend(self.membership_shown.members());
        peers.retain(|peer| *peer != self.member && !self.peers.is_older_than(*peer, SINCE));
        peers.sort_unstable_by_key(|peer| (Some(*peer) != self.leader(), *peer));
        peers.dedup();
        let slot = turn.checked_rem(peers.len() as u128)?;
        peers.get(usize::try_from(slot).ok()?).copied()
    }

    /// Decodes the header of a snapshot. Returns it, and the part that is not sent, if the snapshot
    /// can replace the damaged state and leave the log as it is.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M392))]
    pub(super) fn repairing_head(
        &self,
        from: MemberId,
        head: &Bytes,
        now: Instant,
    ) -> Option<(Message, Option<ViewPart>)> {
        if !self.repairs.is_damaged() || !self.is_peer(from) {
            return None;
        }
        let (PeerBody::Raft(wire), sender) = PeerMessage::from_bytes(head.clone()).ok()? else {
            return None;
        };
        let after = wire.snapshot.as_ref()?.after;
        let message = convert::from_wire(wire).ok()?;
        let is_refused = sender.and_then(|it| self.peers.refusal(from, it, self.is_needed(from)));
        let is_valid = is_refused.is_none()
            && (message.from, message.to) == (from.get(), self.member.get())
            && message.term <= self.horizon.at(self.raw.raft.term, now);
        let metadata = message.get_snapshot().get_metadata();
        let log = &self.raw.raft.raft_log;
        let is_in_log = metadata.term > 0 && log.match_term(metadata.index, metadata.term);
        let members = membership_of(metadata.get_conf_state()).members();
        let fits = is_in_log && metadata.index >= log.committed && members.contains(&self.member);
        (is_valid && fits).then_some((message, after))
    }

    /// Accepts a received snapshot with such a header.
    pub(super) fn stage_for_repair(&mut self, id: u64, mut message: Message) {
        // The snapshot may be committed in the sender's term, and contradict an earlier leader.
        if message.term > self.raw.raft.term {
            self.raw.raft.become_follower(message.term, raft::INVALID_ID);
            self.after_raft();
        }
        self.stop_campaign();
        let head = message.take_snapshot();
        self.snapshots.incoming.stage(id, position_of(&head));
        let repair = self.repairs.own.as_mut().expect("only a damaged state is repaired");
        repair.staged = Some(StagedState { id, head, is_installing: false });
    }

    /// Ends the repair, if there is one, after a snapshot was installed. Returns whether that has
    /// left the log as it was.
    pub(super) fn end_repair(&mut self, position: LogPosition) -> bool {
        self.repairs.stranding = StrandedState::default();
        let Some(staged) = self.repairs.own.take().and_then(|repair| repair.staged) else {
            return false;
        };
        self.snapshots.incoming.take_staged(position);
        self.reconfiguration.clear();
        self.adopt_head(staged.head);
        self.raw.advance_apply_to(position.index.get());
        self.raw.mut_store().advance(position.index, position.index);
        let proven = surely_committed(self.raw.store().after(position.index));
        self.raw.raft.raft_log.commit_to(proven.max(self.repairs.withheld));
        self.show_membership();
        true
    }

    /// Gives the `raft` crate the membership and the commit index of a snapshot. It takes them only
    /// in exchange for its log, so the log is put back.
    fn adopt_head(&mut self, head: Snapshot) {
        let raft = &mut self.raw.raft;
        let log = &mut raft.raft_log;
        let persisted = log.persisted;
        let offset = log.unstable.offset;
        let entries_size = log.unstable.entries_size;
        let entries = std::mem::take(&mut log.unstable.entries);
        raft.pending_request_snapshot = head.get_metadata().index;
        assert!(raft.restore(head), "the raft crate refuses a snapshot that was checked");
        let log = &mut raft.raft_log;
        log.persisted = persisted;
        log.unstable.offset = offset;
        log.unstable.entries_size = entries_size;
        log.unstable.entries = entries;
        log.unstable.snapshot = None;
    }
}

/// The peers of a member with a damaged state.
impl<T, R> Core<T, R> {
    pub(super) fn on_snapshot_request(
        &mut self,
        from: MemberId,
        request: SnapshotRequest,
        now: Instant,
    ) {
        self.repairs.requests.insert(from, now);
        let is_new_enough = self.applied.index.get() >= request.index.max(1);
        if is_new_enough && !self.repairs.new_requests.contains(&from) {
            self.repairs.new_requests.push(from);
        }
    }

    /// Returns the peers for which a snapshot must be opened or resumed: those that are behind the
    /// log, and those that have asked.
    pub(super) fn snapshot_receivers(
        &mut self,
        behind: &[MemberId],
        now: Instant,
    ) -> Vec<MemberId> {
        let lifetime = self.tuning.election_timeout * TIMEOUTS_PER_PEER;
        self.repairs.requests.retain(|_, asked| now - *asked <= lifetime);
        let mut peers = std::mem::take(&mut self.repairs.new_requests);
        if self.repairs.is_damaged() || self.appends.replacing() {
            return Vec::new();
        }
        peers.retain(|peer| !behind.contains(peer) && self.repairs.stranding.asking.is_none());
        peers.extend(behind);
        peers
    }

    /// Sends a snapshot that a peer has asked for. The `raft` crate does not learn of it, and goes
    /// on sending entries.
    pub(super) fn send_requested_snapshot(&mut self, to: MemberId, head: Snapshot) {
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgSnapshot);
        message.from = self.member.get();
        message.to = to.get();
        message.term = self.raw.raft.term;
        message.set_snapshot(head);
        let mut message = convert::to_wire(message);
        message.snapshot.iter_mut().for_each(|snapshot| snapshot.is_requested = true);
        self.send_snapshot(to, message);
    }
}

fn position_of(head: &Snapshot) -> LogPosition {
    let metadata = head.get_metadata();
    LogPosition::new(Term::new(metadata.term), LogIndex::new(metadata.index))
}

/// The command version of the first release that sends snapshots on request.
const SINCE: u32 = 6;

/// A request is repeated until the snapshot has arrived, which keeps the snapshot open.
const HEARTBEATS_PER_REQUEST: u32 = 2;

/// How many election timeouts a peer has to begin its stream, and keeps a request in mind.
const TIMEOUTS_PER_PEER: u32 = 3;

/// Members with an intact state have had several attempts to be elected by then.
const TIMEOUTS_BEFORE_CAMPAIGN: u32 = 4;
