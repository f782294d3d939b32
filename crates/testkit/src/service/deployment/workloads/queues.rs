//! Queues and barriers.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::pin::pin;

use quorate::Error;
use quorate::recipes::{
    Barrier, DoubleBarrier, Election, Jobs, Mutex, PriorityQueue, Queue, Session,
};
use tokio::time::{sleep, timeout};
use tokio::try_join;

use super::keeps_waiting;
use crate::service::deployment::caller::{AT_ONCE, Caller, SLACK, Tried, abandon, unique};
use crate::service::deployment::pods::{chance, up_to};
use crate::service::journal::ensure;
use crate::service::links::LINKS;
use crate::sim::secs;

pub(super) async fn take(me: &Caller) -> Tried {
    let sorted = PriorityQueue::new(&me.own, "sorted");
    for (before, (priority, item)) in
        (0_u64..).zip([(10, "b"), (9, "a"), (10, "c"), (u32::MAX, "d")])
    {
        let added = sorted.add(priority, item).await;
        if matches!(added, Ok(()) | Err(Error::TimedOut)) {
            let is_right = sorted.count().await? == before + u64::from(added.is_ok());
            ensure(is_right, "an item is added once, and not after a timeout", &added);
        }
        added?;
    }
    let taken =
        [sorted.take().await?, sorted.take().await?, sorted.try_take().await?.unwrap_or_default()];
    ensure(taken == ["a", "b", "c"], "a queue hands out its items in order", taken);
    let queue = Queue::new(&me.own, "queue");
    let consume = async || match abandon(queue.take()).await {
        None => queue.take_timeout(secs(2) + SLACK).await,
        taken => taken.transpose(),
    };
    let produce = async {
        queue.add("a").await?;
        sleep(up_to(secs(1))).await;
        queue.add("b").await
    };
    let ((), one, other, third) = try_join!(produce, consume(), consume(), consume())?;
    let taken = Vec::from_iter([one, other, third].into_iter().flatten());
    ensure(
        BTreeSet::from_iter(&taken).len() == taken.len(),
        "a queue hands out each item once",
        &taken,
    );
    me.expect(taken.len() == 2, "a queue hands out each item once", taken);
    Ok(())
}

pub(super) async fn meet(me: &Caller) -> Tried {
    let barrier = Barrier::new(&me.own, "barrier");
    let keeper = Session::open(&me.own, 10).await?;
    barrier.hold_with(&keeper).await?;
    // How many callers have come to each of the two points.
    let arrivals = [Cell::new(0), Cell::new(0)];
    let arrive = async |point: usize| {
        sleep(up_to(secs(2))).await;
        arrivals[point].set(arrivals[point].get() + 1);
    };
    let meeting = async || {
        let session = Session::open(&me.own, 10).await?;
        barrier.wait().await?;
        ensure(keeper.is_lost(), "a barrier lets no caller pass early", &barrier);
        arrive(0).await;
        let round = DoubleBarrier::new(&session, "double", 3).enter().await?;
        ensure(arrivals[0].get() == 3, "a barrier lets no caller pass early", &arrivals);
        arrive(1).await;
        round.leave().await?;
        me.expect(arrivals[1].get() == 3, "a barrier lets no caller pass early", &arrivals);
        Ok(())
    };
    let opening = async {
        DoubleBarrier::new(&keeper, "double", 3).enter_timeout(secs(2)).await?;
        keeper.clone().close().await
    };
    me.within(secs(7), "a barrier opens", async {
        try_join!(meeting(), meeting(), meeting(), opening)
    })
    .await
    .map(drop)
}

/// Lets a second pair arrive at a double barrier while the first one is inside.
pub(super) async fn meet_again(me: &Caller) -> Tried {
    let session = Session::open(&me.own, 10).await?;
    let barrier = DoubleBarrier::new(&session, "double", 2);
    let enter = async || try_join!(barrier.enter(), barrier.enter());
    let (one, other) = me.within(secs(1), "a barrier opens", enter()).await?;
    let first = [one.round(), other.round()];
    let (early, late) = if chance(50) { (one, other) } else { (other, one) };
    drop(early);
    let mut entering = pin!(enter());
    keeps_waiting(me, &mut entering).await?;
    drop(late);
    let (one, other) = me.within(secs(1), "a barrier opens", entering).await?;
    let next = [one.round(), other.round()];
    let is_right = first[0] == first[1] && first[1] < next[0] && next[0] == next[1];
    ensure(is_right, "each round of a barrier has one number, which grows", (first, next));
    Ok(())
}

/// Opens a barrier and closes it again while its waiter is not polled.
pub(super) async fn close_again(me: &Caller) -> Tried {
    let barrier = Barrier::new(&me.own, "barrier");
    let session = Session::open(&me.own, 10).await?;
    let closed = [barrier.hold().await?, barrier.hold_with(&session).await?];
    session.close().await?;
    let is_open = barrier.wait_timeout(AT_ONCE).await?;
    ensure(closed == [true, false] && !is_open, "a closed barrier stays as it is", closed);
    let mut waiting = barrier.wait();
    keeps_waiting(me, &mut waiting).await?;
    let changed = [barrier.release().await?, barrier.release().await?, barrier.hold().await?];
    ensure(changed == [true, false, true], "a barrier reports whether it has changed", changed);
    let passed = timeout(SLACK, waiting).await.ok().transpose()?;
    me.expect(passed.is_some(), "a waiter passes a barrier that has closed again", barrier);
    Ok(())
}

/// Looks without waiting for what another client has just written, perhaps through another member.
pub(super) async fn look_at_once(me: &Caller) -> Tried {
    let name = unique().to_string();
    let own = me.db.namespaced(name.clone());
    // A new client knows no address but the name.
    let resolves = || LINKS.with_borrow(|links| !links.is_dns_down);
    let (has_resolved, other) = (resolves(), me.env.connect().await);
    if !(has_resolved && resolves()) {
        return Ok(());
    }
    let other = other?.namespaced(format!("queues/{name}"));
    let (session, rival) = try_join!(Session::open(&own, 60), Session::open(&other, 60))?;
    let election = Election::new("election");
    for _ in 0..4 {
        Jobs::new(&other, "jobs").enqueue(&"job".into()).await?;
        let job = Jobs::new(&own, "jobs").claim_timeout(AT_ONCE).await?;
        Queue::new(&other, "queue").add("item").await?;
        let item = Queue::new(&own, "queue").try_take().await?;
        let leadership = election.campaign(&rival, "rival").await?;
        let leader = election.leader(&own).await?;
        leadership.resign().await?;
        Mutex::new(&rival, "mutex").lock().await?.unlock().await?;
        let guard = Mutex::new(&session, "mutex").try_lock().await?;
        let found = [job.is_some(), item.is_some(), leader.is_some(), guard.is_some()];
        me.expect(found == [true; 4], "a recipe sees every acknowledged write", found);
    }
    Ok(())
}
