//! Caches and live values, compared with the store at their revisions.

mod feeds;
mod outages;

use std::time::Duration;

use quorate::recipes::{LiveConfig, LiveState, RecipeError, WorkFault};
use quorate::{CachedView, Client, Error, KeyValue, Range, add, delete, put};
use tokio::time::timeout;

pub(super) use self::feeds::feed;
pub(super) use self::outages::catch_up;
use super::number_in;
use super::runners::expect_problem;
use crate::caller::{AT_ONCE, Caller, SLACK, Tried, linger, tolerate, unique};
use crate::platform::{chance, ensure, now, pick, random, secs, with_shared};
use crate::unreliable::UnreliableBackend;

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
            let view = if chance(50) { cache.view()? } else { cache.at_least(revision).await? };
            check_view(db, &view).await?;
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
        Ok((cache.view()?, cache))
    };
    let ((first, cache), last) = tokio::try_join!(loading, changing)?;
    let last = cache.at_least(last.header.revision).await?;
    check_view(&me.own, &first).await?;
    check_view(&me.own, &last).await?;
    let parse = |_: &[u8]| -> Tried<i64> { std::panic::resume_unwind(Box::new("a bug")) };
    let state = LiveConfig::open(&me.own, "values/0", -1, parse).await?.state();
    ensure(is_bad_value(&state), "a panic of a parser makes a value invalid", state);
    Ok(())
}

/// Starts a cache while the cluster cannot be reached, and a value has a typing error.
pub(super) async fn restart(me: &Caller) -> Tried {
    let (db, backend) = UnreliableBackend::wrap(&me.without_gaps());
    let valid = db.txn().then(put("values/0", "7")).commit().await?.header.revision;
    db.txn().then(put("values/0", "7O")).then(put("values/1", "O")).commit().await?;
    db.put("values/0", "7OO").await?;
    backend.cut(secs(2));
    let cache = db.typed::<i64>("values/").cache();
    let early = cache.get("2");
    let waits = early.is_err() == db.loading_cache().is_some();
    ensure(waits, "a cache that is not loaded has no result", early);
    me.within(secs(3), "a cache outlasts outages and compactions", db.caches_loaded()).await?;
    let found = (cache.get("0"), cache.get("1"));
    // The history has had that value if it still has it.
    db.get(Range::key("values/0").revision(valid)).await?;
    let is_right = matches!(&found.0, Ok(Some(it)) if **it == 7) && is_bad_value(&found.1);
    ensure(is_right, "a new cache has the last valid values, and never a missing key", found);
    expect_problem(me, &db, |it| matches!(it, WorkFault::MalformedValues(2)));
    let seen = cache.revision();
    db.txn().then(put("values/0", "8")).then(delete("values/1")).commit().await?;
    let repaired = async || Ok(cache.changed(seen).await?.invalid().count() == 0);
    me.until(AT_ONCE, "a change of a cache can be awaited", repaired).await?;
    let problems = db.work_report().problems();
    ensure(problems.is_empty(), "a repair ends the problem of a cache", problems);
    Ok(())
}

fn is_bad_value<T>(result: &Tried<T>) -> bool {
    matches!(result, Err(Error::Recipe(RecipeError::BadValue { .. })))
}

async fn check_view(db: &Client, view: &CachedView<i64>) -> Tried {
    let stored = db.list(Range::prefix("values/").revision(view.revision())).await?;
    let is_invalid = |kv: &&KeyValue| kv.value == "invalid";
    let has = |kv: &KeyValue| match view.get(&kv.key["values/".len()..]) {
        Ok(Some(value)) => is_invalid(&kv) || *value == number_in(Some(kv)),
        missing => is_invalid(&kv) && is_bad_value(&missing),
    };
    let is_equal = stored.iter().all(has)
        && view.iter().count() == stored.len()
        && view.invalid().count() == stored.iter().filter(is_invalid).count();
    ensure(is_equal, "a cache equals the store at its revision", stored);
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
    let state = match (present, &known) {
        (Some(stored), _) => wait_for_change(me, live, stored.mod_revision - 1).await,
        (None, Ok(known)) if *known.value != -1 => wait_for_change(me, live, known.revision).await,
        (None, _) => live.state(),
    };
    let revision = match &state {
        Err(Error::Recipe(RecipeError::BadValue { revision, .. })) => *revision,
        state => state.as_ref().map_err(Error::clone)?.revision,
    };
    let is_right = match (db.get(Range::key("values/0").revision(revision)).await?, &state) {
        (None, Ok(state)) => *state.value == -1 && state.problem.is_none(),
        (Some(stored), Ok(state)) if stored.value == "invalid" => {
            state.problem.is_some() && *state.value != -1
        }
        (Some(stored), Ok(state)) => {
            *state.value == number_in(Some(&stored)) && state.problem.is_none()
        }
        (stored, Err(_)) => stored.is_some_and(|stored| {
            let was_known = |it: &LiveState<i64>| stored.create_revision <= it.revision;
            stored.value == "invalid" && !known.as_ref().is_ok_and(was_known)
        }),
    };
    ensure(is_right, "a live value is the last valid one, or the default", state);
    Ok(())
}

/// Returns the first state after a revision, also if no valid value is known in it.
async fn wait_for_change(me: &Caller, live: &LiveConfig<i64>, after: i64) -> Tried<LiveState<i64>> {
    if live.state().is_ok() {
        // A value that is valid once stays so, unless its key is deleted and created again.
        let changed = tokio::time::timeout(AT_ONCE, live.changed(after)).await;
        me.expect(
            changed.is_ok() || live.state().is_err(),
            "a live value wakes its waiters",
            after,
        );
    }
    let has_changed = async || {
        Ok(match live.state() {
            Err(Error::Recipe(RecipeError::BadValue { revision, .. })) => revision > after,
            state => state?.revision > after,
        })
    };
    me.until(AT_ONCE, "a live value follows its key", has_changed).await?;
    live.state()
}
