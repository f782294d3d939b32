//! Fences of transactions, in both their forms.

use quorate::api::Fence;
use quorate::recipes::{Election, Mutex, RecipeError, Semaphore, Session};
use quorate::{Client, Error, add, put, version};
use tokio::try_join;

use super::number_in;
use crate::caller::{AT_ONCE, Caller, Tried, is_refused};
use crate::platform::{chance, ensure, secs};

/// Returns whether a fence holds.
pub(super) async fn holds(db: &Client, fence: Fence) -> Tried<bool> {
    if chance(50) {
        return Ok(db.txn().when(fence.as_condition()).commit().await?.succeeded);
    }
    Ok(!is_refused(db.txn().fenced(fence).commit().await, is_fence_lost)?)
}

pub(super) fn is_fence_lost(error: &Error) -> bool {
    matches!(error, Error::Recipe(RecipeError::RequirementFailed { .. }))
}

/// Lets a former holder write, and then the next one under the same idempotency key.
pub(super) async fn write_late(me: &Caller) -> Tried {
    let db = &me.own;
    let session = Session::start(db, secs(10)).await?;
    let mutex = Mutex::new(&session, "mutex");
    let old = mutex.lock().await?;
    let lost = old.held();
    old.unlock().await?;
    let new = mutex.lock().await?;
    let is_expected = chance(50);
    let count = |fence: Fence| {
        let txn = db.txn().fenced(fence).when(version("never").equals(i64::from(!is_expected)));
        txn.then(add("count", 1)).or_else(add("count", 10))
    };
    let refused = [
        is_refused(count(lost.clone()).commit().await, is_fence_lost)?,
        is_refused(count(lost).run_once("once").await, is_fence_lost)?,
    ];
    let found = db.get("count").await?;
    ensure(refused == [true; 2] && found.is_none(), "a lost fence stops both branches", found);
    let outcome = count(new.held()).run_once("once").await?;
    let sum = number_in(db.get("count").await?.as_ref());
    let is_right = outcome.succeeded == is_expected && outcome.response.responses.len() == 1;
    let is_right = is_right && sum == if is_expected { 1 } else { 10 };
    ensure(is_right, "a fence that holds changes no result", outcome);
    db.txn().fenced(&new).then(put("done", "")).commit().await.map(drop)
}

/// Takes locks whose names are prefixes of each other, the longer ones first.
pub(super) async fn nest_names(me: &Caller) -> Tried {
    const PROMISE: &str = "a lock counts only the keys of its own name";
    let start = || Session::start(&me.own, secs(10));
    let (inner, outer) = try_join!(start(), start())?;
    let _below = try_join!(
        Mutex::new(&inner, "mutex/eu").lock(),
        Semaphore::new(&inner, "permits/eu", 2).acquire(),
        Election::new("planner/eu").campaign(&inner, "eu"),
    )?;
    let leader = Election::new("planner").leader(&me.own).await?;
    ensure(leader.is_none(), PROMISE, leader);
    let taking = async {
        try_join!(
            Mutex::new(&outer, "mutex").lock(),
            Semaphore::new(&outer, "permits", 1).acquire(),
            Election::new("planner").campaign(&outer, "all"),
        )
    };
    me.within(AT_ONCE, PROMISE, taking).await.map(drop)
}
