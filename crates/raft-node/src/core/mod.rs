//! Consensus without I/O: a state machine around the `raft` crate.
//!
//! Pass inputs to `Core::handle`, as many as you like, then carry out what `Core::poll`
//! returns, field by field. `Outputs::deadline` says when to poll again if there is no input
//! before; an early poll is harmless. The core uses no thread, socket, file, clock or random
//! number: the same inputs at the same times give the same outputs.
//!
//! The core makes every decision about the protocol: timeouts and retries, batching, the read
//! queue, and when to flush, to purge the log and to send a snapshot.

mod config;
mod elections;
mod health;
mod history;
mod log;
mod membership;
mod messages;
#[cfg(feature = "mutants")]
mod mutations;
mod opening;
mod order;
mod outputs;
mod proposals;
mod reads;
mod ready;
mod repair;
mod requests;
mod snapshots;
mod ticks;

use std::sync::Arc;

use quorate_storage::{HardState, LogState};
pub use quorate_types::errors::CoreError;
use quorate_types::{ByteSize, Instant, LogIndex, LogPosition, MemberId, SplitMix64, Term};
use raft::{RawNode, StateRole};

pub use self::config::{CoreConfig, Tuning};
pub use self::elections::role_change::{RoleCause, RoleChange};
pub use self::health::observations::Observations;
pub use self::health::report::{HealthReport, MemberReport};
pub use self::health::resources::DiskRoom;
pub use self::health::resources::MemberResources;
use self::log::probes::ProbeTable;
pub use self::membership::copies::OwnAddress;
pub use self::membership::rivals::RivalClaim;
pub use self::outputs::{
    Append, Fetch, Input, Install, OfferReply, Outbound, OutboundContact, Outputs, ProposeError,
    SnapshotEnd, SnapshotOrder,
};
pub use self::outputs::{Counters, Probe, Role};
pub use self::proposals::IsUrgent;

use self::elections::ElectionState;
use self::elections::horizon::TermHorizon;
use self::elections::role_change::{RoleHints, RoleState};
use self::elections::transfers::TransferState;
use self::health::observations::PeerClocks;
use self::health::resources::Resources;
use self::health::round_trips::RoundTrips;
use self::history::LogHistory;
use self::log::appends::AppendQueue;
use self::log::fetches::FetchTable;
use self::log::flushes::FlushSchedule;
use self::log::retention::Retention;
pub(crate) use self::log::tail::Tail;
use self::membership::bootstrap::Bootstrap;
use self::membership::contact_requests::ContactState;
use self::membership::copies::CopyDetector;
use self::membership::known_change::KnownChange;
use self::membership::lost_majority::RefusedLeader;
use self::membership::peers::Peers;
use self::membership::quorum_check::QuorumCheck;
use self::membership::reconfiguration::Reconfiguration;
use self::membership::rivals::Rivals;
use self::opening::{first_hard_state, first_number, raft_config};
use self::proposals::Proposals;
use self::proposals::batching::BatchTimer;
use self::proposals::early_responses::EarlyResponses;
use self::proposals::forwarded::ForwardedSet;
use self::proposals::pace::ProposalPacer;
use self::reads::ReadQueue;
use self::reads::lease::LeaderLease;
use self::repair::RepairState;
use self::snapshots::SnapshotTransfers;
use crate::membership::{Membership, conf_state_of, membership_of};
use crate::wire::PeerBody;

/// The data found on disk when a member is opened, as returned by [`crate::recover`].
pub struct Recovered {
    /// The state of the log store.
    pub log: LogState,
    /// The newest log entries, including all that are not applied.
    pub(crate) tail: Tail,
    /// The last entry that the durable state contains.
    pub applied: LogPosition,
    /// The membership at that position; `None` if none was applied.
    pub membership: Option<Membership>,
    /// False if the state is lost. `applied` is then the start of the log.
    pub(crate) has_state: bool,
}

/// The consensus core of one member. `T` is the driver's ticket for a caller, `R` a response of the
/// state machine.
pub struct Core<T, R> {
    member: MemberId,
    tuning: Tuning,
    raw: RawNode<Tail>,
    random: SplitMix64,
    /// The time of the next tick of Raft's logical clock.
    next_tick: Instant,
    horizon: TermHorizon,
    proposals: Proposals<T>,
    bootstrap: Bootstrap,
    forwarded: ForwardedSet,
    early: EarlyResponses<R>,
    pace: ProposalPacer,
    batching: BatchTimer,
    /// The member that issued the last proposed command, urgent ones aside.
    last_turn: MemberId,
    /// When forwarded commands without a response are sent again.
    next_resend: Instant,
    reads: ReadQueue<T>,
    promises: LeaderLease,
    election: ElectionState,
    transfers: TransferState,
    probes: ProbeTable,
    appends: AppendQueue,
    /// The hard state most recently handed to the log.
    noted: HardState,
    snapshots: SnapshotTransfers,
    repairs: RepairState,
    retention: Retention,
    /// The last entry applied.
    applied: LogPosition,
    flushes: FlushSchedule,
    fetches: FetchTable,
    /// The followers that were recently sent a message beyond their limit, and when.
    sent_beyond_limit: Vec<(u64, Instant)>,
    /// Term, role and leader at the last call of [`Self::notice_leadership`].
    standing: RoleState,
    hints: RoleHints,
    round_trips: RoundTrips,
    resources: Resources,
    peers: Peers,
    refused_leader: Option<RefusedLeader>,
    history: LogHistory,
    contacting: ContactState,
    copies: CopyDetector,
    rivals: Rivals,
    clocks: PeerClocks,
    reconfiguration: Reconfiguration,
    quorum_check: QuorumCheck,
    known_change: KnownChange,
    /// The current membership, shared with status and metrics.
    membership_shown: Arc<Membership>,
    /// The latest health report, made by the leader.
    health_report: Option<Arc<HealthReport>>,
    /// When this member makes the next health report, if it leads.
    next_health_report: Instant,
    /// When this member next asks its peers whether it is still a member, if it hears from no
    /// leader.
    next_question: Instant,
    counters: Counters,
    outputs: Outputs<T, R>,
}

impl<T, R> Core<T, R> {
    /// Opens a core from the data found on disk.
    ///
    /// # Errors
    ///
    /// [`CoreError`] if the parts of that data contradict each other.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M60, M17b))]
    pub fn open(config: CoreConfig, found: Recovered, now: Instant) -> Result<Self, CoreError> {
        let sender = config.sender();
        let CoreConfig { member, incarnation, initial_membership, .. } = config;
        let CoreConfig { cluster, contacts, via, target, seed, tuning, .. } = config;
        let (hard_state, repairs) = RepairState::open(first_hard_state(&found)?, &found, now);
        let membership = found.membership.unwrap_or(initial_membership);
        let term = hard_state.term;
        let mut tail = found.tail;
        tail.start_from(hard_state, conf_state_of(&membership));
        let logger = config.logger.unwrap_or_else(|| slog::Logger::root(slog::Discard, slog::o!()));
        let raw = RawNode::new(&raft_config(member, &tuning, found.applied), tail, &logger)
            .map_err(|e| CoreError::Raft { detail: e.to_string() })?;
        let alone = found.has_state && membership.members() == [member];
        let lived_before = found.log.hard_state.term > Term::new(0);
        let is_new = !lived_before && found.applied == LogPosition::default();
        let first = first_number(seed);
        let mut core = Self {
            member,
            random: SplitMix64::new(seed),
            next_tick: now + tuning.tick(),
            horizon: TermHorizon::new(term, now),
            raw,
            proposals: Proposals::new(member, incarnation, first),
            bootstrap: Bootstrap::default(),
            forwarded: ForwardedSet::default(),
            early: EarlyResponses::new(),
            pace: ProposalPacer::new(&tuning),
            batching: BatchTimer::default(),
            last_turn: member,
            next_resend: now,
            reads: ReadQueue::new(first),
            promises: LeaderLease::new(lived_before && !alone, now, &tuning),
            election: ElectionState::default(),
            transfers: TransferState::default(),
            probes: ProbeTable::default(),
            appends: AppendQueue::new(term),
            noted: found.log.hard_state,
            snapshots: SnapshotTransfers::new(first),
            repairs,
            retention: Retention::default(),
            applied: found.applied,
            flushes: FlushSchedule::new(found.applied.index),
            fetches: FetchTable::default(),
            sent_beyond_limit: Vec::new(),
            standing: RoleState::NONE,
            hints: RoleHints::default(),
            round_trips: RoundTrips::default(),
            resources: Resources::default(),
            peers: Peers::new(member, sender, target, contacts, is_new),
            refused_leader: None,
            history: LogHistory::new(found.applied, seed),
            contacting: ContactState::new(cluster, via, is_new, now, &tuning),
            copies: CopyDetector::default(),
            rivals: Rivals::new(is_new && membership.has_voter(member), now),
            clocks: PeerClocks::default(),
            reconfiguration: Reconfiguration::new(now),
            quorum_check: QuorumCheck::default(),
            known_change: KnownChange::default(),
            membership_shown: Arc::new(membership),
            health_report: None,
            next_health_report: now,
            next_question: now + tuning.election_timeout * 2,
            counters: Counters::default(),
            outputs: Outputs::default(),
            tuning,
        };
        core.begin(alone)?;
        Ok(core)
    }

    fn begin(&mut self, is_alone: bool) -> Result<(), CoreError> {
        self.show_membership();
        self.extend_lineage();
        self.draw_election_timeout();
        if is_alone {
            // No other member can be leader, so there is no election timeout to wait for.
            self.raw.campaign().map_err(|e| CoreError::Raft { detail: e.to_string() })?;
            self.after_raft();
        }
        Ok(())
    }

    /// Handles one input. Call [`Self::poll`] afterwards, at the latest when there are no more
    /// inputs.
    ///
    /// # Errors
    ///
    /// [`CoreError::LogLost`], [`CoreError::DataLost`], [`CoreError::HistoryContradicted`],
    /// [`CoreError::HistoryLost`] and others; the member must stop.
    ///
    /// # Panics
    ///
    /// On a broken invariant of this crate or of `raft`; the member must stop.
    pub fn handle(&mut self, input: Input<T, R>, now: Instant) -> Result<(), CoreError> {
        self.advance_clock(now);
        let committed = LogIndex::new(self.raw.raft.raft_log.committed);
        self.raw.mut_store().advance(self.applied.index, committed);
        match input {
            Input::Message { from, message } => self.on_message(from, message, now)?,
            Input::Propose { ticket, payload, deadline } => {
                let added = self.proposals.add(ticket, payload, deadline, &self.tuning);
                if let Err((ticket, error)) = added {
                    self.outputs.responses.push((ticket, Err(error)));
                }
            }
            Input::Read { ticket, deadline, by_clock } => {
                self.reads.add(ticket, deadline, by_clock);
            }
            Input::Appended { number } => self.on_appended(number, now),
            Input::Applied { position, responses, target } => {
                self.learn_members(target)?;
                self.on_applied(position, responses, now)?;
            }
            Input::Flushed { position } => self.on_flushed(position, now),
            Input::FlushSize { size } => self.flushes.set_flush_size(size),
            Input::Fetched { id, entries } => self.on_fetched(id, &entries),
            Input::SnapshotOpened { to, position, membership } => {
                self.on_snapshot_opened(to, position, &membership, now)?;
            }
            Input::SnapshotSent { to, end } => self.on_snapshot_sent(to, end, now),
            Input::SnapshotOffered { id, from, head } => {
                let reply = self.decide_offer(from, head, now)?;
                self.outputs.offers.push((id, reply));
            }
            Input::SnapshotBroken { id, from, part } => {
                self.on_snapshot_broken(id, from, part, now);
            }
            Input::SnapshotStaged { id, from, head, position } => {
                self.on_snapshot_staged(id, from, head, position, now)?;
            }
            Input::Installed { position, target, applied } => {
                self.learn_members(target)?;
                self.on_installed(position);
                self.end_applied_elsewhere(applied);
            }
            Input::ContactResponse { to, response } => {
                self.on_contact_response(to, response, now)?
            }
            Input::Unreachable { peer } => self.raw.report_unreachable(peer.get()),
            Input::TransferLeader { to } => self.on_transfer_leader(to),
        }
        self.after_raft();
        Ok(())
    }

    /// Returns the actions to carry out now.
    ///
    /// # Errors
    ///
    /// [`CoreError`]; the member must stop.
    ///
    /// # Panics
    ///
    /// On a broken invariant of this crate or of `raft`; the member must stop.
    pub fn poll(&mut self, now: Instant) -> Result<Outputs<T, R>, CoreError> {
        if let Some(verdict) =
            self.rivals.verdict.take().or_else(|| self.overdue_contradiction(now))
        {
            return Err(verdict);
        }
        self.advance_clock(now);
        self.expire(now);
        self.notice_leadership();
        self.measure_lags(now);
        self.yield_if_stalled(now);
        self.pump_reads(now);
        self.begin_era();
        self.pump_proposals(now);
        self.pump_repair(now);
        self.pump_membership(now);
        self.spread_change(now);
        self.process_readies(now);
        // A read round that has just ended lets the reads that arrived meanwhile start theirs. The
        // next call may be as late as the next heartbeat.
        self.pump_reads(now);
        self.process_readies(now);
        self.notice_leadership();
        self.measure_lags(now);
        self.limit_in_flight();
        self.serve_demand(now);
        self.order_flush(now);
        self.pump_early_responses(now);
        if !self.repairs.is_damaged() {
            self.outputs.readable.extend(self.reads.take_ready(self.applied.index));
        }
        self.raw.mut_store().shrink(self.tuning.log_cache_size.bytes());
        self.report_health(now);
        self.ask_if_forgotten(now);
        self.contact_peers(now);
        self.forget_conflicts(now);
        self.serve_peers(now);
        self.outputs.deadline = Some(self.next_deadline(now));
        self.check_order();
        Ok(std::mem::take(&mut self.outputs))
    }

    /// Returns the current status of this member's consensus.
    pub fn probe(&self) -> Probe {
        self.probe_with(self.membership_shown.members())
    }

    /// Updates an earlier probe. Cheap while the membership is unchanged.
    pub fn refresh(&self, probe: &mut Probe) {
        let known = std::mem::take(&mut probe.members);
        let is_same = Arc::ptr_eq(&probe.membership, &self.membership_shown);
        *probe = self.probe_with(if is_same { known } else { self.membership_shown.members() });
    }

    fn probe_with(&self, members: Vec<MemberId>) -> Probe {
        let raft = &self.raw.raft;
        Probe {
            term: Term::new(raft.term),
            role: self.standing_now().role(),
            leader: MemberId::from_u64(raft.leader_id),
            vote: MemberId::from_u64(raft.vote),
            commit: LogIndex::new(raft.raft_log.committed),
            applied: self.applied,
            log_start: self.raw.store().start(),
            log_last: LogIndex::new(raft.raft_log.last_index()),
            log_size: ByteSize::new(self.raw.store().kept().size()),
            members,
            membership: self.membership_shown.clone(),
            health_report: self.health_report.clone(),
            commands_pending: self.proposals.pending_count(),
            writing_since: self.appends.oldest(),
            counters: self.counters,
        }
    }

    /// Returns whether followers miss a heartbeat if a poll comes so late.
    pub(crate) fn misses_heartbeat(&self, delay: std::time::Duration) -> bool {
        delay > self.tuning.heartbeat_interval && self.leads() && !self.decides_alone()
    }

    /// Returns the events counted since the core was opened.
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Returns the latest term seen.
    pub fn term(&self) -> Term {
        Term::new(self.raw.raft.term)
    }

    fn membership(&self) -> Membership {
        membership_of(&self.raw.raft.prs().conf().to_conf_state())
    }

    /// Updates the shared membership. Must be called whenever the membership may have changed.
    fn show_membership(&mut self) {
        self.membership_shown = Arc::new(self.membership());
        self.reconfiguration.decides_alone =
            self.membership_shown.has_majority(|member| member == self.member);
        self.reconfiguration.is_settled = false;
    }

    /// Whether this member leads in [`Self::term`].
    pub fn leads(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    fn leader(&self) -> Option<MemberId> {
        MemberId::from_u64(self.raw.raft.leader_id)
    }

    fn send(&mut self, to: MemberId, message: PeerBody) {
        let message = message.into_bytes(self.peers.sender());
        self.outputs.messages.push(Outbound { to, message });
    }

    /// Whether entries are committed as soon as this member has made them durable.
    pub(crate) fn decides_alone(&self) -> bool {
        self.reconfiguration.decides_alone
    }

    /// Whether an election would be won at once, with entries that are not durable. The `raft`
    /// crate asserts that this never happens: other votes are requested only after the log is
    /// written.
    fn would_lead_too_early(&self) -> bool {
        let log = &self.raw.raft.raft_log;
        self.decides_alone() && !self.leads() && log.persisted < log.last_index()
    }

    /// Must follow every call that may change the `raft` crate's state.
    fn after_raft(&mut self) {
        if self.raw.raft.randomized_election_timeout() >= 2 * self.tuning.election_ticks() {
            self.draw_election_timeout();
        }
        self.extend_lineage();
        self.election.note_state(self.raw.raft.state, self.raw.raft.term);
        self.repair_progress();
    }

    /// Restores the order of a peer's indexes. The `raft` crate 0.7.0 may set a peer's next index
    /// to or below its matched index when a rejection arrives late. That costs needless messages,
    /// and later code in the crate relies on the order.
    fn repair_progress(&mut self) {
        if !self.leads() {
            return;
        }
        for (_, progress) in self.raw.raft.mut_prs().iter_mut() {
            if progress.next_idx <= progress.matched {
                progress.next_idx = progress.matched + 1;
                self.counters.progress_repaired += 1;
            }
        }
    }

    fn standing_now(&self) -> RoleState {
        let raft = &self.raw.raft;
        RoleState { term: raft.term, state: raft.state, leader: raft.leader_id }
    }

    /// Reacts to a new term, role or leader since the last call.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M72))]
    fn notice_leadership(&mut self) {
        let now = self.standing_now();
        if now == self.standing {
            return;
        }
        let before = std::mem::replace(&mut self.standing, now);
        self.end_transfers();
        let change = now.change_since(before, std::mem::take(&mut self.hints));
        let is_elected = change.is_some_and(|change| change.cause == RoleCause::Elected);
        self.counters.elections_won += u64::from(is_elected);
        self.outputs.role_changes.extend(change);
        self.round_trips.clear();
        self.resources.forget_reports();
        self.known_change.forget_entry();
        self.quorum_check = QuorumCheck::default();
        self.reads.restart();
        self.proposals.take_all_back();
        self.pace.clear();
        if !self.leads() {
            self.forwarded.clear();
            self.retention.release_all();
            self.give_up_snapshots(RepairState::is_requested_by);
            self.fetches.clear();
            self.raw.mut_store().forget_fetched();
        }
        self.look_for_commands();
    }
}
