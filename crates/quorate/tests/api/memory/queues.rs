//! Queues.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate::api::TxnRequest;
use quorate::auth::Access;
use quorate::error::KvError;
use quorate::recipes::{PriorityQueue, Queue};
use quorate::{Error, Range};
use quorate_kv_api::extended::{ExtendedRequest, TxnDetails};

use super::contention::join_all;
use super::{open, open_three};

const SHORT: Duration = Duration::from_millis(30);

#[test]
fn items_are_taken_in_the_order_of_their_addition() {
    let node = open();
    let queue = Queue::new(&node, "queue");
    assert!(queue.try_take().wait().unwrap().is_none());
    assert!(queue.take_timeout(SHORT).wait().unwrap().is_none());
    for i in 0..300 {
        queue.add(format!("{i}")).wait().unwrap();
    }
    Queue::new(&node, "queue2").add("another one").wait().unwrap();
    assert_eq!(queue.count().wait().unwrap(), 300);
    for i in 0..300 {
        assert_eq!(queue.take().wait().unwrap(), format!("{i}"));
    }
    assert_eq!(queue.count().wait().unwrap(), 0);
    let mut waiting = queue.take();
    assert!(waiting.wait_timeout(SHORT).is_none());
    queue.add(Bytes::new()).wait().unwrap();
    assert_eq!(waiting.wait().unwrap(), "");
}

#[test]
fn items_are_ordered_by_revision() {
    let node = open();
    let queue = Queue::new(&node, "queue");
    // Slow members write keys that sort first. The order is that of the revisions nevertheless.
    let revision = node.put("x", "").wait().unwrap().header.revision;
    for (begun, item) in [(revision, "first"), (1, "second"), (revision - 1, "third")] {
        node.put(format!("queue/item/{begun:016x}-{item}"), item).wait().unwrap();
    }
    queue.add("last").wait().unwrap();
    for expected in ["first", "second", "third", "last"] {
        assert_eq!(queue.take().wait().unwrap(), expected);
    }
}

#[test]
fn small_priorities_come_first() {
    let node = open();
    let queue = PriorityQueue::new(&node, "queue");
    assert!(queue.try_take().wait().unwrap().is_none());
    let priorities = [7, 0, u32::MAX, 7, 256, 0];
    for (i, priority) in priorities.into_iter().enumerate() {
        queue.add(priority, format!("{priority}-{i}")).wait().unwrap();
    }
    assert_eq!(queue.count().wait().unwrap(), 6);
    let expected = ["0-1", "0-5", "7-0", "7-3", "256-4", "4294967295-2"];
    for expected in expected {
        assert_eq!(queue.take().wait().unwrap(), expected);
    }
    assert!(queue.take_timeout(SHORT).wait().unwrap().is_none());
    queue.add(1, "one").wait().unwrap();
    assert_eq!(queue.try_take().wait().unwrap().unwrap(), "one");
}

#[test]
fn dropped_wait_takes_no_item() {
    let node = open();
    let queue = Queue::new(&node, "queue");
    for _ in 0..20 {
        let mut waiting = queue.take();
        assert!(waiting.wait_timeout(Duration::from_millis(1)).is_none());
        queue.add("item").wait().unwrap();
        // It may be taking the item at the moment when it is dropped.
        let taken = waiting.wait_timeout(Duration::ZERO);
        drop(waiting);
        if taken.is_none() {
            assert_eq!(queue.take().wait().unwrap(), "item");
        }
        assert_eq!(queue.count().wait().unwrap(), 0);
    }
}

#[test]
fn every_item_is_taken_once() {
    let (_hub, nodes) = open_three();
    let queues = [0, 1, 2].map(|i: usize| Queue::new(&nodes[i], "queue"));
    let adders = 3;
    let takers = 6;
    let items = 40;
    let adding: Vec<_> = (0..adders)
        .map(|adder| {
            let queue = queues[adder].clone();
            std::thread::spawn(move || {
                for i in 0..items {
                    queue.add(format!("{adder} {i:03}")).wait().unwrap();
                }
            })
        })
        .collect();
    let taking: Vec<_> = (0..takers)
        .map(|taker: usize| {
            let queue = queues[taker % 3].clone();
            std::thread::spawn(move || {
                let take = || queue.take().wait().unwrap();
                std::iter::repeat_with(take).take_while(|item| item != "end").collect::<Vec<_>>()
            })
        })
        .collect();
    adding.into_iter().for_each(|thread| thread.join().unwrap());
    (0..takers).for_each(|_| queues[0].add("end").wait().unwrap());
    let mut taken = BTreeMap::<Bytes, u32>::new();
    for thread in taking {
        let items = thread.join().unwrap();
        for adder in 0..adders {
            let start = format!("{adder} ");
            let of_adder = items.iter().filter(|item| item.starts_with(start.as_bytes()));
            assert!(of_adder.is_sorted(), "each adder's items stay in order");
        }
        items.into_iter().for_each(|item| *taken.entry(item).or_default() += 1);
    }
    assert_eq!(taken.len(), adders * items);
    assert!(taken.values().all(|count| *count == 1), "{taken:?}");
    let left = nodes[0].range(Range::prefix("queue/").keys_only()).wait().unwrap();
    assert_eq!(left.kvs.len(), 1, "only the trace of the last take is left: {left:?}");
}

#[test]
fn a_long_queue_that_was_restored_hands_out_its_items() {
    let node = open();
    let queue = Queue::new(&node, "queue");
    (0..1_100).for_each(|number| queue.add(number.to_string()).wait().unwrap());
    let full = node.delete_prefix("queue/").wait().unwrap().header.revision - 1;
    node.restore(quorate::history::Keys::prefix("queue/"), full).wait().unwrap();
    queue.add("1100").wait().unwrap();
    for number in 0..=1_100 {
        assert_eq!(queue.try_take().wait().unwrap().unwrap(), number.to_string());
    }
}

/// A take compares all items whose stamps are older than the first one.
#[test]
fn items_that_are_added_at_once_are_stored_in_their_order() {
    let node = open();
    let queue = Queue::new(&node, "queue");
    let added = join_all((0..1_500).map(|number| queue.add(number.to_string())));
    assert!(added.iter().all(Result::is_ok));
    for item in node.list(Range::prefix("queue/item/")).wait().unwrap() {
        let start = format!("queue/item/{:016x}-", item.create_revision - 1);
        assert!(item.key.starts_with(start.as_bytes()), "{item:?}");
    }
}

#[test]
fn a_stamp_cannot_move_an_item_beyond_the_rights_of_its_caller() {
    let node = open();
    let db = node.restricted_to("own/", Access::ReadWrite);
    let add = |name_size| {
        let success = vec![quorate::put("own/0000000000000000-name", "").into()];
        let details = TxnDetails { queue_name_size: Some(name_size), ..TxnDetails::default() };
        let txn = TxnRequest { success, ..TxnRequest::default() };
        let request = ExtendedRequest { txn, details: Some(details.into()), ..Default::default() };
        db.backend().submit(request.into(), db.timeout()).wait()
    };
    add(5).unwrap();
    assert!(add(9).unwrap_err().is_permission_denied());
    assert!(matches!(add(10), Err(Error::Refused(KvError::MalformedCommand))));
}
