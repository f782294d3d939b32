//! Random closures. Each must do what it would do alone on the store just before its commit.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use quorate::api::{SortOrder, SortTarget};
use quorate::recipes::{AsyncTransaction, RecipeError};
use quorate::{
    Client, Error, Pending, Range, Txn, add, delete, delete_prefix, put, put_next, version,
};
use quorate_kv_api::extended::parse_number;
use quorate_kv_api::{KvError, Query, Response};
use tokio::time::sleep;
use tokio::try_join;

use crate::caller::{Caller, Tried, is_refused, unique};
use crate::intercept::{InnerBackend, Interceptor};
use crate::platform::{chance, ensure, millis, pick, random};

type NumberRows = BTreeMap<String, i64>;

#[derive(Clone, Copy, PartialEq, Debug)]
enum ClosureStep {
    /// Reads a key and a prefix at once.
    ReadBoth(&'static str, &'static str),
    Read(&'static str),
    List(&'static str),
    /// Reads so many keys of a prefix, in an order.
    Page(&'static str, SortOrder, usize),
    Put(&'static str, i64),
    Delete(&'static str),
    Clear(&'static str),
    Add(&'static str),
    /// Adds twice without reading.
    Bump(&'static str),
    /// Reads do not see an appended key, and the others end the call, so these come last.
    Count,
    Append,
    Overdraw,
    Require,
    Fail,
}

use ClosureStep::{
    Add, Append, Bump, Clear, Count, Delete, Fail, List, Overdraw, Page, Put, Read, ReadBoth,
    Require,
};

pub(in super::super) async fn run_programs(me: &Caller) -> Tried {
    let own = &me.own;
    let db = &ForgetfulBackend.before(own);
    let rows = (0..pick(&[4, 34, 40, 140])).map(|it| put(format!("r/a{it}"), "1"));
    let filling = db.transact(async |tx| {
        rows.clone().for_each(|it| tx.write(it));
        Tried::Ok(())
    });
    filling.await?;
    // Alone, so that no other conflict hides one that is overlooked.
    for intrusion in [
        own.txn().then(delete("r/a0")),
        own.txn().then(add("r/a3", 1)),
        own.txn().then(delete("r/a2")).then(put(pick(&["r/a", "r/az"]), "1")),
    ] {
        run(me, db, &[List("r/a"), draw(), Count], (1, intrusion)).await?;
    }
    let call = async || {
        for _ in 0..3 {
            // The common key brings them into one group.
            let mut steps = vec![if chance(80) { Add("r/hot") } else { Read("r/hot") }];
            steps.extend((0..pick(&[1, 2, 5])).map(|_| draw()));
            let last = pick(&[Count, Count, Append, Append, Overdraw, Require, Fail]);
            steps.extend(chance(50).then_some(last));
            let key = pick(&KEYS);
            let txn = own.txn();
            let intrusion = if chance(50) { txn.then(delete(key)) } else { txn.then(add(key, 1)) };
            run(me, db, &steps, (random(0..8), intrusion)).await?;
        }
        Ok(())
    };
    try_join!(call(), call(), call(), call(), call()).map(drop)
}

fn draw() -> ClosureStep {
    let key = pick(&KEYS);
    let prefix = pick(&["r/", "r/a", "r/b", "r/b/log/0"]);
    let clear = Clear(pick(&["r/a1", "r/b"]));
    let read = pick(&[Read(key), Read(COUNTER), ReadBoth(key, prefix)]);
    let page = Page(prefix, pick(&[SortOrder::Ascend, SortOrder::Descend]), pick(&[1, 2, 3, 36]));
    let set = Put(key, unique());
    pick(&[read, read, List(prefix), page, page, set, Delete(key), clear, Add(key), Bump(key)])
}

/// Commits `intrusion` at the end of the attempt with the number `hit`.
async fn run(
    me: &Caller,
    db: &Client,
    steps: &[ClosureStep],
    (hit, intrusion): (u64, Txn),
) -> Tried {
    let writes = steps.iter().any(|it| !matches!(it, Read(_) | List(_) | Page(..) | ReadBoth(..)));
    let mark = format!("marks/{}", unique());
    let attempts = Cell::new(0);
    let intrusion = Cell::new(Some(intrusion));
    let done = db.transact(async |tx| {
        let mut seen = Vec::new();
        for step in steps {
            seen.push(execute(tx, *step).await?);
        }
        writes.then(|| tx.write(put(mark.clone(), "")));
        attempts.set(attempts.get() + 1);
        if attempts.get() == hit
            && let Some(intrusion) = intrusion.take()
        {
            intrusion.commit().await?;
        } else if chance(3) {
            // It loses its turn.
            sleep(millis(600)).await;
        }
        if steps.contains(&Fail) { Err(Error::from(KvError::KeyNotFound)) } else { Ok(seen) }
    });
    let done = done.await;
    let is_due: fn(&Error) -> bool = match steps.last() {
        Some(Overdraw) => |it| matches!(it, Error::Refused(KvError::OutOfBounds { .. })),
        Some(Fail) => |it| matches!(it, Error::Refused(KvError::KeyNotFound)),
        Some(Require) => {
            |it| matches!(it, Error::Recipe(RecipeError::RequirementFailed { index: 1, .. }))
        }
        _ => {
            let done = done?;
            let list = |at| me.own.list(Range::prefix("r/").revision(at));
            let both = try_join!(list(done.revision - i64::from(writes)), list(done.revision))?;
            let [mut rows, after] =
                [both.0, both.1].map(|it| numbers(it.into_iter().map(|it| (it.key, it.value))));
            let seen = Vec::from_iter(steps.iter().map(|it| model(&mut rows, *it, done.revision)));
            ensure(seen == done.value, "transactions are serializable", (steps, seen, done));
            ensure(rows == after, "a commit has the writes of its closure", (steps, rows, after));
            return Ok(());
        }
    };
    let is_void = is_refused(done, is_due)? && me.own.get(mark).await?.is_none();
    ensure(is_void, "a refused transaction writes nothing", steps);
    Ok(())
}

/// Returns what the step reads.
async fn execute(tx: &mut AsyncTransaction, step: ClosureStep) -> Tried<NumberRows> {
    match step {
        ReadBoth(key, prefix) => {
            let (one, all) = try_join!(tx.read(key), tx.read_prefix(prefix))?;
            return Ok(numbers(all.into_iter().chain(one.map(|it| (key.into(), it)))));
        }
        Read(key) => return Ok(numbers(tx.read(key).await?.map(|it| (key.into(), it)))),
        List(prefix) => return tx.read_prefix(prefix).await.map(numbers),
        Page(prefix, order, limit) => {
            let range = Range::prefix(prefix).sort(SortTarget::Key, order).limit(limit as i64);
            return tx.read_range(range).await.map(numbers);
        }
        Add(key) => return Ok([(key.to_owned(), tx.read_and_add(add(key, 1)).await?)].into()),
        Put(key, number) => tx.write(put(key, number.to_string())),
        Delete(key) => tx.write(delete(key)),
        Clear(prefix) => tx.write(delete_prefix(prefix)),
        Bump(key) => (0..2).for_each(|_| tx.write(add(key, 1).at_least(1))),
        Count => tx.write(add(COUNTER, 1).at_least(1)),
        Append => tx.write(put_next("r/b/log/", "1")),
        Overdraw => {
            chance(50).then(|| tx.write(delete_prefix(COUNTER)));
            tx.write(add(COUNTER, 1).at_most(0));
        }
        Require => (0..3).for_each(|it| tx.require(version("absent").equals(it))),
        Fail => {}
    }
    Ok(NumberRows::new())
}

fn model(rows: &mut NumberRows, step: ClosureStep, revision: i64) -> NumberRows {
    match step {
        Add(key) => *rows.entry(key.to_owned()).or_default() += 1,
        Bump(key) => *rows.entry(key.to_owned()).or_default() += 2,
        Put(key, number) => _ = rows.insert(key.to_owned(), number),
        Delete(key) => _ = rows.remove(key),
        Clear(prefix) => rows.retain(|key, _| !key.starts_with(prefix)),
        Count => *rows.entry(COUNTER.to_owned()).or_default() += 1,
        Append => _ = rows.insert(format!("r/b/log/{revision:019}-0000001"), 1),
        _ => {}
    }
    let is_read = |it: &str| match step {
        ReadBoth(key, prefix) => it == key || it.starts_with(prefix),
        Read(key) | Add(key) => it == key,
        List(prefix) | Page(prefix, ..) => it.starts_with(prefix),
        _ => false,
    };
    let read = rows.iter().filter(|it| is_read(it.0)).map(|it| (it.0.clone(), *it.1));
    match step {
        Page(_, SortOrder::Descend, limit) => read.rev().take(limit).collect(),
        Page(_, _, limit) => read.take(limit).collect(),
        _ => read.collect(),
    }
}

fn numbers(pairs: impl IntoIterator<Item = (bytes::Bytes, bytes::Bytes)>) -> NumberRows {
    let pairs = pairs.into_iter();
    pairs.map(|it| (it.0.escape_ascii().to_string(), parse_number(&it.1).unwrap_or(-1))).collect()
}

/// Refuses some reads at a pinned revision, as after a compaction.
#[derive(Clone)]
struct ForgetfulBackend;

impl Interceptor for ForgetfulBackend {
    fn query(&self, to: &InnerBackend, query: Query, timeout: Duration) -> Pending<Response> {
        match &query {
            Query::Range(read) if read.range.revision > 0 && chance(3) => {
                let requested = read.range.revision;
                let compact_revision = read.range.revision + 1;
                Pending::ready(Err(KvError::Compacted { requested, compact_revision }.into()))
            }
            _ => to.query(query, timeout),
        }
    }
}

/// Some are the first key of a prefix, or the first one after it.
const KEYS: [&str; 6] = ["r/a1", "r/a11", "r/a2", "r/b", "r/b1", "r/c"];
const COUNTER: &str = "r/b/count";
