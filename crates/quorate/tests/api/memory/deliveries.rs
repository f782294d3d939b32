//! Delivery of changes to a handler.

use std::cell::RefCell;
use std::future::pending;
use std::time::{Duration, Instant};

use futures_util::future::{AbortHandle, abortable};
use quorate::auth::Access;
use quorate::error::KvError;
use quorate::history::At;
use quorate::limits::PrefixLimits;
use quorate::recipes::{Delivery, RecipeError};
use quorate::{Client, Error, Event, put};

use super::{open, open_three};
use crate::memory::{RESPONDS, eventually, refusal};

/// Runs a delivery until it has handled `count` changes, and returns their keys.
pub(crate) fn take(delivery: Delivery, count: usize) -> Result<Vec<String>, Error> {
    let keys = RefCell::new(Vec::new());
    run(&delivery, |event, stop| {
        keys.borrow_mut().push(event.kv.key.escape_ascii().to_string());
        if keys.borrow().len() == count {
            stop.abort();
        }
        Ok(())
    })?;
    Ok(keys.take())
}

/// Runs a delivery until `handler` stops it.
fn run(
    delivery: &Delivery,
    handler: impl Fn(&Event, &AbortHandle) -> Result<(), String>,
) -> Result<(), Error> {
    let (signal, stop) = abortable(pending::<()>());
    delivery.runner().until(signal).run(async |event| handler(event, &stop)).wait()
}

pub(crate) fn compact(client: &Client) -> Result<(), Error> {
    client.compact(client.revision_at(At::Now).wait().expect(RESPONDS)).wait().map(drop)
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
    let calls = RefCell::new(Vec::new());
    let handler = |_: &Event, stop: &AbortHandle| {
        calls.borrow_mut().push(Instant::now());
        if calls.borrow().len() == 5 {
            stop.abort();
        }
        Err("the receiver is down".to_owned())
    };
    run(&delivery, handler).unwrap();
    let calls = calls.take();
    for (index, factor) in [1, 2, 4, 8].into_iter().enumerate() {
        assert!(calls[index + 1] - calls[index] >= pause * factor, "{calls:?}");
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
    let calls = RefCell::new(Vec::new());
    let handler = |event: &Event, stop: &AbortHandle| {
        calls.borrow_mut().push(event.revision());
        if event.kv.key != "p/good" {
            return Err("ä".repeat(500));
        }
        stop.abort();
        Ok(())
    };
    run(&delivery, handler).unwrap();
    assert_eq!(calls.take().len(), 3 + 3 + 1);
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
    let held = KvError::HistoryHeld { key: "d/position".into(), revision: first - 1 };
    assert_eq!(refusal(compact(&node)), held);

    let last = [(); 20].map(|()| write())[19];
    assert!(node.compact(last - 9).wait().is_err());
    node.compact(last - 10).wait().unwrap();
    assert!(matches!(refusal(take(delivery(), 1)), KvError::Compacted { .. }));
    delivery().seek(last - 11).wait().unwrap();
    delivery().seek(last - 1).wait().unwrap();
    assert!(matches!(refusal(delivery().seek(last - 12).wait()), KvError::Compacted { .. }));
    let future = KvError::FutureRevision { requested: last + 1, current: last };
    assert_eq!(refusal(delivery().seek(last + 1).wait()), future);
    assert_eq!(delivery().lag().wait().unwrap().changes, 1, "a refusal leaves the position");
    assert!(compact(&node).is_err());
    delivery().remove().wait().unwrap();
    compact(&node).unwrap();
    let removed = delivery().lag().wait();
    assert!(matches!(removed, Err(Error::Recipe(RecipeError::NoDelivery { name })) if name == "d"));
}

#[test]
fn a_restricted_caller_leaves_holds_to_others() {
    let node = open();
    let create = |tenant: &str, number: usize| {
        // It can narrow its handle, and must not gain by that.
        let name = format!("{tenant}{number}/");
        let client = node.restricted_to(tenant.to_owned(), Access::ReadWrite);
        let client = client.restricted_to(name.clone(), Access::ReadWrite).namespaced(name);
        Delivery::new(&client, "d", "p/").create().wait()
    };
    let count = |tenant| (0..1_024).take_while(|number| create(tenant, *number).is_ok()).count();
    assert_eq!([count("a/"), count("b/")], [512, 256]);
    assert_eq!(refusal(create("a/", 512)), KvError::TooManyHolds { limit: 512 });
    create("a/", 0).expect("it exists");
    Delivery::new(&node, "d", "p/").create().wait().unwrap();
}

#[test]
fn deliveries_make_no_revisions_and_let_compactions_pass() {
    let node = open();
    let all = (0..150).map(|number| Delivery::new(&node, format!("d/{number}"), ""));
    let all: Vec<Delivery> = all.collect();
    all.iter().for_each(|delivery| delivery.create().wait().unwrap());
    let start = |delivery: &Delivery| {
        let (signal, stop) = abortable(pending::<()>());
        let runner = delivery.runner().until(signal);
        (stop, std::thread::spawn(|| runner.run(async |_| Ok::<(), Error>(())).wait()))
    };
    let (stops, running): (Vec<_>, Vec<_>) = all.iter().map(start).unzip();
    let mut last = node.revision_at(At::Now).wait().unwrap();
    for _ in 0..3 {
        last += 1;
        assert_eq!(node.put("k", "").wait().unwrap().header.revision, last);
        for delivery in &all {
            eventually(|| (delivery.lag().wait().unwrap().changes == 0).then_some(()));
        }
        node.compact(last).wait().unwrap();
    }
    stops.iter().for_each(AbortHandle::abort);
    running.into_iter().for_each(|thread| thread.join().unwrap().unwrap());
    assert_eq!(node.revision_at(At::Now).wait().unwrap(), last);
}

#[test]
fn changes_of_other_keys_are_not_held() {
    let node = open();
    let delivery = || Delivery::new(&node, "d", "p/").held_revisions_max(10);
    delivery().create().wait().unwrap();
    for round in 0..2 {
        (0..20).for_each(|_| _ = node.put("other", "").wait().unwrap());
        compact(&node).unwrap();
        assert_eq!(delivery().lag().wait().unwrap().revisions, 0);
        let key = format!("p/{round}");
        let first = node.put(key.clone(), "").wait().unwrap().header.revision;
        let held = KvError::HistoryHeld { key: "d/position".into(), revision: first - 1 };
        assert_eq!(refusal(compact(&node)), held);
        assert_eq!(take(delivery(), 1).unwrap(), [key]);
        compact(&node).unwrap();
    }
}

#[test]
fn a_change_that_makes_the_handler_panic_is_moved_aside() {
    let node = open();
    let delivery = Delivery::new(&node, "d", "p/").attempts_max(2);
    // Two deliveries that get each other's records could feed each other for ever.
    let other = Delivery::new(&node, "other", "d/");
    delivery.create().wait().unwrap();
    other.create().wait().unwrap();
    node.txn().then(put("p/bad", "")).then(put("p/good", "")).commit().wait().unwrap();
    let handler = |event: &Event, stop: &AbortHandle| {
        if event.kv.key == "p/bad" {
            // This unwinds like `panic!`, and prints nothing.
            std::panic::resume_unwind(Box::new("no such customer"));
        }
        stop.abort();
        Ok(())
    };
    run(&delivery, handler).unwrap();
    let errors: Vec<_> = delivery.failed().wait().unwrap().into_iter().map(|it| it.error).collect();
    assert_eq!(errors, ["the handler panicked: no such customer"]);
    assert_eq!(other.lag().wait().unwrap().changes, 0);
}

#[test]
fn a_delivery_goes_on_at_the_limits_of_its_prefix() {
    let node = open();
    let tenant = node.restricted_to("t/", Access::ReadWrite).namespaced("t/");
    let delivery = Delivery::new(&tenant, "d", "p/").attempts_max(1);
    delivery.create().wait().unwrap();
    tenant.put("p/bad", vec![0; 5_000]).wait().unwrap();
    tenant.put("p/good", "").wait().unwrap();
    let usage = PrefixLimits::default().keys(3).bytes(1);
    node.set_limits("t/", usage).wait().unwrap();
    let handler = |event: &Event, stop: &AbortHandle| {
        if event.kv.key != "p/good" {
            return Err("refused".to_owned());
        }
        stop.abort();
        Ok(())
    };
    run(&delivery, handler).unwrap();
    assert_eq!(delivery.lag().wait().unwrap().changes, 0);
    assert!(delivery.failed().wait().unwrap()[0].is_truncated);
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

#[test]
fn a_position_that_was_copied_from_another_store_skips_nothing() {
    let node = open();
    node.put("d/position", "200").wait().unwrap();
    node.put("p/k", "").wait().unwrap();
    let delivery = Delivery::new(&node, "d", "p/");
    assert_eq!(delivery.lag().wait().unwrap().changes, 1);
    assert_eq!(take(delivery, 1).unwrap(), ["p/k"]);
}
