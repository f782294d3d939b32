//! Actors that use the calls of a service, each round in a namespace of its own, so that every
//! result is known. Some calls are dropped half-way.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use bytes::Bytes;
use quorate::put_keeping_expiry;
use quorate::recipes::{
    Assignment, AsyncTransaction, EnqueuedJob, Job, JobCounts, JobOptions, Jobs, RateLimit,
    Schedule, ShardRoute,
};
use quorate::typed::PageQuery;
use quorate::{Client, Error, IdempotencyKey, LazyCall, Range, add};

use super::faults;
use super::half_way::half;
use crate::actors::actor::{Actor, ActorError};
use crate::sim::{Sim, millis, secs};
use crate::{check, ensure};

type Outcome = Result<(), ActorError>;

/// Returns a simulation of counters, indexes, workers, schedules and singletons under faults.
#[doc(hidden)]
pub fn services() -> Sim {
    let sim = Sim::new("services").nodes(1..=5).run_for(secs(5)).faults(faults());
    // A cluster refuses these calls until each of its members has announced its version.
    let sim = sim.setup(|db| Ok(db.add("setups", 1).wait().map(drop)?));
    sim.check(check::linearizable()).actors(3, |me| {
        while !me.faults_over() {
            let db = me.db().namespaced(format!("{:x}/", me.random(0..u64::MAX)));
            let rounds = [count, index, work, tick, own, drop_calls, drop_claims, give_up, stop];
            rounds[me.random(0..rounds.len() as u64) as usize](me, &db)?;
            me.sleep(millis(me.random(0..500)));
        }
        Ok(())
    })
}

/// Repeats a request after every error.
fn count(me: &Actor, db: &Client) -> Outcome {
    let key = IdempotencyKey::new("first").under("requests/").kept_for(secs(600));
    let hasty = db.with_timeout(millis(100));
    loop {
        match hasty.txn().then(add("n", 1)).run_once(key.clone()).wait() {
            Err(error) if error.is_retryable() => me.sleep(millis(100)),
            other => break drop(other?),
        }
    }
    let sums = [db.add("n", 1).wait()?, db.add_with(add("n", 1).at_most(3)).wait()?];
    ensure!(sums == [2, 3], "the sums are {sums:?}");
    let keys = [db.put_next("log/", "").wait()?, db.put_next("log/", "").wait()?];
    let read: LazyCall<_> = db.transact(async |tx: &mut AsyncTransaction| {
        let both = tx.read_prefix("log/").await?.len();
        Ok::<_, Error>((
            both,
            tx.read_between(&keys[0], &keys[1]).await?.len(),
            tx.read("n").await?,
        ))
    });
    let read = read.wait()?.value;
    ensure!(read == (2, 1, Some("3".into())), "a transaction reads {read:?}");
    Ok(())
}

fn index(_: &Actor, db: &Client) -> Outcome {
    let plain = db.typed::<u64>("values/");
    let before = plain.put("a", &2).wait()?.header.revision;
    let values = plain.clone().indexed("by/")?.index("rest", |value| (value % 2).to_string());
    values.reindex().wait()?;
    let renamed = db.transact(async |tx| {
        let found = tx.find(&values, "rest", "0").await?.len() as u64;
        let value = tx.get(&values, "a").await?.unwrap_or(0);
        tx.delete(&values, "a").await?;
        tx.put(&values, "b", &(value + found)).await
    });
    renamed.wait()?;
    let odd = values.find_one("rest", "1").wait()?;
    let page = plain.page(PageQuery::first(1).after("a")).wait()?;
    ensure!(odd.is_some() && odd.as_slice() == page.entries, "{odd:?} is not in {page:?}");
    ensure!(values.get("a").wait()?.is_none(), "the former name remains");
    ensure!(plain.get_at("a", before).wait()?.is_some(), "the former revision has changed");
    change_indexes(db)
}

/// Replaces the index of those values.
fn change_indexes(db: &Client) -> Outcome {
    let plain =
        db.typed::<u64>("values/").keep_unknown_fields().convert(|it| *it = it.as_u64().into());
    let values = plain
        .clone()
        .indexed("by/")?
        .sorted_unique("it", |it| *it)
        .sorted_index("half", |it| it / 2);
    values.put_with_ttl("c", &4, secs(600)).wait()?;
    plain.put_with_ttl("d", &4, secs(600)).wait()?;
    values.drop_index("rest").wait()?;
    let keeping = db.transact(async |tx| {
        tx.put_keeping_expiry(&plain, "d", &4).await?;
        tx.put_permanent(&values, "c", &4).await
    });
    keeping.wait()?;
    let kept = db
        .txn()
        .when_all([plain.absent("none")])
        .then(put_keeping_expiry("values/d", "4"))
        .commit();
    ensure!(kept.wait()?.succeeded, "a value has come from nowhere");
    values.ready().wait()?;
    let page = values.find_range("it", 4.., PageQuery::first(2).skip_malformed()).wait()?;
    ensure!(page.entries.len() == 2 && page.cursor().is_none(), "the range has {page:?}");
    let status = values.index_status().wait()?;
    ensure!(status.len() == 2, "the indexes are {status:?}");
    let status = values.put("e", &4).wait().map_err(|error| error.http_status());
    ensure!(matches!(status, Err(409 | 503)), "a duplicate gets {status:?}");
    Ok(())
}

/// Checks that a worker outlasts the faults, and that each job has one effect.
fn work(me: &Actor, db: &Client) -> Outcome {
    let jobs = Jobs::<i64>::json(db, "jobs").claim_ttl(secs(1)).attempts_max(1_000);
    let jobs = jobs.backoff(millis(10), millis(100));
    db.txn().then_enqueue(&jobs, &1)?.commit().wait()?;
    let delayed = JobOptions::default().delay(millis(100));
    db.transact(async |tx| tx.enqueue_with(&jobs, &2, &delayed).await).wait()?;
    let worker = jobs.runner().run(async |job: &Job<i64>| {
        db.txn().fenced(job).then(add("begun", 1)).commit().await?;
        job.acknowledging().then(add("sum", *job.payload())).commit().await.map(drop)
    });
    until(me, worker, async || Ok(jobs.counts().await? == JobCounts::default()))?;
    let sum = db.add("sum", 0).wait()?;
    ensure!(sum == 3, "the jobs 1 and 2 have made {sum}");
    Ok(())
}

/// Checks that jobs which wait, fail and time out die, and are removed with all their keys.
fn give_up(me: &Actor, db: &Client) -> Outcome {
    let jobs = Jobs::<i64>::json(db, "jobs").claim_ttl(secs(1)).attempts_max(2);
    let jobs =
        jobs.backoff(millis(10), millis(100)).decode_timeout(millis(100)).keep_dead(millis(300));
    let options = JobOptions::default().group("group", 2).unique("key");
    let added = db.txn().then_enqueue_with(&jobs, &1, &options)?.commit().wait()?;
    let id = EnqueuedJob::of(&added, 0).map(|it| it.id).unwrap_or_default();
    let again = db.transact(async |tx| tx.enqueue_with(&jobs, &2, &options).await).wait()?;
    ensure!(!again.value.is_new() && jobs.status(&id).wait()?.is_some(), "{id} is not unique");
    Jobs::new(db, "jobs").enqueue(&"undecodable".into()).wait()?;
    let runner = jobs.runner().concurrency(2).timeout(millis(300));
    let running = runner.run(async |job: &Job<i64>| match job.attempt() {
        1 if !job.is_interrupted() => job.retry_after(millis(50), "not yet").await,
        _ => job.interrupted().await,
    });
    until(me, running, async || Ok(db.get(Range::prefix("jobs/")).await?.is_none()))
}

/// Checks that a stop ends a task that hangs, and that nothing runs afterwards.
fn stop(me: &Actor, db: &Client) -> Outcome {
    let db = Client::over(db.backend().clone(), db.runtime(), db.timeout());
    let runner = Schedule::every(&db, "task", millis(100)).claim_ttl(secs(1)).runner();
    let runner = runner.until(db.after(millis(me.random(0..800)))).grace_period(millis(200));
    runner
        .run(async |tick| if tick.is_interrupted() { Ok(()) } else { tick.interrupted().await })
        .wait()?;
    db.stop_work(db.now());
    me.block_on(db.work_ended());
    if db.has_work() {
        // That wait also ends with the member.
        db.after(millis(1)).wait()?;
    }
    let report = db.work_report();
    ensure!(db.request_metrics().samples().all(|it| it.value == 0.0), "nothing has conflicted");
    let page = db.client_metrics().render_prometheus();
    let is_idle = page.contains("running{kind=\"schedule\",name=\"task\"} 0");
    ensure!(is_idle && !db.has_work() && report.problems().is_empty(), "{:?}", db.work_board());
    until_gone(&db, "task/claim")
}

fn tick(me: &Actor, db: &Client) -> Outcome {
    let schedule = Schedule::every(db, "task", secs(1));
    #[cfg(feature = "cron")]
    let schedule = match me.random(0..2) {
        0 => schedule,
        _ => Schedule::cron(db, "task", "* * * * * *", "UTC")?,
    };
    let schedule = schedule.claim_ttl(secs(1));
    let first = schedule.next().wait()?;
    ensure!(first.time() <= db.time_of_day().wait()?, "{first:?} is early");
    first.complete().wait()?;
    ensure!(
        !db.txn().when(first.held().as_condition()).commit().wait()?.succeeded,
        "{first:?} is still claimed"
    );
    let task = schedule.runner().run(async |tick| {
        let is_later = tick.time() > first.time() && tick.token() > first.token();
        let counted = db.transact(async |tx| {
            tx.complete(tick);
            tx.read_and_add(add(if is_later { "later" } else { "earlier" }, 1)).await
        });
        counted.await.map(drop)
    });
    until(me, task, async || Ok(db.get("later").await?.is_some()))?;
    ensure!(db.get("earlier").wait()?.is_none(), "{first:?} was repeated");
    Ok(())
}

fn own(_: &Actor, db: &Client) -> Outcome {
    let shards = Assignment::singleton(db, "one").session_ttl(secs(3)).join("me").wait()?;
    let Some(shard) = shards.next().wait()? else { return Ok(()) };
    let is_owned = shards.owned("any").is_some_and(|it| it.number() == shards.shard_of("any"));
    ensure!(is_owned || shard.is_revoked(), "{shard:?} is not owned: {:?}", shards.failure());
    let route = shards.route("any").wait()?;
    ensure!(matches!(route, ShardRoute::Here(_)), "the only replica has the route {route:?}");
    drop(route);
    let left = shards.leave();
    shard.revoked().wait()?;
    let held = shard.held().as_condition();
    drop(shard);
    left.wait()?;
    until_gone(db, "one/")?;
    ensure!(!db.txn().when(held).commit().wait()?.succeeded, "the fence outlasts its replica");
    Ok(())
}

/// Checks that dropped calls leave no claim and no replica behind for good.
fn drop_calls(me: &Actor, db: &Client) -> Outcome {
    let jobs = Jobs::new(db, "jobs");
    let payload = Bytes::from("job");
    let later = JobOptions::default().delay(millis(10));
    half(me, "jobs::enqueue_with", jobs.enqueue_with(&payload, &later));
    if let Some(Ok(id)) = half(me, "jobs::enqueue", jobs.enqueue(&payload)) {
        half(me, "jobs::cancel", jobs.cancel(&id));
    }
    let options = JobOptions::default().unique("key");
    half(me, "jobs::enqueue_with", jobs.enqueue_with(&payload, &options));
    half(me, "jobs::counts", jobs.counts());
    half(me, "rate_limit::acquire", RateLimit::new(db, "rate", 1, secs(1)).acquire("a", 1));
    let schedule = Schedule::every(db, "task", millis(1)).claim_ttl(millis(300));
    drop(half(me, "schedule::next", schedule.next()));
    let tick = schedule.next().wait()?;
    half(me, "schedule::interrupted", tick.interrupted());
    half(me, "schedule::complete", tick.complete());
    drop(tick);
    let join = |name: &str| Assignment::new(db, "shards", 2).session_ttl(secs(3)).join(name);
    half(me, "assignment::join", join("hasty"));
    let shards = join("patient").wait()?;
    half(me, "assignment::route", shards.route("any"));
    let next = half(me, "assignment::next", shards.next());
    if let Some(shard) = next.unwrap_or_else(|| shards.next().wait())? {
        half(me, "assignment::revoked", shard.revoked());
    }
    half(me, "assignment::leave", shards.leave());
    drop(shards);
    ["shards/", "task/claim"].into_iter().try_for_each(|prefix| until_gone(db, prefix))
}

/// Checks that a job is neither lost nor stuck when the calls that claim and end it are dropped.
fn drop_claims(me: &Actor, db: &Client) -> Outcome {
    let jobs = Jobs::new(db, "jobs").claim_ttl(secs(1)).backoff(millis(10), millis(100));
    let id = jobs.enqueue(&Bytes::from("job")).wait()?;
    half(me, "jobs::claim", jobs.claim());
    half(me, "jobs::claim_within", jobs.claim_within(millis(100)));
    if let Some(job) = jobs.claim_within(secs(3)).wait()? {
        half(me, "jobs::extend", job.extend(secs(1)));
        half(me, "jobs::interrupted", job.interrupted());
        let (call, ending) = match me.random(0..5) {
            0 => ("jobs::release", job.release()),
            1 => ("jobs::postpone", job.postpone(millis(50))),
            2 => ("jobs::fail", job.fail("failed")),
            3 => ("jobs::retry_after", job.retry_after(millis(50), "not yet")),
            _ => ("jobs::bury", job.bury("hopeless")),
        };
        half(me, call, ending);
    }
    half(me, "jobs::status", jobs.status(&id));
    half(me, "jobs::result", jobs.result::<i64>(&id));
    half(me, "jobs::list", jobs.list("", 1));
    half(me, "jobs::dead", jobs.dead("", 1));
    half(me, "jobs::revive", jobs.revive(&id));
    ensure!(jobs.status(&id).wait()?.is_some(), "{id} is gone without an acknowledgement");
    while jobs.status(&id).wait()?.is_some() {
        jobs.revive(&id).wait()?;
        if let Some(job) = jobs.claim_within(secs(1)).wait()? {
            half(me, "jobs::acknowledge", job.acknowledge());
        }
    }
    until_gone(db, "jobs/")
}

/// Waits until a prefix is empty. The simulation fails if an actor does not end.
fn until_gone(db: &Client, prefix: &'static str) -> Outcome {
    while db.get(Range::prefix(prefix)).wait()?.is_some() {
        db.sleep(millis(200));
    }
    Ok(())
}

/// Runs work that does not end by itself until `is_done`.
fn until(
    me: &Actor,
    work: impl Future<Output = Result<(), Error>>,
    is_done: impl AsyncFn() -> Result<bool, Error>,
) -> Outcome {
    let db = me.db();
    let mut work = pin!(work);
    let mut done = pin!(async {
        while !is_done().await.unwrap_or(false) {
            db.after(millis(200)).await?;
        }
        Ok(())
    });
    me.block_on(poll_fn(|context| match work.as_mut().poll(context) {
        Poll::Ready(Err(error)) => Poll::Ready(Err(error.into())),
        Poll::Ready(Ok(())) => Poll::Ready(Err(ActorError::broken("a runner ends without a stop"))),
        Poll::Pending => done.as_mut().poll(context),
    }))
}
