//! Values that version 0.1.1 has stored once change no result, and hashes cover current values.

use std::assert_matches;

use bytes::Bytes;
use proptest::prelude::*;
use quorate_kv_api::{
    COMMANDS_VERSION, Command, DeleteRangeRequest, Event, KeySpan, KeyValue, LeaseGrantRequest,
    PutRequest, RangeRequest, TxnRequest,
};
use quorate_mvcc::{RequestError, Store, StoreError, WatchQuery};
use quorate_storage::memory::MemoryEngine;
use quorate_storage::{Engine, Table, WriteBatch};
use quorate_types::ByteSize;

use crate::generate::{command, config, leased_command};
use crate::harness::{TestStore, bootstrap, dump, engine, hash, open};
use crate::properties::pack;

const LIVE: Table = Table("live");
const HISTORY: Table = Table("history");

/// Changes the records of a store that is not open to those that version 0.1.1 writes.
pub(crate) fn store_once(engine: &MemoryEngine) {
    let mut batch = WriteBatch::new();
    for (_, key, record) in dump(engine).into_iter().filter(|row| row.0 == "live") {
        let mut value = &record[1..];
        let [main, sub, _created, version, _lease] =
            [(); 5].map(|()| prost::encoding::decode_varint(&mut value).expect("a number"));
        if record[0] == 2 || version != 1 || !(9..=16 << 10).contains(&value.len()) {
            continue;
        }
        let at = [main.to_be_bytes(), sub.to_be_bytes()].concat();
        let put = engine.get(HISTORY, &at).expect("readable").expect("it is current");
        let digest = [value.len() as u32, crc32c::crc32c(value)].map(u32::to_be_bytes);
        let head = &put[2..put.len() - value.len()];
        batch.put(HISTORY, at, [&[1, 2], head, digest.as_flattened()].concat());
        batch.put(LIVE, key, [&[2], &record[1..]].concat());
    }
    engine.write(&batch).expect("memory does not fail");
}

/// Returns a store with the keys `k` and `other`, whose values may be stored once.
fn two_keys(is_stored_once: bool) -> TestStore {
    let mut single = TestStore::new();
    single.apply(bootstrap(COMMANDS_VERSION)).expect("recorded");
    single.apply(PutRequest::new("k", "the first value")).expect("put");
    single.apply(PutRequest::new("other", "the other value")).expect("put");
    if is_stored_once {
        store_once(&single.engine);
        single.store = open(&single.engine);
    }
    single
}

/// Returns the names of the tables that contain `value`, once for each row.
fn copies(single: &TestStore, value: &str) -> Vec<&'static str> {
    let rows = dump(&single.engine).into_iter();
    rows.filter(|(_, _, record)| record.ends_with(value.as_bytes())).map(|row| row.0).collect()
}

/// Returns all events that are not compacted, with previous values, from the tables.
pub(crate) fn events(store: &Store) -> Result<Vec<Event>, RequestError> {
    let reader = store.reader();
    let all = WatchQuery::new(KeySpan::From(Bytes::new()), reader.compact_revision().max(1));
    Ok(reader.watch_now(&WatchQuery { prev_kv: true, ..all })?.events)
}

/// Returns the keys and the hash at each revision that is not compacted.
pub(crate) fn revisions(store: &Store) -> Vec<(Vec<KeyValue>, u32)> {
    let reader = store.reader();
    let at = |revision| {
        let all = RangeRequest { range_end: "\0".into(), revision, ..RangeRequest::key("\0") };
        (reader.range(&all).expect("the revision exists").kvs, hash(store, revision))
    };
    (reader.compact_revision().max(1)..=reader.revision()).map(at).collect()
}

#[test]
fn values_are_stored_twice() {
    assert_eq!(copies(&two_keys(false), "the first value"), ["live", "history"]);
}

// Detects the seeded bug M216, which no simulated run can reach.
#[test]
fn a_value_that_is_stored_once_moves_to_the_history_when_it_is_superseded() {
    let mut single = two_keys(true);
    assert_eq!(copies(&single, "the first value"), ["live"]);
    single.apply(PutRequest::new("k", "the second value")).unwrap();
    assert_eq!(copies(&single, "the first value"), ["history"]);
    assert_eq!(copies(&single, "the second value"), ["live", "history"]);
    single.apply(DeleteRangeRequest { key: "other".into(), ..Default::default() }).unwrap();
    assert_eq!(copies(&single, "the other value"), ["history"]);
}

#[test]
fn the_values_that_a_command_copies_are_counted() {
    let all = DeleteRangeRequest { key: "a".into(), range_end: "z".into(), prev_kv: false };
    let nested = TxnRequest { success: vec![all.clone().into()], ..TxnRequest::default() };
    let txn = TxnRequest { failure: vec![nested.into()], ..TxnRequest::default() };
    let put = PutRequest::new("k", "");
    for (command, size) in [(Command::from(all), 30), (txn.into(), 30), (put.into(), 15)] {
        let exceeds = |is_stored_once, size_max| {
            let single = two_keys(is_stored_once);
            single.store.reader().copies_more_than(&command, size_max)
        };
        assert!(exceeds(true, size - 1).unwrap());
        assert!(!exceeds(true, size).unwrap());
        assert!(!exceeds(false, 0).unwrap());
    }
}

#[test]
fn the_hash_changes_with_each_bit_that_is_served() {
    let intact = hash(&two_keys(false).store, 0);
    for is_stored_once in [false, true] {
        let single = two_keys(is_stored_once);
        assert_eq!(hash(&single.store, 0), intact);
        let record = single.engine.get(LIVE, b"k").unwrap().unwrap();
        let differs = |key: &str, record: Option<&[u8]>| {
            let single = two_keys(is_stored_once);
            let mut batch = WriteBatch::new();
            match record {
                Some(record) => batch.put(LIVE, key, record),
                None => batch.delete(LIVE, key),
            };
            single.engine.write(&batch).unwrap();
            !single.store.reader().hash(0).is_ok_and(|found| found.hash == intact)
        };
        assert!(!differs("k", Some(&record)));
        assert!(differs("k", None) && differs("more", Some(&record)));
        for bit in 0..record.len() * 8 {
            let mut damaged = record.to_vec();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(differs("k", Some(&damaged)), "bit {bit}");
        }
    }
}

#[test]
fn a_value_that_differs_from_its_digest_is_damage() {
    let single = two_keys(true);
    let record = single.engine.get(LIVE, b"k").unwrap().unwrap();
    let mut batch = WriteBatch::new();
    batch.put(LIVE, "k", [&record[..record.len() - 1], b"?"].concat());
    single.engine.write(&batch).unwrap();
    let read = events(&open(&single.engine));
    assert_matches!(read, Err(RequestError::Failed(StoreError::Corrupt { .. })));
}

proptest! {
    #![proptest_config(config(300))]

    #[test]
    fn storing_values_once_does_not_change_results(
        commands in prop::collection::vec(prop_oneof![command(), leased_command()], 1..40),
        old_runs in 0..10_usize,
        per_run in 1..8_usize,
        part_size in prop_oneof![0..2_000_u64, Just(1 << 30)],
    ) {
        let mut results = Vec::new();
        for old_runs in [0, old_runs] {
            let mut all = commands.clone();
            all.insert(0, bootstrap(COMMANDS_VERSION));
            all.splice(..0, (1..3).map(|id| Command::from(LeaseGrantRequest { id, ttl: 9 })));
            let engine = engine();
            let mut store = open(&engine).with_part_size(ByteSize::new(part_size));
            let mut outcomes = Vec::new();
            for (number, run) in pack(&all, &[2, 1]).chunks(per_run).enumerate() {
                store.apply_entries(run, &mut outcomes).expect("memory does not fail");
                store.garbage_collector().step(3).expect("memory does not fail");
                if number < old_runs {
                    store_once(&engine);
                    store = open(&engine).with_part_size(ByteSize::new(part_size));
                }
            }
            // A store that was just opened has no events in memory.
            let store = open(&engine);
            results.push((outcomes, revisions(&store), events(&store).expect("it can be read")));
        }
        prop_assert_eq!(&results[0], &results[1]);
    }
}
