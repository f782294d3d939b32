//! Shards and schedules.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use quorate::recipes::{Assignment, MissedTicks, RecipeError, Schedule, Shard, Shards};
use quorate::{Error, Range};

use super::open;
use crate::memory::{eventually, run_until};

const BRIEF: Duration = Duration::from_millis(100);
const HOUR: Duration = Duration::from_hours(1);

/// Waits until the replicas own equally many of all shards, and returns the tokens.
fn spread(replicas: &[Shards], count: usize) -> BTreeSet<i64> {
    eventually(|| {
        let owned: Vec<Vec<Shard>> = replicas.iter().map(Shards::all_owned).collect();
        let is_even = owned.iter().all(|shards| shards.len() == count / replicas.len());
        is_even.then(|| owned.iter().flatten().map(Shard::token).collect())
    })
}

#[test]
fn only_the_share_of_a_replica_moves_when_it_comes_and_goes() {
    let node = open();
    let assignment = Assignment::new(&node, "shards", 600).session_ttl(Duration::from_hours(1));
    let join = |name| assignment.join(name).wait().unwrap();
    let mut replicas = vec![join("a"), join("b")];
    let of_two = spread(&replicas, 600);
    replicas.push(join("c"));
    let of_three = spread(&replicas, 600);
    assert_eq!(of_three.difference(&of_two).count(), 200);
    drop(replicas.remove(0));
    assert_eq!(spread(&replicas, 600).difference(&of_three).count(), 200);
    assert_eq!(replicas[0].shard_of("123456789"), 0xe306_9283 % 600);
    let owner = if replicas[0].owned("key").is_some() { "b" } else { "c" };
    eventually(|| replicas.iter().all(|it| it.owner_of("key") == Some(owner.into())).then_some(()));
}

#[test]
fn a_singleton_moves_when_its_work_has_ended_or_the_time_is_over() {
    let node = open();
    let singleton = Assignment::singleton(&node, "one").session_ttl(Duration::from_hours(1));
    let join = |timeout| singleton.clone().handover_timeout(timeout).join("").wait().unwrap();
    let [first, second, third] = [HOUR, BRIEF, HOUR].map(join);
    let holds = |shard: &Shard| {
        node.txn().when(shard.held().as_condition()).commit().wait().unwrap().succeeded
    };
    let shard = first.next().wait().unwrap().unwrap();
    let mut left = first.leave();
    shard.revoked().wait().unwrap();
    assert!(left.wait_timeout(BRIEF).is_none() && holds(&shard));
    drop(shard);
    left.wait().unwrap();
    assert!(first.next().wait().unwrap().is_none());
    let kept = second.next().wait().unwrap().unwrap();
    second.leave().wait().unwrap();
    assert!(third.next().wait().unwrap().unwrap().token() > kept.token() && !holds(&kept));
}

#[test]
fn a_replica_joins_again_after_its_lease_or_keys_are_gone() {
    let node = open();
    let shards = Assignment::singleton(&node, "one")
        .session_ttl(Duration::from_hours(1))
        .join("")
        .wait()
        .unwrap();
    for prefix in ["one/owners/", "one/replicas/", ""] {
        let revoked = shards.next().wait().unwrap().unwrap().revoked();
        let found = node.get(Range::prefix(prefix)).wait().unwrap().unwrap();
        match prefix {
            "" => drop(node.lease_revoke(found.lease).wait().unwrap()),
            _ => drop(node.delete(found.key).wait().unwrap()),
        }
        revoked.wait().unwrap();
    }
    assert!(shards.next().wait().unwrap().is_some());
    let join = |count| Assignment::new(&node, "one", count).join("").wait();
    assert!(matches!(join(2), Err(Error::Recipe(RecipeError::CountsDiffer { .. }))));
    assert!(matches!(join(0), Err(Error::Recipe(RecipeError::InvalidSetting { .. }))));
}

#[test]
fn missed_ticks_follow_their_rule() {
    let node = open();
    let period = HOUR * 24 * 365 * 25;
    let schedule = |missed| {
        node.put("task/last", "0").wait().unwrap();
        Schedule::every(&node, "task", period).missed(missed)
    };
    for (missed, periods) in [
        (MissedTicks::RunAll, &[1, 2][..]),
        (MissedTicks::RunLatest, &[2]),
        (MissedTicks::SkipAfter(period), &[2]),
        (MissedTicks::SkipAfter(HOUR), &[]),
    ] {
        let schedule = schedule(missed);
        for count in periods {
            let tick = schedule.next().wait().unwrap();
            assert_eq!(tick.time(), SystemTime::UNIX_EPOCH + period * *count);
            tick.complete().wait().unwrap();
            assert!(tick.complete().wait().is_err());
        }
        assert!(schedule.next().wait_timeout(BRIEF).is_none());
    }
}

#[test]
fn a_tick_that_was_dropped_or_has_failed_runs_again() {
    let node = open();
    let schedule = Schedule::every(&node, "task", BRIEF).missed(MissedTicks::RunAll);
    let first = schedule.clone().claim_ttl(BRIEF).next().wait().unwrap().time();
    let times = RefCell::new(Vec::new());
    let task = schedule.claim_ttl(HOUR).runner().run(async |tick| {
        times.borrow_mut().push(tick.time());
        if times.borrow().len() == 1 { Err("not yet") } else { Ok(()) }
    });
    run_until(task, || times.borrow().len() >= 3);
    assert_eq!(times.borrow()[..3], [first, first, first + BRIEF]);
}

#[test]
fn a_replica_that_is_cut_off_is_woken_by_the_revocation() {
    let (network, nodes) = super::open_three();
    let assignment = Assignment::singleton(&nodes[0], "cut").session_ttl(Duration::from_secs(2));
    let shards = eventually(|| assignment.join("a").wait().ok());
    let shard = shards.next().wait().unwrap().unwrap();
    network.isolate(nodes[0].member_id());
    assert!(shard.revoked().wait_timeout(Duration::from_mins(2)).is_some());
}
