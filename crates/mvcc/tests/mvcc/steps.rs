//! Incremental reads return the same results as reads in one step.

use std::fmt::Debug;

use quorate_kv_api::{
    Compare, CompareResult, DeleteRangeRequest, PutRequest, RangeRequest, TargetUnion, TxnRequest,
};
use quorate_mvcc::Reader;

use crate::harness::TestStore;

const KEYS: [&str; 5] = ["a", "a\0", "b", "bb", "c"];

/// Creates a store in which each key has so many changes that steps of the smallest length end
/// anywhere among its versions.
fn store() -> TestStore {
    let mut single = TestStore::new();
    for round in 0..70 {
        for (index, key) in KEYS.into_iter().enumerate() {
            let result = match (round + index) % 6 {
                0 => single.apply(DeleteRangeRequest::key(key)),
                _ => single.apply(PutRequest::new(key, format!("{round}"))),
            };
            result.expect("nothing is against it");
        }
    }
    single
}

fn to_end<R, E: Debug>(mut step: impl FnMut() -> Result<Option<R>, E>) -> (R, usize) {
    for steps in 1.. {
        if let Some(found) = step().expect("memory does not fail") {
            return (found, steps);
        }
    }
    unreachable!("no step is the last one");
}

fn everything(revision: i64) -> RangeRequest {
    RangeRequest { range_end: "\0".into(), revision, ..RangeRequest::key("\0") }
}

/// Calls `check` for each revision, which returns the number of steps. At least one revision must
/// take several steps.
fn at_every_revision(check: impl Fn(&Reader, i64) -> usize) {
    let single = store();
    let reader = single.store.reader();
    let most = (1..=reader.revision()).map(|revision| check(&reader, revision)).max();
    assert!(most > Some(2), "{most:?} steps at most");
}

#[test]
fn incremental_ranges_equal_complete_ones() {
    at_every_revision(|reader, revision| {
        let request = everything(revision);
        let mut ranging = reader.ranging(&request, false).expect("nothing is compacted");
        let (found, steps) = to_end(|| ranging.step(0));
        let expected = reader.range(&request).expect("nothing is compacted");
        assert_eq!(found, expected, "at {revision}");
        steps
    });
}

#[test]
fn an_old_range_takes_as_many_steps_as_its_rows_need() {
    let mut single = TestStore::new();
    for number in 0..5 * 600 {
        single.apply(PutRequest::new(format!("{:03}", number % 600), "v")).unwrap();
    }
    single.apply(PutRequest::new("other", "v")).unwrap();
    let reader = single.store.reader();
    let mut ranging = reader.ranging(&everything(reader.revision() - 1), false).unwrap();
    let (found, steps) = to_end(|| ranging.step(100));
    assert_eq!(found.kvs.len(), 600);
    // Each key has five rows, and a step may read those of one key again.
    assert!(steps <= 35, "{steps} steps");
}

#[test]
fn incremental_transactions_equal_complete_ones() {
    at_every_revision(|reader, revision| {
        let holds = Compare::key("a", CompareResult::NotEqual, TargetUnion::Version(-1));
        // Steps end before, within and after the reads of one key.
        let one = |key| RangeRequest { revision, ..RangeRequest::key(key) };
        let ranges = KEYS.into_iter().flat_map(|key| [one(key), everything(revision), one(key)]);
        let request = TxnRequest {
            compare: vec![holds],
            success: ranges.map(Into::into).collect(),
            ..TxnRequest::default()
        };
        let mut reading = reader.reading(&request).expect("it changes nothing");
        let (found, steps) = to_end(|| reading.step(0));
        assert_eq!(found, reader.txn(&request).expect("nothing is compacted"), "at {revision}");
        steps
    });
}

#[test]
fn incremental_hashes_equal_complete_ones() {
    at_every_revision(|reader, revision| {
        let mut hashing = reader.hashing(revision).expect("nothing is compacted");
        let (found, steps) = to_end(|| hashing.step(0));
        assert_eq!(found, reader.hash(revision).expect("nothing is compacted"));
        steps
    });
}

#[test]
fn pinned_reads_of_one_key_equal_incremental_ones() {
    use quorate_kv_api::{CompactionRequest, KvError};
    use quorate_mvcc::RequestError;

    fn refusal(error: RequestError) -> KvError {
        let RequestError::Refused(cause) = error else { panic!("memory does not fail") };
        cause
    }
    let check = |single: &TestStore| {
        let reader = single.store.reader();
        for revision in -1..=reader.revision() + 2 {
            for key in ["kept", "overwritten", "deleted", "back", "late", "never"] {
                let plain = RangeRequest { revision, ..RangeRequest::key(key) };
                for request in [
                    RangeRequest { keys_only: true, ..plain.clone() },
                    RangeRequest { count_only: true, ..plain.clone() },
                    RangeRequest { min_mod_revision: 5, ..plain.clone() },
                    plain,
                ] {
                    let ranging = reader.ranging(&request, false).map_err(refusal);
                    let expected = ranging.map(|mut it| to_end(|| it.step(0)).0);
                    assert_eq!(reader.range(&request).map_err(refusal), expected, "{request:?}");
                }
            }
        }
    };
    let mut single = TestStore::new();
    check(&single);
    for (key, value) in [
        ("kept", Some("1")),
        ("overwritten", Some("2")),
        ("deleted", Some("3")),
        ("back", Some("4")),
        ("overwritten", Some("5")),
        ("back", None),
        ("late", Some("6")),
        ("back", Some("7")),
        ("deleted", None),
    ] {
        let result = match value {
            Some(value) => single.apply(PutRequest::new(key, value)),
            None => single.apply(DeleteRangeRequest::key(key)),
        };
        result.expect("nothing is against it");
        check(&single);
    }
    for revision in 1..=single.store.reader().revision() {
        single.apply(CompactionRequest { revision, physical: false }).expect("it is readable");
        check(&single);
        while single.store.garbage_collector().step(2).expect("memory does not fail") {}
        check(&single);
    }
}
