//! Tests of background tasks and waits of a member.

use std::task::Poll;
use std::time::Duration;

use quorate::{Range, Watch};

use super::actor::{Actor, ActorError};
use super::script::{ActorBody, Script};
use super::tests::{quiet_plan, run_plan};
use crate::ensure;
use crate::plan::{Fault, Plan, Target, TimedFault};
use quorate_types::Instant;

type TestScript = fn(&Actor) -> Result<(), ActorError>;

fn fault(at_millis: u64, fault: Fault) -> TimedFault {
    TimedFault { at: Instant::ZERO + Duration::from_millis(at_millis), fault }
}

/// Runs the bodies, one on each of the members in turn, with only these faults.
fn play(faults: Vec<TimedFault>, bodies: &[TestScript]) {
    play_for(Duration::from_secs(10), faults, bodies);
}

fn play_for(duration: Duration, faults: Vec<TimedFault>, bodies: &[TestScript]) {
    for seed in crate::sampling::seeds(0..5) {
        let plan = Plan { faults: faults.clone(), duration, ..quiet_plan(seed) };
        let actors =
            bodies.iter().map(|body| -> ActorBody { std::sync::Arc::new(*body) }).collect();
        let script = Script { actors, ..Script::default() };
        let (first, history) = run_plan(&plan, &script);
        let (again, repeated) = run_plan(&plan, &script);
        let first = first.unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
        assert_eq!(Ok(first), again, "seed {seed}");
        assert_eq!(history.notes, repeated.notes, "seed {seed}");
    }
}

#[test]
fn timers_complete_at_their_time() {
    play(
        Vec::new(),
        &[|me| {
            let db = me.db();
            let begun = me.now();
            let late = db.after(Duration::from_secs(3));
            let early = db.after(Duration::from_secs(1));
            early.wait()?;
            let passed = me.now() - begun;
            ensure!((1_000..1_010).contains(&passed.as_millis()), "it came after {passed:?}");
            me.block_on(late)?;
            let passed = me.now() - begun;
            ensure!((3_000..3_010).contains(&passed.as_millis()), "it came after {passed:?}");
            Ok(())
        }],
    );
}

#[test]
fn waiting_ends_with_the_member() {
    let crash = Fault::Crash { target: Target::Member(0), down: Duration::from_secs(1) };
    play(
        vec![fault(2_000, crash)],
        &[|me| {
            if me.now() > Instant::ZERO + Duration::from_secs(5) {
                return Ok(());
            }
            let db = me.db();
            let late = db.after(Duration::from_secs(60));
            let watcher = db.watch(Watch::key("never")).wait()?;
            let lease = db.lease(Duration::from_secs(60)).wait()?;
            let keeper = lease.keep();
            let lost = keeper.lost();
            let begun = me.now();
            let ended = late.wait();
            ensure!(
                matches!(ended, Err(quorate::Error::Stopped(_))),
                "after its member: {ended:?}"
            );
            let passed = me.now() - begun;
            ensure!(passed < Duration::from_secs(5), "reported only after {passed:?}");
            ensure!(keeper.is_lost(), "the lease is no longer renewed");
            lost.wait()?;
            let events: Vec<_> = watcher.collect();
            let stopped = matches!(events[..], [Err(quorate::Error::Stopped(_))]);
            ensure!(stopped, "a watch of a member that stopped gave {events:?}");
            let after = db.after(Duration::from_millis(1)).wait();
            ensure!(
                matches!(after, Err(quorate::Error::Stopped(_))),
                "on an old client: {after:?}"
            );
            me.sleep(Duration::from_secs(5));
            Ok(())
        }],
    );
}

#[test]
fn a_wait_for_a_revision_completes_when_it_is_reached() {
    play(
        Vec::new(),
        &[
            |me| {
                for number in 0..50 {
                    me.sleep(Duration::from_millis(me.random(0..20)));
                    me.db().put("k", number.to_string()).wait()?;
                }
                Ok(())
            },
            |me| {
                let db = me.db().with_timeout(Duration::from_secs(30));
                for revision in 2..52 {
                    let found = db.range(Range::key("k").local().at_least(revision)).wait()?;
                    let seen = found.header.revision;
                    ensure!(seen >= revision, "{seen} instead of {revision}");
                }
                Ok(())
            },
            |me| {
                let watcher = me.db().watch(Watch::key("k").from_revision(2)).wait()?;
                let mut events = 0;
                for response in watcher {
                    events += response?.events.len();
                    if events == 50 {
                        return Ok(());
                    }
                }
                Err(ActorError::broken("the watch ended early"))
            },
        ],
    );
}

#[test]
fn several_futures_can_be_awaited_at_once() {
    play(
        Vec::new(),
        &[|me| {
            let db = me.db();
            let mut waits: Vec<_> =
                (0..20).map(|n| db.after(Duration::from_millis(n * 7))).collect();
            let mut polls = 0;
            me.block_on(std::future::poll_fn(|context| {
                polls += 1;
                waits.retain_mut(|wait| {
                    std::future::Future::poll(std::pin::Pin::new(wait), context).is_pending()
                });
                if waits.is_empty() { Poll::Ready(()) } else { Poll::Pending }
            }));
            ensure!((10..60).contains(&polls), "polled {polls} times");
            Ok(())
        }],
    );
}

#[test]
fn generated_names_are_unique() {
    let crash = Fault::Crash { target: Target::Member(1), down: Duration::ZERO };
    let name: TestScript = |me| {
        for _ in 0..20 {
            me.note("name", me.db().runtime().unique());
            me.sleep(Duration::from_millis(100));
        }
        Ok(())
    };
    let plan = Plan { faults: vec![fault(1_000, crash)], ..quiet_plan(1) };
    let body: ActorBody = std::sync::Arc::new(name);
    let script = Script { actors: vec![body; 6], ..Script::default() };
    let (report, history) = run_plan(&plan, &script);
    report.unwrap_or_else(|failure| panic!("{failure}"));
    let names = history.notes("name");
    assert!(names.count() == 120 && names.all_unique(), "{names:?}");
}

#[test]
fn a_lease_is_renewed_until_its_keeper_is_dropped() {
    play_for(
        Duration::from_secs(200),
        Vec::new(),
        &[|me| {
            let db = me.db();
            let lease = db.lease(Duration::from_secs(2)).wait()?;
            let keeper = lease.keep();
            for _ in 0..60 {
                me.sleep(Duration::from_secs(3));
                ensure!(!keeper.is_lost(), "lost without a fault");
                let left = db.lease_time_to_live(lease.id(), false).wait()?.ttl;
                ensure!((0..=2).contains(&left), "{left} seconds are left");
            }
            drop(keeper);
            lease.revoke().wait()?;
            Ok(())
        }],
    );
}

/// A process that was paused must not consider its lease held, whichever of its threads continues
/// first.
#[test]
fn a_resumed_process_knows_at_once_that_its_lease_may_be_gone() {
    let lasting = Duration::from_secs(4);
    let pause = Fault::Pause { target: Target::Member(0), lasting, frozen: false };
    play(
        vec![fault(3_000, pause)],
        &[|me| {
            let db = me.db();
            let lease = db.lease(Duration::from_secs(2)).wait()?;
            let keeper = lease.keep();
            let mut last = me.now();
            while me.now() < Instant::ZERO + Duration::from_secs(9) {
                me.sleep(Duration::from_millis(5));
                let stood_still = me.now() - last;
                last = me.now();
                if stood_still > Duration::from_secs(3) {
                    ensure!(keeper.is_lost(), "after {stood_still:?} the lease is not lost");
                    me.note("paused", "");
                }
            }
            Ok(())
        }],
    );
}

/// Without a response, a lease is reported as lost at the end of its time to live, not later.
#[test]
fn an_isolated_keeper_reports_a_lost_lease_in_time() {
    let lasting = Duration::from_secs(6);
    let mode = crate::plan::CutMode::Drop;
    let cut = Fault::Isolate { target: Target::Member(0), lasting, mode };
    play(
        vec![fault(4_000, cut)],
        &[|me| {
            let db = me.db();
            let lease = db.lease(Duration::from_secs(3)).wait()?;
            let begun = me.now();
            lease.keep().lost().wait_timeout(Duration::from_millis(1));
            let keeper = lease.keep();
            let lost = keeper.lost();
            lost.wait()?;
            let passed = me.now() - begun;
            me.note("lost", passed.as_millis());
            ensure!(passed < Duration::from_secs(7), "reported only after {passed:?}");
            Ok(())
        }],
    );
}
