//! Processes with slow closures take turns at one key.

use futures_util::future::try_join_all;
use quorate::{Error, add};
use quorate_testkit::{millis, secs};
use tokio::time::{Instant, sleep};

use crate::calm;

/// Each process has a number of callers, and the milliseconds that their closures take.
fn check(processes: [(usize, u64); 4]) {
    let sim = calm().clients(processes.len(), async move |env| {
        let db = env.connect().await?;
        let (callers, closure_ms) = processes[env.number()];
        let end = Instant::now() + secs(100);
        let call = async |_| {
            while Instant::now() < end {
                let begun = Instant::now();
                let increment = db.transact(async |tx| {
                    let sum = tx.read_and_add(add("count", 1)).await;
                    sleep(millis(closure_ms)).await;
                    sum
                });
                increment.await?;
                assert!(begun.elapsed() < secs(60), "a caller starves");
                sleep(millis(env.random(0..500))).await;
            }
            Ok::<(), Error>(())
        };
        Ok(try_join_all((0..callers).map(call)).await.map(drop)?)
    });
    sim.seeds(0..3).run();
}

#[test]
fn no_caller_starves_if_two_closures_exceed_a_turn() {
    check([(2, 3_000), (2, 3_000), (2, 3_000), (1, 0)]);
}

#[test]
fn callers_do_not_time_out_during_the_turns_of_other_processes() {
    check([(1, 2_500), (1, 2_500), (1, 2_500), (20, 0)]);
}
