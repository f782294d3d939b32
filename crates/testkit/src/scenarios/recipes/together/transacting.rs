//! Transactions that queue, form groups and take turns, and the indexes that they keep.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use quorate::recipes::{AsyncTransaction, Mutex, RecipeError, Session};
use quorate::typed::{Indexed, PageQuery};
use quorate::{Client, Error, KeyValue, add, put_with_ttl, version};
use quorate_kv_api::extended::parse_number;

use super::tenant::{self, HOME};
use super::{Feature, Outcome, repeat};
use crate::actors::actor::Actor;
use crate::actors::record::RunHistory;
use crate::ensure;
use crate::oracle::facts::Facts;
use crate::sim::millis;

pub(super) const FEATURE: Feature = Feature {
    actors: &[
        |me| repeat(me.through(tenant::user), 1_500, step),
        |me| repeat(me.through(tenant::owner), 1_500, step),
    ],
    trial,
    audit,
    ..Feature::NONE
};

/// Runs transactions of two processes at once. Some are slow, refused, or dropped halfway.
fn step(me: &Actor) -> Outcome {
    let handles = [me.db(), me.db()];
    let call = async |db: &Client| match me.random(0..10) {
        0 | 1 => rename(me, db).await,
        2 => draw_ticket(me, db, millis(me.random(0..400))).await,
        3 => {
            let mut drawing = Box::pin(draw_ticket(me, db, Duration::ZERO));
            let mut over = db.after(millis(me.random(0..30)));
            poll_fn(|context| match over.poll_result(context) {
                Poll::Pending => drawing.as_mut().poll(context),
                Poll::Ready(over) => Poll::Ready(Ok(over?)),
            })
            .await
        }
        _ => draw_ticket(me, db, Duration::ZERO).await,
    };
    run_all(me, [0, 0, 0, 1, 1].map(|index| call(&handles[index])))
}

/// Counts up, and stores the number under a name of its own.
async fn draw_ticket(me: &Actor, db: &Client, takes: Duration) -> Outcome {
    let is_refused = me.random(0..12) == 0;
    let key = format!("{TICKETS}{:x}", me.random(0..1 << 40));
    let drawn = db.transact(async |tx: &mut AsyncTransaction| {
        tx.require(version("s/never").equals(i64::from(is_refused)));
        let number = tx.read_and_add(add(COUNT, 1)).await?;
        if !takes.is_zero() {
            db.after(takes).await?;
        }
        tx.write(put_with_ttl(key.clone(), number.to_string(), millis(1)));
        Ok(number)
    });
    match drawn.await {
        Err(Error::Recipe(RecipeError::RequirementFailed { index: 0, .. })) if is_refused => {}
        other => {
            let drawn = other?;
            ensure!(!is_refused, "{key} was drawn against its requirement");
            me.note("drew", format!("{HOME}{key} {} {}", drawn.value, drawn.revision));
        }
    }
    Ok(())
}

/// Changes a value with a unique index, and compares the index with the values.
async fn rename(me: &Actor, db: &Client) -> Outcome {
    let names: Indexed<u64> = db.typed("s/names/").indexed("s/by/")?.unique("it", u64::to_string);
    let name = me.random(0..3).to_string();
    let value = me.random(0..3);
    match me.random(0..5) {
        0 => drop(names.delete(&name).await?),
        1 => drop(db.typed("s/names/").put_with_ttl(&name, &value, millis(500)).await?),
        2 => match db.txn().then_insert(&names, &name, &value).commit().await {
            Err(Error::Recipe(
                RecipeError::NotUnique { .. } | RecipeError::AlreadyExists { .. },
            )) => {}
            other => drop(other?),
        },
        _ => match names.put(&name, &value).await {
            Err(Error::Recipe(RecipeError::NotUnique { .. })) => {}
            other => drop(other?),
        },
    }
    let found = names.find("it", &value.to_string(), PageQuery::all()).await?;
    let mut all = names.page(PageQuery::all().revision(found.revision)).await?.entries;
    all.retain(|entry| entry.value == value);
    ensure!(all == found.entries, "the index has {found:?} instead of {all:?}");
    Ok(())
}

fn trial(me: &Actor) -> Outcome {
    if me.random(0..2) == 0 { slow_process_gets_its_turn(me) } else { tasks_share_a_session(me) }
}

fn slow_process_gets_its_turn(me: &Actor) -> Outcome {
    let attempts = Cell::new(0);
    let is_done = Cell::new(false);
    let contend = async |is_slow: bool| -> Outcome {
        let db = tenant::user(me.db());
        while !is_done.get() {
            let count = db.transact(async |tx| {
                attempts.set(attempts.get() + u32::from(is_slow));
                tx.read_and_add(add("s/busy", 1)).await?;
                db.after(millis(if is_slow { 60 } else { 20 })).await
            });
            count.await.inspect_err(|_| is_done.set(true))?;
            is_done.set(is_done.get() || is_slow);
        }
        Ok(())
    };
    run_all(me, [contend(false), contend(true)])?;
    ensure!(attempts.get() <= 6, "a slow transaction takes {} attempts", attempts.get());
    Ok(())
}

fn tasks_share_a_session(me: &Actor) -> Outcome {
    let db = tenant::user(me.db());
    let mutex = Mutex::new(&Session::start(&db, Duration::from_secs(3)).wait()?, "s/mutex");
    let next = Cell::new(0);
    let hold = async |number: u32| -> Outcome {
        let _guard = mutex.lock().await?;
        ensure!(next.get() <= number, "task {number} gets the lock after a later one");
        next.set(number);
        db.after(millis(5)).await?;
        ensure!(next.get() == number, "task {number} shares its lock");
        Ok(())
    };
    run_all(me, [0, 1, 2].map(hold))
}

/// Checks that the one ticket of each revision continues the count, and that callers got theirs.
fn audit(history: &RunHistory, facts: &Facts<'_>) -> Outcome {
    let number = |kv: &Option<KeyValue>| kv.as_ref().and_then(|kv| parse_number(&kv.value));
    let mut by_revision: BTreeMap<i64, Vec<i64>> = BTreeMap::new();
    let mut keys = BTreeSet::new();
    let mut drawn = BTreeSet::new();
    for change in facts.changes_of(&format!("{HOME}{TICKETS}")) {
        let Some(ticket) = number(&change.now).filter(|_| !facts.is_of_restore(change)) else {
            continue;
        };
        ensure!(keys.insert(&change.key), "a transaction was committed twice: {change:?}");
        drawn.insert(format!("{} {ticket} {}", change.key.escape_ascii(), change.at.0));
        by_revision.entry(change.at.0).or_default().push(ticket);
    }
    for change in facts.changes_of(&format!("{HOME}{COUNT}")).filter(|it| !facts.is_of_restore(it))
    {
        let tickets = by_revision.remove(&change.at.0).unwrap_or_default();
        ensure!(tickets.len() <= 1, "the tickets {tickets:?} share a revision");
        let counted = number(&change.before).unwrap_or(0) + 1..=number(&change.now).unwrap_or(0);
        ensure!(tickets.iter().copied().eq(counted), "tickets {tickets:?} for {change:?}");
    }
    let lost = history.notes("drew").iter().find(|ticket| !drawn.contains(*ticket));
    ensure!(lost.is_none(), "the acknowledged ticket {lost:?} was not committed");
    Ok(())
}

/// Runs calls at once to their ends. A broken promise counts before a failed request.
pub(super) fn run_all<const N: usize>(
    me: &Actor,
    calls: [impl Future<Output = Outcome>; N],
) -> Outcome {
    let mut calls = Vec::from(calls.map(Box::pin));
    let mut errors = Vec::new();
    me.block_on(poll_fn(|context| {
        calls.retain_mut(|it| {
            it.as_mut().poll(context).map(|it| errors.extend(it.err())).is_pending()
        });
        if calls.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    }));
    errors.into_iter().min_by_key(|it| (it.location().is_none(), it.is_fault())).map_or(Ok(()), Err)
}

const COUNT: &str = "s/count";
const TICKETS: &str = "s/ticket/";
