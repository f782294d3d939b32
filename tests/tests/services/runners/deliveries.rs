//! The runner of a delivery: its signal, its timeout and the shutdown of its replica.

use std::cell::RefCell;
use std::future::{Ready, pending};

use quorate::Replica;
use quorate::recipes::{Delivery, Jobs, RecipeError, WorkFault};
use quorate::{Client, Error};
use quorate_testkit::{Faults, Sim, millis, secs};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, Sleep, sleep, timeout};

use super::{beside, check, faults_after, take};

/// Returns a delivery for which two changes wait.
async fn behind(db: &Client) -> Result<Delivery, Error> {
    let delivery = Delivery::new(db, "delivery", "orders/");
    delivery.create().await?;
    db.put("orders/1", "").await?;
    db.put("orders/2", "").await?;
    Ok(delivery)
}

#[test]
fn after_the_signal_the_handler_finishes_and_the_next_runner_goes_on() {
    check(async |db| {
        let delivery = behind(&db).await?;
        // The handler borrows, and is not `Send`.
        let handled = RefCell::new(Vec::new());
        let handler = async |event: &quorate::Event| {
            take(5).await?;
            handled.borrow_mut().push(event.kv.key.clone());
            Ok::<_, Error>(())
        };
        let run = || timeout(secs(6), delivery.runner().until(sleep(secs(2))).run(handler));
        run().await??;
        assert_eq!(*handled.borrow(), ["orders/1"]);
        run().await??;
        assert_eq!(*handled.borrow(), ["orders/1", "orders/2"]);
        assert_eq!(delivery.lag().await?.changes, 0);
        Ok(())
    });
}

#[test]
fn the_end_of_the_grace_period_drops_the_handler_and_keeps_its_change() {
    check(async |db| {
        let delivery = behind(&db).await?.attempts_max(1);
        let begun = Instant::now();
        let runner = delivery.runner().until(sleep(secs(2))).grace_period(secs(3));
        runner.run(async |_| take(999).await).await?;
        assert!((secs(5)..secs(6)).contains(&begun.elapsed()), "{:?}", begun.elapsed());
        assert_eq!(delivery.lag().await?.changes, 2);
        assert!(delivery.failed().await?.is_empty());
        // The turn is free at once.
        delivery.runner().until(sleep(secs(2))).run(async |_| take(0).await).await?;
        assert_eq!(delivery.lag().await?.changes, 0);
        Ok(())
    });
}

#[test]
fn a_signal_stops_only_its_own_runner() {
    check(async |db| {
        let delivery = behind(&db).await?;
        beside(delivery.runner().run(async |_| take(0).await), async {
            let waiting = delivery.runner().until(sleep(secs(2))).run(async |_| take(0).await);
            timeout(secs(3), waiting).await??;
            db.put("orders/3", "").await?;
            sleep(secs(3)).await;
            assert_eq!(delivery.lag().await?.changes, 0);
            Ok(())
        })
        .await
    });
}

#[test]
fn a_timeout_and_a_panic_are_failed_calls() {
    check(async |db| {
        let delivery = behind(&db).await?.attempts_max(2).backoff(millis(0), millis(0));
        let calls = RefCell::new(0);
        let runner = delivery.runner().timeout(secs(1)).until(sleep(secs(5)));
        let running = runner.run(async |event| {
            *calls.borrow_mut() += 1;
            if event.kv.key == "orders/2" {
                std::panic::resume_unwind(Box::new("poison"));
            }
            take(999).await
        });
        running.await?;
        let failed = delivery.failed().await?;
        assert_eq!((*calls.borrow(), failed.len()), (4, 2));
        assert!(failed[0].error.contains("timed out") && failed[1].error.contains("poison"));

        let refused = delivery.runner().timeout(secs(0)).run(async |_| take(0).await).await;
        assert!(matches!(refused, Err(Error::Recipe(RecipeError::InvalidSetting { .. }))));
        let faults = faults_after(&db, 0).await;
        assert!(faults.iter().any(|fault| matches!(fault, WorkFault::Ended(_))), "{faults:?}");
        Ok(())
    });
}

#[test]
fn a_runner_ends_without_an_error_when_its_replica_has_shut_down() {
    let sim = Sim::new("shutdown").replicas(1, async |env| {
        let replica = Replica::start(env.replica_config(), env.replicas())?;
        replica.on_ready().await?;
        let delivery = behind(&replica.client()).await?;
        let running = tokio::spawn(delivery.runner().run(async |_| take(1).await));
        sleep(secs(10)).await;
        assert!(!running.is_finished());
        replica.shutdown().await?;
        timeout(secs(1), running).await???;
        env.reached("ended");
        let _again = Replica::start(env.replica_config(), env.replicas())?;
        pending().await
    });
    sim.faults(Faults::none()).run_for(secs(60)).seeds(0..2).must_reach("ended").run();
}

#[test]
fn a_handler_that_panics_before_its_future_does_not_end_the_runner() {
    fn poisoned<T>(_: &T) -> Ready<Result<(), Error>> {
        std::panic::resume_unwind(Box::new("poison"))
    }
    check(async |db| {
        let delivery = behind(&db).await?.attempts_max(1);
        delivery.runner().until(sleep(secs(2))).run(poisoned).await?;
        assert_eq!(delivery.failed().await?.len(), 2);

        let jobs = Jobs::new(&db, "jobs").attempts_max(1);
        jobs.enqueue(&"".into()).await?;
        jobs.runner().until(sleep(secs(2))).run(poisoned).await?;
        assert_eq!(jobs.counts().await?.dead, 1);
        Ok(())
    });
}

#[test]
fn a_panic_with_any_payload_is_a_failed_call() {
    struct Poison;
    async fn poisoned<T>(_: &T) -> Result<(), Error> {
        std::panic::resume_unwind(Box::new(Poison))
    }
    check(async |db| {
        let delivery = behind(&db).await?.attempts_max(1);
        delivery.runner().until(sleep(secs(2))).run(poisoned).await?;
        let failed = delivery.failed().await?;
        assert_eq!(failed.len(), 2);
        assert_eq!(failed[0].error, "the handler panicked");

        let jobs = Jobs::new(&db, "jobs").attempts_max(1);
        jobs.enqueue(&"".into()).await?;
        jobs.runner().until(sleep(secs(2))).run(poisoned).await?;
        assert_eq!(jobs.counts().await?.dead, 1);
        Ok(())
    });
}

#[test]
fn a_result_counts_if_the_task_was_held_up_beyond_the_timeout() {
    check(async |db| {
        let delivery = behind(&db).await?.attempts_max(1);
        let has_begun = Notify::new();
        let runner = delivery.runner().timeout(secs(2)).until(sleep(secs(8)));
        let mut running = runner.run(async |_| {
            has_begun.notify_one();
            take(1).await
        });
        beside(&mut running, has_begun.notified()).await;
        sleep(secs(3)).await;
        running.await?;
        assert!(delivery.failed().await?.is_empty());
        assert_eq!(delivery.lag().await?.changes, 0);
        Ok(())
    });
}

#[test]
fn the_position_is_stored_at_the_end_of_the_grace_period() {
    check(async |db| {
        let delivery = behind(&db).await?;
        let runner = delivery.runner().until(sleep(secs(2))).grace_period(secs(0));
        runner.run(async |event| take(u64::from(event.kv.key == "orders/2") * 999).await).await?;
        assert_eq!(delivery.lag().await?.changes, 1);
        Ok(())
    });
}

/// Handles the first change at once. Reports the call for the second one, which never returns.
async fn hang_at_second(event: &quorate::Event, hangs: &Notify) -> Result<(), Error> {
    if event.kv.key == "orders/2" {
        hangs.notify_one();
        pending::<()>().await;
    }
    Ok(())
}

#[test]
fn the_position_is_stored_while_the_next_call_blocks() {
    check(async |db| {
        let delivery = behind(&db).await?;
        let hangs = Notify::new();
        let mut running = delivery.runner().run(async |event| hang_at_second(event, &hangs).await);
        beside(&mut running, hangs.notified()).await;
        // The runner is not polled, as if its handler blocked.
        sleep(millis(1_500)).await;
        assert_eq!(delivery.lag().await?.changes, 1);
        Ok(())
    });
}

#[test]
fn the_position_is_stored_if_a_call_blocks_beyond_the_grace_period() {
    check(async |db| {
        let delivery = behind(&db).await?;
        let hangs = Notify::new();
        let (stop, signal) = oneshot::channel();
        let runner = delivery.runner().until(signal).grace_period(millis(50));
        let mut running = runner.run(async |event| hang_at_second(event, &hangs).await);
        beside(&mut running, hangs.notified()).await;
        stop.send(()).expect("the runner waits for it");
        beside(&mut running, sleep(millis(10))).await;
        sleep(secs(3)).await;
        assert_eq!(delivery.lag().await?.changes, 1);
        Ok(())
    });
}

#[test]
fn without_a_quorum_a_runner_ends_soon_after_its_grace_period() {
    check_end_without_quorum(async |db, signal| {
        let runner = behind(&db).await?.runner().until(signal).grace_period(millis(500));
        runner.run(async |_| take(3).await).await
    });
}

/// Its second claim is sent after the loss of the quorum, and gets no response.
#[test]
fn without_a_quorum_a_runner_of_jobs_ends_as_soon() {
    check_end_without_quorum(async |db, signal| {
        let jobs = Jobs::new(&db, "jobs");
        jobs.enqueue(&"".into()).await?;
        // It has now seen that its member keeps up, and looks for jobs without a quorum.
        let first = jobs.claim().await?;
        first.acknowledge().await?;
        jobs.enqueue(&"".into()).await?;
        tokio::time::sleep_until(signal.deadline() - millis(1_900)).await;
        let runner = jobs.runner().until(signal).grace_period(millis(500));
        runner.run(async |_| take(3).await).await
    });
}

/// Starts `run` at second 18 and takes the quorum at second 20. The signal comes at second 22.
fn check_end_without_quorum(
    run: impl AsyncFn(Client, Sleep) -> Result<(), Error> + Send + Sync + 'static,
) {
    let sim = Sim::new("outage").replicas(3, async move |env| {
        let replica = Replica::start(env.replica_config(), env.replicas())?;
        let signal = sleep(secs(22));
        if env.number() > 0 {
            sleep(secs(20)).await;
            replica.kill();
            sleep(secs(20)).await;
            let _again = Replica::start(env.replica_config(), env.replicas())?;
            return pending().await;
        }
        let end = signal.deadline() + millis(2_100);
        sleep(secs(18)).await;
        run(replica.client(), signal).await?;
        assert!(Instant::now() <= end, "{:?} too late", end.elapsed());
        env.reached("ended");
        pending().await
    });
    sim.faults(Faults::none()).run_for(secs(60)).seeds(0..2).must_reach("ended").run();
}
