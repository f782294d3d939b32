//! A member with an infinitely fast disk and infinitely fast threads.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use quorate::simulation::{Maintenance, MemberFacts, StoreMachine};
use quorate_kv_api::protocol::{Command, CommandResponse};
use quorate_kv_api::{COMMANDS_VERSION, KvError, Member as MemberRecord, RangeRequest};
use quorate_mvcc::Store;
use quorate_raft_node::core::{Core, CoreConfig, CoreError, Input, Outputs};
use quorate_raft_node::driver::Leadership;
use quorate_raft_node::{Membership, Origin, StateMachine as _, begin, committed_entry, recover};
use quorate_storage::LogStore as _;
use quorate_storage::memory::{MemoryEngine, MemoryLog};
use quorate_types::{ClusterId, DataId, Instant, LogIndex, MemberId, Term};

use super::{MEMBERS, id_of};
use crate::member::machine::new_engine;
use crate::plan::{Housekeeping, Limits};
use crate::violation::Violation;

pub(super) type LossResponse = Result<CommandResponse, KvError>;

/// The key of a write with a waiting caller; `None` for other calls.
type WriteTicket = Option<String>;

pub(super) struct LossMember {
    id: MemberId,
    /// Whether it registers the members if it begins the log.
    registers: bool,
    data: u64,
    log: MemoryLog,
    engine: MemoryEngine,
    /// Counts how often it was opened or stopped.
    pub(super) incarnation: u64,
    /// Time of its next wake-up.
    pub(super) wakes_at: Instant,
    pub(super) has_lost_disk: bool,
    /// Its commit index when it was opened.
    pub(super) committed: LogIndex,
    running: Option<LossProcess>,
}

struct LossProcess {
    id: MemberId,
    core: Core<WriteTicket, LossResponse>,
    machine: StoreMachine,
    keeper: Maintenance,
    /// Identity of this incarnation in the core.
    origin: Origin,
}

/// Results of a member's work.
#[derive(Default)]
pub(super) struct StepOutput {
    pub(super) messages: Vec<(MemberId, Bytes)>,
    /// Keys of the writes that were applied.
    pub(super) acknowledged: Vec<String>,
    /// Number of reads that may be served now.
    pub(super) reads: usize,
    pub(super) deadline: Option<Instant>,
}

impl LossMember {
    pub(super) fn new(slot: usize, registers: bool) -> Self {
        Self {
            id: id_of(slot),
            registers,
            data: slot as u64 + 1,
            log: MemoryLog::new(),
            engine: new_engine(),
            incarnation: 0,
            wakes_at: Instant::MAX,
            has_lost_disk: false,
            committed: LogIndex::default(),
            running: None,
        }
    }

    pub(super) fn open(&mut self, seed: u64, now: Instant) -> Result<(), Violation> {
        let failed = |what: &dyn std::fmt::Display| Violation::new("storage", what.to_string());
        let store = Store::open(Arc::new(self.engine.clone())).map_err(|e| failed(&e))?;
        let limits = Limits::default();
        let members = (0..MEMBERS).map(record).collect::<Vec<_>>();
        let config = Housekeeping::default().config(self.id, limits.election_timeout);
        let keeper = Maintenance::new(&store, config);
        let bootstrap_members = if self.registers { members.clone() } else { Vec::new() };
        let machine = StoreMachine::new(store).bootstrapping(bootstrap_members);
        let applied = machine.applied();
        let membership = machine.membership();
        let tuning = limits.tuning();
        let found =
            recover(&mut self.log, applied, &membership, &tuning).map_err(|e| failed(&e))?;
        let incarnation = begin(&mut self.log, DataId::new(self.data)).map_err(|e| failed(&e))?;
        let config = CoreConfig {
            logger: None,
            cluster: ClusterId::new(1),
            member: self.id,
            incarnation,
            initial_membership: Membership::of_voters((0..MEMBERS).map(id_of)),
            contacts: Vec::new(),
            via: None,
            roster: machine.roster(),
            data: Some(DataId::new(self.data)),
            version: COMMANDS_VERSION,
            seed,
            tuning,
        };
        let mut core = Core::open(config, found, now).map_err(|e| failed(&e))?;
        machine.bootstrap().into_iter().for_each(|command| core.set_bootstrap(command));
        let own = MemberRecord {
            data_id: self.data,
            life: incarnation,
            birth: seed,
            version: COMMANDS_VERSION,
            ..record(super::slot_of(self.id))
        };
        let keeper = keeper.keeping_members(MemberFacts { own, founders: members });
        let origin = Origin { data: DataId::new(self.data), life: incarnation, birth: seed };
        self.committed = core.probe().commit;
        self.incarnation += 1;
        self.wakes_at = Instant::MAX;
        self.running = Some(LossProcess { id: self.id, core, machine, keeper, origin });
        Ok(())
    }

    /// Turns the member off. Its log is persisted, its applied state is not.
    pub(super) fn lose_power(&mut self) {
        self.stop();
        self.log.crash();
        self.engine.crash();
    }

    pub(super) fn lose_disk(&mut self) {
        (self.log, self.engine) = (MemoryLog::new(), new_engine());
        self.data += 100;
        self.has_lost_disk = true;
    }

    pub(super) fn stop(&mut self) {
        self.running = None;
        self.incarnation += 1;
    }

    pub(super) fn handle(
        &mut self,
        input: Input<WriteTicket, LossResponse>,
        now: Instant,
    ) -> Result<(), CoreError> {
        self.running.as_mut().map_or(Ok(()), |running| running.core.handle(input, now))
    }

    /// Executes the output of the core until nothing is left.
    pub(super) fn work(
        &mut self,
        now: Instant,
    ) -> Result<Result<StepOutput, Violation>, CoreError> {
        let mut done = StepOutput::default();
        let Some(running) = &mut self.running else { return Ok(Ok(done)) };
        loop {
            let outputs = running.core.poll(now)?;
            done.deadline = outputs.deadline;
            let inputs = match running.carry_out(&mut self.log, outputs, &mut done) {
                Ok(inputs) => inputs,
                Err(violation) => return Ok(Err(violation)),
            };
            if inputs.is_empty() {
                return Ok(running.check_own_data().map(|()| done));
            }
            for input in inputs {
                running.core.handle(input, now)?;
            }
        }
    }

    pub(super) fn keep_house(&mut self, now: Instant) -> Result<Vec<Command>, Violation> {
        let Some(running) = &mut self.running else { return Ok(Vec::new()) };
        let leadership = Leadership { term: running.core.term(), leads: running.core.leads() };
        let report = running.core.probe().survey;
        let chores = running.keeper.advance(now, leadership, report.as_deref());
        chores.map(|chores| chores.commands).map_err(|e| Violation::new("storage", e.to_string()))
    }

    /// Returns whether its log was never written.
    pub(super) fn is_blank(&self) -> bool {
        self.log.state().last == LogIndex::default()
    }

    /// Returns the last index of its log, if it runs.
    pub(super) fn last(&self) -> Option<LogIndex> {
        self.running.as_ref().map(|running| running.core.probe().log_last)
    }

    /// Returns the leader that it follows, or itself if it leads.
    pub(super) fn leader(&self) -> Option<MemberId> {
        self.running.as_ref().and_then(|running| running.core.probe().leader)
    }

    pub(super) fn leads(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.core.leads())
    }

    pub(super) fn term(&self) -> Term {
        self.running.as_ref().map_or(Term::default(), |running| running.core.term())
    }

    /// Returns all keys in its state.
    pub(super) fn keys(&self) -> Result<BTreeSet<String>, Violation> {
        let Some(running) = &self.running else { return Ok(BTreeSet::new()) };
        let all =
            RangeRequest { key: vec![0].into(), range_end: vec![0].into(), ..Default::default() };
        let found = running.machine.store().reader().range(&all);
        let found = found.map_err(|e| Violation::new("state-readable", format!("{e:?}")))?;
        let key = |pair: quorate_kv_api::KeyValue| String::from_utf8_lossy(&pair.key).into_owned();
        Ok(found.kvs.into_iter().map(key).collect())
    }
}

impl LossProcess {
    fn carry_out(
        &mut self,
        log: &mut MemoryLog,
        outputs: Outputs<WriteTicket, LossResponse>,
        done: &mut StepOutput,
    ) -> Result<Vec<Input<WriteTicket, LossResponse>>, Violation> {
        let failed = |what: &dyn std::fmt::Display| Violation::new("storage", what.to_string());
        let mut inputs = Vec::new();
        let mut send = |outbound: quorate_raft_node::core::Outbound| {
            done.messages.push((outbound.to, outbound.message));
        };
        outputs.messages.into_iter().for_each(&mut send);
        for append in outputs.appends {
            log.append(&append.batch, true).map_err(|e| failed(&e))?;
            append.then_send.into_iter().for_each(&mut send);
            inputs.push(Input::Appended { number: append.number });
        }
        let entries = outputs.apply.into_iter().map(committed_entry).collect::<Result<Vec<_>, _>>();
        let entries = entries.map_err(|e| failed(&e))?;
        if let Some(position) = entries.last().map(|entry| entry.position) {
            let mut responses = Vec::new();
            self.machine.apply(&entries, &mut responses).map_err(|e| failed(&e))?;
            let target = self.machine.roster();
            inputs.push(Input::Applied { position, responses, roster: target });
        }
        if let Some(position) = outputs.flush {
            self.machine.flusher().flush().map_err(|e| failed(&e))?;
            inputs.push(Input::Flushed { position });
        }
        let is_short = outputs.install.is_none() && outputs.snapshots.is_empty();
        Violation::unless(is_short, "early-loss-run", || "a snapshot is needed".to_owned())?;
        let carried_out = |(ticket, result): (WriteTicket, Result<LossResponse, _>)| {
            ticket.filter(|_| matches!(result, Ok(Ok(_))))
        };
        done.acknowledged.extend(outputs.answers.into_iter().filter_map(carried_out));
        done.reads += outputs.readable.len();
        Ok(inputs)
    }

    /// Checks that a member has stopped if the log says that it had other data.
    fn check_own_data(&self) -> Result<(), Violation> {
        let known = self.machine.roster().and_then(|target| target.origin(self.id));
        let is_own = known.is_none_or(|known| known.may_become(&self.origin));
        Violation::unless(is_own, "own-data", || {
            format!("a member in {:?} runs although {known:?} is recorded for it", self.origin)
        })
    }
}

/// Returns the record of a member that was never opened.
fn record(slot: usize) -> MemberRecord {
    MemberRecord { id: slot as u64 + 1, name: format!("node {slot}"), ..Default::default() }
}
