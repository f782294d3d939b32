//! Jobs.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use quorate::Prefix;
use quorate::api::AlarmType;
use quorate::auth::Access;
use quorate::limits::PrefixLimits;
use quorate::recipes::{JobCounts, JobOptions, Jobs, RecipeError};
use quorate::{Error, Range, add};

use super::open;
use crate::memory::{eventually, run_until};

const BRIEF: Duration = Duration::from_millis(50);

#[test]
fn the_job_of_a_silent_worker_returns_and_that_worker_is_fenced_off() {
    let node = open();
    let db = node.restricted_to("t/", Access::ReadWrite).namespaced("t/");
    let jobs = Jobs::new(&db, "jobs");
    let id = jobs.enqueue(&"a".into()).wait().unwrap();
    let first = jobs.clone().claim_ttl(BRIEF).claim().wait().unwrap();
    let second = jobs.claim().wait().unwrap();
    assert_eq!((second.id(), second.attempt()), (&*id, 2));
    assert!(second.token() > first.token());
    for late in [first.acknowledge(), first.extend(BRIEF), first.release(), first.fail("")] {
        assert!(matches!(late.wait(), Err(Error::Recipe(RecipeError::ClaimLost { .. }))));
    }
    let finish = |job| {
        db.transact(async move |tx| {
            tx.acknowledge(job);
            tx.read_and_add(add("done", 1)).await
        })
    };
    assert_eq!(
        [&first, &second, &second].map(|it| finish(it).wait().is_ok()),
        [false, true, false]
    );
    assert_eq!(db.range(Range::all()).wait().unwrap().count, 1);
}

#[test]
fn a_failing_job_waits_longer_each_time_and_ends_as_a_dead_letter() {
    let node = open();
    let jobs = Jobs::new(&node, "jobs").attempts_max(3).backoff(BRIEF * 4, BRIEF * 100);
    let begun = Instant::now();
    let id =
        jobs.enqueue_with(&"a".into(), &JobOptions::default().delay(BRIEF * 4)).wait().unwrap().id;
    jobs.claim().wait().unwrap().release().wait().unwrap();
    for (attempt, waited) in [(1, 4), (2, 8), (3, 16)] {
        let job = jobs.claim().wait().unwrap();
        assert!(job.attempt() == attempt && begun.elapsed() >= BRIEF * waited);
        job.fail("ü".repeat(1_000)).wait().unwrap();
    }
    let dead = jobs.dead("", 10).wait().unwrap().remove(0);
    assert_eq!((&dead.id, dead.attempts, dead.reason.len()), (&id, 3, 1_024));
    assert!(dead.payload == "a" && jobs.dead(&id, 10).wait().unwrap().is_empty());
    assert!(jobs.revive(&id).wait().unwrap() && !jobs.revive(&id).wait().unwrap());
    assert_eq!(jobs.claim().wait().unwrap().attempt(), 1);
    assert!(jobs.cancel(&id).wait().unwrap());
    assert_eq!(jobs.counts().wait().unwrap(), JobCounts::default());
}

#[test]
fn a_job_that_kills_its_workers_dies() {
    let node = open();
    let jobs = Jobs::new(&node, "jobs").attempts_max(1).claim_ttl(BRIEF);
    jobs.enqueue(&"a".into()).wait().unwrap();
    drop(jobs.claim().wait().unwrap());
    eventually(|| {
        assert!(jobs.claim_within(Duration::ZERO).wait().unwrap().is_none());
        (jobs.counts().wait().unwrap().dead == 1).then_some(())
    });
}

#[cfg(feature = "serde")]
#[test]
fn a_payload_that_cannot_be_decoded_holds_no_other_up() {
    let node = open();
    Jobs::new(&node, "jobs").enqueue(&"seven".into()).wait().unwrap();
    let jobs = Jobs::<u8>::json(&node, "jobs").attempts_max(1).decode_timeout(Duration::ZERO);
    jobs.enqueue(&8).wait().unwrap();
    assert_eq!(*jobs.claim().wait().unwrap().payload(), 8);
    assert!(eventually(|| jobs.dead("", 1).wait().unwrap().pop()).reason.contains("payload"));
}

#[test]
fn workers_empty_a_queue_at_the_quota_and_at_the_limits_of_its_prefix() {
    let node = open();
    let jobs = Jobs::new(&node, "jobs").backoff(BRIEF, BRIEF);
    let ids = ["a", "b"].map(|payload| jobs.enqueue(&payload.into()).wait().unwrap());
    node.set_limits("jobs/", PrefixLimits::default().keys(0).bytes(0)).wait().unwrap();
    node.raise_alarm(node.member_id(), AlarmType::NoSpace).wait().unwrap();
    jobs.claim().wait().unwrap().bury("no room for this").wait().unwrap();
    jobs.claim().wait().unwrap().fail("").wait().unwrap();
    jobs.claim().wait().unwrap().acknowledge().wait().unwrap();
    assert!(jobs.cancel(&ids[0]).wait().unwrap());
    assert_eq!(node.range(Range::all()).wait().unwrap().count, 0);
}

#[test]
fn idle_workers_send_one_claim_for_each_job_and_share_one_watch() {
    let node = open();
    node.set_limits("jobs/", PrefixLimits::default().watches(2)).wait().unwrap();
    let (done, is_done) = mpsc::channel();
    for _ in 0..30 {
        let claim = Jobs::new(&node, "jobs").claim();
        let done = done.clone();
        std::thread::spawn(move || done.send(claim.wait().and_then(|it| it.acknowledge().wait())));
    }
    for _ in 0..30 {
        Jobs::new(&node, "jobs").enqueue(&"".into()).wait().unwrap();
        is_done.recv().unwrap().unwrap();
    }
    assert_eq!(node.metrics().successes("Job"), 30);
}

#[test]
fn a_claim_that_is_no_longer_polled_holds_no_other_up() {
    let node = open();
    let jobs = Jobs::new(&node, "jobs");
    let mut stalled = [jobs.claim(), jobs.claim()];
    assert!(stalled.iter_mut().all(|claim| claim.wait_timeout(BRIEF).is_none()));
    for claim in [jobs.claim()].into_iter().chain(stalled) {
        let id = jobs.enqueue(&"".into()).wait().unwrap();
        assert_eq!(claim.wait().unwrap().id(), id);
    }
}

#[test]
fn a_claim_that_was_passed_over_and_the_next_one_count_a_job_once() {
    let node = open();
    let jobs = Jobs::new(&node, "jobs");
    let mut claims = [jobs.claim(), jobs.claim()];
    assert!(claims[0].wait_timeout(BRIEF).is_none());
    assert!(claims[1].wait_timeout(Duration::from_secs(1)).is_none());
    jobs.enqueue(&"".into()).wait().unwrap();
    // Both take each step together, so each reads the queue before the other has claimed.
    let job = eventually(|| {
        std::thread::sleep(BRIEF * 2);
        claims.each_mut().map(|it| it.wait_timeout(Duration::ZERO)).into_iter().flatten().next()
    });
    job.unwrap().acknowledge().wait().unwrap();
    assert_eq!(node.metrics().successes("Job"), 1);
}

#[test]
fn a_queue_leaves_one_alone_that_is_named_like_its_keys() {
    let node = open();
    let [outer, inner] = ["jobs", "jobs/ready"].map(|name| Jobs::new(&node, name));
    inner.enqueue(&"".into()).wait().unwrap();
    assert!(outer.claim_within(Duration::ZERO).wait().unwrap().is_none());
    assert_eq!([outer, inner].map(|jobs| jobs.counts().wait().unwrap().ready), [0, 1]);
}

#[test]
fn a_job_outlasts_a_panic_a_refusal_and_a_failed_acknowledgement() {
    let node = open();
    node.set_limits(Prefix::partial("full"), PrefixLimits::default().keys(0)).wait().unwrap();
    let jobs = Jobs::new(&node, "jobs").backoff(BRIEF, BRIEF);
    jobs.enqueue(&"".into()).wait().unwrap();
    let attempts = std::cell::RefCell::new(Vec::new());
    let worker = jobs.runner().run(async |job| {
        attempts.borrow_mut().push(job.attempt());
        let txn = match attempts.borrow().len() {
            1 => panic!("a bug"),
            2 => job.acknowledging().then(add("full", 1)),
            3 => job.acknowledging().when(quorate::version("missing").equals(1)),
            _ => job.acknowledging(),
        };
        txn.commit().await.map(drop)
    });
    run_until(worker, || node.range(Range::all()).wait().unwrap().count == 0);
    assert_eq!(*attempts.borrow(), [1, 2, 2, 3]);
}

#[test]
fn a_worker_repeats_a_failure_and_extends_its_claim_while_the_handler_blocks() {
    let node = open();
    let jobs = Jobs::new(&node, "jobs").backoff(BRIEF, BRIEF).claim_ttl(BRIEF * 40);
    jobs.enqueue(&"".into()).wait().unwrap();
    let worker = jobs.runner().run(async |job| {
        let steps = node.metrics().successes("Job");
        eventually(|| (node.metrics().successes("Job") > steps).then_some(()));
        if job.attempt() == 1 { Err("not yet") } else { Ok(()) }
    });
    run_until(worker, || node.range(Range::all()).wait().unwrap().count == 0);
    let error = jobs.attempts_max(0).runner().run(async |_| Ok::<(), Error>(())).wait();
    assert!(matches!(error, Err(Error::Recipe(RecipeError::ZeroCount { .. }))));
}
