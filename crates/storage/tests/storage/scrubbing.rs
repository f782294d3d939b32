//! Scrubbing finds damage in open stores, and finds none in intact ones that are changing.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use quorate_storage::conformance::TABLES;
use quorate_storage::raft_engine_log::RaftEngineLog;
use quorate_storage::{
    Engine, EntryKind, LogBatch, LogEntry, LogStore, Remedy, Repair, ScrubStep, StorageError,
    WriteBatch,
};
use quorate_types::{LogIndex, LogPosition, Term};

use crate::disk::{list, small_files};

fn noise(mut seed: u64, size: usize) -> Vec<u8> {
    let next = |_| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        seed.to_be_bytes()[0]
    };
    (0..size).map(next).collect()
}

fn flip(path: &Path, offset: u64) {
    let file = File::options().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset).unwrap();
    file.write_all_at(&[byte[0] ^ 4], offset).unwrap();
}

fn files(folder: &Path, part: &str) -> Vec<PathBuf> {
    let names = list(folder).into_keys().filter(|name| name.to_string_lossy().contains(part));
    names.map(|name| folder.join(name)).collect()
}

/// Carries out a whole pass. Returns the number of its steps.
fn pass(step: impl Fn(&[u8]) -> Result<ScrubStep, StorageError>) -> Result<u64, StorageError> {
    let mut position = Vec::new();
    let mut count = 1;
    while let Some(next) = step(&position)?.next {
        position = next;
        count += 1;
    }
    Ok(count)
}

fn scrub(engine: &dyn Engine) -> Result<u64, StorageError> {
    pass(|from| engine.scrub(from, 64 << 10))
}

fn fill(engine: &dyn Engine, count: u64) {
    let mut batch = WriteBatch::new();
    for number in 0..count {
        batch.put(TABLES[number as usize % 2], format!("{number:04}"), noise(number, 1_000));
    }
    engine.write(&batch).unwrap();
    engine.flush().unwrap();
}

#[test]
fn a_damaged_checkpoint_is_written_again_from_memory() {
    let folder = tempfile::tempdir().unwrap();
    let engine = crate::checkpoint::open_engine(folder.path());
    fill(&*engine, 1_500);
    assert!(scrub(&*engine).unwrap() > 1);
    for (part, eighth) in (0..=8).map(|it| ("checkpoint-", it)).chain([("CURRENT", 4)]) {
        assert_eq!(scrub(&*engine).map(|_| engine.take_repairs()).unwrap(), []);
        let file = files(folder.path(), part).pop().unwrap();
        flip(&file, (file.metadata().unwrap().len() - 1) * eighth / 8);
        scrub(&*engine).unwrap();
        assert_eq!(Vec::from_iter(engine.take_repairs().into_iter().map(|it| it.path)), [file]);
        engine.flush().unwrap();
    }
    drop(engine);
    let engine = crate::checkpoint::open_engine(folder.path());
    assert_eq!(engine.view().unwrap().get(TABLES[0], b"0000").unwrap().unwrap(), noise(0, 1_000));
}

#[cfg(feature = "rocksdb")]
#[test]
fn damage_of_cached_table_files_is_found() {
    let folder = tempfile::tempdir().unwrap();
    let engine = crate::rocks::open_engine(folder.path());
    fill(&*engine, 200);
    let view = engine.view().unwrap();
    for number in 0..200 {
        view.get(TABLES[number % 2], format!("{number:04}").as_bytes()).unwrap().unwrap();
    }
    for file in files(folder.path(), ".sst") {
        let size = file.metadata().unwrap().len();
        // The filter, the index and the properties are near the end.
        let near_end = (1..8).map(|index| size - 200 * index);
        for offset in [0, size / 2, size - 1].into_iter().chain(near_end) {
            flip(&file, offset);
            let error = scrub(&*engine).expect_err(&format!("byte {offset} of {size}"));
            assert!(error.corruption().is_some(), "{error}");
            assert!(offset > size / 2 || error.corruption().unwrap().0 == file, "{error}");
            flip(&file, offset);
        }
    }
    assert!(scrub(&*engine).unwrap() > 2);
}

#[test]
fn no_damage_is_found_in_an_engine_that_is_changing() {
    #[cfg(feature = "rocksdb")]
    check_changing(crate::rocks::open_buffered);
    check_changing(crate::checkpoint::open_engine);
}

fn check_changing(open: fn(&Path) -> std::sync::Arc<dyn Engine>) {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path());
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| (0..30).for_each(|_| fill(&*engine, 100)));
        while !writer.is_finished() {
            scrub(&*engine).unwrap();
        }
    });
    assert_eq!(engine.take_repairs(), []);
}

fn append(log: &mut RaftEngineLog, count: u64) -> LogPosition {
    for _ in 0..count {
        let position = LogPosition::new(Term::new(1), log.state().last.next());
        let data = noise(position.index.get(), 2_000).into();
        let entries = vec![LogEntry { position, kind: EntryKind::Normal, data }];
        log.append(&LogBatch { entries, ..LogBatch::default() }, false).unwrap();
    }
    LogPosition::new(Term::new(1), log.state().last)
}

fn findings(log: &RaftEngineLog) -> Vec<Repair> {
    let reader = log.reader();
    pass(|from| reader.scrub(from)).unwrap();
    reader.take_repairs()
}

#[test]
fn damage_of_an_open_log_is_reported_once_and_does_not_stop_it() {
    for (index, offset) in [(0, 3), (0, 30), (1, 40_000), (2, 1_000)] {
        let folder = tempfile::tempdir().unwrap();
        let mut log = RaftEngineLog::open(folder.path(), small_files()).unwrap();
        append(&mut log, 70);
        assert_eq!(findings(&log), []);
        let file = files(folder.path(), ".raftlog").remove(index);
        flip(&file, offset);
        let found = Vec::from_iter(findings(&log).into_iter().map(|it| (it.path, it.remedy)));
        assert_eq!(found, [(file, Remedy::EntriesDropped)]);
        append(&mut log, 70);
        assert_eq!(findings(&log), []);
        let later = files(folder.path(), ".raftlog").remove(3);
        flip(&later, 1_000);
        assert_eq!(findings(&log)[0].path, later);
    }
}

#[test]
fn a_read_that_meets_damage_in_the_log_names_the_file() {
    let folder = tempfile::tempdir().unwrap();
    let mut log = RaftEngineLog::open(folder.path(), small_files()).unwrap();
    let last = append(&mut log, 70);
    let file = files(folder.path(), ".raftlog").remove(1);
    flip(&file, 1_000);
    let reader = log.reader();
    let error = reader.entries(LogIndex::new(1), last.index, u64::MAX).unwrap_err();
    assert_eq!(error.corruption().unwrap().0, file);
    assert_eq!(reader.take_repairs()[0].path, file);
    log.purge(last).unwrap();
    let end = append(&mut log, 3).index.next();
    assert_eq!(reader.entries(last.index.next(), end, u64::MAX).unwrap().len(), 3);
}

#[test]
fn no_damage_is_found_in_a_log_that_is_changing() {
    let folder = tempfile::tempdir().unwrap();
    let mut log = RaftEngineLog::open(folder.path(), small_files()).unwrap();
    let reader = log.reader();
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            // So many entries are kept that some are copied to other files.
            for round in 1..30 {
                append(&mut log, 40);
                let index = LogIndex::new(if round % 10 == 0 { round * 40 } else { round });
                if index > log.state().start.index {
                    log.purge(LogPosition::new(Term::new(1), index)).unwrap();
                }
            }
        });
        while !writer.is_finished() {
            pass(|from| reader.scrub(from)).unwrap();
        }
    });
    assert_eq!(findings(&log), []);
}
