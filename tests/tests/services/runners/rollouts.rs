//! Runners in replicas that are updated, stopped or without a quorum.

use std::collections::BTreeMap;
use std::future::pending;

use futures_util::future::abortable;
use quorate::recipes::{
    Assignment, Delivery, JobCounts, JobOptions, JobState, Jobs, Schedule, ShardRoute,
};
use quorate::{Archive, Replica};
use quorate_testkit::service::{Env, ServiceResult};
use quorate_testkit::{FaultClass, Faults, Sim, millis, secs};
use tokio::time::{Instant, sleep, timeout};

use super::{beside, state, take};
use crate::{only, sampling};

/// When the jobs were enqueued that have not started.
#[derive(Default)]
struct Waiting(BTreeMap<u64, Instant>);

async fn serve_jobs(env: Env) -> ServiceResult {
    let replica = Replica::start(env.replica_config(), env.replicas())?;
    let runner = Jobs::<u64>::json(&replica.client(), "jobs").runner().concurrency(64);
    tokio::spawn(runner.run(async move |job| {
        let waited =
            env.shared(|it: &mut Waiting| it.0.remove(job.payload())).map(|it| it.elapsed());
        // A runner would catch a panic.
        if waited.is_none_or(|it| it > secs(2)) {
            env.shared(|faults: &mut Vec<String>| faults.push(format!("{job:?}: {waited:?}")));
        }
        env.reached(format!("updated: {}", env.is_updated()));
        take(if job.payload().is_multiple_of(10) { 22 } else { 1 }).await
    }));
    env.shutdown().await;
    Ok(replica.shutdown().await?)
}

#[test]
fn a_rolling_update_runs_no_job_twice_and_delays_none_by_two_seconds() {
    let sim = Sim::new("rollout").replicas(3..=6, serve_jobs).clients(1, async |env| {
        let jobs = Jobs::<u64>::json(&env.connect().await?, "jobs");
        for number in (0..).take_while(|_| !env.faults_over()) {
            env.shared(|it: &mut Waiting| it.0.insert(number, Instant::now()));
            jobs.enqueue_with(&number, &JobOptions::default().group((number % 3).to_string(), 50))
                .await?;
            sleep(millis(300)).await;
        }
        sleep(secs(25)).await;
        assert_eq!(env.shared(|faults: &mut Vec<String>| faults.join("\n")), "");
        assert_eq!(jobs.counts().await?, JobCounts::default());
        Ok(())
    });
    sim.faults(only(FaultClass::Rollouts))
        .must_reach("updated: true")
        .seeds(sampling::seeds(0..40))
        .run();
}

#[test]
fn a_shutdown_gives_all_kinds_of_work_back_within_the_grace_period() {
    let sim = Sim::new("shutdown").replicas(4, async |env| {
        let replica = Replica::start(env.replica_config(), env.replicas())?;
        sleep(secs(10 + 5 * env.number() as u64)).await;
        let db = replica.client();
        let jobs = Jobs::<u64>::json(&db, "jobs");
        let schedule = Schedule::every(&db, "ticks", secs(1));
        let shards = Assignment::singleton(&db, "shards").join(env.name()).await?;
        let delivery = Delivery::new(&db, "delivery", "jobs/job/");
        if env.number() == 0 {
            delivery.create().await?;
            db.put("id", jobs.enqueue(&0).await?).await?;
            tokio::spawn(jobs.runner().run(async |_| take(999).await));
            tokio::spawn(delivery.runner().run(async |_| take(999).await));
            let ticks = tokio::spawn(schedule.runner().run(async |_| take(999).await));
            sleep(secs(10)).await;
            let stopped = timeout(secs(28), replica.shutdown());
            sleep(millis(10)).await;
            assert!(matches!(timeout(secs(1), shards.route("key")).await??, ShardRoute::There(_)));
            stopped.await??;
            ticks.await??;
            env.shared(|has_ended: &mut bool| *has_ended = true);
            let _again = Replica::start(env.replica_config(), env.replicas())?;
            pending::<()>().await;
        } else if env.number() == 1 {
            while !env.shared(|has_ended: &mut bool| *has_ended) {
                sleep(millis(100)).await;
            }
            let id = db.get("id").await?.unwrap().value;
            assert_eq!(state(&jobs, str::from_utf8(&id)?).await, Some((JobState::Ready, 0)));
            let (signal, stop) = abortable(pending::<()>());
            let delivered = delivery.runner().until(signal).run(async |_| {
                stop.abort();
                take(0).await
            });
            let _tick =
                timeout(secs(2), async { tokio::try_join!(schedule.next(), delivered) }).await??;
            env.reached("taken over");
        }
        pending().await
    });
    sim.faults(Faults::none()).run_for(secs(60)).seeds(0..3).must_reach("taken over").run();
}

#[test]
fn living_workers_keep_their_claims_through_an_outage() {
    let sim = Sim::new("outage").replicas(3, async |env| {
        let replica = Replica::start(env.replica_config(), env.replicas())?;
        sleep(secs(20)).await;
        // The first member goes on counting the time, and leads next in some runs.
        if env.number() > 0 {
            replica.kill();
            sleep(secs(35 + 20 * (env.number() as u64 - 1))).await;
            let _again = Replica::start(env.replica_config(), env.replicas())?;
            pending::<()>().await;
        }
        pending().await
    });
    let sim = sim.clients(1, async |env| {
        let db = env.connect().await?;
        let jobs = Jobs::<u64>::json(&db, "jobs");
        let id = jobs.enqueue(&0).await?;
        let acknowledged = Jobs::<u64>::json(&db, "acknowledged").attempts_max(1);
        acknowledged.enqueue(&0).await?;
        tokio::spawn(acknowledged.runner().run(async |job| {
            take(22).await?;
            job.acknowledging().commit().await.map(drop)
        }));
        let tick = Schedule::every(&db, "ticks", secs(1)).next().await?;
        beside(jobs.runner().run(async |_| take(999).await), async {
            sleep(secs(90)).await;
            assert_eq!(state(&jobs, &id).await, Some((JobState::Claimed, 1)));
            assert_eq!(acknowledged.counts().await?, JobCounts::default());
            Ok(tick.complete().await?)
        })
        .await
    });
    sim.faults(Faults::none()).run_for(secs(90)).seeds(0..8).run();
}

/// Stops four replicas at once, one of which needs 18 s for its job. Checks that after their start.
fn stop_all(has_volumes: bool, expected: Option<(JobState, u32)>) {
    for busy in 0..4 {
        let sim = Sim::new("all").replicas(4, async move |env| {
            let archived = env.replicas().without_volumes().archive(Archive::folder("archive"));
            let replicas = if has_volumes { env.replicas() } else { archived };
            let replica = Replica::start(env.replica_config(), replicas.clone())?;
            let signal = sleep(secs(20));
            let mut id = None;
            if env.number() == busy {
                sleep(secs(18)).await;
                let jobs = Jobs::<u64>::json(&replica.client(), "jobs");
                id = Some(jobs.enqueue(&0).await?);
                tokio::spawn(jobs.runner().run(async |_| take(20).await));
            }
            signal.await;
            tokio::try_join!(replica.shutdown(), take(30))?;
            let replica = Replica::start(env.replica_config(), replicas)?;
            if let Some(id) = id {
                replica.on_ready().await?;
                assert_eq!(state(&Jobs::json(&replica.client(), "jobs"), &id).await, expected);
                env.reached("checked");
            }
            pending().await
        });
        sim.faults(Faults::none())
            .run_for(secs(70))
            .seeds(sampling::seeds(0..10))
            .must_reach("checked")
            .run();
    }
}

#[test]
fn a_quorum_stays_for_the_last_handler_when_all_replicas_stop() {
    stop_all(true, None);
}

#[test]
fn jobs_are_given_back_before_the_final_backup() {
    stop_all(false, Some((JobState::Ready, 0)));
}
