//! The log on raft-engine.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::{assert_matches, fs, io};

use quorate_storage::conformance::{LogUnderTest, log_suite};
use quorate_storage::memory::MemoryLog;
use quorate_storage::raft_engine_log::{
    DiskHook, DiskOperation, RaftEngineLog, RaftEngineLogOptions,
};
use quorate_storage::{
    EntryKind, HardState, LogBatch, LogEntry, LogReader, LogStore, StorageError,
};
use quorate_types::{ByteSize, LogIndex, LogPosition, Term};

use crate::disk::{CrashEffect, Disk, RaftEngineHarness, copy_folder, list, small_files};

/// The error code for too many open files, on Linux and macOS.
const EMFILE: i32 = 24;

#[test]
fn a_new_log_counts_incarnations_from_the_requested_number() {
    let folder = tempfile::tempdir().unwrap();
    let logs: [Box<dyn LogStore>; 2] =
        [Box::new(MemoryLog::new()), Box::new(open(folder.path()).unwrap())];
    for mut log in logs {
        assert_eq!(log.begin_at(700).unwrap(), 700);
        assert_eq!(log.begin_at(5).unwrap(), 701);
    }
}

#[test]
fn the_log_conforms_whatever_a_crash_keeps() {
    for mode in CrashEffect::ALL {
        log_suite(&|| Box::new(RaftEngineHarness::new(mode)));
    }
}

fn open(path: &Path) -> Result<RaftEngineLog, StorageError> {
    RaftEngineLog::open(path, small_files())
}

fn at(index: u64) -> LogPosition {
    LogPosition::new(Term::new(1), LogIndex::new(index))
}

/// Returns a batch with one entry of `size` bytes, and a hard state with its index.
fn batch(index: u64, size: usize) -> LogBatch {
    let data = vec![index as u8; size].into();
    let entry = LogEntry { position: at(index), kind: EntryKind::Normal, data };
    let hard_state = HardState { vote: index, ..HardState::default() };
    LogBatch { hard_state: Some(hard_state), entries: vec![entry], reset: None }
}

/// Checks that the log contains complete batches of [`batch`] up to its last index; returns that.
fn assert_whole(log: &RaftEngineLog) -> u64 {
    let state = log.state();
    assert_eq!(state.hard_state.vote, state.last.get(), "a batch is kept whole");
    let first = state.start.index.next();
    let found = log.reader().entries(first, state.last.next(), u64::MAX).unwrap();
    for (entry, index) in found.iter().zip(first.get()..) {
        assert_eq!(entry.position, at(index));
        assert!(entry.data.iter().all(|byte| *byte == index as u8), "entry {index}");
    }
    assert_eq!(found.len() as u64, state.last.get() - state.start.index.get());
    state.last.get()
}

/// Writes a log with batches of different sizes, and closes it. Returns the offset of each batch.
fn write_log(path: &Path, count: u64, sync: impl Fn(u64) -> bool) -> Vec<u64> {
    let disk = Arc::new(Disk::default());
    let hook = Arc::clone(&disk) as Arc<dyn DiskHook>;
    let mut log = RaftEngineLog::open_with_hook(path, small_files(), hook).unwrap();
    log.begin().unwrap();
    let mut starts = Vec::new();
    for index in 1..=count {
        let sync = sync(index);
        log.append(&batch(index, (index as usize * 7) % 60), false).unwrap();
        starts.push(disk.last_write().unwrap());
        if sync {
            log.append(&LogBatch::default(), true).unwrap();
        }
    }
    starts
}

fn only_file(path: &Path) -> PathBuf {
    path.join("0000000000000001.raftlog")
}

/// Opens a copy of the log with its file replaced by `content`.
fn open_spoiled(path: &Path, copy: &Path, content: &[u8]) -> Result<RaftEngineLog, StorageError> {
    let _ = fs::remove_dir_all(copy);
    copy_folder(path, copy);
    fs::write(only_file(copy), content).unwrap();
    open(copy)
}

#[test]
fn a_flipped_bit_never_loses_synced_batches() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("log");
    let copy = folder.path().join("copy");
    // The last batch that is recorded as synced is number 7; 8 to 10 may be lost.
    let starts = write_log(&path, 10, |index| index <= 7);
    let whole = fs::read(only_file(&path)).unwrap();
    let unsynced = starts[7] as usize;
    assert_eq!(assert_whole(&open_spoiled(&path, &copy, &whole).unwrap()), 10);
    let mut losses = 0;
    for at in (0..whole.len()).step_by(3) {
        let mut damaged = whole.clone();
        damaged[at] ^= 1 << (at % 8);
        match open_spoiled(&path, &copy, &damaged) {
            Err(StorageError::Corrupt { path, offset, .. }) => {
                assert_eq!(path, only_file(&copy), "damage at {at}");
                assert!(offset <= at as u64, "damage at {at} is reported at {offset}");
                let next = starts.iter().find(|start| **start > offset);
                assert!(next.is_none_or(|next| (at as u64) < *next), "{at} {offset}");
            }
            Ok(log) => {
                let last = assert_whole(&log);
                assert!(at >= unsynced && last >= 7, "damage at {at} lost {last}");
                losses += 1;
            }
            Err(error) => panic!("damage at {at} is reported as {error:?}"),
        }
    }
    assert!(losses > 50, "damage behind the last sync looks like a torn tail");
}

#[test]
fn a_torn_tail_of_any_length_is_truncated() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("log");
    let copy = folder.path().join("copy");
    let starts = write_log(&path, 6, |_| true);
    let whole = fs::read(only_file(&path)).unwrap();
    for length in (0..whole.len()).step_by(5) {
        for padding in [0, 3, 5_000] {
            let mut torn = whole[..length].to_vec();
            torn.resize(length + padding, 0);
            let mut log = open_spoiled(&path, &copy, &torn).unwrap();
            let last = assert_whole(&log);
            // Record 1 is that of `begin`; each batch is followed by the record of its sync.
            let expected = starts.iter().filter(|start| {
                let end = starts.iter().find(|next| next > start);
                end.is_some_and(|end| length as u64 >= *end)
            });
            assert!(last >= expected.count() as u64, "cut to {length}, the log ends at {last}");
            log.append(&batch(last + 1, 9), true).unwrap();
            drop(log);
            assert_eq!(assert_whole(&open(&copy).unwrap()), last + 1, "cut to {length}");
        }
    }
}

#[test]
fn damage_in_older_files_and_missing_files_are_reported() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("log");
    let copy = folder.path().join("copy");
    let mut log = open(&path).unwrap();
    for index in 1..=30 {
        log.append(&batch(index, 10_000), true).unwrap();
    }
    drop(log);
    let logs: Vec<PathBuf> = list(&path)
        .into_keys()
        .filter(|name| name.extension().unwrap_or_default() == "raftlog")
        .collect();
    assert!(logs.len() > 3, "{logs:?}");
    for name in &logs[..logs.len() - 1] {
        copy_folder(&path, &copy);
        let mut content = fs::read(copy.join(name)).unwrap();
        let at = content.len() / 2;
        content[at] ^= 4;
        fs::write(copy.join(name), content).unwrap();
        match open(&copy).map(drop) {
            Err(StorageError::Corrupt { path, offset, .. }) => {
                assert_eq!(path, copy.join(name));
                assert!(offset > 0 && offset <= at as u64);
            }
            other => panic!("damage in {} must be reported, got {other:?}", name.display()),
        }
        copy_folder(&path, &copy);
        fs::remove_file(copy.join(name)).unwrap();
        let result = open(&copy).map(drop);
        assert_matches!(result, Err(StorageError::Corrupt { .. }));
    }
}

#[test]
fn purging_frees_files_and_what_is_left_survives() {
    for mode in CrashEffect::ALL {
        let mut harness = RaftEngineHarness::new(mode);
        let mut log = harness.open();
        let size = |path: &Path| list(path).values().sum::<u64>();
        for index in 1..=400_u64 {
            log.append(&batch(index, 5_000), true).unwrap();
            if index > 20 {
                log.purge(at(index - 20)).unwrap();
            }
            if index % 97 == 0 {
                log = harness.crash(log);
                assert_eq!(log.state().last.get(), index);
                let first = LogIndex::new(index - 19);
                let left = log.reader().entries(first, LogIndex::new(index + 1), u64::MAX).unwrap();
                assert_eq!(left.len(), 20);
                assert!(left.iter().all(|entry| entry.data.len() == 5_000));
            }
        }
        // The thread that removes files may not have run yet; closing waits for it.
        let mut log = harness.close_and_reopen(log);
        log.purge(at(399)).unwrap();
        drop(log);
        // 2 MB were written. On a fast disk the thread does not keep up with that.
        let path = harness.path();
        assert!(size(&path) < 1_500_000, "{} bytes are left: {:?}", size(&path), list(&path));
    }
}

/// Lets no file be created for a while, as when the process has no descriptors left.
#[derive(Default)]
struct DescriptorHook {
    is_opened: AtomicBool,
    refused: AtomicU64,
}

impl DiskHook for DescriptorHook {
    fn before(&self, _: &Path, operation: DiskOperation) -> io::Result<()> {
        let lacks = operation == DiskOperation::Create && self.is_opened.load(Ordering::SeqCst);
        if lacks && self.refused.fetch_add(1, Ordering::SeqCst) % 3 < 2 {
            return Err(io::Error::from_raw_os_error(EMFILE));
        }
        Ok(())
    }
}

#[test]
fn the_log_waits_for_free_file_descriptors() {
    let folder = tempfile::tempdir().unwrap();
    let hook = Arc::new(DescriptorHook::default());
    let disk = Arc::clone(&hook) as Arc<dyn DiskHook>;
    let mut log = RaftEngineLog::open_with_hook(folder.path(), small_files(), disk).unwrap();
    log.begin().unwrap();
    hook.is_opened.store(true, Ordering::SeqCst);
    for index in 1..=20 {
        log.append(&batch(index, 20_000), true).unwrap();
    }
    assert!(hook.refused.load(Ordering::SeqCst) >= 9, "it begins several files");
    assert_eq!(assert_whole(&log), 20);
    drop(log);
    assert_eq!(assert_whole(&open(folder.path()).unwrap()), 20);
}

#[test]
fn several_logs_can_be_read_on_one_thread() {
    let folder = tempfile::tempdir().unwrap();
    let mut logs: Vec<RaftEngineLog> =
        ["a", "b"].iter().map(|name| open(&folder.path().join(name)).unwrap()).collect();
    for (log, byte) in logs.iter_mut().zip([1, 2]) {
        let mut batch = batch(1, 100);
        batch.entries[0].data = vec![byte; 100].into();
        log.append(&batch, true).unwrap();
    }
    for (log, byte) in logs.iter().zip([1, 2]) {
        let found = log.reader().entries(LogIndex::new(1), LogIndex::new(2), 1).unwrap();
        assert_eq!(found[0].data, vec![byte; 100]);
    }
}

#[test]
fn a_folder_in_use_is_locked_and_invalid_options_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let log = open(folder.path()).unwrap();
    assert!(matches!(open(folder.path()), Err(StorageError::Locked { .. })));
    let reader: Arc<dyn LogReader> = log.reader();
    drop(log);
    assert!(matches!(open(folder.path()), Err(StorageError::Locked { .. })));
    drop(reader);
    open(folder.path()).unwrap();
    let options = RaftEngineLogOptions { target_file_size: ByteSize::new(1), ..small_files() };
    let result = RaftEngineLog::open(folder.path(), options).map(drop);
    assert!(matches!(result, Err(StorageError::InvalidOption { field: "target_file_size", .. })));
}
