//! Caches and live values, compared with the store at their revisions.

mod feeds;
mod outages;

use std::time::Duration;

use quorate::recipes::LiveConfig;
use quorate::{Client, Range, add, delete, put};
use tokio::time::timeout;

pub(super) use self::feeds::feed;
pub(super) use self::outages::catch_up;
use super::number_in;
use crate::caller::{AT_ONCE, Caller, SLACK, Tried, linger, tolerate, unique};
use crate::platform::{chance, ensure, now, pick, random, secs, with_shared};

/// The time and the revision of each acknowledged write.
#[derive(Default)]
struct Writes(Vec<(Duration, i64)>);

pub(super) async fn follow(me: &Caller) -> Tried {
    // Only its own caller changes some caches, so they are idle in between.
    let is_shared = chance(40);
    let db = if is_shared { &me.db } else { &me.own };
    let cache = db.typed::<i64>("values/").cached().await?;
    let live = LiveConfig::from_text(db, "values/0", -1).await?;
    for _ in 0..15 {
        linger().await;
        let age = cache.age();
        me.expect(age < secs(1) + SLACK, "a cache is young on a healthy cluster", age);
        let due =
            with_shared(|it: &mut Writes| it.0.iter().rfind(|it| it.0 + age < now()).copied());
        ensure(
            due.is_none_or(|it| it.1 <= cache.revision()),
            "a cache has all writes before its age",
            (due, age),
        );
        ensure(
            cache.failure().is_none(),
            "a cache outlasts outages and compactions",
            cache.failure(),
        );
        let step = async {
            let revision = write(db).await?;
            let view = if chance(50) { cache.view() } else { cache.at_least(revision).await? };
            let stored = db.list(Range::prefix("values/").revision(view.revision())).await?;
            let (valid, invalid): (Vec<_>, Vec<_>) =
                stored.iter().partition(|it| it.value != "invalid");
            let is_equal =
                valid.iter().map(|it| number_in(Some(it))).eq(view.iter().map(|it| *it.1));
            ensure(
                is_equal && invalid.len() == view.invalid().count(),
                "a cache equals the store at its revision",
                &stored,
            );
            let reached = cache.at_least(revision).await?.revision();
            ensure(
                reached >= revision,
                "a cache has at least the revision that was awaited",
                reached,
            );
            check_live(me, db, &live).await
        };
        let _abandoned = timeout(secs(pick(&[1, 100, 100, 100])), tolerate(step)).await;
    }
    Ok(())
}

/// Loads a cache in several parts, while all its keys change together.
pub(super) async fn load(me: &Caller) -> Tried {
    let change = async || {
        let keys = (0..12).map(|number| add(format!("values/{number}"), 1));
        keys.fold(me.own.txn(), |txn, it| txn.then(it)).commit().await
    };
    change().await?;
    let changing = async {
        change().await?;
        change().await
    };
    let loading = async {
        let cache = me.own.typed::<i64>("values/").cached().await?;
        Ok((cache.view(), cache))
    };
    let ((first, cache), last) = tokio::try_join!(loading, changing)?;
    let last = cache.at_least(last.header.revision).await?;
    for view in [first, last] {
        let stored = me.own.list(Range::prefix("values/").revision(view.revision())).await?;
        let is_equal = stored.iter().map(|it| number_in(Some(it))).eq(view.iter().map(|it| *it.1));
        ensure(is_equal, "a cache equals the store at its revision", stored);
    }
    let parse = |_: &[u8]| -> Tried<i64> { std::panic::resume_unwind(Box::new("a bug")) };
    let state = LiveConfig::open(&me.own, "values/0", -1, parse).await?.state();
    ensure(state.problem.is_some(), "a panic of a parser makes a value invalid", state);
    Ok(())
}

async fn write(db: &Client) -> Tried<i64> {
    let mut txn = db.txn().then(put("other", ""));
    for key in
        (0..4).filter(|it| chance(if *it == 0 { 80 } else { 40 })).map(|it| format!("values/{it}"))
    {
        txn = match random(0..4) {
            0 => txn.then(delete(key)),
            1 => txn.then(put(key, "invalid")),
            _ => txn.then(put(key, unique().to_string())),
        };
    }
    let revision = txn.commit().await?.header.revision;
    with_shared(|it: &mut Writes| it.0.push((now(), revision)));
    Ok(revision)
}

async fn check_live(me: &Caller, db: &Client, live: &LiveConfig<i64>) -> Tried {
    let known = live.state();
    let present = db.get("values/0").await?;
    let state = match present.map(|it| it.mod_revision) {
        Some(revision) => {
            me.within(AT_ONCE, "a live value follows its key", live.changed(revision - 1)).await?
        }
        None if *known.value != -1 => {
            me.within(AT_ONCE, "a live value follows its key", live.changed(known.revision)).await?
        }
        None => live.state(),
    };
    let is_right = match db.get(Range::key("values/0").revision(state.revision)).await? {
        None => *state.value == -1 && state.problem.is_none(),
        Some(stored) if stored.value == "invalid" => {
            let was_kept = *known.value != -1 && stored.create_revision <= known.revision;
            state.problem.is_some() && (*state.value != -1 || !was_kept)
        }
        stored => *state.value == number_in(stored.as_ref()) && state.problem.is_none(),
    };
    ensure(is_right, "a live value is the last valid one, or the default", state);
    Ok(())
}
