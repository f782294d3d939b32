//! Tests of the log on a disk that loses power or fails, in this process.

use std::assert_matches;
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use quorate_storage::raft_engine_log::{DiskHook, DiskOperation};
use quorate_storage::{HardState, LogBatch, LogStore, StorageError};
use quorate_types::{LogIndex, SplitMix64, Term};
use tempfile::TempDir;

use super::stores::{HeldLog, StoreContent, content_of, engine_in_memory, explain_log, open_log};
use super::stream::{Member, Step};

/// A disk below the log. It records unsynced changes, can fail one operation, and accepts nothing
/// after a power failure.
struct Disk {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    off: bool,
    /// Number of operations.
    count: u64,
    /// The operation that fails, and its error number.
    fails: Option<(u64, i32)>,
    /// Changes that can be undone, oldest first.
    unsynced: Vec<Change>,
}

enum Change {
    /// Previous size of the file, and previous content of the written range.
    Written {
        path: PathBuf,
        offset: u64,
        size: usize,
        old: Vec<u8>,
        old_size: u64,
        /// A sync failed: later ones succeed without these bytes.
        is_given_up: bool,
    },
    /// Previous content of a removed file.
    Removed { path: PathBuf, content: Vec<u8> },
}

impl Change {
    fn give_up(&mut self) {
        if let Self::Written { is_given_up, .. } = self {
            *is_given_up = true;
        }
    }
}

/// What happens to changes that were not synced.
#[derive(Clone, Copy, Debug)]
enum Loss {
    Nothing,
    Everything,
    /// Those from some byte on are lost.
    Tail,
    /// Any sectors and any removals are lost: a disk writes in any order.
    Sectors,
}

impl Disk {
    fn new(fails: Option<(u64, i32)>) -> Arc<Self> {
        Arc::new(Self { state: Mutex::new(State { fails, ..State::default() }) })
    }

    /// Turns the power off: nothing reaches the disk from now on.
    fn turn_off(&self) {
        self.state.lock().expect("no panic").off = true;
    }

    /// Undoes some unsynced changes; returns how many could have been undone.
    fn lose(&self, loss: Loss, random: &mut SplitMix64) -> usize {
        let unsynced = std::mem::take(&mut self.state.lock().expect("no panic").unsynced);
        let count = unsynced.len();
        let torn = random.below(count as u64 + 1) as usize;
        for (offset, change) in unsynced.into_iter().enumerate().rev() {
            match (loss, change) {
                (Loss::Nothing, _) => {}
                (Loss::Tail, _) if offset < torn => {}
                (Loss::Sectors, Change::Removed { .. }) if random.below(2) == 0 => {}
                (_, Change::Removed { path, content }) => {
                    fs::write(path, content).expect("a file can come back");
                }
                (loss, change @ Change::Written { .. }) => {
                    let tears = matches!(loss, Loss::Sectors) || offset == torn;
                    undo_write(change, tears.then_some(loss), random);
                }
            }
        }
        count
    }
}

/// Undoes a write: whole, or some sectors of it, or its end from some byte on.
fn undo_write(change: Change, tear: Option<Loss>, random: &mut SplitMix64) {
    let Change::Written { path, offset, size, old, old_size, .. } = change else { return };
    // A file that was removed or renamed has nothing to lose.
    let Ok(mut file) = OpenOptions::new().read(true).write(true).open(path) else { return };
    let kept = match tear {
        Some(Loss::Tail) => random.below(size as u64) as usize,
        _ => 0,
    };
    let mut at = kept;
    while at < size {
        let to_sector_end = SECTOR - (offset as usize + at) % SECTOR;
        let end = size.min(at + to_sector_end);
        if !matches!(tear, Some(Loss::Sectors)) || random.below(2) == 0 {
            let mut bytes = old.get(at..end.min(old.len())).unwrap_or_default().to_vec();
            bytes.resize(end - at, 0);
            file.seek(SeekFrom::Start(offset + at as u64)).expect("a place in a file");
            file.write_all(&bytes).expect("writable");
        }
        at = end;
    }
    // A file that grew by the write may end where it began.
    if tear.is_none() && old_size <= offset && random.below(2) == 0 {
        file.set_len(offset).expect("a file can be cut");
    }
}

impl DiskHook for Disk {
    fn before(&self, path: &Path, operation: DiskOperation) -> io::Result<()> {
        let mut state = self.state.lock().expect("no panic");
        if state.off {
            return Err(io::Error::other("the power is off"));
        }
        state.count += 1;
        let is_of = |change: &Change| match change {
            Change::Written { path: written, is_given_up, .. } => written == path && !is_given_up,
            Change::Removed { path: removed, .. } => removed.parent() == Some(path),
        };
        if let Some((number, error)) = state.fails
            && number == state.count
        {
            if operation == DiskOperation::Sync {
                // The operating system now considers the pages clean: no later sync writes them.
                state.unsynced.iter_mut().filter(|change| is_of(change)).for_each(Change::give_up);
            }
            return Err(io::Error::from_raw_os_error(error));
        }
        match operation {
            DiskOperation::Write { offset, size } => {
                let size = usize::try_from(size).expect("a write fits into memory");
                let (old, old_size) = read_at(path, offset, size)?;
                let path = path.to_owned();
                let is_given_up = false;
                let change = Change::Written { path, offset, size, old, old_size, is_given_up };
                state.unsynced.push(change);
            }
            DiskOperation::Sync => state.unsynced.retain(|change| !is_of(change)),
            DiskOperation::Remove => {
                let content = fs::read(path)?;
                state.unsynced.retain(|change| !is_of(change));
                state.unsynced.push(Change::Removed { path: path.to_owned(), content });
            }
            // raft-engine itself syncs the folder after a new file, which is not visible here.
            DiskOperation::Rename | DiskOperation::Create => {
                state.unsynced.retain(|change| matches!(change, Change::Written { .. }));
            }
            _ => {}
        }
        Ok(())
    }
}

fn read_at(path: &Path, offset: u64, size: usize) -> io::Result<(Vec<u8>, u64)> {
    let mut file = File::open(path)?;
    let file_size = file.metadata()?.len();
    file.seek(SeekFrom::Start(offset))?;
    let mut bytes = Vec::new();
    file.take(size as u64).read_to_end(&mut bytes)?;
    Ok((bytes, file_size))
}

/// Counters that prove that the test covers all cases.
#[derive(Debug, Default)]
struct CaseCounts {
    rounds: usize,
    failed: usize,
    unsynced_changes: usize,
    kept: usize,
    lost: usize,
    kinds_failed: BTreeMap<&'static str, usize>,
}

#[test]
fn a_log_that_loses_power_or_fails_holds_what_it_acknowledged() {
    let mut seen = CaseCounts::default();
    live_often(&mut seen);
    println!("{seen:?}");
    assert!(seen.failed > seen.rounds / 5 && seen.lost > seen.rounds / 10, "{seen:?}");
    assert!(seen.kept > seen.rounds / 10 && seen.unsynced_changes > seen.rounds, "{seen:?}");
}

/// Runs several logs, each many times.
fn live_often(seen: &mut CaseCounts) {
    let mut random = SplitMix64::new(SEED);
    for _ in 0..FOLDERS {
        let folder = TempDir::new().expect("a temporary folder");
        let mut held = StoreContent::default();
        for _ in 0..RUNS {
            held = live(folder.path(), &held, &mut random, seen);
            older_log_is_refused(folder.path());
        }
    }
}

/// Checks that a log which has lost its end since it was closed, or was replaced by an older copy,
/// is not accepted as the newest one. The folder itself does not change.
fn older_log_is_refused(folder: &Path) {
    let copy = TempDir::new().expect("a temporary folder");
    let older = TempDir::new().expect("a temporary folder");
    copy_files(folder, copy.path());
    let mut log = open_log(copy.path(), None).expect("it was opened before");
    copy_files(&copy.path().join("log"), &older.path().join("log"));
    let known = log.state().hard_state;
    let hard_state = HardState { term: Term::new(known.term.get() + 1), vote: 0, ..known };
    let batch = LogBatch { hard_state: Some(hard_state), ..LogBatch::default() };
    log.append(&batch, true).expect("the disk is sound");
    drop(log);
    fs::copy(copy.path().join("WATERMARK"), older.path().join("WATERMARK")).expect("a small file");
    let refused = open_log(older.path(), None).map(|log| log.state());
    assert_matches!(refused, Err(StorageError::Outdated { .. }));
}

/// Copies a folder recursively.
fn copy_files(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a new folder");
    for entry in fs::read_dir(from).expect("a folder").flatten() {
        let path = entry.path();
        let target = to.join(entry.file_name());
        if path.is_dir() {
            copy_files(&path, &target);
        } else {
            fs::copy(&path, target).expect("readable and writable");
        }
    }
}

/// Runs a log between two power failures; returns the content afterwards.
fn live(
    folder: &Path,
    held: &StoreContent,
    random: &mut SplitMix64,
    seen: &mut CaseCounts,
) -> StoreContent {
    let seed = random.draw();
    let fails = (random.below(2) == 0).then(|| {
        (1 + random.below(OPERATIONS_MAX), if random.below(2) == 0 { EIO } else { ENOSPC })
    });
    let disk = Disk::new(fails);
    let loss = [Loss::Nothing, Loss::Everything, Loss::Tail, Loss::Sectors];
    let loss = loss[random.below(4) as usize];
    let context = format!("seed {seed}, {fails:?}, {loss:?}");
    let steps = Member::steps(seed, held, random.below(CALLS_MAX) as usize + 1);
    let engine = engine_in_memory(&held.content);
    let mut done = 0;
    match open_log(folder, Some(Arc::clone(&disk) as Arc<dyn DiskHook>)) {
        Err(error) => {
            seen.failed += 1;
            assert!(matches!(error, StorageError::Io { .. }), "{context}: {error:?}");
        }
        Ok(mut log) => {
            for step in &steps {
                if let Err(error) = step.run(&mut log, &engine, &|| {}) {
                    assert_final(&mut log, step, &error, &context);
                    seen.failed += 1;
                    *seen.kinds_failed.entry(action(&error)).or_default() += 1;
                    break;
                }
                done += 1;
            }
            disk.turn_off();
        }
    }
    disk.turn_off();
    seen.unsynced_changes += disk.lose(loss, random);
    let kept = random.below(engine.unflushed_batches() as u64 + 1) as usize;
    engine.crash_keeping(kept);

    let log = open_log(folder, None).unwrap_or_else(|error| panic!("{context}: {error:?}"));
    let found = HeldLog::of(&log).unwrap_or_else(|error| panic!("{context}: {error:?}"));
    let Some(survival) = explain_log(&held.log, &steps, done, &found) else {
        panic!("{context}: no crash after {done} calls leaves {:?}", found.state);
    };
    seen.rounds += 1;
    if survival.at_risk > 0 {
        seen.kept += usize::from(survival.kept == survival.at_risk);
        seen.lost += usize::from(survival.kept < survival.at_risk);
    }
    StoreContent { log: found, content: content_of(&engine).expect("memory does not fail") }
}

/// Checks that the log refuses all calls after `error`: a repeated sync can succeed without the
/// bytes on disk.
fn assert_final(log: &mut dyn LogStore, step: &Step, error: &StorageError, context: &str) {
    let is_known = matches!(error, StorageError::Io { .. } | StorageError::Stopped { .. });
    assert!(is_known, "{context}: {error:?}");
    let start = log.state().start;
    for _ in 0..3 {
        let refusals = [
            step.run_on_log(log),
            log.begin().map(drop),
            log.append(&Default::default(), true),
            log.purge(start),
            log.reader().entries(LogIndex::new(1), LogIndex::new(2), 1).map(drop),
        ];
        for refusal in refusals {
            let is_refused = matches!(refusal, Err(StorageError::Stopped { .. }));
            assert!(is_refused, "{context}: {refusal:?} after {error:?}");
        }
    }
}

/// Returns the action that failed.
fn action(error: &StorageError) -> &'static str {
    match error {
        StorageError::Io { action, .. } => action,
        StorageError::Stopped { cause } => action(cause),
        _ => "something else",
    }
}

const SEED: u64 = 0x90e4;
const FOLDERS: usize = 20;
const RUNS: usize = 12;
const CALLS_MAX: u64 = 200;
const OPERATIONS_MAX: u64 = 200;
const SECTOR: usize = 512;
const EIO: i32 = 5;
const ENOSPC: i32 = 28;
