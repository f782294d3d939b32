//! Race conditions of watches.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use quorate_kv_api::{KeySpan, PutRequest};
use quorate_mvcc::{Store, WatchPosition, WatchQuery, Watching};
use quorate_types::ByteSize;

use crate::concurrency::{HookEngine, apply, meddling};
use crate::harness::TestStore;
use crate::snapshots::{blocks, stage};

type SharedStore = Arc<Mutex<Store>>;

/// Creates a store with watches that always read the tables.
fn forgetful() -> (Arc<HookEngine>, SharedStore) {
    let (engine, store) = meddling();
    (engine, Arc::new(Mutex::new(store.with_recent_events_size(ByteSize::new(0)))))
}

fn put(store: &SharedStore, index: u64, key: &'static str) {
    let mut store = store.lock().expect("the lock is not poisoned");
    apply(&mut store, index, PutRequest::new(key, index.to_string()));
}

fn query(revision: i64) -> WatchQuery {
    WatchQuery::new(KeySpan::Key("k".into()), revision)
}

/// Returns the delivered values; the result must be a batch.
fn received(watching: Watching) -> Vec<Bytes> {
    let Watching::Batch(batch) = watching else { panic!("there is something to tell") };
    batch.events.into_iter().map(|event| event.kv.value).collect()
}

// Detects the seeded bug M36, which no simulated run can reach.
#[test]
fn events_between_reading_and_waiting_are_delivered() {
    let (engine, store) = forgetful();
    let reader = store.lock().expect("the lock is not poisoned").reader();
    put(&store, 1, "other");
    // The view is created after the revision of the store was read.
    let during = store.clone();
    *engine.before_view.lock().unwrap() = Some(Box::new(move || put(&during, 2, "k")));
    let watching = reader.watch(&query(1), Box::new(|| panic!("it does not wait")));
    assert_eq!(received(watching.unwrap()), ["2"]);
}

#[test]
fn events_after_a_read_are_delivered_by_the_next_batch() {
    let (engine, store) = forgetful();
    let reader = store.lock().expect("the lock is not poisoned").reader();
    put(&store, 1, "k");
    let during = store.clone();
    *engine.before_view.lock().unwrap() = Some(Box::new(move || put(&during, 2, "k")));
    let batch = reader.watch_now(&query(1)).unwrap();
    assert_eq!((batch.events.len(), batch.revision, batch.next), (1, 2, WatchPosition::at(3)));
    let watching = reader.watch(&query(3), Box::new(|| panic!("it does not wait")));
    assert_eq!(received(watching.unwrap()), ["2"]);
}

#[test]
fn reads_during_the_installation_of_a_snapshot() {
    let mut ahead = TestStore::new();
    let (engine, store) = forgetful();
    let mut store = Arc::into_inner(store).unwrap().into_inner().unwrap();
    for index in 1..=6 {
        let command = PutRequest::new("k", index.to_string());
        ahead.apply(command.clone()).unwrap();
        if index <= 2 {
            apply(&mut store, index, command);
        }
    }
    let reader = store.reader();
    let seen = Arc::new(Mutex::new(Vec::new()));
    let Ok(Watching::Waiting(ticket)) = reader.watch(&query(4), Box::new(|| {})) else {
        panic!("there is nothing to tell");
    };
    let during = {
        let reader = reader.clone();
        let seen = seen.clone();
        // The tables contain the new state, but the store has not published it yet.
        move || {
            let batch = reader.watch_now(&query(3)).unwrap();
            assert_eq!((batch.revision, batch.next), (3, WatchPosition::at(4)));
            seen.lock().unwrap().extend(batch.events);
            let watching = reader.watch(&query(4), Box::new(|| {}));
            assert!(matches!(watching, Ok(Watching::Waiting(_))));
        }
    };
    *engine.after_commit.lock().unwrap() = Some(Box::new(during));
    let staged = stage(&store, &blocks(ahead.store.snapshot().unwrap())).unwrap();
    store.install(staged).unwrap();
    assert_eq!(seen.lock().unwrap().len(), 1);
    assert_eq!(ticket.position(), WatchPosition::at(4));
    let watching =
        reader.watch(&WatchQuery { from: ticket.position(), ..query(0) }, Box::new(|| {}));
    assert_eq!(received(watching.unwrap()), ["3", "4", "5", "6"]);
}
