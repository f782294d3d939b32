//! The writes that fill the store, and the check that it has kept them.

use std::ops::Range;
use std::time::Duration;

use quorate::recipes::Jobs;
use quorate::{Client, put, put_with_ttl};
use tokio::time::sleep;

use super::{
    ITEMS, Load, NAMESPACE, QUEUE, TurnPhase, TurnShape, lacks_room, phase, stored_items, turn,
};
use crate::caller::Tried;
use crate::platform::{chance, ensure, millis, now, secs};

/// Writes until the load ends. All processes together make about twenty writes a second.
pub(super) async fn fill(db: &Client, shape: TurnShape) {
    let mut refused_since = None;
    while phase() < TurnPhase::Emptying {
        let pause = sleep(millis(50) * turn(|it| it.writer_count).max(1));
        // Short values take the last bytes.
        let is_short = refused_since.is_some() && shape.load != Load::Overwrites && chance(70);
        let size = if is_short { SHORT_SIZE } else { shape.value_size };
        let has_one = is_short || shape.load == Load::Overwrites;
        let count = if has_one { 1 } else { (WRITE_SIZE / (size + ITEM_SIZE)).max(1) as u64 };
        let items = turn(|it| {
            it.item_count += count;
            it.item_count - count..it.item_count
        });
        let begun = now();
        let result = write(db, shape.load, items.clone(), size).await;
        note(shape.load, items, size, begun, &result);
        if lacks_room(&result) {
            refused_since.get_or_insert(begun);
        } else if !is_short {
            refused_since = None;
        }
        if shape.load == Load::Overwrites {
            let undisturbed_since = turn(|it| it.undisturbed_since).unwrap_or(Duration::MAX);
            let time = now().saturating_sub(refused_since.unwrap_or(now()).max(undisturbed_since));
            ensure(time < secs(5), "history refuses no write for long", time);
        }
        pause.await;
    }
}

async fn write(db: &Client, load: Load, items: Range<u64>, size: usize) -> Tried {
    let mut lease = 0;
    if load == Load::LeasedKeys {
        lease = db.lease(TIME_TO_LIVE).await?.id();
    }
    let mut txn = db.txn();
    for item in items {
        let key = format!("{ITEMS}{item}");
        let value = format!("{item:0size$}");
        txn = match load {
            Load::Values | Load::LeasedKeys => txn.then(put(key, value).lease(lease)),
            Load::ExpiringKeys => txn.then(put_with_ttl(key, value, TIME_TO_LIVE)),
            Load::Jobs => txn.then_enqueue(&Jobs::json(db, QUEUE), &value)?,
            Load::Overwrites => txn.then(put(format!("{ITEMS}{}", item % KEY_COUNT), value)),
        };
    }
    txn.commit().await.map(drop)
}

fn note(load: Load, items: Range<u64>, size: usize, begun: Duration, result: &Tried) {
    let end = if load.expires() { begun + TIME_TO_LIVE } else { Duration::MAX };
    turn(|it| match result {
        Ok(()) => {
            it.last_write = now();
            it.written_size += (items.end - items.start) * size as u64;
            it.acknowledged.extend(items.map(|item| (item, end)));
        }
        Err(error) if error.is_outcome_unknown() => {}
        Err(_) => {
            it.last_refusal = if lacks_room(result) { now() } else { it.last_refusal };
            it.refused.extend(items);
        }
    });
}

/// Checks the store against the writes that have ended, before the program makes room.
pub async fn check_items(db: Client) -> Tried {
    let db = db.namespaced(NAMESPACE);
    let (shape, due) = turn(|it| (it.shape, it.acknowledged.clone()));
    let count = match shape.expect("a turn has begun").load {
        Load::Jobs => Jobs::<String>::json(&db, QUEUE).counts().await?.ready,
        Load::Overwrites => {
            let found = db.list(quorate::Range::prefix(ITEMS).keys_only()).await?;
            found.iter().map(|it| it.version.unsigned_abs()).sum()
        }
        Load::Values | Load::ExpiringKeys | Load::LeasedKeys => {
            let found = stored_items(&db).await?;
            let lost = due.iter().find(|(item, end)| now() < **end && !found.contains(item));
            ensure(lost.is_none(), KEEPS, lost);
            let invented = turn(|it| it.refused.intersection(&found).next().copied());
            ensure(invented.is_none(), REFUSES, invented);
            return Ok(());
        }
    };
    ensure(count >= due.len() as u64, KEEPS, (count, due.len()));
    let most = turn(|it| it.item_count - it.refused.len() as u64);
    ensure(count <= most, REFUSES, (count, most));
    Ok(())
}

pub(super) const KEEPS: &str = "a full store keeps each acknowledged write";
pub(super) const REFUSES: &str = "a write that a full store refuses has no effect";

/// Longer than a load needs to fill the store.
pub const TIME_TO_LIVE: Duration = secs(25);
/// The bytes of the items of one write, each with [`ITEM_SIZE`] besides its value.
const WRITE_SIZE: usize = 5_000;
const ITEM_SIZE: usize = 200;
const SHORT_SIZE: usize = 20;
/// The keys that are overwritten.
const KEY_COUNT: u64 = 10;
