//! Work that stays undone is a problem, and work that is merely late or planned is none.

use std::cell::Cell;

use quorate::recipes::{Delivery, JobOptions, Jobs, RecipeError, WorkFault};
use quorate::{Client, Error};
use quorate_testkit::secs;
use quorate_testkit::service::ServiceResult;

use super::{beside, faults_after, gauge, take};
use crate::calm;

/// Runs a test in a worker, which has more time than a final check.
pub(super) fn check_at_length(test: impl AsyncFn(Client) -> ServiceResult + Send + Sync + 'static) {
    let sim = calm().workers(1, async move |env| {
        let db = env.connect().await?;
        test(db.clone()).await?;
        db.put("passed", "").await?;
        env.shutdown().await;
        Ok(())
    });
    let sim = sim.run_for(secs(4_400)).check_end(async |env| {
        assert!(env.connect().await?.get("passed").await?.is_some(), "the test has not ended");
        Ok(())
    });
    sim.run();
}

#[test]
fn a_job_that_fails_without_end_is_a_problem_until_it_succeeds() {
    check_at_length(async |db| {
        let jobs = Jobs::<u64>::json(&db, "charges").attempts_max(u32::MAX);
        let is_repaired = Cell::new(false);
        let work = jobs.runner().run(async |job| match job.payload() {
            0 if !is_repaired.get() => Err("401: the key has expired"),
            _ => Ok(()),
        });
        let problem = r#"quorate_problem{problem="job_failing""#;
        beside(work, async {
            let id = jobs.enqueue(&0).await?;
            assert!(faults_after(&db, 500).await.is_empty());
            assert_eq!(gauge(&db, problem), 0.0);
            for _ in 0..5 {
                // Sound jobs do not hide it.
                jobs.enqueue(&1).await?;
                assert!(matches!(faults_after(&db, 200).await[..], [WorkFault::Unfinished(_)]));
            }
            assert_eq!(gauge(&db, problem), 1.0);
            let age = gauge(&db, "quorate_jobs_unfinished_seconds");
            assert!((1_400.0..1_502.0).contains(&age), "{age}");
            assert!(db.work_report().problems()[0].to_string().contains(&id));

            is_repaired.set(true);
            while jobs.status(&id).await?.is_some() {
                take(10).await?;
            }
            assert!(faults_after(&db, 70).await.is_empty());
            Ok(())
        })
        .await
    });
}

#[test]
fn the_delay_of_a_job_is_no_part_of_its_age() {
    check_at_length(async |db| {
        let jobs = Jobs::<u64>::json(&db, "reminders").attempts_max(u32::MAX);
        jobs.enqueue_with(&0, &JobOptions::default().delay(secs(1_000))).await?;
        beside(jobs.runner().run(async |_| Err::<(), _>("503")), async {
            for _ in 0..15 {
                assert!(faults_after(&db, 100).await.is_empty());
            }
            assert!(matches!(faults_after(&db, 300).await[..], [WorkFault::Unfinished(_)]));
            Ok(())
        })
        .await
    });
}

#[test]
fn a_change_that_is_never_delivered_is_a_problem() {
    check_at_length(async |db| {
        let delivery = Delivery::new(&db, "mirror", "orders/");
        delivery.create().await?;
        db.put("orders/1", "").await?;
        beside(delivery.runner().run(async |_| Err::<(), _>("503")), async {
            assert!(faults_after(&db, 50).await.is_empty());
            for seconds in [80, 700] {
                let faults = faults_after(&db, seconds).await;
                assert!(matches!(faults[..], [WorkFault::Blocked { .. }]), "{faults:?}");
            }
            Ok(())
        })
        .await
    });
}

#[test]
fn a_long_job_and_many_reminders_hide_no_failing_job() {
    check_at_length(async |db| {
        let jobs = Jobs::<u64>::json(&db, "jobs").attempts_max(u32::MAX);
        let reminder = JobOptions::default().delay(secs(86_400));
        for _ in 0..100 {
            let add = |txn: quorate::Txn, _| txn.then_enqueue_with(&jobs, &1, &reminder);
            (0..40).try_fold(db.txn(), add)?.commit().await?;
        }
        jobs.enqueue(&3_000).await?;
        let work = jobs.runner().concurrency(2).run(async |job| match job.payload() {
            0 => Err(Error::Recipe(RecipeError::OtherNamespace)),
            seconds => take(*seconds).await,
        });
        beside(work, async {
            take(60).await?;
            jobs.enqueue(&0).await?;
            assert!(matches!(faults_after(&db, 612).await[..], [WorkFault::Unfinished(_)]));
            Ok(())
        })
        .await
    });
}

#[test]
fn only_a_handler_that_runs_for_an_hour_hangs() {
    check_at_length(async |db| {
        let jobs = Jobs::<u64>::json(&db, "jobs");
        for payload in [0, 1, 2] {
            jobs.enqueue(&payload).await?;
        }
        let work = jobs.runner().run(async |job| match job.payload() {
            0 => take(8).await.and(job.postpone(secs(7_200)).await),
            1 => take(500).await,
            _ => take(9_000).await,
        });
        beside(work, async {
            for _ in 0..40 {
                assert!(faults_after(&db, 100).await.is_empty());
            }
            assert!(matches!(faults_after(&db, 130).await[..], [WorkFault::RunningLong(_)]));
            Ok(())
        })
        .await
    });
}

#[test]
fn bad_values_are_problems_until_they_are_repaired_although_nothing_reads_them() {
    check_at_length(async |db| {
        let shop = db.namespaced("shop/");
        let orders = shop.typed::<u64>("orders/").indexed("by/")?.unique("n", u64::to_string);
        orders.put("1", &1).await?;
        for (key, value) in [("orders/2", "1"), ("users/1", "{"), ("stock", "ten")] {
            shop.put(key, value).await?;
        }
        orders.find_one("n", "7").await?;
        assert!(shop.typed::<u64>("users/").get("1").await.is_err());
        assert!(shop.add("stock", 1).await.is_err());
        for (repaired, expected) in [
            ("none", &["shop/orders/2", "shop/stock"][..]),
            ("stock", &["shop/orders/2", "shop/users/1"]),
            ("users/1", &["shop/orders/2"]),
            ("orders/2", &[]),
        ] {
            shop.delete(repaired).await?;
            for _ in 0..10 {
                take(30).await?;
                let problems = db.work_report().problems().into_iter();
                assert_eq!(Vec::from_iter(problems.flat_map(|problem| problem.example)), expected);
            }
        }
        Ok(())
    });
}
