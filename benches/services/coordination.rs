//! The hand-over of a singleton, heartbeats beside renewals, and batches of a delivery.

use std::time::{Duration, Instant};

use quorate::recipes::{Delivery, Heartbeats, Instance};
use quorate::{Client, Error, put};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use crate::Outcome;

/// Measures the time from the stop signal of a singleton to the start of the next handler.
pub(crate) async fn handover(callers: &[Client]) -> Outcome {
    let (sender, mut starts) = mpsc::unbounded_channel();
    let join = |db: &Client| {
        let (stop, signal) = oneshot::channel::<()>();
        let sender = sender.clone();
        tokio::spawn(db.singleton("lead").until(signal).run(async move |_| {
            let _may_have_ended = sender.send(Instant::now());
            std::future::pending::<Result<(), Error>>().await
        }));
        stop
    };
    let mut leader = join(&callers[0]);
    starts.recv().await;
    let mut times = Vec::new();
    for db in callers.iter().cycle().skip(1).take(21) {
        let successor = join(db);
        db.after(Duration::from_millis(200)).await?;
        let stopped = Instant::now();
        drop(std::mem::replace(&mut leader, successor));
        times.push(starts.recv().await.ok_or("no successor")? - stopped);
    }
    times.sort();
    println!("a hand-over takes {:.1?} in the median, and {:.1?} at worst", times[10], times[20]);
    Ok(())
}

/// Lets each caller renew a lease, or send the heartbeats of an agent.
pub(crate) async fn heartbeats(callers: &[Client]) -> Outcome {
    const COUNT: usize = 500;
    const TTL: Duration = Duration::from_secs(60);
    for is_heartbeat in [false, true, false, true] {
        let begun = Instant::now();
        let mut tasks = JoinSet::new();
        for (number, db) in callers.iter().cloned().enumerate() {
            tasks.spawn(async move {
                let lease = db.lease(TTL).await?.id();
                let agents = Heartbeats::new(&db, "agents", TTL);
                let agent = Instance::new(number.to_string(), "10.0.0.7");
                for _ in 0..COUNT {
                    match is_heartbeat {
                        true => agents.beat(&agent).await?,
                        false => drop(db.lease_keep_alive(lease).await?),
                    }
                }
                Ok::<(), Error>(())
            });
        }
        tasks.join_all().await.into_iter().collect::<Result<(), _>>()?;
        let rate = (callers.len() * COUNT) as f64 / begun.elapsed().as_secs_f64();
        println!("{rate:.0} {} a second", if is_heartbeat { "heartbeats" } else { "renewals" });
    }
    Ok(())
}

/// Delivers waiting changes to a receiver that takes 20 ms for a call.
pub(crate) async fn batches(db: &Client) -> Outcome {
    for (size, count) in [(1, 100), (100, 10_000), (1_000, 50_000)] {
        let delivery = Delivery::new(db, format!("deliveries/{size}"), format!("{size}/"));
        delivery.create().await?;
        for first in (0..count).step_by(100) {
            let puts = (first..first + 100).map(|number| put(format!("{size}/{number}"), "order"));
            puts.fold(db.txn(), |txn, put| txn.then(put)).commit().await?;
        }
        let (sender, mut lengths) = mpsc::unbounded_channel();
        let all = async move {
            let mut received = 0;
            while received < count {
                received += lengths.recv().await.unwrap_or(count);
            }
        };
        let (begun, receiver) = (Instant::now(), db.clone());
        let runner = delivery.runner().batch_size(size).until(all);
        let delivering = runner.run_batches(async move |changes| {
            receiver.after(Duration::from_millis(20)).await?;
            let _may_have_ended = sender.send(changes.len());
            Ok::<(), Error>(())
        });
        delivering.await?;
        let rate = count as f64 / begun.elapsed().as_secs_f64();
        println!("{rate:.0} changes a second in batches of {size}");
    }
    Ok(())
}
