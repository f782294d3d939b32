//! Runners of jobs and ticks with the default times: their stop, their claims and their reports.

mod deliveries;
mod fates;
mod problems;
mod rollouts;
mod schedules;
mod steps;

use std::cell::{Cell, RefCell};
use std::future::pending;

use quorate::Prefix;
use quorate::limits::PrefixLimits;
use quorate::recipes::{JobOptions, JobState, Jobs, WorkFault};
use quorate::{Client, Error, Range, put};
use quorate_testkit::service::ServiceResult;
use quorate_testkit::{millis, secs};
use tokio::time::{Instant, sleep, timeout};

use crate::calm;

fn check(test: impl AsyncFn(Client) -> ServiceResult + Send + Sync + 'static) {
    calm().check_end(async move |env| test(env.connect().await?).await).run();
}

/// Runs `work`, which must not end, during `test`.
async fn beside<T>(work: impl Future<Output: std::fmt::Debug>, test: impl Future<Output = T>) -> T {
    tokio::select! {
        biased;
        end = work => panic!("{end:?}"),
        result = test => result,
    }
}

async fn faults_after(db: &Client, seconds: u64) -> Vec<WorkFault> {
    sleep(secs(seconds)).await;
    db.work_report().problems().into_iter().map(|it| it.cause).collect()
}

/// Returns the first value of a metric of this worker.
fn gauge(db: &Client, start: &str) -> f64 {
    let page = db.client_metrics().render_prometheus();
    let line = page.lines().find(|line| line.starts_with(start)).expect(&page);
    line.rsplit(' ').next().and_then(|value| value.parse().ok()).expect(line)
}

async fn take(seconds: u64) -> Result<(), Error> {
    sleep(secs(seconds)).await;
    Ok(())
}

async fn state(jobs: &Jobs<u64>, id: &str) -> Option<(JobState, u32)> {
    jobs.status(id).await.expect("it serves").map(|it| (it.state, it.attempts))
}

#[test]
fn a_stopped_runner_finishes_what_fits_and_gives_the_rest_back() {
    check(async |db| {
        let jobs = Jobs::<u64>::json(&db, "jobs").attempts_max(1);
        let ids = [jobs.enqueue(&20).await?, jobs.enqueue(&90).await?, jobs.enqueue(&0).await?];
        let begun = Instant::now();
        let runner = jobs.runner().concurrency(2).until(sleep(secs(1)));
        runner.run(async |job| take(*job.payload()).await).await?;
        assert_eq!(begun.elapsed().as_secs(), 26);
        assert_eq!(state(&jobs, &ids[0]).await, None);
        assert!(timeout(secs(1), jobs.runner().run(async |_| take(90).await)).await.is_err());
        sleep(millis(200)).await;
        for id in &ids[1..] {
            assert_eq!(state(&jobs, id).await, Some((JobState::Ready, 0)));
        }
        Ok(())
    });
}

#[test]
fn a_cancelled_job_frees_its_worker_and_its_handler_is_dropped() {
    check(async |db| {
        let jobs = Jobs::<u64>::json(&db, "jobs");
        let ids = [jobs.enqueue(&40).await?, jobs.enqueue(&0).await?];
        let ended = RefCell::new(Vec::new());
        let work = jobs.runner().run(async |job| {
            let txn = job.acknowledging();
            take(*job.payload()).await?;
            ended.borrow_mut().push(job.is_interrupted());
            txn.commit().await.map(drop)
        });
        let cancel = async {
            sleep(secs(1)).await;
            jobs.cancel(&ids[0]).await?;
            take(41).await
        };
        beside(work, cancel).await?;
        assert_eq!(ended.take(), [false]);
        Ok(())
    });
}

#[test]
fn a_timeout_fails_the_attempt_although_the_handler_returns_ok() {
    check(async |db| {
        let jobs = Jobs::<u64>::json(&db, "a\"b").attempts_max(2).keep_dead(secs(60));
        let id = jobs.enqueue_with(&0, &JobOptions::default().group("g", 1)).await?.id;
        let work = jobs.runner().timeout(secs(3)).run(async |job| job.interrupted().await);
        beside(work, async {
            assert!(matches!(faults_after(&db, 16).await[..], [WorkFault::DeadJobs(1)]));
            assert!(jobs.status(&id).await?.unwrap().last_error.unwrap().contains("timed out"));
            let page = db.work_report().render_prometheus();
            for label in [r#"outcome="failed""#, r#"outcome="dead""#, r#"state="dead""#] {
                assert!(page.contains(&format!(r#"name="a\"b",{label}}} 1"#)), "{page}");
            }
            assert!(faults_after(&db, 60).await.is_empty());
            assert_eq!(db.list(Range::prefix("a")).await?, []);
            Ok(())
        })
        .await
    });
}

#[test]
fn a_handler_goes_on_after_its_acknowledgement_and_its_own_ending_stands() {
    check(async |db| {
        let jobs = Jobs::<u64>::json(&db, "jobs");
        let ids = [jobs.enqueue(&0).await?, jobs.enqueue(&1).await?, jobs.enqueue(&2).await?];
        let finished = Cell::new(0);
        let work = jobs.runner().concurrency(3).run(async |job| {
            match job.payload() {
                0 => job.acknowledging().commit().await.map(drop)?,
                1 => job.retry_after(secs(100), "later").await?,
                _ => job.bury("never").await?,
            }
            take(9).await.inspect(|()| finished.set(finished.get() + 1))
        });
        beside(work, take(30)).await?;
        assert_eq!(finished.get(), 3);
        for (id, expected) in ids.iter().zip([None, Some(JobState::Delayed), Some(JobState::Dead)])
        {
            assert_eq!(state(&jobs, id).await, expected.map(|it| (it, 1)));
        }
        Ok(())
    });
}

#[test]
fn a_slow_tenant_and_a_full_one_delay_another_by_less_than_a_second() {
    check(async |db| {
        db.set_limits("full/", PrefixLimits::default().keys(0)).await?;
        let jobs = Jobs::<String>::json(&db, "jobs").attempts_max(1);
        for _ in 0..30 {
            jobs.enqueue_with(&"slow".into(), &JobOptions::default().group("slow", 2)).await?;
            jobs.enqueue_with(&"full".into(), &JobOptions::default().group("full", 2)).await?;
        }
        for _ in 0..8 {
            jobs.enqueue(&"full".into()).await?;
        }
        let work = jobs.runner().concurrency(6).run(async |job| {
            sleep(secs(if job.payload() == "slow" { 20 } else { 0 })).await;
            let txn = job.acknowledging().then(put(format!("{}/{}", job.payload(), job.id()), ""));
            txn.commit().await.map(drop).map_err(|_| "the cause is hidden")
        });
        beside(work, async {
            for _ in 0..60 {
                let id = jobs.enqueue(&"fine".into()).await?;
                sleep(secs(1)).await;
                assert_eq!(jobs.status(&id).await?, None);
            }
            assert!(matches!(faults_after(&db, 0).await[..], [WorkFault::PostponedJobs(10)]));
            Ok(())
        })
        .await
    });
}

#[test]
fn a_payload_of_another_version_waits_for_the_stated_time() {
    check(async |db| {
        let id = Jobs::new(&db, "jobs").enqueue(&"new".into()).await?;
        let jobs = Jobs::<u64>::json(&db, "jobs").attempts_max(1).decode_timeout(secs(100));
        beside(jobs.runner().run(async |_| take(0).await), async {
            assert!(matches!(faults_after(&db, 99).await[..], [WorkFault::PostponedJobs(1)]));
            assert!(matches!(faults_after(&db, 40).await[..], [WorkFault::DeadJobs(1)]));
            assert!(jobs.status(&id).await?.unwrap().last_error.unwrap().contains("payload"));
            Ok(())
        })
        .await
    });
}

#[test]
fn the_age_of_a_waiting_job_and_an_ended_runner_are_reported() {
    check(async |db| {
        let jobs = Jobs::<u64>::json(&db, "jobs");
        assert!(jobs.runner().concurrency(0).run(async |_| take(0).await).await.is_err());
        assert!(matches!(faults_after(&db, 0).await[..], [WorkFault::Ended(_)]));
        tokio::try_join!(jobs.enqueue(&0), jobs.enqueue(&0), take(100))?;
        beside(jobs.runner().run(async |_| pending::<Result<(), Error>>().await), async {
            assert!(faults_after(&db, 1).await.is_empty());
            let age = gauge(&db, "quorate_jobs_oldest_seconds");
            assert!((97.0..102.0).contains(&age), "{age}");
            Ok(())
        })
        .await
    });
}

#[test]
fn more_refused_jobs_than_the_handlers_can_repeat_starve_no_other() {
    check(async |db| {
        db.set_limits(Prefix::partial("1"), PrefixLimits::default().keys(0)).await?;
        let jobs = Jobs::<u64>::json(&db, "jobs");
        let mut ids = Vec::new();
        for number in 0..40 {
            let (payload, delay) = if number == 35 { (0, 200) } else { (1, 0) };
            ids.push(
                jobs.enqueue_with(&payload, &JobOptions::default().delay(secs(delay))).await?.id,
            );
        }
        let work = jobs.runner().run(async |job| {
            take(job.payload() * 2).await?;
            match db.put(job.payload().to_string(), "").await {
                Err(_) if job.token() % 3 == 0 => job.postpone(secs(0)).await,
                other => other.map(drop),
            }
        });
        beside(work, async {
            sleep(secs(150)).await;
            for (id, seconds) in [(&jobs.enqueue(&0).await?, 10), (&ids[35], 50)] {
                sleep(secs(seconds)).await;
                assert_eq!(state(&jobs, id).await, None);
            }
            Ok(())
        })
        .await
    });
}

#[test]
fn a_refusal_after_which_the_handler_goes_on_excuses_no_failure() {
    check(async |db| {
        db.set_limits(Prefix::partial("cache"), PrefixLimits::default().keys(0)).await?;
        let jobs = Jobs::<u64>::json(&db, "jobs").attempts_max(1);
        let id = jobs.enqueue(&0).await?;
        let work = jobs.runner().run(async |_| {
            let _optional = db.put("cache", "").await;
            take(1).await.and(Err(Error::NoLeader))
        });
        beside(work, take(3)).await?;
        assert_eq!(state(&jobs, &id).await, Some((JobState::Dead, 1)));
        Ok(())
    });
}

#[test]
fn old_workers_delay_the_payloads_of_a_new_one_by_less_than_two_seconds() {
    let sim = calm().workers(3, async |env| {
        let jobs = Jobs::<bool>::json(&env.connect().await?, "jobs");
        Ok(jobs.runner().run(async |_| take(0).await).await?)
    });
    let sim = sim.check_end(async |env| {
        let jobs = Jobs::<u64>::json(&env.connect().await?, "jobs");
        let job = async |number: u64| {
            sleep(millis(300 * number)).await;
            let id = jobs.enqueue_with(&0, &JobOptions::default().group("g", 1)).await.unwrap().id;
            sleep(secs(2)).await;
            assert_eq!(state(&jobs, &id).await, None, "{number}");
        };
        beside(
            jobs.runner().run(async |_| take(0).await),
            futures_util::future::join_all((0..60).map(job)),
        )
        .await;
        Ok(())
    });
    sim.seeds(0..3).run();
}

#[test]
fn a_claim_with_a_timeout_ends_among_payloads_of_another_version() {
    check(async |db| {
        for _ in 0..100 {
            Jobs::new(&db, "jobs").enqueue(&"new".into()).await?;
        }
        let jobs = Jobs::<u64>::json(&db, "jobs");
        jobs.enqueue(&0).await?;
        for has_job in [true, false] {
            assert_eq!(timeout(secs(15), jobs.claim_within(secs(0))).await??.is_some(), has_job);
        }
        Ok(())
    });
}

#[test]
fn a_stuck_group_and_a_change_that_was_moved_aside_are_reported() {
    check(async |db| {
        let delivery = quorate::recipes::Delivery::new(&db, "mirror", "jobs/job/").attempts_max(1);
        delivery.create().await?;
        let jobs = Jobs::<u64>::json(&db, "jobs");
        for _ in 0..2 {
            jobs.enqueue_with(&0, &JobOptions::default().group("g", 1)).await?;
        }
        let work = beside(
            delivery.runner().timeout(secs(1)).run(async |_| take(9).await),
            jobs.runner().run(async |job| job.postpone(secs(999)).await),
        );
        assert!(matches!(
            beside(work, faults_after(&db, 6)).await[..],
            [WorkFault::FailedChanges(2)]
        ));
        beside(jobs.runner().run(async |_| take(0).await), async {
            sleep(secs(60)).await;
            assert!(gauge(&db, "quorate_jobs_oldest_seconds") > 55.0);
        })
        .await;
        Ok(())
    });
}
