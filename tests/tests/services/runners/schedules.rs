//! Schedules that change, fail or hang.

use std::cell::{Cell, RefCell};
use std::time::{SystemTime, UNIX_EPOCH};

use quorate::recipes::{MissedTicks, Schedule, WorkFault};
use quorate_testkit::secs;
use tokio::time::{sleep, timeout};

use super::{beside, check, faults_after, take};

#[test]
fn a_changed_expression_starts_from_now_and_so_does_its_rollback() {
    check(async |db| {
        let schedule = |seconds| Schedule::cron(&db, "s", &format!("{seconds} * * * * *"), "UTC");
        for seconds in ["0,10", "0", "0,10", "15"] {
            let deployed = SystemTime::now();
            let tick = schedule(seconds)?.next().await?;
            assert!(tick.time() + secs(1) > deployed, "{seconds}");
            tick.complete().await?;
            sleep(secs(20)).await;
        }
        // None of these ticks before it is replaced, and the time of each passes while it is away.
        for (seconds, present) in [("45", 2), ("15", 20), ("45", 30), ("15", 20)] {
            assert!(timeout(secs(present), schedule(seconds)?.next()).await.is_err(), "{seconds}");
        }
        Ok(())
    });
}

#[test]
fn two_versions_side_by_side_each_tick_at_their_times() {
    check(async |db| {
        let ticks = RefCell::new(Vec::new());
        let [old, new] = ["0/20", "10/20"].map(|seconds| {
            let schedule = Schedule::cron(&db, "s", &format!("{seconds} * * * * *"), "UTC");
            schedule.unwrap().runner().run(async |tick| {
                tick.time().duration_since(UNIX_EPOCH).map(|it| ticks.borrow_mut().push(it))
            })
        });
        beside(old, beside(new, take(105))).await?;
        let ticks = ticks.take();
        assert!(
            ticks.len() >= 10 && ticks.is_sorted_by(|one, next| *next == *one + secs(10)),
            "{ticks:?}"
        );
        Ok(())
    });
}

#[test]
fn a_failing_tick_backs_off_over_all_runners_and_is_reported() {
    check(async |db| {
        db.put("s/last", "1000").await?;
        let runs = Cell::new(0);
        let run = || {
            let schedule = Schedule::every(&db, "s", secs(86_400)).missed(MissedTicks::RunAll);
            schedule.runner().run(async |_| Err(runs.replace(runs.get() + 1).to_string()))
        };
        let faults = beside(run(), beside(run(), faults_after(&db, 200))).await;
        assert!(runs.get() == 5 && matches!(faults[..], [WorkFault::Failing(5)]), "{faults:?}");
        Ok(())
    });
}

#[test]
fn a_hung_task_and_a_last_tick_in_the_future_are_reported() {
    check(async |db| {
        let schedule = Schedule::every(&db, "s", secs(1));
        let faults =
            beside(schedule.runner().run(async |_| take(999).await), faults_after(&db, 20)).await;
        assert!(matches!(faults[..], [WorkFault::Hung(_)]), "{faults:?}");
        // The dropped call has given its tick back.
        timeout(secs(1), schedule.next()).await??.complete().await?;
        db.put("s/last", (UNIX_EPOCH.elapsed()? + secs(9_999)).as_millis().to_string()).await?;
        beside(schedule.runner().run(async |_| take(0).await), async {
            assert!(matches!(faults_after(&db, 1).await[..], [WorkFault::Ahead(_)]));
            db.delete("s/last").await?;
            assert!(faults_after(&db, 40).await.is_empty());
            assert!(db.get("s/last").await?.unwrap().version > 2);
            Ok(())
        })
        .await
    });
}
