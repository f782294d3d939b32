//! A store that is exported and loaded again behaves as the original.

use std::sync::Arc;

use proptest::prelude::*;
use quorate_kv_api::{
    COMMANDS_VERSION, Command, Event, EventType, KeyValue, LeaseGrantRequest, Limits, Stored,
    StoredChange, StoredLease, StoredRow,
};
use quorate_mvcc::{Loader, Store, StoreError};
use quorate_storage::memory::MemoryEngine;

use crate::generate::{command, config, leased_command};
use crate::harness::{bootstrap, engine, open};
use crate::properties::pack;
use crate::values::{events, revisions};

const WORKS: &str = "memory does not fail";

fn records(store: &Store) -> Vec<Stored> {
    let mut exporter = store.reader().exporter().expect(WORKS);
    std::iter::from_fn(|| exporter.step().expect(WORKS)).flatten().collect()
}

fn loader(engine: &MemoryEngine) -> Loader {
    Loader::open(Arc::new(engine.clone())).expect(WORKS)
}

fn copy(store: &Store) -> Store {
    let engine = engine();
    let mut loader = loader(&engine);
    records(store).iter().for_each(|record| loader.add(record).expect(WORKS));
    let reader = store.reader();
    loader.advance(reader.revision(), reader.compact_revision()).expect(WORKS);
    loader.set_applied(reader.applied()).expect(WORKS);
    loader.set_alarms(&reader.alarms()).expect(WORKS);
    loader.add_missing_leases().expect(WORKS);
    open(&engine)
}

fn change(kind: EventType, revision: i64, edit: impl FnOnce(&mut KeyValue)) -> StoredChange {
    let mut kv = KeyValue { key: "k".into(), mod_revision: revision, ..KeyValue::default() };
    if kind == EventType::Put {
        (kv.create_revision, kv.version) = (2, 1);
    }
    edit(&mut kv);
    StoredChange { sub: 0, event: Event { r#type: kind.into(), kv, prev_kv: None } }
}

#[test]
fn impossible_records_are_refused() {
    let put =
        |revision, edit: fn(&mut KeyValue)| Stored::Change(change(EventType::Put, revision, edit));
    let row = |table: &str, key: &'static str| {
        Stored::Row(StoredRow { table: table.into(), key: key.into(), ..StoredRow::default() })
    };
    let mut loader = loader(&engine());
    loader.add(&put(5, |_| ())).unwrap();
    for (record, cause) in [
        (put(5, |_| ()), "it does not follow the change before it"),
        (put(6, |kv| kv.key.clear()), "its key is empty"),
        (put(6, |kv| kv.version = 0), "its version or create revision is out of range"),
        (put(6, |kv| kv.create_revision = 7), "its version or create revision is out of range"),
        (put(6, |kv| kv.value = vec![0; 32 << 20].into()), "have more than 32 MiB"),
        (put(i64::MAX, |_| ()), "its revision is out of range"),
        (Stored::Lease(StoredLease::default()), "its id is 0"),
        (row("live", "k"), "it belongs to no known table"),
        (row("meta", "auth/3/head"), "it belongs to no known table"),
    ] {
        let refusal = loader.add(&record).unwrap_err().to_string();
        assert!(refusal.ends_with(cause), "{refusal}");
    }
    assert!(matches!(loader.advance(2, i64::MAX), Err(StoreError::InvalidImport { .. })));
}

#[test]
fn a_loader_continues_within_a_revision() {
    let engine = engine();
    let first = change(EventType::Put, 2, |_| ());
    loader(&engine).add(&Stored::Change(first.clone())).unwrap();
    let loader = loader(&engine);
    assert_eq!(loader.revision(), 1);
    assert!(loader.has(&first) && !loader.has(&StoredChange { sub: 1, ..first }));
}

#[test]
fn gaps_in_the_source_leave_a_store_that_works() {
    let engine = engine();
    let mut loader = loader(&engine);
    // Neither the deleted version nor the lease is among the records.
    loader.add(&Stored::Change(change(EventType::Delete, 3, |_| ()))).unwrap();
    loader.add(&Stored::Change(change(EventType::Put, 7, |kv| kv.lease = 5))).unwrap();
    loader.advance(9, -1).unwrap();
    loader.add_missing_leases().unwrap();
    let store = open(&engine);
    let seen: Vec<_> =
        events(&store).unwrap().into_iter().map(|it| (it.revision(), it.prev_kv)).collect();
    assert_eq!(seen, [(3, None), (7, None)]);
    let lease = StoredLease { id: 5, ttl: Limits::LEASE_TTL_MAX, remaining_ttl: 0 };
    assert!(records(&store).contains(&Stored::Lease(lease)));
}

proptest! {
    #![proptest_config(config(300))]

    #[test]
    fn a_copy_has_the_same_history_and_future(
        mut commands in prop::collection::vec(prop_oneof![command(), leased_command()], 1..50),
        copied_at in 0..30_usize,
        collected in 0..3_usize,
    ) {
        commands.splice(..0, (1..3).map(|id| Command::from(LeaseGrantRequest { id, ttl: 9 })));
        commands.insert(0, bootstrap(COMMANDS_VERSION));
        let entries = pack(&commands, &[2, 1]);
        let (history, future) = entries.split_at((copied_at + 1).min(entries.len()));
        let mut original = open(&engine());
        original.apply_entries(history, &mut Vec::new()).unwrap();
        (0..collected).for_each(|_| drop(original.garbage_collector().step(3)));
        let copy = copy(&original);
        prop_assert_eq!(revisions(&original), revisions(&copy));
        prop_assert_eq!(events(&original).unwrap(), events(&copy).unwrap());
        let results = [original, copy].map(|mut store| {
            let mut outcomes = Vec::new();
            store.apply_entries(future, &mut outcomes).unwrap();
            let before = records(&store);
            while store.garbage_collector().step(5).unwrap() {}
            assert_eq!(before, records(&store), "garbage is not exported");
            (outcomes, revisions(&store), before)
        });
        prop_assert_eq!(&results[0], &results[1]);
    }
}
