//! Locks, permits and elections, also in the hands of callers that have lost them.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::pin;
use std::time::Duration;

use quorate::recipes::{Election, Guard, Mutex, RecipeError, RwLock, Semaphore, Session};
use quorate::{Client, Error, Range, range};
use tokio::time::{sleep, timeout};
use tokio::{join, try_join};

use super::fences::holds;
use super::{drop_in_outage, keeps_waiting};
use crate::caller::{
    AT_ONCE, Caller, SLACK, Tried, is_refused, linger, perhaps_dropped, some_time, tolerate,
};
use crate::platform::{chance, ensure, millis, pick, secs, up_to, with_shared};
use crate::unreliable::UnreliableBackend;

/// The token of each guard that a caller has got, with the share of its lock that it takes.
#[derive(Default)]
struct Holders(BTreeMap<i64, u32>);

pub(super) async fn session(db: &Client) -> Tried<Session> {
    Session::start(db, secs(some_time().as_secs())).await
}

/// Waits for a time, not at all, or without a limit.
pub(super) async fn acquire(
    session: &Session,
    kind: &str,
    wait: Option<Duration>,
) -> Tried<Option<Guard>> {
    let mutex = Mutex::new(session, "mutex");
    let both = RwLock::new(session, "both");
    let permits = Semaphore::new(session, "permits", if kind == "permit of three" { 3 } else { 2 });
    match (kind, wait) {
        ("mutex", None) => mutex.lock().await.map(Some),
        ("mutex", Some(AT_ONCE)) => mutex.try_lock().await,
        ("mutex", Some(time)) => mutex.lock_timeout(time).await,
        ("read", None) => both.read().await.map(Some),
        ("read", Some(AT_ONCE)) => both.try_read().await,
        ("read", Some(time)) => both.read_timeout(time).await,
        ("write", None) => both.write().await.map(Some),
        ("write", Some(AT_ONCE)) => both.try_write().await,
        ("write", Some(time)) => both.write_timeout(time).await,
        (_, None) => permits.acquire().await.map(Some),
        (_, Some(AT_ONCE)) => permits.try_acquire().await,
        (_, Some(time)) => permits.acquire_timeout(time).await,
    }
}

pub(super) async fn contend(me: &Caller) -> Tried {
    let session = Session::start(&me.db, secs(pick(&[3, 10]))).await?;
    for _ in 0..3 {
        let kinds = pick(&[["mutex"; 2], ["read", "write"], ["permit"; 2]]);
        let hold = |kind| tolerate(hold(me, &session, kind));
        join!(hold(kinds[0]), hold(pick(&kinds)), hold(kinds[1]));
    }
    let id = session.lease();
    let lease = || me.db.lease_time_to_live(id, true);
    me.until(AT_ONCE, "locks that are given up leave no keys", async || {
        Ok(lease().await?.keys.is_empty())
    })
    .await?;
    me.expect(!session.is_lost(), "a session lasts on a healthy cluster", &session);
    if chance(50) {
        drop(session)
    } else {
        drop(session.close())
    }
    me.until(AT_ONCE, "the end of a session revokes its lease", async || Ok(lease().await?.ttl < 0))
        .await
}

async fn hold(me: &Caller, session: &Session, kind: &str) -> Tried {
    let wait = pick(&[None, Some(AT_ONCE), Some(up_to(secs(1)))]);
    let acquiring = perhaps_dropped(20, 4, acquire(session, kind, wait));
    let limit = wait.unwrap_or(secs(60));
    let Some(guard) = me
        .within(limit, "a waiter gets its turn or its timeout", acquiring)
        .await
        .transpose()?
        .flatten()
    else {
        return Ok(());
    };
    let (prefix, share) = match kind {
        "mutex" => ("mutex/", 100),
        "read" => ("both/", 1),
        "write" => ("both/", 100),
        _ => ("permits/", 50),
    };
    let holders = with_shared(|it: &mut Holders| {
        *it.0.entry(guard.token()).or_default() += share;
        it.0.clone()
    });
    for _ in 0..2 {
        let found = me
            .db
            .txn()
            .when(guard.held().as_condition())
            .then(range(Range::prefix(prefix)))
            .commit()
            .await?;
        let tokens = BTreeSet::from_iter(found.kvs(0).iter().map(|it| it.create_revision));
        let shares: u32 = tokens.iter().filter_map(|token| holders.get(token)).sum();
        ensure(shares <= 100, "a lock has no more holders than it allows", (kind, found.kvs(0)));
        ensure(
            found.succeeded || session.is_lost(),
            "a session is lost before its locks are",
            &guard,
        );
        sleep(up_to(millis(200))).await;
    }
    if chance(50) { perhaps_dropped(30, 2, guard.unlock()).await.unwrap_or(Ok(())) } else { Ok(()) }
}

/// Takes a right away behind the back of its holder. Returns the session of the next one.
async fn depose(me: &Caller, holder: &Session, key: &str) -> Tried<Session> {
    linger().await;
    if chance(50) {
        me.own.lease_revoke(holder.lease()).await?;
    } else {
        me.own.delete(key.to_owned()).await?;
    }
    session(&me.own).await
}

pub(super) async fn act_late(me: &Caller) -> Tried {
    let first = session(&me.own).await?;
    let kind = pick(&["mutex", "write", "permit"]);
    let Some(old) = acquire(&first, kind, None).await? else { return Ok(()) };
    me.expect(!old.check_lost().await?, "a lock is not lost without a cause", &old);
    let mut lost = old.lost();
    let _waiting = timeout(millis(200), &mut lost).await.map(|_| lost = old.lost());
    let second = depose(me, &first, old.key()).await?;
    me.within(AT_ONCE, "a holder learns of its loss", lost).await?;
    me.expect(old.check_lost().await?, "a holder learns of its loss", &old);
    let Some(new) =
        me.within(AT_ONCE, "a free lock is granted", acquire(&second, kind, None)).await?
    else {
        return Ok(());
    };
    let passes = holds(&me.own, old.held()).await?;
    ensure(!passes && new.token() > old.token(), "a former holder is fenced", (&old, &new));
    old.unlock().await?;
    me.expect(!new.check_lost().await?, "a lock is not lost without a cause", &new);
    Ok(())
}

/// Takes one mutex several times with the same lease, and so with the same key.
pub(super) async fn lock_again(me: &Caller) -> Tried {
    let (db, backend) = UnreliableBackend::wrap(&me.own);
    let session = Session::start(&db, secs(30)).await?;
    let twin = Session::resume(&me.own, session.lease(), secs(30));
    let lock =
        |session| me.within(secs(3), "a free lock is granted", Mutex::new(session, "mutex").lock());
    let old = lock(&twin).await?;
    me.own.delete(old.key().to_owned()).await?;
    let new = lock(&session).await?;
    let passes = holds(&db, old.held()).await?;
    ensure(!passes, "a former holder is fenced", &old);
    me.expect(old.check_lost().await?, "a holder learns of its loss", &old);
    old.unlock().await?;
    me.expect(!new.check_lost().await?, "a lock is not lost without a cause", &new);
    let token = new.token();
    let lost = new.lost();
    drop_in_outage(&backend, new);
    let last = lock(&session).await?;
    me.expect(last.token() > token, "a former holder is fenced", &last);
    let mut waiting = Mutex::new(&session, "mutex").lock();
    // A release is no loss.
    try_join!(keeps_waiting(me, lost), keeps_waiting(me, &mut waiting))?;
    backend.cut(millis(500));
    let _failed = session.clone().close().await;
    let ended = me.within(AT_ONCE, "a wait ends with its session", waiting).await;
    ensure(ended.is_err(), "a wait ends with its session", ended);
    drop(twin);
    let is_gone = async || Ok(me.own.get(last.key().to_owned()).await?.is_none());
    me.until(secs(3), "the end of a session revokes its lease", is_gone).await
}

/// Deposes a caller while it waits, and cuts another one off while it releases.
pub(super) async fn wait_in_vain(me: &Caller) -> Tried {
    let (db, backend) = UnreliableBackend::wrap(&me.own);
    let (holder, waiter) = try_join!(Session::start(&db, secs(60)), session(&me.own))?;
    let [held, wanted] = pick(&[["mutex"; 2], ["write", "read"], ["read", "write"]]);
    let Some(guard) = acquire(&holder, held, None).await? else { return Ok(()) };
    let deposing = async {
        sleep(SLACK).await;
        let keys = me.own.list(Range::all()).await?;
        let key = keys.into_iter().find(|it| it.lease == waiter.lease()).ok_or(Error::TimedOut)?;
        drop(depose(me, &waiter, &String::from_utf8_lossy(&key.key)).await?);
        backend.cut(millis(pick(&[0, 500])));
        let _failed = guard.unlock().await;
        Ok(())
    };
    let is_lost = |it: &Error| matches!(it, Error::Recipe(RecipeError::SessionLost { .. }));
    let waiting = async { is_refused(acquire(&waiter, wanted, None).await, is_lost) };
    let (is_lost, ()) = try_join!(waiting, deposing)?;
    me.expect(is_lost, "a waiter that has lost its key gets no lock", wanted);
    me.until(secs(1), "locks that are given up leave no keys", async || {
        Ok(me.own.list(Range::all()).await?.is_empty())
    })
    .await
}

/// Lets a caller wait behind two holders, until it gets its turn or its session ends.
pub(super) async fn share(me: &Caller) -> Tried {
    let (holder, waiter) =
        try_join!(Session::start(&me.own, secs(10)), Session::start(&me.own, secs(10)))?;
    let [held, wanted] = pick(&[["permit"; 2], ["read", "write"]]);
    let take = || acquire(&holder, held, Some(AT_ONCE));
    let mut guards = [take().await?, take().await?];
    ensure(guards.iter().all(Option::is_some), "a lock admits all holders that it allows", held);
    let other = Semaphore::new(&waiter, "permits", pick(&[1, 3, 20])).try_acquire().await;
    let differs =
        is_refused(other, |it| matches!(it, Error::Recipe(RecipeError::CountsDiffer { .. })))?;
    me.expect(differs == (held == "permit"), "a semaphore in use keeps its count", held);
    let mut waiting = pin!(acquire(&waiter, wanted, None));
    keeps_waiting(me, &mut waiting).await?;
    if chance(30) {
        waiter.clone().close().await?;
        let ended = me.within(AT_ONCE, "a wait ends with its session", waiting).await;
        me.expect(ended.is_err(), "a wait ends with its session", ended);
        return Ok(());
    }
    drop(guards[pick(&[0_usize, 1])].take());
    me.expect(take().await?.is_none(), "no caller overtakes a waiter", held);
    if wanted == "write" {
        keeps_waiting(me, &mut waiting).await?;
        drop(guards);
    }
    me.within(AT_ONCE, "a free lock is granted", waiting).await.map(drop)
}

pub(super) async fn elect(me: &Caller) -> Tried {
    let election = Election::new("election");
    let mut observer = election.observe(&me.own);
    let mut observe = async |value: &str| {
        let seen = timeout(SLACK, poll_fn(|context| observer.poll_next(context))).await;
        let seen = seen.ok().flatten().transpose()?.map(|it| it.value);
        me.expect(
            seen.as_ref().is_some_and(|it| it == value),
            "an observer gets each proclamation",
            seen,
        );
        Tried::Ok(())
    };
    let (first, rival) = try_join!(session(&me.own), session(&me.own))?;
    let old = election.campaign(&first, "first").await?;
    observe("first").await?;
    let again = election.campaign_timeout(&first, "again", AT_ONCE).await;
    let is_held = |it: &Error| matches!(it, Error::Recipe(RecipeError::AlreadyHeld { .. }));
    ensure(is_refused(again, is_held)?, "a session is a candidate only once", &old);
    let looking = async {
        sleep(millis(200)).await;
        election.leader(&me.own).await
    };
    let (beaten, leader) =
        try_join!(election.campaign_timeout(&rival, "rival", up_to(secs(1))), looking)?;
    me.expect(
        leader.as_ref().is_some_and(|it| it.value == "first"),
        "the oldest candidate leads",
        leader,
    );
    ensure(beaten.is_none() || first.is_lost(), "an election has one leader", beaten);
    try_join!(old.proclaim("second"), old.proclaim("third"))?;
    observe("second").await?;
    observe("third").await?;
    let second = depose(me, &first, old.key()).await?;
    me.within(AT_ONCE, "a holder learns of its loss", old.lost()).await?;
    let new =
        me.within(AT_ONCE, "a free lock is granted", election.campaign(&second, "new")).await?;
    let passes = holds(&me.own, old.held()).await?;
    ensure(!passes, "a former holder is fenced", &old);
    me.expect(old.check_lost().await?, "a holder learns of its loss", &old);
    let is_fenced = is_refused(old.proclaim("late").await, |it| {
        matches!(it, Error::Recipe(RecipeError::NotLeader { .. }))
    })?;
    ensure(is_fenced && new.token() > old.token(), "a former holder is fenced", (&old, &new));
    old.resign().await?;
    observe("new").await?;
    drop(new);
    me.until(AT_ONCE, "locks that are given up leave no keys", async || {
        Ok(election.leader(&me.own).await?.is_none())
    })
    .await
}
