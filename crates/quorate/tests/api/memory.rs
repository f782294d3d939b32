//! The public API of members with their data in memory.

mod assignments;
mod background_work;
mod backups;
mod barriers;
mod cache_faults;
mod cached;
mod chosen_revisions;
mod computed;
mod contention;
mod data_model;
mod dead_members;
mod deliveries;
mod downtime;
mod early_losses;
mod endings;
mod expiring_values;
mod feeds;
mod fences;
mod foreign_code;
mod giving_up;
mod groups;
mod history;
mod hostile;
mod idempotency;
mod index_builds;
mod index_expiry;
mod index_forms;
mod index_functions;
mod index_terms;
mod indexes;
mod inserts;
mod job_groups;
mod jobs;
mod large_transactions;
mod late;
mod lease_owners;
mod live_config;
mod locks;
mod long_commands;
mod long_reads;
mod lost_leases;
mod members;
mod monitoring;
mod namespace;
mod new_clusters;
mod pages;
mod permissions;
mod prefix_limits;
mod queues;
mod quota;
mod registry;
mod remote;
mod repairs;
mod restores;
#[cfg(feature = "tls")]
mod safe;
mod sequences;
mod shared_locks;
mod shares;
mod short_runs;
mod snapshots;
mod transactions;
mod typed_fields;
mod undo;
mod way_out;
mod wider_meanings;
mod without_quorum;
mod work_of_threads;
mod written_back;
mod yielding;

use std::time::{Duration, Instant};

use quorate::hub::Hub;
use quorate::{Cluster, Config, MemoryData, Node};

/// Returns the settings of a member that keeps the alarms which a test raises.
fn with_operator() -> Config {
    Config::in_memory(&MemoryData::new()).compact_when_full(false)
}

/// Opens a single member.
fn open() -> Node {
    Node::open(with_operator()).expect(OPENED)
}

/// Opens three members of one cluster.
fn open_three() -> (Hub, [Node; 3]) {
    open_three_with(Duration::from_millis(200))
}

fn open_three_with(election_timeout: Duration) -> (Hub, [Node; 3]) {
    let hub = Hub::new();
    let names = ["a", "b", "c"];
    let cluster = Cluster::of_names("test", names);
    let nodes = names.map(|name| {
        let config = with_operator().named(name);
        let config = config
            .cluster(cluster.clone())
            .in_process(&hub)
            .heartbeat_interval(Duration::from_millis(20))
            .election_timeout(election_timeout);
        Node::open(config).expect(OPENED)
    });
    (hub, nodes)
}

/// Waits until `look` finds something. It fails after two minutes.
fn eventually<T>(mut look: impl FnMut() -> Option<T>) -> T {
    for _ in 0..12_000 {
        if let Some(found) = look() {
            return found;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    panic!("the awaited condition does not hold");
}

/// Polls work that does not end by itself until `is_done`.
fn run_until(work: impl Future<Output = Result<(), quorate::Error>>, is_done: impl Fn() -> bool) {
    let mut work = std::pin::pin!(work);
    eventually(|| {
        let polled =
            work.as_mut().poll(&mut std::task::Context::from_waker(std::task::Waker::noop()));
        assert!(polled.is_pending(), "{polled:?}");
        is_done().then_some(())
    });
}

/// Returns attempts for two minutes, without a pause between them.
fn attempts() -> impl Iterator<Item = ()> {
    let begun = Instant::now();
    std::iter::from_fn(move || (begun.elapsed() < Duration::from_mins(2)).then_some(()))
}

/// Returns the cause of a refusal.
fn refusal<T: std::fmt::Debug>(result: Result<T, quorate::Error>) -> quorate::error::KvError {
    match result {
        Err(quorate::Error::Refused(cause)) => cause,
        other => panic!("found {other:?}, expected a refusal"),
    }
}

/// The expectations of the tests' helpers.
const RESPONDS: &str = "a member alone answers what a test asks";
const OPENED: &str = "a member can be opened in memory";
