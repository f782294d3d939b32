//! Tests of the recipes of `quorate` under faults.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use quorate::api::AlarmType;
use quorate::auth::{Access, Permission};
use quorate::recipes::{Instance, Mutex, Queue, RecipeError, ServiceRegistry, Session};
use quorate::{Error, MemberId, Range, Watch, put};
use quorate_testkit::check::Checker;
use quorate_testkit::recipes::together;
use quorate_testkit::{Counts, FaultKind, Faults, Options, RunHistory, Sim, ensure, recipes, secs};

use crate::sampling;

#[test]
fn a_lock_has_one_holder_at_a_time_and_loses_no_write() {
    let summary = recipes::locks().seeds(sampling::seeds(0..200)).run();
    assert!(summary.faults > 1_000 || !sampling::is_whole(), "{summary}");
}

#[test]
fn there_is_one_leader_at_a_time_and_observers_see_the_order() {
    recipes::elections().seeds(sampling::seeds(0..200)).run();
}

#[test]
fn every_request_is_decided_by_the_permissions_at_its_position() {
    recipes::permissions().seeds(sampling::seeds(0..100)).run();
}

#[test]
fn histories_restores_and_limits_agree_with_the_model() {
    recipes::undo().seeds(sampling::seeds(0..60)).run();
}

#[test]
fn cached_keys_are_as_fresh_as_they_say() {
    recipes::caches().seeds(sampling::seeds(0..60)).run();
}

#[test]
fn failed_attempts_leave_no_keys_behind() {
    recipes::giving_up().seeds(sampling::seeds(0..200)).run();
}

/// Collects the names of calls that were dropped half-way.
struct HalfWay(Arc<std::sync::Mutex<BTreeSet<String>>>);

impl Checker for HalfWay {
    fn name(&self) -> &'static str {
        "half-way"
    }

    fn check(&self, history: &RunHistory) -> Result<(), String> {
        let calls = history.notes("half-way");
        self.0.lock().expect("no thread panics here").extend(calls.iter().map(str::to_owned));
        Ok(())
    }
}

#[test]
fn every_wait_of_the_recipes_can_be_dropped_half_way() {
    let heard = HalfWay(Arc::default());
    let calls = heard.0.clone();
    recipes::deliveries().check(HalfWay(calls.clone())).seeds(sampling::seeds(0..60)).run();
    recipes::services().check(HalfWay(calls.clone())).seeds(sampling::seeds(0..60)).run();
    recipes::half_way().check(heard).seeds(sampling::seeds(0..150)).run();
    if !sampling::is_whole() {
        return;
    }
    let mut expected = BTreeSet::new();
    for layer in ["locks", "transactions", "work"] {
        let folder = format!("client/src/client/{layer}");
        // Applications reach the requests of the shared queue only through locks and elections.
        for file in files(&folder).into_iter().filter(|file| file != "queue_key") {
            let waits = waits(&module_source(&format!("{folder}/{file}")));
            expected.extend(waits.into_iter().map(|wait| format!("{file}::{wait}")));
        }
    }
    assert_eq!(*calls.lock().expect("all threads ended"), expected);
}

#[test]
fn free_resources_are_granted() {
    recipes::grants().seeds(sampling::seeds(0..60)).run();
}

#[test]
fn items_of_queues_are_taken_once() {
    recipes::queues().seeds(sampling::seeds(0..200)).run();
}

#[test]
fn there_are_never_more_holders_than_permits() {
    recipes::semaphores().seeds(sampling::seeds(0..100)).run();
}

#[test]
fn no_session_is_said_to_outlive_its_lease() {
    recipes::sessions().seeds(sampling::seeds(0..100)).run();
}

#[test]
fn no_long_command_ends_a_session() {
    recipes::long_commands().seeds(sampling::seeds(0..30)).run();
}

#[test]
fn transactions_keep_the_sum_of_accounts() {
    recipes::transactions().seeds(sampling::seeds(0..100)).run();
}

#[test]
fn nothing_changes_under_readers() {
    recipes::read_locks().seeds(sampling::seeds(0..100)).run();
}

/// No lock can prevent this: a write is in flight when the session ends.
#[test]
fn a_lock_without_fencing_is_found_to_be_broken() {
    let found = recipes::locks_without_fencing().faults(Faults::none()).seeds(0..500).try_run();
    let found = found.expect_err("the bug is found");
    assert_eq!(found.failure.violation.checker, "locks", "{found}");
    assert!(found.failure.violation.detail.contains("the earlier token"), "{found}");
}

/// An eviction was delayed until the evicted session held the lock. Its holder learns of that at
/// its next renewal, which is no bug of the lock.
#[test]
fn an_eviction_that_ends_the_session_of_the_next_holder() {
    recipes::locks().seeds(101_098..101_099).run();
}

/// Seed 15 of the simulation of locks: the caller got an error about an unknown lease.
#[test]
fn a_session_ended_by_another_client_is_reported_as_lost() {
    Sim::new("ended")
        .nodes(3)
        .seeds(0..1)
        .faults(Faults::none())
        .actors(1, |me| {
            let db = me.db();
            let session = Session::start(&db, secs(60)).wait()?;
            db.lease_revoke(session.lease()).wait()?;
            let refused = Mutex::new(&session, "lock").lock().wait();
            let is_lost = matches!(refused, Err(Error::Recipe(RecipeError::SessionLost { .. })));
            ensure!(is_lost, "{refused:?}");
            Ok(())
        })
        .run();
}

#[test]
fn lease_expires_unless_renewed() {
    let sim = Sim::new("renewed").nodes(1).seeds(0..3).faults(Faults::none()).run_for(secs(1));
    sim.actors(1, |me| {
        let db = me.db();
        let dying = db.lease(secs(3)).wait()?;
        let kept = db.lease(secs(3)).wait()?;
        assert_eq!((dying.ttl(), kept.ttl()), (secs(3), secs(3)));
        let keeper = kept.keep();
        for (key, lease) in [("dying", dying.id()), ("kept", kept.id())] {
            db.txn().then(put(key, "v").lease(lease)).commit().wait()?;
        }
        let mut watcher = db.watch(Watch::all()).wait()?;
        let gone = watcher.events().next().expect("the watch goes on")?;
        ensure!(gone.is_delete() && gone.kv.key == "dying", "{gone:?}");
        ensure!(watcher.next_timeout(secs(5)).is_none(), "the renewed lease has expired");
        ensure!(!keeper.is_lost(), "the keeper reports a loss");
        let lost = keeper.lost();
        db.lease_revoke(kept.id()).wait()?;
        lost.wait()?;
        ensure!(keeper.is_lost(), "the keeper misses the revocation");
        Ok(())
    })
    .run();
}

#[test]
fn a_queue_is_emptied_at_the_quota_and_a_dropped_take_loses_no_item() {
    let sim = Sim::new("full").nodes(3).seeds(0..3).faults(Faults::none()).run_for(secs(1));
    sim.actors(1, |me| {
        let db = me.db();
        let queue = Queue::new(&db, "jobs");
        queue.add("first").wait()?;
        queue.add("second").wait()?;
        db.raise_alarm(MemberId::new(1), AlarmType::NoSpace).wait()?;
        let taken = queue.try_take().wait()?;
        ensure!(taken.as_deref() == Some(b"first"), "{taken:?}");
        // The call is polled until the item is deleted, but never learns of that.
        let mut taking = queue.take();
        while queue.count().wait()? > 0 {
            ensure!(taking.wait_timeout(secs(0)).is_none(), "the take has ended");
            me.sleep(secs(1));
        }
        drop(taking);
        me.sleep(secs(2));
        db.clear_alarm(MemberId::new(1), AlarmType::NoSpace).wait()?;
        let taken = queue.take_timeout(secs(10)).wait()?;
        ensure!(taken.as_deref() == Some(b"second"), "{taken:?}");
        Ok(())
    })
    .run();
}

#[test]
fn keys_that_are_dropped_without_the_permission_are_removed_when_it_returns() {
    let sim = Sim::new("denied").nodes(3).seeds(0..3).faults(Faults::none()).run_for(secs(1));
    sim.actors(1, |me| {
        let auth = me.db().auth();
        let allow = |access| auth.grant("user", Permission::prefix("own/", access)).wait();
        auth.add_user("user", None).wait()?;
        auth.add_role("user").wait()?;
        auth.grant_role("user", "user").wait()?;
        allow(Access::ReadWrite)?;
        let session = Session::start(&me.db().as_user("user"), secs(60)).wait()?;
        let guard = Mutex::new(&session, "own/lock").lock().wait()?;
        let instance = Instance::new("one", "host:1");
        let registration =
            ServiceRegistry::new("own").register(&session, "any", &instance).wait()?;
        allow(Access::Read)?;
        drop((guard, registration));
        me.sleep(secs(1));
        allow(Access::ReadWrite)?;
        me.sleep(secs(2));
        let left = me.db().list(Range::prefix("own/")).wait()?;
        ensure!(left.is_empty() && !session.is_lost(), "{left:?} of {session:?}");
        Ok(())
    })
    .run();
}

#[test]
fn every_call_completes_in_time_under_steady_conditions() {
    let options = Options::default();
    for seed in sampling::seeds(0..8) {
        let report = recipes::steady::run(&recipes::steady::plan(seed, &options), &options);
        let report = report.unwrap_or_else(|failure| panic!("{}", failure.report()));
        assert!(report.counts.operations > 40, "{:?}", report.counts);
    }
}

/// The program `simulate` runs many more seeds.
#[test]
fn all_features_keep_their_promises_together() {
    let options = Options::default();
    let mut counts = Counts::default();
    for seed in sampling::seeds(0..16) {
        let report = together::run(&together::plan(seed, &options), &options);
        counts.add(&report.unwrap_or_else(|failure| panic!("{}", failure.report())).counts);
    }
    let reached = [counts.refused_for_space, counts.member_changes_done, counts.locks_lost];
    assert!(!reached.contains(&0) || !sampling::is_whole(), "{reached:?}");
}

/// A stalled holder revokes the session of a waiter, which holds the lock with a later token by
/// then.
#[test]
fn a_late_revocation_is_no_broken_lock() {
    let options = Options::default();
    let mut plan = together::plan(3_578, &options);
    // The last eight actors would change the course of this seed.
    plan.actors.iter_mut().for_each(|actors| actors.numbers.truncate(actors.numbers.len() - 8));
    let report = together::run(&plan, &options);
    let report = report.unwrap_or_else(|failure| panic!("{}", failure.report()));
    assert!(report.counts.fault(FaultKind::ActorStalled) > 0);
}

/// The member crashes during a commit whose only caller has given up.
#[test]
fn queued_transactions_end_with_their_member() {
    let options = Options::default();
    let report = together::run(&together::plan(1_493, &options), &options);
    assert!(report.unwrap_or_else(|failure| panic!("{}", failure.report())).counts.crashes > 0);
}

/// Returns the text of a source file below `crates`.
fn source(path: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Returns the text of a module below `crates`, with that of its submodules.
fn module_source(module: &str) -> String {
    let has_folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(module).is_dir();
    let names = if has_folder { files(module) } else { Vec::new() };
    let inner = names.iter().map(|name| module_source(&format!("{module}/{name}")));
    inner.chain([source(&format!("{module}.rs"))]).collect()
}

/// Returns the source files directly in a folder below `crates`, without their extension.
fn files(folder: &str) -> Vec<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(folder);
    let entries = std::fs::read_dir(path).expect("the folder can be listed");
    let names = entries.map(|entry| entry.expect("the folder can be listed").file_name());
    let names = names.map(|name| name.into_string().expect("names are text"));
    names.filter_map(|name| name.strip_suffix(".rs").map(str::to_owned)).collect()
}

/// Returns the public functions of a file, each from its name to its body.
fn signatures(text: &str) -> impl Iterator<Item = &str> {
    text.split("pub fn ").skip(1).filter_map(|rest| rest.split('{').next())
}

fn name(signature: &str) -> String {
    signature.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect()
}

/// Returns the public functions that return a future.
fn waits(text: &str) -> BTreeSet<String> {
    let is_wait = |text: &&str| text.contains("-> Pending<") || text.contains("-> LazyRequest<");
    let waits = signatures(text).filter(is_wait);
    waits.map(name).collect()
}
