//! Replicas whose settings name another engine than their folders have.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread;

use quorate::error::StoreError;
use quorate::monitoring::Problem;
use quorate::repair::{RepairError, convert_engine};
use quorate::settings::Engine;
use quorate::{ByteSize, Client, Node, Range};
use quorate_storage::checkpoint::{CheckpointEngine, CheckpointOptions, has_checkpoints};
use quorate_storage::{Engine as _, Table, WriteBatch};

use super::fleet::{Fleet, eventually};

const DIRECTIONS: [(Engine, Engine); 2] =
    [(Engine::Checkpoint, Engine::RocksDb), (Engine::RocksDb, Engine::Checkpoint)];

fn start(fleet: &mut Fleet, pod: usize, engine: impl Into<Option<Engine>>) {
    fleet.start_with(pod, |config, replicas| (config.engine(engine), replicas));
}

fn engine_of(folder: &Path) -> Engine {
    match has_checkpoints(&folder.join("state")).expect("it is readable") {
        Some(true) => Engine::Checkpoint,
        Some(false) => Engine::RocksDb,
        None => panic!("there is no state"),
    }
}

fn has_remains(folder: &Path) -> bool {
    ["state-new", "state-old", "UNFINISHED"].iter().any(|name| folder.join(name).exists())
}

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().expect("cp runs").success());
}

fn count(db: &Client) -> i64 {
    db.range(Range::prefix("k/").count_only()).wait().expect("it serves").count
}

/// Returns the stopped replica of a cluster of one, with so many values of 100 kB.
fn stopped_with(engine: Engine, values: i64) -> Fleet {
    let mut fleet = Fleet::with(|replicas| replicas.voters(1));
    start(&mut fleet, 0, engine);
    for key in 0..values {
        fleet.client(0).put(format!("k/{key}"), vec![7; 100_000]).wait().expect("it serves");
    }
    fleet.stop(0);
    fleet
}

/// Writes through `db`, while `update` runs and a little longer.
fn under_writes(db: &Client, written: &AtomicI64, update: impl FnOnce()) {
    let is_over = AtomicBool::new(false);
    let write = || {
        let key = written.fetch_add(1, Ordering::Relaxed);
        db.put(format!("k/{key}"), vec![7; 1_000]).wait().expect("no write fails");
    };
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                write();
            }
        });
        let updated = std::panic::catch_unwind(std::panic::AssertUnwindSafe(update));
        is_over.store(true, Ordering::Relaxed);
        updated.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    });
    (0..20).for_each(|_| write());
}

#[test]
fn a_rolling_update_changes_the_engine_and_another_one_changes_it_back() {
    let mut fleet = Fleet::with(|replicas| replicas);
    (0..3).for_each(|pod| start(&mut fleet, pod, Engine::Checkpoint));
    fleet.await_roles([3, 0, 0]);
    let member = |fleet: &Fleet, pod| fleet.replica(pod).operator().unwrap().member_id();
    let written = AtomicI64::new(0);
    for (_, engine) in DIRECTIONS {
        for pod in 0..3 {
            let before = member(&fleet, pod);
            under_writes(&fleet.client((pod + 1) % 3), &written, || {
                fleet.stop(pod);
                start(&mut fleet, pod, engine);
                fleet.await_roles([3, 0, 0]);
            });
            assert_eq!((engine_of(&fleet.path(pod)), member(&fleet, pod)), (engine, before));
            assert!(!has_remains(&fleet.path(pod)));
            assert_eq!(count(&fleet.client(pod)), written.load(Ordering::Relaxed));
        }
        let all = |pod| fleet.client(pod).range(Range::prefix("k/")).wait().unwrap().kvs;
        assert!(all(0) == all(1) && all(1) == all(2));
    }
}

/// What a folder has as `state`, `state-new` and `state-old` after a crash in each step, and
/// whether it is sealed.
const STEPS: [([&str; 3], bool); 7] = [
    (["former", "partial", ""], false),
    (["former", "new", ""], false),
    (["former", "new", ""], true),
    (["", "new", "former"], true),
    (["new", "", "former"], true),
    (["new", "", "former"], false),
    (["new", "", "partial"], false),
];

#[test]
fn the_next_start_ends_a_conversion_that_was_interrupted_in_any_step() {
    for (former, new) in DIRECTIONS {
        let mut fleet = stopped_with(former, 3);
        let folder = fleet.path(0);
        let saved = |name: &str| folder.with_extension(name);
        copy(&folder.join("state"), &saved("former"));
        convert_engine(&folder, new).unwrap();
        fs::rename(folder.join("state"), saved("new")).unwrap();
        fs::rename(&folder, saved("rest")).unwrap();
        fs::create_dir(saved("partial")).unwrap();
        fs::write(saved("partial").join("checkpoint-0000000000000002"), "QUORCKPT").unwrap();
        for (states, is_sealed) in STEPS {
            for wanted in [None, Some(former), Some(new)] {
                copy(&saved("rest"), &folder);
                for (name, content) in ["state", "state-new", "state-old"].iter().zip(states) {
                    if !content.is_empty() {
                        copy(&saved(content), &folder.join(name));
                    }
                }
                if is_sealed {
                    fs::write(folder.join("UNFINISHED"), "convert-engine\n").unwrap();
                }
                start(&mut fleet, 0, wanted);
                let case = format!("{former} to {new}: {states:?}, {is_sealed}, {wanted:?}");
                assert_eq!(count(&fleet.client(0)), 3, "{case}");
                let default = if is_sealed || states[0] == "new" { new } else { former };
                assert_eq!(engine_of(&folder), wanted.unwrap_or(default), "{case}");
                assert!(!has_remains(&folder), "{case}");
                fleet.kill(0);
                fs::remove_dir_all(&folder).unwrap();
            }
        }
    }
}

/// This is what a build without RocksDB does, whatever its settings.
#[test]
fn a_sealed_conversion_is_taken_back_without_reading_the_new_state() {
    let mut fleet = stopped_with(Engine::Checkpoint, 3);
    let folder = fleet.path(0);
    for new in ["state-new", "state"] {
        fs::rename(folder.join("state"), folder.join("state-old")).unwrap();
        fs::create_dir_all(folder.join(new).join("generation-0000000000000001")).unwrap();
        fs::write(folder.join("UNFINISHED"), "convert-engine\n").unwrap();
        start(&mut fleet, 0, Engine::Checkpoint);
        assert_eq!(count(&fleet.client(0)), 3);
        assert!(engine_of(&folder) == Engine::Checkpoint && !has_remains(&folder));
        fleet.stop(0);
    }
}

#[test]
fn a_replica_whose_data_exceed_its_memory_keeps_rocksdb_and_says_so() {
    let mut fleet = stopped_with(Engine::RocksDb, 200);
    let start_with_memory = |fleet: &mut Fleet, mib| {
        fleet.start_with(0, |config, replicas| {
            (config.engine(Engine::Checkpoint).memory(ByteSize::mib(mib)), replicas)
        });
        fleet.await_roles([1, 0, 0]);
    };
    let is_it = |it: &Problem| matches!(it, Problem::EngineNotChanged { .. });
    start_with_memory(&mut fleet, 32);
    let problem = || fleet.replica(0).problems().into_iter().find(is_it);
    let text = eventually(problem, Option::is_some).unwrap().to_string();
    assert!(
        text.contains("more than the 16 MiB of memory") && text.contains("delete keys"),
        "{text}"
    );
    assert!(engine_of(&fleet.path(0)) == Engine::RocksDb && !has_remains(&fleet.path(0)));
    fleet.client(0).put("k/more", "").wait().unwrap();
    fleet.stop(0);
    start_with_memory(&mut fleet, 256);
    assert_eq!((engine_of(&fleet.path(0)), count(&fleet.client(0))), (Engine::Checkpoint, 201));
    assert!(!fleet.replica(0).problems().iter().any(is_it));
}

#[test]
fn a_node_names_the_remedy_for_a_folder_of_another_engine() {
    let fleet = stopped_with(Engine::Checkpoint, 1);
    let error = Node::open(fleet.config(0).engine(Engine::RocksDb)).unwrap_err().to_string();
    assert!(error.contains("quorate convert-engine"), "{error}");
}

#[test]
fn the_state_of_a_later_release_is_not_converted() {
    let fleet = stopped_with(Engine::Checkpoint, 1);
    let folder = &fleet.path(0);
    let options = CheckpointOptions::default();
    let state =
        CheckpointEngine::open(folder.join("state"), quorate_mvcc::TABLES, options).unwrap();
    let mut batch = WriteBatch::new();
    batch.put(Table("meta"), "format", u32::MAX.to_be_bytes());
    state.write(&batch).and_then(|()| state.flush()).unwrap();
    drop(state);
    let error = convert_engine(folder, Engine::RocksDb).unwrap_err();
    assert!(matches!(error, RepairError::Store(StoreError::NewerFormat { .. })), "{error}");
    assert!(engine_of(folder) == Engine::Checkpoint && !has_remains(folder));
}
