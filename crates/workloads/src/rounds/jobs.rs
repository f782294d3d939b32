//! Jobs: each step of one, their workers, and a queue of all processes.

mod fates;
mod states;
mod steps;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use quorate::recipes::{Job, JobOptions, Jobs, RecipeError};
use quorate::{Client, Error, Range, add, create_revision};
use quorate_kv_api::KvError;
use tokio::time::sleep;

pub(super) use self::fates::{lose_a_claim, undo_a_job};
pub(super) use self::states::visit_states;
pub(super) use self::steps::{roll_versions, step_late};
use super::fences::holds;
use super::keeps_waiting;
use super::runners::beside;
use crate::caller::{
    AT_ONCE, Caller, SLACK, Tried, abandon, is_refused, linger, some_time, unique,
};
use crate::platform::{chance, ensure, millis, now, pick, random, secs, with_shared};
use crate::unreliable::UnreliableBackend;

/// The payloads that were enqueued for certain.
#[derive(Default)]
struct Enqueued(Vec<i64>);

/// Follows one job through random steps, and knows its attempt and when it is due.
pub(super) async fn step_by_step(me: &Caller) -> Tried {
    let attempts_max = pick(&[1, 2, 4]);
    let jobs =
        Jobs::<i64>::json(&me.own, "jobs").attempts_max(attempts_max).backoff(secs(1), secs(2));
    let visibility = if chance(5) { secs(30) } else { some_time() };
    let jobs = if visibility == secs(30) { jobs } else { jobs.claim_ttl(visibility) };
    let mut due = now() + secs(pick(&[0, 2]));
    let delayed = JobOptions::default().delay(due - now());
    let mut id = match random(0..3) {
        0 => Some(jobs.enqueue_with(&7, &delayed).await?.id),
        1 => me.own.txn().then_enqueue_with(&jobs, &7, &delayed)?.commit().await.map(|_| None)?,
        _ => me
            .own
            .transact(async |tx| tx.enqueue_with(&jobs, &7, &delayed).await)
            .await
            .map(|_| None)?,
    };
    let mut attempt = 1;
    let mut former: Option<Job<i64>> = None;
    for _ in 0..6 {
        let asked = now().max(due);
        let job = match abandon(jobs.claim()).await.transpose()? {
            None => jobs.claim_within(due.saturating_sub(now()) + secs(1) + SLACK).await?,
            job => job,
        };
        id = id.or(job.as_ref().map(|it| it.id().to_owned()));
        let id = id.clone().ok_or(Error::TimedOut)?;
        let expected = (attempt <= attempts_max).then_some((&id[..], attempt));
        me.expect(
            job.as_ref().map(|it| (it.id(), it.attempt())) == expected,
            "a job returns until it has used its attempts",
            (&job, expected),
        );
        if let Some(former) = former.take().filter(|_| job.is_some() || me.is_calm()) {
            act_late(me, &former, job.as_ref()).await?;
        }
        let Some(job) = job else {
            let dead = (
                jobs.dead("", 1000).await?.len(),
                jobs.counts().await?.dead,
                jobs.revive(&id).await?,
            );
            me.expect(dead == (1, 1, true), "a dead job is listed, and can be revived", dead);
            (due, attempt) = (now(), 1);
            continue;
        };
        ensure(now() >= due, "a job does not return early", (&job, due - now().min(due)));
        me.expect(
            !jobs.revive(&id).await? && jobs.counts().await?.claimed == 1,
            "a claimed job stays with its worker",
            &job,
        );
        let begun = now();
        let backoff =
            if job.attempt() < attempts_max { secs(job.attempt().min(2).into()) } else { AT_ONCE };
        (due, attempt) = match random(0..8) {
            0 => job.release().await.map(|()| (begun, attempt))?,
            1 => job.postpone(secs(2)).await.map(|()| (begun + secs(2), attempt))?,
            2 => job.extend(secs(4)).await.map(|()| (begun + secs(4), attempt + 1))?,
            3 => job.bury("buried").await.map(|()| (begun, attempts_max + 1))?,
            4 => (asked + visibility, attempt + 1),
            _ => job.fail("failed").await.map(|()| (begun + backoff, attempt + 1))?,
        };
        former = Some(job);
    }
    cancel(me, &jobs, &id.unwrap_or_default(), former).await
}

async fn cancel(me: &Caller, jobs: &Jobs<i64>, id: &str, former: Option<Job<i64>>) -> Tried {
    ensure(jobs.cancel(id).await?, "a job stays until it is acknowledged", id);
    let left = me.own.list(Range::prefix("jobs")).await?;
    ensure(left.is_empty(), "a job that is done leaves no keys", left);
    match former {
        Some(former) => act_late(me, &former, None).await,
        None => Ok(()),
    }
}

async fn act_late(me: &Caller, job: &Job<i64>, next: Option<&Job<i64>>) -> Tried {
    let is_lost = |it: &Error| {
        matches!(
            it,
            Error::Recipe(RecipeError::ClaimLost { .. } | RecipeError::RequirementFailed { .. })
        )
    };
    let step = random(0..9);
    let is_fenced = match step {
        0 => is_refused(job.acknowledge().await, is_lost)?,
        1 => is_refused(job.extend(secs(9)).await, is_lost)?,
        2 => is_refused(job.release().await, is_lost)?,
        3 => is_refused(job.postpone(secs(9)).await, is_lost)?,
        4 => is_refused(job.fail("late").await, is_lost)?,
        5 => is_refused(job.bury("late").await, is_lost)?,
        6 => is_refused(acknowledge(&me.own, job).await, is_lost)?,
        7 => !job.acknowledging().commit().await?.succeeded,
        _ => !holds(&me.own, job.held()).await?,
    };
    ensure(
        is_fenced && next.is_none_or(|it| it.token() > job.token()),
        "a former claim is fenced",
        (job, step),
    );
    Ok(())
}

async fn acknowledge(db: &Client, job: &Job<i64>) -> Tried {
    let done = db.transact(async |tx| {
        tx.acknowledge(job);
        tx.read_and_add(add(format!("done/{}", job.payload()), 1)).await
    });
    let count = done.await?.value;
    ensure(count == 1, "the writes of an acknowledgement take effect once", (job, count));
    Ok(())
}

/// Runs two workers, whose handlers are slow, fail, panic, or do not get their acknowledgement
/// through.
pub(super) async fn work(me: &Caller) -> Tried {
    let jobs = Jobs::<usize>::json(&me.own, "jobs")
        .claim_ttl(secs(3))
        .backoff(millis(200), secs(1))
        .decode_timeout(secs(2));
    Jobs::new(&me.own, "jobs").enqueue(&"undecodable".into()).await?;
    let attempts = RefCell::new([0; 3]);
    let done = RefCell::new([false; 3]);
    let was_refused = Cell::new(false);
    let handler = async |job: &Job<usize>| {
        let number = *job.payload();
        attempts.borrow_mut()[number] += 1;
        let is_due = job.attempt() == attempts.borrow()[number] && !done.borrow()[number];
        me.expect(is_due, "a worker counts failures, and acknowledges success", job);
        sleep(secs(pick(&[0, 0, 4, 7]))).await;
        me.expect(holds(&me.own, job.held()).await?, "a worker extends its claim", job);
        match random(0..5) {
            0 if job.attempt() < 3 => return Err(Error::NoLeader),
            1 if job.attempt() < 3 => std::panic::resume_unwind(Box::new("a bug of the handler")),
            2 if job.attempt() < 3 => {
                _ = job.acknowledging().when(create_revision("absent").greater(0)).commit().await?
            }
            // A refusal by the quota does not count as an attempt.
            3 if !was_refused.replace(true) => {
                attempts.borrow_mut()[number] -= 1;
                return Err(Error::Refused(KvError::NoSpace));
            }
            _ => done.borrow_mut()[number] = true,
        }
        Ok(())
    };
    let producing = async {
        for number in 0..3 {
            linger().await;
            me.own.transact(async |tx| tx.enqueue(&jobs, &number)).await?;
        }
        let is_drained =
            async || jobs.counts().await.map(|it| it.ready + it.claimed + it.delayed == 0);
        me.until(secs(60), "workers finish all jobs", is_drained).await?;
        let dead = jobs.dead("", 1000).await?;
        me.expect(
            *done.borrow() == [true; 3] && dead.len() == 1,
            "a job stays until it is acknowledged",
            dead,
        );
        Ok(())
    };
    let ended = tokio::select! {
        biased;
        ended = jobs.runner().run(handler) => ended,
        ended = jobs.runner().run(handler) => ended,
        result = producing => return result,
    };
    ensure(false, "workers finish all jobs", ended);
    Ok(())
}

/// Runs a worker behind a caller that is no longer polled, and fails its first acknowledgement.
pub(super) async fn work_hindered(me: &Caller) -> Tried {
    let (db, backend) = UnreliableBackend::wrap(&me.own);
    let jobs = Jobs::<i64>::json(&db, "jobs").claim_ttl(secs(20));
    let mut stalled = jobs.claim();
    keeps_waiting(me, &mut stalled).await?;
    jobs.enqueue(&0).await?;
    let working = jobs.runner().run(async |_: &Job<i64>| {
        backend.cut(millis(500));
        Tried::Ok(())
    });
    let counted = Jobs::new(&me.own, "jobs");
    let is_drained = async || counted.counts().await.map(|it| it.ready + it.claimed == 0);
    beside(working, me.until(secs(10), "workers finish all jobs", is_drained)).await
}

/// Buries several jobs, and reads one page of them.
pub(super) async fn bury(me: &Caller) -> Tried {
    let jobs = Jobs::<i64>::json(&me.own, "jobs").attempts_max(1);
    let delayed = jobs.enqueue_with(&9, &JobOptions::default().delay(secs(60))).await?.id;
    let ids = [jobs.enqueue(&0).await?, jobs.enqueue(&1).await?, jobs.enqueue(&2).await?];
    let counts = jobs.counts().await?;
    me.expect((counts.ready, counts.delayed) == (3, 1), "jobs are counted by their state", counts);
    let existed = [jobs.cancel(&delayed).await?, jobs.cancel(&delayed).await?];
    ensure(existed == [true, false], "a job is cancelled once", existed);
    for id in &ids {
        let job = jobs.claim_within(AT_ONCE).await?.ok_or(Error::TimedOut)?;
        me.expect(job.id() == id.as_str(), "the oldest job is claimed first", (&job, id));
        if chance(50) { job.bury("why").await? } else { job.fail("why").await? }
    }
    let page = jobs.dead(&ids[0], 1).await?;
    let is_right =
        matches!(&page[..], [it] if it.payload == "1" && it.attempts == 1 && it.reason == "why");
    me.expect(is_right, "a dead job keeps its payload, attempts and reason", page);
    Ok(())
}

fn shared(me: &Caller) -> Jobs<i64> {
    Jobs::json(&me.db, "jobs").claim_ttl(secs(3)).attempts_max(1_000_000)
}

pub(super) async fn contend(me: &Caller) -> Tried {
    for payload in [(); 3].map(|()| unique()) {
        shared(me).enqueue(&payload).await?;
        with_shared(|it: &mut Enqueued| it.0.push(payload));
    }
    while let Some(job) = shared(me).claim_within(secs(1)).await? {
        linger().await;
        is_refused(acknowledge(&me.db, &job).await, |it| {
            matches!(it, Error::Recipe(RecipeError::RequirementFailed { .. }))
        })?;
    }
    Ok(())
}

pub(super) async fn audit(me: &Caller) -> Tried {
    while let Some(job) = shared(me).claim_within(secs(5)).await? {
        acknowledge(&me.db, &job).await?;
    }
    let done =
        BTreeSet::from_iter(me.db.list(Range::prefix("done/")).await?.into_iter().map(|it| it.key));
    let lost = with_shared(|it: &mut Enqueued| {
        it.0.iter().copied().find(|it| !done.contains(format!("done/{it}").as_bytes()))
    });
    ensure(lost.is_none(), "a job stays until it is acknowledged", lost);
    Ok(())
}
