//! Assignments: how shards move, and that none has two owners.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate::recipes::{Assignment, RecipeError, Shard, ShardRoute, Shards};
use quorate::{Client, Error, Range, delete, put, range};
use tokio::time::sleep;

use super::number_in;
use crate::service::deployment::caller::{
    AT_ONCE, Caller, SLACK, Tried, is_refused, linger, tolerate, unique,
};
use crate::service::deployment::pods::{chance, pick};
use crate::service::deployment::unreliable::UnreliableBackend;
use crate::service::executor::now;
use crate::service::journal::ensure;
use crate::sim::secs;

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
    let is_held = db.txn().when(shard.held()).commit().await?.succeeded;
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
    let third = Assignment::new(&db, "shards", COUNT).ttl_seconds(3).join("third").await?;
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
        && let Some(key) = me.own.get(shard.held().key).await?
    {
        if chance(40) {
            me.own.lease_revoke(key.lease).await?;
        } else {
            let replica = format!("shards/replicas/{:x}", key.lease);
            let removed = if chance(50) || key.lease < 0 { key.key } else { replica.into() };
            me.own.txn().when(shard.held()).then(delete(removed)).commit().await?;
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
    tokio::try_join!(shards.leave(), working)?;
    let next = me.within(AT_ONCE, "a replica that has left gets no shard", shards.next()).await?;
    ensure(next.is_none(), "a replica that has left gets no shard", next);
    Ok(())
}

pub(super) async fn contend(me: &Caller) -> Tried {
    let shards = Assignment::new(&me.db, "shards", COUNT)
        .ttl_seconds(pick(&[3, 10]))
        .join(me.env.name())
        .await?;
    for _ in 0..15 {
        let shard = shards.owned(unique().to_string());
        linger().await;
        let Some(shard) = shard else { continue };
        let key = format!("tokens/{}", shard.number());
        let txn = me.db.txn().when(shard.held()).then(range(Range::key(key.clone())));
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

const COUNT: u32 = 7;
