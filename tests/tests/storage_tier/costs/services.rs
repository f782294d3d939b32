//! What the calls of a service cost at one member. `docs/performance.md` explains the counts.

use quorate::recipes::Jobs;
use quorate::{Config, MemoryData, Node};
use quorate_storage::rocks;
use quorate_types::SplitMix64;

use super::counting::measure;
use super::direct::{DirectBackend, Traffic};
use super::subject::Kind;
use super::workloads::{KEPT_FOR, Workload};

/// For one call: quorum reads, commands, their bytes, rows that are read, skipped and written, and
/// lookups and seeks in RocksDB.
const LIMITS: [(Workload, [f64; 7]); 8] = [
    (Workload::Put, [0.0, 1.0, 275.0, 1.0, 0.0, 4.5, 0.1]),
    (Workload::Transfer, [1.0, 1.0, 110.0, 2.1, 0.0, 8.1, 0.2]),
    (Workload::Order(100), [1.0, 1.0, 1_085.0, 15.1, 0.0, 23.1, 0.4]),
    (Workload::CommandOrder(100), [0.0, 1.0, 1_175.0, 12.1, 0.0, 23.1, 0.4]),
    (Workload::Job, [0.0, 3.0, 310.0, 10.1, 25.0, 27.1, 0.3]),
    (Workload::BareOrder, [0.0, 1.0, 655.0, 7.1, 0.0, 16.5, 0.4]),
    (Workload::BareJob, [0.0, 3.0, 310.0, 3.1, 0.0, 21.1, 0.3]),
    // Its counter is one of 10,000, so it may have left the write buffer.
    (Workload::CheckedOrder, [0.0, 1.0, 795.0, 10.5, 0.0, 23.1, 1.4]),
];
const CALLS: u32 = 2_000;

#[test]
fn the_calls_of_a_service_stay_within_their_counts() {
    let node = Node::open(Config::in_memory(&MemoryData::new())).unwrap();
    let (db, backend) = DirectBackend::open(Kind::RocksDb, &node);
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let mut random = SplitMix64::new(1);
    let mut round = |workload: Workload| {
        let jobs = Jobs::json(&db, if matches!(workload, Workload::Job) { "work" } else { "jobs" });
        for number in 1..=CALLS {
            runtime.block_on(workload.call(&db, &jobs, random.draw(), KEPT_FOR)).unwrap();
            if number % 200 == 0 {
                backend.tick();
            }
        }
    };
    // A write buffer begins its filter only when it is busy.
    (0..4).for_each(|_| round(Workload::Order(100)));
    let mut are_within = true;
    for (workload, limits) in LIMITS {
        round(workload);
        backend.subject.lock().unwrap().flush();
        *backend.traffic.lock().unwrap() = Traffic::default();
        let before = rocks::reads();
        let ((), rows) = measure(|| round(workload));
        let Traffic { quorum_reads, commands, log_size } = *backend.traffic.lock().unwrap();
        let found = [
            quorum_reads,
            commands,
            log_size,
            rows.read,
            rows.skipped,
            rows.written,
            rocks::reads() - before,
        ];
        // Rounded, so that a few requests in a whole round do not count.
        let found = found.map(|sum| (100.0 * sum as f64 / f64::from(CALLS)).round() / 100.0);
        eprintln!("{workload}: {found:.2?}, at most {limits:?}");
        are_within &= found.iter().zip(limits).all(|(found, limit)| *found <= limit);
    }
    assert!(are_within);
}
