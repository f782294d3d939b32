//! Stalls find the process that holds a right, and outlast that right.

use std::future::pending;
use std::time::Duration;

use quorate::recipes::{Mutex, Session};
use quorate_testkit::service::{Env, ServiceSim};
use quorate_testkit::{FaultClass, Faults, Level, Sim, millis, secs};
use tokio::time::{Instant, sleep, sleep_until};

use crate::etcd_client::{Etcd, EtcdResult};
use crate::{calm, only, sampling};

const LOST: &str = "the right is lost";

/// Longer than a stall that has found no holder.
const TTL: Duration = secs(15);

/// Checks that three of four seeds reach `condition`. Each has one stall, and one stall in ten is
/// meant to hit any process.
#[track_caller]
fn assert_mostly_reached(sim: impl Fn() -> ServiceSim, condition: &str) {
    let seeds = if sampling::is_whole() { 0..24 } else { 0..4 };
    let mut missed = Vec::new();
    for seed in seeds.clone() {
        let one_stall = Faults::none().with(FaultClass::ActorStalls, Level::Low);
        let sim = sim().faults(one_stall).run_for(secs(3)).seeds(seed..seed + 1);
        if let Err(finding) = sim.must_reach(condition).try_run() {
            assert!(finding.violation.detail.contains(condition), "{finding}");
            missed.push(seed);
        }
    }
    assert!(missed.len() as u64 * 4 <= seeds.end, "of {seeds:?}, these missed it: {missed:?}");
}

/// Lets one worker run `leader`, beside three that get leases and never put a key.
fn beside_losers(
    leader: impl AsyncFn(Env) -> EtcdResult<()> + Send + Sync + 'static,
) -> ServiceSim {
    Sim::new("app").etcd(1).workers(1, leader).workers(3, async |_| {
        let etcd = Etcd::connect();
        loop {
            etcd.grant(secs(2)).await?;
            sleep(secs(1)).await;
        }
    })
}

/// Takes the leadership, and renews it at intervals until it is lost.
async fn lead(env: Env, etcd: &Etcd, lease: i64, interval: Duration) -> EtcdResult<()> {
    etcd.put("leader".to_owned(), lease).await?;
    let mut renewals = etcd.renewals(lease).await?;
    loop {
        let next = Instant::now() + interval;
        if renewals.renew().await.is_err() {
            env.reached(LOST);
            return pending().await;
        }
        sleep_until(next).await;
    }
}

#[test]
fn a_stall_finds_the_leader_among_busy_losers() {
    let leader = async |env| {
        let etcd = Etcd::connect();
        lead(env, &etcd, etcd.grant(TTL).await?, secs(1)).await
    };
    assert_mostly_reached(|| beside_losers(leader), LOST);
}

#[test]
fn a_stall_finds_a_leader_whose_newest_lease_has_no_keys() {
    let leader = async |env| {
        let etcd = Etcd::connect();
        let lease = etcd.grant(TTL).await?;
        etcd.grant(secs(3_000)).await?;
        lead(env, &etcd, lease, secs(1)).await
    };
    assert_mostly_reached(|| beside_losers(leader), LOST);
}

#[test]
fn a_stall_finds_a_leader_whose_lease_another_process_has_got() {
    let leader = async |env: Env| {
        let lease = env.shared(|lease: &mut i64| *lease);
        lead(env, &Etcd::connect(), lease, secs(1)).await
    };
    let grant = async |env: Env| {
        let granted = Etcd::connect().grant(TTL).await?;
        env.shared(|lease: &mut i64| *lease = granted);
        Ok(())
    };
    assert_mostly_reached(|| beside_losers(leader).setup(grant), LOST);
}

#[test]
fn a_stall_finds_a_leader_that_seldom_calls() {
    let leader = async |env| {
        let etcd = Etcd::connect();
        lead(env, &etcd, etcd.grant(secs(40)).await?, secs(20)).await
    };
    assert_mostly_reached(|| beside_losers(leader), LOST);
}

#[test]
fn a_stall_finds_the_idle_holder_of_a_lock_among_busy_sessions() {
    let worker = async |env: Env| {
        let db = env.connect().await?;
        let session = Session::start(&db, TTL).await?;
        while env.number() > 0 {
            let _failed = db.get("k").await;
            sleep(millis(300)).await;
        }
        let _guard = Mutex::new(&session, "lock").lock().await?;
        while !session.is_lost() {
            sleep(millis(100)).await;
        }
        env.reached(LOST);
        pending().await
    };
    assert_mostly_reached(|| calm().workers(4, worker), LOST);
}

#[test]
fn a_lease_without_keys_is_outlasted_while_no_process_holds_a_right() {
    let worker = async |env: Env| {
        let etcd = Etcd::connect();
        loop {
            let lease = etcd.grant(TTL).await?;
            if !etcd.is_alive(lease).await? {
                env.reached(LOST);
            }
            sleep(millis(500)).await;
        }
    };
    let sim = Sim::new("app").etcd(1).workers(1, worker);
    sim.faults(only(FaultClass::ActorStalls)).seeds(0..4).must_reach(LOST).run();
}

#[test]
fn a_process_acts_on_its_lost_right_before_the_run_ends() {
    let worker = async |env: Env| {
        let db = env.connect().await?;
        let session = Session::start(&db, TTL).await?;
        let _guard = Mutex::new(&session, "lock").lock().await?;
        loop {
            let begun = Instant::now();
            let _failed = db.get("k").await;
            sleep(millis(100)).await;
            if begun.elapsed() > secs(1) {
                sleep(millis(500)).await;
                db.put("k", "late").await?;
                env.reached("a late write");
            }
        }
    };
    assert_mostly_reached(|| calm().workers(1, worker), "a late write");
}
