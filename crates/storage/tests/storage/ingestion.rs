//! Sorted changes that RocksDB ingests as files.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{assert_matches, fs};

use quorate_storage::rocks::{RocksEngine, RocksOptions, TableKinds};
use quorate_storage::{Direction, Engine, KeyRange, StorageError, Table, WriteBatch, WriteOp};
use quorate_types::{ByteSize, SplitMix64};

const FIRST: Table = Table("first");
const SECOND: Table = Table("second");

/// Large enough to be ingested.
static VALUE: [u8; 1 << 20] = [7; 1 << 20];

const OPS: [WriteOp<'static>; 3] = [
    WriteOp::Delete { table: FIRST, key: b"deleted" },
    WriteOp::Put { table: FIRST, key: b"new", value: &VALUE },
    WriteOp::Put { table: SECOND, key: b"", value: b"" },
];

fn open(path: &Path, tables: &[Table]) -> Result<RocksEngine, StorageError> {
    RocksEngine::open(path, tables, RocksOptions::default())
}

fn await_merges(engine: &RocksEngine) {
    let begun = Instant::now();
    while engine.is_reclaiming() {
        assert!(begun.elapsed() < Duration::from_mins(2));
        std::thread::sleep(Duration::from_millis(5));
    }
}

fn table_files(path: &Path) -> BTreeSet<PathBuf> {
    let entries = fs::read_dir(path.join("generation-0000000000000001")).unwrap();
    let paths = entries.map(|it| it.unwrap().path());
    paths.filter(|it| it.extension() == Some("sst".as_ref())).collect()
}

/// Opens a new engine with two keys that are not flushed.
fn filled(path: &Path, tables: &[Table]) -> RocksEngine {
    let engine = open(path, tables).unwrap();
    let mut batch = WriteBatch::new();
    batch.put(FIRST, "deleted", "1");
    batch.put(FIRST, "kept", "2");
    engine.write(&batch).unwrap();
    engine
}

/// Leaves an ingestion that has stopped after its first file, because a table is missing.
fn interrupt(path: &Path) {
    let engine = filled(path, &[FIRST]);
    engine.write_sorted(&OPS).unwrap_err();
    assert!(matches!(engine.flush(), Err(StorageError::Stopped { .. })));
}

fn assert_complete(path: &Path) {
    let engine = open(path, &[FIRST, SECOND]).unwrap();
    let size = |table, key: &str| engine.get(table, key.as_bytes()).unwrap().map(|it| it.len());
    let sizes = [size(FIRST, "deleted"), size(FIRST, "kept"), size(FIRST, "new"), size(SECOND, "")];
    assert_eq!(sizes, [None, Some(1), Some(VALUE.len()), Some(0)]);
    assert!(!path.join("ingest").exists());
}

#[test]
fn ingested_changes_are_durable_with_earlier_batches_and_hidden_from_earlier_views() {
    let folder = tempfile::tempdir().unwrap();
    let engine = filled(folder.path(), &[FIRST, SECOND]);
    let view = engine.view().unwrap();
    engine.write_sorted(&OPS).unwrap();
    assert!(view.get(FIRST, b"deleted").unwrap().is_some());
    assert_eq!([view.get(FIRST, b"new").unwrap(), view.get(SECOND, b"").unwrap()], [None, None]);
    drop((view, engine));
    assert_complete(folder.path());
}

#[test]
fn views_stay_the_same_while_files_are_added_within_and_beyond_a_table() {
    let folder = tempfile::tempdir().unwrap();
    let mut random = SplitMix64::new(1);
    let mut keys = BTreeSet::new();
    for opening in 0..3 {
        let engine = open(folder.path(), &[FIRST, SECOND]).unwrap();
        let mut views = vec![(engine.view().unwrap(), keys.clone())];
        for step in 0..12 {
            let key = &[opening * 12 + step + random.below(5) as u8];
            // Only the long value is ingested.
            let value = &VALUE[..if random.below(4) == 0 { 1 } else { VALUE.len() }];
            engine.write_sorted(&[WriteOp::Put { table: FIRST, key, value }]).unwrap();
            keys.insert(key[0]);
            views.push((engine.view().unwrap(), keys.clone()));
        }
        for (view, expected) in views {
            for direction in [Direction::Forward, Direction::Backward] {
                let rows = view.scan(FIRST, &KeyRange::all(), direction);
                assert_eq!(rows.map(|row| row.unwrap().0[0]).collect::<BTreeSet<_>>(), expected);
            }
            assert_eq!(view.count(FIRST, &KeyRange::all(), 99).unwrap().count, expected.len());
            assert!((0..50).filter(|key| view.get(FIRST, &[*key]).unwrap().is_some()).eq(expected));
        }
        engine.flush().unwrap();
    }
}

#[test]
fn ingested_deletions_free_their_disk_space() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path(), &[FIRST, SECOND]).unwrap();
    let mut random = SplitMix64::new(1);
    let value: Vec<u8> = (0..1 << 17).flat_map(|_| random.draw().to_le_bytes()).collect();
    let keys = [b"a", b"b", b"c", b"d"];
    engine
        .write_sorted(&keys.map(|key| WriteOp::Put { table: FIRST, key, value: &value }))
        .unwrap();
    assert!(engine.size_bytes() > 4 << 20);
    let deletions = keys.map(|key| WriteOp::Delete { table: FIRST, key });
    let put = WriteOp::Put { table: SECOND, key: b"a", value: &VALUE };
    engine.write_sorted(&[&deletions[..], &[put]].concat()).unwrap();
    engine.flush().unwrap();
    let begun = Instant::now();
    while engine.size_bytes() > 1 << 20 {
        assert!(begun.elapsed() < Duration::from_secs(60), "{} bytes stay", engine.size_bytes());
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn opening_completes_an_interrupted_ingestion() {
    let folder = tempfile::tempdir().unwrap();
    interrupt(folder.path());
    assert_complete(folder.path());
    assert_complete(folder.path());
}

#[test]
fn an_interrupted_ingestion_without_one_of_its_files_is_corruption() {
    let folder = tempfile::tempdir().unwrap();
    interrupt(folder.path());
    fs::remove_file(folder.path().join("ingest/second.sst")).unwrap();
    let error = open(folder.path(), &[FIRST, SECOND]).unwrap_err();
    assert_matches!(error, StorageError::Corrupt { .. });
    assert!(error.to_string().contains("expected 2 table files, found 1"), "{error}");
}

#[test]
fn a_scattered_table_is_merged_later() {
    let files_count = |scattered: &'static [Table], ingestions: usize| {
        let folder = tempfile::tempdir().unwrap();
        let options = RocksOptions::default();
        let kinds = TableKinds { scattered, ..TableKinds::default() };
        let engine = RocksEngine::open_tuned(folder.path(), &[FIRST], kinds, options).unwrap();
        for _ in 0..ingestions {
            engine.write_sorted(&OPS[1..2]).unwrap();
            await_merges(&engine);
        }
        drop(engine);
        table_files(folder.path()).len()
    };
    let disk = rustix::fs::statvfs(std::env::temp_dir()).unwrap();
    let merged = if disk.f_blocks * disk.f_frsize >= 16 << 30 { 12 } else { 8 };
    assert_eq!(
        [files_count(&[], 9), files_count(&[FIRST], merged - 1), files_count(&[FIRST], merged + 1)],
        [1, merged - 1, 1]
    );
}

#[test]
fn a_table_that_grows_and_loses_its_oldest_rows_keeps_the_files_between() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path(), &[FIRST]).unwrap();
    let append = |number: u8| {
        let (old, new) = ([number.saturating_sub(24)], [number]);
        let ops = [
            WriteOp::Delete { table: FIRST, key: &old },
            WriteOp::Put { table: FIRST, key: &new, value: &VALUE },
        ];
        let view = engine.view().unwrap();
        engine.write_sorted(&ops[usize::from(number < 24)..]).unwrap();
        assert_eq!(view.get(FIRST, &new).unwrap(), None);
        assert!(number == 0 || view.get(FIRST, &old).unwrap().is_some());
        drop(view);
        await_merges(&engine);
    };
    (0..24).for_each(append);
    let before = table_files(folder.path());
    (24..40).for_each(append);
    let view = engine.view().unwrap();
    let keys = view.scan(FIRST, &KeyRange::all(), Direction::Forward).map(|it| it.unwrap().0[0]);
    assert!(keys.eq(16..40));
    drop((view, engine));
    // Up to seven files of deletions wait for a compaction.
    let kept = table_files(folder.path()).intersection(&before).count();
    assert!((8..=15).contains(&kept), "{kept} of {} files are kept", before.len());
}

#[test]
fn a_deletion_rewrites_only_a_part_of_a_merged_table() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path(), &[FIRST]).unwrap();
    let mut random = SplitMix64::new(1);
    let value: Vec<u8> = (0..1 << 17).flat_map(|_| random.draw().to_le_bytes()).collect();
    let keys: Vec<[u8; 1]> = (0..40).map(|number| [number]).collect();
    let puts = keys.iter().map(|key| WriteOp::Put { table: FIRST, key, value: &value });
    engine.write_sorted(&Vec::from_iter(puts)).unwrap();
    drop(engine);
    let files_without = |key: &[u8]| {
        let engine = open(folder.path(), &[FIRST]).unwrap();
        engine.write_sorted(&[WriteOp::Delete { table: FIRST, key }]).unwrap();
        engine.flush().unwrap();
        await_merges(&engine);
        drop(engine);
        table_files(folder.path())
    };
    let (before, after) = (files_without(&[1]), files_without(&[38]));
    let size = |file: &PathBuf| fs::metadata(file).unwrap().len();
    let [written, kept]: [u64; 2] =
        [after.difference(&before).map(size).sum(), after.intersection(&before).map(size).sum()];
    assert!(written + kept < 39 << 20 && written < 18 << 20, "{written} bytes beside {kept}");
}

#[test]
fn sorted_deletions_of_short_keys_take_little_memory() {
    let folder = tempfile::tempdir().unwrap();
    let options = RocksOptions { write_buffer_size: ByteSize::mib(16), ..RocksOptions::default() };
    let engine = RocksEngine::open(folder.path(), &[FIRST], options).unwrap();
    let keys: Vec<[u8; 8]> = (0..400_000).map(u64::to_be_bytes).collect();
    let mut peak = 0;
    for keys in keys.chunks(40_000) {
        let deletions = keys.iter().map(|key| WriteOp::Delete { table: FIRST, key });
        engine.write_sorted(&Vec::from_iter(deletions)).unwrap();
        peak = engine.memory_bytes().max(peak);
    }
    // Those of a single call are not worth a file.
    assert!((1 << 20..6 << 20).contains(&peak), "{peak} bytes");
}
