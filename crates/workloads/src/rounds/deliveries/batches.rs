//! Typed batches, and a change that blocks them until it is skipped.

use std::sync::Arc;

use parking_lot::Mutex;
use quorate::recipes::{Delivery, RecipeError};
use quorate::typed::DeliveredChange;
use quorate::{Error, put};
use tokio::time::sleep;

use super::super::runners::beside;
use crate::caller::{Caller, Tried, is_refused};
use crate::platform::{chance, ensure, millis, pick, random, secs};

pub(in super::super) async fn unblock(me: &Caller) -> Tried {
    let db = &me.own;
    let delivery = Delivery::new(db, "batches", "n/").backoff(millis(20), millis(100));
    delivery.create().await?;
    let bad = random(0..COUNT) as i64;
    let is_malformed = chance(50);
    let text =
        |number: i64| if number == bad && is_malformed { "?".into() } else { number.to_string() };
    let mut bad_revision = 0;
    for numbers in [0..3, 3..4, 4..COUNT as i64] {
        let puts = numbers.clone().map(|number| put(format!("n/{number}"), text(number)));
        let outcome = puts.fold(db.txn(), |txn, it| txn.then(it)).commit().await?;
        bad_revision = if numbers.contains(&bad) { outcome.header.revision } else { bad_revision };
    }
    let size = pick(&[1, 4, 100]);
    let received = Arc::new(Mutex::new(Vec::new()));
    let values = db.typed::<i64>("n/");
    let running = delivery.runner().batch_size(size).run_typed(&values, async |changes| {
        let is_new =
            |it: &DeliveredChange<i64>| it.time.is_some() && matches!(it.before(), Ok(None));
        let is_sound = changes.len() <= size && changes.iter().all(is_new);
        ensure(is_sound, "a batch has its size, and the time of each change", changes);
        if changes.iter().any(|change| change.value == Some(bad)) {
            return Err("the receiver refuses it");
        }
        received.lock().extend(changes.iter().flat_map(|change| change.value));
        Ok(())
    });
    let has_all = async |end: i64| {
        let has = |number| number == bad || received.lock().contains(&number);
        me.until(secs(5), "a delivery catches up", async || Ok((0..end).all(has))).await
    };
    beside(running, async {
        has_all(bad).await?;
        // Far more calls fail than any limit of attempts would allow.
        sleep(secs(3)).await;
        let passed = received.lock().iter().any(|number| *number > bad);
        ensure(!passed, "a delivery skips no change", &received);
        let is_other = |it: &Error| matches!(it, Error::Recipe(RecipeError::NotNextChange { .. }));
        let stored = Delivery::stored(db, "batches").await?;
        let skip =
            async || is_refused(stored.skip(format!("n/{bad}"), bad_revision).await, is_other);
        me.until(secs(1), "the change that blocks can be skipped", async || Ok(!skip().await?))
            .await?;
        ensure(skip().await?, "a repeated skip moves nothing more aside", ());
        has_all(COUNT as i64).await
    })
    .await?;
    let failed = delivery.failed().await?;
    let is_right = matches!(&failed[..], [one] if one.event.kv.value == text(bad));
    ensure(is_right, "a change that is skipped is kept", failed);
    delivery.seek(bad_revision - 1).await?;
    let first = Arc::new(Mutex::new(None));
    let running = delivery.runner().run_batches(async |changes| {
        first.lock().get_or_insert(changes[0].revision);
        Ok::<(), Error>(())
    });
    let begins = async || Ok(*first.lock() == Some(bad_revision));
    beside(running, me.until(secs(15), "batches begin after the position", begins)).await?;
    delivery.remove().await
}

const COUNT: u64 = 10;
