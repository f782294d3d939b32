//! The checkpoint engine.

use std::path::Path;
use std::sync::Arc;
use std::{assert_matches, fs};

use quorate_storage::checkpoint::{CheckpointEngine, CheckpointMemory, CheckpointOptions};
use quorate_storage::conformance::{TABLES, engine_suite};
use quorate_storage::{
    Direction, Engine, KeyRange, RepeatedValues, Repetition, StorageError, Table, WriteBatch,
};
use quorate_types::{ByteSize, DataId};

use crate::disk::{FolderHarness, list};

#[test]
fn the_checkpoint_engine_conforms() {
    engine_suite(&|| Box::new(FolderHarness::new(open_engine)));
}

#[test]
fn it_conforms_without_the_memory_for_two_contents() {
    engine_suite(&|| Box::new(FolderHarness::new(|path| Arc::new(open_tight(path)))));
}

#[test]
fn readers_and_writers_wait_while_a_restore_is_read() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open_tight(folder.path());
    put(&engine, "key", b"old");
    let mut restore = engine.restore().unwrap();
    (0..50_000_u32).for_each(|key| restore.put(TABLES[0], &key.to_be_bytes(), b"").unwrap());
    restore.put(TABLES[0], b"key", b"new").unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while engine.get(TABLES[0], b"key").unwrap().unwrap() == "old" {
                put(&engine, "other", b"");
            }
        });
        scope.spawn(|| {
            while engine.view().unwrap().get(TABLES[0], b"key").unwrap().unwrap() == "old" {}
        });
        restore.commit().unwrap();
    });
}

fn open_tight(path: &Path) -> CheckpointEngine {
    let room = CheckpointMemory { room: Some(ByteSize::new(0)), repeats: None };
    CheckpointEngine::open_within(path, &TABLES, CheckpointOptions::default(), room)
        .expect("it opens")
}

pub(crate) fn open_engine(path: &Path) -> Arc<dyn Engine> {
    Arc::new(open(path).unwrap())
}

fn open(path: &Path) -> Result<CheckpointEngine, StorageError> {
    CheckpointEngine::open(path, &TABLES, CheckpointOptions::default())
}

fn put(engine: &CheckpointEngine, key: &str, value: &[u8]) {
    let mut batch = WriteBatch::new();
    batch.put(TABLES[0], key, value);
    engine.write(&batch).unwrap();
}

fn files(path: &Path) -> Vec<String> {
    list(path).keys().map(|name| name.to_str().unwrap().to_owned()).collect()
}

#[test]
fn one_checkpoint_stays_and_an_unchanged_content_is_not_written_again() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path()).unwrap();
    assert!(matches!(open(folder.path()), Err(StorageError::Locked { .. })));
    let checkpoint = |number: u32| {
        let name = format!("checkpoint-{number:016}");
        assert_eq!(files(folder.path()), ["CURRENT-GENERATION", "LOCK", &name]);
    };
    checkpoint(1);
    put(&engine, "key", b"value");
    engine.flush().unwrap();
    checkpoint(2);
    engine.flush().unwrap();
    checkpoint(2);
    drop(engine.restore().unwrap());
    checkpoint(2);
    drop(engine);
    // A crash while a checkpoint was written, or removed, leaves a file.
    fs::write(folder.path().join("checkpoint-0000000000000003"), "half").unwrap();
    let engine = open(folder.path()).unwrap();
    checkpoint(2);
    assert_eq!(engine.get(TABLES[0], b"key").unwrap().unwrap(), "value");
}

#[test]
fn damage_is_reported_with_file_and_offset() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path()).unwrap();
    for number in 0..20_000_u32 {
        put(&engine, &format!("{number:08}"), &[7; 20]);
    }
    engine.flush().unwrap();
    drop(engine);
    let file = folder.path().join("checkpoint-0000000000000002");
    let whole = fs::read(&file).unwrap();
    let check = |content: &[u8], at: usize| {
        fs::write(&file, content).unwrap();
        match open(folder.path()).map(drop) {
            Err(StorageError::Corrupt { path, offset, .. }) => {
                assert_eq!(path, file);
                assert!(offset <= at as u64, "damage at {at} is reported at {offset}");
                assert!(at as u64 - offset < 100_000, "{at} is reported at {offset}");
            }
            other => panic!("damage at {at} gives {other:?}"),
        }
    };
    let near_ends = (0..200).chain(whole.len() - 200..whole.len());
    for at in near_ends.chain((0..whole.len()).step_by(whole.len() / 50)) {
        let mut damaged = whole.clone();
        damaged[at] ^= 1 << (at % 8);
        check(&damaged, at);
        check(&whole[..at], at);
    }
    let longer = [&whole[..], b"x"].concat();
    check(&longer, whole.len());
    fs::write(&file, &whole).unwrap();
    let view = open(folder.path()).unwrap().view().unwrap();
    assert_eq!(view.count(TABLES[0], &KeyRange::all(), usize::MAX).unwrap().count, 20_000);
}

#[test]
fn a_lost_file_is_corruption_and_not_an_empty_store() {
    let check = |spoil: &dyn Fn(&Path), named: &str| {
        let folder = tempfile::tempdir().unwrap();
        let engine = open(folder.path()).unwrap();
        put(&engine, "key", b"");
        engine.flush().unwrap();
        drop(engine);
        spoil(folder.path());
        match open(folder.path()).map(drop) {
            Err(StorageError::Corrupt { path, .. }) => {
                assert!(path.ends_with(named), "{named} expected, found {}", path.display());
            }
            other => panic!("corruption of {named} expected, got {other:?}"),
        }
    };
    let newest = "checkpoint-0000000000000002";
    check(&|path| fs::remove_file(path.join("CURRENT-GENERATION")).unwrap(), newest);
    check(&|path| fs::write(path.join("CURRENT-GENERATION"), "7").unwrap(), "CURRENT-GENERATION");
    check(&|path| fs::remove_file(path.join(newest)).unwrap(), newest);
}

#[test]
fn a_store_belongs_to_one_data_folder() {
    let folder = tempfile::tempdir().unwrap();
    let open = |data_id: Option<u64>| {
        let options = CheckpointOptions { data_id: data_id.map(DataId::new) };
        let engine = CheckpointEngine::open(folder.path(), &TABLES, options)?;
        put(&engine, "key", b"");
        engine.flush()
    };
    open(None).unwrap();
    open(Some(1)).unwrap();
    open(None).unwrap();
    let refused = open(Some(2));
    assert_matches!(refused, Err(StorageError::Foreign { .. }));
    open(Some(1)).unwrap();
}

#[test]
fn tables_can_be_added_and_others_stay() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path()).unwrap();
    put(&engine, "key", b"1");
    engine.flush().unwrap();
    drop(engine);
    let new = Table("new");
    let options = CheckpointOptions::default();
    let engine = CheckpointEngine::open(folder.path(), &[new], options).unwrap();
    let mut batch = WriteBatch::new();
    batch.put(new, "key", "2");
    engine.write(&batch).unwrap();
    engine.flush().unwrap();
    drop(engine);
    let engine = open(folder.path()).unwrap();
    assert_eq!(engine.get(TABLES[0], b"key").unwrap().unwrap(), "1");
}

#[test]
fn a_view_stays_while_everything_changes() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path()).unwrap();
    (0..1_000).for_each(|number| put(&engine, &format!("{number:04}"), b"old"));
    let view = engine.view().unwrap();
    let mut batch = WriteBatch::new();
    batch.delete_range(TABLES[0], KeyRange::new("0100", "0900"));
    engine.write(&batch).unwrap();
    (0..100).for_each(|number| put(&engine, &format!("{number:04}"), b"new"));
    let rows = view.scan(TABLES[0], &KeyRange::all(), Direction::Backward);
    assert_eq!(rows.filter(|row| row.as_ref().unwrap().1 == "old").count(), 1_000);
    let now = engine.view().unwrap();
    let counted = now.count(TABLES[0], &KeyRange::new("0050", "0950"), 60).unwrap();
    assert_eq!((counted.count, counted.last.as_deref()), (60, Some(&b"0909"[..])));
}

#[cfg(feature = "rocksdb")]
#[test]
fn each_engine_refuses_a_folder_of_the_other() {
    use quorate_storage::rocks::{RocksEngine, RocksOptions};

    let rocks = |path: &Path| RocksEngine::open(path, &TABLES, RocksOptions::default()).map(drop);
    let other = |result: Result<(), StorageError>| match result {
        Err(StorageError::OtherEngine { found, expected, .. }) => (found, expected),
        other => panic!("another engine expected, got {other:?}"),
    };
    let folder = tempfile::tempdir().unwrap();
    let first = folder.path().join("first");
    let second = folder.path().join("second");
    rocks(&first).unwrap();
    assert_eq!(other(open(&first).map(drop)), ("rocksdb", "checkpoint"));
    open(&second).map(drop).unwrap();
    assert_eq!(other(rocks(&second)), ("checkpoint", "rocksdb"));
    // The same without the file that names the engine.
    for path in [&first, &second] {
        fs::remove_file(path.join("CURRENT-GENERATION")).unwrap();
    }
    assert!(matches!(open(&first).map(drop), Err(StorageError::Corrupt { .. })));
    assert!(matches!(rocks(&second), Err(StorageError::Corrupt { .. })));
}

#[test]
fn the_size_includes_the_replaced_rows_that_a_view_keeps() {
    let folder = tempfile::tempdir().unwrap();
    let room = CheckpointMemory { room: Some(ByteSize::mib(2)), repeats: None };
    let engine =
        CheckpointEngine::open_within(folder.path(), &TABLES, Default::default(), room).unwrap();
    let overwrite = |keys: u32| {
        for count in 0..1_000 {
            let mut batch = WriteBatch::new();
            batch.put(TABLES[0], format!("{:04}", count % keys), vec![7; 1_000]);
            engine.write(&batch).unwrap();
        }
        engine.size_bytes()
    };
    let plain = overwrite(1_000);
    let views = [(); 2].map(|()| engine.view().unwrap());
    assert!((10_000..20_000).contains(&(overwrite(10) - plain)));
    assert!((1_000_000..1_100_000).contains(&(overwrite(1_000) - plain)));
    drop(views);
    assert_eq!(engine.size_bytes(), plain);
}

/// The first byte of a copy is the key of its original, and the rest is repeated.
const REPEATS: RepeatedValues = RepeatedValues {
    originals: TABLES[0],
    copies: TABLES[1],
    find: |value| Some(Repetition { key: &value[..1], size: value.len() - 1 }),
};

fn open_sharing(path: &Path, room: Option<ByteSize>) -> CheckpointEngine {
    let memory = CheckpointMemory { room, repeats: Some(&REPEATS) };
    CheckpointEngine::open_within(path, &TABLES, Default::default(), memory).expect("it opens")
}

#[test]
fn it_conforms_while_it_shares_values() {
    engine_suite(&|| Box::new(FolderHarness::new(|path| Arc::new(open_sharing(path, None)))));
}

#[test]
fn a_repeated_value_counts_once_and_outlasts_its_original() {
    let original = [b"head", &[7; 10_000][..]].concat();
    let copy = [b"k", &[7; 10_000][..]].concat();
    let other = [b"k", &[8; 10_000][..]].concat();
    // With little room, a restore takes the way through its file.
    for room in [None, Some(ByteSize::new(0))] {
        let folder = tempfile::tempdir().unwrap();
        let engine = open_sharing(folder.path(), room);
        let check = |values: u64| {
            assert_eq!(engine.size_bytes() / 10_000, values);
            assert_eq!(engine.get(TABLES[1], b"1").unwrap().unwrap(), copy);
            assert_eq!(engine.get(TABLES[1], b"2").unwrap().unwrap(), other);
        };
        let mut restore = engine.restore().unwrap();
        restore.put(TABLES[0], b"k", &original).unwrap();
        restore.put(TABLES[1], b"1", &copy).unwrap();
        restore.put(TABLES[1], b"2", &other).unwrap();
        restore.commit().unwrap();
        check(2);
        put(&engine, "k", &[b"head", &[9; 10_000][..]].concat());
        check(3);
        let mut batch = WriteBatch::new();
        batch.put(TABLES[1], "1", &copy);
        batch.put(TABLES[0], "k", &original);
        engine.write(&batch).unwrap();
        check(2);
        assert_eq!(engine.get(TABLES[0], b"k").unwrap().unwrap(), original);
    }
}
