//! The build of an index: its work, its memory, and what it takes from writers.

use std::time::{Duration, Instant};

use quorate::history::At;
use quorate::typed::Indexed;
use quorate::{Client, Error, put};
use quorate_benches::process::{cpu_time, reset_resident_peak, resident_peak, resident_size};
use tokio::task::JoinSet;

use crate::Outcome;

type Row = (u64, String);

pub(crate) async fn build(clients: &[Client], count: u64) -> Outcome {
    let db = &clients[0];
    for count in [count / 10, count] {
        fill(db, count).await?;
        crate::await_rest(db).await?;
        let first = db.revision_at(At::Now).await?;
        let used = || cpu_time(None).ok_or("the processor time is unknown");
        let before = (Instant::now(), used()?, resident_size(None).unwrap_or(0) >> 20);
        reset_resident_peak();
        rows(db, count, "a")?.ready().await?;
        let steps = db.revision_at(At::Now).await? - first;
        let peak = resident_peak().unwrap_or(0) >> 20;
        println!(
            "{count} values: {steps} writes, {:.1?}, {:.1?} of the processor, {} to {peak} MiB",
            before.0.elapsed(),
            used()? - before.1,
            before.2
        );
    }
    // Alternates, so that a change of the machine's speed affects both.
    for _ in 0..ROUNDS {
        let built = write(clients, count, "a").await?;
        let building = write(clients, count, "b").await?;
        let visited = rows(db, count, "b")?.index_status().await?[0].visited;
        println!(
            "puts a second: {built:.0}; beside a build {:.0} %, which has visited {visited:?}",
            100.0 * building / built
        );
        let without = db.typed::<Row>(format!("{count}/b/")).indexed(format!("{count}/by/"))?;
        without.drop_index("b").await?;
    }
    Ok(())
}

/// Returns the rows with one index, which is built if its name is "a".
fn rows(db: &Client, count: u64, index: &str) -> Result<Indexed<Row>, Error> {
    let rows = db.typed(format!("{count}/{index}/")).indexed(format!("{count}/by/"))?;
    Ok(rows.sorted_index(index, |row: &Row| row.0))
}

async fn fill(db: &Client, count: u64) -> Outcome {
    for first in (0..count).step_by(500) {
        let filled = db.transact(async |tx| {
            for number in first..first + 500 {
                let value = format!("[{},\"{number:0100}\"]", scattered(number));
                for index in ["a", "b"] {
                    tx.write(put(format!("{count}/{index}/{number}"), value.clone()));
                }
            }
            Ok::<_, Error>(())
        });
        filled.await?;
    }
    Ok(())
}

/// Returns the rate of puts that change their terms.
async fn write(clients: &[Client], count: u64, index: &str) -> Outcome<f64> {
    let end = Instant::now() + ROUND_TIME;
    let mut writers = JoinSet::new();
    for db in clients {
        let rows = rows(db, count, index)?;
        let mut revision = db.put("any", "").await?.header.revision;
        writers.spawn(async move {
            let mut made = 0;
            while Instant::now() < end {
                let drawn = scattered(revision as u64);
                revision =
                    rows.put(&(drawn % count).to_string(), &(drawn, "v".repeat(100))).await?;
                made += 1;
            }
            Ok::<u64, Error>(made)
        });
    }
    let made: u64 = writers.join_all().await.into_iter().sum::<Result<_, _>>()?;
    Ok(made as f64 / ROUND_TIME.as_secs_f64())
}

fn scattered(number: u64) -> u64 {
    number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32
}

const ROUNDS: usize = 5;
const ROUND_TIME: Duration = Duration::from_secs(4);
