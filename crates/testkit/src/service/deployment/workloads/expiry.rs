//! Times to live, leases and rate limits.

use std::time::Duration;

use quorate::recipes::{RateLimit, Session};
use quorate::{Error, Range, add, put};
use quorate_kv_api::KvError;
use tokio::time::sleep;
use tokio::try_join;

use super::number_in;
use crate::service::deployment::caller::{Caller, Tried, is_refused, some_time};
use crate::service::deployment::pods::{pick, up_to};
use crate::service::deployment::unreliable::UnreliableBackend;
use crate::service::executor::now;
use crate::service::journal::ensure;
use crate::sim::{millis, secs};

async fn await_end(me: &Caller, key: &'static str, due: Duration, late_max: Duration) -> Tried {
    let is_gone = async || Ok(me.own.get(key).await?.is_none());
    me.until(due.saturating_sub(now()) + late_max, "a key expires", is_gone).await?;
    ensure(now() >= due, "a key never expires early", (key, due - now().min(due)));
    Ok(())
}

pub(super) async fn expire(me: &Caller) -> Tried {
    let db = &me.own;
    let ttl = some_time() + up_to(secs(1));
    let first = now();
    try_join!(
        db.put_with_ttl("permanent", "", ttl),
        db.put_with_ttl("renewed", "", ttl),
        db.put_with_ttl("kept", "1", ttl),
        db.add_with(add("counter", 1).ttl(ttl))
    )?;
    sleep(ttl / 2).await;
    let second = now();
    let txn = db.txn().then(put("permanent", "")).then(add("counter", 1).ttl(ttl * 3));
    let (done, _) = try_join!(txn.commit(), db.put_with_ttl("renewed", "", ttl))?;
    let adding = db.transact(async |tx| {
        tx.add(add("twice", 1).ttl(ttl)).await?;
        tx.add(add("twice", 1)).await?;
        tx.add(add("kept", 1)).await
    });
    let sum = adding.await?.value;
    let added = now();
    for (key, sum) in [("counter", number_in(done.kv(1))), ("kept", sum)] {
        if sum == 2 {
            await_end(me, key, first + ttl, secs(1)).await?;
        }
    }
    await_end(me, "renewed", second + ttl, secs(1)).await?;
    await_end(me, "twice", second + ttl, added - second + secs(1)).await?;
    ensure(db.get("permanent").await?.is_some(), "a put ends the time to live", ttl);
    Ok(())
}

pub(super) async fn keep_lease(me: &Caller) -> Tried {
    let ttl = some_time() + up_to(secs(1));
    let lease = me.own.lease(ttl).await?;
    for _ in 0..pick(&[0, 0, 3]) {
        sleep(ttl / 2).await;
        lease.renew().await?;
    }
    let keeper = lease.keep();
    me.own.put_with(put("leased", "").lease(&lease)).await?;
    for _ in 0..4 {
        sleep(ttl / 2).await;
        let exists = me.own.get("leased").await?.is_some();
        ensure(exists || keeper.is_lost(), "a session is lost before its locks are", &keeper);
        me.expect(!keeper.is_lost(), "a session lasts on a healthy cluster", &keeper);
    }
    drop(keeper);
    let renewed = now();
    lease.renew().await?;
    let left = lease.time_left().await?;
    me.expect(left >= Some(ttl - secs(2)), "a renewal gives the whole time to live", left);
    drop(Session::adopt(&me.own, lease.id(), lease.ttl().as_secs() as i64));
    await_end(me, "leased", renewed + ttl, ttl + secs(4)).await?;
    let is_over = is_refused(lease.renew().await, |it| {
        matches!(it, Error::Refused(KvError::LeaseNotFound { .. }))
    })?;
    ensure(is_over, "a lease that has ended cannot be renewed", lease);
    Ok(())
}

/// Starts a keeper late, and cuts it off before or after its first renewals.
pub(super) async fn lose_lease(me: &Caller) -> Tried {
    let (db, backend) = UnreliableBackend::wrap(&me.own);
    let lease = db.lease(secs(4)).await?;
    db.put_with(put("leased", "").lease(&lease)).await?;
    sleep(secs(2)).await;
    let early = pick(&[true, false]).then(|| lease.keep());
    sleep(up_to(secs(1))).await;
    backend.cut(secs(3_600));
    let keeper = early.unwrap_or_else(|| lease.keep());
    await_end(me, "leased", Duration::ZERO, secs(8)).await?;
    ensure(keeper.is_lost(), "a session is lost before its locks are", &keeper);
    Ok(())
}

pub(super) async fn limit_rate(me: &Caller) -> Tried {
    let limit = RateLimit::new(&me.own, "limit", 5, secs(4));
    for _ in 0..2 {
        sleep(limit.acquire("other", 1).await?.resets_after + millis(200)).await;
        let (one, other) = try_join!(limit.acquire("user", 3), limit.acquire("user", 3))?;
        sleep(up_to(secs(2))).await;
        let verdicts =
            [one, other, limit.acquire("user", 2).await?, limit.acquire("user", 1).await?];
        let [one, other, rest, more] = verdicts.map(|it| it.is_allowed);
        me.expect(
            one != other && rest && !more && verdicts[2].remaining == 0,
            "a rate limit grants exactly its permits",
            verdicts,
        );
    }
    me.until(secs(70), "a key expires", async || {
        Ok(me.own.list(Range::prefix("limit")).await?.is_empty())
    })
    .await
}
