//! Watches in their own threads, concurrent with the writer.

use std::sync::{Arc, Condvar, Mutex};
use std::thread;

use quorate_kv_api::{Command, DeleteRangeRequest, Event, KeySpan, PutRequest};
use quorate_mvcc::{
    Milestone, Reader, RequestError, Store, StoreError, WatchPosition, WatchQuery, Watching,
};
use quorate_types::{ByteSize, CommittedEntry};

use crate::harness::{engine, open};
use crate::model::Model;
use crate::properties::pack;
use crate::snapshots::{blocks, stage};

/// A flag that a thread can wait for.
#[derive(Default)]
struct Bell {
    rung: Mutex<bool>,
    changed: Condvar,
}

impl Bell {
    fn ring(&self) {
        *self.rung.lock().expect("the lock is not poisoned") = true;
        self.changed.notify_all();
    }

    fn wait(&self) {
        let mut rung = self.rung.lock().expect("the lock is not poisoned");
        while !*rung {
            rung = self.changed.wait(rung).expect("the lock is not poisoned");
        }
        *rung = false;
    }

    fn ringer(self: &Arc<Self>) -> Box<dyn FnOnce() + Send> {
        let bell = self.clone();
        Box::new(move || bell.ring())
    }
}

/// Collects the events of a watch until the store is closed.
fn follow(reader: &Reader, mut query: WatchQuery) -> Vec<Event> {
    let bell = Arc::new(Bell::default());
    let mut received = Vec::new();
    loop {
        match reader.watch(&query, bell.ringer()) {
            Ok(Watching::Batch(batch)) => {
                assert!(batch.events.iter().all(|event| event.revision() <= batch.revision));
                received.extend(batch.events);
                query.from = batch.next;
            }
            Ok(Watching::Waiting(ticket)) => {
                bell.wait();
                query.from = ticket.position();
            }
            Err(RequestError::Failed(StoreError::Closed)) => return received,
            Err(error) => panic!("{error}"),
        }
    }
}

fn commands() -> Vec<Command> {
    (0..4_000u32)
        .map(|n| match n % 7 {
            6 => DeleteRangeRequest { range_end: "k2".into(), ..DeleteRangeRequest::key("k0") }
                .into(),
            _ => PutRequest::new(format!("k{}", n % 4), n.to_string()).into(),
        })
        .collect()
}

fn queries() -> Vec<WatchQuery> {
    let all = WatchQuery::new(KeySpan::From("\0".into()), 1);
    let one = WatchQuery { span: KeySpan::Key("k3".into()), ..all.clone() };
    let some = KeySpan::Range { start: "k1".into(), end: "k3".into() };
    let deletions = WatchQuery { puts: false, prev_kv: true, span: some, ..all.clone() };
    let pieces = WatchQuery { fragment_bytes: Some(1), ..all.clone() };
    let future = WatchQuery { from: WatchPosition::at(2_000), ..one.clone() };
    vec![all, one, deletions, pieces, future]
}

/// Returns the events that a watch must receive, selected from all events.
fn wanted(query: &WatchQuery, events: &[(WatchPosition, Event)]) -> Vec<Event> {
    let is_wanted = |(at, event): &&(WatchPosition, Event)| {
        let key = &event.kv.key;
        *at >= query.from && query.span.contains(key) && (event.is_delete() || query.puts)
    };
    let received = |(_, event): &(WatchPosition, Event)| {
        let prev_kv = event.prev_kv.clone().filter(|_| query.prev_kv);
        Event { prev_kv, ..event.clone() }
    };
    events.iter().filter(is_wanted).map(received).collect()
}

/// Waits for increasing revisions.
fn count_up(reader: &Reader, last: i64) {
    for revision in (1..=last).step_by(37) {
        let mut waits = 0;
        // Installing a snapshot wakes all waiters, and a closed store wakes them immediately.
        while reader.revision() < revision {
            let bell = Arc::new(Bell::default());
            let ticket = reader.wait_for(Milestone::Revision(revision), bell.ringer());
            if ticket.is_some() {
                bell.wait();
            }
            waits += 1;
            assert!(waits < 1_000, "revision {revision} does not come");
        }
    }
}

/// Runs watches on a store, which `write` advances to the end of all commands and then drops.
fn check(ring: u64, write: impl FnOnce(Store, &[CommittedEntry])) {
    let commands = commands();
    let mut model = Model::new();
    for command in &commands {
        model.apply(command).expect("all are accepted");
    }
    let events = model.events();
    let store = open(&engine()).with_recent_events_size(ByteSize::new(ring));
    thread::scope(|scope| {
        let mut followers = Vec::new();
        for query in queries() {
            let reader = store.reader();
            let asked = query.clone();
            followers.push((query, scope.spawn(move || follow(&reader, asked))));
        }
        let reader = store.reader();
        let last = model.revision();
        scope.spawn(move || count_up(&reader, last));
        write(store, &pack(&commands, &[1]));
        for (query, follower) in followers {
            let received = follower.join().expect("it does not panic");
            let wanted = wanted(&query, &events);
            assert!(received == wanted, "{} of {} for {query:?}", received.len(), wanted.len());
        }
    });
}

fn apply(store: &mut Store, run: &[CommittedEntry]) {
    store.apply_entries(run, &mut Vec::new()).expect("memory does not fail");
}

/// The size of events in memory: none, a few, all.
const RINGS: [u64; 3] = [0, 3_000, 1 << 24];

#[test]
fn nothing_is_lost_between_threads() {
    for ring in RINGS {
        check(ring, |mut store, entries| {
            for run in entries.chunks(3) {
                apply(&mut store, run);
            }
        });
    }
}

#[test]
fn nothing_is_lost_between_threads_while_snapshots_are_installed() {
    for ring in RINGS {
        check(ring, |mut store, entries| {
            let mut ahead = open(&engine());
            for (number, run) in entries.chunks(3).enumerate() {
                apply(&mut ahead, run);
                match number % 20 {
                    0..15 => apply(&mut store, run),
                    15..19 => {}
                    _ => {
                        let snapshot = ahead.snapshot().expect("memory can be read");
                        let staged = stage(&store, &blocks(snapshot)).expect("it is whole");
                        store.install(staged).expect("memory does not fail");
                    }
                }
            }
            // Entries that are already applied are skipped.
            apply(&mut store, entries);
        });
    }
}
