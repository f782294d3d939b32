//! Background maintenance of members.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate::simulation::{
    GivenAddresses, HistoryMaintenance, Maintenance, MaintenanceConfig, MemberFacts,
};
use quorate_kv_api::{AlarmAction, AlarmRequest, Command, LeaseTimeToLiveResponse, Limits};
use quorate_mvcc::Store;
use quorate_raft_node::StateMachine;
use quorate_raft_node::driver::Leadership;
use quorate_types::{Instant, LogIndex};

use super::World;
use super::room::MemberRoom;
use crate::member::Ticket;
use crate::member::machine::SimMachine;
use crate::oracle::duties::{Duties, DutyStep};
use crate::oracle::history::Call;
use crate::oracle::lease_times::TickTimes;
use crate::oracle::maintenance::{LogTimes, ProposalRules, Proposer};
use crate::oracle::state_hash;
use crate::rng::{Purpose, Stream};
use crate::violation::Violation;
use crate::world::queue::Event;

/// The background maintenance of one incarnation of a member.
pub(crate) struct MaintenanceThread {
    keeper: Maintenance,
    pub(super) history: Option<HistoryMaintenance>,
    pub(super) room: Option<MemberRoom>,
    given: Arc<GivenAddresses>,
    /// The true time of each look at the leases, by the time of the member's clock.
    true_times: BTreeMap<Instant, Instant>,
    pub(super) looks: TickTimes,
    duties: Duties,
}

impl MaintenanceThread {
    /// Returns [`Proposer::since`] for a command.
    fn restart_of(&self, command: &Command) -> (Instant, LogIndex) {
        let Command::LeaseExpire(expire) = command else {
            return Default::default();
        };
        let restart = self.looks.restart(expire.renewed_at);
        restart.map_or_else(Default::default, |(at, applied)| (self.true_times[&at], applied))
    }
}

/// Times of the log's entries, and work of the recovery that depends on them.
#[derive(Debug, Default)]
pub(super) struct LeaseTimes {
    pub(super) progress: LogTimes,
    /// Calls of the recovery that clear alarms.
    clearing: Vec<Ticket>,
    /// Counts the steps of the maintenance; selects the noise.
    steps: BTreeMap<usize, u64>,
}

impl World<'_> {
    /// Returns the configuration of the maintenance for a new incarnation of a member.
    pub(super) fn housekeeping(&self, slot: usize) -> MaintenanceConfig {
        let mut plan = self.plan.housekeeping.clone();
        if self.players.is_some() {
            (plan.retention, plan.revisions_kept) = (Duration::ZERO, 0);
        }
        if self.kept_history().is_some() {
            // Actors may write more than steps of single records collect in the time of a recovery.
            plan.gc_records_max = plan.gc_records_max.max(20);
        }
        plan.config(self.members[slot].id, self.plan.limits.election_timeout)
    }

    /// Creates the maintenance for a new incarnation of a member.
    pub(super) fn maintenance(
        &self,
        store: &Store,
        config: MaintenanceConfig,
        facts: MemberFacts,
        given: Arc<GivenAddresses>,
    ) -> MaintenanceThread {
        let keeper = Maintenance::new(store, config).keeping_members(facts);
        let keeper = keeper.with_given_addresses(given.clone());
        let keeper = keeper.replacing_dead_members(self.replace_dead_members());
        let history =
            self.kept_history().map(|it| HistoryMaintenance::new(store.reader(), Some(it)));
        let history = history.map(|history| history.within(self.quota()));
        let duties = Duties::new(config);
        let room = self.member_room();
        let true_times = BTreeMap::new();
        MaintenanceThread {
            keeper,
            history,
            room,
            given,
            true_times,
            looks: TickTimes::default(),
            duties,
        }
    }

    /// Begins the maintenance of a member.
    pub(super) fn begin_chores(&mut self, slot: usize) {
        self.next_chores(slot, self.now);
    }

    /// Schedules the next step at a time or a little later, as with real threads.
    fn next_chores(&mut self, slot: usize, at: Instant) {
        let counter = self.lease_times.steps.entry(slot).or_default();
        *counter += 1;
        let mut noise = Stream::new(self.plan.seed, Purpose::Chores, slot as u64, *counter);
        let late = match noise.below(8) {
            0 => noise.duration(STEP_MIN, LATE_MAX),
            _ => noise.duration(STEP_MIN, STEP_MIN * 4),
        };
        let member = &self.members[slot];
        let event = Event::Chores { member: slot, incarnation: member.incarnation };
        self.queue.push(at.max(self.now) + member.slowed(late), event);
    }

    /// Runs the maintenance of a member that is due.
    pub(super) fn chores(&mut self, slot: usize) -> Result<(), Violation> {
        if self.awaits_repair(slot) {
            self.next_chores(slot, self.now + LATE_MAX);
            return Ok(());
        }
        let member = &mut self.members[slot];
        let local = member.local_time(self.now);
        let Some(running) = &mut member.running else { return Ok(()) };
        let leadership = Leadership { term: running.core.term(), leads: running.core.leads() };
        let revision = running.machine.kv.store().reader().revision();
        let applied = running.machine.kv.applied().index;
        let report = running.core.probe().health_report;
        let chores = &mut running.chores;
        let left = match chores.keeper.advance(local, leadership, report.as_deref()) {
            Ok(left) => left,
            Err(error) => return self.storage_failed(slot, &error.to_string()),
        };
        if chores.given.take_published().is_some() {
            member.enrollment.moved_to = None;
            self.counts.moves_published += 1;
        }
        if left.has_looked_at_leases {
            chores.looks.add(local, leadership.term, applied);
            chores.true_times.entry(local).or_insert(self.now);
        }
        chores.duties.check(&DutyStep {
            now: local,
            leads: leadership.leads,
            reader: &running.machine.kv.store().reader(),
            looks: &chores.looks,
            model: self.applied.model(),
            proposed: &left.commands,
        })?;
        let restarts: Vec<_> = left.commands.iter().map(|it| chores.restart_of(it)).collect();
        let next = member.true_time(left.next);
        self.note_compaction(slot);
        self.next_chores(slot, next);
        let member = slot as u64 + 1;
        for (command, since) in left.commands.into_iter().zip(restarts) {
            let proposer = Proposer { member, leads: leadership.leads, revision, since };
            let rules = ProposalRules {
                plan: self.plan,
                model: self.applied.model(),
                progress: &self.lease_times.progress,
                now: self.now,
            };
            rules.check(&proposer, &command)?;
            self.check_replacement(&command, report.as_deref())?;
            let call = Call::write(command);
            self.call(slot, call, Limits::default(), CHORE_TIMEOUT)?;
        }
        self.keep_history(slot)?;
        self.attend_to_room(slot)
    }

    /// Records how far a member has compacted and collected garbage.
    pub(super) fn note_compaction(&mut self, slot: usize) {
        let Some(running) = &self.members[slot].running else { return };
        let store = running.machine.kv.store();
        let look = || (store.reader().compact_revision(), store.garbage_collector().collected());
        self.recorder.compaction(self.now, slot, look);
    }

    /// Records entries that were applied for the first time by any member.
    pub(super) fn note_applied(&mut self) {
        self.note_members();
        let index = self.applied.last();
        let model = self.applied.model();
        self.lease_times.progress.note(self.now, index, model.revision());
        if let Some(players) = &self.players {
            players.cast.notebook().note_expired(self.now, model.expired());
        }
        self.note_lost_locks();
    }

    /// Checks the remaining time of a lease, which a member measures by its own clock.
    pub(super) fn check_time_left(
        &self,
        slot: usize,
        found: &LeaseTimeToLiveResponse,
    ) -> Result<(), Violation> {
        let member = &self.members[slot];
        let Some(running) = &member.running else { return Ok(()) };
        let applied = running.machine.kv.applied().index.get();
        let renewal = self.applied.model().last_renewal(found.id, applied);
        let Some(renewal) = renewal.filter(|_| found.ttl >= 0) else { return Ok(()) };
        let now = member.local_time(self.now);
        let looks = &running.chores.looks;
        let fits = looks.may_be_left(now, renewal, self.plan.limits.election_timeout, found.ttl);
        Violation::unless(fits, "lease-time", || {
            format!("member {} at {now:?} returns {found:?} after {renewal:?}: {looks:?}", slot + 1)
        })
    }

    // The recovery.

    /// Clears the alarms that faults have raised: under them the cluster cannot show that it has
    /// recovered.
    pub(super) fn clear_alarms(&mut self, who: &[usize]) -> Result<(), Violation> {
        if self.players.is_some() {
            return Ok(());
        }
        let Self { lease_times, history, .. } = self;
        lease_times.clearing.retain(|ticket| history[*ticket].ended.is_none());
        if !lease_times.clearing.is_empty() {
            return Ok(());
        }
        let raised = self.applied.model().alarms().to_vec();
        for (alarm, slot) in raised.into_iter().zip(who.iter().cycle()) {
            let request = AlarmRequest {
                action: AlarmAction::Deactivate.into(),
                member_id: alarm.member_id,
                alarm: alarm.alarm,
            };
            let call = Call::Write(Command::from(request).to_payload());
            let ticket = self.call(*slot, call, Limits::default(), CHORE_TIMEOUT)?;
            self.lease_times.clearing.push(ticket);
        }
        Ok(())
    }

    /// Returns maintenance work that is left after everything is healed; `None` if all is done:
    /// alarms are cleared, leases without renewals have expired, garbage collection is complete.
    pub(super) fn chores_left(&self) -> Option<String> {
        if let Some(slot) = self.present().into_iter().find(|slot| self.is_damaged(*slot)) {
            return Some(format!("member {} has not repaired its state", slot + 1));
        }
        if let Some(slot) = self.full_member() {
            return Some(format!("member {} has no room for writes", slot + 1));
        }
        let model = self.applied.model();
        if self.players.is_none() {
            if !model.alarms().is_empty() {
                return Some(format!("alarms {:?} are raised", model.alarms()));
            }
            let short = model.lease_times().filter(|ttl| *ttl <= TTL_AWAITED).count();
            if short > 0 {
                return Some(format!("{short} leases or nodes have not expired"));
            }
        }
        let store = |member: &crate::member::SimMember| {
            let running = member.running.as_ref().filter(|it| !it.machine.awaits_repair())?;
            let store = running.machine.kv.store();
            Some((store.garbage_collector().collected(), store.reader().compact_revision()))
        };
        let behind =
            self.members.iter().filter_map(store).find(|(collected, target)| collected < target);
        behind.map(|(collected, target)| {
            format!("garbage collection is at {collected}, not at {target}")
        })
    }

    /// Checks at the end that members store the same rows, byte for byte, and exactly the history
    /// that the model retains after the last compaction; `known` has the hashes by log index.
    pub(super) fn check_rows(
        &self,
        slot: usize,
        machine: &SimMachine,
        known: &mut BTreeMap<u64, u64>,
    ) -> Result<(), Violation> {
        let store = machine.kv.store();
        if store.garbage_collector().collected() < store.reader().compact_revision() {
            return Ok(());
        }
        let failed = |error: quorate_storage::StorageError| {
            Violation::new("state-readable", format!("member {}: {error}", slot + 1))
        };
        let index = machine.kv.applied().index.get();
        let hash = state_hash::full_hash(&**store.engine()).map_err(failed)?;
        let same = *known.entry(index).or_insert(hash) == hash;
        Violation::unless(same, "state-agreement", || {
            format!("member {} ends with different rows than others at index {index}", slot + 1)
        })?;
        let changes = state_hash::changes(&**store.engine()).map_err(failed)?;
        let expected = self.applied.model().left_by_gc();
        Violation::unless(index != self.applied.last() || changes == expected, "swept", || {
            let compacted = self.applied.model().compact_revision();
            format!(
                "member {}, compacted at {compacted}, keeps the changes {changes:?} instead of \
                 {expected:?}",
                slot + 1
            )
        })
    }
}

/// Time must pass between two steps of the maintenance.
const STEP_MIN: Duration = Duration::from_micros(50);

/// Largest delay of a maintenance step on a member that is not slow.
const LATE_MAX: Duration = Duration::from_millis(200);

/// As in a real member: a proposal that is not applied by then is abandoned.
pub(super) const CHORE_TIMEOUT: Duration = Duration::from_secs(3);

/// The recovery waits for the expiry of leases with at most this time to live, in seconds.
const TTL_AWAITED: i64 = 5;
