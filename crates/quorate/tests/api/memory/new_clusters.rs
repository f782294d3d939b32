//! The first calls of a handle, which does not know yet what its cluster supports.

use std::assert_matches;
use std::time::Duration;

use bytes::Bytes;
use quorate::error::KvError;
use quorate::hub::Hub;
use quorate::recipes::Jobs;
use quorate::{Client, Cluster, Config, Error, MemoryData, Node, Range, Replica, Replicas, put};
use quorate_kv_api::{AuthChange, Command, LeaseGrantRequest, Login, PutRequest};

use super::{RESPONDS, eventually, open, open_three};

/// Writes more keys than an ordinary transaction may.
fn store_rows(db: &Client) {
    let db = db.with_timeout(Duration::from_mins(2));
    let stored = db.transact(async |tx| {
        (0..500).for_each(|number| tx.write(put(format!("rows/{number}"), "")));
        Ok::<_, Error>(())
    });
    stored.wait().expect(RESPONDS);
    assert_eq!(db.range(Range::prefix("rows/").count_only()).wait().expect(RESPONDS).count, 500);
}

#[test]
fn the_first_transaction_has_the_limits_of_later_ones() {
    for _ in 0..5 {
        store_rows(&open());
    }
    let (_hub, nodes) = open_three();
    store_rows(&nodes[1]);
}

#[test]
fn a_replica_that_is_not_ready_assumes_no_version() {
    let config = Config::in_memory(&MemoryData::new()).named("a").in_process(&Hub::new());
    let replica = Replica::start(config, Replicas::list(["a"]).voters(1)).unwrap();
    store_rows(&replica.client());
}

#[test]
fn the_first_steps_of_a_job_keep_their_reason() {
    let node = open();
    let jobs = Jobs::new(&node.with_timeout(Duration::from_mins(2)), "jobs").attempts_max(1);
    let claim = jobs.claim();
    jobs.enqueue(&"mail".into()).wait().unwrap();
    claim.wait().unwrap().fail("no route").wait().unwrap();
    assert_eq!(jobs.dead("", 1000).wait().unwrap()[0].reason, "no route");
}

#[test]
fn a_cluster_with_a_late_member_takes_writes_at_the_version_of_the_last_release() {
    let hub = Hub::new();
    let nodes = ["a", "b"].map(|name| {
        let config = Config::in_memory(&MemoryData::new()).named(name).in_process(&hub);
        Node::open(config.cluster(Cluster::of_names("late", ["a", "b", "c"]))).unwrap()
    });
    store_rows(&nodes[1]);
    assert_eq!(nodes[0].members().wait().unwrap().version, 8);
}

#[test]
fn the_first_writes_keep_their_order_and_outlast_their_handles() {
    let (_hub, nodes) = open_three();
    let db = nodes[0].with_timeout(Duration::from_mins(2));
    for number in 0..100 {
        drop(db.put("k", number.to_string()));
    }
    let previous = db.put_with(put("k", "last").prev_kv()).wait().unwrap().prev_kv.unwrap();
    assert_eq!((previous.version, &previous.value[..]), (100, &b"99"[..]));
}

#[test]
fn a_write_at_the_gate_ends_with_its_member() {
    let node = Node::open(Config::in_memory(&MemoryData::new()).pretend_version(7)).unwrap();
    let held = node.with_timeout(Duration::from_hours(1)).put("k", "v");
    node.close().wait().unwrap();
    assert_matches!(held.wait(), Err(Error::Stopped(_)));
}

#[test]
fn a_write_at_the_gate_names_a_member_that_has_never_started() {
    let hub = Hub::new();
    let nodes = ["a", "b"].map(|name| {
        let config = Config::in_memory(&MemoryData::new()).named(name).in_process(&hub);
        let config = config.cluster(Cluster::of_names("old", ["a", "b", "late"]));
        Node::open(config.pretend_version(7)).unwrap()
    });
    let db = nodes[0].with_timeout(Duration::from_millis(300));
    let error = eventually(|| match db.put("k", "v").wait().unwrap_err() {
        Error::TimedOut => None,
        named => Some(named),
    });
    let Error::Refused(cause) = error else { panic!("{error}") };
    assert_matches!(cause, KvError::MemberNotStarted { name, .. } if name == "late");
}

#[test]
fn a_caller_without_rights_does_not_hide_the_old_member_from_others() {
    let node = Node::open(Config::in_memory(&MemoryData::new()).pretend_version(7)).unwrap();
    let _held = node.with_timeout(Duration::from_hours(1)).as_user("nobody").put("k", "v");
    let db = node.with_timeout(Duration::from_millis(500));
    let is_named = |it: &Error| matches!(it, Error::Refused(KvError::MemberNotUpdated { .. }));
    eventually(|| db.put("k", "v").wait().err().filter(is_named));
}

#[test]
fn a_login_passes_the_gate() {
    let node = Node::open(Config::in_memory(&MemoryData::new()).pretend_version(7)).unwrap();
    let login = AuthChange::from(Login::default());
    let db = node.with_timeout(Duration::from_mins(2));
    db.members().wait().unwrap();
    // The state machine has judged it.
    assert_matches!(db.auth().change(login).wait(), Ok(_) | Err(Error::Refused(KvError::Auth(_))));
}

#[test]
fn the_keys_of_old_writers_expire_while_this_release_leads() {
    let node = Node::open(Config::in_memory(&MemoryData::new()).pretend_version(7)).unwrap();
    let as_old_worker =
        |command: Command| node.backend().submit(command, Duration::from_mins(2)).wait();
    as_old_worker(LeaseGrantRequest { ttl: 1, id: 7 }.into()).unwrap();
    eventually(|| {
        as_old_worker(PutRequest::new("k", "v").into()).unwrap();
        node.leases().wait().unwrap().leases.is_empty().then_some(())
    });
}

#[test]
fn the_gate_holds_a_limited_amount() {
    let node = Node::open(Config::in_memory(&MemoryData::new()).pretend_version(7)).unwrap();
    let db = node.with_timeout(Duration::from_hours(1));
    let value = Bytes::from(vec![0; 1 << 20]);
    let mut writes = Vec::from_iter((0..65).map(|_| db.put("k", value.clone())));
    assert_matches!(writes.pop().unwrap().wait(), Err(Error::Overloaded));
}
