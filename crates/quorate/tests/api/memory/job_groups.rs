//! Jobs with groups and unique keys.

use std::time::Duration;

use quorate::api::AlarmType;
use quorate::history::{At, Keys};
use quorate::limits::PrefixLimits;
use quorate::recipes::{EnqueuedJob, Job, JobOptions, JobState, Jobs, RecipeError};
use quorate::{Error, Range, put_next};

use super::open;

const HOUR: Duration = Duration::from_hours(1);

/// Adds jobs whose first letter is their group.
fn enqueue(jobs: &Jobs, names: &'static str, concurrency: u32) -> Vec<String> {
    let enqueue = |name: &'static str| {
        let options = JobOptions::default().group(&name[..1], concurrency);
        jobs.enqueue_with(&name.into(), &options).wait().expect("it has room").id
    };
    names.split(' ').map(enqueue).collect()
}

/// Claims all jobs that may start.
#[track_caller]
fn claim(jobs: &Jobs, expected: &str) -> Vec<Job> {
    let next = || jobs.claim_within(Duration::ZERO).wait().expect("it serves");
    let all = Vec::from_iter(std::iter::from_fn(next));
    let names = Vec::from_iter(all.iter().map(|job| String::from_utf8_lossy(job.payload())));
    assert_eq!(names.join(" "), expected);
    all
}

#[test]
fn groups_take_turns_up_to_their_concurrency_also_at_the_limits() {
    let node = open();
    let jobs = Jobs::new(&node.namespaced("t/"), "jobs").claim_ttl(HOUR);
    enqueue(&jobs, "a1 a2 a3 a4 b1 b2 c1", 3);
    node.set_limits("t/", PrefixLimits::default().keys(0).bytes(0)).wait().unwrap();
    node.raise_alarm(node.member_id(), AlarmType::NoSpace).wait().unwrap();
    for expected in ["a1 b1 c1 a2 b2 a3", "a4"] {
        claim(&jobs, expected).iter().for_each(|job| job.acknowledge().wait().unwrap());
    }
    assert_eq!(node.list(Range::all()).wait().unwrap(), []);
}

#[test]
fn only_an_ordered_group_waits_for_a_retry_and_none_for_a_dead_job() {
    let node = open();
    let jobs = Jobs::new(&node, "jobs").claim_ttl(HOUR).backoff(HOUR, HOUR);
    let ids = enqueue(&jobs, "a1 a2 a3 a4", 1);
    enqueue(&jobs, "b1 b2 b3", 2);
    claim(&jobs, "a1 b1 b2")[..2].iter().for_each(|job| job.fail("why").wait().unwrap());
    claim(&jobs, "b3");
    let status = |index: usize| jobs.status(&ids[index]).wait().unwrap().unwrap();
    assert_eq!(
        (status(0).last_error.as_deref(), status(1).state),
        (Some("why"), JobState::Blocked)
    );
    jobs.cancel(&ids[0]).wait().unwrap();
    assert_eq!((status(1).state, jobs.counts().wait().unwrap().blocked), (JobState::Ready, 2));
    claim(&jobs, "a2")[0].bury("").wait().unwrap();
    jobs.revive(&ids[1]).wait().unwrap();
    for expected in ["a3", "a2", "a4"] {
        claim(&jobs, expected)[0].acknowledge().wait().unwrap();
    }
    let changes = Vec::from_iter(
        node.history(Keys::all()).map(Result::unwrap).map(|it| (it.revision, it.key)),
    );
    assert_eq!(std::collections::BTreeSet::from_iter(&changes).len(), changes.len());
}

#[test]
fn a_group_goes_on_after_an_undo_a_restore_and_a_deletion_by_hand() {
    let node = open();
    let jobs = Jobs::new(&node, "jobs").claim_ttl(HOUR);
    let now = || node.revision_at(At::Now).wait().unwrap();
    let ids = enqueue(&jobs, "a1 a2 a3", 1);
    let full = now();
    node.undo(Keys::all(), full - 2).overwrite_conflicts().commit().wait().unwrap();
    node.delete(format!("jobs/job/{}", ids[1])).wait().unwrap();
    claim(&jobs, "a3");
    node.restore(Keys::all(), full).wait().unwrap();
    assert_eq!(node.diff(Keys::all(), full, now()).count(), 0);
    claim(&jobs, "a1");
}

#[test]
fn a_unique_key_is_free_once_its_job_has_ended() {
    let node = open();
    let jobs = Jobs::new(&node, "jobs").claim_ttl(HOUR);
    let options = JobOptions::default().unique("job/");
    let enqueue = || jobs.enqueue_with(&"a".into(), &options).wait().unwrap();
    for end in [Job::acknowledge, |job: &Job| job.bury("")] {
        let first = enqueue();
        let job = claim(&jobs, "a").remove(0);
        assert!(first.is_new && !enqueue().is_new && enqueue().id == job.id());
        end(&job).wait().unwrap();
    }
    assert!(jobs.cancel(&enqueue().id).wait().unwrap() && enqueue().is_new);
}

#[test]
fn a_transaction_learns_the_ids_of_its_jobs_and_passes_a_unique_key_on() {
    let node = open();
    let jobs = Jobs::new(&node, "jobs").claim_ttl(HOUR);
    let options = JobOptions::default().unique("chain").group("g", 1);
    let txn = node
        .txn()
        .then(put_next("log/", ""))
        .then_enqueue_with(&jobs, &"a".into(), &options)
        .unwrap();
    let id = EnqueuedJob::of(&txn.commit().wait().unwrap(), 1).unwrap().id;
    let job = claim(&jobs, "a").remove(0);
    let next = node.transact(async |tx| {
        let known = tx.enqueue_with(&jobs, &"x".into(), &options).await?;
        tx.acknowledge(&job);
        tx.write(put_next("log/", ""));
        let new = tx.enqueue_with(&jobs, &"b".into(), &options).await?;
        Ok::<_, Error>([known, new, tx.enqueue_with(&jobs, &"y".into(), &options).await?])
    });
    let next = next.wait().unwrap();
    let job = claim(&jobs, "b").remove(0);
    assert_eq!(next.value.map(|it| it.id(next.revision)), [&id, job.id(), job.id()]);
    assert_eq!(jobs.enqueue_with(&"z".into(), &options).wait().unwrap().id, job.id());
}

#[test]
fn options_beyond_their_limits_are_named() {
    let node = open();
    let none = JobOptions::default;
    for options in
        [none().group("g", 0), none().group("g", 1_001), none().unique("u".repeat(1_025))]
    {
        let refused = Jobs::new(&node, "jobs").enqueue_with(&"".into(), &options).wait();
        assert!(matches!(refused, Err(Error::Recipe(RecipeError::InvalidSetting { .. }))));
    }
}

#[test]
fn an_undone_enqueue_or_cancel_keeps_the_rest_of_its_group_in_order() {
    let node = open();
    let jobs = Jobs::new(&node, "jobs").claim_ttl(HOUR);
    let now = || node.revision_at(At::Now).wait().unwrap();
    let undo = |revision: i64| node.undo(Keys::all(), revision).commit().wait().unwrap();
    let ids = enqueue(&jobs, "a1 a2 a3 a4", 1);
    undo(now() - 2);
    jobs.cancel(&ids[0]).wait().unwrap();
    let running = claim(&jobs, "a3");
    undo(now() - 1);
    claim(&jobs, "");
    running[0].acknowledge().wait().unwrap();
    for expected in ["a1", "a4"] {
        claim(&jobs, expected)[0].acknowledge().wait().unwrap();
    }
    assert_eq!(node.list(Range::all()).wait().unwrap(), []);
}

#[test]
fn a_group_goes_on_after_the_enqueue_of_its_running_job_is_undone() {
    let node = open();
    let jobs = Jobs::new(&node, "jobs").claim_ttl(HOUR);
    let options = JobOptions::default().group("a", 1).delay(Duration::from_millis(1));
    let enqueued = node
        .txn()
        .then_enqueue_with(&jobs, &"a1".into(), &options)
        .unwrap()
        .commit()
        .wait()
        .unwrap();
    let _running = jobs.claim().wait().unwrap();
    enqueue(&jobs, "a2", 1);
    node.undo(Keys::all(), enqueued.header.revision).commit().wait().unwrap();
    claim(&jobs, "a2");
}
