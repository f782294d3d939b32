//! Stalls find the process that holds a right, and outlast that right.

use std::future::pending;
use std::time::Duration;

use axum::Router;
use axum::extract::Path;
use axum::routing::post;
use quorate::Client;
use quorate::recipes::{Mutex, Session};
use quorate_testkit::service::{Env, ServiceResult, ServiceSim};
use quorate_testkit::{FaultClass, Faults, Level, Sim, millis, secs};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::etcd_client::{Etcd, EtcdResult, timed};
use crate::{calm, only, sampling};

const LOST: &str = "the right is lost";
const LATE_WRITE: &str = "a former holder has written";

/// Longer than a stall that has found no holder.
const TTL: Duration = secs(15);

/// Checks that the right is lost in three of four seeds. Some stalls aim at other processes.
#[track_caller]
fn assert_mostly_lost(sim: impl Fn() -> ServiceSim) {
    let seeds = if sampling::is_whole() { 0..16 } else { 0..4 };
    let mut missed = Vec::new();
    for seed in seeds.clone() {
        let sim =
            sim().faults(only(FaultClass::ActorStalls)).run_for(secs(3)).seeds(seed..seed + 1);
        if let Err(finding) = sim.must_reach(LOST).try_run() {
            assert!(finding.violation.detail.contains(LOST), "{finding}");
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

/// Puts a key with a lease, and renews that at intervals until it is lost.
async fn keep_key(env: Env, key: &str, lease: i64, interval: Duration) -> EtcdResult<()> {
    let etcd = Etcd::connect();
    etcd.put(key.to_owned(), lease).await?;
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
        keep_key(env, "leader", etcd.grant(TTL).await?, secs(1)).await
    };
    assert_mostly_lost(|| beside_losers(leader));
}

#[test]
fn a_stall_finds_a_leader_whose_newest_lease_has_no_keys() {
    let leader = async |env| {
        let etcd = Etcd::connect();
        let lease = etcd.grant(TTL).await?;
        etcd.grant(secs(3_000)).await?;
        keep_key(env, "leader", lease, secs(1)).await
    };
    assert_mostly_lost(|| beside_losers(leader));
}

#[test]
fn a_stall_finds_a_leader_whose_lease_another_process_has_got() {
    let leader = async |env: Env| {
        let lease = env.shared(|lease: &mut i64| *lease);
        keep_key(env, "leader", lease, secs(1)).await
    };
    let grant = async |env: Env| {
        let granted = Etcd::connect().grant(TTL).await?;
        env.shared(|lease: &mut i64| *lease = granted);
        Ok(())
    };
    assert_mostly_lost(|| beside_losers(leader).setup(grant));
}

#[test]
fn a_stall_finds_a_leader_that_seldom_calls() {
    let leader = async |env| {
        let etcd = Etcd::connect();
        keep_key(env, "leader", etcd.grant(secs(40)).await?, secs(20)).await
    };
    assert_mostly_lost(|| beside_losers(leader));
}

/// Holds a lock and makes no calls.
async fn hold_lock(env: Env, ttl: Duration) -> ServiceResult {
    let session = Session::start(&env.connect().await?, ttl).await?;
    let _guard = Mutex::new(&session, "lock").lock().await?;
    while !session.is_lost() {
        sleep(millis(100)).await;
    }
    env.reached(LOST);
    pending().await
}

async fn keep_reading(db: &Client) -> ServiceResult {
    loop {
        let _failed = db.get("k").await;
        sleep(millis(300)).await;
    }
}

#[test]
fn a_stall_finds_the_idle_holder_of_a_lock_among_busy_sessions() {
    let other = async |env: Env| {
        let db = env.connect().await?;
        let _session = Session::start(&db, TTL).await?;
        keep_reading(&db).await
    };
    assert_mostly_lost(|| {
        calm().workers(1, async |env| hold_lock(env, TTL).await).workers(3, other)
    });
}

#[test]
fn a_stall_finds_the_idle_holder_of_a_lock_for_which_busy_candidates_wait() {
    let candidate = async |env: Env| {
        let db = env.connect().await?;
        let session = Session::start(&db, TTL).await?;
        sleep(millis(300)).await;
        let mutex = Mutex::new(&session, "lock");
        let (_guard, result) = tokio::join!(mutex.lock(), keep_reading(&db));
        result
    };
    assert_mostly_lost(|| {
        calm().workers(1, async |env| hold_lock(env, TTL).await).workers(3, candidate)
    });
}

#[test]
fn some_stalls_find_an_idle_leader_beside_busy_holders_of_other_locks() {
    let other = async |env: Env| {
        let db = env.connect().await?;
        let session = Session::start(&db, secs(5)).await?;
        let _guard = Mutex::new(&session, "other").lock().await?;
        keep_reading(&db).await
    };
    // Its first renewal comes after the stall has begun.
    let sim = calm().workers(1, async |env| hold_lock(env, secs(60)).await).workers(1, other);
    let one_stall = Faults::none().with(FaultClass::ActorStalls, Level::Low);
    sim.faults(one_stall).run_for(secs(3)).seeds(0..40).must_reach(LOST).run();
}

#[test]
fn some_stalls_find_a_candidate_that_waits_behind_a_live_leader() {
    let leader = async |_| {
        let etcd = Etcd::connect();
        let lease = etcd.grant(secs(300)).await?;
        etcd.put("queue/first".to_owned(), lease).await?;
        pending().await
    };
    let candidate = async |env| {
        sleep(millis(300)).await;
        let etcd = Etcd::connect();
        keep_key(env, "queue/second", etcd.grant(TTL).await?, secs(1)).await
    };
    let sim = Sim::new("app").etcd(1).workers(1, leader).workers(1, candidate);
    sim.faults(only(FaultClass::ActorStalls)).run_for(secs(3)).seeds(0..8).must_reach(LOST).run();
}

#[test]
fn some_stalls_outlast_a_lease_without_keys() {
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
    sim.faults(only(FaultClass::ActorStalls)).seeds(0..8).must_reach(LOST).run();
}

/// Lets two workers compete for a lock. The holder checks that it still has the lock, and then
/// calls `write` with its token.
fn checked_writers(
    write: impl AsyncFn(Env, &Client, i64) -> ServiceResult + Send + Sync + 'static,
) -> ServiceSim {
    let sim = calm().workers(2, async move |env| {
        let db = env.connect().await?;
        let session = Session::start(&db, secs(5)).await?;
        let guard = Mutex::new(&session, "lock").lock().await?;
        while !session.is_lost() {
            write(env, &db, guard.token()).await?;
            sleep(millis(300)).await;
        }
        Ok(())
    });
    sim.faults(only(FaultClass::ActorStalls)).run_for(secs(5)).seeds(0..10)
}

#[test]
fn a_stall_falls_between_the_last_check_and_a_write_to_the_store() {
    let sim = checked_writers(async |env, db, token| {
        let begun = Instant::now();
        let revision = db.put("k", "v").await?.header.revision;
        // The revision shows that the write has followed those of the successor.
        let newest = env.shared(|newest: &mut (i64, i64)| {
            *newest = (token, revision).max(*newest);
            *newest
        });
        if token < newest.0 && revision > newest.1 {
            assert!(begun.elapsed() > secs(5), "only a stall delays a write");
            env.reached(LATE_WRITE);
        }
        Ok(())
    });
    sim.must_reach(LATE_WRITE).run();
}

#[test]
fn a_stall_falls_between_the_last_check_and_a_request_with_a_timeout() {
    let sim = checked_writers(async |env, _, token| {
        env.request("POST", format!("http://disk/{token}")).timeout(secs(2)).await?;
        Ok(())
    });
    let sim = sim.server("disk", async |env| {
        let write = async move |Path(token): Path<i64>| {
            if token < env.shared(|last: &mut i64| std::mem::replace(last, token)) {
                env.reached(LATE_WRITE);
            }
        };
        Ok(axum::serve(env.listener(80), Router::new().route("/{token}", post(write))).await?)
    });
    sim.must_reach(LATE_WRITE).run();
}

#[test]
fn a_late_write_reaches_etcd_although_its_sender_ends_with_a_timeout() {
    let worker = async |_| {
        let etcd = Etcd::connect();
        let lease = timed(etcd.grant(secs(5))).await?;
        timed(etcd.put("app/leader".to_owned(), lease)).await?;
        loop {
            timed(etcd.renewals(lease)).await?;
            timed(etcd.put("app/work".to_owned(), 0)).await?;
            sleep(millis(300)).await;
        }
    };
    let sim = Sim::new("app").etcd(1).workers(1, worker).clients(1, async |env| {
        let etcd = Etcd::connect();
        let mut watch = etcd.watch("app/", 1).await?;
        let mut has_leader = true;
        while !env.faults_over() {
            let Ok(response) = timeout(secs(1), watch.next()).await else { continue };
            for event in response?.events {
                if event.kv.key == "app/leader" {
                    has_leader = event.kv.lease != 0;
                } else if !has_leader {
                    env.reached(LATE_WRITE);
                }
            }
        }
        Ok(())
    });
    let sim = sim.faults(only(FaultClass::ActorStalls)).run_for(secs(5));
    sim.seeds(0..30).must_reach(LATE_WRITE).run();
}

#[test]
fn the_final_check_begins_two_seconds_after_a_pause() {
    let worker = async |env: Env| {
        loop {
            let begun = Instant::now();
            sleep(millis(100)).await;
            if begun.elapsed() > millis(200) {
                env.shared(|resumed: &mut Option<Instant>| *resumed = Some(Instant::now()));
            }
        }
    };
    let check = async |env: Env| {
        if let Some(resumed) = env.shared(|resumed: &mut Option<Instant>| *resumed) {
            assert!(resumed.elapsed() >= secs(2), "it begins after {:?}", resumed.elapsed());
            env.reached("checked");
        }
        Ok(())
    };
    for class in [FaultClass::Pauses, FaultClass::ActorStalls] {
        let sim = calm().workers(2, worker).check_end(check).faults(only(class));
        sim.seeds(0..4).must_reach("checked").run();
    }
}
