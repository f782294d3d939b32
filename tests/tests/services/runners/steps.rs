//! Steps, sleeps and results, and the other calls that came with them.

use std::cell::{Cell, RefCell};

use quorate::limits::PrefixLimits;
use quorate::recipes::{Job, JobOptions, JobResult, JobState, Jobs, RecipeError};
use quorate::{Client, Error, Range, add};
use quorate_testkit::secs;
use tokio::time::Instant;

use super::problems::check_at_length;
use super::{beside, check, faults_after, state, take};

async fn store(job: &Job<u64>, name: &str, value: u64) -> Result<u64, Error> {
    job.step(name, async |_| Ok::<_, Error>(value)).await
}

async fn claimed(db: &Client) -> Result<(Jobs<u64>, Job<u64>), Error> {
    let jobs = Jobs::<u64>::json(db, "jobs");
    jobs.enqueue(&0).await?;
    Ok((jobs.clone(), jobs.claim().await?))
}

#[test]
fn a_retry_skips_the_stored_steps_and_repeats_the_failed_one_with_its_key() {
    check(async |db| {
        let jobs = Jobs::<u64>::json(&db, "jobs");
        let id = jobs.enqueue(&7).await?;
        let calls = RefCell::new(Vec::new());
        let work = jobs.runner().run(async |job| {
            let charging = job.step("charge", async |key| {
                calls.borrow_mut().push(key);
                Ok::<_, Error>(job.attempt())
            });
            let receipt = charging.await?;
            job.transact_step("book", async |tx| tx.read_and_add(add("booked", 1)).await).await?;
            let shipping = job.step("ship", async |key| {
                calls.borrow_mut().push(key);
                if job.attempt() < 3 { Err("503") } else { Ok(()) }
            });
            shipping.await?;
            job.leave_result(&receipt, secs(60))
        });
        beside(work, async {
            take(2).await?;
            let status = jobs.status(&id).await?.unwrap();
            assert_eq!(status.steps, ["charge", "book"]);
            assert_eq!(status.last_error.unwrap(), "the step \"ship\" has failed: 503");
            assert_eq!(jobs.result(&id).await?, JobResult::Done(1));
            take(62).await
        })
        .await?;
        let calls = calls.take();
        let key = calls[0].strip_suffix(":charge").unwrap();
        assert!(key.ends_with(&id) && key.len() == 44, "{key}");
        assert_eq!(calls[1..], [(); 3].map(|()| format!("{key}:ship")));
        assert_eq!(db.get("booked").await?.unwrap().value, "1");
        assert_eq!(jobs.result::<u32>(&id).await?, JobResult::Gone);
        assert_eq!(db.list(Range::prefix("jobs/")).await?, []);
        Ok(())
    });
}

#[test]
fn a_sleep_holds_no_worker_and_no_seat_and_is_no_problem() {
    check_at_length(async |db| {
        let jobs = Jobs::<u64>::json(&db, "jobs").attempts_max(1);
        let options = JobOptions::default().group("g", 2);
        let mut ids = Vec::new();
        for seconds in [4_000, 4_000, 0] {
            ids.push(jobs.enqueue_with(&seconds, &options).await?.id);
        }
        let begun = Instant::now();
        let work = jobs.runner().run(async |job| {
            let _ignored = job.sleep("cooling-off", secs(*job.payload())).await;
            store(job, "after", 0).await?;
            take(30).await?;
            job.leave_result(&begun.elapsed().as_secs(), secs(9_000))
        });
        beside(work, async {
            assert_eq!(jobs.result(&ids[2]).await?, JobResult::Done(30));
            let status = jobs.status(&ids[0]).await?.unwrap();
            assert_eq!((status.state, status.attempts), (JobState::Delayed, 0));
            assert!(status.is_asleep && status.steps == ["cooling-off"], "{status:?}");
            while begun.elapsed() < secs(4_070) {
                assert!(faults_after(&db, 10).await.is_empty());
            }
            assert_eq!(jobs.result(&ids[0]).await?, JobResult::Done(4_030));
            Ok(())
        })
        .await
    });
}

#[test]
fn names_and_sizes_beyond_their_limits_are_refused() {
    check(async |db| {
        let (_, job) = claimed(&db).await?;
        store(&job, "charge", 1).await?;
        let repeated = store(&job, "charge", 2).await;
        assert!(matches!(repeated, Err(Error::Recipe(RecipeError::StepRepeated { .. }))));
        for name in [String::new(), "n".repeat(129)] {
            assert!(store(&job, &name, 0).await.unwrap_err().to_string().contains("1 to 128"));
        }
        let large = job.step("large", async |_| Ok::<_, Error>("v".repeat(256 << 10))).await;
        assert!(large.unwrap_err().to_string().contains("at most 262144"));
        assert!(job.leave_result(&0, secs(0)).is_err());
        assert!(job.sleep("long", std::time::Duration::MAX).await.is_err());
        for number in 2..1_000 {
            store(&job, &number.to_string(), 0).await?;
        }
        assert!(store(&job, "last", 0).await.unwrap_err().to_string().contains("1000 steps"));
        job.acknowledge().await?;
        assert_eq!(db.list(Range::prefix("jobs/")).await?, []);
        Ok(())
    });
}

#[test]
fn a_dead_job_keeps_its_steps_and_they_end_by_retention_or_in_a_transaction() {
    check(async |db| {
        let (jobs, job) = claimed(&db).await?;
        let id = job.id().to_owned();
        store(&job, "charge", 1).await?;
        let (result, buried) = tokio::join!(jobs.result::<u64>(&id), async {
            take(1).await.and(job.bury("declined").await)
        });
        assert_eq!(buried.and(result)?, JobResult::Dead("declined".to_owned()));
        jobs.revive(&id).await?;
        let revived = jobs.clone().keep_dead(secs(5)).claim().await?;
        assert_eq!(store(&revived, "charge", 2).await?, 1);
        assert_eq!(revived.idempotency_key(), job.idempotency_key());
        revived.bury("again").await?;
        take(7).await?;
        assert_eq!(db.list(Range::prefix("jobs/")).await?, []);

        let (jobs, job) = claimed(&db).await?;
        store(&job, "charge", 1).await?;
        db.transact(async |tx| tx.cancel(&jobs, job.id())).await?;
        assert!(store(&job, "ship", 1).await.is_err());
        assert_eq!(db.list(Range::prefix("jobs/")).await?, []);
        Ok(())
    });
}

#[test]
fn a_result_of_another_version_waits_as_a_payload_does() {
    check(async |db| {
        let (jobs, job) = claimed(&db).await?;
        job.step("charge", async |_| Ok::<_, Error>("text".to_owned())).await?;
        job.release().await?;
        let jobs = jobs.attempts_max(1).decode_timeout(secs(100));
        let has_run = Cell::new(false);
        let work = jobs.runner().run(async |job| {
            job.step("charge", async |_| Ok::<_, Error>(has_run.replace(true))).await.map(drop)
        });
        beside(work, async {
            take(90).await?;
            assert_eq!(state(&jobs, job.id()).await.unwrap().1, 0);
            take(60).await
        })
        .await?;
        assert_eq!(state(&jobs, job.id()).await, Some((JobState::Dead, 1)));
        assert!(!has_run.get());
        Ok(())
    });
}

#[test]
fn steps_count_for_a_limit_and_may_use_its_reserve() {
    check(async |db| {
        let (_, job) = claimed(&db).await?;
        db.set_limits("jobs/", PrefixLimits::default().keys(2)).await?;
        store(&job, "small", 1).await?;
        let large = job.step("large", async |_| Ok::<_, Error>("v".repeat(20_000))).await;
        assert_eq!(large.unwrap_err().http_status(), 507);
        Ok(())
    });
}

#[test]
fn jobs_are_listed_in_pages_and_enqueued_for_a_time() {
    check(async |db| {
        let (jobs, job) = claimed(&db).await?;
        store(&job, "charge", 1).await?;
        let later = jobs.enqueue_with(&1, &JobOptions::default().delay(secs(20))).await?.id;
        jobs.enqueue(&2).await?;
        let first = jobs.list("", 2).await?;
        let second = jobs.list(&first[1].id, 2).await?;
        let states = Vec::from_iter(first.iter().chain(&second).map(|job| job.status.state));
        assert_eq!(states, [JobState::Claimed, JobState::Delayed, JobState::Ready]);
        assert!(first[0].status.steps == ["charge"] && second[0].payload == "2");
        assert!(jobs.list(&second[0].id, 2).await?.is_empty() && jobs.list("", 0).await.is_err());
        take(21).await?;
        assert_eq!(state(&jobs, &later).await, Some((JobState::Ready, 0)));
        Ok(())
    });
}

#[test]
fn a_sleep_lets_the_steps_beside_it_finish_and_the_earliest_one_wakes_the_job() {
    check(async |db| {
        let jobs = Jobs::<u64>::json(&db, "jobs");
        let id = jobs.enqueue(&0).await?;
        let begun = Instant::now();
        let calls = RefCell::new(Vec::new());
        let call = async |job: &Job<u64>, name: &'static str| {
            let working = job.step(name, async |_| {
                calls.borrow_mut().push((name, begun.elapsed().as_secs()));
                take(3).await
            });
            working.await
        };
        let work = jobs.runner().run(async |job| {
            let first = async { call(job, "charge").await.and(call(job, "book").await) };
            let reminding = async {
                job.sleep("short", secs(20)).await?;
                call(job, "remind").await
            };
            tokio::try_join!(job.sleep("long", secs(100)), reminding, first)?;
            let winner = tokio::select! {
                biased;
                slept = job.sleep("deadline", secs(60)) => slept.map(|()| "deadline")?,
                worked = call(job, "ship") => worked.map(|()| "work")?,
            };
            job.leave_result(&winner, secs(60))
        });
        let result = beside(work, jobs.result(&id)).await?;
        assert_eq!(result, JobResult::Done("work".to_owned()));
        assert_eq!(calls.take(), [("charge", 0), ("book", 3), ("remind", 20), ("ship", 100)]);
        Ok(())
    });
}

#[test]
fn each_attempt_gets_the_same_result_and_the_id_of_a_child() {
    check(async |db| {
        let (jobs, mut job) = claimed(&db).await?;
        let children = Jobs::<u64>::json(&db, "children");
        for _ in 0..2 {
            let nested = job.step("nested", async |_| Ok::<_, Error>(Some(None::<u8>))).await;
            assert!(matches!(nested, Err(Error::Malformed { .. })), "JSON has one null");
            let options = JobOptions::default();
            let child = job
                .transact_step("child", async |tx| tx.enqueue_with(&children, &0, &options).await);
            let child = child.await?;
            assert_eq!(children.list("", 9).await?[0].id, child.value.id(child.revision));
            job.release().await?;
            job = jobs.claim().await?;
        }
        job.acknowledge().await?;
        assert!(job.leave_result(&0, secs(1)).is_err());
        Ok(())
    });
}

#[test]
fn steps_after_the_undo_of_the_first_one_count_once_and_end_with_their_job() {
    check(async |db| {
        for books_first in [true, false] {
            let (jobs, job) = claimed(&db).await?;
            let book = async |job: &Job<u64>| {
                job.transact_step("book", async |tx| tx.read_and_add(add("booked", 1)).await).await
            };
            store(&job, "undone", 1).await?;
            let revision = db.list(Range::prefix("jobs/step/")).await?[0].mod_revision;
            db.undo("jobs/", revision).commit().await?;
            if books_first {
                book(&job).await?;
            }
            store(&job, "second", 2).await?;
            job.release().await?;
            let job = jobs.claim().await?;
            assert_eq!(store(&job, "second", 3).await?, 2);
            assert_eq!(book(&job).await?.value, if books_first { 1 } else { 2 });
            job.acknowledge().await?;
            assert_eq!(db.list(Range::prefix("jobs/")).await?, []);
        }
        Ok(())
    });
}

#[test]
fn a_refused_result_lets_other_jobs_pass_and_is_stored_once_there_is_room() {
    check_at_length(async |db| {
        let jobs = Jobs::<u64>::json(&db, "jobs").attempts_max(1);
        let (large, small) = (jobs.enqueue(&20_000).await?, jobs.enqueue(&1).await?);
        db.set_limits("jobs/", PrefixLimits::default().bytes(1 << 10)).await?;
        let work = jobs
            .runner()
            .run(async |job| job.leave_result(&"v".repeat(*job.payload() as usize), secs(600)));
        beside(work, async {
            assert_eq!(jobs.result(&small).await?, JobResult::Done("v".to_owned()));
            assert!(!faults_after(&db, 300).await.is_empty());
            let reason = jobs.status(&large).await?.unwrap().last_error.unwrap();
            assert!(reason.starts_with("its result was refused: "), "{reason}");
            db.set_limits("jobs/", PrefixLimits::default().bytes(1 << 20)).await?;
            assert_eq!(jobs.result(&large).await?, JobResult::Done("v".repeat(20_000)));
            Ok(())
        })
        .await
    });
}

#[test]
fn first_steps_leave_room_for_those_of_jobs_that_have_begun() {
    check(async |db| {
        let jobs = Jobs::<u64>::json(&db, "jobs").claim_ttl(secs(600));
        for payload in 0..40 {
            jobs.enqueue(&payload).await?;
        }
        db.set_limits("jobs/", PrefixLimits::default().keys(80)).await?;
        let mut begun = Vec::new();
        loop {
            let job = jobs.claim().await?;
            match store(&job, "charge", 1).await {
                Ok(_) => begun.push(job),
                Err(error) => break assert_eq!(error.http_status(), 507),
            }
        }
        assert!(begun.len() > 5);
        for job in &begun {
            store(job, "ship", 2).await?;
        }
        Ok(())
    });
}
