//! Limits for the memory of work on much data.
//!
//! It is that of the whole process, so this program has only one test.

#![cfg(feature = "rocksdb")]

use std::alloc::System;
use std::sync::Arc;
use std::time::Duration;

use quorate::error::KvError;
use quorate::{ByteSize, Config, Error, Node, Range, put};
use quorate_kv_api::{
    Command, DeleteRangeRequest, PutRequest, RangeRequest, SortOrder, SortTarget, TxnRequest,
};
use quorate_mvcc::{StagedSnapshot, Store, TABLES};
use quorate_storage::checkpoint::{CheckpointEngine, CheckpointMemory, CheckpointOptions};
use quorate_types::{
    CommandId, CommittedEntry, LogIndex, LogPosition, LoggedCommand, MemberId, Term,
};
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};
use tempfile::TempDir;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

#[test]
fn a_snapshot_a_sorted_range_an_undo_and_a_deletion_take_little_memory() {
    let folders = [(); 3].map(|()| TempDir::new().unwrap());
    let [source, mut target] = [1, 2].map(|byte| filled(&folders[byte as usize], byte));
    within_mib(16, || {
        let mut snapshot = source.snapshot().unwrap();
        let mut staged = StagedSnapshot::begin(target.engine()).unwrap();
        while let Some(block) = snapshot.next_block().unwrap() {
            staged.push_block(&block).unwrap();
        }
        target.install(staged).unwrap();
    });
    assert_eq!(target.reader().hash(0).unwrap(), source.reader().hash(0).unwrap());

    let config = Config::new(folders[0].path()).memory(ByteSize::mib(32));
    let db = Node::open(config.request_timeout(Duration::from_mins(10))).unwrap();
    for part in 0..400 {
        let puts = (0..100).map(|it| put(format!("k/{part}/{it}"), vec![7; 1_200]));
        puts.fold(db.txn(), |txn, put| txn.then(put)).commit().wait().unwrap();
    }
    let newest = Range::prefix("k/").sort(SortTarget::Mod, SortOrder::Descend).limit(1);
    assert_eq!(within_mib(16, || db.range(newest).wait().unwrap()).kvs[0].key, "k/399/0");

    db.delete_prefix("k/").wait().unwrap();
    let deletion = db.put("k/5/0", "new").wait().unwrap().header.revision - 1;
    db.put("k/99/0", "new").wait().unwrap();
    let undo = db.undo("k/", deletion);
    let plan = within_mib(24, || undo.plan().wait().unwrap());
    assert_eq!((plan.put, plan.conflicts.len()), (39_998, 2));
    let refused = undo.commit().wait();
    assert!(matches!(refused, Err(Error::Refused(KvError::UndoConflict { count: 2, .. }))));
    let undone = within_mib(32, || undo.skip_conflicts().commit().wait().unwrap());
    assert_eq!((undone.put, undone.skipped), (39_998, 2));

    check_deletion(false);
    check_deletion(true);
}

/// Checks that a deletion takes what the store says, and half of that while memory is short.
fn check_deletion(is_memory_short: bool) {
    let folder = TempDir::new().expect("there is a disk");
    let engine = CheckpointEngine::open(folder.path(), TABLES, CheckpointOptions::default());
    let store = Store::open(Arc::new(engine.expect("it opens"))).expect("it is empty");
    let mut store = store.with_part_size(ByteSize::kib(512));
    for sequence in 1..=100 {
        let put = |key| PutRequest::new(format!("{sequence:050}/{key:04}"), "sixteen bytes ..");
        let success = (0..1_000).map(|key| put(key).into()).collect();
        apply(&mut store, sequence, &TxnRequest { success, ..TxnRequest::default() }.into());
    }
    let reader = store.reader();
    reader.set_memory_capacity(is_memory_short.then(|| reader.size_bytes()));
    let stated_mib = (reader.deletion_size().expect("it is in memory") >> 20) as usize;
    let limit = if is_memory_short { stated_mib * 2 / 3 } else { stated_mib * 9 / 8 };
    within_mib(limit, || apply(&mut store, 101, &DeleteRangeRequest::prefix("0").into()));
    assert_eq!(
        reader
            .range(&RangeRequest { range_end: "1".into(), ..RangeRequest::key("0") })
            .expect("it reads")
            .count,
        0
    );
}

fn apply(store: &mut Store, sequence: u64, command: &Command) {
    let id = CommandId { origin: MemberId::new(1), incarnation: 1, sequence };
    let commands = vec![LoggedCommand { id, floor: sequence, payload: command.to_payload() }];
    let position = LogPosition::new(Term::new(1), LogIndex::new(sequence));
    let entry = CommittedEntry { position, commands, membership: None };
    store.apply_entries(&[entry], &mut Vec::new()).expect("it is applied");
}

/// Returns a store on the checkpoint engine with 30 MB of this byte.
fn filled(folder: &TempDir, byte: u8) -> Store {
    let room = CheckpointMemory {
        room: Some(ByteSize::mib(64)),
        repeats: Some(&quorate_mvcc::REPEATED_VALUES),
    };
    let engine =
        CheckpointEngine::open_within(folder.path(), TABLES, CheckpointOptions::default(), room);
    let mut store = Store::open(Arc::new(engine.expect("it opens"))).expect("it is empty");
    for sequence in 1..=300 {
        let put = PutRequest::new(sequence.to_string(), vec![byte; 100_000]);
        apply(&mut store, sequence, &put.into());
    }
    store
}

/// Samples the allocated memory during `work`. A busy machine only misses samples.
#[track_caller]
fn within_mib<T: Send>(limit: usize, work: impl FnOnce() -> T + Send) -> T {
    // A delay between the two counters lowers a sample, and raises the start.
    let freed = ALLOCATOR.stats().bytes_deallocated;
    let before = ALLOCATOR.stats().bytes_allocated - freed;
    let mut peak = 0;
    let result = std::thread::scope(|scope| {
        let working = scope.spawn(work);
        while !working.is_finished() {
            let allocated = ALLOCATOR.stats().bytes_allocated;
            peak = peak.max(allocated.saturating_sub(ALLOCATOR.stats().bytes_deallocated + before));
            std::thread::sleep(Duration::from_micros(200));
        }
        working.join().expect("the work succeeds")
    });
    eprintln!("{} of {limit} MiB", peak >> 20);
    assert!(peak <= limit << 20);
    result
}
