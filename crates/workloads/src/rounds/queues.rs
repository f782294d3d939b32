//! Queues and barriers.

mod crowds;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use quorate::recipes::{
    Barrier, DoubleBarrier, Election, Jobs, Mutex, Participation, PriorityQueue, Queue,
    RecipeError, Session,
};
use quorate::{Error, LazyRequest};
use quorate_kv_api::KvError;
use tokio::time::{sleep, timeout};
use tokio::{join, try_join};

pub(super) use self::crowds::{outnumber, take_restored};
use super::keeps_waiting;
use super::lagging_member::LaggingMember;
use super::staged_writes::{WriteStage, soon};
use crate::caller::{AT_ONCE, Caller, SLACK, Tried, abandon, is_refused, tolerate, unique};
use crate::platform::{chance, ensure, millis, pick, platform, secs, up_to};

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
    let keeper = Session::start(&me.own, secs(10)).await?;
    barrier.hold_with(&keeper).await?;
    // How many callers have come to each of the two points.
    let arrivals = [Cell::new(0), Cell::new(0)];
    let arrive = async |point: usize| {
        sleep(up_to(secs(2))).await;
        arrivals[point].set(arrivals[point].get() + 1);
    };
    let meeting = async || {
        let session = Session::start(&me.own, secs(10)).await?;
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
    let session = Session::start(&me.own, secs(10)).await?;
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
    let session = Session::start(&me.own, secs(10)).await?;
    let closed = [barrier.hold().await?, barrier.hold_with(&session).await?];
    session.close().await?;
    let is_open = barrier.wait_timeout(AT_ONCE).await?.is_open;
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
    let name = format!("{}/", unique());
    let own = LaggingMember::wrap(&me.db.namespaced(name.clone()));
    // A new client knows no address but the name.
    let resolves = || !platform().is_dns_down();
    let has_resolved = resolves();
    let other = platform().connect().await;
    if !(has_resolved && resolves()) {
        return Ok(());
    }
    let other = other?.namespaced(format!("queues/{name}"));
    let (session, rival) =
        try_join!(Session::start(&own, secs(60)), Session::start(&other, secs(60)))?;
    let election = Election::new("election");
    for _ in 0..4 {
        Jobs::new(&other, "jobs").enqueue(&"job".into()).await?;
        let job = Jobs::new(&own, "jobs").claim_within(AT_ONCE).await?;
        Queue::new(&other, "queue").add("item").await?;
        let item = Queue::new(&own, "queue").try_take().await?;
        let leadership = election.campaign(&rival, "rival").await?;
        let leader = election.leader(&own).await?;
        leadership.resign().await?;
        Mutex::new(&rival, "mutex").lock().await?.unlock().await?;
        let guard = Mutex::new(&session, "mutex").try_lock().await?;
        Barrier::new(&other, "barrier").hold().await?;
        let is_open = Barrier::new(&own, "barrier").wait_timeout(AT_ONCE).await?.is_open;
        Barrier::new(&other, "barrier").release().await?;
        let found = [job.is_some(), item.is_some(), leader.is_some(), guard.is_some(), !is_open];
        me.expect(found == [true; 5], "a recipe sees every acknowledged write", found);
    }
    Ok(())
}

/// Lets writes to queues arrive late, or lose their responses, while another client goes on.
pub(super) async fn lose_responses(me: &Caller) -> Tried {
    join!(tolerate(add_in_doubt(me)), tolerate(take_in_doubt(me)), tolerate(add_slowly(me)));
    Ok(())
}

async fn add_in_doubt(me: &Caller) -> Tried {
    const PROMISE: &str = "an item is added once, and not after a timeout";
    let (db, stage) = WriteStage::open(me);
    let (queue, other) = (Queue::new(&db, "queue"), Queue::new(&stage.direct, "queue"));
    for (cut_ms, has_gaps) in [(300, false), (2_000, false), (0, true)] {
        let mut adding = queue.add("item");
        stage.catch("Txn", &mut adding).await?.apply().await?;
        other.try_take().await?;
        stage.set_gaps(has_gaps);
        stage.cut(millis(cut_ms));
        let added = adding.await;
        stage.cut(AT_ONCE);
        let is_right =
            added.as_ref().err().is_none_or(|it| it.is_outcome_unknown() && cut_ms != 300);
        me.expect(is_right, PROMISE, (added, cut_ms));
    }
    stage.set_gaps(false);
    let mut adding = queue.add("late");
    let mut late = stage.catch("Txn", &mut adding).await?;
    late.respond(Err(if chance(50) { Error::OutcomeUnknown } else { Error::ResponseLost }));
    let has_failed = is_refused(adding.await, |it| matches!(it, Error::TimedOut))?;
    sleep(up_to(secs(5))).await;
    late.apply().await?;
    me.expect(has_failed && other.count().await? == 0, PROMISE, has_failed);
    Ok(())
}

async fn take_in_doubt(me: &Caller) -> Tried {
    const PROMISE: &str = "a queue hands out each item once";
    let (db, stage) = WriteStage::open(me);
    let (queue, other) = (Queue::new(&db, "queue"), Queue::new(&stage.direct, "queue"));
    for item in ["a", "b", "c", "d", "e", "f"] {
        other.add(item).await?;
    }
    let mut taken = Vec::new();
    for has_arrived in [true, false] {
        let mut taking = queue.try_take();
        let write = stage.catch("Txn", &mut taking).await?;
        if has_arrived {
            write.apply().await?;
        }
        drop(write);
        taken.extend([other.try_take().await?, taking.await?]);
    }
    // The first attempt arrives after its inquiry, and the second one finds the store full.
    let mut taking = queue.try_take();
    let mut late = stage.catch("Txn", &mut taking).await?;
    late.respond(Err(Error::OutcomeUnknown));
    stage.catch("Txn", &mut taking).await?.pass().await?;
    stage.catch("Txn", &mut taking).await?.respond(Err(KvError::NoSpace.into()));
    late.apply().await?;
    taken.push(taking.await?);
    // A caller gives up the last item, which another one gets first.
    let abandoned = stage.catch("Txn", queue.take()).await?;
    taken.push(other.try_take().await?);
    abandoned.pass().await?;
    other.add("g").await?;
    // A caller gives up an item that it has taken. Each step of its return fails at first.
    let abandoned = stage.catch("Txn", queue.take()).await?;
    abandoned.apply().await?;
    stage.cut(SLACK);
    drop(abandoned);
    let inquiry = stage.next("Txn").await?;
    let first_return = stage.next("Txn");
    inquiry.pass().await?;
    first_return.await?.respond(Err(KvError::NoSpace.into()));
    let unsent = stage.next("Txn").await?;
    stage.cut(SLACK);
    drop(unsent);
    sleep(SLACK).await;
    taken.extend([Some(soon(me, PROMISE, other.take()).await?), other.try_take().await?]);
    let taken = Vec::from_iter(taken.into_iter().flatten());
    me.expect(taken == ["b", "a", "c", "d", "e", "f", "g"], PROMISE, taken);
    Ok(())
}

/// Begins several additions, which then take effect in the opposite order.
async fn add_slowly(me: &Caller) -> Tried {
    let (db, stage) = WriteStage::open(me);
    let queue = PriorityQueue::new(&db, "sorted");
    let mut writes = Vec::new();
    let mut items = Vec::new();
    let priorities = pick(&[[7; 3], [0, 15, 16], [255, 1 << 16, 1 << 31]]);
    for item in (0..pick(&[4, 13])).map(|it: u32| it.to_string()) {
        let priority = pick(&priorities);
        writes.push(stage.catch("Txn", queue.add(priority, item.clone())).await?);
        items.insert(0, (priority, item));
    }
    for write in writes.into_iter().rev() {
        write.pass().await?;
    }
    items.sort_by_key(|it| it.0);
    for (_, item) in items.iter().take(5) {
        let taken = queue.try_take().await?.unwrap_or_default();
        me.expect(taken == *item, "a queue hands out its items in order", (taken, &items));
    }
    Ok(())
}

/// Lets the start and the end of a round race with callers that give up or come next.
pub(super) async fn meet_narrowly(me: &Caller) -> Tried {
    let (db, stage) = WriteStage::open(me);
    let session = Session::start(&db, secs(60)).await?;
    let barrier = DoubleBarrier::new(&session, "double", 2);
    let arrive = async |wait: Duration| {
        let mut entering = barrier.enter_timeout(wait);
        stage.catch("Txn", &mut entering).await?.pass().await?;
        Tried::Ok(entering)
    };
    let enter = async |call: LazyRequest<Option<Participation>>| {
        soon(me, "a barrier opens", call).await?.ok_or(Error::TimedOut)
    };
    let long = secs(600);
    // The first caller gives up just before the second one begins the round.
    let hasty = arrive(AT_ONCE).await?;
    let mut lonely = arrive(long).await?;
    let start = stage.catch("Txn", &mut lonely).await?;
    drop(hasty.await?);
    start.pass().await?;
    keeps_waiting(me, &mut lonely).await?;
    let other = DoubleBarrier::new(&session, "double", pick(&[1, 3])).enter_timeout(AT_ONCE).await;
    let differs =
        is_refused(other, |it| matches!(it, Error::Recipe(RecipeError::CountsDiffer { .. })))?;
    me.expect(differs, "a barrier in use keeps its count", &barrier);
    if !differs {
        return Ok(());
    }
    let removal = stage.next("Txn");
    drop(lonely);
    removal.await?.pass().await?;
    // Now it gives up just afterwards, and so takes part.
    let mut hasty = arrive(AT_ONCE).await?;
    let withdrawal = stage.catch("Txn", &mut hasty).await?;
    let one = enter(arrive(long).await?).await?;
    withdrawal.pass().await?;
    let mut leaving = [one.leave(), enter(hasty).await?.leave()];
    leaving.rotate_left(pick(&[0, 1]));
    let [mut early, mut late] = leaving;
    let first = arrive(long).await?;
    let second = arrive(long).await?;
    let mut third = arrive(long).await?;
    stage.catch("Txn", &mut early).await?.pass().await?;
    keeps_waiting(me, &mut early).await?;
    stage.catch("Txn", &mut late).await?.pass().await?;
    let late_end = stage.catch("Txn", &mut late).await?;
    soon(me, "a barrier opens", early).await?;
    keeps_waiting(me, &mut third).await?;
    let mut surplus = arrive(long).await?;
    drop(first);
    let third = enter(third).await?;
    late_end.pass().await?;
    let second = enter(second).await?;
    let is_right = second.round() == third.round();
    me.expect(is_right, "each round of a barrier has one number, which grows", &second);
    keeps_waiting(me, &mut surplus).await?;
    stage.cut(secs(5));
    drop(session.clone().close());
    let ended = soon(me, "a wait ends with its session", async { Ok(surplus.await) }).await?;
    me.expect(ended.is_err(), "a wait ends with its session", ended);
    Ok(())
}
