//! Tests that simulations find the bugs of applications that use locks, and raise no false alarms.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quorate::recipes::{Election, Mutex, RwLock, Semaphore, Session};
use quorate::{Client, create_revision, put};
use quorate_testkit::plan::{Fault, Target, TimedFault};
use quorate_testkit::rng::Stream;
use quorate_testkit::{
    Actor, ActorError, FaultClass, FaultKind, Faults, Instant, Level, Nemesis, Plan, RunHistory,
    Shape, Sim, ensure, millis, secs,
};

/// Three actors increment a counter under a mutex.
#[derive(Clone, Copy)]
struct Counter {
    ttl_seconds: i64,
    /// Time between the read and the write.
    work: Duration,
    /// Whether the write has the condition `held()`.
    is_fenced: bool,
    /// Whether the actors go on until the faults are over.
    repeats: bool,
}

const UNFENCED: Counter =
    Counter { ttl_seconds: 10, work: millis(500), is_fenced: false, repeats: true };

impl Counter {
    fn sim(self) -> Sim {
        Sim::new("counter").actors(3, move |me| self.count(me)).check_end(no_step_twice)
    }

    fn count(self, me: &Actor) -> Result<(), ActorError> {
        let db = me.db();
        let session =
            Session::start(&db, Duration::from_secs(self.ttl_seconds.unsigned_abs())).wait()?;
        loop {
            let guard = Mutex::new(&session, "lock").lock().wait()?;
            let next = read(&db)? + 1;
            me.sleep(self.work);
            let write = db.txn().when_all(self.is_fenced.then(|| guard.held().as_condition()));
            if write.then(put("count", next.to_string())).commit().wait()?.succeeded {
                me.note("counted", next);
            }
            guard.unlock().wait()?;
            if !self.repeats || me.faults_over() {
                return Ok(());
            }
            me.sleep(millis(200));
        }
    }
}

fn read(db: &Client) -> Result<u64, ActorError> {
    let found = db.get("count").wait()?;
    Ok(found.map_or(0, |kv| String::from_utf8_lossy(&kv.value).parse().expect("a number")))
}

fn no_step_twice(history: &RunHistory, _: &Client) -> Result<(), ActorError> {
    let counted = history.notes("counted");
    ensure!(counted.all_unique(), "an update was lost");
    Ok(())
}

/// Checks that at least `wanted` of the first `seeds` seeds lose an update.
fn check_found(sim: impl Fn() -> Sim, wanted: usize, seeds: u64) {
    // An error would be shrunk, which takes long, so findings are only counted.
    let found = Arc::new(AtomicUsize::new(0));
    let count = || found.load(Ordering::Relaxed);
    for seed in (0..seeds).take_while(|_| count() < wanted) {
        let found = found.clone();
        let note = move |history: &RunHistory, db: &Client| {
            let is_lost = no_step_twice(history, db).is_err();
            found.fetch_add(usize::from(is_lost), Ordering::Relaxed);
            Ok(())
        };
        sim().check_end(note).seeds(seed..seed + 1).threads(1).run();
    }
    assert!(count() >= wanted, "found in {} of {seeds} seeds", count());
}

fn only_stalls() -> Faults {
    Faults::none().with(FaultClass::ActorStalls, Level::High)
}

#[test]
fn a_write_without_held_is_found_in_ten_of_a_hundred_seeds() {
    check_found(|| UNFENCED.sim(), 10, 100);
    check_found(|| Counter { repeats: false, ..UNFENCED }.sim(), 10, 100);
}

#[test]
fn it_is_found_without_a_sleep_and_with_leases_that_outlast_the_faults() {
    check_found(|| Counter { work: Duration::ZERO, ..UNFENCED }.sim(), 3, 30);
    check_found(|| Counter { ttl_seconds: 60, ..UNFENCED }.sim().run_for(secs(5)), 3, 30);
}

/// Increments the counter if the session is not lost right before the write, which is not enough.
fn check_and_count(me: &Actor, session: &Session) -> Result<(), ActorError> {
    let next = read(session.client())? + 1;
    me.sleep(millis(300));
    if !session.is_lost() {
        session.client().put("count", next.to_string()).wait()?;
        me.note("counted", next);
    }
    Ok(())
}

#[test]
fn holders_of_every_kind_are_stalled_after_their_last_check() {
    type Hold = fn(&Actor, &Session) -> Result<(), ActorError>;
    let holds: [Hold; 4] = [
        |me, session| {
            let _leader = Election::new("lead").campaign(session, "me").wait()?;
            check_and_count(me, session)
        },
        |me, session| {
            let _guard = RwLock::new(session, "rw").write().wait()?;
            check_and_count(me, session)
        },
        |me, session| {
            let _permit = Semaphore::new(session, "permits", 1).acquire().wait()?;
            check_and_count(me, session)
        },
        |me, session| {
            let take = || session.client().txn().when(create_revision("own").equals(0));
            let key = || put("own", "").lease(session.lease());
            while !take().then(key()).commit().wait()?.succeeded {
                me.sleep(millis(100));
            }
            check_and_count(me, session)
        },
    ];
    for hold in holds {
        let body = move |me: &Actor| {
            while !me.faults_over() {
                hold(me, &Session::start(&me.db(), secs(3)).wait()?)?;
            }
            Ok(())
        };
        let sim = || Sim::new("holders").nodes(1).run_for(secs(10)).faults(only_stalls());
        check_found(|| sim().actors(3, body), 2, 30);
    }
}

#[test]
fn a_write_with_held_passes_and_the_summary_counts_lost_locks() {
    let summary = Counter { is_fenced: true, ..UNFENCED }.sim().seeds(0..40).run();
    let lost = summary.counts.locks_lost;
    assert!(lost >= 10 && summary.counts.fault(FaultKind::ActorStalled) >= 10, "{summary:?}");
    let text = summary.to_string();
    assert!(text.contains(&format!("lost its lock {lost} times")), "{text}");
    assert!(!text.contains("warning"), "{text}");
}

#[test]
fn the_summary_warns_if_no_holder_lost_its_lock() {
    let once = Counter { repeats: false, ..UNFENCED };
    let summary = once.sim().faults(Faults::none()).run_for(secs(5)).seeds(0..2).run();
    assert!(summary.to_string().contains("warning: no holder lost its lock (0 of 6)"), "{summary}");
    let without_locks = Sim::new("none").run_for(secs(1)).seeds(0..1).run();
    assert!(!without_locks.to_string().contains("lock"), "{without_locks}");
}

#[test]
fn a_stall_is_shrunk_saved_and_shown() {
    let counter = Counter { ttl_seconds: 2, repeats: false, ..UNFENCED };
    let sim = counter.sim().nodes(1).run_for(secs(2)).faults(only_stalls()).threads(1);
    let found = sim.try_run().expect_err("the bug is found");
    let [TimedFault { fault: Fault::Pause { lasting, .. }, .. }] = found.plan.faults[..] else {
        panic!("one stall is enough: {found}");
    };
    assert_eq!(lasting, Fault::BEYOND_LEASES);
    assert_eq!(Plan::from_json(&found.plan.to_json()).as_ref(), Ok(&found.plan));
    let text = found.to_string();
    assert!(text.contains("of member 1 stalls ") && text.contains(", and loses lock/"), "{text}");
}

#[test]
fn the_end_check_may_write() {
    let sim = || Sim::new("writes").run_for(secs(1)).faults(Faults::none());
    let one_put = |_: &RunHistory, db: &Client| Ok(db.put("k", "v").wait().map(drop)?);
    sim().seeds(0..20).check_end(one_put).run();
    // For longer than the members have to agree, and with work that it leaves behind.
    let much = |_: &RunHistory, db: &Client| {
        let session = Session::start(db, secs(5)).wait()?;
        let _guard = Mutex::new(&session, "lock").lock().wait()?;
        for _ in 0..400 {
            drop(db.put("k", "v"));
            db.sleep(millis(100));
        }
        db.compact(db.put("k", "v").wait()?.header.revision).wait()?;
        drop(db.put("k", "not awaited"));
        Ok(())
    };
    sim().seeds(0..3).check_end(much).run();
}

/// The first member is down for longer than a session of two seconds lives.
struct LongCrash;

impl Nemesis for LongCrash {
    fn faults(&self, _: &Shape, _: &mut Stream) -> Vec<TimedFault> {
        let fault = Fault::Crash { target: Target::Member(0), down: secs(6) };
        vec![TimedFault { at: Instant::ZERO + secs(4), fault }]
    }
}

type SessionUse = fn(&Client, &Session) -> Result<(), quorate::Error>;

/// Calls that report the end of a session, each with another error.
const USES: [SessionUse; 2] = [
    |_, session| Mutex::new(session, "lock").lock().wait().map(drop),
    |db, session| db.put_with(put("k", "v").lease(session.lease())).wait().map(drop),
];

#[test]
fn an_actor_that_lost_its_session_in_a_crash_is_restarted() {
    for use_session in USES {
        let sim = Sim::new("lost").nodes(3).run_for(secs(15)).faults(Faults::none()).seeds(0..2);
        let body = move |me: &Actor| {
            let session = Session::start(&me.db(), secs(2)).wait()?;
            me.note("begun", "");
            while me.now() < Instant::ZERO + secs(12) {
                me.sleep(secs(1));
            }
            Ok(use_session(&me.db(), &session)?)
        };
        let twice = |history: &RunHistory, _: &Client| {
            ensure!(history.notes("begun").count() == 2, "it was not restarted once");
            Ok(())
        };
        sim.nemesis(LongCrash).actors(1, body).check_end(twice).run();
    }
}

#[test]
fn a_lost_lease_that_no_fault_explains_fails_the_test() {
    type Body = fn(&Actor) -> Result<i64, ActorError>;
    let leases: [Body; 3] = [
        |_| Ok(7),
        |me| {
            let lease = me.db().lease(secs(60)).wait()?.id();
            me.db().lease_revoke(lease).wait()?;
            Ok(lease)
        },
        |me| {
            let never_renewed = me.db().lease(secs(1)).wait()?.id();
            me.sleep(secs(5));
            Ok(never_renewed)
        },
    ];
    for lease in leases {
        let sim = Sim::new("bug").nodes(1).run_for(millis(1)).faults(Faults::none()).seeds(0..1);
        let body = move |me: &Actor| {
            me.db().put_with(put("k", "v").lease(lease(me)?)).wait()?;
            Ok(())
        };
        let found = sim.actors(1, body).try_run().expect_err("the bug is found");
        let violation = &found.failure.violation;
        assert!(violation.checker == "actor" && violation.detail.contains("lease"), "{found}");
    }
}
