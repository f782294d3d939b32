//! Closures that contend, and idempotency keys.

mod pages;
mod programs;

use std::cell::Cell;
use std::collections::BTreeMap;

use bytes::Bytes;
use quorate::Prefix;
use quorate::auth::Access;
use quorate::recipes::RecipeError;
use quorate::{Client, Error, IdempotencyKey, Range, add, create_revision, delete, put};
use quorate_kv_api::KvError;
use quorate_kv_api::extended::parse_number;
use tokio::time::sleep;
use tokio::try_join;

pub(super) use self::pages::{meet_phantoms, serve_a_list};
pub(super) use self::programs::run_programs;
use super::number_in;
use crate::caller::{
    Caller, Tried, abandon, is_refused, linger, perhaps_dropped, some_time, unique,
};
use crate::conditions::IDLE_UNTIL;
use crate::platform::{chance, ensure, millis, now, pick, random, secs, up_to, with_shared};
use crate::unreliable::UnreliableBackend;

/// The first result for each idempotency key.
#[derive(Default)]
struct Results(BTreeMap<String, (i64, i64)>);

pub(super) async fn contend(me: &Caller) -> Tried {
    // Among many callers, some other conflict would hide one that is overlooked.
    let db = pick(&[&me.db, &me.own]);
    for _ in 0..4 {
        let call = async || perhaps_dropped(15, 5, change(db)).await.unwrap_or(Ok(()));
        me.within(secs(30), TURN, async { try_join!(call(), call(), call()) }).await?;
        linger().await;
    }
    Ok(())
}

/// Reads rows in one of several ways, and puts or deletes another. It then compares what it has
/// read with the store just before its commit.
async fn change(db: &Client) -> Tried {
    let [one, other] = [(); 2].map(|()| format!("rows/{}", random(0..5)));
    let value = chance(60).then(|| Bytes::from(unique().to_string()));
    let [way, outcome] = [random(0..3), random(0..8)];
    let mark = unique().to_string();
    let done = db.transact(async |tx| {
        let seen = match way {
            0 => tx.read_prefix("rows/").await?,
            1 => tx.read_between("rows/1", "rows/4").await?,
            _ => {
                Vec::from_iter(tx.read(&one).await?.map(|value| (Bytes::from(one.clone()), value)))
            }
        };
        sleep(up_to(millis(pick(&[0, 50])))).await;
        match value.clone() {
            Some(value) => tx.write(put(other.clone(), value)),
            None => tx.write(delete(other.clone())),
        }
        let own = if way == 0 {
            tx.read_prefix("rows/").await?.into_iter().find(|it| it.0 == other).map(|it| it.1)
        } else {
            tx.read(&other).await?
        };
        ensure(own == value, "a transaction reads its own writes", own);
        tx.write(add(format!("marks/{mark}"), 1));
        match outcome {
            0 => tx.require(create_revision("absent").greater(0)),
            1 => {
                let refused: [fn() -> _; 2] =
                    [|| add("absent", -1).at_least(0), || add("absent", 2).at_most(1)];
                tx.read_and_add(pick(&refused)()).await?;
            }
            _ => {}
        }
        Tried::Ok(seen)
    });
    let result = done.await;
    let marked = db.get(format!("marks/{mark}")).await?;
    if outcome < 2 {
        ensure(
            is_refused(result, is_unmet)? && marked.is_none(),
            "a refused transaction writes nothing",
            outcome,
        );
        return Ok(());
    }
    let is_certain = |it: &Error| !it.is_outcome_unknown();
    ensure(
        marked.is_none() || !result.as_ref().is_err_and(is_certain),
        "a refused transaction writes nothing",
        &result,
    );
    let done = result?;
    ensure(
        marked.as_ref().is_some_and(|it| it.mod_revision == done.revision && it.version == 1),
        "a transaction commits once, at its revision",
        marked,
    );
    let keys = [Range::prefix("rows/"), Range::between("rows/1", "rows/4"), Range::key(one)];
    let before = db.list(keys[way as usize].clone().revision(done.revision - 1)).await?;
    let before = Vec::from_iter(before.into_iter().map(|it| (it.key, it.value)));
    ensure(before == done.value, "transactions are serializable", (before, done));
    Ok(())
}

fn is_unmet(error: &Error) -> bool {
    matches!(error, Error::Recipe(RecipeError::RequirementFailed { .. }))
        || matches!(error, Error::Refused(KvError::OutOfBounds { .. }))
}

/// Lets closures that share a commit count rows, while a plain put adds one at any position.
pub(super) async fn count_rows(me: &Caller) -> Tried {
    let row = || format!("rows/{}", random(100..1_000));
    let count = async || {
        let counts = chance(50);
        let intrusions = Cell::new(random(0..3));
        let done = me.own.transact(async |tx| {
            tx.read_and_add(add("calls", 1)).await?;
            let count = if counts { tx.read_prefix("rows/").await?.len() } else { 0 };
            if intrusions.replace(intrusions.get().saturating_sub(1)) == 1 {
                drop(me.own.put(row(), ""));
            }
            tx.write(put(row(), ""));
            Tried::Ok(count)
        });
        let done = done.await?;
        let before = me.own.list(Range::prefix("rows/").revision(done.revision - 1)).await?;
        ensure(
            !counts || before.len() == done.value,
            "transactions are serializable",
            (before, done),
        );
        Tried::Ok(())
    };
    for _ in 0..4 {
        try_join!(count(), count(), count())?;
    }
    Ok(())
}

/// Changes two keys between the reads of a closure.
pub(super) async fn read_slowly(me: &Caller) -> Tried {
    let change = || me.own.txn().then(add("a", 1)).then(add("b", 1)).commit();
    change().await?;
    let reading = me.own.transact(async |tx| {
        let one = tx.read("a").await?;
        if chance(50) {
            change().await?;
        }
        let other = if chance(50) {
            tx.read("b").await?
        } else {
            tx.read_prefix("b").await?.pop().map(|it| it.1)
        };
        ensure(one == other, "all reads of a closure see one revision", (one, other));
        Tried::Ok(())
    });
    reading.await?;
    let requiring = me.own.transact(async |tx| {
        tx.require(create_revision("a").equals(0));
        Ok(())
    });
    ensure(is_refused(requiring.await, is_unmet)?, "a requirement counts without writes", "a");
    Ok(())
}

/// Calls closures just after plain writes, while others keep a group open.
pub(super) async fn read_fresh(me: &Caller) -> Tried {
    let call = async || {
        for _ in 0..3 {
            let least = me.own.add("plain", 1).await?;
            let writes = chance(70);
            let reading = me.own.transact(async |tx| {
                let hot = tx.read("hot").await?;
                let found = tx.read("plain").await?.and_then(|it| parse_number(&it));
                ensure(
                    found >= Some(least),
                    "a closure sees every acknowledged write",
                    (found, least),
                );
                sleep(up_to(millis(30))).await;
                if writes {
                    tx.write(put("hot", least.to_string()));
                }
                Tried::Ok(hot)
            });
            let done = reading.await?;
            if !writes {
                let stored = me.own.get(Range::key("hot").revision(done.revision)).await?;
                let is_equal = stored.map(|it| it.value) == done.value;
                ensure(is_equal, "a closure without writes returns committed values", done);
            }
        }
        Ok(())
    };
    try_join!(call(), call(), call()).map(drop)
}

/// Returns the sum and the revision.
async fn add_once(
    db: &Client,
    key: IdempotencyKey,
    has_closure: bool,
    delta: i64,
) -> Tried<(i64, i64)> {
    if has_closure {
        let done = db
            .transact_once(key, delta, async |tx| tx.read_and_add(add("sum", delta)).await)
            .await?;
        return Ok((done.value, done.revision));
    }
    let done = db.txn().then(add("total", delta)).run_once(key).await?;
    Ok((number_in(done.kv(0)), done.header.revision))
}

pub(super) async fn once(me: &Caller) -> Tried {
    let has_closure = chance(50);
    let name = format!("{has_closure}{}", now().as_secs() / 3);
    let call = |delta| add_once(&me.db, IdempotencyKey::new(&name), has_closure, delta);
    abandon(call(1)).await;
    let (one, other) = try_join!(call(1), call(1))?;
    // By default a result is kept for an hour.
    sleep(IDLE_UNTIL.get().saturating_sub(now()).min(secs(3_500))).await;
    let first = with_shared(|it: &mut Results| *it.0.entry(name.clone()).or_insert(one));
    ensure(
        [one, other, call(1).await?] == [first; 3],
        "a repetition gets the first result",
        (one, other, first),
    );
    let is_noticed = is_refused(call(2).await, |it| {
        matches!(it, Error::Refused(KvError::IdempotencyKeyReused { .. }))
    })?;
    ensure(is_noticed, "an idempotency key belongs to one request", &name);
    let time = some_time();
    let key = IdempotencyKey::new(&name).under("results/").kept_for(time);
    let begun = now();
    let is_forgotten = async || Ok(add_once(&me.own, key.clone(), has_closure, 1).await?.0 > 1);
    me.until(time + secs(1), "a result is kept for its time", is_forgotten).await?;
    ensure(now() >= begun + time, "a result is kept for its time", (time, now() - begun));
    Ok(())
}

/// Repeats a request while the first one takes the last item. Its closure would then fail.
pub(super) async fn take_the_last(me: &Caller) -> Tried {
    let restricted = me.own.restricted_to("", Access::ReadWrite);
    for db in [&me.own, &restricted, &restricted] {
        let item = unique().to_string();
        db.put(item.clone(), "1").await?;
        let take = async |pause| {
            let (db, _) = UnreliableBackend::wrap(db);
            let taking = db.transact_once(IdempotencyKey::new(&item), 1, async |tx| {
                sleep(pause).await;
                tx.read_and_add(add(item.clone(), -1).at_least(0)).await
            });
            taking.await.map(|it| it.revision)
        };
        let revisions = try_join!(take(up_to(millis(20))), take(up_to(millis(300))))?;
        ensure(revisions.0 == revisions.1, "a repetition gets the first result", revisions);
    }
    Ok(())
}

/// Lets a closure stall in its turn, and a distant process contend with a busy one.
pub(super) async fn take_turns(me: &Caller) -> Tried {
    let count = |db: &Client| db.transact(async |tx| tx.read_and_add(add("hot", 1)).await);
    let (far, _) = UnreliableBackend::at_distance(&me.own, millis(100));
    let attempts = Cell::new(0);
    let is_passed = Cell::new(false);
    let stalling = pick(&[&me.own, &far]).transact(async |tx| {
        let sum = tx.read_and_add(add("hot", 1)).await?;
        if attempts.replace(attempts.get() + 1) < 2 {
            count(&me.own).await?;
        }
        while attempts.get() > 2 && !is_passed.get() {
            sleep(millis(100)).await;
        }
        Tried::Ok(sum)
    });
    let passing = async {
        me.until(secs(10), TURN, async || Ok(attempts.get() > 2)).await?;
        let done = me.within(secs(6), TURN, count(&me.own)).await;
        is_passed.set(true);
        done
    };
    let (last, first) = try_join!(stalling, passing)?;
    ensure(last.value > first.value, "transactions are serializable", (first, last));
    let busy = async {
        loop {
            count(&me.own).await?;
            sleep(millis(30)).await;
        }
    };
    tokio::select! {
        biased;
        failed = busy => failed,
        done = me.within(secs(8), TURN, count(&far)) => done.map(drop),
    }
}

/// Reads more keys than a waiter has room for, while fast transactions change the last of them.
pub(super) async fn read_much(me: &Caller) -> Tried {
    let key = |number: u64| format!("{number:02}/{:01500}", 0);
    let busy = async |number| {
        loop {
            me.own.transact(async |tx| tx.read_and_add(add(key(number), 1)).await).await?;
            sleep(millis(60)).await;
        }
    };
    let (far, _) = UnreliableBackend::at_distance(&me.own, millis(10));
    let summed = far.transact(async |tx| {
        for number in 0..9 {
            tx.read(key(number)).await?;
        }
        sleep(millis(200)).await;
        tx.write(put("sum", ""));
        Tried::Ok(())
    });
    tokio::select! {
        biased;
        failed = busy(7) => failed,
        failed = busy(8) => failed,
        done = me.within(secs(8), TURN, summed) => done.map(drop),
    }
}

/// Checks what counts as the same request, and as its result.
pub(super) async fn repeat(me: &Caller) -> Tried {
    let db = &me.own;
    let [old, new] = [r#"{"a":[{"x":1}],"b":2}"#, r#"{"b":2,"a":[{"y":null,"x":1}],"c":null}"#];
    let [one, same] = pick(&[[old, new], [new, old]]);
    let call = async |db: &Client, prefix: &'static str, request: &str, result: Option<i64>| {
        let request = serde_json::from_str::<serde_json::Value>(request).ok();
        let key = IdempotencyKey::new("call").under(prefix);
        db.transact_once(key, request, async |_| result.ok_or(Error::from(KvError::EmptyKey))).await
    };
    let failed = call(db, "p/", one, None).await;
    let has_failed = is_refused(failed, |it| matches!(it, Error::Refused(KvError::EmptyKey)))?;
    let both = [call(db, "p/", one, Some(1)).await?, call(db, "p/", same, Some(2)).await?];
    ensure(has_failed && both[0] == both[1], "a repetition gets the first result", both);
    let [left, right] =
        ["a", "b"].map(|it| db.restricted_to(Prefix::partial(it), Access::ReadWrite));
    for (db, prefix, own) in [(db, "q/", 3), (&left, "p/", 4), (&right, "p/", 5)] {
        let value = call(db, prefix, one, Some(own)).await?.value;
        ensure(value == own, "callers and prefixes have their own results", (own, value));
    }
    let mut first = None;
    for json in [one, same] {
        // The options of each put must stay with it, in both branches and at any depth.
        let inner = db.txn().when(create_revision("absent").greater(0)).then(put("x", "9"));
        let txn = db.txn().when(create_revision("absent").equals(0));
        let txn = txn.when(create_revision("stock").greater(0));
        let txn = txn.then(add("x", 9)).then(put("y", json)).or_else(put("n/a", "1"));
        let txn = txn.or_else(inner.or_else(add("n/b", 2))).or_else(add("n/c", 3));
        let done = txn.run_once("branch").await?;
        let sale = db.txn().then(add("stock", -1).at_least(0)).run_once("sale").await;
        let is_kept = is_refused(sale, is_unmet)?
            && (done.succeeded, done.failed_comparison) == (false, Some(1))
            && done.is_repeated == first.is_some()
            && *first.get_or_insert(done.header.revision) == done.header.revision;
        ensure(is_kept, "a failed comparison and a refused addition are results", done);
        db.put("stock", "5").await?;
    }
    let found = db.list(Range::prefix("n/")).await?;
    let is_right = found.iter().map(|it| number_in(Some(it))).eq(1..=3);
    ensure(is_right, "a transaction applies the operations of one branch", found);
    reach_limits(db).await
}

async fn reach_limits(db: &Client) -> Tried {
    let count = pick(&[129, 1_000, 1_001]);
    let large = db.transact(async |tx| {
        (0..=count).for_each(|it| tx.write(delete((it % count).to_string())));
        Ok(())
    });
    let is_large = |it: &Error| matches!(it, Error::Refused(KvError::TooManyOperations { .. }));
    let is_exact = is_refused(large.await, is_large)? == (count > 1_000);
    ensure(is_exact, "a closure may write 1,000 keys", count);
    let early = || {
        let inner = db.txn().then(Range::key("any").at_least(1 << 50));
        db.with_timeout(millis(300)).txn().then(inner).then(put("early", ""))
    };
    let sent = tokio::join!(early().commit(), early().run(), early().run_once("early"));
    ensure(db.get("early").await?.is_none(), "a transaction waits for its least revision", sent);
    Ok(())
}

const TURN: &str = "each transaction gets its turn";
