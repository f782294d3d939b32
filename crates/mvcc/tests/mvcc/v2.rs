//! The v2 store, compared with the behaviour of etcd 3.4.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;
use quorate_kv_api::{
    Command, CommandResponse, KvError, LeaseExpireRequest, Member, V2Action, V2Error, V2Event,
    V2Node, V2Read, V2Request, V2Wait,
};
use quorate_mvcc::{NewCluster, RequestError, StagedSnapshot, V2History};
use quorate_types::{ByteSize, CommittedEntry, Instant, Term, since};

use V2Action::{CompareAndDelete, CompareAndSwap, Create, Delete, Set, Update};

use crate::generate::config;
use crate::harness::{TestStore, bootstrap, dump, engine, entry, numbered, open};
use crate::snapshots::{blocks, stage};

/// Creates a store with a cluster version that supports the v2 store.
fn bootstrapped() -> TestStore {
    let mut single = TestStore::new();
    single.apply(bootstrap_command()).expect("the membership is not recorded yet");
    single
}

fn bootstrap_command() -> Command {
    bootstrap(since::V2_STORE)
}

fn file(action: V2Action, path: &str, value: &'static str) -> V2Request {
    V2Request { value: value.into(), ..V2Request::new(action, path) }
}

fn directory(action: V2Action, path: &str) -> V2Request {
    V2Request { is_dir: true, ..V2Request::new(action, path) }
}

/// Applies a request. Returns the event, or the code and cause of the refusal.
fn change(single: &mut TestStore, request: V2Request) -> Result<V2Event, (u16, String)> {
    match single.apply(request) {
        Ok(CommandResponse::V2(response)) => Ok(response.event),
        Err(KvError::V2(refused)) => Err((refused.kind.code(), refused.cause)),
        other => panic!("a change of the tree is answered as one: {other:?}"),
    }
}

fn read(single: &TestStore, path: &str, recursive: bool) -> Result<V2Node, (u16, String)> {
    let read = V2Read { path: path.into(), recursive, serializable: false };
    match single.store.reader().v2(&read, Instant::ZERO) {
        Ok(response) => Ok(response.event.node),
        Err(RequestError::Refused(KvError::V2(refused))) => {
            Err((refused.kind.code(), refused.cause))
        }
        other => panic!("{other:?}"),
    }
}

/// Returns the paths of a node and of all listed nodes in it.
fn paths(node: &V2Node) -> Vec<&str> {
    std::iter::once(&node.path[..]).chain(node.nodes.iter().flat_map(paths)).collect()
}

fn refused<T>(code: u16, cause: &str) -> Result<T, (u16, String)> {
    Err((code, cause.to_owned()))
}

#[test]
fn v2_store_requires_the_support_of_all_members() {
    let refused = TestStore::new().apply(file(Set, "/a", "1"));
    assert_eq!(refused, Err(KvError::NotKnownToAll));
}

#[test]
fn changes_follow_the_rules_of_etcd() {
    let mut store = bootstrapped();
    let made = change(&mut store, file(Set, "/a/b", "1")).unwrap();
    assert_eq!((made.node.created_index, made.prev_node), (1, None));
    assert_eq!(read(&store, "/a", false).unwrap().created_index, 1);

    let set = change(&mut store, file(Set, "/a/b", "2")).unwrap();
    let before = set.prev_node.expect("it was there");
    assert_eq!((set.node.created_index, set.node.modified_index), (2, 2));
    assert_eq!((before.value, before.modified_index), (Some("1".into()), 1));

    let updated = change(&mut store, file(Update, "/a/b", "3")).unwrap();
    assert_eq!((updated.node.created_index, updated.node.modified_index), (2, 3));
    let swap = V2Request { prev_value: "3".into(), ..file(CompareAndSwap, "/a/b", "4") };
    assert_eq!(change(&mut store, swap.clone()).unwrap().node.modified_index, 4);
    assert_eq!(change(&mut store, swap.clone()), refused(101, "[3 != 4]"));
    let swap = V2Request { prev_index: 9, ..swap };
    assert_eq!(change(&mut store, swap), refused(101, "[3 != 4] [9 != 4]"));

    let in_order = V2Request { in_order: true, ..file(Create, "/q", "x") };
    let path = change(&mut store, in_order.clone()).unwrap().node.path;
    assert_eq!(path, "/q/00000000000000000005");
    let at_root = V2Request { path: "/".into(), ..in_order };
    assert_eq!(change(&mut store, at_root).unwrap().node.path, "/00000000000000000006");

    let replaced = change(&mut store, directory(Set, "/a/b")).unwrap();
    assert!(replaced.node.is_dir && replaced.node.value.is_none());
    let renewed = V2Request { ttl: Some(100), ..directory(Update, "/a/b") };
    assert_eq!(change(&mut store, renewed).unwrap().node.modified_index, 8);
    let kept = read(&store, "/a/b", false).unwrap();
    assert_eq!((kept.modified_index, kept.ttl.map(|ttl| ttl.left)), (7, Some(100)));

    change(&mut store, file(Create, "/a/b/c", "x")).unwrap();
    let gone = change(&mut store, V2Request { recursive: true, ..file(Delete, "/a", "") });
    let gone = gone.unwrap();
    assert!(gone.node.is_dir && gone.node.value.is_none() && gone.prev_node.unwrap().is_dir);
    assert_eq!(read(&store, "/a/b/c", false), refused(100, "/a"));
}

#[test]
fn refusals_equal_those_of_etcd() {
    let mut store = bootstrapped();
    change(&mut store, file(Set, "/d/f", "1")).unwrap();
    let before = dump(&store.engine);
    let table = [
        (file(Set, "/d", "1"), 102, "/d"),
        (directory(Set, "/d"), 102, "/d"),
        (file(Set, "/d/f/x", "1"), 104, "/d/f"),
        (file(Create, "/d/f/x/y", "1"), 104, "/d/f"),
        (file(Create, "/d/f", "1"), 105, "/d/f"),
        (file(Update, "/x/y", "1"), 100, "/x"),
        (file(Update, "/d/x", "1"), 100, "/d/x"),
        (file(Update, "/d", "1"), 102, "/d"),
        (file(CompareAndSwap, "/d", "1"), 102, "/d"),
        (file(CompareAndDelete, "/d", ""), 102, "/d"),
        (file(Delete, "/d", ""), 102, "/d"),
        (directory(Delete, "/d"), 108, "/d"),
        (file(Delete, "/x", ""), 100, "/x"),
        (file(Set, "/", "1"), 107, "/"),
        (directory(Delete, "/"), 107, "/"),
        (V2Request { refresh: true, ..file(Set, "/x", "") }, 100, "/x"),
    ];
    for (request, code, cause) in table {
        assert_eq!(change(&mut store, request.clone()), refused(code, cause), "{request:?}");
    }
    let changed = dump(&store.engine).into_iter().filter(|row| !before.contains(row));
    let changed: Vec<_> = changed.map(|(table, key, _)| (table, key)).collect();
    assert!(changed.iter().all(|(table, _)| ["meta", "sessions"].contains(table)), "{changed:?}");
    assert_eq!(read(&store, "/d/f/x", false), refused(104, "/d/f"));
}

#[test]
fn long_values_are_truncated_in_errors() {
    let mut store = bootstrapped();
    let long = V2Request { value: vec![b'x'; 100_000].into(), ..file(Set, "/f", "") };
    change(&mut store, long).unwrap();
    let swap = V2Request { prev_value: "a".into(), ..file(CompareAndSwap, "/f", "b") };
    let (code, cause) = change(&mut store, swap).unwrap_err();
    assert!(code == 101 && cause.len() < 2_000, "{}", cause.len());
}

#[test]
fn listings_omit_hidden_nodes() {
    let mut store = bootstrapped();
    for path in ["/b/2", "/b/1/x", "/a", "/_h/s", "/b/_h/x", "/b/1!", "/c"] {
        change(&mut store, file(Set, path, "v")).unwrap();
    }
    let listed = |path, recursive| {
        let node = read(&store, path, recursive).unwrap();
        paths(&node).join(" ")
    };
    assert_eq!(listed("/", false), "/ /a /b /c");
    assert_eq!(listed("/", true), "/ /a /b /b/1 /b/1/x /b/1! /b/2 /c");
    assert_eq!(listed("/b", false), "/b /b/1 /b/1! /b/2");
    assert_eq!(listed("/_h", false), "/_h /_h/s");
    assert_eq!(listed("/b/2", true), "/b/2");
    for path in ["/", "/b"] {
        for recursive in [false, true] {
            let read = V2Read { path: path.into(), recursive, serializable: true };
            let reader = store.store.reader();
            let mut reading = reader.v2_reading(&read, Instant::ZERO).unwrap();
            let in_steps = loop {
                if let Some(found) = reading.step(0).unwrap() {
                    break found;
                }
            };
            assert_eq!(in_steps, reader.v2(&read, Instant::ZERO).unwrap());
        }
    }
}

#[test]
fn nodes_expire() {
    let mut store = bootstrapped();
    let lived = |seconds| V2Request { ttl: Some(seconds), ..file(Set, "/d/f", "1") };
    change(&mut store, lived(5)).unwrap();
    change(&mut store, V2Request { refresh: true, ..lived(9) }).unwrap();
    change(&mut store, V2Request { ttl: Some(7), ..directory(Set, "/e") }).unwrap();
    change(&mut store, V2Request { path: "/e/f".into(), ..lived(8) }).unwrap();
    let lessor = store.store.node_lessor();
    let term = Term::new(1);
    let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
    assert_eq!(lessor.due_commands(Instant::ZERO, term, true), []);
    // In the first term, nodes live longer by the election timeout, which is not shown.
    let left = read(&store, "/d/f", false).unwrap().ttl.map(|ttl| ttl.left);
    assert_eq!(left, Some(9));
    // After an election their remaining times are recorded, and none has expired yet.
    let early = lessor.due_commands(at(7), term, true);
    assert!(matches!(early[..], [Command::LeaseCheckpoint(_)]), "{early:?}");
    let expiries = |seconds| {
        let mut due = lessor.due_commands(at(seconds), term, true);
        due.retain(|it| matches!(it, Command::LeaseExpire(_)));
        due
    };
    let due = expiries(8);
    assert_eq!(due.len(), 1, "{due:?}");
    let node = read(&store, "/d/f", false).unwrap();
    assert_eq!((node.value, node.ttl.map(|ttl| ttl.granted)), (Some("1".into()), Some(9)));
    for command in due {
        store.apply(command).unwrap();
    }
    assert_eq!(read(&store, "/e/f", false), refused(100, "/e"));
    let wait = V2Wait { path: "/e/f".into(), recursive: false, index: 5 };
    let news = store.store.reader().v2_update(&wait, 100).unwrap();
    let event = news.event.expect("it ended with its directory");
    assert_eq!((event.action(), &event.node.path[..]), (V2Action::Expire, "/e"));
    // The content of the directory has no timers any more.
    let due = expiries(100);
    assert_eq!(due.len(), 1, "{due:?}");
    let renewed_at = store.next() - 1;
    let old = LeaseExpireRequest { id: 2, renewed_at, of_node: true };
    store.apply(old).unwrap();
    assert!(read(&store, "/d/f", false).is_ok());
    store.apply(due[0].clone()).unwrap();
    assert_eq!(read(&store, "/d/f", false), refused(100, "/d/f"));
}

#[test]
fn event_history_is_limited() {
    let mut store = bootstrapped();
    let bounds = V2History { events_max: 3, size_max: ByteSize::new(400) };
    store.store = store.store.with_v2_history(bounds);
    for _ in 0..5 {
        change(&mut store, file(Set, "/f", "1")).unwrap();
    }
    let news = |store: &TestStore, index| {
        let wait = V2Wait { path: "/f".into(), recursive: false, index };
        store.store.reader().v2_update(&wait, 1)
    };
    let received = |store: &TestStore, index| {
        news(store, index).unwrap().event.map(|event| event.node.modified_index)
    };
    assert_eq!(
        (received(&store, 3), received(&store, 5), received(&store, 6)),
        (Some(3), Some(5), None)
    );
    let Err(RequestError::Refused(KvError::V2(V2Error { cause, index, .. }))) = news(&store, 2)
    else {
        panic!("it is forgotten");
    };
    assert_eq!((&cause[..], index), ("the requested history has been cleared [3/2]", 5));
    // A large event displaces all others.
    let large = V2Request { value: vec![b'x'; 1_000].into(), ..file(Set, "/f", "") };
    change(&mut store, large).unwrap();
    assert_eq!(received(&store, 6), Some(6));
    assert!(news(&store, 5).is_err());
    let rows = dump(&store.engine).into_iter().filter(|(table, ..)| *table == "node_events");
    assert_eq!(rows.count(), 1);
}

#[test]
fn matching_events_wake_watchers() {
    let mut store = bootstrapped();
    change(&mut store, file(Set, "/d/f", "1")).unwrap();
    let wakes = Arc::new(AtomicUsize::new(0));
    let wait = |store: &TestStore, path: &str, recursive| {
        let wait = V2Wait { path: path.into(), recursive, index: 2 };
        let wakes = wakes.clone();
        let wake = move || {
            wakes.fetch_add(1, Ordering::Relaxed);
        };
        let waiting = store.store.reader().wait_for_v2(&wait, Arc::new(wake));
        waiting.unwrap().expect("nothing happened yet")
    };
    let waiting =
        [("/d/f", false), ("/d", true), ("/", true), ("/d", false), ("/d/f/x", true), ("/e", true)]
            .map(|(path, recursive)| wait(&store, path, recursive));
    let mut woken = |request| {
        wakes.store(0, Ordering::Relaxed);
        change(&mut store, request).unwrap();
        wakes.load(Ordering::Relaxed)
    };
    assert_eq!(woken(V2Request { refresh: true, ttl: Some(9), ..file(Set, "/d/f", "") }), 0);
    assert_eq!(woken(file(Set, "/d/f", "2")), 3);
    assert_eq!(waiting.each_ref().map(|waiting| waiting.next()), [3, 3, 3, 4, 4, 4]);
    assert_eq!(woken(file(Delete, "/d/f", "")), 1);
    // The removal of a directory also wakes watchers of its content.
    assert_eq!(woken(directory(Delete, "/d")), 3);
    drop(waiting);
    assert_eq!(woken(file(Set, "/e", "")), 0);
}

/// Returns requests for a few paths, so that they conflict.
fn any_request() -> impl Strategy<Value = V2Request> {
    let path = prop::sample::select(vec!["/a", "/a/b", "/a/b/c", "/a/d", "/e", "/e/_f", "/"]);
    let action = prop::sample::select(vec![
        Set,
        Set,
        Create,
        Update,
        CompareAndSwap,
        Delete,
        Delete,
        CompareAndDelete,
    ]);
    let value = prop::sample::select(vec!["", "1", "2"]);
    let ttl = prop::option::weighted(0.3, 0..5u64);
    let flags =
        (any::<bool>(), prop::bool::weighted(0.1), any::<bool>(), prop::bool::weighted(0.2));
    (path, action, value, ttl, flags).prop_map(|(path, action, value, ttl, flags)| {
        let (is_dir, refresh, recursive, in_order) = flags;
        V2Request { ttl, is_dir, refresh, recursive, in_order, ..file(action, path, value) }
    })
}

proptest! {
    #![proptest_config(config(200))]

    /// The results do not depend on how commands are split into entries and runs, or where a member
    /// restarts.
    #[test]
    fn splits_into_runs_do_not_change_results(
        requests in prop::collection::vec(any_request(), 1..60),
        cuts in prop::collection::vec(any::<prop::sample::Index>(), 0..6),
        bounds in (1..20u64, 100..5_000u64),
    ) {
        let events_max = bounds.0;
        let size_max = ByteSize::new(bounds.1);
        let bounds = V2History { events_max, size_max };
        let mut single = bootstrapped();
        single.store = single.store.with_v2_history(bounds);
        let responses: Vec<_> =
            requests.iter().map(|request| change(&mut single, request.clone())).collect();
        let entries: Vec<CommittedEntry> = std::iter::once(bootstrap_command())
            .chain(requests.into_iter().map(Command::from))
            .zip(1..)
            .map(|(command, index)| entry(index, vec![numbered(index, &command)]))
            .collect();
        let mut cuts: Vec<usize> = cuts.iter().map(|cut| cut.index(entries.len())).collect();
        cuts.sort_unstable();
        let engine = engine();
        let mut outcomes = Vec::new();
        let mut start = 0;
        for end in cuts.into_iter().chain([entries.len()]) {
            let mut store = open(&engine).with_v2_history(bounds);
            store.apply_entries(&entries[start..end], &mut outcomes).unwrap();
            start = end;
        }
        prop_assert_eq!(dump(&engine), dump(&single.engine));
        let received = outcomes.into_iter().skip(1).map(|outcome| match outcome.result {
            Ok(CommandResponse::V2(response)) => Ok(response.event),
            Err(KvError::V2(refused)) => Err((refused.kind.code(), refused.cause)),
            other => panic!("{other:?}"),
        });
        prop_assert_eq!(received.collect::<Vec<_>>(), responses);

        let mut other = TestStore::new();
        let staged = stage(&other.store, &blocks(single.store.snapshot().unwrap())).unwrap();
        other.store.install(staged).unwrap();
        prop_assert_eq!(dump(&other.engine), dump(&single.engine));
    }
}

#[test]
fn new_clusters_keep_the_nodes_and_continue_at_a_later_index() {
    let mut store = bootstrapped();
    change(&mut store, V2Request { ttl: Some(9), ..file(Set, "/d/f", "1") }).unwrap();
    for revision_bump in [0, 1_000] {
        let member = Member { id: 7, name: "b".into(), ..Member::default() };
        let cluster = NewCluster {
            ignores_downtime: true,
            members: vec![member],
            membership: Bytes::from_static(b"m"),
            revision_bump,
            follows_loss: false,
            version_min: 0,
        };
        let mut target = TestStore::new();
        let mut staged = StagedSnapshot::begin_succession(target.store.engine(), cluster).unwrap();
        for block in blocks(store.store.snapshot().unwrap()) {
            staged.push_block(&block).unwrap();
        }
        target.store.install(staged).unwrap();
        let reader = target.store.reader();
        let read = V2Read { path: "/d/f".into(), recursive: false, serializable: false };
        let found = reader.v2(&read, Instant::ZERO).unwrap();
        assert_eq!((found.index, found.event.node.created_index), (1 + revision_bump, 1));
        let wait = V2Wait { path: "/d/f".into(), recursive: false, index: 1 };
        assert_eq!(reader.v2_update(&wait, 9).is_ok(), revision_bump == 0);
    }
}
