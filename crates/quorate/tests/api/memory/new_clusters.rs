//! The first calls of a handle, which does not know yet what its cluster supports.

use std::time::Duration;

use quorate::hub::Hub;
use quorate::recipes::Jobs;
use quorate::{Client, Config, Error, MemoryData, Node, Range, Replica, Replicas, put};

use super::{RESPONDS, open, open_three};

/// Writes more keys than an ordinary transaction may.
fn store_rows(db: &Client) {
    let db = db.with_timeout(Duration::from_secs(120));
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
    for version in [6, quorate::COMMANDS_VERSION] {
        let config = Config::in_memory(&MemoryData::new()).named("a").in_process(&Hub::new());
        let config = config.hold_cluster_version(version);
        let replica = Replica::start(config, Replicas::list(["a"]).voters(1)).unwrap();
        store_rows(&replica.client());
    }
}

#[test]
fn the_first_steps_of_a_job_keep_their_reason() {
    let node = open();
    let jobs = Jobs::new(&node.with_timeout(Duration::from_secs(120)), "jobs").attempts_max(1);
    let claim = jobs.claim();
    jobs.enqueue(&"mail".into()).wait().unwrap();
    claim.wait().unwrap().fail("no route").wait().unwrap();
    assert_eq!(jobs.dead("", 0).wait().unwrap()[0].reason, "no route");
}

#[test]
fn a_held_version_is_no_reason_to_wait_again() {
    let node = Node::open(Config::in_memory(&MemoryData::new()).hold_cluster_version(6)).unwrap();
    store_rows(&node);
    let reads = || node.metrics().work.reads.count();
    let before = reads();
    let writing = node.transact(async |tx| {
        tx.write(put("k", ""));
        Ok::<_, Error>(())
    });
    writing.wait().unwrap();
    assert_eq!(reads(), before);
}
