//! What a program does to make room works in a full store, and in a full prefix.

use std::time::Duration;

use bytes::Bytes;
use quorate::error::KvError;
use quorate::history::At;
use quorate::history::Keys;
use quorate::limits::PrefixLimits;
use quorate::monitoring::Problem;
use quorate::recipes::{Assignment, Delivery, Jobs, Mutex, RwLock, Schedule, Semaphore, Session};
use quorate::{ByteSize, Client, Config, Error, MemoryData, Node, add, delete, delete_prefix, put};
use quorate_kv_api::{Command, DeleteRangeRequest, PutRequest, TxnRequest};

use crate::memory::{RESPONDS, eventually, refusal};

const QUOTA: ByteSize = ByteSize::mib(1);

fn config() -> Config {
    crate::memory::with_operator().request_timeout(Duration::from_mins(2))
}

/// Runs a test in a store at its quota, and in a namespace that is far beyond its limits. Each has
/// 20 values of 10 kB below `old/`, and 20 jobs.
fn in_full_store_and_prefix(test: impl Fn(&Client)) {
    for is_of_tenant in [false, true] {
        let node = Node::open(config().space_quota(QUOTA)).expect("it opens");
        let db = node.namespaced("t/");
        for number in 0..20 {
            db.put(format!("old/{number}"), vec![0; 10_000]).wait().expect(RESPONDS);
            mails(&db).enqueue(&Bytes::from("mail")).wait().expect(RESPONDS);
        }
        db.put("sent", "0").wait().expect(RESPONDS);
        if is_of_tenant {
            node.set_limits("t/", PrefixLimits::default().keys(3).bytes(100))
                .wait()
                .expect(RESPONDS);
        } else {
            fill(&node);
            eventually(|| node.alarms().wait().ok()?.alarms.pop());
        }
        test(&db);
        assert!(lacks_room(db.put("new", "").wait()), "growth is still refused");
    }
}

fn fill(db: &Client) {
    let write = |number| db.put(format!("ballast/{number}"), vec![0; 10_000]).wait();
    assert!(lacks_room((0..).try_for_each(|number| write(number).map(drop))));
}

fn mails(db: &Client) -> Jobs<Bytes> {
    Jobs::new(db, "mails")
}

fn lacks_room<T>(result: Result<T, Error>) -> bool {
    matches!(result, Err(Error::Refused(KvError::NoSpace | KvError::LimitExceeded { .. })))
}

fn tick_and_delete(db: &Client, name: &str, prefix: &str) -> Result<(), Error> {
    let tick = Schedule::every(db, name, Duration::from_secs(1)).next().wait()?;
    tick.completing().then(delete_prefix(prefix.to_owned())).commit().wait().map(drop)
}

#[test]
fn a_queue_drains_although_each_acknowledgement_counts() {
    in_full_store_and_prefix(|db| {
        for _ in 0..20 {
            let job = mails(db).claim().wait().unwrap();
            assert!(job.acknowledging().then(add("sent", 1)).commit().wait().unwrap().succeeded);
        }
        assert_eq!(db.get("sent").wait().unwrap().unwrap().value, "20");
    });
}

#[test]
fn a_new_schedule_gets_its_tick() {
    in_full_store_and_prefix(|db| {
        tick_and_delete(db, "nightly", "old/").unwrap();
        assert_eq!(db.get("old/0").wait().unwrap(), None);
    });
}

#[test]
fn sessions_get_locks_and_shards() {
    in_full_store_and_prefix(|db| {
        let session = Session::start(db, Duration::from_secs(60)).wait().unwrap();
        Mutex::new(&session, "cleanup").lock().wait().unwrap().unlock().wait().unwrap();
        drop(Semaphore::new(&session, "permits", 2).acquire().wait().unwrap());
        drop(RwLock::new(&session, "table").write().wait().unwrap());
        // There are more shards than the reserve holds.
        let shards = Assignment::new(db, "sweepers", 512).join("here").wait().unwrap();
        assert!(shards.next().wait().unwrap().is_some());
        eventually(|| shards.failure());
        let _guard = Mutex::new(&session, "cleanup").lock().wait().unwrap();
    });
}

#[test]
fn a_command_passes_if_it_frees_more_than_it_adds() {
    in_full_store_and_prefix(|db| {
        db.put("old/0", vec![0; 9_000]).wait().unwrap();
        let moved = db.txn().then(delete("old/1")).then(put("moved", vec![0; 9_000]));
        moved.commit().wait().unwrap();
        db.txn().then(delete("old/2")).run_once("requests/1").wait().unwrap();
        let grown = db.txn().then(delete("old/3")).then(put("grown", vec![0; 11_000]));
        assert!(lacks_room(grown.commit().wait()));
        assert!(db.get("old/3").wait().unwrap().is_some());
        assert!(lacks_room(db.txn().then(delete("absent")).run_once("requests/2").wait()));
    });
}

#[test]
fn a_restore_passes_if_it_mostly_deletes() {
    let node = Node::open(config().space_quota(QUOTA)).unwrap();
    let good = node.put("ballast/k", "good").wait().unwrap().header.revision;
    node.put("ballast/k", "bad").wait().unwrap();
    fill(&node);
    eventually(|| node.alarms().wait().ok()?.alarms.pop());
    assert_eq!(refusal(node.restore(Keys::prefix("ballast/k"), good).wait()), KvError::NoSpace);
    assert_eq!(node.restore("ballast/", good).wait().unwrap().put, 1);
}

#[test]
fn no_stream_of_small_commands_keeps_the_claims_out() {
    type Stream = fn(&Client, &Session, usize) -> Result<(), Error>;
    let streams: [Stream; 3] = [
        // Each result is larger than the key that is deleted.
        |db, _, number| {
            let txn = db.txn().then(delete(format!("s/{number}")));
            txn.run_once(format!("requests/{number:0200}")).wait().map(drop)
        },
        // A lock is traded for a shorter key that lasts.
        |db, session, number| {
            let guard = Mutex::new(session, "a-lock-with-a-long-name").lock().wait()?;
            let txn = db.txn().then(delete_prefix("a-lock-with-a-long-name/"));
            let traded = txn.then(put(format!("n/{number}"), "")).commit().wait();
            drop(guard);
            traded.map(drop)
        },
        |db, _, number| {
            let txn = db.txn().then(delete(format!("s/{number}")));
            txn.then(put(format!("large/{number}"), vec![0; 1_000])).commit().wait().map(drop)
        },
    ];
    for stream in streams {
        let node = Node::open(config().space_quota(QUOTA)).unwrap();
        (0..500).for_each(|number| drop(node.put(format!("s/{number}"), "").wait().unwrap()));
        fill(&node);
        let session = Session::start(&node, Duration::from_secs(60)).wait().unwrap();
        let compact = || {
            let revision = node.revision_at(At::Now).wait().unwrap();
            drop(node.compact(revision).wait());
        };
        let refused = (0..500).find(|number| {
            compact();
            lacks_room(stream(&node, &session, *number))
        });
        assert!(refused.is_some(), "the stream ends at its share of the reserve");
        compact();
        let other = Session::start(&node, Duration::from_secs(60)).wait().unwrap();
        let _guard = Mutex::new(&other, "cleanup").lock().wait().unwrap();
    }
}

#[test]
fn commands_that_free_a_byte_do_not_fill_a_store_with_history() {
    let node = Node::open(config().space_quota(QUOTA)).unwrap();
    node.put("large", vec![0; 20_000]).wait().unwrap();
    fill(&node);
    let shrink = |by: usize| node.put("large", vec![0; 20_000 - by]).wait();
    let refused = (1..100).find(|by| lacks_room(shrink(*by)));
    assert_eq!(refused, Some(5), "four have used up 64 KiB");
    node.put("large", vec![0; 5_000]).wait().expect("this one pays for its history");
    tick_and_delete(&node, "nightly", "nothing").unwrap();

    node.compact(node.revision_at(At::Now).wait().unwrap()).wait().unwrap();
    node.put("large", vec![0; 4_999]).wait().unwrap();
}

#[test]
fn sessions_that_end_give_their_reserve_back() {
    let node = Node::open(config().space_quota(QUOTA)).unwrap();
    fill(&node);
    let mut sessions = Vec::new();
    while let Ok(session) = Session::start(&node, Duration::from_mins(5)).wait() {
        sessions.push(session);
    }
    assert_eq!(sessions.len(), 512);
    sessions.pop().unwrap().close().wait().unwrap();
    assert!(
        lacks_room(Session::start(&node, Duration::from_hours(1)).wait()),
        "a long one gets only half"
    );
    assert!(Session::start(&node, Duration::from_secs(60)).wait().is_ok());
}

#[test]
fn requests_of_etcd_are_refused_as_in_etcd() {
    let node = Node::open(config().space_quota(QUOTA)).unwrap();
    fill(&node);
    eventually(|| node.alarms().wait().ok()?.alarms.pop());
    assert!(lacks_room(node.lease(Duration::from_secs(10)).wait()));
    assert!(lacks_room(node.txn().or_else(put("k", "v")).commit().wait()));
}

#[test]
fn the_rules_of_a_full_store_wait_for_the_cluster_version() {
    let node = Node::open(config().space_quota(QUOTA).pretend_version(7)).unwrap();
    let as_old_worker = |command: Command| node.backend().submit(command, node.timeout()).wait();
    let ballast = |number: u32| PutRequest::new(format!("ballast/{number}"), vec![0; 50_000]);
    (0..).find(|number| as_old_worker(ballast(*number).into()).is_err());
    let success =
        vec![DeleteRangeRequest::key("ballast/0").into(), PutRequest::new("k", "v").into()];
    let txn = TxnRequest { success, ..TxnRequest::default() };
    assert_eq!(refusal(as_old_worker(txn.into())), KvError::NoSpace);
}

#[test]
fn a_store_that_fills_says_when_it_is_full() {
    let node = Node::open(config().space_quota(QUOTA)).unwrap();
    let mut number = 0;
    let text = eventually(|| {
        number += 1;
        drop(node.put(format!("k/{number}"), vec![0; 5_000]).wait());
        let is_it = |it: &Problem| matches!(it, Problem::SpaceShort { time_left: Some(_), .. });
        node.problems().into_iter().find(is_it)
    });
    assert!(text.to_string().contains("at the present growth it is full in"), "{text}");
}

#[test]
fn the_release_of_a_hold_is_reported() {
    let config = Config::in_memory(&MemoryData::new()).request_timeout(Duration::from_mins(2));
    let config = config.space_quota(QUOTA);
    let node = Node::open(config).unwrap();
    Delivery::new(&node, "d", "p/").create().wait().unwrap();
    eventually(|| {
        drop(node.put("p/k", vec![0; 10_000]).wait());
        node.problems().into_iter().find(|it| matches!(it, Problem::HoldsReleased { .. }))
    });
}

#[test]
fn a_tenant_cannot_trade_its_reserve_for_data() {
    let node = Node::open(config()).unwrap();
    node.set_limits("t/", PrefixLimits::default().keys(0)).wait().unwrap();
    let session = Session::start(&node, Duration::from_secs(60)).wait().unwrap();
    let trade = |number: usize| {
        let _guard = Mutex::new(&session, "t/lock").lock().wait().unwrap();
        let txn = node.txn().then(delete_prefix("t/lock/")).then(put(format!("t/{number}"), ""));
        txn.commit().wait()
    };
    assert!((0..50).any(|number| lacks_room(trade(number))));
    let _guard = Mutex::new(&session, "t/cleanup").lock().wait().unwrap();
}

#[test]
fn a_tenant_that_shrinks_one_value_leaves_room_for_others() {
    let node = Node::open(config().space_quota(ByteSize::mib(4))).unwrap();
    node.set_limits("a/", PrefixLimits::default().bytes(100_000)).wait().unwrap();
    for size in (49_800..50_000).rev() {
        drop(node.put("a/k", vec![0; size]).wait());
        node.put("other", "v").wait().unwrap();
    }
    node.put("a/k", "short").wait().unwrap();
}
