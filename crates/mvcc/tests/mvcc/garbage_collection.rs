//! Garbage collection after compaction: its cost, what it keeps, and its behaviour after failures.

use std::io::ErrorKind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use quorate_kv_api::{
    CommandResponse, CompactionRequest, DeleteRangeRequest, KvError, PutRequest, RangeRequest,
    RequestOp, TxnRequest,
};
use quorate_mvcc::{GarbageCollector, StoreError};

use crate::harness::{TestStore, dump, hash, open};
use crate::snapshots::{blocks, stage};

fn put(single: &mut TestStore, key: &str, value: &str) {
    let request = PutRequest::new(key.to_owned(), value.to_owned());
    single.apply(request).expect("puts are accepted");
}

fn delete(single: &mut TestStore, key: &'static str, range_end: &'static str) {
    let request =
        DeleteRangeRequest { key: key.into(), range_end: range_end.into(), prev_kv: false };
    single.apply(request).expect("deletions are accepted");
}

fn compact(single: &mut TestStore, revision: i64) -> Result<i64, KvError> {
    match single.apply(CompactionRequest { revision, physical: false })? {
        CommandResponse::Compaction(response) => Ok(response.header.revision),
        other => panic!("a compaction is answered as one: {other:?}"),
    }
}

/// Completes garbage collection and returns the number of steps.
fn collect_all(collector: &GarbageCollector, records_max: usize) -> usize {
    let mut steps = 1;
    while collector.step(records_max).expect("memory does not fail") {
        steps += 1;
    }
    steps
}

fn history_count(single: &TestStore) -> usize {
    dump(&single.engine).iter().filter(|(table, ..)| *table == "history").count()
}

#[test]
fn compaction_responses_equal_those_of_etcd() {
    let mut single = TestStore::new();
    let refused =
        |requested, compact_revision| Err(KvError::Compacted { requested, compact_revision });
    assert_eq!(compact(&mut single, -1), refused(-1, -1));
    assert_eq!(compact(&mut single, 2), Err(KvError::FutureRevision { requested: 2, current: 1 }));
    assert_eq!(compact(&mut single, 0), Ok(1));
    assert_eq!(compact(&mut single, 0), refused(0, 0));
    put(&mut single, "a", "1");
    assert_eq!(compact(&mut single, -1), refused(-1, 0));
    assert_eq!(compact(&mut single, 1), Ok(2));
    assert_eq!(single.store.reader().compact_revision(), 1);
}

/// Actions, followed by the hashes of etcd 3.5.1 after it has finished its compactions. Revision 0
/// means the current one. etcd refuses to hash the compact revision by its number.
type HashCase = (&'static [&'static str], &'static [(i64, u32)]);

const HASHES: &[&[HashCase]] = &[
    &[
        (&["a=1", "b=2", "a=3", "-b", "b=4", "c=5"], &[(4, 0x7b5c_bf9c), (5, 0x4318_8ed4)]),
        (&[], &[(2, 0x9a39_6dd7), (3, 0x6cee_d8d6), (6, 0x68a7_a552), (0, 0x74e2_795b)]),
        (&["@4"], &[(5, 0x578e_a8d2), (6, 0x595d_dbc4), (7, 0xda15_3d66), (0, 0xda15_3d66)]),
        (&["a=6", "@5"], &[(6, 0xc15f_aa32), (7, 0x6ef3_9693), (8, 0x5103_5b87)]),
        (&["@8"], &[(0, 0x5103_5b87)]),
    ],
    &[
        (&["a=1", "b=2", "-b", "c=3", "@4"], &[(5, 0x425f_deae), (0, 0x425f_deae)]),
        (&["@5"], &[(0, 0x425f_deae)]),
    ],
    &[
        // No key exists at revisions 5 and 7, so the changes current at the compact revision are
        // included there.
        (&["a=1", "b=2", "a=3", "@4", "-a c"], &[(5, 0x9f3b_bcdf), (0, 0x9f3b_bcdf)]),
        (&["a=4"], &[(5, 0x9f3b_bcdf), (6, 0x3c56_abfc)]),
        (&["-a"], &[(5, 0x9f3b_bcdf), (6, 0x3c56_abfc), (7, 0xe6c1_ac87)]),
        (&["@5"], &[(6, 0x499b_00f0), (7, 0x4374_e1e4)]),
        (&["@7"], &[(0, 0x40a4_756d)]),
    ],
    &[
        (&["a=1", "a=2", "-a", "@4"], &[(0, 0x40a4_756d)]),
        (&["b=1"], &[(5, 0x2fba_919d), (0, 0x2fba_919d)]),
    ],
    &[
        (&["a=1", "-a", "a=2", "-a", "a=3", "b=1", "@4"], &[(5, 0x5196_be09), (6, 0x2a29_c22e)]),
        (&[], &[(7, 0x399c_f5cf)]),
        (&["@6"], &[(7, 0x2280_3f04)]),
    ],
    &[(&["@0"], &[(0, 0x40a4_756d), (1, 0x40a4_756d)]), (&["a=1", "@1"], &[(2, 0x9a39_6dd7)])],
];

fn act(single: &mut TestStore, action: &'static str) {
    if let Some(revision) = action.strip_prefix('@') {
        compact(single, revision.parse().expect("a number")).expect("it can be compacted");
    } else if let Some(keys) = action.strip_prefix('-') {
        let (key, range_end) = keys.split_once(' ').unwrap_or((keys, ""));
        delete(single, key, range_end);
    } else {
        let (key, value) = action.split_once('=').expect("a put");
        put(single, key, value);
    }
}

#[test]
fn hashes_equal_those_of_etcd_at_every_step() {
    for history in HASHES {
        let mut single = TestStore::new();
        let collector = single.store.garbage_collector();
        for (actions, hashes) in *history {
            for action in *actions {
                act(&mut single, action);
            }
            let check = |when| {
                for (revision, expected) in *hashes {
                    let found = hash(&single.store, *revision);
                    assert_eq!(found, *expected, "{actions:?} at {revision}, {when}");
                }
            };
            check("before");
            while collector.step(1).unwrap() {
                check("during");
            }
            check("after");
        }
    }
}

#[test]
fn cost_depends_on_writes_and_not_on_the_number_of_keys() {
    let mut single = TestStore::new();
    let ops = |from: usize, to: usize| {
        (from..to).map(|key| RequestOp::from(PutRequest::new(format!("{key:05}"), "v"))).collect()
    };
    for start in (0..5_000).step_by(100) {
        let success = ops(start, start + 100);
        single.apply(TxnRequest { success, ..TxnRequest::default() }).unwrap();
    }
    put(&mut single, "last", "v");
    let collector = single.store.garbage_collector();
    let compact_now = |single: &mut TestStore| {
        let revision = single.store.reader().revision();
        compact(single, revision).expect("it is the newest revision");
    };
    compact_now(&mut single);
    assert_eq!(collect_all(&collector, 1000), 2);
    assert_eq!(history_count(&single), 5_001, "nothing was superseded");
    for key in 0..10 {
        put(&mut single, &format!("{key:05}"), "w");
    }
    compact_now(&mut single);
    // The record of the previous compaction is read again.
    assert_eq!(collect_all(&collector, 1), 11);
    assert_eq!(history_count(&single), 5_001);
    assert_eq!(collect_all(&collector, 1), 1, "nothing is left to do");
}

/// Writes are blocked during each step.
#[test]
fn one_step_removes_at_most_200_versions() {
    let mut single = TestStore::new();
    (0..1_000).for_each(|number| put(&mut single, "a", &number.to_string()));
    compact(&mut single, 1_001).unwrap();
    let collector = single.store.garbage_collector();
    assert!(collector.step(10_000).unwrap());
    assert_eq!(history_count(&single), 800);
    collect_all(&collector, 10_000);
    assert_eq!(history_count(&single), 1);
}

#[test]
fn deletions_at_the_compact_revision_are_kept_until_the_next_compaction() {
    let mut single = TestStore::new();
    for key in ["a", "b", "c"] {
        put(&mut single, key, "v");
    }
    delete(&mut single, "a", "d");
    let collector = single.store.garbage_collector();
    compact(&mut single, 5).unwrap();
    assert!(collector.step(2).unwrap());
    collect_all(&collector, 2);
    assert_eq!(history_count(&single), 3);
    // The revision of the store is kept even if only deletions are left.
    single.engine.reopen();
    single.store = open(&single.engine);
    assert_eq!(single.store.reader().revision(), 5);
    assert_eq!(single.store.garbage_collector().collected(), 5);
    put(&mut single, "z", "v");
    compact(&mut single, 6).unwrap();
    collect_all(&single.store.garbage_collector(), 2);
    assert_eq!(history_count(&single), 1);
}

#[test]
fn new_compaction_removes_deletions_skipped_by_the_previous_one() {
    let mut single = TestStore::new();
    for key in ["a", "b", "c"] {
        put(&mut single, key, "v");
    }
    delete(&mut single, "a", "d");
    put(&mut single, "z", "v");
    let collector = single.store.garbage_collector();
    compact(&mut single, 5).unwrap();
    // Three puts and two of the three deletions.
    assert!(collector.step(5).unwrap());
    assert_eq!(collector.collected(), 4);
    compact(&mut single, 6).unwrap();
    collect_all(&collector, 1);
    assert_eq!((collector.collected(), history_count(&single)), (6, 1));
}

#[test]
fn collectors_of_closed_stores_do_nothing() {
    let mut single = TestStore::new();
    put(&mut single, "a", "1");
    put(&mut single, "a", "2");
    compact(&mut single, 3).unwrap();
    let collector = single.store.garbage_collector();
    single.store = open(&single.engine);
    assert!(!collector.step(2).unwrap());
    assert_eq!(history_count(&single), 2);
    assert_eq!(collect_all(&single.store.garbage_collector(), 2), 1);
    assert_eq!(history_count(&single), 1);
}

#[test]
fn failed_steps_are_repeated() {
    let mut single = TestStore::new();
    for value in ["1", "2", "3"] {
        put(&mut single, "a", value);
    }
    compact(&mut single, 4).unwrap();
    single.engine.fail_next_write(ErrorKind::StorageFull);
    let collector = single.store.garbage_collector();
    let error = collector.step(10).unwrap_err();
    assert!(matches!(error, StoreError::Storage(_)), "{error}");
    assert_eq!(collector.collected(), -1);
    single.engine.crash_keeping(usize::MAX);
    single.store = open(&single.engine);
    assert_eq!((single.store.garbage_collector().collected(), history_count(&single)), (-1, 3));
    assert!(!single.store.garbage_collector().step(10).unwrap());
    assert_eq!((single.store.garbage_collector().collected(), history_count(&single)), (4, 1));
}

#[test]
fn snapshots_contain_the_progress_of_garbage_collection() {
    let mut from = TestStore::new();
    let mut to = TestStore::new();
    for single in [&mut from, &mut to] {
        for value in ["1", "2", "3", "4", "5", "6"] {
            put(single, "a", value);
        }
    }
    compact(&mut from, 3).unwrap();
    compact(&mut from, 7).unwrap();
    compact(&mut to, 4).unwrap();
    assert!(from.store.garbage_collector().step(1).unwrap());
    let collector = to.store.garbage_collector();
    collect_all(&collector, 1);
    assert_eq!(collector.collected(), 4);
    let staged = stage(&to.store, &blocks(from.store.snapshot().unwrap())).unwrap();
    to.store.install(staged).unwrap();
    assert_eq!(collector.collected(), 2);
    collect_all(&collector, 1);
    collect_all(&from.store.garbage_collector(), 100);
    assert_eq!(dump(&to.engine), dump(&from.engine));
}

/// Stops threads even if the thread that waits for them panics.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn garbage_collection_with_concurrent_reads_writes_and_snapshots() {
    let mut calm = TestStore::new();
    let mut single = TestStore::new();
    put(&mut single, "a", "2");
    put(&mut calm, "a", "2");
    let collector = single.store.garbage_collector();
    let reader = single.store.reader();
    let done = AtomicBool::new(false);
    let key = |number: usize| ["a", "b", "c"][number % 3];
    thread::scope(|scope| {
        scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                collector.step(3).expect("memory does not fail");
            }
        });
        scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                // The key is put at every third revision, with the previous revision as value.
                let revision = reader.revision();
                let request = RangeRequest { revision, ..RangeRequest::key("a") };
                if let Ok(response) = reader.range(&request) {
                    let kv = response.kvs.first().expect("it is there from the first revision on");
                    let put = revision - (revision - 2) % 3;
                    assert_eq!((kv.mod_revision, &kv.value[..]), (put, put.to_string().as_bytes()));
                }
            }
        });
        let _ends_the_threads = SetOnDrop(&done);
        for number in 1..3_000 {
            for single in [&mut single, &mut calm] {
                put(single, key(number), &(number + 2).to_string());
                if number % 5 == 0 {
                    compact(single, number as i64).expect("it grows");
                }
            }
            if number % 1_000 == 0 {
                let staged = stage(&single.store, &blocks(calm.store.snapshot().unwrap())).unwrap();
                single.store.install(staged).unwrap();
            }
        }
    });
    collect_all(&collector, 100);
    collect_all(&calm.store.garbage_collector(), 100);
    assert_eq!(dump(&single.engine), dump(&calm.engine));
}

#[test]
fn first_compaction_skips_history_without_garbage() {
    let mut single = TestStore::new();
    for key in 0..10_000 {
        put(&mut single, &format!("{key:05}"), "v");
        if key % 2_000 == 1_000 {
            put(&mut single, "00000", "w");
            put(&mut single, "gone", "v");
            delete(&mut single, "gone", "");
        }
    }
    let revision = single.store.reader().revision();
    compact(&mut single, revision).unwrap();
    let steps = collect_all(&single.store.garbage_collector(), 100);
    assert!(steps < 10, "{steps}");
    assert_eq!(history_count(&single), 10_000);
}
