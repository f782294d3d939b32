//! Three members of which one applies nothing for half a minute, under full load.
//!
//! No setting of a whole member causes that, so this case uses the layer below: consensus with real
//! logs, and a state machine that only counts.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_benches::error::BenchError;
use quorate_benches::process::{reset_resident_peak, resident_peak, resident_size};
use quorate_raft_node::core::Tuning;
use quorate_raft_node::driver::{Driver, DriverConfig};
use quorate_raft_node::{
    Flusher, MachineError, Membership, SnapshotSource, Staged, Stager, StateMachine,
};
use quorate_storage::StorageError;
use quorate_storage::raft_engine_log::{RaftEngineLog, RaftEngineLogOptions};
use quorate_transport::hub::Hub;
use quorate_types::{
    ClusterId, CommandId, CommittedEntry, DataId, LogIndex, LogPosition, MemberId, SnapshotPart,
    Term,
};

use crate::steps::{Figure, growth, mebibytes};
use quorate_benches::keys::value;

/// Pauses and resumes a state machine.
#[derive(Default)]
struct Gate {
    closed: Mutex<bool>,
    opened: Condvar,
}

impl Gate {
    fn set(&self, closed: bool) {
        *self.closed.lock().expect("no thread panics with it") = closed;
        self.opened.notify_all();
    }

    fn pass(&self) {
        let closed = self.closed.lock().expect("no thread panics with it");
        drop(self.opened.wait_while(closed, |closed| *closed).expect("no thread panics with it"));
    }
}

/// A state that only consists of its position.
#[derive(Clone, Default)]
struct PositionMachine {
    applied: LogPosition,
    gate: Arc<Gate>,
}

impl StateMachine for PositionMachine {
    type Response = ();

    fn applied(&self) -> LogPosition {
        self.applied
    }

    fn membership(&self) -> Bytes {
        Bytes::new()
    }

    fn apply(
        &mut self,
        entries: &[CommittedEntry],
        responses: &mut Vec<(CommandId, ())>,
    ) -> Result<(), MachineError> {
        self.gate.pass();
        for entry in entries {
            self.applied = entry.position;
            responses.extend(entry.commands.iter().map(|command| (command.id, ())));
        }
        Ok(())
    }

    fn flusher(&self) -> Arc<dyn Flusher> {
        Arc::new(self.clone())
    }

    fn snapshot(&self) -> Result<Box<dyn SnapshotSource>, MachineError> {
        Ok(Box::new(PositionSnapshot { position: self.applied, part: SnapshotPart::default() }))
    }

    fn stager(&self) -> Arc<dyn Stager> {
        Arc::new(self.clone())
    }

    fn install(&mut self, staged: Box<dyn Staged>) -> Result<(), MachineError> {
        let staged = staged.into_any().downcast::<PositionSink>().expect("what it began itself");
        self.applied = staged.position;
        Ok(())
    }

    fn is_over(&self, _id: CommandId) -> bool {
        false
    }
}

impl Flusher for PositionMachine {
    fn flush(&self) -> Result<(), StorageError> {
        Ok(())
    }
}

/// A snapshot of the state.
struct PositionSnapshot {
    position: LogPosition,
    part: SnapshotPart,
}

impl SnapshotSource for PositionSnapshot {
    fn position(&self) -> LogPosition {
        self.position
    }

    fn membership(&self) -> Bytes {
        Bytes::new()
    }

    fn size_max(&self) -> Result<u64, MachineError> {
        Ok(64)
    }

    fn next_block(&mut self) -> Result<Option<Bytes>, MachineError> {
        if self.part.blocks > 0 {
            return Ok(None);
        }
        self.part = only_block(self.position);
        let numbers = [self.position.term.get(), self.position.index.get()].map(u64::to_be_bytes);
        Ok(Some(numbers.concat().into()))
    }

    fn part(&self) -> SnapshotPart {
        self.part
    }

    fn go_back(&mut self, _blocks: u64) {
        self.part = SnapshotPart::default();
    }
}

impl Stager for PositionMachine {
    fn begin(&self) -> Result<Box<dyn Staged>, MachineError> {
        Ok(Box::new(PositionSink::default()))
    }
}

/// Returns the only part of a snapshot.
fn only_block(position: LogPosition) -> SnapshotPart {
    SnapshotPart { blocks: 1, size: 16, digest: position.index.get() as u32 }
}

/// The position received from a snapshot.
#[derive(Default)]
struct PositionSink {
    position: LogPosition,
    part: SnapshotPart,
}

impl Staged for PositionSink {
    fn push(&mut self, block: &[u8]) -> Result<(), MachineError> {
        let number = |bytes: &[u8]| u64::from_be_bytes(bytes.try_into().expect("eight bytes"));
        let (term, index) = block.split_at(8);
        self.position = LogPosition::new(Term::new(number(term)), LogIndex::new(number(index)));
        self.part = only_block(self.position);
        Ok(())
    }

    fn part(&self) -> SnapshotPart {
        self.part
    }

    fn finish(&mut self) -> Result<LogPosition, MachineError> {
        Ok(self.position)
    }

    fn into_any(self: Box<Self>) -> Box<dyn std::any::Any> {
        self
    }
}

pub(crate) fn measure(folder: &Path, scale: f64) -> Result<Vec<Figure>, BenchError> {
    let hub = Hub::new();
    let gates = [(); 3].map(|()| Arc::new(Gate::default()));
    let members: Vec<Driver<()>> =
        (0..3).map(|slot| open(folder, &hub, slot, gates[slot].clone())).collect();
    let leads = |member: &Driver<()>| member.leadership().leads;
    while !members.iter().any(leads) {
        std::thread::sleep(Duration::from_millis(10));
    }
    let leader = members.iter().position(leads).unwrap_or_default();
    let time = Duration::from_secs(30).mul_f64(scale);
    let usual = load(&members[leader], time);
    let before = resident_size(None);
    let most = mebibytes(resident_peak());
    reset_resident_peak();
    let slow = &gates[(leader + 1) % 3];
    slow.set(true);
    let held = load(&members[leader], time);
    let figures = vec![
        ("commands per second, all apply", format!("{usual:.0}")),
        ("memory at most", most),
        ("commands per second, one does not", format!("{held:.0}")),
        ("memory at most, more", growth(before)),
    ];
    slow.set(false);
    Ok(figures)
}

fn open(folder: &Path, hub: &Hub, slot: usize, gate: Arc<Gate>) -> Driver<()> {
    let ids = [1, 2, 3].map(MemberId::new);
    let member = ids[slot];
    let log = RaftEngineLog::open(folder.join(member.to_string()), RaftEngineLogOptions::default());
    let config = DriverConfig {
        slow_request: Duration::from_secs(60),
        cluster: ClusterId::new(1),
        member,
        initial_membership: Membership::of_voters(ids),
        contacts: Vec::new(),
        via: None,
        data: DataId::new(member.get()),
        version: 0,
        seed: member.get(),
        tuning: Tuning::default(),
    };
    let machine = PositionMachine { gate, ..PositionMachine::default() };
    let transport = hub.join(ClusterId::new(1), member, ids.into_iter().filter(|id| *id != member));
    Driver::start(config, Box::new(log.expect("a new folder")), machine, transport)
        .expect("a sound start")
}

/// Proposes commands of one kilobyte for some time, with many in flight; returns how many complete
/// per second.
fn load(leader: &Driver<()>, time: Duration) -> f64 {
    let payload = value(1, 1 << 10);
    let start = Instant::now();
    let mut acknowledged = 0;
    let mut waiting = VecDeque::new();
    while start.elapsed() < time {
        waiting.push_back(leader.propose("bench", payload.clone(), time));
        if waiting.len() >= UNDER_WAY {
            let mut oldest = waiting.pop_front().expect("just counted");
            acknowledged += u64::from(matches!(oldest.wait(), Ok(Ok(()))));
        }
    }
    acknowledged as f64 / start.elapsed().as_secs_f64()
}

/// Number of commands in flight.
const UNDER_WAY: usize = 4_096;
