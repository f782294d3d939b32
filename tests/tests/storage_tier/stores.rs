//! Both stores of a member: their content, how they are opened, and the states that the in-memory
//! stores permit after a crash.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use quorate_storage::buffer::{BufferOptions, BufferedEngine};
use quorate_storage::checkpoint::{CheckpointEngine, CheckpointOptions, has_checkpoints};
use quorate_storage::files::create_folder;
use quorate_storage::memory::{MemoryEngine, MemoryLog};
use quorate_storage::raft_engine_log::{DiskHook, LogOwner, RaftEngineLog, RaftEngineLogOptions};
use quorate_storage::rocks::{RocksEngine, RocksOptions};
use quorate_storage::{
    Direction, Engine, KeyRange, LogBatch, LogEntry, LogState, LogStore, StorageError, Table,
};
use quorate_types::{ByteSize, DataId};

use super::process::role;
use super::stream::Step;

/// The tables of every engine here.
pub(crate) const TABLES: [Table; 3] = [APPLIED, HISTORY, LIVE];
pub(crate) const APPLIED: Table = Table("applied");
pub(crate) const HISTORY: Table = Table("history");
pub(crate) const LIVE: Table = Table("live");

/// All pairs of all tables.
pub(crate) type Content = BTreeMap<(Table, Bytes), Bytes>;

/// The content of a log.
#[derive(Clone, PartialEq, Default, Debug)]
pub(crate) struct HeldLog {
    pub(crate) state: LogState,
    pub(crate) entries: Vec<LogEntry>,
}

/// The content of both stores.
#[derive(Clone, PartialEq, Default)]
pub(crate) struct StoreContent {
    pub(crate) log: HeldLog,
    pub(crate) content: Content,
}

impl HeldLog {
    pub(crate) fn of(log: &dyn LogStore) -> Result<Self, StorageError> {
        let state = log.state();
        let first = state.start.index.next();
        let end = state.last.next();
        Ok(Self { state, entries: log.reader().entries(first, end, u64::MAX)? })
    }

    /// Returns an in-memory log with this content, persisted.
    pub(crate) fn in_memory(&self) -> MemoryLog {
        let mut log = MemoryLog::new();
        (0..self.state.incarnation).for_each(|_| {
            log.begin().expect("memory does not fail");
        });
        let batch = LogBatch {
            hard_state: Some(self.state.hard_state),
            reset: Some(self.state.start),
            entries: self.entries.clone(),
        };
        log.append(&batch, true).expect("memory does not fail");
        log
    }
}

impl StoreContent {
    pub(crate) fn of(log: &dyn LogStore, engine: &dyn Engine) -> Result<Self, StorageError> {
        Ok(Self { log: HeldLog::of(log)?, content: content_of(engine)? })
    }
}

pub(crate) fn content_of(engine: &dyn Engine) -> Result<Content, StorageError> {
    let view = engine.view()?;
    let mut content = Content::new();
    for table in TABLES {
        for pair in view.scan(table, &KeyRange::all(), Direction::Forward) {
            let (key, value) = pair?;
            content.insert((table, key), value);
        }
    }
    Ok(content)
}

/// Replaces the content of `engine`; `half_way` is called when half of it is collected.
pub(crate) fn restore(
    engine: &dyn Engine,
    content: &Content,
    half_way: &dyn Fn(),
) -> Result<(), StorageError> {
    let mut restore = engine.restore()?;
    for (index, ((table, key), value)) in content.iter().enumerate() {
        if index == content.len() / 2 {
            half_way();
        }
        restore.put(*table, key, value)?;
    }
    restore.commit()
}

/// Returns an in-memory engine with `content`, persisted.
pub(crate) fn engine_in_memory(content: &Content) -> MemoryEngine {
    let engine = MemoryEngine::new(&TABLES);
    restore(&engine, content, &|| {}).expect("memory does not fail");
    engine
}

/// Opens the log of a member's folder with files so small that they are changed and removed often.
/// Its watermark is in the parent folder, as in every data folder.
pub(crate) fn open_log(
    folder: &Path,
    hook: Option<Arc<dyn DiskHook>>,
) -> Result<RaftEngineLog, StorageError> {
    let owner = LogOwner { data_id: DataId::new(0xda7a), watermark: folder.join("WATERMARK") };
    let path = folder.join("log");
    if !path.exists() {
        create_folder(folder)?;
        owner.found()?;
    }
    let options = RaftEngineLogOptions {
        target_file_size: ByteSize::kib(64),
        purge_threshold: ByteSize::kib(128),
        owner: Some(owner),
    };
    let mut attempts = 0;
    loop {
        let opened = match &hook {
            Some(hook) => RaftEngineLog::open_with_hook(&path, options.clone(), Arc::clone(hook)),
            None => RaftEngineLog::open(&path, options.clone()),
        };
        // A process that another thread is starting has copies of all open files until it runs its
        // own program, and with them the lock of a log that was closed in the meantime.
        let is_locked = matches!(opened, Err(StorageError::Locked { .. }));
        if !is_locked || attempts == OPEN_ATTEMPTS_MAX {
            return opened;
        }
        attempts += 1;
        thread::sleep(Duration::from_millis(1));
    }
}

/// Opens the engine of a member's folder with so little memory that RocksDB also flushes on its
/// own.
pub(crate) fn open_engine(folder: &Path) -> Result<RocksEngine, StorageError> {
    let options = RocksOptions {
        block_cache_size: ByteSize::mib(1),
        write_buffer_size: ByteSize::mib(1),
        ..RocksOptions::default()
    };
    RocksEngine::open(folder.join("state"), &TABLES, options)
}

/// Opens the engine that wrote the folder. A new folder gets the checkpoint engine if this process
/// is the child of a test with `checkpoint` in its name.
pub(crate) fn open_any_engine(folder: &Path) -> Result<Arc<dyn Engine>, StorageError> {
    let state = folder.join("state");
    if has_checkpoints(&state)?.unwrap_or_else(is_for_checkpoints) {
        let options = CheckpointOptions::default();
        return Ok(Arc::new(CheckpointEngine::open(state, &TABLES, options)?));
    }
    // As in a member, with layers so small that some are spilled between two flushes.
    let options = BufferOptions { layer_size: ByteSize::kib(16), ..BufferOptions::default() };
    Ok(Arc::new(BufferedEngine::new(Arc::new(open_engine(folder)?), &TABLES, options)?))
}

/// Returns whether this process is the child of a test of the checkpoint engine.
pub(crate) fn is_for_checkpoints() -> bool {
    role().is_some_and(|test| test.contains("checkpoint"))
}

/// Opens both stores of the folder and reads their content.
pub(crate) fn read_folder(folder: &Path) -> Result<StoreContent, StorageError> {
    let log = open_log(folder, None)?;
    let engine = open_any_engine(folder)?;
    StoreContent::of(&log, &*engine)
}

/// Effect of a crash on calls that were not persisted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Survival {
    /// Number of calls that could have been lost.
    pub(crate) at_risk: usize,
    /// Number of them that survived.
    pub(crate) kept: usize,
}

/// Searches for `found` among the states that the in-memory log permits after a crash: its content
/// was `before`, the first `done` of `steps` returned, and the next one may have begun.
pub(crate) fn explain_log(
    before: &HeldLog,
    steps: &[Step],
    done: usize,
    found: &HeldLog,
) -> Option<Survival> {
    let crash = |issued: usize, kept: Option<usize>| {
        let mut log = before.in_memory();
        for step in &steps[..issued] {
            step.run_on_log(&mut log).expect("memory does not fail");
        }
        let at_risk = log.unsynced_batches();
        log.crash_keeping(kept.unwrap_or(at_risk));
        (at_risk, HeldLog::of(&log).expect("memory does not fail"))
    };
    explain(steps.len(), done, found, crash)
}

/// Does the same for the engine.
pub(crate) fn explain_content(
    before: &Content,
    steps: &[Step],
    done: usize,
    found: &Content,
) -> Option<Survival> {
    let crash = |issued: usize, kept: Option<usize>| {
        let engine = engine_in_memory(before);
        for step in &steps[..issued] {
            step.run_on_engine(&engine, &|| {}).expect("memory does not fail");
        }
        let at_risk = engine.unflushed_batches();
        engine.crash_keeping(kept.unwrap_or(at_risk));
        (at_risk, content_of(&engine).expect("memory does not fail"))
    };
    explain(steps.len(), done, found, crash)
}

/// Tries every crash after `done` steps and, if there is one, after the step in progress. `crash`
/// keeps some of the calls at risk, or all, and returns how many there were.
fn explain<T: PartialEq>(
    step_count: usize,
    done: usize,
    found: &T,
    crash: impl Fn(usize, Option<usize>) -> (usize, T),
) -> Option<Survival> {
    for issued in done..=(done + 1).min(step_count) {
        let (at_risk, whole) = crash(issued, None);
        if whole == *found {
            return Some(Survival { at_risk, kept: at_risk });
        }
        if let Some(kept) = (0..at_risk).find(|kept| crash(issued, Some(*kept)).1 == *found) {
            return Some(Survival { at_risk, kept });
        }
    }
    None
}

const OPEN_ATTEMPTS_MAX: u32 = 2_000;
