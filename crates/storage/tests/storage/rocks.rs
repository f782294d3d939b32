//! The RocksDB engine.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{assert_matches, fs};

use quorate_storage::buffer::{BufferOptions, BufferedEngine};
use quorate_storage::conformance::{TABLES, engine_suite};
use quorate_storage::rocks::{RocksEngine, RocksOptions};
use quorate_storage::{Direction, Engine, KeyRange, StorageError, Table, WriteBatch};
use quorate_types::{ByteSize, DataId};

use crate::disk::{FolderHarness, list};

#[test]
fn the_rocksdb_engine_conforms() {
    engine_suite(&|| Box::new(FolderHarness::new(open_engine)));
}

#[test]
fn rocksdb_behind_a_buffer_conforms() {
    engine_suite(&|| Box::new(FolderHarness::new(open_buffered)));
}

pub(crate) fn open_buffered(path: &Path) -> Arc<dyn Engine> {
    // With a small write buffer, RocksDB ingests the larger layers.
    let options = RocksOptions { write_buffer_size: ByteSize::mib(1), ..RocksOptions::default() };
    let below = Arc::new(RocksEngine::open(path, &TABLES, options).unwrap());
    let options = BufferOptions { layer_size: ByteSize::kib(2), ..BufferOptions::default() };
    Arc::new(BufferedEngine::new(below, &TABLES, options).unwrap())
}

pub(crate) fn open_engine(path: &Path) -> Arc<dyn Engine> {
    Arc::new(open(path).unwrap())
}

fn open(path: &Path) -> Result<RocksEngine, StorageError> {
    RocksEngine::open(path, &TABLES, RocksOptions::default())
}

fn put(engine: &RocksEngine, key: &str, value: Vec<u8>) {
    let mut batch = WriteBatch::new();
    batch.put(TABLES[0], key, value);
    engine.write(&batch).unwrap();
}

fn generations(path: &Path) -> Vec<String> {
    let names = fs::read_dir(path).unwrap().map(|entry| entry.unwrap().file_name());
    let mut names: Vec<String> = names.map(|name| name.into_string().unwrap()).collect();
    names.sort();
    names
}

/// RocksDB keeps no block that is larger than one shard of its cache.
#[cfg(target_os = "linux")]
#[test]
fn a_lookup_reads_little_of_a_file_whose_index_and_filter_exceed_the_cache() {
    let bytes_read = || {
        let counters = fs::read_to_string("/proc/thread-self/io").unwrap();
        counters.lines().find_map(|it| it.strip_prefix("rchar: ")?.parse::<u64>().ok()).unwrap()
    };
    let folder = tempfile::tempdir().unwrap();
    let options = RocksOptions { block_cache_size: ByteSize::mib(1), ..RocksOptions::default() };
    let engine = RocksEngine::open(folder.path(), &TABLES, options).unwrap();
    let mut restore = engine.restore().unwrap();
    for number in 0..1_000_000_u64 {
        restore.put(TABLES[0], &number.to_be_bytes(), &[7; 20]).unwrap();
    }
    restore.commit().unwrap();
    let before = bytes_read();
    for number in (0..1_000_000_u64).step_by(1_000) {
        assert!(engine.get(TABLES[0], &number.to_be_bytes()).unwrap().is_some());
    }
    let each = (bytes_read() - before) / 1_000;
    assert!(each < 16 << 10, "{each} bytes for each lookup");
}

#[test]
fn a_folder_in_use_is_locked_and_invalid_options_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path()).unwrap();
    assert!(matches!(open(folder.path()), Err(StorageError::Locked { .. })));
    drop(engine);
    let options = RocksOptions { block_cache_size: ByteSize::new(0), ..RocksOptions::default() };
    let result = RocksEngine::open(folder.path(), &TABLES, options);
    assert!(matches!(
        result,
        Err(StorageError::InvalidOption { field: "block_cache_size", found: 0, .. })
    ));
}

#[test]
fn leftovers_of_a_crashed_restore_are_removed() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path()).unwrap();
    put(&engine, "old", vec![]);
    engine.flush().unwrap();
    drop(engine);
    fs::create_dir(folder.path().join("generation-0000000000000002")).unwrap();
    fs::create_dir(folder.path().join("restore-0000000000000003")).unwrap();
    fs::write(folder.path().join("restore-0000000000000003/x.sst"), "x").unwrap();
    let engine = open(folder.path()).unwrap();
    assert!(engine.get(TABLES[0], b"old").unwrap().is_some());
    // Closing waits for the thread that removes folders.
    drop(engine);
    assert_eq!(generations(folder.path()), ["CURRENT-GENERATION", "generation-0000000000000001"]);
    let engine = open(folder.path()).unwrap();

    let view = engine.view().unwrap();
    let restore = engine.restore().unwrap();
    restore.commit().unwrap();
    let old = "generation-0000000000000001".to_owned();
    assert!(generations(folder.path()).contains(&old), "the view keeps the old generation");
    assert!(view.get(TABLES[0], b"old").unwrap().is_some());
    drop(view);
    drop(engine);
    assert_eq!(generations(folder.path()), ["CURRENT-GENERATION", "generation-0000000000000002"]);
}

#[test]
fn only_known_garbage_is_removed() {
    let folder = tempfile::tempdir().unwrap();
    let others = ["generation-backup", "generation-2", "restore-me", "restore-00000000000000003"];
    for name in others {
        fs::create_dir(folder.path().join(name)).unwrap();
    }
    let engine = open(folder.path()).unwrap();
    put(&engine, "key", vec![]);
    engine.flush().unwrap();
    drop(engine);
    drop(open(folder.path()).unwrap());
    assert!(others.iter().all(|name| folder.path().join(name).is_dir()));

    // A database that cannot be opened may contain data nevertheless.
    fs::remove_file(folder.path().join("CURRENT-GENERATION")).unwrap();
    fs::write(folder.path().join("generation-0000000000000001/CURRENT"), "?").unwrap();
    let before = list(folder.path());
    for _ in 0..2 {
        let refused = open(folder.path()).map(drop);
        assert_matches!(refused, Err(StorageError::Corrupt { .. }));
    }
    assert_eq!(list(folder.path()), before);
}

#[test]
fn a_first_generation_without_a_pointer_is_used() {
    let folder = tempfile::tempdir().unwrap();
    let first = folder.path().join("generation-0000000000000001");
    drop(open(folder.path()).unwrap());
    for is_whole in [true, false] {
        fs::remove_file(folder.path().join("CURRENT-GENERATION")).unwrap();
        if !is_whole {
            fs::remove_file(first.join("CURRENT")).unwrap();
        }
        drop(open(folder.path()).unwrap());
    }
}

#[test]
fn a_store_belongs_to_one_data_folder() {
    let folder = tempfile::tempdir().unwrap();
    let open = |data_id: Option<u64>| {
        let data_id = data_id.map(DataId::new);
        let options = RocksOptions { data_id, ..RocksOptions::default() };
        RocksEngine::open(folder.path(), &TABLES, options).map(drop)
    };
    open(None).unwrap();
    open(Some(1)).unwrap();
    open(None).unwrap();
    let refused = open(Some(2));
    assert_matches!(refused, Err(StorageError::Foreign { .. }));
    open(Some(1)).unwrap();
}

#[test]
fn a_current_that_names_a_lost_manifest_is_repaired() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path()).unwrap();
    put(&engine, "key", vec![]);
    engine.flush().unwrap();
    drop(engine);
    for content in ["MANIFEST-009999\n", "MANIFEST-000001\n", "MANIFEWT-000005\n"] {
        fs::write(folder.path().join("generation-0000000000000001/CURRENT"), content).unwrap();
        assert!(open(folder.path()).unwrap().get(TABLES[0], b"key").unwrap().is_some());
    }
}

#[test]
fn a_truncated_manifest_is_corruption_and_not_an_older_state() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path()).unwrap();
    for key in ["a", "b", "c"] {
        put(&engine, key, vec![]);
        engine.flush().unwrap();
    }
    drop(engine);
    let files = list(folder.path());
    let is_manifest = |name: &&PathBuf| name.to_string_lossy().contains("MANIFEST");
    let manifest = folder.path().join(files.keys().find(is_manifest).unwrap());
    let whole = fs::read(&manifest).unwrap();
    for size in (0..whole.len()).step_by(7) {
        fs::write(&manifest, &whole[..size]).unwrap();
        match open(folder.path()).map(drop) {
            Err(StorageError::Corrupt { path, .. }) => assert_eq!(path, manifest),
            other => panic!("cut to {size} of {}: {other:?}", whole.len()),
        }
    }
    fs::write(&manifest, &whole).unwrap();
    assert!(open(folder.path()).unwrap().get(TABLES[0], b"c").unwrap().is_some());
}

#[test]
fn a_lost_or_damaged_pointer_is_corruption_and_not_an_empty_store() {
    let check = |spoil: &dyn Fn(&Path), named: &str| {
        let folder = tempfile::tempdir().unwrap();
        let engine = open(folder.path()).unwrap();
        put(&engine, "key", vec![]);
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
    let first = "generation-0000000000000001";
    check(&|path| fs::remove_file(path.join("CURRENT-GENERATION")).unwrap(), first);
    check(&|path| fs::write(path.join("CURRENT-GENERATION"), "7").unwrap(), "CURRENT-GENERATION");
    check(&|path| fs::remove_dir_all(path.join(first)).unwrap(), first);
    check(&|path| fs::remove_file(path.join(first).join("CURRENT")).unwrap(), "CURRENT");
    check(&|path| fs::remove_file(table_file(path)).unwrap(), &name_of_table_file());
}

fn table_file(path: &Path) -> PathBuf {
    let files = list(path);
    let name = files.keys().find(|name| name.extension().is_some_and(|end| end == "sst"));
    path.join(name.unwrap())
}

fn name_of_table_file() -> String {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path()).unwrap();
    put(&engine, "key", vec![]);
    engine.flush().unwrap();
    table_file(folder.path()).file_name().unwrap().to_str().unwrap().to_owned()
}

#[test]
fn a_flipped_bit_in_a_table_file_is_reported_with_file_and_offset() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path()).unwrap();
    for number in 0..2_000_u32 {
        // Not compressible, so that there are many blocks.
        let value = (0..40).map(|at| (number.wrapping_mul(2_654_435_761) >> (at % 24)) as u8);
        put(&engine, &format!("{number:06}"), value.collect());
    }
    engine.flush().unwrap();
    drop(engine);
    let file = table_file(folder.path());
    let whole = fs::read(&file).unwrap();
    let mut with_offset = 0;
    let offsets = (0..whole.len()).step_by(whole.len() / 40);
    for at in offsets {
        let mut damaged = whole.clone();
        damaged[at] ^= 1 << (at % 8);
        fs::write(&file, damaged).unwrap();
        let result = open(folder.path()).and_then(|engine| {
            let view = engine.view()?;
            let pairs = view.scan(TABLES[0], &KeyRange::all(), Direction::Forward);
            let count = pairs.collect::<Result<Vec<_>, _>>()?.len();
            // Filters and statistics do not affect the content of the table.
            assert_eq!(count, 2_000, "damage at {at} was papered over");
            Ok(())
        });
        match result {
            Ok(()) => {}
            Err(StorageError::Corrupt { path, offset, .. }) => {
                assert_eq!(path, file, "damage at {at}");
                with_offset += u32::from(offset > 0 && offset <= at as u64);
            }
            Err(error) => panic!("damage at {at} is reported as {error:?}"),
        }
    }
    assert!(with_offset > 20, "most damage is in blocks with an offset: {with_offset}");
}

#[test]
fn tables_can_be_added_and_existing_ones_stay() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path()).unwrap();
    put(&engine, "key", vec![1]);
    engine.flush().unwrap();
    drop(engine);
    let new = Table("new");
    let engine = RocksEngine::open(folder.path(), &[new], RocksOptions::default()).unwrap();
    assert_eq!(engine.get(new, b"key").unwrap(), None);
    drop(engine);
    let engine = open(folder.path()).unwrap();
    assert_eq!(engine.get(TABLES[0], b"key").unwrap().as_deref(), Some(&[1][..]));
}

/// Simulates a power failure while RocksDB appends to its manifest: a sector of the new part is
/// missing.
#[test]
fn a_manifest_torn_by_a_power_failure_is_truncated() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path()).unwrap();
    put(&engine, "before", vec![1]);
    engine.flush().unwrap();
    let state = |name: &str| folder.path().join(name);
    let pointer = state("CURRENT-GENERATION");
    let database = state("generation-0000000000000001");
    let noted = fs::read(&pointer).unwrap();
    let current = fs::read_to_string(database.join("CURRENT")).unwrap();
    let list = database.join(current.trim_end());
    let durable = fs::read(&list).unwrap().len();
    // The manifest contains keys, so this makes it grow by some sectors.
    let later = "later".repeat(500);
    put(&engine, &later, vec![2]);
    engine.flush().unwrap();
    let whole = fs::read(&list).unwrap();
    drop(engine);
    let files: Vec<_> =
        fs::read_dir(&database).unwrap().map(|entry| entry.unwrap().path()).collect();
    let files: Vec<_> = files.into_iter().map(|path| (fs::read(&path).unwrap(), path)).collect();
    for sector in durable.div_ceil(512)..whole.len() / 512 {
        files.iter().for_each(|(content, path)| fs::write(path, content).unwrap());
        let mut torn = whole.clone();
        torn[sector * 512..(sector + 1) * 512].fill(0);
        fs::write(&list, torn).unwrap();
        fs::write(database.join("CURRENT"), &current).unwrap();
        fs::write(&pointer, &noted).unwrap();
        let engine = open(folder.path()).unwrap_or_else(|error| panic!("{sector}: {error:?}"));
        assert!(engine.get(TABLES[0], b"before").unwrap().is_some());
        assert_eq!(engine.get(TABLES[0], later.as_bytes()).unwrap(), None);
    }
    assert!(whole.len() > durable + 2048, "{durable} bytes, then {}", whole.len());
}

#[test]
fn bulk_reads_leave_the_cache_to_others() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path()).unwrap();
    (0..2_000).for_each(|key| put(&engine, &key.to_string(), vec![1; 4_096]));
    engine.flush().unwrap();
    let view = engine.view().unwrap();
    let before = engine.memory_bytes();
    assert_eq!(view.bulk_scan(TABLES[0], &KeyRange::all()).count(), 2_000);
    assert_eq!(view.bulk_count(TABLES[0], &KeyRange::all(), 5_000).unwrap().count, 2_000);
    assert!(engine.memory_bytes() < before + (1 << 20));
    assert_eq!(view.scan(TABLES[0], &KeyRange::all(), Direction::Forward).count(), 2_000);
    assert!(engine.memory_bytes() > before + (4 << 20));
}

#[test]
fn the_caches_of_a_view_count_as_memory_until_it_is_dropped() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path()).unwrap();
    let keys = (0..1_000).map(|key| key.to_string());
    keys.clone().for_each(|key| put(&engine, &key, vec![1; 1_000]));
    let view = engine.view().unwrap();
    let before = engine.memory_bytes();
    let megabytes = || engine.memory_bytes().saturating_sub(before) / 1_000_000;
    keys.for_each(|key| drop(view.get(TABLES[0], key.as_bytes()).unwrap()));
    assert_eq!(megabytes(), 1);
    for _ in 0..2 {
        assert_eq!(view.scan(TABLES[0], &KeyRange::all(), Direction::Forward).count(), 1_000);
    }
    assert_eq!(megabytes(), 2);
    drop(view);
    assert_eq!(megabytes(), 0);
}
