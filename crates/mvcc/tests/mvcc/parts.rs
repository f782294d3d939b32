//! Runs that are written in parts: they do not change any result, readers never see a part, and a
//! crash leaves none.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;
use proptest::prelude::*;
use quorate_kv_api::{
    Command, CommandResponse, DeleteRangeRequest, KeySpan, KvError, LeaseGrantRequest,
    LeaseRevokeRequest, Limits, PutRequest, RangeRequest, TxnRequest,
};
use quorate_mvcc::{CommandOutcome, Reader, Store, WatchQuery, Watching};
use quorate_storage::memory::MemoryEngine;
use quorate_storage::{Engine, Restore, StorageError, Table, View, WriteBatch};
use quorate_types::{ByteSize, MemberId};

use crate::generate::{any_command, config};
use crate::harness::{Row, dump, engine, entry, hash, id, numbered, open};
use crate::properties::pack;

/// An engine that calls `notify` after each write.
struct NotifyingEngine {
    engine: MemoryEngine,
    notify: Arc<dyn Fn() + Send + Sync>,
}

impl Engine for NotifyingEngine {
    fn write(&self, batch: &WriteBatch) -> Result<(), StorageError> {
        self.engine.write(batch)?;
        (self.notify)();
        Ok(())
    }

    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.engine.get(table, key)
    }

    fn view(&self) -> Result<Arc<dyn View>, StorageError> {
        self.engine.view()
    }

    fn flush(&self) -> Result<(), StorageError> {
        self.engine.flush()
    }

    fn restore(&self) -> Result<Box<dyn Restore>, StorageError> {
        self.engine.restore()
    }

    fn size_bytes(&self) -> u64 {
        self.engine.size_bytes()
    }

    fn memory_bytes(&self) -> u64 {
        self.engine.memory_bytes()
    }

    fn is_reclaiming(&self) -> bool {
        self.engine.is_reclaiming()
    }
}

/// Returns a command for many keys, which is written in parts of about one change each.
fn all_keys() -> DeleteRangeRequest {
    DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false }
}

fn puts(count: u64) -> Vec<Command> {
    (0..count).map(|i| PutRequest::new(format!("k{i:04}"), "v").into()).collect()
}

fn apply(store: &mut Store, index: u64, command: impl Into<Command>) -> CommandOutcome {
    let mut outcomes = Vec::new();
    let entry = entry(index, vec![numbered(index, &command.into())]);
    store.apply_entries(&[entry], &mut outcomes).expect("memory does not fail");
    outcomes.pop().expect("the command is new")
}

/// Returns what readers see: single keys, the count of a range, and the newest revision.
fn look(reader: &Reader) -> (Vec<i64>, i64, i64) {
    let request = RangeRequest { range_end: "l".into(), ..RangeRequest::key("k") };
    let range = reader.range(&request).expect("memory can be read");
    let keys = ["k0000", "k0599", "k1199"].map(|key| {
        let found = reader.range(&RangeRequest::key(key)).expect("memory can be read");
        found.count
    });
    (keys.to_vec(), range.count, range.header.revision)
}

#[test]
fn readers_never_see_a_part_of_a_command() {
    let reader: Arc<OnceLock<Reader>> = Arc::default();
    let seen: Arc<Mutex<Vec<_>>> = Arc::default();
    let notify = {
        let reader = reader.clone();
        let seen = seen.clone();
        Arc::new(move || seen.lock().extend(reader.get().map(look)))
    };
    let engine = NotifyingEngine { engine: engine(), notify };
    let mut store = Store::open(Arc::new(engine)).unwrap().with_part_size(ByteSize::kib(64));
    store.apply_entries(&pack(&puts(1200), &[1200]), &mut Vec::new()).unwrap();
    assert!(reader.set(store.reader()).is_ok());
    let outcome = apply(&mut store, 1300, all_keys());
    assert!(
        matches!(outcome.result, Ok(CommandResponse::DeleteRange(done)) if done.deleted == 1200)
    );
    let seen = seen.lock();
    assert!(seen.len() > 5, "it is written in parts");
    assert!(seen.iter().all(|seen| *seen == (vec![1, 1, 1], 1200, 1201)), "{seen:?}");
    assert_eq!(look(&store.reader()), (vec![0, 0, 0], 0, 1202));
}

#[test]
fn matching_watches_receive_the_whole_run_and_others_are_not_woken() {
    let mut store = open(&engine()).with_part_size(ByteSize::new(0));
    store.apply_entries(&pack(&puts(50), &[50]), &mut Vec::new()).unwrap();
    let watch = |span: KeySpan| {
        let woken = Arc::new(Mutex::new(0));
        let calls = woken.clone();
        let query = WatchQuery::new(span, store.reader().revision() + 1);
        let watching = store.reader().watch(&query, Box::new(move || *calls.lock() += 1));
        let Ok(Watching::Waiting(ticket)) = watching else { panic!("nothing happened yet") };
        (ticket, query, woken)
    };
    let range = |start: &'static str, end: &'static str| KeySpan::Range {
        start: start.into(),
        end: end.into(),
    };
    let watches = [range("k", "l"), KeySpan::Key("k0049".into()), range("a", "b")].map(watch);
    apply(&mut store, 100, all_keys());
    apply(&mut store, 101, PutRequest::new("k0049", "again"));
    let received = watches.map(|(ticket, query, woken)| {
        let query = WatchQuery { from: ticket.position(), ..query };
        let events = store.reader().watch_now(&query).expect("memory can be read").events;
        (*woken.lock(), events.len())
    });
    assert_eq!(received, [(1, 51), (1, 2), (0, 0)]);
}

#[test]
fn revocation_in_parts_deletes_all_keys() {
    let mut results = Vec::new();
    for part_size in [0, 1 << 30] {
        let engine = engine();
        let mut store = open(&engine).with_part_size(ByteSize::new(part_size));
        apply(&mut store, 1, LeaseGrantRequest { id: 7, ttl: 9 });
        for i in 0..2_100 {
            apply(
                &mut store,
                i + 2,
                PutRequest { lease: 7, ..PutRequest::new(format!("{i}"), "") },
            );
        }
        let revoked = apply(&mut store, 9_000, LeaseRevokeRequest { id: 7 });
        assert!(matches!(revoked.result, Ok(CommandResponse::LeaseRevoke(_))));
        let left = store
            .reader()
            .range(&RangeRequest { range_end: "\0".into(), ..RangeRequest::key("\0") });
        assert_eq!(left.unwrap().count, 0);
        results.push((dump(&engine), hash(&store, 0)));
    }
    assert_eq!(results[0], results[1]);
}

#[test]
fn transactions_with_too_large_responses_change_nothing() {
    let value = Bytes::from(vec![7; 1 << 20]);
    for (part_size, is_stored_once) in [(0, false), (1 << 30, false), (0, true), (1 << 30, true)] {
        let engine = engine();
        let mut store = open(&engine);
        apply(&mut store, 1, LeaseGrantRequest { id: 7, ttl: 9 });
        for i in 0..9 {
            let put = PutRequest {
                lease: 7 * (i % 2),
                ..PutRequest::new(format!("k{i}"), value.clone())
            };
            apply(&mut store, 2 * i as u64 + 3, put);
        }
        apply(&mut store, 30, PutRequest::new("k3-small", "a value of the size to store once"));
        if is_stored_once {
            crate::values::store_once(&engine);
        }
        store = open(&engine).with_part_size(ByteSize::new(part_size));
        // No caller on this member waits for the response, so it takes no memory.
        store = store.responding_only(MemberId::new(99));
        let before = dump(&engine);
        let all = RangeRequest { range_end: "l".into(), ..RangeRequest::key("k") };
        let mut success = vec![
            PutRequest::new("k1", "new").into(),
            PutRequest::new("new", "new").into(),
            DeleteRangeRequest { key: "k2".into(), range_end: "k5".into(), prev_kv: true }.into(),
        ];
        success.extend((0..250).map(|_| all.clone().into()));
        let txn = TxnRequest { success, ..TxnRequest::default() };
        let limit = Limits::RESPONSE_BYTES_MAX;
        let refused = apply(&mut store, 100, txn.clone());
        assert_eq!(refused.result, Err(KvError::ResponseTooLarge { limit }));
        let content = |rows: Vec<Row>| -> Vec<Row> {
            rows.into_iter().filter(|(table, ..)| !["meta", "sessions"].contains(table)).collect()
        };
        assert_eq!(content(dump(&engine)), content(before));
        let small = TxnRequest { success: txn.success[..4].to_vec(), ..txn };
        let Ok(CommandResponse::Txn(done)) = apply(&mut store, 101, small).result else {
            panic!("fits")
        };
        assert_eq!(done.header.revision, 12);
    }
}

proptest! {
    #![proptest_config(config(300))]

    #[test]
    fn part_size_does_not_change_results(
        commands in prop::collection::vec(any_command(), 1..40),
        per_entry in prop::collection::vec(1usize..6, 1..4),
        part_size in 0u64..3_000,
    ) {
        let entries = pack(&commands, &per_entry);
        let mut results = Vec::new();
        for part_size in [part_size, 1 << 30] {
            let engine = engine();
            let mut store = open(&engine).with_part_size(ByteSize::new(part_size));
            let mut outcomes = Vec::new();
            store.apply_entries(&entries, &mut outcomes).expect("memory does not fail");
            let reader = store.reader();
            let first = reader.compact_revision().max(1);
            let everything = WatchQuery::new(KeySpan::From(Bytes::new()), first);
            let mut events = reader.watch_now(&everything).expect("nothing newer is compacted");
            events.next = everything.from;
            results.push((outcomes, dump(&engine), hash(&store, 0), events));
        }
        prop_assert_eq!(&results[0], &results[1]);
    }

    #[test]
    fn crashes_within_a_run_are_rolled_back(
        commands in prop::collection::vec(any_command(), 1..40),
        part_size in 0u64..2_000,
        crashes in prop::collection::vec((1usize..8, 0usize..30), 1..6),
    ) {
        let entries = pack(&commands, &[2, 1, 3]);
        let calm = engine();
        open(&calm).apply_entries(&entries, &mut Vec::new()).expect("memory does not fail");
        let engine = engine();
        for (count, kept) in crashes {
            let mut store = open(&engine).with_part_size(ByteSize::new(part_size));
            let end = entries.len().min(store.applied().index.get() as usize + count);
            store.apply_entries(&entries[..end], &mut Vec::new()).expect("memory does not fail");
            drop(store);
            engine.crash_keeping(kept);
        }
        let mut store = open(&engine);
        store.apply_entries(&entries, &mut Vec::new()).expect("memory does not fail");
        prop_assert_eq!(dump(&engine), dump(&calm));
        prop_assert_eq!(hash(&store, 0), hash(&open(&calm), 0));
    }
}

/// Members respond only to their own callers, so responses to other members are not held in memory.
#[test]
fn responses_to_other_members_have_no_values() {
    for (member, expected) in [(1, 3), (2, 0)] {
        let mut store = open(&engine()).responding_only(MemberId::new(member));
        store.apply_entries(&pack(&puts(3), &[3]), &mut Vec::new()).unwrap();
        let outcome = apply(&mut store, 9, DeleteRangeRequest { prev_kv: true, ..all_keys() });
        assert_eq!(outcome.id, id(9));
        let Ok(CommandResponse::DeleteRange(done)) = outcome.result else {
            panic!("it is accepted")
        };
        assert_eq!((done.deleted, done.prev_kvs.len()), (3, expected));
    }
}
