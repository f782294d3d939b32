//! Values are stored once, which changes no result.

use bytes::Bytes;
use proptest::prelude::*;
use quorate_kv_api::{
    AUTH_VERSION, COMMANDS_VERSION, Command, DeleteRangeRequest, Event, KeySpan, KeyValue,
    LeaseGrantRequest, PutRequest, RangeRequest,
};
use quorate_mvcc::{RequestError, Store, StoreError, WatchQuery};
use quorate_storage::{Engine, Table, WriteBatch};
use quorate_types::ByteSize;

use crate::generate::{command, config, leased_command};
use crate::harness::{Single, bootstrap, dump, engine, hash, open};
use crate::properties::pack;

/// Returns the names of the tables that contain `value`, once for each row.
fn copies(single: &Single, value: &str) -> Vec<&'static str> {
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
fn a_first_value_moves_to_the_history_when_it_is_superseded() {
    let mut single = Single::new();
    single.apply(bootstrap(COMMANDS_VERSION)).unwrap();
    single.apply(PutRequest::new("k", "the first value")).unwrap();
    assert_eq!(copies(&single, "the first value"), ["live"]);
    single.apply(PutRequest::new("k", "the second value")).unwrap();
    assert_eq!(copies(&single, "the first value"), ["history"]);
    assert_eq!(copies(&single, "the second value"), ["live", "history"]);
    single.apply(PutRequest::new("other", "the third value")).unwrap();
    single.apply(DeleteRangeRequest { key: "other".into(), ..Default::default() }).unwrap();
    assert_eq!(copies(&single, "the third value"), ["history"]);
}

#[test]
fn a_large_value_is_stored_twice_so_that_its_deletion_copies_nothing() {
    let mut single = Single::new();
    single.apply(bootstrap(COMMANDS_VERSION)).unwrap();
    let [small, large] = ["s".repeat(16 << 10), "l".repeat((16 << 10) + 1)];
    single.apply(PutRequest::new("small", small.clone())).unwrap();
    single.apply(PutRequest::new("large", large.clone())).unwrap();
    assert_eq!(copies(&single, &small), ["live"]);
    assert_eq!(copies(&single, &large), ["live", "history"]);
}

#[test]
fn values_are_stored_twice_while_members_of_earlier_versions_may_run() {
    let mut single = Single::new();
    single.apply(bootstrap(AUTH_VERSION)).unwrap();
    single.apply(PutRequest::new("k", "the first value")).unwrap();
    assert_eq!(copies(&single, "the first value"), ["live", "history"]);
}

#[test]
fn a_value_that_differs_from_its_digest_is_damage() {
    let mut single = Single::new();
    single.apply(bootstrap(COMMANDS_VERSION)).unwrap();
    single.apply(PutRequest::new("k", "the first value")).unwrap();
    let live = Table("live");
    let record = single.engine.get(live, b"k").unwrap().unwrap();
    let mut batch = WriteBatch::new();
    batch.put(live, "k", [&record[..record.len() - 1], b"?"].concat());
    single.engine.write(&batch).unwrap();
    let read = events(&open(&single.engine));
    assert!(matches!(read, Err(RequestError::Failed(StoreError::Corrupt { .. }))), "{read:?}");
}

proptest! {
    #![proptest_config(config(300))]

    #[test]
    fn storing_values_once_does_not_change_results(
        commands in prop::collection::vec(prop_oneof![command(), leased_command()], 1..40),
        raised_at in 0..10_usize,
        per_run in 1..8_usize,
        part_size in prop_oneof![0..2_000_u64, Just(1 << 30)],
    ) {
        let mut results = Vec::new();
        for version in [AUTH_VERSION, COMMANDS_VERSION] {
            let mut all = commands.clone();
            all.insert(raised_at.min(commands.len()), bootstrap(version));
            all.splice(..0, (1..3).map(|id| Command::from(LeaseGrantRequest { id, ttl: 9 })));
            let engine = engine();
            let mut store = open(&engine).with_part_size(ByteSize::new(part_size));
            let mut outcomes = Vec::new();
            for run in pack(&all, &[2, 1]).chunks(per_run) {
                store.apply(run, &mut outcomes).expect("memory does not fail");
                store.sweeper().step(3).expect("memory does not fail");
            }
            // A store that was just opened has no events in memory.
            let store = open(&engine);
            results.push((outcomes, revisions(&store), events(&store).expect("it can be read")));
        }
        prop_assert_eq!(&results[0], &results[1]);
    }
}
