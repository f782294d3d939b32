//! Incarnations of members: they are opened, closed, crash, or are stopped by disk errors.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use quorate_kv_api::COMMANDS_VERSION;
use quorate_raft_node::core::{Core, CoreConfig, OwnAddress};
use quorate_raft_node::{Membership, RateLimit, StateMachine, begin};
use quorate_storage::{LogBatch, LogStore};
use quorate_types::{ClusterId, Instant, MemberId};

use super::World;
use super::faults::{failed_operation, kind_of_failure};
use crate::counts::FaultKind;
use crate::member::machine::SimMachine;
use crate::member::{SimProcess, SimRepair};
use crate::oracle::consensus::LastSeen;
use crate::oracle::flush::FlushOracle;
use crate::oracle::invariants::{check_log_kept, check_vote_kept};
use crate::oracle::log_terms::LogTerms;
use crate::oracle::logged::LeaderLog;
use crate::plan::Step;
use crate::rng::{Purpose, Stream, rng};
use crate::sabotage::Sabotage;
use crate::violation::Violation;
use crate::world::queue::Event;

impl World<'_> {
    /// Opens a member with the content of its disk.
    pub(super) fn start(&mut self, slot: usize) -> Result<(), Violation> {
        self.counts.starts += 1;
        if std::mem::take(&mut self.members[slot].is_discarded) {
            self.holdings[slot].durable_applied = 0;
        }
        let incarnation = self.members[slot].log.state().incarnation;
        match self.open(slot) {
            Ok(running) => {
                self.check_incarnation(slot, incarnation)?;
                let applied = running.machine.kv.applied().index.get();
                self.check_opened(slot, &running)?;
                let mirror = self.read_log(slot)?;
                let id = slot as u64 + 1;
                let commit = self.consensus.commit();
                let holdings = &mut self.holdings[slot];
                let before = &holdings.durable;
                let probe = running.core.probe();
                check_vote_kept(id, before.hard_state, mirror.hard_state, &probe)?;
                let term = |index| self.consensus.committed_term(index);
                check_log_kept(id, commit, term, before, &mirror)?;
                holdings.issued = mirror.clone();
                holdings.durable = mirror;
                holdings.durable_applied = applied;
                let term = holdings.durable.hard_state.term.get();
                let member = &mut self.members[slot];
                member.last = LastSeen { term, applied, ..LastSeen::default() };
                member.running = Some(running);
                member.enrollment.has_begun = true;
                let run = member.incarnation;
                self.trace
                    .line(self.now, || format!("member {} opened, incarnation {run}", slot + 1));
                self.recorder.opened(self.now, slot, run);
                self.receive_stale(slot);
                let member = &mut self.members[slot];
                if let Some((up, down)) = member.crash_loop.pop_front() {
                    let event = Event::LoopCrash { member: slot, incarnation: run, down };
                    self.queue.push(self.now + up, event);
                }
                if !self.reached(slot, Step::Opened) {
                    self.begin_chores(slot);
                    self.schedule_wake(slot);
                }
                Ok(())
            }
            Err(cause) => self.storage_failed(slot, &cause),
        }
    }

    /// Schedules messages of earlier incarnations to and from a member that was just opened.
    fn receive_stale(&mut self, slot: usize) {
        let incarnation = self.members[slot].incarnation;
        let mut noise = Stream::new(self.plan.seed, Purpose::Stale, slot as u64, incarnation);
        for (from, to, bytes) in self.links.take_stale(slot) {
            let at = self.now + noise.duration(Duration::ZERO, STALE_WITHIN);
            if self.members[to].running.is_some() {
                self.counts.note(FaultKind::StaleMessage);
            }
            self.queue.push(at, Event::Message { from, to, bytes });
        }
    }

    fn open(&mut self, slot: usize) -> Result<SimProcess, String> {
        #[cfg(feature = "mutants")]
        crate::mutants::run_as(Some(slot));
        self.copy_disk(slot);
        self.note_via(slot);
        self.open_stores(slot)
    }

    /// Opens the stores of a member, and its core on them.
    fn open_stores(&mut self, slot: usize) -> Result<SimProcess, String> {
        let housekeeping = self.housekeeping(slot);
        let given = Arc::new(self.given_addresses(slot));
        let contacts = given.with_own(self.contacts(slot));
        let bootstrap_members = self.bootstrap_members(slot);
        let member = &mut self.members[slot];
        let limits = &self.plan.limits;
        let machine = SimMachine::open(&member.engine, slot, limits, given.clone(), self.sabotage)
            .map_err(|e| e.to_string())?
            .bootstrapping(bootstrap_members);
        let tuning = limits.tuning();
        let rate_limit = tuning.snapshot_rate_max.map(|rate| RateLimit::new(rate, self.now));
        let mut found = member.recover(&machine, &tuning)?;
        let boot_id = rng(self.plan.seed, Purpose::Core, slot as u64, member.incarnation);
        let data = member.enrollment.data;
        let incarnation = begin(&mut member.log, data).map_err(|e| e.to_string())?;
        if self.sabotage == Some(Sabotage::ForgetVote) {
            found.log.hard_state.vote = 0;
        }
        let voters = (1..=self.plan.members as u64).map(MemberId::new);
        let config = CoreConfig {
            logger: None,
            cluster: ClusterId::new(1),
            member: member.id,
            incarnation,
            initial_membership: Membership::of_voters(voters),
            contacts,
            via: member.enrollment.via.clone(),
            target: machine.kv.target_membership(),
            data: Some(data),
            version: COMMANDS_VERSION,
            seed: boot_id,
            tuning,
        };
        let mut core =
            Core::open(config, found, member.local_time(self.now)).map_err(|e| e.to_string())?;
        super::lookahead::connect(&mut core, &machine.kv);
        let former = member.enrollment.moved_to.as_ref().map(|_| member.enrollment.listed.clone());
        let address = OwnAddress { former, ..OwnAddress::default() };
        core.set_own_address(address, member.local_time(self.now));
        let facts = self.facts(slot, incarnation, boot_id);
        Ok(SimProcess {
            repair: SimRepair::new(core.is_state_damaged()),
            core,
            peers: self.first_peers(slot),
            flushes: FlushOracle::opened(machine.kv.applied().index.get()),
            logged: LeaderLog::default(),
            flusher: machine.kv.flusher(),
            stager: machine.kv.stager(),
            lookahead: machine.kv.early_responses().map(|(lookahead, _)| lookahead),
            chores: self.maintenance(machine.kv.store(), housekeeping, facts, given),
            machine,
            inbox: Vec::new(),
            wake_scheduled: true,
            deadline: Instant::MAX,
            timer: Instant::MAX,
            log_queue: VecDeque::new(),
            writing: None,
            unsynced: Vec::new(),
            apply_queue: VecDeque::new(),
            apply_report: None,
            opened: BTreeMap::new(),
            received: BTreeMap::new(),
            received_count: 0,
            offers: BTreeMap::new(),
            lost: BTreeMap::new(),
            rate_limit,
            replacing: false,
        })
    }

    /// Returns the log of a member; all of it is persisted once it was opened.
    fn read_log(&mut self, slot: usize) -> Result<LogTerms, Violation> {
        let log = &self.members[slot].log;
        let state = log.state();
        let first = state.start.index.next();
        let end = state.last.next();
        let mut entries = Vec::new();
        if first < end {
            entries = log.reader().entries(first, end, u64::MAX).map_err(|error| {
                Violation::new("log-readable", format!("member {}: {error}", slot + 1))
            })?;
        }
        let size: u64 = entries.iter().map(|entry| entry.data.len() as u64).sum();
        if entries.len() > 1 && size > self.plan.limits.log_read_size {
            self.counts.logs_read_in_parts += 1;
        }
        let mut mirror = LogTerms::starting(&state);
        let batch = LogBatch { entries, ..LogBatch::default() };
        self.consensus.appended(slot as u64 + 1, &batch, &mirror)?;
        mirror.append(&batch);
        Ok(mirror)
    }

    /// Checks that a member has recorded its new incarnation before it does anything.
    fn check_incarnation(&self, slot: usize, before: u64) -> Result<(), Violation> {
        let now = self.members[slot].log.state().incarnation;
        Violation::unless(now > before, "incarnation-durable", || {
            format!("member {} runs again, and its log still has incarnation {now}", slot + 1)
        })
    }

    /// Checks that the state of an opened member equals that of others, and that no persisted data
    /// is missing.
    fn check_opened(&mut self, slot: usize, running: &SimProcess) -> Result<(), Violation> {
        let applied = running.machine.kv.applied().index.get();
        let holdings = &self.holdings[slot];
        Violation::unless(applied >= holdings.durable_applied, "durable-state", || {
            let durable = holdings.durable_applied;
            format!("member {} opens at {applied}, persisted was {durable}", slot + 1)
        })?;
        Violation::unless(applied <= self.applied.last(), "durable-state", || {
            format!("member {} opens at {applied}, which no member has applied", slot + 1)
        })?;
        let state = self.members[slot].log.state();
        let durable = holdings.durable.hard_state.term;
        Violation::unless(state.hard_state.term >= durable, "term-durable", || {
            format!("member {} opens with {:?}, persisted was term {durable}", slot + 1, state)
        })?;
        self.compare_state(slot, &running.machine)
    }

    /// Compares the whole state of a member with that of others at the same index.
    pub(super) fn compare_state(
        &mut self,
        slot: usize,
        machine: &SimMachine,
    ) -> Result<(), Violation> {
        self.counts.states_compared += 1;
        let index = machine.kv.applied().index.get();
        let revision = machine.kv.store().reader().revision();
        self.revisions.stands(slot as u64 + 1, index, revision)?;
        let hash = machine.state_hash().map_err(|error| {
            Violation::new("state-readable", format!("member {}: {error:?}", slot + 1))
        })?;
        self.trace.fold(hash);
        self.applied.state(slot as u64 + 1, index, hash)
    }

    /// Turns a member off. The surviving part of the unsynced bytes is random.
    pub(super) fn crash(&mut self, slot: usize, down: Duration, kind: FaultKind) {
        if self.members[slot].running.is_none() {
            return;
        }
        self.counts.crashes += 1;
        self.recorder.crashed(self.now, slot);
        self.counts.note(kind);
        self.end_incarnation(slot);
        let member = &mut self.members[slot];
        member.noise.crashes += 1;
        let counter = member.noise.crashes;
        let mut noise = Stream::new(self.plan.seed, Purpose::Crash, slot as u64, counter);
        let log = member.log.unsynced_batches();
        let state = member.engine.unflushed_batches();
        let log_kept = kept(&mut noise, log);
        let state_kept = kept(&mut noise, state);
        let torn = noise.chance(self.plan.disk.torn_ppm);
        let torn_entries = noise.between(1, TORN_ENTRIES_MAX) as usize;
        let torn = member.log.crash_tearing(log_kept, if torn { torn_entries } else { 0 });
        member.engine.crash_keeping(state_kept);
        for (happened, kind) in [
            (log_kept < log, FaultKind::LogLost),
            (state_kept < state, FaultKind::StateLost),
            (torn > 0, FaultKind::LogTorn),
        ] {
            if happened {
                self.counts.note(kind);
            }
        }
        self.trace.line(self.now, || {
            format!(
                "member {} crashed, kept {log_kept} of {log} and {state_kept} of {state} batches, \
                 and {torn} entries",
                slot + 1
            )
        });
        self.restart_after(slot, down);
    }

    /// Handles a failed disk operation: the member must stop, and only a planned failure of this
    /// operation excuses it. Its process ends, so unsynced data may survive or not.
    pub(super) fn storage_failed(&mut self, slot: usize, cause: &str) -> Result<(), Violation> {
        let member = &mut self.members[slot];
        let ordered = failed_operation(cause)
            .and_then(|operation| Some((operation, member.take_failure(operation)?)));
        let Some((operation, down)) = ordered else {
            let detail = format!("member {} failed without an injected fault: {cause}", slot + 1);
            return Err(Violation::new("storage", detail));
        };
        self.trace.line(self.now, || format!("member {} stopped: {cause}", slot + 1));
        self.recorder.stopped(self.now, slot, cause);
        self.end_incarnation(slot);
        let member = &mut self.members[slot];
        member.noise.failures += 1;
        let counter = member.noise.failures;
        let mut noise = Stream::new(self.plan.seed, Purpose::DiskFailure, slot as u64, counter);
        let unsynced = member.log.unsynced_batches();
        let log_kept = kept(&mut noise, unsynced);
        member.log.crash_keeping(log_kept);
        member.engine.crash_keeping(kept(&mut noise, member.engine.unflushed_batches()));
        self.counts.note(kind_of_failure(operation, log_kept < unsynced));
        self.restart_after(slot, down);
        Ok(())
    }

    /// Closes a member: its log and apply threads finish their queues, nothing more is sent, and
    /// both stores are closed with all their data.
    pub(super) fn reopen(&mut self, slot: usize, down: Duration) -> Result<(), Violation> {
        self.finish_log(slot)?;
        self.finish_applies(slot)?;
        if self.crash_now.is_some() || self.members[slot].running.is_none() {
            return Ok(());
        }
        self.counts.note(FaultKind::Reopen);
        self.drain_clients(slot);
        self.end_incarnation(slot);
        let member = &mut self.members[slot];
        member.log.reopen();
        member.engine.reopen();
        self.trace.line(self.now, || format!("member {} closed", slot + 1));
        self.restart_after(slot, down);
        Ok(())
    }

    /// Ends the threads of a member and everything that waits for it.
    pub(super) fn end_incarnation(&mut self, slot: usize) {
        if let Some(running) = self.members[slot].running.take() {
            self.count_core(&running);
            self.members[slot].ended_at = self.now;
        }
        let member = &mut self.members[slot];
        member.last.leads = false;
        member.paused_until = Instant::ZERO;
        self.resume(slot);
        self.drop_clients(slot);
        self.drop_parked(slot);
        self.abandon_calls(slot);
    }

    /// Adds the counters of a core to those of the run.
    pub(super) fn count_core(&mut self, running: &SimProcess) {
        let counters = running.core.probe().counters;
        self.counts.progress_repaired += counters.progress_repaired;
        self.counts.messages_refused += counters.messages_refused;
        self.counts.snapshots_installed += counters.snapshots_installed;
        self.counts.reads_by_clock += counters.reads_by_clock;
        self.counts.appends_postponed += counters.appends_postponed;
        self.counts.stalled_leaderships += counters.stalled_leaderships;
        self.counts.fetches_postponed += counters.fetches_postponed;
        self.counts.read_requests_dropped += counters.read_requests_dropped;
    }

    fn restart_after(&mut self, slot: usize, down: Duration) {
        let down = if self.recovery.is_some() { Duration::ZERO } else { down };
        if down < Duration::from_millis(100) {
            self.counts.note(FaultKind::RestartQuick);
        } else if down > Duration::from_secs(3) {
            self.counts.note(FaultKind::RestartLate);
        }
        let member = &mut self.members[slot];
        member.incarnation += 1;
        let event = Event::Restart { member: slot, incarnation: member.incarnation };
        self.queue.push(self.now + down, event);
    }
}

/// Returns how many of the last batches survive: none, all, or some.
fn kept(noise: &mut Stream, count: usize) -> usize {
    match noise.below(3) {
        0 => 0,
        1 => count,
        _ => noise.below(count as u64 + 1) as usize,
    }
}

/// Largest number of entries that survive a torn write.
const TORN_ENTRIES_MAX: u64 = 8;

/// Time within which messages of earlier incarnations arrive after a member was opened.
const STALE_WITHIN: Duration = Duration::from_millis(500);
