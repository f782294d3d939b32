//! Deliveries of the changes of a counter.

mod batches;

use std::future::pending;
use std::sync::Arc;

use futures_util::future::{AbortHandle, abortable};
use quorate::recipes::{Delivery, DeliveryRunner, RecipeError, WorkFault};
use quorate::{Error, Event, Range, delete_prefix, put};
use quorate_kv_api::KvError;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tokio::try_join;

pub(super) use self::batches::unblock;
use super::number_in;
use super::runners::{FOR_LONG, beside, expect_problem};
use crate::caller::{AT_ONCE, Caller, SLACK, Tried, is_refused, linger, tolerate};
use crate::platform::{chance, ensure, millis, now, pick, secs, up_to, with_shared};
use crate::unreliable::{UnreliableBackend, WITH_GAPS};

/// The highest count that any consumer has handled.
#[derive(Default)]
struct Handled(i64);

/// Runs a consumer until no change waits, and stops it. Returns the counts that its handler got.
/// With `seek`, it moves the position while the consumer runs.
async fn consume(me: &Caller, poison: i64, seek: Option<i64>) -> Tried<Vec<i64>> {
    let delivery = Delivery::new(&me.own, NAME, "n/").attempts_max(3).backoff(millis(200), secs(1));
    let calls = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let (signal, stop) = abortable(pending::<()>());
    let running = delivery.runner().until(signal).run(async |event: &Event| {
        calls.lock().push((number_in(Some(&event.kv)), now()));
        match number_in(Some(&event.kv)) == poison {
            true if chance(30) => std::panic::resume_unwind(Box::new("poison")),
            true => Err("poison"),
            false => Ok(()),
        }
    });
    let is_done = async || Ok(delivery.lag().await?.changes == 0);
    let stopping = async {
        if let Some(revision) = seek {
            sleep(up_to(secs(1))).await;
            delivery.seek(revision).await?;
        }
        let limit = secs(if seek.is_some() { 3 } else { 2 });
        me.until(limit, "a delivery catches up", is_done).await.map(|()| stop.abort())
    };
    try_join!(running, stopping)?;
    let calls = calls.lock().clone();
    let backs_off =
        calls.windows(3).all(|it| it[0].0 != it[2].0 || it[2].1 >= it[0].1 + millis(600));
    me.expect(backs_off, "a failing handler is called again with backoff", &calls);
    Ok(calls.into_iter().map(|it| it.0).collect())
}

pub(super) async fn step_by_step(me: &Caller) -> Tried {
    let delivery = Delivery::new(&me.own, NAME, "n/");
    let write = async |[one, other]: [i64; 2]| {
        let txn =
            me.own.txn().then(put("n/a", one.to_string())).then(put("n/b", other.to_string()));
        txn.commit().await.map(|it| it.header.revision)
    };
    write([-1, -2]).await?;
    delivery.create().await?;
    write([1, 2]).await?;
    let middle = write([3, 4]).await?;
    delivery.create().await?;
    let lag = delivery.lag().await?;
    ensure(lag.changes == 4, "a delivery keeps its changes while no consumer runs", lag);
    let mut calls = consume(me, 3, None).await?;
    let failed = delivery.failed().await?;
    ensure(
        failed.len() == 1 && failed[0].event.kv.value == "3" && failed[0].error.contains("poison"),
        "a change that keeps failing is moved aside",
        &failed,
    );
    if chance(50) {
        delivery.discard(&failed[0]).await?;
        ensure(delivery.failed().await?.is_empty(), "a change can be discarded", &failed);
    }
    write([5, 6]).await?;
    calls.extend(consume(me, 0, None).await?);
    let seek =
        if chance(50) { Some(middle) } else { delivery.seek(middle).await.map(|()| None)? };
    calls.extend(consume(me, 0, seek).await?);
    me.expect(
        calls == [1, 2, 3, 3, 3, 4, 5, 6, 5, 6],
        "a consumer goes on from the stored position",
        calls,
    );
    delivery.remove().await?;
    let is_gone = async || Ok(me.own.list(Range::prefix(NAME)).await?.is_empty());
    me.until(AT_ONCE, "a delivery that is removed leaves no keys", is_gone).await
}

/// Stops two slow consumers within a revision, and removes the delivery under the next one.
pub(super) async fn interrupt(me: &Caller) -> Tried {
    let delivery = Delivery::new(&me.own, NAME, "n/");
    delivery.create().await?;
    let puts = (1..=3).map(|number| put(format!("n/{number}"), number.to_string()));
    puts.fold(me.own.txn(), |txn, it| txn.then(it)).commit().await?;
    let calls = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let [(first, first_stop), (second, second_stop)] = [(); 2].map(|()| abortable(pending::<()>()));
    let run = async |runner: DeliveryRunner| {
        let running = runner.run(async |event: &Event| {
            let number = number_in(Some(&event.kv));
            sleep(SLACK).await;
            let waiting = delivery.lag().await?.changes;
            calls.lock().push((number, waiting));
            match number {
                1 => {}
                2 => [&first_stop, &second_stop].into_iter().for_each(AbortHandle::abort),
                _ => delivery.remove().await?,
            }
            Tried::Ok(())
        });
        let ended = timeout(secs(15), running).await.map_err(|_| Error::TimedOut)?;
        is_refused(ended, |it| matches!(it, Error::Recipe(RecipeError::NoDelivery { .. })))
    };
    let [first, second] = [first, second].map(|signal| delivery.runner().until(signal));
    let ends = (try_join!(run(first), run(second))?, run(delivery.runner()).await?);
    me.expect(ends == ((false, false), true), "a consumer stops when it is asked to", ends);
    let is_right = *calls.lock() == [(1, 3), (2, 2), (3, 1)];
    me.expect(is_right, "one consumer runs, and stores its position every second", &calls);
    Ok(())
}

pub(super) async fn persevere(me: &Caller) -> Tried {
    try_join!(resume_anywhere(me), fail_for_long(me), lose_turn(me)).map(drop)
}

/// Delivers revisions that may exceed a batch, to consumers that stop or meet a gap at any change.
async fn resume_anywhere(me: &Caller) -> Tried {
    let db = me.own.namespaced(WITH_GAPS);
    let with_gaps = UnreliableBackend::wrap(&me.own).0.namespaced(WITH_GAPS);
    let delivery = Delivery::new(&db, NAME, "n/");
    delivery.create().await?;
    let (count, size) = pick(&[(3_usize, 1), (40, 1), (3, 140_000), (3, 140_000)]);
    let keys = Vec::from_iter((0..count).map(|it| format!("n/key/{it:02}")));
    let txn = db.txn().then(put("other", ""));
    keys.iter().fold(txn, |txn, it| txn.then(put(it.clone(), vec![0; size]))).commit().await?;
    db.txn().then(delete_prefix("n/key/")).commit().await?;
    // The key of each change, and the size of its previous value.
    let mut changes = Vec::from_iter(keys.iter().map(|it| (it.clone(), None)));
    changes.extend(keys.into_iter().map(|it| (it, Some(size))));
    changes.push((format!("{NAME}s"), None));
    db.put(format!("{NAME}s"), "").await?;
    let mut handled = 0_usize;
    while handled < changes.len() {
        let consumer = Delivery::new(&with_gaps, NAME, "n/");
        let last = (handled + pick(&[1, count, 2 * count])).min(changes.len() - 1);
        let (signal, stop) = abortable(pending::<()>());
        let (note, calls) = std::sync::mpsc::channel();
        let running = consumer.runner().until(signal).run(async |event: &Event| {
            let before = event.prev_kv.as_ref().map(|it| it.value.len());
            let index = changes.iter().position(|it| event.kv.key == it.0 && before == it.1);
            if index.is_none_or(|it| it >= last) {
                stop.abort();
            }
            note.send(index.unwrap_or(usize::MAX))
        });
        let ended = me.within(secs(10), "a delivery catches up", running).await;
        is_refused(ended, |it| matches!(it, Error::Refused(KvError::Compacted { .. })))?;
        for index in calls.try_iter() {
            ensure(index <= handled, "a delivery skips no change", (index, handled, size));
            me.expect(index == handled, "a consumer goes on from the stored position", index);
            handled = handled.max(index.saturating_add(1));
        }
        let lag = delivery.lag().await?;
        let left = changes.len().saturating_sub(handled) as u64;
        ensure(lag.changes >= left, "a delivery skips no change", (lag, left));
        me.expect(lag.changes == left, "the lag counts the changes that wait", (lag, left));
    }
    let is_future = |it: &Error| matches!(it, Error::Refused(KvError::FutureRevision { .. }));
    ensure(is_refused(delivery.seek(1 << 40).await, is_future)?, "a delivery skips no change", ());
    delivery.remove().await?;
    let neighbour = db.get(format!("{NAME}s")).await?;
    ensure(neighbour.is_some(), "a delivery removes only its own keys", ());
    Ok(())
}

/// Lets a handler hang once, fail for good at the next change, and seeks past a third one.
async fn fail_for_long(me: &Caller) -> Tried {
    let (db, _) = UnreliableBackend::wrap(&me.own);
    let delivery = Delivery::new(&db, "failing", "a");
    let delivery = delivery.attempts_max(9).backoff(millis(200), millis(600));
    delivery.create().await?;
    try_join!(db.add("a", 1), db.add("a", 1))?;
    let third = db.txn().then(put("a", "3")).commit().await?.header.revision;
    db.add("a", 1).await?;
    let calls = Arc::new(parking_lot::Mutex::new([0; 5]));
    let running = delivery.runner().timeout(secs(1)).run(async |event: &Event| {
        let number = number_in(Some(&event.kv)) as usize;
        calls.lock()[number] += 1;
        let hangs = *calls.lock() == [0, 1, 0, 0, 0];
        sleep(if hangs { FOR_LONG } else { millis(10) }).await;
        if matches!(number, 2 | 3) { Err("€".repeat(100)) } else { Ok(()) }
    });
    beside(running, async {
        let begun = now();
        me.until(secs(9), "a delivery catches up", async || Ok(calls.lock()[3] > 0)).await?;
        delivery.seek(third).await?;
        me.until(secs(2), "a delivery catches up", async || Ok(calls.lock()[4] > 0)).await?;
        sleep((begun + secs(12)).saturating_sub(now())).await;
        expect_problem(me, &db, |it| matches!(it, WorkFault::FailedChanges(1)));
        Ok(())
    })
    .await?;
    let is_right = matches!(*calls.lock(), [0, 2, 9, 1..9, 1]);
    me.expect(is_right, "each change has its own attempts", calls);
    delivery.remove().await
}

/// Cuts a consumer off within its first call, until another one has handled the batch.
async fn lose_turn(me: &Caller) -> Tried {
    let (db, backend) = UnreliableBackend::wrap(&me.own);
    let [first, next] =
        [&db, &me.own].map(|db| Delivery::new(db, "lost", "b").session_ttl(secs(3)));
    next.create().await?;
    try_join!(me.own.add("b", 1), me.own.add("b", 1))?;
    let calls = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let run = |runner: DeliveryRunner, name: &'static str| {
        let calls = calls.clone();
        runner.run(async move |event: &Event| {
            calls.lock().push((name, number_in(Some(&event.kv))));
            let time = if calls.lock().len() == 1 { secs(9) } else { AT_ONCE };
            sleep(time).await;
            Tried::Ok(())
        })
    };
    let reaches = async |limit, number| {
        let is_handled = async || Ok(calls.lock().iter().any(|it| it.1 == number));
        me.until(secs(limit), "a delivery catches up", is_handled).await
    };
    let steps = async {
        reaches(1, 1).await?;
        backend.cut(secs(9));
        let (signal, stop) = abortable(pending::<()>());
        let running = run(next.runner().until(signal), "next");
        try_join!(running, async { reaches(7, 2).await.map(|()| stop.abort()) })?;
        me.own.add("b", 1).await?;
        reaches(10, 3).await
    };
    tokio::select! {
        biased;
        ended = run(first.runner(), "first") => ensure(false, "a delivery catches up", ended),
        result = steps => result?,
    }
    let is_right = *calls.lock() == [("first", 1), ("next", 1), ("next", 2), ("first", 3)];
    me.expect(is_right, "a consumer that has lost its turn waits for the next one", &calls);
    next.remove().await
}

/// Runs a consumer of the counter of all processes, until `beside` ends.
async fn consume_beside(me: &Caller, beside: impl Future<Output = Tried>) -> Tried {
    let delivery = Delivery::new(&me.db, "delivery", "count").session_ttl(secs(pick(&[3, 10])));
    delivery.create().await?;
    let (signal, signalled) = oneshot::channel::<()>();
    let mut running = delivery.runner().until(signalled).run(async |event: &Event| {
        sleep(up_to(millis(100))).await;
        if chance(10) {
            return Err("the receiver is down");
        }
        let count = number_in(Some(&event.kv));
        with_shared(|it: &mut Handled| {
            ensure(count <= it.0 + 1, "a delivery skips no change", (count, it.0));
            it.0 = count.max(it.0);
        });
        Ok(())
    });
    tokio::select! {
        biased;
        ended = &mut running => ensure(false, "a delivery catches up", ended),
        result = beside => {
            drop(signal);
            me.within(AT_ONCE, "a consumer stops when it is asked to", running).await.and(result)?;
        }
    }
    Ok(())
}

pub(super) async fn contend(me: &Caller) -> Tried {
    let counting = async {
        for _ in 0..10 {
            tolerate(me.db.add("count", 1)).await;
            linger().await;
        }
        Ok(())
    };
    consume_beside(me, counting).await
}

pub(super) async fn audit(me: &Caller) -> Tried {
    let count = number_in(me.db.get("count").await?.as_ref());
    let is_done = async || Ok(with_shared(|it: &mut Handled| it.0 == count));
    consume_beside(me, me.until(secs(90), "a delivery catches up", is_done)).await
}

/// Within the delivered prefix, because a delivery must not receive its own keys.
const NAME: &str = "n/delivery";
