//! Permissions, limits and the history.

mod repairs;

use std::future::poll_fn;

use quorate::Prefix;
use quorate::auth::{Access, Permission};
use quorate::history::Keys;
use quorate::recipes::{Barrier, Job, Jobs, Mutex, Session};
use quorate::{Client, Error, Range, Watch, add, delete, nested, put, value};
use quorate_kv_api::{KvError, PrefixLimits};
use tokio::time::sleep;
use tokio::{join, try_join};

pub(super) use self::repairs::revisit;
use super::rest_of;
use super::runners::beside;
use crate::caller::{AT_ONCE, Caller, Tried, is_refused, linger, some_time, unique};
use crate::platform::{chance, ensure, pick, random, secs};

pub(super) async fn restrict(me: &Caller) -> Tried {
    let auth = me.own.auth();
    let name = unique().to_string();
    try_join!(auth.add_user(&name, None), auth.add_role(&name))?;
    auth.grant(&name, Permission::prefix("", Access::ReadWrite)).await?;
    auth.grant_role(&name, &name).await?;
    let user = me.own.as_user(&name).restricted_to("a/", Access::ReadWrite).with_timeout(secs(5));
    let reader = user.restricted_to("", Access::Read);
    let cache = reader.cached("a/").await?;
    let is_denied = |result: Tried| is_refused(result, Error::is_permission_denied);
    for _ in 0..6 {
        user.put("a/key", "").await?;
        let count = |db: &Client| {
            db.transact(async |tx| tx.read_and_add(add("a/count", 1)).await.map(drop))
        };
        let (permitted, counted) = join!(count(&me.own), count(&reader));
        let results = [
            counted.map(drop),
            reader.put("a/key", "").await.map(drop),
            reader.get("b").await.map(drop),
            reader.watch(Watch::prefix("a").from_revision(pick(&[0, 1]))).await.map(drop),
            reader.restricted_to("", Access::ReadWrite).delete("a/key").await.map(drop),
        ];
        for result in permitted.map(|_| results)? {
            ensure(is_denied(result)?, "a handle reaches only its keys", &name);
        }
        linger().await;
    }
    auth.delete_user(&name).await?;
    ensure(
        is_denied(user.put("a/key", "").await.map(drop))?,
        "a revocation applies to each later write",
        &name,
    );
    me.until(AT_ONCE, "a revocation ends watches", async || Ok(cache.failure().is_some())).await?;
    auth.delete_role(&name).await
}

pub(super) async fn limit(me: &Caller) -> Tried {
    let is_limited = |it: &Error| matches!(it, Error::Refused(KvError::LimitExceeded { .. }));
    me.own.set_limits("a/", PrefixLimits::default().keys(2).watches(2)).await?;
    try_join!(me.own.put("a/1", ""), me.own.put("a/2", ""), me.own.put("b", ""))?;
    ensure(
        is_refused(me.own.put("a/3", "").await, is_limited)?,
        "a prefix keeps its limits",
        "a third key",
    );
    // Watches that are dropped no longer count.
    for _ in 0..3 {
        let _watchers = try_join!(me.own.watch(Watch::key("a/1")), me.own.watch(Watch::key("a/2")))
            .map_err(|it| if is_limited(&it) { Error::Overloaded } else { it })?;
        linger().await;
    }
    me.own.set_limits("a/", PrefixLimits::default().keys(2).watches(1)).await?;
    let is_counted = async || {
        let watch = || me.own.watch(Watch::key("a/1"));
        is_refused(try_join!(watch(), watch()), is_limited)
    };
    me.until(secs(3), "a prefix keeps its limits", is_counted).await?;
    me.own.remove_limits("a/").await?;
    me.own.put("a/3", "").await.map(drop)
}

/// Lets as many transactions contend as the rate of their prefix admits at once.
pub(super) async fn count_calls(me: &Caller) -> Tried {
    me.own.set_limits("a/", PrefixLimits::default().writes_per_second(5)).await?;
    let count = async || me.own.transact(async |tx| tx.read_and_add(add("a/count", 1)).await).await;
    let counted = try_join!(count(), count(), count(), count(), count());
    let is_limited = |it: &Error| matches!(it, Error::Refused(KvError::LimitExceeded { .. }));
    let is_refused = is_refused(counted, is_limited)?;
    me.expect(!is_refused, "a call counts once for a rate", "five calls");
    me.own.remove_limits("a/").await.map(drop)
}

/// Makes requests of each kind in a namespace that has neighbours.
pub(super) async fn confine(me: &Caller) -> Tried {
    let outer = me.without_gaps();
    let db = outer.namespaced("hidden/");
    let lease = db.lease(secs(600)).await?.id();
    let mut watcher = db.watch(Watch::all().prev_kv()).await?;
    db.set_limits(Prefix::partial("k"), PrefixLimits::default()).await?;
    let puts =
        ["hidden.", "hidden/k1", "hidden/k2", "hidden0long"].map(|it| put(it, "1").lease(lease));
    puts.into_iter().fold(outer.txn(), |txn, it| txn.then(it)).commit().await?;
    let mut keys = db.lease_time_to_live(lease, true).await?.keys;
    keys.sort();
    let usage = db.list_usage("").await?;
    let is_right = keys == ["k1", "k2"] && usage.iter().map(|it| &it.prefix).eq(["k"]);
    ensure(is_right, "a namespace shows only its keys, without its prefix", (keys, usage));
    let replaced = db.put_with(put("k1", "2").prev_kv()).await?;
    let inner = db.txn().when(value("k1").equals("2")).then(put("k1", "3").prev_kv());
    let txn = db.txn().then(nested(inner.then(delete("k2").prev_kv()))).then(Range::all());
    let done = if chance(50) { txn.then(add("k3", 1)) } else { txn }.commit().await?;
    let deleted = db.delete_with(delete("k1").prev_kv()).await?;
    let events = poll_fn(|context| watcher.poll_next(context)).await.transpose()?;
    let is_right = deleted.prev_kvs.iter().map(|it| &it.value).eq(["3"]);
    let shown = format!("{replaced:?} {done:?} {deleted:?} {events:?}");
    ensure(
        is_right && !shown.contains("hidden"),
        "a namespace shows only its keys, without its prefix",
        shown,
    );
    db.remove_limits("k").await
}

/// Runs a job with one attempt, whose handler needs more room than its prefix has at first.
pub(super) async fn work_at_the_limit(me: &Caller) -> Tried {
    let jobs = Jobs::<i64>::json(&me.own, "jobs").attempts_max(1).backoff(secs(1), secs(1));
    me.own.set_limits("a/", PrefixLimits::default().keys(1)).await?;
    try_join!(me.own.put("a/1", ""), jobs.enqueue(&0))?;
    let working = jobs.runner().run(async |_: &Job<i64>| {
        let written = me.own.put("a/2", "").await;
        me.own.delete("a/1").await.and(written).map(drop)
    });
    let has_ended = async || jobs.counts().await.map(|it| it.ready + it.claimed + it.delayed == 0);
    beside(working, me.until(secs(20), "workers finish all jobs", has_ended)).await?;
    let dead = jobs.dead("", 1000).await?;
    me.expect(dead.is_empty(), "a refusal by a limit costs a job no attempt", dead);
    me.own.remove_limits("a/").await.map(drop)
}

pub(super) async fn go_back(me: &Caller) -> Tried {
    let db = &me.own;
    let values = async || {
        Tried::Ok(Vec::from_iter(db.list(Range::all()).await?.into_iter().map(|it| it.value)))
    };
    let first = db.txn().then(put("a", "1")).then(put("b", "2")).commit().await?.header.revision;
    let second = db.txn().then(delete("a")).then(put("b", "3")).commit().await?.header.revision;
    let third = db.txn().then(put("b", "4")).then(put("c", "5")).commit().await?.header.revision;
    sleep(some_time()).await;
    let mut differences = db.diff(Keys::all(), second, third);
    let differences = rest_of(|context| differences.poll_next(context)).await?;
    let is_right = differences.iter().map(|it| &it.key).eq(["b", "c"]);
    ensure(is_right, "a diff has the keys that differ", differences);
    let both = db.undo(Keys::all(), [third, second]).plan().await?;
    let is_right = both.conflicts.is_empty() && (both.put, both.deleted) == (2, 1);
    ensure(is_right, "the revisions of one undo do not conflict", both);
    let undo = db.undo(Keys::all(), second);
    let plan = undo.plan().await?;
    let is_conflict = |it: &Error| matches!(it, Error::Refused(KvError::UndoConflict { .. }));
    let is_right = is_refused(undo.commit().await, is_conflict)? && plan.conflicts == ["b"];
    ensure(is_right && (plan.put, plan.deleted) == (1, 0), "an undo names its conflicts", &plan);
    let (undo, kept) = match random(0..3) {
        0 => (undo.skip_conflicts(), "4"),
        1 => (undo.overwrite(plan.conflicts), "2"),
        _ => (undo.overwrite_conflicts(), "2"),
    };
    undo.commit().await?;
    let undone = values().await?;
    let stale = db.restore_if_unchanged(Keys::all(), first, second).await;
    ensure(stale.is_err(), "a guarded restore overwrites no later change", &stale);
    db.restore(Keys::all(), first).await?;
    let restored = values().await?;
    ensure(
        undone == ["1", kept, "5"] && restored == ["1", "2"],
        "an undo and a restore bring values back",
        (undone, restored),
    );
    let history = db.history(Keys::key("b")).after(first).until(third);
    let (mut history, expected) = if chance(50) {
        (history, [second, third])
    } else {
        (history.newest_first(), [third, second])
    };
    let changes = rest_of(|context| history.poll_next(context)).await?;
    let is_right = changes.iter().map(|it| it.revision).eq(expected);
    ensure(is_right, "a history has the changes of its period, in order", changes);
    let session = Session::start(db, secs(10)).await?;
    let _guard = Mutex::new(&session, "mutex").lock().await?;
    Barrier::new(db, "barrier").hold().await?;
    let done = db.restore(Keys::all(), first).await?;
    let counts = [done.put, done.deleted, done.skipped];
    me.expect(counts == [0, 0, 2], "a restore leaves locks, barriers and equal values", done);
    Ok(())
}
