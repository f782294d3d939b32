//! Runners and groups of jobs, also through the shutdown of their replica.

mod handlers;
mod shutdowns;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use quorate::recipes::{Job, JobCounts, JobOptions, Jobs, WorkFault};
use quorate::{Client, Error, Range, put_next};
use tokio::time::{sleep, timeout};

pub(super) use self::handlers::treat_handlers;
pub(super) use self::shutdowns::shut_down;
pub use self::shutdowns::{RelayKind, WorkRelay};
use crate::caller::{AT_ONCE, Caller, SLACK, Tried, linger, tolerate};
use crate::conditions::{DROPS_REPLICA, IDLE_UNTIL, IS_WORKING, is_calm_since};
use crate::platform::{
    Exemption, chance, ensure, millis, now, pick, platform, secs, up_to, with_shared,
};
use crate::unreliable::UnreliableBackend;

/// The ids of the jobs of all replicas that have started, and their payloads.
#[derive(Default)]
struct Started(BTreeSet<(String, Duration)>);

/// Runs in each replica until that has stopped. A payload is the time of its enqueue.
pub fn serve(db: Client) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    Box::pin(produce_and_work(db))
}

async fn produce_and_work(db: Client) {
    let jobs = Jobs::<Duration>::json(&db, "runners/all");
    let working = jobs.runner().concurrency(16).run(async move |job: &Job<Duration>| {
        let enqueued = *job.payload();
        let is_first = with_shared(|it: &mut Started| it.0.insert((job.id().to_owned(), enqueued)));
        let holds = is_first && now() - enqueued <= secs(2);
        if holds || !Exemption::Disturbed.applies(!is_calm_since(enqueued) || DROPS_REPLICA.get()) {
            ensure(
                holds,
                "an update runs no job twice, and delays none",
                (job, is_first, now() - enqueued),
            );
        }
        sleep(up_to(secs(2))).await;
        Tried::Ok(())
    });
    let producing = async {
        loop {
            sleep(up_to(secs(4) + IDLE_UNTIL.get().saturating_sub(now()))).await;
            if IS_WORKING.get() && db.get("any").await.is_ok() {
                tolerate(jobs.enqueue(&now())).await;
            }
        }
    };
    let _ended = tokio::join!(working, async {
        tokio::select! {
            biased;
            () = platform().shutdown() => {}
            _ = db.after(secs(86_400)) => {}
            () = producing => {}
        }
    });
}

/// Awaits all parts of a round at once, up to the first error.
pub(super) async fn all_of(parts: impl IntoIterator<Item: Future<Output = Tried>>) -> Tried {
    let mut parts = Vec::from_iter(parts.into_iter().map(Box::pin));
    poll_fn(|context| {
        for index in (0..parts.len()).rev() {
            if parts[index].as_mut().poll(context)?.is_ready() {
                drop(parts.remove(index));
            }
        }
        if parts.is_empty() { Poll::Ready(Ok(())) } else { Poll::Pending }
    })
    .await
}

/// Awaits `steps` beside a runner, whose end is an error.
pub async fn beside(
    running: impl Future<Output = Tried>,
    steps: impl Future<Output = Tried>,
) -> Tried {
    tokio::select! {
        biased;
        ended = running => ended.and(Err(Error::TimedOut)),
        result = steps => result,
    }
}

/// Checks the only problem of a client that was wrapped for one runner.
pub(super) fn expect_problem(me: &Caller, db: &Client, is_expected: fn(&WorkFault) -> bool) {
    let problems = db.work_report().problems();
    let count = usize::from(db.backend().caller().is_application());
    let is_right = problems.len() == count && problems.iter().all(|it| is_expected(&it.cause));
    me.expect(is_right, "work that needs a person is reported", problems);
}

/// Longer than any round or episode.
pub const FOR_LONG: Duration = secs(36_000);

pub(super) async fn take_turns(me: &Caller) -> Tried {
    let jobs = Jobs::<u8>::json(&me.own, "jobs");
    let concurrency = pick(&[1, 2]);
    for number in [10, 11, 12, 20, 21] {
        let options = JobOptions::default()
            .group((number / 10).to_string(), concurrency)
            .unique(number.to_string());
        let (one, other) = tokio::try_join!(
            jobs.enqueue_with(&number, &options),
            jobs.enqueue_with(&number, &options)
        )?;
        ensure(
            one.id == other.id && one.is_new != other.is_new,
            "a unique job is added once",
            (one, other),
        );
    }
    for expected in [10, 20, 11, 21, 12] {
        let job = jobs.claim_within(AT_ONCE).await?.ok_or(Error::TimedOut)?;
        ensure(*job.payload() == expected, "groups take turns", (job.payload(), expected));
        if chance(70) { job.acknowledge().await? } else { jobs.cancel(job.id()).await.map(drop)? }
    }
    let left = me.own.list(Range::prefix("jobs")).await?;
    ensure(left.is_empty(), "a job that is done leaves no keys", left);
    Ok(())
}

/// Lets the jobs of one group fail, time out and wait.
pub(super) async fn keep_order(me: &Caller) -> Tried {
    let jobs = Jobs::<u8>::json(&me.own, "jobs")
        .claim_ttl(secs(3))
        .backoff(millis(200), secs(1))
        .attempts_max(1_000);
    let concurrency = pick(&[1, 1, 2]);
    let hindrances = RefCell::new(0..4);
    let working = jobs.runner().concurrency(4).timeout(secs(4)).run(async |job: &Job<u8>| {
        let claimed = jobs.counts().await?.claimed;
        ensure(claimed <= concurrency.into(), "a group keeps its concurrency", claimed);
        let hindrance = chance(50).then(|| hindrances.borrow_mut().next()).flatten();
        match hindrance {
            Some(0) => Err(Error::NoLeader),
            Some(1) => job.interrupted().await,
            Some(2) => job.postpone(secs(1)).await,
            Some(_) => job.release().await,
            None => job
                .acknowledging()
                .then(put_next("done/", vec![*job.payload()]))
                .commit()
                .await
                .map(drop),
        }
    });
    let producing = async {
        let options = JobOptions::default().group("group", concurrency);
        for number in 0..5 {
            me.own.transact(async |tx| tx.enqueue_with(&jobs, &number, &options).await).await?;
        }
        let is_drained = async || Ok(jobs.counts().await? == JobCounts::default());
        me.until(secs(20), "workers finish all jobs", is_drained).await
    };
    tokio::select! {
        biased;
        result = working => return result,
        result = producing => result?,
    }
    let done =
        Vec::from_iter(me.own.list(Range::prefix("done/")).await?.iter().map(|it| it.value[0]));
    ensure(
        done.len() == 5 && (concurrency > 1 || done.is_sorted()),
        "a group keeps its order",
        done,
    );
    Ok(())
}

/// Fails the first renewal of a claim, and stops the runner meanwhile.
pub(super) async fn outlast_a_cut(me: &Caller) -> Tried {
    let (db, backend) = UnreliableBackend::wrap(&me.own);
    let jobs = Jobs::<u8>::json(&db, "jobs").claim_ttl(secs(8));
    let id = jobs.enqueue(&0).await?;
    let working = jobs.runner().until(db.after(secs(3))).run(async |_: &Job<u8>| {
        backend.cut(secs(3));
        db.after(secs(10)).await
    });
    me.within(secs(12), "a runner ends after its handlers", working).await?;
    let left = jobs.status(&id).await?;
    me.expect(left.is_none(), "a worker extends its claim", left);
    Ok(())
}

pub(super) async fn drop_at_work(me: &Caller) -> Tried {
    let jobs = Jobs::<u8>::json(&me.own, "jobs").attempts_max(1);
    jobs.enqueue(&0).await?;
    let starts = Cell::new(0);
    let working = jobs.runner().run(async |job: &Job<u8>| {
        starts.set(starts.get() + 1);
        job.interrupted().await
    });
    let _dropped = timeout(up_to(pick(&[millis(100), secs(2)])), working).await;
    linger().await;
    let job = jobs.claim_within(SLACK * 2).await?;
    me.expect(job.is_some() && starts.get() <= 1, "a dropped worker gives its job back", starts);
    Ok(())
}
