//! A wait that times out or is dropped leaves nothing behind, and a holder learns of a loss before
//! the next one acquires the lock.

use std::assert_matches;
use std::time::Duration;

use quorate::api::TxnOp;
use quorate::recipes::{
    Barrier, DoubleBarrier, Election, Instance, LiveConfig, Mutex, Queue, RwLock, Semaphore,
    ServiceRegistry, Session,
};
use quorate::{Error, Range, nested, range};

use super::{open, open_three};
use crate::memory::eventually;

const SHORT: Duration = Duration::from_millis(50);

#[test]
fn timed_out_waits_leave_nothing_behind() {
    let node = open();
    let [holder, other, third] =
        [0; 3].map(|_| Session::start(&node, Duration::from_secs(30)).wait().unwrap());
    for timeout in [Duration::ZERO, Duration::from_micros(100), Duration::from_millis(5)] {
        let guard = Mutex::new(&holder, "lock").lock().wait().unwrap();
        assert!(Mutex::new(&other, "lock").lock_timeout(timeout).wait().unwrap().is_none());
        guard.unlock().wait().unwrap();
        assert!(Mutex::new(&third, "lock").try_lock().wait().unwrap().is_some());

        let guard = RwLock::new(&holder, "shared").read().wait().unwrap();
        assert!(RwLock::new(&other, "shared").write_timeout(timeout).wait().unwrap().is_none());
        assert!(RwLock::new(&third, "shared").try_read().wait().unwrap().is_some());
        guard.unlock().wait().unwrap();

        let permit = Semaphore::new(&holder, "permits", 1).acquire().wait().unwrap();
        let waits = Semaphore::new(&other, "permits", 1).acquire_timeout(timeout);
        assert!(waits.wait().unwrap().is_none());
        permit.unlock().wait().unwrap();
        assert!(Semaphore::new(&third, "permits", 1).try_acquire().wait().unwrap().is_some());

        let election = Election::new("boss");
        let leads = election.campaign(&holder, "a").wait().unwrap();
        assert!(election.campaign_timeout(&other, "b", timeout).wait().unwrap().is_none());
        leads.resign().wait().unwrap();
        assert!(election.leader(&node).wait().unwrap().is_none());

        let round = |session| DoubleBarrier::new(session, "round", 2);
        assert!(round(&other).enter_timeout(timeout).wait().unwrap().is_none());
        assert!(round(&third).enter_timeout(SHORT).wait().unwrap().is_none(), "passed alone");

        assert!(Queue::new(&node, "jobs").take_timeout(timeout).wait().unwrap().is_none());
        Queue::new(&node, "jobs").add("job").wait().unwrap();
        assert!(Queue::new(&node, "jobs").take_timeout(timeout).wait().unwrap().is_some());
    }
}

#[test]
fn free_objects_are_acquired_without_waiting() {
    let node = open();
    let session = Session::start(&node, Duration::from_secs(30)).wait().unwrap();
    assert!(Mutex::new(&session, "lock").lock_timeout(Duration::ZERO).wait().unwrap().is_some());
    assert!(Barrier::new(&node, "open").wait_timeout(Duration::ZERO).wait().unwrap().is_open);
    let alone = DoubleBarrier::new(&session, "alone", 1).enter_timeout(Duration::ZERO);
    assert!(alone.wait().unwrap().is_some());
}

#[test]
fn holder_learns_first_that_its_session_is_closed() {
    let node = open();
    let [first, second] =
        [0; 2].map(|_| Session::start(&node, Duration::from_secs(30)).wait().unwrap());
    let guard = Mutex::new(&first, "lock").lock().wait().unwrap();
    let lost = guard.lost();
    let waits = std::thread::spawn(move || Mutex::new(&second, "lock").lock().wait());
    let closing = first.clone().close();
    assert!(guard.is_lost());
    lost.wait().unwrap();
    closing.wait().unwrap();
    assert!(!waits.join().unwrap().unwrap().is_lost());
}

/// Repeats a call with a short timeout if the machine was too slow for it.
fn in_time<T>(mut call: impl FnMut() -> Result<T, Error>) -> T {
    match call() {
        Err(Error::TimedOut | Error::OutcomeUnknown) => eventually(|| call().ok()),
        other => other.expect("all members are connected"),
    }
}

#[test]
fn keys_dropped_during_a_partition_are_deleted_later() {
    let (hub, nodes) = open_three();
    nodes[0].put("k", "v").wait().expect("there is a leader");
    let limit = Duration::from_millis(500);
    let cut_off = nodes[0].client().with_timeout(limit);
    let session = in_time(|| Session::start(&cut_off, Duration::from_mins(5)).wait());
    let closed = in_time(|| Session::start(&cut_off, Duration::from_mins(5)).wait());
    let registry = ServiceRegistry::new("services");
    let register = |name| {
        in_time(|| registry.register(&session, "search", &Instance::new(name, "host:1")).wait())
    };
    let dropped = register("a");
    let deregistered = register("b");
    let guard = in_time(|| Mutex::new(&closed, "lock").lock().wait());
    hub.isolate(nodes[0].member_id());
    drop(dropped);
    assert!(deregistered.deregister().wait().is_err());
    assert!(closed.clone().close().wait().is_err());
    assert!(guard.is_lost());
    // Long enough that none of the requests is in flight anymore.
    std::thread::sleep(2 * limit);
    hub.heal();
    let names = ["services/", "lock/"];
    let left = || names.map(|name| nodes[1].range(Range::prefix(name)).wait().unwrap().count);
    while left() != [0, 0] {
        std::thread::sleep(SHORT);
    }
    drop(register("a"));
    let _again = register("a");
    assert_eq!(registry.instances(&nodes[1], "search").wait().unwrap().len(), 1);
}

#[test]
fn read_options_apply_in_transactions() {
    let (hub, nodes) = open_three();
    nodes[0].put("k", "old").wait().unwrap();
    nodes[2].get("k").wait().unwrap().expect("it has come that far");
    let behind = nodes[2].client().with_timeout(SHORT);
    hub.isolate(nodes[2].member_id());
    let put = nodes[0].put("k", "new").wait().unwrap();
    let revision = put.header.revision;
    let new = || range(Range::key("k").at_least(revision));
    let txns: [TxnOp; 2] = [new(), nested(behind.txn().or_else(new()))];
    for read in txns {
        let response = behind.txn().then(read).commit().wait();
        assert_matches!(response, Err(Error::TimedOut));
    }
    hub.heal();
    let waits = nodes[2].txn().then(new()).commit().wait().unwrap();
    assert!(waits.header.revision >= revision);
}

#[test]
fn slow_parser_does_not_block_other_tasks() {
    let node = open();
    let session = Session::start(&node, Duration::from_secs(15)).wait().unwrap();
    let (entered, is_in) = std::sync::mpsc::channel();
    let gate = std::sync::Arc::new(std::sync::Mutex::new(()));
    let parser_gate = gate.clone();
    let closed = gate.lock().unwrap();
    let slow = LiveConfig::open(&node, "k", 0, move |value: &[u8]| {
        entered.send(()).expect("the test runs");
        drop(parser_gate.lock());
        Ok::<_, Error>(value.len())
    });
    let slow = slow.wait().unwrap();
    node.put("k", "value").wait().unwrap();
    is_in.recv().unwrap();
    let later = slow.changed(slow.state().unwrap().revision);
    let renewals = || node.metrics().successes("LeaseKeepAlive");
    let before = renewals();
    eventually(|| (renewals() > before).then_some(()));
    drop(closed);
    assert_eq!(*later.wait().unwrap().value, 5);
    assert!(!session.is_lost(), "the lease was not renewed meanwhile");
}
