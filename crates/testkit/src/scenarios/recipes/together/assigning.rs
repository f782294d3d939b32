//! Shards and ticks, which belong to one replica at a time.

use quorate::recipes::{Assignment, MissedTicks, Schedule, Shards};
use quorate::{Client, Error, put};
use quorate_kv_api::bookkeeping::unmarked;
use quorate_kv_api::extended::parse_number;

use super::tenant::{self, HOME};
use super::{Feature, Outcome, repeat, within};
use crate::actors::actor::{Actor, ActorError};
use crate::actors::record::RunHistory;
use crate::ensure;
use crate::oracle::facts::Facts;
use crate::sim::{millis, secs};

pub(super) const FEATURE: Feature = Feature {
    actors: &[
        |me| repeat(me.through(tenant::user), 500, take_part),
        |me| repeat(me.through(tenant::owner), 500, take_part),
    ],
    trial,
    audit,
    ..Feature::NONE
};

fn join(db: &Client, name: &str) -> Result<Shards, Error> {
    let assignment = Assignment::new(db, "s/shards", 3).session_ttl(secs(3));
    assignment.handover_timeout(millis(300)).join(name).wait()
}

fn schedule(db: &Client) -> Schedule {
    Schedule::every(db, "s/ticks", millis(INTERVAL_MS)).claim_ttl(millis(800))
}

fn take_part(me: &Actor) -> Outcome {
    let db = me.db();
    let shards = join(&db, &me.number().to_string())?;
    for _ in 0..me.random(1..5) {
        // The shard may move while it is kept.
        let shard = shards.all_owned().pop();
        let tick = schedule(&db).missed(MissedTicks::RunAll).next().wait_timeout(millis(700));
        if let Some(tick) = tick.transpose()?.filter(|_| me.random(0..6) > 0) {
            _ = tick.completing().commit().wait()?;
        }
        if let Some(shard) = shard {
            let write = put(format!("s/fenced/{}", shard.number()), shard.token().to_string());
            _ = db.txn().when(shard.held().as_condition()).then(write).commit().wait()?;
        }
    }
    if me.random(0..2) == 0 { Ok(shards.leave().wait()?) } else { Ok(()) }
}

fn trial(me: &Actor) -> Outcome {
    let db = tenant::user(me.db());
    if me.random(0..2) == 0 {
        let tick = schedule(&db).missed(MissedTicks::RunAll).next().wait_timeout(secs(10));
        let tick = tick.ok_or_else(|| ActorError::broken("no tick can be claimed"))??;
        return Ok(tick.completing().commit().wait().map(drop)?);
    }
    let both = [join(&db, "older")?, join(&db, "newer")?];
    let counts = || both.each_ref().map(|shards| shards.all_owned().len());
    within(me, secs(15), "the shards are spread", || Ok(counts() == [2, 1]))?;
    both[0].leave().wait()?;
    within(me, secs(2), "the shards move before the lease ends", || Ok(counts() == [0, 3]))?;
    let owner = both[1].owner_of("any");
    ensure!(owner.as_deref() == Some("newer"), "the only replica takes {owner:?} for the owner");
    Ok(both[1].leave().wait()?)
}

fn audit(_: &RunHistory, facts: &Facts<'_>) -> Outcome {
    let numbers = |key: String| -> Vec<i64> {
        let puts = facts.changes_of(&key).filter(|it| !facts.is_of_restore(it));
        puts.filter_map(|it| parse_number(unmarked(&it.now.as_ref()?.value))).collect()
    };
    for change in facts.changes_of(&format!("{HOME}s/shards/owners/")) {
        ensure!(change.now.is_none() || change.is_create(), "a shard is taken twice: {change:?}");
    }
    for number in 0..3 {
        let tokens = numbers(format!("{HOME}s/fenced/{number}"));
        ensure!(tokens.is_sorted(), "a former owner has written to shard {number}: {tokens:?}");
    }
    let ticks = numbers(format!("{HOME}s/ticks/last"));
    let follows = |one: &i64, next: &i64| one / INTERVAL_MS as i64 + 1 == next / INTERVAL_MS as i64;
    ensure!(ticks.is_sorted_by(follows), "a tick is missing or repeated: {ticks:?}");
    Ok(())
}

const INTERVAL_MS: u64 = 600;
