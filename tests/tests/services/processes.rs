//! How processes start, pause and end, and what the platform does to them.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;

use quorate::{Archive, ByteSize, Config, MemoryData, Node, Replica, Replicas, Security};
use quorate_testkit::{FaultClass, Faults, Sim, millis, secs};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::{assert_found, calm, only, store};

#[test]
fn a_crash_drops_the_tasks_and_keeps_what_was_acknowledged() {
    let sim = Sim::new("crashes").replicas(1, async |env| {
        let memory = env.shared(|memory: &mut Arc<()>| memory.clone());
        assert_eq!(Arc::strong_count(&memory), 2, "a task has survived");
        tokio::spawn(async move { drop((memory, pending::<()>().await)) });
        let replica = Replica::start(env.replica_config(), env.replicas())?;
        loop {
            let count = replica.client().add("count", 1).await?;
            let last = env.shared(|last: &mut i64| std::mem::replace(last, count));
            assert!(count > last, "a write is lost");
            env.reached(format!("step {}", count - last));
        }
    });
    sim.faults(only(FaultClass::Crashes)).run_for(secs(1)).seeds(0..8).must_reach("step 2").run();
}

#[test]
fn a_pause_stops_the_tasks_and_the_member_together() {
    let sim = Sim::new("pauses").replicas(1, async |env| {
        tokio::spawn(async move {
            loop {
                env.shared(|tick: &mut Option<Instant>| *tick = Some(Instant::now()));
                sleep(millis(50)).await;
            }
        });
        store(env).await
    });
    let sim = sim.clients(1, async |env| {
        let db = env.connect().await?.with_timeout(secs(1));
        while !env.faults_over() {
            let is_served = db.put("k", "v").await.is_ok();
            if env.shared(|tick: &mut Option<Instant>| tick.unwrap().elapsed() > millis(200)) {
                assert!(!is_served, "the member runs without its process");
                env.reached("both stand still");
            }
            sleep(millis(100)).await;
        }
        Ok(())
    });
    sim.faults(only(FaultClass::Pauses)).seeds(0..3).must_reach("both stand still").run();
}

#[test]
fn a_handler_that_hangs_leaves_time_for_the_final_backup() {
    let sim = Sim::new("hanging").replicas(1, async |env| {
        let replicas =
            env.replicas().without_volumes().grace_period(secs(6)).archive(Archive::folder("a"));
        let replica = Replica::start(env.replica_config(), replicas.clone())?;
        let entered = Arc::new(Notify::new());
        let signal = entered.clone();
        let app = axum::Router::new().fallback(move || {
            entered.notify_one();
            pending::<()>()
        });
        replica.serve(env.listener(80), app, signal.notified()).await.expect("it has the time");
        env.reached("the data are saved");
        let _next = Replica::start(env.replica_config(), replicas)?;
        pending().await
    });
    let sim = sim.clients(1, async |env| {
        let _timed_out = env.request("GET", "http://hanging/").await;
        Ok(())
    });
    sim.faults(Faults::none()).run_for(secs(20)).seeds(0..1).must_reach("the data are saved").run();
}

#[test]
fn the_platform_scales_rolls_and_wipes() {
    for (class, texts) in [
        (FaultClass::Memberships, ["scaled from 3", "to 3"]),
        (FaultClass::Rollouts, ["starts in the new version", "a rollback begins"]),
        (FaultClass::LostDisks, ["loses its volume", "is ready"]),
    ] {
        let mut missing = BTreeSet::from(texts);
        for seed in 0.. {
            let sim = Sim::new("platform").replicas(3..=5, store).faults(only(class));
            // This kind of failure is not shrunk, so its timeline has all faults.
            let sim =
                sim.seeds(seed..seed + 1).check_end(async |env| Ok(_ = env.dial("", 0).await));
            let text = assert_found(sim, "not-simulated", "checker").timeline.to_full_text();
            missing.retain(|wanted| !text.contains(wanted));
            assert!(seed < 20, "{missing:?}");
            if missing.is_empty() {
                break;
            }
        }
    }
}

#[test]
fn settings_for_production_apply_without_their_folder_and_network() {
    let sim = Sim::new("settings").replicas(3, async |_| {
        let config =
            Config::new("/dev/null/data").over_tcp(Security::shared_secret("s".repeat(32)));
        let config = config.space_quota(ByteSize::mib(1));
        let replica =
            Replica::start(config, Replicas::stateful_set("shop:2380").voters(1).standbys(0))?;
        Ok(replica.on_stop().await?)
    });
    let sim = sim.check_end(async |env| {
        let db = env.connect().await?;
        assert_eq!(db.members().await?.members.len(), 1);
        for key in 0..100 {
            db.put(key.to_string(), vec![0; 100_000]).await?;
        }
        Ok(())
    });
    assert_found(sim.faults(Faults::none()).seeds(0..1), "service-error", "space");
}

#[test]
fn a_service_that_makes_no_progress_is_reported_with_the_cause() {
    let idle = Sim::new("idle").replicas(1, async |_| pending().await);
    assert_found(idle, "service-ready", "replica-0: it has not called `Replica::start`");
    assert_found(calm().readiness_probe(1, "/"), "service-ready", "it fails its probe");
    assert_found(calm().clients(1, async |_| pending().await), "service-progress", "client-0");
    let node = async |_| Ok(_ = Node::open(Config::in_memory(&MemoryData::new()))?);
    assert_found(calm().workers(1, node), "service-error", "a `Replica` in a simulation");
}

#[test]
fn a_worker_that_keeps_failing_after_the_faults_is_reported() {
    let sim = calm().faults(only(FaultClass::CrashesOfAll)).workers(1, async |env| {
        if env.shared(|has_run: &mut bool| std::mem::replace(has_run, true)) {
            sleep(secs(1)).await;
            return Err("its lock file exists".into());
        }
        pending().await
    });
    assert_found(sim, "service-ready", "its lock file exists");
}

#[test]
fn a_panic_of_any_task_is_reported_with_its_location() {
    let sim = calm().workers(1, async |_| Ok(_ = tokio::spawn(async { panic!("ouch") }).await));
    assert_found(sim, "service-panic", &format!("worker-0 panics: ouch\nat {}", file!()));
}

#[test]
#[should_panic = "only simulations of actors have `FaultClass::TornWrites`"]
fn a_class_of_faults_that_would_do_nothing_is_refused() {
    calm().faults(only(FaultClass::TornWrites)).run();
}
