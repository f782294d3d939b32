//! Limits for the allocations of requests. With `--no-capture` it prints the counts.
//!
//! They are those of the whole process, so this program has only one test.

#![cfg(feature = "durable")]

#[cfg(all(feature = "serde", feature = "rocksdb"))]
#[path = "../../../benches/postgres/workloads.rs"]
mod workloads;

use std::alloc::System;
use std::pin::pin;
use std::sync::{Arc, Barrier};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use quorate::settings::Engine;
use quorate::{Config, MemoryData, Node, Range, add, put};
use quorate_types::SplitMix64;
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// The most allocations and bytes of a put, and of a get. They include the caller's key and value.
const LIMITS: &[(Engine, [(f64, f64); 2])] = &[
    (Engine::Checkpoint, [(6.4, 2_100.0), (4.1, 420.0)]),
    // A slow machine does not keep the write buffer busy, which then takes fresh memory.
    #[cfg(feature = "rocksdb")]
    (Engine::RocksDb, [(5.0, 2_300.0), (4.1, 420.0)]),
];
const KEYS: u64 = 10_000;
const BATCH: usize = 256;
const ROUNDS: usize = 801;

#[test]
fn requests_stay_within_their_allocations() {
    check_puts_and_gets();
    check_kept_responses();
    #[cfg(all(feature = "serde", feature = "rocksdb"))]
    check_calls_of_a_service();
}

/// A single caller pays for a whole log entry with each command, which the put shows.
#[cfg(all(feature = "serde", feature = "rocksdb"))]
fn check_calls_of_a_service() {
    use workloads::Workload::{
        BareJob, BareOrder, CheckedOrder, CommandOrder, Job, Order, Put, Transfer,
    };
    let folder = tempfile::tempdir().expect("there is a temporary folder");
    let config = Config::new(folder.path().join("data")).request_timeout(Duration::from_mins(10));
    let node = Node::open(config).expect("the folder is new");
    let jobs = quorate::recipes::Jobs::json(&node, "jobs");
    let mut random = SplitMix64::new(1);
    let limits = [
        (Put, 52.0),
        (Transfer, 105.0),
        (Job, 270.0),
        (Order(100), 275.0),
        (CommandOrder(100), 292.0),
        (BareJob, 175.0),
        (BareOrder, 106.0),
        (CheckedOrder, 137.0),
    ];
    for (workload, limit) in limits {
        let call = || {
            pollster::block_on(workload.call(&node, &jobs, random.draw(), workloads::KEPT_FOR))
                .expect("the member runs")
        };
        let (count, size) = median_of(1, call);
        eprintln!("{workload}: {count} allocations, {size} bytes");
        assert!(count <= limit, "{workload}: {count} > {limit}");
    }
}

/// A response must not keep the log entry of its command.
fn check_kept_responses() {
    let node =
        Node::open(Config::in_memory(&MemoryData::new()).request_timeout(Duration::from_mins(10)))
            .expect("memory is there");
    let write = |_| {
        let txn =
            node.txn().then(put("large", vec![1; 500_000])).then(add("n", 1)).then(Range::key("n"));
        txn.commit().wait().expect("the member runs")
    };
    let responses = Vec::from_iter((0..20).map(write));
    node.close().wait().expect("the member runs");
    let region = Region::new(ALLOCATOR);
    drop(responses);
    assert!(region.change().bytes_deallocated < 2_000_000);
}

fn check_puts_and_gets() {
    let keys: Vec<String> = (0..KEYS).map(|number| format!("key/{number:016}")).collect();
    let mut random = SplitMix64::new(1);
    let mut key = || keys[random.below(KEYS) as usize].clone();
    for (engine, limits) in LIMITS {
        let folder = tempfile::tempdir().expect("there is a temporary folder");
        let config = Config::new(folder.path().join("data")).engine(*engine);
        let node =
            Node::open(config.request_timeout(Duration::from_mins(10))).expect("the member runs");
        let mut puts = Vec::with_capacity(BATCH);
        let put = median_of(BATCH, || {
            as_one_batch(&node, || puts.extend((0..BATCH).map(|_| node.put(key(), vec![7; 256]))));
            puts.drain(..).for_each(|put| drop(put.wait().expect("the member runs")));
        });
        let get = median_of(BATCH, || {
            (0..BATCH).for_each(|_| drop(node.get(key()).wait().expect("the member runs")))
        });
        eprintln!("{engine:?}: allocations and bytes of a put {put:.1?}, of a get {get:.1?}");
        for (found, limit) in [put, get].iter().zip(limits) {
            assert!(found.0 <= limit.0 && found.1 <= limit.1, "{engine:?}: {found:?} > {limit:?}");
        }
    }
}

/// Returns the allocations and bytes of a request in the median round. Background work, which
/// depends on time, affects only some rounds.
fn median_of(requests: usize, mut round: impl FnMut()) -> (f64, f64) {
    let count = |_| {
        let region = Region::new(ALLOCATOR);
        round();
        let change = region.change();
        (change.allocations + change.reallocations, change.bytes_allocated)
    };
    let (counts, sizes) = (0..ROUNDS).map(count).unzip();
    let median =
        |mut all: Vec<usize>| *all.select_nth_unstable(ROUNDS / 2).1 as f64 / requests as f64;
    (median(counts), median(sizes))
}

/// Holds consensus in a waker while `send` runs, so that batches do not depend on the machine.
fn as_one_batch(node: &Node, send: impl FnOnce()) {
    let gate = Arc::new(Gate(Barrier::new(2)));
    let waker = Waker::from(gate.clone());
    loop {
        let mut first = pin!(node.put("first", ""));
        if first.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
            gate.0.wait();
            send();
            gate.0.wait();
            return;
        }
    }
}

struct Gate(Barrier);

impl Wake for Gate {
    fn wake(self: Arc<Self>) {
        self.0.wait();
        self.0.wait();
    }
}
