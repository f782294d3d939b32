//! Times to live go on over runs that are shorter than the interval of their records.

use std::time::{Duration, Instant};

use quorate::{Config, MemoryData, Node, put};

use super::{OPENED, RESPONDS};

/// Opens a member for `run` at a time, until the key that `write` puts has expired.
fn check(run: Duration, ttl: Duration, write: impl Fn(&Node)) {
    for is_dropped in [false, true] {
        let data = MemoryData::new();
        let open = || Node::open(Config::in_memory(&data)).expect(OPENED);
        let begun = Instant::now();
        write(&open());
        let is_gone = (0..40).any(|_| {
            let node = open();
            let is_gone = node.get("key").wait().expect(RESPONDS).is_none();
            node.sleep(if is_gone { Duration::ZERO } else { run });
            if !is_dropped {
                node.close().wait().expect(RESPONDS);
            }
            is_gone
        });
        assert!(is_gone && begun.elapsed() >= ttl, "{is_gone} after {:?}", begun.elapsed());
    }
}

#[test]
fn a_key_expires() {
    let ttl = Duration::from_millis(1_500);
    check(ttl / 6, ttl, |node| _ = node.put_with_ttl("key", "", ttl).wait().unwrap());
}

#[test]
fn a_lease_expires() {
    check(Duration::from_millis(600), Duration::from_secs(2), |node| {
        let lease = node.lease(Duration::from_secs(2)).wait().unwrap().id();
        node.txn().then(put("key", "").lease(lease)).commit().wait().unwrap();
    });
}
