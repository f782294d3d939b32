//! Tests of the guarantees of watches, leases and locks while members are killed.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use quorate_etcd_tests::operation::{OpResult, Operation, Responder as _};
use quorate_etcd_tests::watch::{WatchCreateRequest, WatchLog};
use quorate_etcd_tests::wire::Wire;
use quorate_kv_api::{
    Compare, CompareResult, Event, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest,
    OpRequest, PutRequest, RequestOp, TargetUnion, TxnRequest,
};

use crate::cluster::{Cluster, TIMEOUT, get};
use crate::load::End;

/// Work of a client until its end is signalled.
type Work<'a> = dyn Fn(Members, &AtomicBool) + Sync + 'a;

/// Kills one member after the other, and then all at once, while clients run that switch between
/// members. It goes on as long as `missing` returns that the clients have more work to do.
fn while_members_are_killed(work: &[&Work<'_>], missing: impl Fn() -> i64) -> Cluster {
    let flags = ["--heartbeat-interval=50", "--election-timeout=500"];
    let mut cluster = Cluster::new(3, "http", &flags);
    cluster.start_all();
    (0..3).for_each(|slot| cluster.until_served(slot));
    let ends = AtomicBool::new(false);
    thread::scope(|scope| {
        for (number, work) in work.iter().enumerate() {
            let clients = (0..3).map(|slot| cluster.client(slot)).collect();
            let members = Members { clients, turn: number };
            let ends = &ends;
            scope.spawn(move || work(members, ends));
        }
        let _end = End(&ends);
        for round in (0..).take_while(|round| *round < ROUNDS || missing() > 0) {
            if round >= ROUNDS {
                until_less(&missing);
            }
            let killed = if round % 4 == 3 { 0..3 } else { round % 3..round % 3 + 1 };
            thread::sleep(KILL_INTERVAL);
            killed.clone().for_each(|slot| cluster.kill(slot));
            killed.clone().for_each(|slot| cluster.start(slot));
            killed.for_each(|slot| cluster.until_served(slot));
        }
    });
    cluster
}

/// Waits until the clients have done some of the missing work.
fn until_less(missing: impl Fn() -> i64) {
    let before = missing().max(1);
    let until = Instant::now() + TIMEOUT;
    while missing() >= before {
        assert!(Instant::now() < until, "the clients make no progress, {before} are missing");
        thread::sleep(PAUSE);
    }
}

/// A client that switches to the next member when one does not respond.
struct Members {
    clients: Vec<Wire>,
    turn: usize,
}

impl Members {
    fn client(&mut self) -> &mut Wire {
        let count = self.clients.len();
        &mut self.clients[self.turn % count]
    }

    /// Returns the response, or `None` if there is none.
    fn ask(&mut self, operation: &Operation) -> Option<OpResult> {
        let response =
            self.client().respond(operation).ok().filter(|response| !response.is_refused());
        if response.is_none() {
            self.turn += 1;
            thread::sleep(PAUSE);
        }
        response
    }

    fn grant(&mut self, ttl: i64) -> Option<i64> {
        match self.ask(&Operation::LeaseGrant(LeaseGrantRequest { ttl, id: 0 }))? {
            OpResult::LeaseGrant(lease) => Some(lease.id),
            other => panic!("{other:?} to a grant"),
        }
    }
}

#[test]
fn watches_continued_at_another_member_miss_no_event() {
    let newest = AtomicI64::new(1);
    let write = |mut members: Members, ends: &AtomicBool| {
        for number in 0.. {
            let request = PutRequest::new(format!("w/{}", number % 50), number.to_string());
            if let Some(response) = members.ask(&Operation::Put(request)) {
                newest.fetch_max(response.revision().expect("a put has one"), Ordering::Relaxed);
            }
            if ends.load(Ordering::Relaxed) {
                return;
            }
        }
    };
    let watch = |mut members: Members, ends: &AtomicBool| {
        let mut next = 1;
        let mut seen = Vec::<Event>::new();
        let mut number = 0;
        loop {
            let is_last = ends.load(Ordering::Relaxed);
            let revision = newest.load(Ordering::Relaxed);
            if revision >= next {
                number += 1;
                let request = WatchCreateRequest {
                    key: "w/".into(),
                    range_end: "w0".into(),
                    start_revision: next,
                    ..Default::default()
                };
                let began = members.ask(&Operation::WatchStart { number, request });
                let end = Operation::WatchEnd { number, revision };
                if let Some(OpResult::Watched(WatchLog::Events(events))) =
                    began.and_then(|_| members.ask(&end))
                {
                    next = events.last().map_or(next, |event| event.revision() + 1);
                    seen.extend(events);
                }
            } else if is_last {
                break;
            }
        }
        // There are no other writes, so each revision has an event.
        let revisions: Vec<i64> = seen.iter().map(Event::revision).collect();
        assert_eq!(revisions, (2..next).collect::<Vec<_>>());
        assert!(next > 100, "only {next} events came");
        let last: BTreeMap<_, _> =
            seen.into_iter().map(|event| (event.kv.key, event.kv.value)).collect();
        for (key, value) in last {
            let key = String::from_utf8(key.into()).expect("tests write text");
            let stored = loop {
                match get(members.client(), &key) {
                    Some(stored) => break stored,
                    None => members.turn += 1,
                }
            };
            // A write without a response may have been applied after the last expected event.
            let stored = stored.parse::<u64>();
            let value = String::from_utf8(value.into());
            let value = value.expect("tests write text").parse::<u64>();
            assert!(stored.expect("a number") >= value.expect("a number"), "{key} went back");
        }
    };
    while_members_are_killed(&[&write, &watch, &watch], || 100 - newest.load(Ordering::Relaxed));
}

#[test]
fn renewed_leases_live_and_others_expire() {
    let renew = |mut members: Members, ends: &AtomicBool| {
        let lease = loop {
            if let Some(lease) = members.grant(TTL) {
                break lease;
            }
        };
        let request = PutRequest { lease, ..PutRequest::new("renewed", "still here") };
        while members.ask(&Operation::Put(request.clone())).is_none() {}
        let mut renewed = Instant::now();
        while !ends.load(Ordering::Relaxed) {
            let asked = Instant::now();
            match members.ask(&Operation::LeaseKeepAlive(LeaseKeepAliveRequest { id: lease })) {
                Some(OpResult::LeaseKeepAlive(response)) if response.ttl > 0 => renewed = asked,
                Some(response) => {
                    let late = renewed.elapsed() >= Duration::from_secs(TTL.unsigned_abs());
                    assert!(late, "{response:?} {:?} after a renewal", renewed.elapsed());
                    return;
                }
                None => {}
            }
            thread::sleep(PAUSE);
        }
        assert_eq!(get(members.client(), "renewed").as_deref(), Some("still here"));
    };
    let abandon = |mut members: Members, ends: &AtomicBool| {
        while !ends.load(Ordering::Relaxed) {
            let Some(lease) = members.grant(1) else { continue };
            let request = PutRequest { lease, ..PutRequest::new("abandoned", "for a while") };
            members.ask(&Operation::Put(request));
        }
    };
    let cluster = while_members_are_killed(&[&renew, &abandon], || 0);
    let until = Instant::now() + Duration::from_secs(60);
    while get(&mut cluster.client(0), "abandoned").is_none_or(|value| !value.is_empty()) {
        assert!(Instant::now() < until, "a lease without renewals did not expire");
        thread::sleep(PAUSE);
    }
}

/// Each holder increments a number, with a pause between reading and writing. Two holders at once
/// would lose an increment.
#[test]
fn a_lock_has_one_holder() {
    let certain = AtomicI64::new(0);
    let possible = AtomicI64::new(0);
    let add = |mut members: Members, ends: &AtomicBool| {
        while !ends.load(Ordering::Relaxed) {
            let Some(lease) = members.grant(TTL) else { continue };
            let Ok(key) = members.client().lock("adding", lease) else {
                members.turn += 1;
                members.ask(&Operation::LeaseRevoke(LeaseRevokeRequest { id: lease }));
                continue;
            };
            if let Some(before) = get(members.client(), "sum") {
                let after = before.parse::<i64>().unwrap_or(0) + 1;
                let put = PutRequest::new("sum", after.to_string());
                // A client that has lost the lock in the meantime writes nothing.
                let exists = TargetUnion::CreateRevision(0);
                let write = TxnRequest {
                    compare: vec![Compare::key(key.clone(), CompareResult::Greater, exists)],
                    success: vec![RequestOp { request: Some(OpRequest::Put(put)) }],
                    ..TxnRequest::default()
                };
                match members.ask(&Operation::Txn(write)) {
                    Some(OpResult::Txn(response)) if !response.succeeded => {}
                    Some(_) => drop(certain.fetch_add(1, Ordering::Relaxed)),
                    None => drop(possible.fetch_add(1, Ordering::Relaxed)),
                }
            }
            // If the unlock fails, the lock is released at the end of the lease.
            let _ = members.client().unlock(key);
            members.ask(&Operation::LeaseRevoke(LeaseRevokeRequest { id: lease }));
        }
    };
    let missing = || 11 - certain.load(Ordering::Relaxed);
    let cluster = while_members_are_killed(&[&add, &add, &add, &add], missing);
    let sum = get(&mut cluster.client(0), "sum").expect("all members live");
    let sum = sum.parse::<i64>().expect("a number");
    let certain = certain.into_inner();
    let possible = possible.into_inner();
    eprintln!("the sum is {sum} after {certain} additions, and {possible} without a response");
    assert!(certain > 10, "only {certain} additions");
    assert!((certain..=certain + possible).contains(&sum), "{certain}, {possible}: {sum}");
}

const ROUNDS: usize = 8;
/// Time between two kills.
const KILL_INTERVAL: Duration = Duration::from_millis(700);
const PAUSE: Duration = Duration::from_millis(50);
/// Time to live of renewed leases in seconds. It is longer than an election and a start take on a
/// busy machine.
const TTL: i64 = 10;
