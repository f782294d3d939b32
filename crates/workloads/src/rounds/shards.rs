//! Assignments: how shards move, and that none has two owners.

mod singletons;

use std::collections::BTreeSet;
use std::time::Duration;

use quorate::recipes::{Assignment, RecipeError, Shard, ShardRoute, Shards};
use quorate::{Client, Error, Range, delete, put, range};
use quorate_kv_api::KvError;
use tokio::time::sleep;
use tokio::try_join;

pub(super) use self::singletons::lead;
use super::fences::{holds, is_fence_lost};
use super::staged_writes::{WriteStage, soon};
use super::{keeps_waiting, number_in};
use crate::caller::{AT_ONCE, Caller, SLACK, Tried, is_refused, linger, tolerate, unique};
use crate::platform::{chance, ensure, millis, now, pick, platform, secs};
use crate::unreliable::UnreliableBackend;

/// Returns the tokens of the shards of each replica, once they are spread evenly.
async fn spread(me: &Caller, replicas: &[&Shards], limit: Duration) -> Tried<Vec<BTreeSet<i64>>> {
    let counts = || replicas.iter().map(|it| it.all_owned().len());
    let is_even = async || {
        let is_known = replicas.iter().all(|it| {
            it.owner_of("key").is_some() && it.owner_of("key") == replicas[0].owner_of("key")
        });
        Ok(is_known
            && counts().sum::<usize>() == COUNT as usize
            && counts().max() <= counts().min().map(|it| it + 1))
    };
    me.until(limit, "shards are spread evenly", is_even).await?;
    Ok(replicas.iter().map(|it| it.all_owned().iter().map(Shard::token).collect()).collect())
}

async fn is_held(db: &Client, shard: &Shard) -> Tried<bool> {
    let is_held = holds(db, shard.held()).await?;
    ensure(is_held || shard.is_revoked(), "a shard is revoked before it moves", shard);
    Ok(is_held)
}

/// Returns a check of the route to a shard that moves from the first replica to the second.
fn check_route<'a>(
    me: &'a Caller,
    first: &Shards,
    moving: &[Shard],
) -> impl Future<Output = Tried> + use<'a> {
    let key = (0..=255).find(|key| moving.iter().any(|it| it.number() == first.shard_of([*key])));
    let key = [key.unwrap_or(0)];
    let loops = first.owned(key).is_none() && first.owner_of(key).as_deref() == Some("first");
    ensure(!loops, "no replica forwards to itself", moving);
    let route = first.route(key);
    async move {
        let route = route.await?;
        let is_right = matches!(&route, ShardRoute::There(it) if &**it == "second");
        me.expect(is_right, "a route waits while its shard moves", route);
        Ok(())
    }
}

pub(super) async fn hand_over(me: &Caller) -> Tried {
    let assignment = Assignment::new(&me.own, "shards", COUNT);
    let handover = secs(pick(&[3, 5, 8]));
    let assignment =
        if handover == secs(5) { assignment } else { assignment.handover_timeout(handover) };
    let first = assignment.join("first").await?;
    let mut kept = Vec::new();
    for _ in 0..COUNT {
        kept.extend(me.within(AT_ONCE, "a replica learns of each shard", first.next()).await?);
    }
    let begun = now();
    let second = assignment.join("second").await?;
    sleep((begun + handover - SLACK).saturating_sub(now())).await;
    kept.retain(Shard::is_revoked);
    let routed = check_route(me, &first, &kept);
    let waits = kept.len() == COUNT as usize / 2
        && second.all_owned().is_empty()
        && is_held(&me.own, &kept[0]).await?;
    me.expect(waits, "a revoked shard stays while its owner keeps it", &kept);
    kept.truncate(pick(&[0, 1]));
    routed.await?;
    let before = spread(me, &[&first, &second], SLACK).await?;
    for shard in &kept {
        me.expect(!is_held(&me.own, shard).await?, "a former owner is fenced", shard);
    }
    let (db, backend) = UnreliableBackend::wrap(&me.own);
    let third = Assignment::new(&db, "shards", COUNT).session_ttl(secs(3)).join("third").await?;
    let after = spread(me, &[&first, &second, &third], AT_ONCE).await?;
    me.expect(
        after[0].is_subset(&before[0]) && after[1].is_subset(&before[1]),
        "only the shards move that have to",
        (&before, &after),
    );
    let other = Assignment::new(&me.own, "shards", COUNT + 1).join("other").await;
    let differs =
        is_refused(other, |it| matches!(it, Error::Recipe(RecipeError::CountsDiffer { .. })))?;
    me.expect(differs, "all replicas have the same number of shards", differs);
    if chance(50) {
        backend.cut(secs(6));
        sleep(secs(5)).await;
        let is_blind = third.all_owned().is_empty() && third.owner_of("key").is_none();
        me.expect(is_blind, "a replica without a lease knows no owners", third.owner_of("key"));
    } else if let Some(shard) = third.all_owned().pop()
        && let Some(key) = me.own.get(shard.held().key().to_vec()).await?
    {
        if chance(40) {
            me.own.lease_revoke(key.lease).await?;
        } else {
            let replica = format!("shards/replicas/{:x}", key.lease);
            let removed = if chance(50) || key.lease < 0 { key.key } else { replica.into() };
            let removal = me.own.txn().fenced(&shard).then(delete(removed));
            is_refused(removal.commit().await, is_fence_lost)?;
        }
        me.within(secs(1), "a replica learns of each shard", shard.revoked()).await?;
    }
    spread(me, &[&first, &second, &third], secs(3)).await?;
    linger().await;
    drop(kept);
    if chance(30) {
        drop(first)
    } else {
        leave_slowly(me, first).await?
    }
    spread(me, &[&second, &third], AT_ONCE).await.map(drop)
}

/// Leaves while the work on some shards goes on.
async fn leave_slowly(me: &Caller, shards: Shards) -> Tried {
    let kept = Vec::from_iter(shards.all_owned().into_iter().take(pick(&[0, 1, 1, 9])));
    let working = async move {
        sleep(secs(1)).await;
        for shard in kept {
            me.expect(
                is_held(&me.own, &shard).await?,
                "a revoked shard stays while its owner keeps it",
                shard,
            );
        }
        Ok(())
    };
    try_join!(shards.leave(), working)?;
    let next = me.within(AT_ONCE, "a replica that has left gets no shard", shards.next()).await?;
    ensure(next.is_none(), "a replica that has left gets no shard", next);
    Ok(())
}

pub(super) async fn contend(me: &Caller) -> Tried {
    let shards = Assignment::new(&me.db, "shards", COUNT)
        .session_ttl(secs(pick(&[3, 10])))
        .join(platform().name())
        .await?;
    for _ in 0..15 {
        let shard = shards.owned(unique().to_string());
        linger().await;
        let Some(shard) = shard else { continue };
        let key = format!("tokens/{}", shard.number());
        let txn =
            me.db.txn().when(shard.held().as_condition()).then(range(Range::key(key.clone())));
        if let Some(done) = tolerate(txn.then(put(key, shard.token().to_string())).commit()).await {
            ensure(number_in(done.kv(0)) <= shard.token(), "a former owner is fenced", &shard);
            ensure(
                done.succeeded || shard.is_revoked(),
                "a shard is revoked before it moves",
                shard,
            );
        }
    }
    shards.leave().await
}

/// Plays the rarer ways in which shards move.
pub(super) async fn rearrange(me: &Caller) -> Tried {
    tokio::join!(tolerate(move_late(me)), tolerate(pass_singleton(me)), tolerate(shut_down(me)));
    Ok(())
}

async fn next_shard(me: &Caller, shards: &Shards) -> Tried<Shard> {
    soon(me, "a replica learns of each shard", shards.next()).await?.ok_or(Error::TimedOut)
}

/// Lets the requests that give and take a shard arrive when it has another owner.
async fn move_late(me: &Caller) -> Tried {
    let (db, stage) = WriteStage::open(me);
    let join = |db, name| Assignment::new(db, "shards", 2).join(name);
    let first = join(&db, "first").await?;
    next_shard(me, &first).await?;
    next_shard(me, &first).await?;
    let (mut give, second) = try_join!(stage.next("Txn"), join(&stage.direct, "second"))?;
    give.respond(Err(Error::OutcomeUnknown));
    next_shard(me, &second).await?;
    let (mut take, ()) = try_join!(stage.next("Txn"), second.leave())?;
    take.respond(Err(KvError::NoSpace.into()));
    sleep(millis(100)).await;
    let failure = first.failure();
    next_shard(me, &first).await?;
    let third = join(&stage.direct, "third").await?;
    let shard = next_shard(me, &third).await?;
    try_join!(give.apply(), take.apply())?;
    drop(third.clone());
    try_join!(keeps_waiting(me, shard.revoked()), keeps_waiting(me, first.next()))?;
    let is_right = failure.is_some() && first.failure().is_none();
    me.expect(is_right, "a replica reports a failure while it lasts", failure);
    Ok(())
}

/// Moves a singleton away from an owner that is cut off, and back from one that keeps it too long.
async fn pass_singleton(me: &Caller) -> Tried {
    let (db, stage) = WriteStage::open(me);
    let join = |db: &Client, name, handover| {
        let assignment = Assignment::singleton(&db.with_timeout(secs(3)), "single");
        assignment.session_ttl(secs(3)).handover_timeout(handover).join(name)
    };
    let first = join(&db, "first", AT_ONCE).await?;
    let old = next_shard(me, &first).await?;
    let second = join(&stage.direct, "second", secs(7)).await?;
    stage.cut(millis(3_500));
    soon(me, "a shard is revoked before it moves", old.revoked()).await?;
    sleep(secs(2)).await;
    let kept = next_shard(me, &second).await?;
    keeps_waiting(me, kept.revoked()).await?;
    let leaving = second.leave();
    let route = second.route("key").await?;
    let is_right = matches!(&route, ShardRoute::There(it) if &**it == "first");
    me.expect(is_right, "a route waits while its shard moves", route);
    soon(me, "a replica that has left gets no shard", leaving).await?;
    let new = next_shard(me, &first).await?;
    me.expect(new.token() > kept.token(), "a former owner is fenced", (new, kept));
    Ok(())
}

/// Stops the work of the only replica, as its shutdown does, and then lets another one join.
async fn shut_down(me: &Caller) -> Tried {
    let (db, stage) = WriteStage::open(me);
    let count = if chance(15) { 260 } else { pick(&[3, 12, 17]) };
    let assignment = |db| Assignment::new(db, "shards", count).handover_timeout(secs(30));
    let first = assignment(&db).join("first").await?;
    for _ in 0..count {
        next_shard(me, &first).await?;
    }
    let ShardRoute::Here(kept) = first.route("123456789").await? else {
        return Err(Error::TimedOut);
    };
    let numbers = [Some(kept.number()), first.owned("123456789").map(|it| it.number())];
    let is_right =
        numbers == [Some(0xE306_9283 % count); 2] && first.all_owned().len() == count as usize;
    me.expect(is_right, "the shard of a key follows from its checksum", numbers);
    if count > 100 {
        drop(kept);
        return first.leave().await;
    }
    let deadline = now() + secs(8);
    db.stop_work(db.runtime().now() + secs(8));
    keeps_waiting(me, kept.revoked()).await?;
    let second = assignment(&stage.direct).join("second").await?;
    soon(me, "a shard is revoked before it moves", kept.revoked()).await?;
    sleep(millis(500)).await;
    let waits = is_held(&db, &kept).await? && db.has_work();
    me.expect(waits, "a revoked shard stays while its owner keeps it", &kept);
    let kept = chance(50).then_some(kept);
    if kept.is_some() {
        sleep(deadline.saturating_sub(now())).await;
    }
    for _ in 0..count {
        next_shard(me, &second).await?;
    }
    me.until(AT_ONCE, "a shutdown ends with the handover", async || Ok(!db.has_work())).await
}

const COUNT: u32 = 7;
