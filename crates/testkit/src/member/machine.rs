//! The state machine of a simulated member: the production one, with bugs if requested.

use std::sync::Arc;

use quorate::simulation::{DiskSpace, GivenAddresses, StoreMachine};
use quorate_kv_api::Member;
use quorate_mvcc::{Store, TABLES, V2History};
use quorate_raft_node::{MachineError, StateMachine, TargetMembership};
use quorate_storage::buffer::{BufferOptions, BufferedEngine};
use quorate_storage::memory::MemoryEngine;
use quorate_storage::{Engine, StorageError};
use quorate_types::{ByteSize, CommandId, CommittedEntry};

use crate::member::disk::SimulatedDisk;
use crate::oracle::model::V2_EVENTS_MAX;
use crate::oracle::state_hash::logical_hash;
use crate::plan::Limits;
use crate::response::LogReply;
use crate::sabotage::Sabotage;

/// Returns an engine with the tables of the store.
pub(crate) fn new_engine() -> MemoryEngine {
    MemoryEngine::new(TABLES)
}

/// Returns the engine as the store uses it. Members on RocksDB have a write buffer and others do
/// not, so half of the runs with low limits have a small one.
fn as_opened(engine: &MemoryEngine, limits: &Limits) -> Result<Arc<dyn Engine>, StorageError> {
    let engine = Arc::new(engine.clone());
    if limits.recent_events_size.is_multiple_of(2) {
        return Ok(engine);
    }
    let layer_size = ByteSize::new(limits.recent_events_size);
    let options = BufferOptions { layer_size, spills_in_background: false };
    Ok(Arc::new(
        BufferedEngine::new(engine, TABLES, options)?
            .with_filter(quorate_mvcc::FILTERED_TABLES, layer_size),
    ))
}

/// The state machine of one incarnation of a member.
pub(crate) struct SimMachine {
    pub(crate) kv: StoreMachine,
    /// The disk as incoming snapshots see it.
    pub(crate) disk: Arc<SimulatedDisk>,
    /// The members that consensus was last notified of.
    reported: Option<Arc<TargetMembership>>,
    slot: usize,
    sabotage: Option<Sabotage>,
}

impl SimMachine {
    pub(crate) fn open(
        engine: &MemoryEngine,
        slot: usize,
        limits: &Limits,
        given: Arc<GivenAddresses>,
        sabotage: Option<Sabotage>,
    ) -> Result<Self, MachineError> {
        let engine = as_opened(engine, limits).map_err(MachineError::new)?;
        let store = Store::open(engine).map_err(MachineError::new)?;
        let recent_events_size = ByteSize::new(limits.recent_events_size);
        let store = store.with_recent_events_size(recent_events_size);
        // Both limits are low, so that many runs use several parts.
        let store = store.with_part_size(recent_events_size);
        let store = store.with_read_limits(limits.read_limits());
        let history = V2History { events_max: V2_EVENTS_MAX, ..V2History::default() };
        let store = store.with_v2_history(history);
        let disk = Arc::new(SimulatedDisk::default());
        let room = Arc::new(DiskSpace::on(Some(disk.clone())));
        let kv = StoreMachine::new(store).with_given_addresses(given).within(room);
        Ok(Self { reported: kv.target_membership(), kv, disk, slot, sabotage })
    }

    /// Lets the member begin the log of its cluster.
    pub(crate) fn bootstrapping(self, members: Vec<Member>) -> Self {
        Self { kv: self.kv.bootstrapping(members), ..self }
    }

    /// Returns whether the state waits for a snapshot from a peer.
    pub(crate) fn awaits_repair(&self) -> bool {
        self.kv.store().reader().check_intact().is_err()
    }

    /// Returns whether the state is damaged, even if it is in use.
    pub(crate) fn is_damaged(&self) -> bool {
        self.kv.store().reader().damage().is_some()
    }

    /// Returns the members, if consensus has not been notified of them.
    pub(crate) fn news(&mut self) -> Option<Arc<TargetMembership>> {
        let target = self.kv.target_membership()?;
        let is_known =
            self.reported.as_ref().is_some_and(|reported| Arc::ptr_eq(reported, &target));
        (!is_known).then(|| self.reported.insert(target).clone())
    }

    /// Applies a run of entries; returns the responses to the commands that were applied now.
    pub(crate) fn apply(&mut self, run: &[CommittedEntry]) -> Result<Vec<LogReply>, MachineError> {
        let mut responses = Vec::new();
        let tampered = self.tamper(run);
        self.kv.apply(tampered.as_deref().unwrap_or(run), &mut responses)?;
        let mut commands = run.iter().flat_map(|entry| {
            entry.commands.iter().map(move |command| (entry.position.index, command.id))
        });
        let renamed = self.sabotage == Some(Sabotage::SkipDeduplication);
        let mut replies = Vec::with_capacity(responses.len());
        for (outcome, result) in responses {
            if !renamed && outcome.sequence >= EXTRA {
                continue;
            }
            // Responses come in the order of the commands, but not every command has one.
            let Some((index, id)) = commands.find(|(_, id)| renamed || *id == outcome) else {
                let detail = std::io::Error::other(format!(
                    "a response to {outcome:?}, which was never requested"
                ));
                return Err(MachineError::new(detail));
            };
            replies.push(LogReply { id, index, result, is_early: false });
        }
        Ok(replies)
    }

    /// Returns the run as changed by an injected bug.
    fn tamper(&self, run: &[CommittedEntry]) -> Option<Vec<CommittedEntry>> {
        let mut run = match self.sabotage? {
            Sabotage::SkipDeduplication => run.to_vec(),
            Sabotage::ApplyTwice | Sabotage::SkipApply if self.slot == 0 => run.to_vec(),
            _ => return None,
        };
        for entry in &mut run {
            let index = entry.position.index.get();
            match self.sabotage {
                Some(Sabotage::SkipDeduplication) => {
                    for (sequence, command) in (index << 20..).zip(&mut entry.commands) {
                        let incarnation = CommandId::INCARNATIONS_SKIPPED_MAX;
                        command.id = CommandId { incarnation, sequence, ..command.id };
                        command.floor = 0;
                    }
                }
                Some(Sabotage::ApplyTwice) if index.is_multiple_of(16) => {
                    let Some(mut command) = entry.commands.last().cloned() else { continue };
                    command.id.sequence += EXTRA;
                    entry.commands.push(command);
                }
                Some(Sabotage::SkipApply) if index.is_multiple_of(16) => entry.commands.clear(),
                _ => {}
            }
        }
        Some(run)
    }

    /// Returns a hash of the whole state: everything that a snapshot contains and no garbage
    /// collection would remove.
    pub(crate) fn state_hash(&self) -> Result<u64, StorageError> {
        logical_hash(&**self.kv.store().engine())
    }
}

/// Greater than every sequence number of a run.
const EXTRA: u64 = 2 * CommandId::FIRST_SEQUENCE_MAX;
