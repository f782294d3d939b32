//! Tests of the testkit's API for users: simulations of their own code, live runs, and manual
//! control.

use quorate::history::Keys;
use quorate_kv_api::CommandResponse;
use quorate_testkit::calls::{Query, Request, Response};
use std::time::Duration;

use quorate::api::{PutRequest, RangeRequest};
use quorate::monitoring::Role;
use quorate::{Range, mod_revision, put};
use quorate_testkit::plan::{Fault, Target, TimedFault};
use quorate_testkit::rng::Stream;
use quorate_testkit::{
    Actor, ActorError, Faults, Instant, Live, Nemesis, Options, Plan, Shape, Sim, check, ensure,
    manual, millis, secs,
};

/// Returns a simulation of workers that take jobs and mark them as done; with `bug` they do not
/// check whether another worker has taken the job.
fn jobs(bug: bool) -> Sim {
    Sim::new("jobs")
        .run_for(secs(5))
        .seeds(0..20)
        .setup(|db| {
            for job in 0..20 {
                db.put(format!("job/{job:03}"), "new").wait()?;
            }
            Ok(())
        })
        .actors(4, move |me| work(me, bug))
        .check(check::all())
        .check_end(|history, db| {
            let done = history.notes("done");
            ensure!(done.all_unique(), "jobs were done twice: {:?}", done.duplicates());
            let jobs = db.range(Range::prefix("job/")).wait()?.kvs;
            ensure!(jobs.len() == 20, "{} jobs are left", jobs.len());
            ensure!(jobs.iter().all(|job| job.value == "done"), "a job was lost");
            Ok(())
        })
}

fn work(me: &Actor, bug: bool) -> Result<(), ActorError> {
    let db = me.db();
    loop {
        let jobs = db.range(Range::prefix("job/")).wait()?.kvs;
        let Some(job) = jobs.into_iter().find(|job| job.value == "new") else { return Ok(()) };
        me.sleep(millis(me.random(0..100)));
        let is_unchanged = mod_revision(job.key.clone()).equals(job.mod_revision);
        let done = db.txn().when_all((!bug).then_some(is_unchanged));
        if done.then(put(job.key.clone(), "done")).commit().wait()?.succeeded {
            me.note("done", String::from_utf8_lossy(&job.key));
        }
    }
}

#[test]
fn correct_code_passes_every_seed_the_same_way() {
    let first = jobs(false).run();
    assert_eq!(first.seeds, 20);
    assert!(first.faults > 0 && first.time > Duration::from_secs(100), "{first}");
    assert_eq!(jobs(false).threads(1).run(), first);
}

#[test]
fn a_bug_is_found_shrunk_and_exported() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let found = jobs(true).export(folder.path()).try_run().expect_err("the bug is found");
    assert_eq!(found.failure.violation.checker, "user-check", "{found}");
    assert!(found.failure.violation.detail.contains("jobs were done twice"), "{found}");
    // This bug needs no fault, only two workers and one job.
    assert!(found.plan.faults.is_empty() && found.shrink_runs > 0, "{found}");
    assert_eq!(found.plan.actors.as_ref().map(|actors| actors.numbers.len()), Some(2), "{found}");
    assert_eq!(found.failure.violation.detail.matches("job/").count(), 1, "{found}");
    // What went wrong, where it was found, and how to reproduce it.
    let text = found.to_string();
    let lines: Vec<&str> = text.lines().collect();
    assert!(lines[0].starts_with("jobs: end check: jobs were done twice: [\"job/"), "{text}");
    assert!(lines[1].starts_with("Found by `user-check` at ") && lines[1].contains("user_api.rs:"));
    assert!(lines[2].starts_with("Run again with QUORATE_SEED=") && lines.len() < 45, "{text}");
    let written = found.folder.as_deref().expect("it was exported");
    let read = |file: &str| std::fs::read_to_string(written.join(file)).expect(file);
    assert_eq!(Plan::from_json(&read("plan.json")).as_ref(), Ok(&found.plan));
    assert_eq!(Plan::from_json(&read("plan-full.json")).as_ref(), Ok(&found.full_plan));
    assert!(read("timeline.html").contains("<html") && read("timeline.txt").contains("user-check"));
    assert!(read("history.jsonl").lines().count() > 20 && read("history.edn").contains(":invoke"));
    assert!(read("history.log").contains("jepsen.util"));
}

#[test]
fn shrinking_does_not_break_a_check_by_removing_actors() {
    let found = Sim::new("names")
        .run_for(secs(2))
        .seeds(0..1)
        .actors(3, |me| {
            // The bug: two of them use one name.
            me.db().put(format!("name/{}", me.number() / 2), "taken").wait()?;
            Ok(())
        })
        .check_end(|_, db| {
            let names = db.range(Range::prefix("name/")).wait()?.kvs.len();
            ensure!(names == 3, "{names} names were taken");
            Ok(())
        })
        .try_run()
        .expect_err("the bug is found");
    assert_eq!(found.failure.violation.detail, "end check: 2 names were taken");
    assert_eq!(found.plan.actors, None, "{found}");
}

#[test]
fn a_failed_export_does_not_hide_the_violation() {
    let found = jobs(true).export("/dev/null/nowhere").try_run().expect_err("the bug is found");
    assert!(found.export_error.as_ref().is_some_and(|error| error.contains("nowhere")));
    assert!(found.to_string().contains("jobs were done twice"), "{found}");
}

/// The leader loses power repeatedly.
struct KillLeaders;

impl Nemesis for KillLeaders {
    fn faults(&self, shape: &Shape, stream: &mut Stream) -> Vec<TimedFault> {
        let mut at = Instant::ZERO;
        let mut faults = Vec::new();
        while at < Instant::ZERO + shape.duration {
            let down = stream.duration(millis(100), millis(500));
            faults.push(TimedFault { at, fault: Fault::Crash { target: Target::Leader, down } });
            at += stream.duration(secs(1), secs(3));
        }
        faults
    }
}

#[test]
fn custom_faults_are_added_to_the_others() {
    let summary = jobs(false)
        .nodes(3)
        .faults(Faults::none())
        .nemesis(KillLeaders)
        .seeds(0..3)
        .actors(1, |me| {
            while !me.faults_over() {
                me.sleep(millis(100));
            }
            Ok(())
        })
        .run();
    assert!(summary.faults >= 3, "{summary}");
}

#[test]
fn the_same_test_runs_on_live_members() {
    let live = || jobs(false).run_for(secs(2)).nodes(3).seeds(0..2).real(Live::in_memory());
    let summary = live().nemesis(KillLeaders).run();
    assert!(summary.faults > 0 && summary.seeds == 2, "{summary}");
    let found = jobs(true).run_for(secs(1)).nodes(3).real(Live::in_memory()).try_run();
    let found = found.expect_err("the bug is found");
    assert!(found.failure.violation.detail.contains("jobs were done twice"), "{found}");
}

fn quiet_plan() -> (Plan, Options) {
    let members = Some(3);
    let faults = Faults::none();
    let options = Options { members, faults, ..Options::default() };
    let plan = Plan { operations: Vec::new(), ..Plan::from_seed(1, &options) };
    (plan, options)
}

#[test]
fn a_deposed_leader_serves_no_reads() {
    let (plan, options) = quiet_plan();
    let read = || Request::Read(Query::Range(RangeRequest::key("k").into()));
    manual(&plan, &options, |sim| {
        sim.run_for(secs(5))?;
        let old = sim.leader().expect("a leader is elected within seconds");
        let put = |value| Request::Write(PutRequest::new("k", value).into());
        let first = sim.call(old, put("a"), secs(2))?;
        sim.run_for(secs(1))?;
        assert!(matches!(sim.outcome(first), Some(Ok(Response::Command(CommandResponse::Put(_))))));
        sim.isolate(old);
        sim.run_for(secs(6))?;
        let new = sim.leader().expect("the others elect one");
        assert_ne!(new, old);
        assert!(sim.probe(old).is_some_and(|probe| probe.role != Role::Leader));
        let second = sim.call(new, put("b"), secs(2))?;
        let stale = sim.call(old, read(), secs(2))?;
        sim.run_for(secs(3))?;
        assert!(matches!(sim.outcome(second), Some(Ok(_))));
        assert!(matches!(sim.outcome(stale), Some(Err(_))));
        sim.mend();
        sim.crash(new, millis(10))?;
        sim.run_for(secs(6))?;
        let fresh = sim.call(old, read(), secs(2))?;
        sim.run_for(secs(1))?;
        match sim.outcome(fresh) {
            Some(Ok(Response::Range(range))) => assert_eq!(&range.kvs[0].value[..], b"b"),
            other => panic!("{other:?}"),
        }
        Ok(())
    })
    .expect("no promise is broken");
}

#[test]
fn a_checker_that_has_checked_nothing_fails() {
    let sim = || jobs(false).faults(Faults::none()).seeds(0..2);
    sim().check(check::linearizable()).run();
    let found = sim().check(check::locks()).try_run().expect_err("no actor takes a lock");
    assert!(found.to_string().contains("No seed has anything for `locks`"), "{found}");
}

#[test]
fn counters_and_numbered_keys_are_checked_without_false_alarms() {
    let sim = Sim::new("counters").run_for(secs(5)).seeds(0..3).actors(4, |me| {
        let db = me.db();
        for _ in 0..20 {
            let before = db.range(Range::prefix("n")).wait()?.header.revision;
            for sum in [(); 8].map(|()| db.add("n", 1)) {
                sum.wait()?;
            }
            let key = db.put_next("n/", "first").wait()?;
            db.get(key.clone()).wait()?;
            db.put(key, "second").wait()?;
            db.restore(Keys::prefix("n"), before).wait()?;
        }
        Ok(())
    });
    sim.faults(Faults::none()).check(check::linearizable()).run();
}
