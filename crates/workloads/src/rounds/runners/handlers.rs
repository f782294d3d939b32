//! What a runner makes of each end of a handler, and how many handlers it runs.

use std::cell::RefCell;
use std::rc::Rc;

use quorate::recipes::{Job, JobState, Jobs, WorkFault};
use quorate::{Client, Error};
use tokio::time::sleep;
use tokio::try_join;

use super::{FOR_LONG, beside, expect_problem};
use crate::caller::{AT_ONCE, Caller, SLACK, Tried};
use crate::platform::{ensure, millis, now, pick, secs};
use crate::unreliable::UnreliableBackend;

#[derive(Clone, Copy, PartialEq, Debug)]
enum HandlerConduct {
    Fails,
    Panics,
    Hangs,
    AwaitsInterruption,
    Retries,
    PostponesInOutage,
    BuriesInOutage,
    NamesOutage,
    HidesOutage,
    FailsAfterOutage,
    AbortsTransaction,
    GoesOnAfterAcknowledging,
    IsCancelled,
    IsCancelledBeforeCommit,
}
use HandlerConduct::*;

/// With the number of the next attempt, and the seconds until it begins.
const CONDUCTS: [(HandlerConduct, Option<(u32, u64)>); 14] = [
    (Fails, Some((2, 2))),
    (Panics, Some((2, 2))),
    (Hangs, Some((2, 7))),
    (AwaitsInterruption, Some((2, 7))),
    (Retries, Some((2, 6))),
    (PostponesInOutage, Some((1, 6))),
    (BuriesInOutage, None),
    (NamesOutage, Some((1, 1))),
    (HidesOutage, Some((1, 1))),
    (FailsAfterOutage, Some((2, 2))),
    (AbortsTransaction, Some((2, 2))),
    (GoesOnAfterAcknowledging, None),
    (IsCancelled, None),
    (IsCancelledBeforeCommit, None),
];

pub(in super::super) async fn treat_handlers(me: &Caller) -> Tried {
    try_join!(end_in_each_way(me), fill_and_stop(me)).map(drop)
}

fn in_outage<T>(backend: &UnreliableBackend, send: impl FnOnce() -> T) -> T {
    backend.cut(millis(1));
    let sent = send();
    backend.cut(AT_ONCE);
    sent
}

async fn behave(
    db: &Client,
    backend: &UnreliableBackend,
    job: &Job<usize>,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let conduct = CONDUCTS[*job.payload()].0;
    match conduct {
        Fails => return Err("failed".into()),
        Panics => std::panic::resume_unwind(Box::new("a bug of the handler".to_owned())),
        Hangs => sleep(secs(6)).await,
        AwaitsInterruption => job.interrupted().await?,
        Retries => job.retry_after(secs(6), "later").await?,
        PostponesInOutage => in_outage(backend, || job.postpone(secs(6))).await?,
        BuriesInOutage => drop(in_outage(backend, || job.bury("buried")).await),
        NamesOutage | HidesOutage | FailsAfterOutage => {
            let result = in_outage(backend, || db.put("any", "")).await;
            if conduct != HidesOutage {
                sleep(millis(10)).await;
            }
            result
                .map_err(|it| if conduct == NamesOutage { it.to_string() } else { "no".into() })?;
        }
        AbortsTransaction => {
            let aborted = db.transact(async |tx| {
                tx.acknowledge(job);
                tx.require(quorate::version("absent").greater(0));
                Tried::Ok(())
            });
            drop(aborted.await);
        }
        GoesOnAfterAcknowledging => job.acknowledge().await.and(db.after(secs(2)).await)?,
        IsCancelled | IsCancelledBeforeCommit => {
            let _unsent = (conduct != IsCancelled).then(|| job.acknowledging());
            Jobs::new(db, "ends").cancel(job.id()).await?;
            sleep(secs(4)).await;
        }
    }
    Ok(())
}

async fn enqueue_all(db: &Client, jobs: &Jobs<usize>, count: usize) -> Tried {
    db.transact(async |tx| (0..count).try_for_each(|it| tx.enqueue(jobs, &it))).await.map(drop)
}

async fn end_in_each_way(me: &Caller) -> Tried {
    let (db, backend) = UnreliableBackend::wrap(&me.own);
    let jobs = Jobs::<usize>::json(&db, "ends").backoff(secs(2), FOR_LONG);
    enqueue_all(&db, &jobs, CONDUCTS.len()).await?;
    let calls = CONDUCTS.map(|_| RefCell::new(Vec::new()));
    let returned = RefCell::new(Vec::new());
    let working = jobs.runner().concurrency(16).timeout(secs(5)).run(async |job: &Job<usize>| {
        let calls = &calls[*job.payload()];
        calls.borrow_mut().push((job.attempt(), now()));
        if calls.borrow().len() > 1 {
            return Ok(());
        }
        let conduct = CONDUCTS[*job.payload()].0;
        behave(&db, &backend, job).await.map(|()| returned.borrow_mut().push(conduct))
    });
    beside(working, async {
        let is_drained =
            async || jobs.counts().await.map(|it| it.ready + it.claimed + it.delayed == 0);
        me.until(secs(15), "workers finish all jobs", is_drained).await?;
        expect_problem(me, &db, |it| matches!(it, WorkFault::DeadJobs(1)));
        Ok(())
    })
    .await?;
    for ((conduct, next), calls) in CONDUCTS.into_iter().zip(calls.map(RefCell::into_inner)) {
        let is_right = match (&calls[..], next) {
            ([_], None) => true,
            ([first, second], Some((attempt, wait))) => {
                let due = first.1 + secs(wait) - millis(100);
                second.0 == attempt && (due..due + secs(2) + SLACK).contains(&second.1)
            }
            _ => false,
        };
        me.expect(is_right, "the end of a handler decides when its job returns", (conduct, calls));
    }
    let found = [GoesOnAfterAcknowledging, Hangs, IsCancelled, IsCancelledBeforeCommit]
        .map(|it| returned.borrow().contains(&it));
    me.expect(found == [true, false, false, false], "a handler is dropped for a cause", found);
    Ok(())
}

/// Gives a runner more jobs than it has room for, and stops it while their handlers hang.
async fn fill_and_stop(me: &Caller) -> Tried {
    let jobs = Jobs::<usize>::json(&me.own, "many").attempts_max(1);
    let concurrency = pick(&[1, 3, 10, 35]);
    let grace = secs(pick(&[0, 3]));
    enqueue_all(&me.own, &jobs, concurrency + 2).await?;
    let ids = RefCell::new(Vec::new());
    let running = Rc::new(());
    let due = now() + secs(4) + grace;
    let runner = jobs.runner().concurrency(concurrency).grace_period(grace);
    let working = runner.until(me.own.after(secs(4))).run(async |job: &Job<usize>| {
        let own = running.clone();
        let count = Rc::strong_count(&own) - 1;
        ensure(count <= concurrency, "a runner keeps its concurrency", (count, concurrency));
        ids.borrow_mut().push(job.id().to_owned());
        if job.payload().is_multiple_of(2) {
            job.interrupted().await
        } else {
            me.own.after(FOR_LONG).await
        }
    });
    me.within(secs(5) + grace, "a runner ends after its handlers", working).await?;
    let ids = ids.take();
    let is_early = now() < due;
    me.expect(ids.len() == concurrency, "a runner keeps its concurrency", (&ids, concurrency));
    let status = jobs.status(ids.last().ok_or(Error::TimedOut)?).await?;
    let found = (is_early, status.map(|it| (it.state, it.attempts)), jobs.counts().await?.ready);
    let is_right = found == (false, Some((JobState::Ready, 0)), concurrency as u64 + 2);
    me.expect(is_right, "a runner gives its jobs back after the grace period", found);
    Ok(())
}
