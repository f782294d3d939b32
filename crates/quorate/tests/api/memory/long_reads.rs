//! Reads of many records: they yield to other tasks, respect their timeout, and return one
//! consistent result.

use std::assert_matches;
use std::future::Future as _;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use quorate::api::{TxnRequest, prefix_end};
use quorate::settings::Limits;
use quorate::{Client, Config, Error, MemoryData, Node, Pending, Range, Watch, put, range};

use crate::memory::RESPONDS;

/// Counts how often it is woken.
#[derive(Default)]
struct Turns(AtomicU32);

impl Wake for Turns {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

/// Opens a node with this many keys, which no other client changes.
fn open_with(keys: usize) -> Node {
    let mut config = Config::in_memory(&MemoryData::new());
    config = config.limits(Limits { txn_ops_max: 10_000, ..Limits::default() });
    let node = Node::open(config).expect(RESPONDS);
    let success = (0..keys).map(|i| put(format!("key/{i:06}"), "v").into()).collect();
    let txn = TxnRequest { success, ..TxnRequest::default() };
    node.client().txn_with(txn).wait().expect(RESPONDS);
    node
}

/// Polls a local read to its end. Returns how often it yielded, and its result.
fn turns<T: Unpin>(mut pending: Pending<T>) -> (u32, T) {
    let turns = Arc::new(Turns::default());
    let waker = Waker::from(turns.clone());
    let mut context = Context::from_waker(&waker);
    loop {
        let woken = turns.0.load(Ordering::SeqCst);
        if let Poll::Ready(result) = Pin::new(&mut pending).poll(&mut context) {
            return (woken, result.expect(RESPONDS));
        }
        // It waits for nothing, so it requests the next poll immediately.
        assert_eq!(turns.0.load(Ordering::SeqCst), woken + 1);
    }
}

#[test]
fn long_read_yields_between_its_steps() {
    let node = open_with(9_000);
    let (given, found) = turns(node.range(Range::all().local()));
    assert!((4..=20).contains(&given), "{given}");
    assert_eq!((found.count, found.kvs.len()), (9_000, 9_000));
    assert!(found.kvs.is_sorted_by(|a, b| a.key < b.key));
    let (given, found) = turns(node.range(Range::all().count_only().local()));
    assert!(given >= 4 && found.count == 9_000);

    let txn = node.txn().then(range(Range::prefix("key/").local()));
    let (given, found) = turns(txn.then(range(Range::key("none").local())).commit());
    assert!(given >= 4 && found.responses.len() == 2, "{given}");
    let (given, _) = turns(node.range(Range::key("key/000001").local()));
    assert_eq!(given, 0, "one key is found at once");
}

#[test]
fn long_read_respects_its_timeout() {
    let node = open_with(9_000);
    let hurried: Client = node.client().with_timeout(Duration::ZERO);
    let found = hurried.range(Range::all().local()).wait().map(|found| found.count);
    assert_matches!(found, Err(Error::TimedOut));

    // A wait that has timed out can be resumed.
    let mut pending = node.range(Range::all().local());
    let mut waits = 1;
    let found = loop {
        match pending.wait_timeout(Duration::ZERO) {
            None => waits += 1,
            Some(found) => break found.unwrap(),
        }
    };
    assert!(waits > 1 && found.count == 9_000, "{waits}");
}

#[test]
fn watch_of_a_long_history_yields() {
    let node = open_with(9_000);
    for i in 0..9 {
        let start = format!("key/00{i}");
        let end = prefix_end(start.as_bytes());
        node.delete_with(quorate::api::DeleteRangeRequest {
            key: start.into(),
            range_end: end,
            prev_kv: false,
        })
        .wait()
        .unwrap();
    }
    // The key has too many versions to list them.
    (0..20).for_each(|_| drop(node.put("last", "v").wait().unwrap()));
    let watch = Watch::key("last").without_puts().from_revision(1);
    let mut watcher = node.watch(watch).wait().unwrap();
    let (given, done) = turns(watcher.progress());
    assert!(given >= 1 && done == Some(node.status().wait().unwrap().revision), "{given} {done:?}");
    assert!(watcher.next_timeout(Duration::ZERO).is_none());
    node.delete("last").wait().unwrap();
    assert_eq!(watcher.next().unwrap().unwrap().events.len(), 1);
}
