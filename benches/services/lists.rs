//! Reads whose cost must follow their answer: pages, lists among expired keys, and takers.

use std::time::{Duration, Instant};

use quorate::api::{SortOrder, SortTarget};
use quorate::recipes::Queue;
use quorate::{Client, Error, Range, put, put_with_ttl};
use quorate_benches::cluster::Members;
use tokio::task::JoinSet;

use crate::{Outcome, callers};

/// Returns the microseconds of a read from the member's own state.
async fn time_us(db: &Client, range: &Range) -> Result<f64, Error> {
    let begun = Instant::now();
    db.list(range.clone().local()).await?;
    Ok(begun.elapsed().as_secs_f64() * 1e6)
}

async fn median_us(db: &Client, range: &Range) -> Result<f64, Error> {
    let mut times = Vec::new();
    for _ in 0..READ_COUNT {
        times.push(time_us(db, range).await?);
    }
    Ok(*times.select_nth_unstable_by(READ_COUNT / 2, f64::total_cmp).1)
}

/// Reads the first and the last 20 keys of two lists, as they are and as they were.
pub(crate) async fn pages(db: &Client) -> Outcome {
    for count in [2_000, 100_000] {
        let mut old = 0;
        for _ in 0..2 {
            old = db.put("other", "").await?.header.revision;
            for first in (0..count).step_by(100) {
                let puts = (first..first + 100).map(|n| put(format!("{count}/{n:09}"), VALUE));
                puts.fold(db.txn(), |txn, put| txn.then(put)).commit().await?;
            }
        }
        let first = Range::prefix(format!("{count}/")).limit(20);
        let last = first.clone().sort(SortTarget::Key, SortOrder::Descend);
        let mut times = Vec::new();
        for range in [&first, &last, &first.clone().revision(old), &last.clone().revision(old)] {
            times.push(median_us(db, range).await?);
        }
        println!("20 of {count} keys in µs: first, last, both at an old revision: {times:.0?}");
    }
    Ok(())
}

/// Lists 500 sessions after each of 30 rounds in which 5,000 others come and expire.
pub(crate) async fn sessions(db: &Client) -> Outcome {
    let store = async |first: u64, count: u64, ttl: Duration| {
        for first in (first..first + count).step_by(100) {
            let key =
                |number: u64| format!("s/{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
            let puts = (first..first + 100).map(|number| put_with_ttl(key(number), VALUE, ttl));
            puts.fold(db.txn(), |txn, put| txn.then(put)).commit().await?;
        }
        Outcome::Ok(())
    };
    let all = Range::prefix("s/");
    store(0, 500, Duration::from_hours(1)).await?;
    let fresh = median_us(db, &all).await?;
    let mut ratios = Vec::new();
    for round in 0..30 {
        store(500 + 5_000 * round, 5_000, Duration::from_secs(1)).await?;
        while db.list(all.clone()).await?.len() > 500 {
            db.after(Duration::from_millis(500)).await?;
        }
        ratios.push(median_us(db, &all).await? / fresh);
    }
    println!("500 sessions take {fresh:.0} µs, and then so many times that: {ratios:.1?}");
    Ok(())
}

/// Counts the commands for 400 items that wait for their takers, or come one at a time.
pub(crate) async fn takers(members: &Members) -> Outcome {
    for (count, processes) in [(1, 1), (64, 3), (64, 64)] {
        // Such handles share nothing, like those of different processes.
        let apart = |db: &Client| Client::over(db.backend().clone(), db.runtime(), db.timeout());
        let clients = Vec::from_iter(callers(members, processes).iter().map(apart));
        let mut commands = Vec::new();
        for pause in [Duration::ZERO, Duration::from_millis(20)] {
            let name = format!("queue-{count}-{processes}-{pause:?}");
            let produce = async || {
                for _ in 0..ITEM_COUNT {
                    Queue::new(&clients[0], &name).add("item").await?;
                    clients[0].after(pause).await?;
                }
                Outcome::Ok(())
            };
            let before = members.successes("Txn") + ITEM_COUNT;
            if pause.is_zero() {
                produce().await?;
            }
            let mut takers = JoinSet::new();
            for db in clients.iter().cycle().take(count) {
                takers.spawn(take_all(Queue::new(db, &name)));
            }
            if !pause.is_zero() {
                produce().await?;
            }
            takers.join_all().await.into_iter().collect::<Result<(), _>>()?;
            commands.push((members.successes("Txn") - before) as f64 / ITEM_COUNT as f64);
        }
        println!("{count} takers in {processes} processes, commands an item: {commands:.2?}");
    }
    Ok(())
}

async fn take_all(queue: Queue) -> Result<(), Error> {
    while queue.take_timeout(Duration::from_secs(10)).await?.is_some() {}
    Ok(())
}

const VALUE: &[u8] = &[b'v'; 100];
const ITEM_COUNT: u64 = 400;
const READ_COUNT: usize = 21;
