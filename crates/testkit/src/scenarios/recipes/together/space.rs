//! The quota, which half of the seeds have: a tenant that fills it, and an operator.

use quorate::api::AlarmType;
use quorate::error::KvError;
use quorate::history::At;
use quorate::limits::PrefixLimits;
use quorate::{Client, Error, MemberId};

use super::delivering::{FEEDS, OF_TENANT};
use super::tenant::{self, HOME};
use super::{Feature, Outcome, repeat};
use crate::actors::actor::{Actor, ActorError};
use crate::ensure;
use crate::recipes::{deliveries, queues};
use crate::sim::{millis, secs};

pub(super) const FEATURE: Feature = Feature {
    actors: &[
        |me| if me.space().quota > 0 { repeat(me, 1_500, flood) } else { Ok(()) },
        |me| if me.space().quota > 0 { repeat(me, 1_500, operate) } else { Ok(()) },
    ],
    trial,
    ..Feature::NONE
};

/// Returns the size of the history that the leader keeps. With half of the quotas it keeps all.
pub(super) fn history_size(quota: u64) -> Option<u64> {
    (quota % 2 == 1).then_some(quota / 8)
}

/// Rewrites one key of the tenant, with up to the size of the quota.
fn flood(me: &Actor) -> Outcome {
    let db = tenant::user(me.db());
    for _ in 0..me.random(0..PARTS) {
        db.put(BULK, part(me)).wait()?;
        me.sleep(millis(me.random(0..40)));
    }
    Ok(())
}

/// Frees space after an alarm.
fn operate(me: &Actor) -> Outcome {
    let db = me.db();
    if !db.alarms().wait()?.alarms.is_empty() {
        free_space(&db)?;
        clear_alarms(&db)?;
    }
    Ok(())
}

fn free_space(db: &Client) -> Outcome {
    for prefix in ["a", "b/", "n/a", "n/b", "n/n/", BALLAST] {
        db.delete_prefix(prefix).wait()?;
    }
    deliveries::compact_up_to_holds(db)
}

fn clear_alarms(db: &Client) -> Outcome {
    for alarm in db.alarms().wait()?.alarms {
        db.clear_alarm(MemberId::new(alarm.member_id), AlarmType::NoSpace).wait()?;
    }
    Ok(())
}

/// Deletes what the actors have written in bulk, and waits until the store is mostly empty. Under
/// the alarm, stopped deliveries must not prevent that.
pub(super) fn recover(me: &Actor) -> Outcome {
    let db = me.db();
    let deadline = me.now() + secs(20);
    while me.space().quota > 0 && me.space().size > me.space().quota / 8 * 3 {
        ensure!(me.now() < deadline, "the space is not freed: {:?}", me.space());
        db.raise_alarm(MemberId::new(1), AlarmType::NoSpace).wait()?;
        free_space(&db)?;
        me.sleep(millis(250));
    }
    clear_alarms(&db)
}

fn trial(me: &Actor) -> Outcome {
    if me.space().quota == 0 {
        return Ok(());
    }
    match me.random(0..3) {
        0 => rewrite_one_key(me)?,
        1 => restore_too_much(me)?,
        _ => work_at_the_quota(me)?,
    }
    recover(me)?;
    FEEDS.iter().try_for_each(|feed| feed.catch_up(me))
}

/// Rewrites one key with more than the quota while the deliveries are stopped, and checks that the
/// store does not run out of space. If the leader keeps all history, the writer is a tenant within
/// its limits, which may be refused itself.
fn rewrite_one_key(me: &Actor) -> Outcome {
    let db = me.db();
    let quota = me.space().quota;
    free_space(&db)?;
    db.set_limits(HOME, PrefixLimits::default().bytes(quota / 4)).wait()?;
    let writer = if history_size(quota).is_some() { db.clone() } else { tenant::user(db.clone()) };
    for _ in 0..PARTS * 5 / 4 {
        me.sleep(millis(150));
        match writer.put(BULK, part(me)).wait() {
            Err(Error::Refused(KvError::LimitExceeded { .. })) => break,
            put => ensure!(!is_out_of_space(put)?, "one key stops all writes: {:?}", me.space()),
        }
    }
    db.put("other", part(me)).wait()?;
    tenant::relent(&db)
}

/// Checks that restores which bring back deleted keys end at the quota.
fn restore_too_much(me: &Actor) -> Outcome {
    let db = me.db();
    let puts = (0..PARTS / 8).map(|number| quorate::put(format!("{BALLAST}{number}"), part(me)));
    let mut written = puts.fold(db.txn(), |txn, put| txn.then(put)).commit().wait().map(drop);
    for _ in 0..PARTS {
        match written {
            Err(Error::Refused(KvError::NoSpace | KvError::Compacted { .. })) => break,
            other => other?,
        }
        let full = db.delete_prefix(BALLAST).wait()?.header.revision - 1;
        written = db.restore(BALLAST, full).wait().map(drop);
        let space = me.space();
        ensure!(written.is_err() || space.size <= space.quota, "a restore leaves {space:?}");
    }
    Ok(())
}

/// Fills the quota with keys, and checks that what frees space still works.
fn work_at_the_quota(me: &Actor) -> Outcome {
    let db = me.db();
    queues::add_one(me.through(tenant::user))?;
    me.through(|db| db);
    let mut before_last = 0;
    for number in 0.. {
        let put = db.put(format!("{BALLAST}{number}"), part(me)).wait();
        if is_out_of_space(put.clone())? {
            break;
        }
        before_last = put?.header.revision - 1;
    }
    // The member raises the alarm in the background.
    me.sleep(millis(20));
    let works = |what: &str, result: Outcome| match result {
        Err(ActorError::Request(Error::Refused(KvError::NoSpace))) => {
            Err(ActorError::broken(format!("{what} is refused at the quota")))
        }
        Err(ActorError::Request(Error::Refused(KvError::Compacted { .. }))) => Ok(()),
        other => other,
    };
    let restored = db.restore(BALLAST, before_last).wait();
    works("a restore that only deletes", restored.map(drop).map_err(Into::into))?;
    works("taking from a queue", queues::take_all(me, &tenant::user(db.clone())))?;
    works("a consumer", OF_TENANT.catch_up(me))?;
    let now = db.revision_at(At::Now).wait()?;
    works("a seek", OF_TENANT.of(&db).seek(now - 1).wait().map_err(Into::into))?;
    let compacted = db.compact(now).wait();
    let is_held = matches!(compacted, Err(Error::Refused(KvError::HistoryHeld { .. })));
    ensure!(!is_held, "a stopped delivery keeps the store full: {compacted:?}");
    works("a compaction", compacted.map(drop).map_err(Into::into))
}

fn is_out_of_space<T>(result: Result<T, Error>) -> Result<bool, Error> {
    match result {
        Err(Error::Refused(KvError::NoSpace)) => Ok(true),
        other => other.map(|_| false),
    }
}

/// Returns a value of which the quota holds [`PARTS`].
fn part(me: &Actor) -> String {
    "v".repeat((me.space().quota / PARTS) as usize)
}

const PARTS: u64 = 32;

/// The key that the tenant rewrites.
const BULK: &str = "bulk";

/// The prefix of keys that fill the quota.
const BALLAST: &str = "full/";
