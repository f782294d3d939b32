//! What happens to one job, tick or change does not depend on the others, or on intentions.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use quorate::recipes::{Delivery, JobOptions, JobState, Jobs, MissedTicks, Schedule, WorkFault};
use quorate::{Error, Range, add, put_next};
use quorate_testkit::{millis, secs};
use tokio::time::sleep;

use super::problems::check_at_length;
use super::{beside, check, faults_after, gauge, state, take};
use crate::calm;

/// Lets job 7 of 16 end its worker after `crash_ms`. The others take `work_ms`.
fn check_crashes(attempts_max: u32, crash_ms: u64, work_ms: u64) {
    let sim = calm().workers(1, async move |env| {
        let jobs = Jobs::<u64>::json(&env.connect().await?, "jobs").attempts_max(attempts_max);
        if !env.shared(|has_begun: &mut bool| std::mem::replace(has_begun, true)) {
            for payload in 0..16 {
                jobs.enqueue(&payload).await?;
            }
        }
        let (crash, mut crashed) = tokio::sync::mpsc::unbounded_channel();
        let work = jobs.runner().concurrency(16).run(async |job| {
            sleep(millis(if *job.payload() == 7 { crash_ms } else { work_ms })).await;
            if *job.payload() == 7 {
                crash.send(())?;
                std::future::pending::<()>().await;
            }
            env.shared(|attempts: &mut Vec<u32>| attempts.push(job.attempt()));
            Ok::<_, tokio::sync::mpsc::error::SendError<()>>(())
        });
        // An end of the process gives nothing back.
        let mut work = std::mem::ManuallyDrop::new(Box::pin(work));
        beside(work.as_mut(), crashed.recv()).await;
        Ok(())
    });
    let sim = sim.run_for(secs(2_000)).check_end(async |env| {
        let attempts = env.shared(|attempts: &mut Vec<u32>| attempts.clone());
        assert!(attempts.len() == 15 && attempts.iter().all(|count| *count <= 3), "{attempts:?}");
        let dead = Jobs::new(&env.connect().await?, "jobs").dead("", 1000).await?;
        assert!(matches!(&dead[..], [job] if job.payload == "7" && job.reason.is_empty()));
        Ok(())
    });
    sim.run();
}

#[test]
fn a_job_that_ends_its_process_dies_alone() {
    check_crashes(10, 200, 500);
}

#[test]
fn it_also_does_beside_long_jobs_and_with_two_attempts() {
    check_crashes(10, 200, 50_000);
    check_crashes(2, 5_000, 20_000);
}

#[test]
fn a_cancellation_reaches_a_handler_whose_acknowledgement_has_failed() {
    check(async |db| {
        let jobs = Jobs::<u64>::json(&db, "jobs");
        let sale = || add("stock", -1).at_least(0);
        let work = jobs.runner().run(async |job| {
            match job.payload() {
                0 => assert!(job.acknowledging().then(sale()).commit().await.is_err()),
                1 => drop(job.acknowledging()),
                _ => {
                    let selling = db.transact(async |tx| {
                        tx.acknowledge(job);
                        tx.write(sale());
                        Ok::<_, Error>(())
                    });
                    assert!(selling.await.is_err());
                }
            }
            take(9_000).await
        });
        beside(work, async {
            for payload in 0..3 {
                let id = jobs.enqueue(&payload).await?;
                take(2).await?;
                assert!(jobs.cancel(&id).await?);
                take(2).await?;
                assert_eq!(gauge(&db, "quorate_work_running"), 0.0, "{payload}");
            }
            let page = db.work_report().render_prometheus();
            assert!(page.contains("outcome=\"done\"} 0") && page.contains("outcome=\"lost\"} 3"));
            Ok(())
        })
        .await
    });
}

#[test]
fn a_job_that_dies_of_a_lower_maximum_keeps_its_error() {
    check(async |db| {
        let jobs = Jobs::<u64>::json(&db, "jobs");
        let id = jobs.enqueue(&0).await?;
        jobs.claim().await?.fail("the carrier is down").await?;
        assert!(jobs.clone().attempts_max(1).claim_within(secs(5)).await?.is_none());
        assert_eq!(state(&jobs, &id).await, Some((JobState::Dead, 1)));
        assert_eq!(jobs.dead("", 1000).await?[0].reason, "the carrier is down");
        Ok(())
    });
}

#[test]
fn an_undo_leaves_next_keys_alone_that_look_like_parts_of_jobs() {
    check(async |db| {
        let txn = db.txn().then(put_next("a/ready/", "000000")).then(put_next("a/job/", ""));
        txn.commit().await?;
        let deleted = db.delete_prefix("a/").await?.header.revision;
        db.undo("a/", deleted).commit().await?;
        assert_eq!(db.list(Range::prefix("a/")).await?.len(), 2);
        Ok(())
    });
}

#[test]
fn a_step_in_a_wide_group_writes_no_more_than_in_a_narrow_one() {
    check(async |db| {
        let mut sizes = Vec::new();
        for concurrency in [6, 60] {
            let name = format!("{concurrency:02}");
            let jobs = Jobs::<u64>::json(&db, &name);
            let options = JobOptions::default().group("g", concurrency);
            for _ in 0..6 {
                let add = |txn: quorate::Txn, _| txn.then_enqueue_with(&jobs, &0, &options);
                (0..20).try_fold(db.txn(), add)?.commit().await?;
            }
            let (running, running_max, size_max) = (Cell::new(0), Cell::new(0), Cell::new(0));
            let work = jobs.runner().concurrency(100).run(async |_| {
                running.set(running.get() + 1);
                running_max.set(running_max.get().max(running.get()));
                take(10).await?;
                let record = db.list(Range::prefix(format!("{name}/group/"))).await?;
                size_max.set(size_max.get().max(record[0].value.len()));
                running.set(running.get() - 1);
                Ok::<_, Error>(())
            });
            beside(work, take(u64::from(1_200 / concurrency) + 20)).await?;
            assert_eq!(running_max.get(), concurrency);
            assert_eq!(db.list(Range::prefix(name)).await?, []);
            sizes.push(size_max.get());
        }
        assert!(sizes[1] <= sizes[0] + 8, "{sizes:?}");
        Ok(())
    });
}

#[test]
fn an_awaited_tick_is_not_late_and_skipped_ones_are_reported() {
    check_at_length(async |db| {
        let schedule = Schedule::every(&db, "s", secs(100)).missed(MissedTicks::SkipAfter(secs(0)));
        let ticks = RefCell::new(Vec::new());
        let run = || {
            schedule.runner().run(async |tick| {
                ticks.borrow_mut().push(tick.time());
                Ok::<_, Error>(())
            })
        };
        let first = async {
            while ticks.borrow().len() < 3 {
                assert!(faults_after(&db, 1).await.is_empty());
            }
        };
        beside(run(), first).await;
        take(250).await?;
        beside(run(), async {
            assert!(matches!(faults_after(&db, 6).await[..], [WorkFault::SkippedTicks(2)]));
            assert!(faults_after(&db, 60).await.is_empty());
            assert_eq!(gauge(&db, "quorate_ticks_skipped_total"), 2.0);
        })
        .await;
        let ticks = ticks.take();
        let gaps = ticks.windows(2).map(|pair| pair[1].duration_since(pair[0]).unwrap().as_secs());
        assert_eq!(Vec::from_iter(gaps), [100, 100, 300]);
        Ok(())
    });
}

#[test]
fn the_handler_of_a_delivery_is_dropped_when_its_session_is_lost() {
    check(async |db| {
        let delivery = Delivery::new(&db, "mirror", "orders/").attempts_max(1);
        delivery.create().await?;
        db.put("orders/1", "").await?;
        let calls = Arc::new(std::sync::Mutex::new(Vec::new()));
        let noted = calls.clone();
        let work = delivery.runner().run(async move |_| {
            let call = Arc::new(());
            noted.lock().unwrap().push(Arc::downgrade(&call));
            take(9_000).await.map(|()| drop(call))
        });
        beside(work, async {
            take(2).await?;
            db.lease_revoke(db.leases().await?.leases[0].id).await?;
            take(10).await
        })
        .await?;
        assert_eq!(calls.lock().unwrap().len(), 2, "the next turn repeats the change");
        assert!(delivery.failed().await?.is_empty());
        Ok(())
    });
}

#[test]
fn a_job_that_runs_alone_may_wait_for_another_one_that_must() {
    check_at_length(async |db| {
        let [parents, children] = ["parents", "children"].map(|name| Jobs::<u64>::json(&db, name));
        let (parent, child) = (parents.enqueue(&0).await?, children.enqueue(&0).await?);
        for _ in 0..2 {
            std::mem::forget((parents.claim().await?, children.claim().await?));
            take(40).await?;
        }
        let waiting = parents.runner().run(async |_| children.result::<()>(&child).await.map(drop));
        let awaited = async {
            take(1).await?;
            children.runner().run(async |_| take(1).await).await
        };
        beside(waiting, beside(awaited, take(400))).await?;
        assert_eq!(state(&parents, &parent).await, None);
        Ok(())
    });
}
