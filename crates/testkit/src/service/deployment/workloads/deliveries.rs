//! Deliveries of the changes of a counter.

use std::sync::Arc;

use quorate::recipes::{Delivery, RecipeError};
use quorate::{Error, Event, Range, put};
use tokio::time::{sleep, timeout};
use tokio::try_join;

use super::number_in;
use crate::service::deployment::caller::{
    AT_ONCE, Caller, SLACK, Tried, is_refused, linger, tolerate,
};
use crate::service::deployment::pods::{chance, pick, up_to};
use crate::service::executor::now;
use crate::service::journal::ensure;
use crate::sim::{millis, secs};

/// The highest count that any consumer has handled.
#[derive(Default)]
struct Handled(i64);

/// Runs a consumer until no change waits, and stops it. Returns the counts that its handler got.
/// With `seek`, it moves the position while the consumer runs.
async fn consume(me: &Caller, poison: i64, seek: Option<i64>) -> Tried<Vec<i64>> {
    let delivery = Delivery::new(&me.own, NAME, "n/").attempts_max(3).backoff(millis(200), secs(1));
    let calls = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let noted = calls.clone();
    let running = delivery.run(move |event| {
        noted.lock().push((number_in(Some(&event.kv)), now()));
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
        me.until(limit, "a delivery catches up", is_done).await.map(|()| delivery.stop())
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
    let [first, next] = [(); 2].map(|()| Delivery::new(&me.own, NAME, "n/"));
    first.create().await?;
    let puts = (1..=3).map(|number| put(format!("n/{number}"), number.to_string()));
    puts.fold(me.own.txn(), |txn, it| txn.then(it)).commit().await?;
    let calls = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let run = async |delivery: &Delivery| {
        let shared = (delivery.clone(), calls.clone());
        let running = delivery.run_async(move |event: Event| {
            let ((delivery, calls), number) = (shared.clone(), number_in(Some(&event.kv)));
            async move {
                sleep(SLACK).await;
                let waiting = delivery.lag().await?.changes;
                calls.lock().push((number, waiting));
                match number {
                    1 => {}
                    2 => delivery.stop(),
                    _ => delivery.remove().await?,
                }
                Tried::Ok(())
            }
        });
        let ended = timeout(secs(15), running).await.map_err(|_| Error::TimedOut)?;
        is_refused(ended, |it| matches!(it, Error::Recipe(RecipeError::NoDelivery { .. })))
    };
    let ends = (try_join!(run(&first), run(&first))?, run(&next).await?);
    me.expect(ends == ((false, false), true), "a consumer stops when it is asked to", ends);
    let is_right = *calls.lock() == [(1, 3), (2, 2), (3, 1)];
    me.expect(is_right, "one consumer runs, and stores its position every second", &calls);
    Ok(())
}

/// Runs a consumer of the counter of all processes, until `beside` ends.
async fn consume_beside(me: &Caller, beside: impl Future<Output = Tried>) -> Tried {
    let delivery = Delivery::new(&me.db, "delivery", "count").session_seconds(pick(&[3, 10]));
    delivery.create().await?;
    let env = me.env;
    let mut running = delivery.run_async(move |event: Event| async move {
        sleep(up_to(millis(100))).await;
        if chance(10) {
            return Err("the receiver is down");
        }
        let count = number_in(Some(&event.kv));
        env.shared(|it: &mut Handled| {
            ensure(count <= it.0 + 1, "a delivery skips no change", (count, it.0));
            it.0 = count.max(it.0);
        });
        Ok(())
    });
    tokio::select! {
        biased;
        ended = &mut running => ensure(false, "a delivery catches up", ended),
        result = beside => {
            delivery.stop();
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
    let is_done = async || Ok(me.env.shared(|it: &mut Handled| it.0 == count));
    consume_beside(me, me.until(secs(90), "a delivery catches up", is_done)).await
}

/// Within the delivered prefix, because a delivery must not receive its own keys.
const NAME: &str = "n/delivery";
