//! Delivery of changes to a handler.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use quorate::auth::Access;
use quorate::error::KvError;
use quorate::history::At;
use quorate::recipes::{Delivery, RecipeError};
use quorate::{Client, Error, Event, put};

use crate::{ANSWERED, eventually, open, open_three, refusal};

/// Runs a delivery until it has handled `count` changes, and returns their keys.
fn take(delivery: Delivery, count: usize) -> Result<Vec<String>, Error> {
    let (sender, receiver) = mpsc::channel();
    let control = delivery.clone();
    let mut left = count;
    let handler = move |event: &Event| {
        left -= 1;
        if left == 0 {
            control.stop();
        }
        sender.send(event.kv.key.escape_ascii().to_string())
    };
    delivery.run(handler).wait()?;
    Ok(receiver.into_iter().collect())
}

fn compact(client: &Client) -> Result<(), Error> {
    client.compact(client.revision_at(At::Now).wait().expect(ANSWERED)).wait().map(drop)
}

#[test]
fn another_member_resumes_within_a_revision() {
    let (_hub, nodes) = open_three();
    let [a, b] = [0, 1].map(|it| nodes[it].restricted_to("n/", Access::ReadWrite).namespaced("n/"));
    // Its prefix covers its own keys.
    let delivery = |client| Delivery::new(client, "d", "");
    a.put("before", "").wait().unwrap();
    delivery(&a).create().wait().unwrap();
    a.txn().then(put("1", "")).then(put("2", "")).then(put("3", "")).commit().wait().unwrap();
    a.delete("1").wait().unwrap();
    assert_eq!(delivery(&b).lag().wait().unwrap().changes, 4);
    assert_eq!(take(delivery(&a), 2).unwrap(), ["1", "2"]);
    assert_eq!(delivery(&b).lag().wait().unwrap().changes, 2);
    assert_eq!(take(delivery(&b), 2).unwrap(), ["3", "1"]);
    delivery(&a).seek(1).wait().unwrap();
    assert_eq!(take(delivery(&b), 1).unwrap(), ["before"]);
}

#[test]
fn keys_of_the_application_below_the_name_are_delivered_and_not_removed() {
    let node = open();
    let delivery = || Delivery::new(&node, "orders", "orders/");
    delivery().create().wait().unwrap();
    let keys = ["orders/17", "orders/failed", "orders/positions"];
    for key in keys {
        node.put(key, "").wait().unwrap();
    }
    assert_eq!(delivery().lag().wait().unwrap().changes, 3);
    assert_eq!(take(delivery(), 3).unwrap(), keys);
    delivery().remove().wait().unwrap();
    let left = node.list(quorate::Range::all()).wait().unwrap();
    assert_eq!(left.into_iter().map(|kv| kv.key).collect::<Vec<_>>(), keys);
}

#[test]
fn lag_has_the_time_of_the_oldest_waiting_change() {
    let node = open();
    let delivery = Delivery::new(&node, "d", "p/");
    delivery.create().wait().unwrap();
    let [first, second] = ["p/first", "p/second"].map(|key| {
        node.put(key, "").wait().unwrap();
        eventually(|| node.history(key).next()?.unwrap().time)
    });
    assert_ne!(first, second);
    assert_eq!(delivery.lag().wait().unwrap().oldest, Some(first));
}

#[test]
fn the_pause_after_a_failed_call_doubles() {
    let node = open();
    let pause = Duration::from_millis(20);
    let delivery = Delivery::new(&node, "d", "p/").backoff(pause, pause * 100);
    delivery.create().wait().unwrap();
    node.put("p/k", "").wait().unwrap();
    let (sender, calls) = mpsc::channel();
    let control = delivery.clone();
    let mut count = 0;
    let handler = move |_: &Event| {
        sender.send(Instant::now()).expect("the test listens");
        count += 1;
        if count == 5 {
            control.stop();
        }
        Err("the receiver is down")
    };
    delivery.run(handler).wait().unwrap();
    let calls: Vec<Instant> = calls.iter().collect();
    for (place, factor) in [1, 2, 4, 8].into_iter().enumerate() {
        assert!(calls[place + 1] - calls[place] >= pause * factor, "{calls:?}");
    }
}

#[test]
fn a_change_that_keeps_failing_is_moved_aside() {
    let node = open();
    let delivery = Delivery::new(&node, "d", "p/").attempts_max(3);
    let delivery = delivery.backoff(Duration::from_millis(1), Duration::from_millis(2));
    delivery.create().wait().unwrap();
    let large = "v".repeat(1 << 20);
    for (key, value) in [("p/bad", &large[..]), ("p/bad", &large), ("p/good", "")] {
        node.put(key, value.to_owned()).wait().unwrap();
    }
    let (sender, calls) = mpsc::channel();
    let control = delivery.clone();
    let handler = move |event: Event| {
        sender.send(event.revision()).expect("the test listens");
        let is_good = event.kv.key == "p/good";
        if is_good {
            control.stop();
        }
        async move { if is_good { Ok(()) } else { Err("ä".repeat(500)) } }
    };
    pollster::block_on(delivery.run_async(handler)).unwrap();
    assert_eq!(calls.iter().count(), 3 + 3 + 1);
    let failed = delivery.failed().wait().unwrap();
    let shape = failed.iter().map(|it| (it.is_truncated, it.event.kv.value.len(), it.error.len()));
    assert_eq!(shape.collect::<Vec<_>>(), [(false, 1 << 20, 256), (true, 0, 256)]);
    delivery.discard(&failed[0]).wait().unwrap();
    assert_eq!(delivery.failed().wait().unwrap(), failed[1..]);
}

#[test]
fn compaction_is_held_back_up_to_the_limit() {
    let node = open();
    let delivery = || Delivery::new(&node, "d", "p/").held_revisions_max(10);
    delivery().create().wait().unwrap();
    let write = || node.put("p/k", "").wait().unwrap().header.revision;
    let first = write();
    let held = KvError::HistoryHeld { key: "d/position".into(), revision: first - 2 };
    assert_eq!(refusal(compact(&node)), held);

    let last = [(); 20].map(|()| write())[19];
    assert!(node.compact(last - 9).wait().is_err());
    node.compact(last - 10).wait().unwrap();
    assert!(matches!(refusal(take(delivery(), 1)), KvError::Compacted { .. }));
    delivery().seek(last - 1).wait().unwrap();
    assert!(compact(&node).is_err());
    delivery().remove().wait().unwrap();
    compact(&node).unwrap();
    let removed = delivery().lag().wait();
    assert!(matches!(removed, Err(Error::Recipe(RecipeError::NoDelivery { name })) if name == "d"));
}

#[test]
fn holds_are_limited_and_released_ones_make_room() {
    let node = open();
    let delivery = |number: usize| Delivery::new(&node, format!("d/{number}"), "p/");
    let endless = delivery(0).held_revisions_max(u64::MAX).create().wait();
    assert_eq!(refusal(endless), KvError::HoldTooLong { limit: 10_000_000 });
    (0..1_024).for_each(|number| delivery(number).create().wait().unwrap());
    assert_eq!(refusal(delivery(1_024).create().wait()), KvError::TooManyHolds { limit: 1_024 });
    delivery(5).remove().wait().unwrap();
    delivery(1_024).create().wait().unwrap();
}
