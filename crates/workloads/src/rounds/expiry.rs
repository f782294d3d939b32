//! Times to live, leases and rate limits.

use std::time::Duration;

use quorate::recipes::{Mutex, RateLimit, Session};
use quorate::{Error, Range, add, put};
use quorate_kv_api::KvError;
use tokio::time::{sleep, timeout};
use tokio::{join, try_join};

use super::number_in;
use super::staged_writes::WriteStage;
use crate::caller::{AT_ONCE, Caller, Tried, is_refused, some_time, tolerate};
use crate::platform::{chance, ensure, millis, now, pick, secs, up_to};
use crate::unreliable::UnreliableBackend;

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
        tx.read_and_add(add("twice", 1).ttl(ttl)).await?;
        tx.read_and_add(add("twice", 1)).await?;
        tx.read_and_add(add("kept", 1)).await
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
    drop(Session::resume(&me.own, lease.id(), lease.ttl()));
    await_end(me, "leased", renewed + ttl, ttl + secs(4)).await?;
    let is_over = is_refused(lease.renew().await, |it| {
        matches!(it, Error::Refused(KvError::LeaseNotFound { .. }))
    })?;
    ensure(is_over, "a lease that has ended cannot be renewed", lease);
    Ok(())
}

pub(super) async fn lose_lease(me: &Caller) -> Tried {
    join!(
        tolerate(keep_late(me)),
        tolerate(respond_late(me, "LeaseGrant")),
        tolerate(respond_late(me, "LeaseKeepAlive")),
        tolerate(miss_renewals(me)),
        tolerate(lose_in_silence(me)),
    );
    Ok(())
}

/// Starts a keeper late, and cuts it off before or after its first renewals.
async fn keep_late(me: &Caller) -> Tried {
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
    join!(tolerate(limit_briefly(me)), tolerate(limit_for_long(me)));
    Ok(())
}

async fn limit_briefly(me: &Caller) -> Tried {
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
    sleep(secs(8)).await;
    let counters = me.own.list(Range::prefix("limit")).await?;
    me.expect(!counters.is_empty(), "a counter outlasts its window, for late clocks", &limit);
    me.until(secs(62), "a key expires", async || {
        Ok(me.own.list(Range::prefix("limit")).await?.is_empty())
    })
    .await
}

/// Uses up the permits of a long window through two handles, and asks again much later.
async fn limit_for_long(me: &Caller) -> Tried {
    const PROMISE: &str = "a rate limit grants exactly its permits";
    let window = millis(pick(&[60_500, 3_600_000, 86_400_000]));
    let limits = [(); 2].map(|()| RateLimit::new(&me.own, "long", 9, window));
    let begun = now();
    let end = begun + limits[0].acquire("other", 9).await?.resets_after;
    let mut left = 9_u32;
    for pause_ms in [0, 0, 800, 0, 0, 22_000, 0] {
        sleep(millis(pause_ms)).await;
        let count = pick(&[1, 4, 6, left + 1, left.max(1)]);
        let verdict = limits[pick(&[0_usize, 1])].acquire("user", count).await?;
        // Near a boundary, the window of a call is unknown.
        if now() + CLOCK_DIFFERENCE > end || end - begun + CLOCK_DIFFERENCE > window {
            break;
        }
        let is_allowed = count <= left;
        left -= if is_allowed { count } else { 0 };
        let is_on_time = (now() + verdict.resets_after).abs_diff(end) < CLOCK_DIFFERENCE;
        let is_right = is_on_time && (verdict.is_allowed, verdict.remaining) == (is_allowed, left);
        // No wrong clock reaches a window that is so far away.
        if is_on_time && verdict.is_allowed && verdict.resets_after > secs(600) {
            ensure(is_allowed && verdict.remaining <= left, PROMISE, (verdict, count, left));
        }
        me.expect(is_right, PROMISE, (verdict, count, left));
        if !is_right {
            break;
        }
    }
    Ok(())
}

/// Delays the last response that a session gets.
async fn respond_late(me: &Caller, command: &'static str) -> Tried {
    let (db, stage) = WriteStage::open(me);
    let next = stage.next(command);
    let delaying = async {
        let mut write = next.await?;
        stage.cut(millis(6_500));
        let response = write.apply().await?;
        let delay = secs(pick(&[2, 4]));
        sleep(delay).await;
        write.respond(Ok(response));
        sleep(millis(6_200) - delay).await;
        Tried::Ok(())
    };
    let ((), session) = try_join!(delaying, Session::start(&db, secs(6)))?;
    me.expect(session.is_lost(), "a session is lost before its locks are", command);
    Ok(())
}

/// Lets one renewal hang, or fails all for more than two thirds of the time to live.
async fn miss_renewals(me: &Caller) -> Tried {
    let (db, stage) = WriteStage::open(me);
    let lease = db.lease(millis(8_001)).await?;
    let renewal = stage.next("LeaseKeepAlive");
    let keeper = lease.keep();
    let mut hanging = Some(renewal.await?);
    if let Some(renewal) = hanging.take_if(|_| chance(50)) {
        stage.cut(millis(6_300));
        renewal.pass().await?;
    }
    sleep(millis(9_500)).await;
    me.expect(!keeper.is_lost(), "a session outlasts a short outage", hanging.is_some());
    db.put_with(put("leased", "").lease(&keeper)).await?;
    let keys = lease.keys().await?;
    lease.revoke().await?;
    let found = (lease.ttl(), keys, lease.time_left().await?);
    let is_right = found.0 == secs(9) && found.1 == ["leased"] && found.2.is_none();
    me.expect(is_right, "a lease reports its time and its keys", found);
    me.within(secs(3), "a holder learns of its loss", keeper.lost()).await
}

/// Cuts a holder off, so that only its own clock shows the loss.
async fn lose_in_silence(me: &Caller) -> Tried {
    let (db, stage) = WriteStage::open(me);
    let (lease, session) = try_join!(db.lease(secs(4)), Session::start(&db, secs(4)))?;
    let guard = Mutex::new(&session, "mutex").lock().await?;
    stage.cut(secs(9));
    sleep(secs(3)).await;
    let _failed = lease.renew().await;
    let keeper = lease.keep();
    let lost = async { try_join!(guard.lost(), keeper.lost()) };
    let is_noticed = timeout(secs(2), lost).await.is_ok();
    me.expect(is_noticed && guard.check_lost().await?, "a holder learns of its loss", &guard);
    stage.cut(AT_ONCE);
    Ok(())
}

/// Covers the requests between a reading of the clock and its use.
const CLOCK_DIFFERENCE: Duration = secs(3);
