//! Converts the state of a replica to the engine that its settings name, before its member opens.

use std::path::Path;

use quorate_mvcc::StoreError;
use quorate_storage::space::{LEFT_FOR_LOG, free_space};
use quorate_types::ByteSize;
use thiserror::Error;
use tracing::info;

use super::{ReplicaFolder, size_of_files};
use crate::config::Config;
use crate::config::container::Container;
use crate::config::engine::Engine;
use crate::error::OpenError;
use crate::member::memory::capacity::ContainerUse;
use crate::member::monitoring::problems::Problem;
use crate::tools::repair::RepairError;
use crate::tools::repair::converting::{ConvertedFolder, SourceState};

/// The reason why a state keeps its engine, with the remedy.
#[derive(Debug, Error)]
enum ConversionObstacle {
    #[error(
        "the data need more than the {} MiB of memory that they may have; delete keys and \
         compact, or raise the memory or the quota",
        room >> 20
    )]
    Memory { room: u64 },
    #[error(
        "the disk has {} MiB free, and needs {}; free space, or enlarge the disk",
        free >> 20,
        needed.div_ceil(1 << 20)
    )]
    Disk { free: u64, needed: u64 },
    #[error("{0}; remove that cause")]
    Failure(#[from] RepairError),
}

/// The sizes of the rows of a state.
#[derive(Default)]
struct StateSize {
    rows: u64,
    /// The bytes of all keys and values.
    bytes: u64,
    /// The bytes of the values of the two tables that both have each current value.
    live_bytes: u64,
    history_bytes: u64,
}

impl ReplicaFolder {
    /// Returns the engine of the state; `None` if there is none, or it cannot be read.
    pub(in crate::replica::process) fn engine(&self) -> Option<Engine> {
        Engine::of(&self.path.join("state")).ok().flatten()
    }

    /// Ends a conversion that a crash has interrupted, and converts a state of another engine than
    /// that of `config`. It calls `begin` before it does. Returns the problem of a state that keeps
    /// its engine.
    pub(in crate::replica::process) fn change_engine(
        &self,
        config: &Config,
        begin: &dyn Fn(Engine),
        is_cancelled: &dyn Fn() -> bool,
    ) -> Option<Problem> {
        let differs =
            || config.engine.filter(|wanted| self.engine().is_some_and(|it| it != *wanted));
        if differs().is_none() && !ConvertedFolder::has_remains(&self.path) {
            return None;
        }
        let cause = convert(config, &self.path, begin, is_cancelled).err()?.to_string();
        // Whatever else is wrong with the folder, the opening of the member reports it.
        Some(Problem::EngineNotChanged { wanted: differs()?, cause })
    }
}

fn convert(
    config: &Config,
    path: &Path,
    begin: &dyn Fn(Engine),
    is_cancelled: &dyn Fn() -> bool,
) -> Result<(), ConversionObstacle> {
    let preferred =
        if cfg!(feature = "rocksdb") { config.engine } else { Some(Engine::Checkpoint) };
    let folder = ConvertedFolder::hold(config, preferred).map_err(failure)?;
    let Some(wanted) = config.engine else { return Ok(()) };
    // Measured before RocksDB takes memory, which it will give back.
    let room = memory_for_state(config, wanted);
    let Some(state) = folder.open_other_than(wanted).map_err(failure)? else { return Ok(()) };
    begin(wanted);
    info!(engine = %wanted, "converting the state");
    let Some(size) = measure(&state, room, is_cancelled)? else { return Ok(()) };
    let (free, _) = free_space(path).map_err(failure)?;
    let needed = size.disk_needed(wanted, size_of_files(&path.join("state")));
    if free < needed {
        return Err(ConversionObstacle::Disk { free, needed });
    }
    folder.convert(state, wanted, is_cancelled)?;
    if !is_cancelled() {
        info!(engine = %wanted, rows = size.rows, "converted the state");
    }
    Ok(())
}

fn failure(cause: impl Into<OpenError>) -> ConversionObstacle {
    RepairError::Open(cause.into()).into()
}

/// Returns the bytes that the state may take with `engine`; `None` if that keeps it on disk.
fn memory_for_state(config: &Config, engine: Engine) -> Option<u64> {
    let default_quota = engine.default_quota()?;
    let quota = config.space_quota.unwrap_or(default_quota).bytes();
    let stated = config.memory.and_then(|_| config.budget().for_state()).map(ByteSize::bytes);
    let container = Container::find(Path::new("/")).and_then(|it| ContainerUse::of(&it));
    [Some(quota), stated, container.map(ContainerUse::free)].into_iter().flatten().min()
}

/// Reads the state, but only until it exceeds `room`. Returns `None` if it is cancelled.
fn measure(
    state: &SourceState,
    room: Option<u64>,
    is_cancelled: &dyn Fn() -> bool,
) -> Result<Option<StateSize>, ConversionObstacle> {
    let unreadable = |cause| RepairError::Store(StoreError::Storage(cause));
    let mut size = StateSize::default();
    for row in state.rows().map_err(unreadable)? {
        if is_cancelled() {
            return Ok(None);
        }
        let (table, key, value) = row.map_err(unreadable)?;
        size.rows += 1;
        size.bytes += (key.len() + value.len()) as u64;
        match table.0 {
            "live" => size.live_bytes += value.len() as u64,
            "history" => size.history_bytes += value.len() as u64,
            _ => {}
        }
        if let Some(room) = room.filter(|room| size.memory() > *room) {
            return Err(ConversionObstacle::Memory { room });
        }
    }
    Ok(Some(size))
}

impl StateSize {
    /// Estimates the memory with the checkpoint engine, which keeps each current value once.
    fn memory(&self) -> u64 {
        self.bytes - self.live_bytes.min(self.history_bytes) + self.rows * ROW_SIZE_IN_MEMORY
    }

    /// Returns the free bytes that a change to `engine` needs, beside a state of `former_size`.
    fn disk_needed(&self, engine: Engine, former_size: u64) -> u64 {
        let copy = self.bytes + self.rows * ROW_SIZE_ON_DISK;
        let needed = match engine {
            // RocksDB has compressed the data, so its place may not hold the later files.
            Engine::Checkpoint => copy.max((CHECKPOINT_COPIES * copy).saturating_sub(former_size)),
            Engine::RocksDb => copy,
        };
        needed + LEFT_FOR_LOG
    }
}

/// The bytes of a row besides its key and value.
const ROW_SIZE_IN_MEMORY: u64 = 100;
const ROW_SIZE_ON_DISK: u64 = 8;

/// The checkpoint, the next one while it is written, and a log of that size.
const CHECKPOINT_COPIES: u64 = 3;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checkpoint_engine_needs_room_for_its_later_files() {
        let size = StateSize { bytes: 100, ..StateSize::default() };
        let needed = |engine, former_size| size.disk_needed(engine, former_size) - LEFT_FOR_LOG;
        assert_eq!(needed(Engine::RocksDb, 100), 100);
        assert_eq!(needed(Engine::Checkpoint, 10), 290);
        assert_eq!(needed(Engine::Checkpoint, 500), 100);
    }
}
