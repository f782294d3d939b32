//! Restores, deliveries and tenants at the space quota.

use std::time::Duration;

use quorate::api::AlarmType;
use quorate::error::KvError;
use quorate::history::At;
use quorate::history::Keys;
use quorate::limits::{LimitKind, PrefixLimits};
use quorate::recipes::{Delivery, Queue};
use quorate::{ByteSize, Client, Config, Error, Node};

use crate::memory::deliveries::{compact, take};
use crate::memory::{RESPONDS, eventually, refusal, with_operator};

const VALUE_SIZE: usize = 10_000;

fn config(quota_mib: u64) -> Config {
    let config = with_operator().request_timeout(Duration::from_mins(2));
    config.space_quota(ByteSize::mib(quota_mib))
}

fn write(client: &Client, key: &str, number: usize) -> Result<i64, Error> {
    let written = client.put(key.to_owned(), vec![number as u8; VALUE_SIZE]).wait();
    written.map(|put| put.header.revision)
}

/// Rewrites a key until that is refused, and returns the cause.
fn fill(client: &Client, key: &str) -> KvError {
    refusal((0..).try_for_each(|number| write(client, key, number).map(drop)))
}

fn wait_for_alarm(node: &Node) {
    let is_full = |alarm: &quorate::api::AlarmMember| alarm.alarm == AlarmType::NoSpace as i32;
    eventually(|| node.alarms().wait().expect(RESPONDS).alarms.iter().any(is_full).then_some(()));
}

#[test]
fn a_restore_needs_room_for_what_it_writes() {
    let node = Node::open(config(4)).unwrap();
    let write_all =
        |value| (0..100).map(|key| write(&node, &format!("k/{key}"), value).unwrap()).max();
    let good = write_all(1).unwrap();
    write_all(2);
    eventually(|| {
        write(&node, "other", 0).unwrap();
        (node.metrics().store?.size > ByteSize::kib(3_584)).then_some(())
    });
    let before = node.revision_at(At::Now).wait().unwrap();
    assert_eq!(refusal(node.restore("k/", good).wait()), KvError::NoSpace);
    assert_eq!(node.restore(Keys::prefix("k/99"), good).wait().unwrap().revision, before + 1);

    assert_eq!(fill(&node, "other"), KvError::NoSpace);
    wait_for_alarm(&node);
    assert_eq!(refusal(node.restore(Keys::prefix("k/98"), good).wait()), KvError::NoSpace);
    assert_eq!(node.restore("k/", 1).wait().unwrap().deleted, 100);
}

#[test]
fn a_queue_that_has_filled_the_store_can_be_emptied() {
    let node = Node::open(config(1)).unwrap();
    let queue = Queue::new(&node, "jobs");
    let count = (0..).take_while(|_| queue.add(vec![0; VALUE_SIZE]).wait().is_ok()).count();
    wait_for_alarm(&node);
    assert_eq!(std::iter::from_fn(|| queue.try_take().wait().unwrap()).count(), count);
}

#[test]
fn consumers_seeks_and_compactions_work_in_a_full_store() {
    let node = Node::open(config(2)).unwrap();
    let delivery = || Delivery::new(&node, "d", "p/");
    delivery().create().wait().unwrap();
    assert_eq!(fill(&node, "p/k"), KvError::NoSpace);
    wait_for_alarm(&node);
    assert_eq!(take(delivery(), 3).unwrap(), ["p/k"; 3]);
    let now = node.revision_at(At::Now).wait().unwrap();
    delivery().seek(now - 2).wait().unwrap();
    assert_eq!(delivery().lag().wait().unwrap().changes, 2);
    compact(&node).unwrap();
    assert!(matches!(refusal(take(delivery(), 1)), KvError::Compacted { .. }));
    delivery().seek(now).wait().unwrap();
    assert_eq!(delivery().lag().wait().unwrap().changes, 0);
    assert_eq!(refusal(Delivery::new(&node, "new", "p/").create().wait()), KvError::NoSpace);
}

#[test]
fn a_stopped_delivery_does_not_fill_the_quota() {
    for (key, is_overtaken) in [("other", false), ("p/k", true)] {
        let config = config(8).keep_history(Duration::from_hours(1), ByteSize::mib(1));
        let node = Node::open(config).unwrap();
        let delivery = Delivery::new(&node, "d", "p/");
        delivery.create().wait().unwrap();
        for number in 0..2_000 {
            write(&node, key, number).unwrap();
            // The background maintenance may get no processor for a while.
            eventually(|| (node.metrics().store?.size < ByteSize::mib(7)).then_some(()));
        }
        let lag = delivery.lag().wait().map(|lag| lag.changes);
        match is_overtaken {
            true => assert!(matches!(refusal(lag), KvError::Compacted { .. })),
            false => assert_eq!(lag.unwrap(), 0),
        }
    }
}

#[test]
fn a_tenant_that_rewrites_one_key_leaves_room_for_others() {
    let node = Node::open(config(4)).unwrap();
    for tenant in ["a/", "b/"] {
        node.set_limits(tenant, PrefixLimits::default().bytes(20_000)).wait().unwrap();
    }
    let refused = fill(&node, "a/k");
    assert!(
        matches!(refused, KvError::LimitExceeded { kind: LimitKind::OldBytes, .. }),
        "{refused}"
    );
    assert_eq!(refusal(node.restore("a/", 2).wait()), KvError::NoSpace);
    (0..20).for_each(|number| _ = write(&node, "b/k", number).unwrap());
    assert_eq!(node.alarms().wait().unwrap().alarms, []);

    compact(&node).unwrap();
    assert_eq!(node.usage("a/").wait().unwrap().unwrap().old_bytes, 0);
    write(&node, "a/k", 0).unwrap();
}

#[test]
fn restores_of_large_values_stay_within_the_quota() {
    let node = Node::open(config(8)).unwrap();
    let write =
        |key| node.put(format!("k/{key}"), vec![1; 100_000]).wait().unwrap().header.revision;
    let good = (0..25).map(write).max().unwrap();
    let undo = || node.delete_prefix("k/").wait().and_then(|_| node.restore("k/", good).wait());
    assert_eq!(refusal((0..10).try_for_each(|_| undo().map(drop))), KvError::NoSpace);
    assert!(node.metrics().store.unwrap().size <= ByteSize::mib(8));
}

#[test]
fn a_stopped_delivery_does_not_block_another_tenant() {
    let config = config(4).keep_history(Duration::from_hours(1), ByteSize::kib(256));
    let node = Node::open(config).unwrap();
    Delivery::new(&node, "a/delivery", "a/").create().wait().unwrap();
    node.put("a/waits", "").wait().unwrap();
    node.set_limits("b/", PrefixLimits::default().bytes(20_000)).wait().unwrap();
    for number in 0..1_000 {
        eventually(|| write(&node, "b/k", number).ok());
    }
}
