//! Long times in which nothing is written. Members then wake seldom, and must not notice it.

use std::time::Duration;

use quorate::recipes::{JobOptions, Jobs, Mutex, Schedule, Session};
use quorate::{Error, Replica, put_with_ttl};
use quorate_testkit::service::{Env, ServiceResult};
use quorate_testkit::{Faults, Sim, millis, secs};
use tokio::time::{Instant, sleep};

/// When each job and each tick ran.
#[derive(Default)]
struct Runs {
    jobs: Vec<Instant>,
    ticks: Vec<Duration>,
}

async fn service(env: Env, election_timeout: Duration) -> ServiceResult {
    let config = env.replica_config().heartbeat_interval(election_timeout / 10);
    let replica = Replica::start(config.election_timeout(election_timeout), env.replicas())?;
    let db = replica.client();
    tokio::spawn(Jobs::new(&db, "reminders").runner().run(async move |_| {
        env.shared(|runs: &mut Runs| runs.jobs.push(Instant::now()));
        Ok::<_, Error>(())
    }));
    tokio::spawn(Schedule::every(&db, "reports", secs(120)).runner().run(async move |tick| {
        let late = tick.time().elapsed().unwrap_or_default();
        env.shared(|runs: &mut Runs| runs.ticks.push(late));
        Ok::<_, Error>(())
    }));
    replica.on_ready().await?;
    sleep(secs(20)).await;
    loop {
        assert!(replica.readiness().is_ready(), "{}", replica.readiness());
        assert!(replica.problems().is_empty(), "{:?}", replica.problems());
        sleep(secs(3)).await;
        let begun = Instant::now();
        db.after(millis(100)).await?;
        assert!(begun.elapsed() < millis(110), "{:?}", begun.elapsed());
    }
}

async fn all_happens_in_time(env: Env) -> ServiceResult {
    let db = env.connect().await?;
    let term = db.put("first", "").await?.header.raft_term;
    let session = Session::start(&db, secs(2)).await?;
    let _guard = Mutex::new(&session, "lock").lock().await?;
    db.txn().then(put_with_ttl("hold", "", secs(200))).commit().await?;
    Jobs::new(&db, "reminders")
        .enqueue_with(&"call".into(), &JobOptions::default().delay(secs(300)))
        .await?;
    let begun = Instant::now();

    sleep(secs(199)).await;
    assert!(db.get("hold").await?.is_some());
    sleep(secs(3)).await;
    assert!(db.get("hold").await?.is_none());
    sleep(secs(200)).await;

    assert!(!session.is_lost());
    assert_eq!(db.put("last", "").await?.header.raft_term, term);
    env.shared(|runs: &mut Runs| {
        let delays = Vec::from_iter(runs.jobs.iter().map(|ran| (*ran - begun).as_secs()));
        assert!(matches!(delays[..], [300 | 301]), "{delays:?}");
        assert_eq!(runs.ticks.len(), 3);
        assert!(runs.ticks.iter().all(|late| *late < secs(1)), "{:?}", runs.ticks);
    });
    Ok(())
}

#[test]
fn an_idle_cluster_keeps_its_leader_its_sessions_and_its_times() {
    for (replicas, election_timeout) in [(5, secs(1)), (3, millis(300))] {
        Sim::new("idle")
            .replicas(replicas, async move |env| service(env, election_timeout).await)
            .check_end(all_happens_in_time)
            .check_timeout(secs(600))
            .faults(Faults::none())
            .run_for(secs(1))
            .seeds(0..1)
            .run();
    }
}
