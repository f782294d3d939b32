//! Promises of the guide that no workload checks: default times, the quota, and restores.

use std::future::pending;
use std::time::Instant;

use quorate::Prefix;
use quorate::auth::Access;
use quorate::error::KvError;
use quorate::history::{At, Keys};
use quorate::limits::PrefixLimits;
use quorate::recipes::{Assignment, Delivery, Jobs, RecipeError, Schedule};
use quorate::{
    ByteSize, Client, ClientCredentials, Connector, Error, IdempotencyKey, Range, Replica, Watch,
    add, put,
};
use quorate_testkit::service::ServiceResult;
use quorate_testkit::{Faults, Sim, millis, secs};
use tokio::time::{sleep, timeout};

use crate::calm;

fn check(test: impl AsyncFn(Client) -> ServiceResult + Send + Sync + 'static) {
    let sim = Sim::new("promises").replicas(1, async |env| {
        // A test can use up so small a quota, and its reserve.
        let config = env.replica_config().space_quota(ByteSize::mib(4));
        let _replica = Replica::start(config, env.replicas())?;
        pending().await
    });
    let sim = sim.faults(Faults::none()).run_for(secs(1)).seeds(0..1);
    sim.check_end(async move |env| test(env.connect().await?).await).run();
}

/// Writes until the store stays full. An alarm would not do, because a replica with room clears it.
async fn fill(db: &Client) {
    let mut keys = (0..).map(|number: u32| format!("filler/{number}"));
    for size in [100_000, 10_000, 1_000, 1_000] {
        while db.put(keys.next().expect("the range has no end"), vec![0; size]).await.is_ok() {}
        sleep(secs(2)).await;
    }
}

#[test]
fn a_restore_neither_removes_a_result_nor_brings_one_back() {
    check(async |db| {
        for caller in [
            db.clone(),
            db.namespaced("a/"),
            db.restricted_to(Prefix::partial("s"), Access::ReadWrite),
        ] {
            let before = db.revision_at(At::Now).await?;
            let key = IdempotencyKey::new("payment").kept_for(secs(5));
            let pay = || caller.txn().then(add("sum", 1)).run_once(key.clone());
            let paid = pay().await?.header.revision;
            db.restore(Keys::all(), before).await?;
            assert!(pay().await?.is_repeated);
            sleep(secs(6)).await;
            db.restore(Keys::all(), paid).await?;
            assert!(!pay().await?.is_repeated);
        }
        Ok(())
    });
}

#[test]
fn a_transaction_with_an_idempotency_key_keeps_no_error() {
    check(async |db| {
        let sell = || {
            db.transact_once("sale", (), async |tx| {
                tx.read_and_add(add("stock", -1).at_least(0)).await
            })
        };
        assert!(matches!(sell().await, Err(Error::Refused(KvError::OutOfBounds { .. }))));
        db.add("stock", 5).await?;
        assert_eq!([sell().await?.value, sell().await?.value], [4, 4]);
        Ok(())
    });
}

#[test]
fn the_shard_tick_and_delivery_of_a_dead_process_move_after_ten_seconds() {
    let sim = calm().clients(2, async |env| {
        let db = env.connect().await?;
        sleep(secs(5) * env.number() as u32).await;
        let schedule = Schedule::every(&db, "ticks", secs(1));
        let shards = Assignment::singleton(&db, "shards").join(env.name()).await?;
        let (sender, mut calls) = tokio::sync::mpsc::unbounded_channel();
        let delivery = Delivery::new(&db, "delivery", "orders/");
        delivery.create().await?;
        db.put("orders/1", "").await?;
        tokio::spawn(delivery.runner().run(async move |_| {
            _ = sender.send(());
            pending::<Result<(), Error>>().await
        }));
        if env.number() == 0 {
            std::mem::forget((shards.next().await?, schedule.next().await?, shards));
            sleep(secs(10)).await;
            env.shared(|end: &mut Option<Instant>| *end = Some(Instant::now()));
            return Ok(());
        }
        let waited = || env.shared(|end: &mut Option<Instant>| end.unwrap().elapsed());
        let times = tokio::join!(
            async { shards.next().await.unwrap().map(|_| waited()) },
            async { schedule.next().await.ok().map(|_| waited()) },
            async { calls.recv().await.map(|()| waited()) },
        );
        // The last renewal was up to a third of the time before the end.
        let is_due = |time: Option<_>| (secs(6)..secs(11)).contains(&time.unwrap());
        assert!([times.0, times.1, times.2].into_iter().all(is_due), "{times:?}");
        Ok(())
    });
    sim.run();
}

#[test]
fn shards_and_ticks_in_a_full_store_wait_only_for_the_reserve() {
    check(async |db| {
        let assignment = Assignment::singleton(&db, "shards");
        let first = assignment.join("first").await?;
        first.next().await?;
        let second = assignment.join("second").await?;
        fill(&db).await;
        let mut sessions = Vec::new();
        while let Ok(session) = quorate::recipes::Session::start(&db, secs(300)).await {
            sessions.push(session);
        }
        first.leave().await?;
        let (sender, mut ticks) = tokio::sync::mpsc::unbounded_channel();
        let task = Schedule::every(&db, "ticks", secs(1)).runner().run(async |_| sender.send(()));
        let observing = async {
            sleep(secs(40)).await;
            assert!(second.all_owned().is_empty() && ticks.is_empty());
            assert!(matches!(second.failure(), Some(Error::Refused(KvError::NoSpace))));
            for session in sessions {
                session.close().await?;
            }
            assert!(second.next().await?.is_some() && ticks.recv().await.is_some());
            assert!(second.failure().is_none());
            Ok(())
        };
        tokio::select! {
            ended = task => Err(format!("the runner has ended: {ended:?}").into()),
            result = observing => result,
        }
    });
}

#[test]
fn workers_go_on_at_the_quota_but_no_job_is_added() {
    check(async |db| {
        let jobs = Jobs::new(&db, "jobs");
        let id = jobs.enqueue(&"mail".into()).await?;
        fill(&db).await;
        assert!(jobs.enqueue(&"mail".into()).await.is_err());
        let job = jobs.claim().await?;
        job.extend(secs(60)).await?;
        job.postpone(secs(1)).await?;
        jobs.claim().await?.release().await?;
        jobs.claim().await?.bury("").await?;
        assert!(matches!(jobs.revive(&id).await, Err(Error::Refused(KvError::NoSpace))));
        Ok(())
    });
}

#[test]
fn a_restore_brings_finished_jobs_back_and_removes_newer_ones() {
    check(async |db| {
        let jobs = Jobs::new(&db, "jobs");
        let id = jobs.enqueue(&"older".into()).await?;
        let enqueued = db.revision_at(At::Now).await?;
        jobs.claim().await?.acknowledge().await?;
        assert_eq!(db.revision_at(At::Now).await?, enqueued + 2, "a job makes three revisions");
        for point in [enqueued, enqueued + 1] {
            jobs.enqueue(&"newer".into()).await?;
            db.restore("jobs/", point).await?;
            let job = jobs.claim().await?;
            assert_eq!(job.id(), id);
            job.acknowledge().await?;
            assert!(db.list(Range::prefix("jobs/")).await?.is_empty());
        }
        Ok(())
    });
}

#[test]
fn plain_writes_do_not_wait_for_a_closure_and_can_make_it_fail() {
    check(async |db| {
        let result = db.transact(async |tx| {
            tx.read("count").await?;
            tx.write(put("count", "0"));
            timeout(millis(200), db.add("count", 1)).await.expect("it needs no turn")
        });
        assert!(matches!(result.await, Err(Error::Recipe(RecipeError::TooManyConflicts { .. }))));
        Ok(())
    });
}

#[test]
fn a_job_is_dead_after_ten_attempts() {
    check(async |db| {
        let jobs = Jobs::new(&db, "jobs").backoff(millis(10), millis(10));
        jobs.enqueue(&"mail".into()).await?;
        while let Some(job) = jobs.claim_within(secs(5)).await? {
            job.fail("").await?;
        }
        assert_eq!(jobs.dead("", 1000).await?[0].attempts, 10);
        Ok(())
    });
}

#[test]
fn a_change_is_moved_aside_after_the_stated_calls() {
    check(async |db| {
        let delivery = Delivery::new(&db, "delivery", "orders/").backoff(millis(10), millis(10));
        let delivery = delivery.attempts_max(20);
        delivery.create().await?;
        db.put("orders/1", "").await?;
        let (sender, calls) = std::sync::mpsc::channel();
        tokio::spawn(delivery.runner().run(async move |_| {
            _ = sender.send(());
            Err("the receiver is down")
        }));
        while delivery.failed().await?.is_empty() {
            sleep(secs(1)).await;
        }
        assert_eq!(calls.try_iter().count(), 20);
        Ok(())
    });
}

#[test]
fn a_schedule_that_is_ahead_starts_afresh_when_its_last_tick_is_deleted() {
    check(async |db| {
        db.put("ticks/last", "4000000000000").await?;
        let mut next = Schedule::every(&db, "ticks", secs(1)).next();
        assert!(timeout(secs(40), &mut next).await.is_err());
        db.delete("ticks/last").await?;
        Ok(next.await?.complete().await?)
    });
}

#[test]
fn replicas_keep_the_history_of_an_hour() {
    let sim = calm().clients(1, async |env| {
        let db = env.connect().await?;
        let old = Range::key("key").revision(db.put("key", "").await?.header.revision);
        let begun = Instant::now();
        while !matches!(db.get(old.clone()).await, Err(Error::Refused(KvError::Compacted { .. }))) {
            db.put("key", "").await?;
            sleep(secs(60)).await;
        }
        assert!(begun.elapsed() >= secs(3_600), "{:?}", begun.elapsed());
        Ok(())
    });
    sim.run_for(secs(4_200)).run();
}

#[test]
fn a_worker_watches_at_the_member_of_its_zone() {
    let sim = Sim::new("zones").replicas(3, async |env| {
        let replica = Replica::start(env.replica_config().zone(env.name()), env.replicas())?;
        sleep(secs(10)).await;
        let connector = Connector::new(["replicas:2380"], ClientCredentials::insecure());
        let worker = connector.zone(env.name()).connect().await?;
        worker.set_limits(Prefix::partial(env.name()), PrefixLimits::default().watches(1)).await?;
        sleep(secs(20)).await;
        let _watcher = worker.watch(Watch::prefix(env.name())).await?;
        // Each member counts its own watches.
        let second = replica.client().watch(Watch::prefix(env.name())).await;
        assert!(matches!(second, Err(Error::Refused(KvError::LimitExceeded { .. }))));
        env.reached("refused");
        pending().await
    });
    sim.faults(Faults::none()).run_for(secs(40)).seeds(0..2).must_reach("refused").run();
}
