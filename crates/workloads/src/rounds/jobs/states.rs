//! Jobs in each state, with any options and from each kind of enqueue.

use std::time::Duration;

use quorate::recipes::{EnqueuedJob, Job, JobOptions, JobState, Jobs};
use quorate::{Client, Error, Range, put_next};
use tokio::time::sleep;
use tokio::try_join;

use crate::caller::{AT_ONCE, Caller, SLACK, Tried, unique};
use crate::platform::{chance, ensure, millis, now, pick, secs};
use crate::rounds::keeps_waiting;
use crate::rounds::runners::{FOR_LONG, all_of};

pub(in super::super) async fn visit_states(me: &Caller) -> Tried {
    use JobState::{Blocked, Claimed, Dead, Delayed, Ready};
    let fresh = all_of([Ready, Delayed, Blocked].map(|it| visit(me, it, false)));
    let used = all_of([Ready, Delayed, Claimed, Dead].map(|it| visit(me, it, true)));
    try_join!(fresh, used, succeed(me), back_off(me), pass_on(me), overtake(me)).map(drop)
}

fn new_queue(me: &Caller) -> (Client, Jobs<u8>) {
    let db = me.own.namespaced(format!("{}/", unique()));
    (db.clone(), Jobs::json(&db, "jobs").claim_ttl(FOR_LONG))
}

async fn claim_ready(jobs: &Jobs<u8>) -> Tried<Job<u8>> {
    let job = jobs.claim_within(AT_ONCE).await?;
    ensure(job.is_some(), "a claim finds a job that is ready", jobs);
    job.ok_or(Error::TimedOut)
}

/// Returns the id, and whether the job is new.
async fn enqueue(db: &Client, jobs: &Jobs<u8>, options: &JobOptions) -> Tried<(String, bool)> {
    if chance(50) {
        let done = db.transact(async |tx| tx.enqueue_with(jobs, &0, options).await).await?;
        return Ok((done.value.id(done.revision), done.value.is_new()));
    }
    let txn = db.txn().then(put_next("other/", "")).then_enqueue_with(jobs, &0, options)?;
    Ok(EnqueuedJob::of(&txn.commit().await?, 1).map(|it| (it.id, it.is_new)).unwrap_or_default())
}

/// Leads a job into a state, looks at it, and cancels it.
async fn visit(me: &Caller, state: JobState, is_claimed_first: bool) -> Tried {
    use JobState::{Blocked, Claimed, Dead, Delayed, Ready};
    let (db, jobs) = new_queue(me);
    let group = (state == Blocked || chance(50)).then(|| "group".to_owned());
    let options = group.iter().fold(JobOptions::default(), |it, name| it.group(name, 1));
    let ahead = if state == Blocked { Some(enqueue(&db, &jobs, &options).await?.0) } else { None };
    let is_unique = chance(60);
    let options = if is_unique { options.unique("key") } else { options };
    let options =
        options.delay(if state == Delayed && !is_claimed_first { FOR_LONG } else { AT_ONCE });
    let (id, _) = enqueue(&db, &jobs, &options).await?;
    let mut reason = None;
    if is_claimed_first {
        let job = claim_ready(&jobs).await?;
        match state {
            Delayed => job.retry_after(FOR_LONG, "€".repeat(400)).await?,
            Dead => job.bury("€".repeat(400)).await?,
            Ready => postpone(me, &jobs, job).await?,
            _ => {}
        }
        reason = matches!(state, Delayed | Dead).then(|| "€".repeat(1_024 / 3));
    }
    let (status, counts) = try_join!(jobs.status(&id), jobs.counts())?;
    let attempts = u32::from(is_claimed_first && state != Ready);
    let is_right = status.as_ref().is_some_and(|it| {
        (it.state, it.attempts, &it.group) == (state, attempts, &group)
            && (it.last_error == reason || !me.is_calm())
    });
    ensure(is_right, "the status describes a job", (status, state, &options));
    let expected = [Ready, Claimed, Delayed, Dead, Blocked]
        .map(|each| u64::from(each == state || (each == Ready && ahead.is_some())));
    let found = [counts.ready, counts.claimed, counts.delayed, counts.dead, counts.blocked];
    ensure(found == expected, "jobs are counted by their state", (counts, state));
    let (second, is_new) = enqueue(&db, &jobs, &options).await?;
    let is_right = is_new == (!is_unique || state == Dead) && is_new == (second != id);
    ensure(is_right, "a unique job is added once", (state, is_new, options));
    for id in [id].into_iter().chain(ahead).chain(is_new.then_some(second)) {
        ensure(jobs.cancel(&id).await?, "a job is cancelled once", state);
    }
    let left = db.list(Range::prefix("jobs")).await?;
    ensure(left.is_empty(), "a job that is done leaves no keys", left);
    Ok(())
}

/// Postpones the only job, and waits for its return.
async fn postpone(me: &Caller, jobs: &Jobs<u8>, job: Job<u8>) -> Tried {
    job.postpone(Duration::ZERO).await?;
    let is_back = async || Ok(jobs.counts().await?.delayed == 0);
    me.until(secs(1), "a job returns until it has used its attempts", is_back).await
}

/// Enqueues the successor of a unique job among other jobs, in the transaction that ends it.
async fn succeed(me: &Caller) -> Tried {
    let (db, jobs) = new_queue(me);
    let plain = JobOptions::default();
    let once = JobOptions::default().unique("key");
    jobs.enqueue_with(&0, &once).await?;
    let job = claim_ready(&jobs).await?;
    let done = db.transact(async |tx| {
        tx.acknowledge(&job);
        tx.write(put_next("other/", ""));
        let mut tickets = Vec::new();
        for options in [&once, &plain, &once] {
            tickets.push(tx.enqueue_with(&jobs, &1, options).await?);
        }
        Tried::Ok(tickets)
    });
    let done = done.await?;
    let ids = Vec::from_iter(done.value.iter().map(|it| it.id(done.revision)));
    let one = claim_ready(&jobs).await?;
    let other = claim_ready(&jobs).await?;
    let is_right = ids == [one.id(), other.id(), one.id()] && jobs.counts().await?.ready == 0;
    ensure(is_right, "a ticket gives the id of its job", (&ids, &one, &other));
    try_join!(postpone(me, &jobs, one), other.release())?;
    for claims in 0.. {
        let job = claim_ready(&jobs).await?;
        ensure(claims < 70, "postponed jobs get their share of the claims", claims);
        if job.id() == ids[0] {
            break;
        }
        job.release().await?;
    }
    Ok(())
}

/// Fails a job until it dies, and is removed.
async fn back_off(me: &Caller) -> Tried {
    let jobs = new_queue(me).1.attempts_max(6).backoff(millis(400), millis(1_600));
    let jobs = jobs.keep_dead(secs(2));
    let id = jobs.enqueue(&0).await?;
    let mut job = claim_ready(&jobs).await?;
    for wait in [400, 800, 1_600, 1_600, 1_600].map(millis) {
        let failed = now();
        job.fail("failed").await?;
        job = me.within(wait + secs(1), "a backoff doubles up to its limit", jobs.claim()).await?;
        ensure(now() >= failed + wait, "a job does not return early", (&job, now() - failed));
    }
    let failed = now();
    match pick(&[0, 1, 2]) {
        0 => job.fail("failed").await?,
        1 => job.retry_after(AT_ONCE, "failed").await?,
        _ => job.extend(millis(1)).await?,
    }
    let is_gone = async || {
        let asked = now();
        let job = jobs.claim_within(millis(300)).await?;
        let is_right = job.is_none() && now() >= asked + millis(300);
        ensure(is_right, "a claim without a job waits for its timeout", job);
        Ok(jobs.status(&id).await?.is_none())
    };
    me.until(secs(5), "a dead job stays for its time", is_gone).await?;
    ensure(now() >= failed + secs(2), "a dead job stays for its time", now() - failed);
    Ok(())
}

/// Lets a worker meet the payload of a newer version again and again.
async fn pass_on(me: &Caller) -> Tried {
    let (db, old) = new_queue(me);
    let old = old.attempts_max(1);
    let new = Jobs::new(&db, "jobs");
    try_join!(new.enqueue(&"new".into()), old.enqueue(&0))?;
    let known = old.claim_within(pick(&[AT_ONCE, SLACK])).await?;
    let unknown = old.claim_within(secs(3)).await?;
    sleep(secs(1)).await;
    let attempt = new.claim_within(SLACK * 2).await?.map(|it| it.attempt());
    let is_right = known.is_some() && unknown.is_none() && attempt == Some(1);
    me.expect(is_right, "a job that cannot be decoded is left to others", (known, attempt));
    Ok(())
}

/// Lets a worker look at its claim only when another one has the job.
async fn overtake(me: &Caller) -> Tried {
    let jobs = new_queue(me).1;
    jobs.enqueue(&0).await?;
    let former = claim_ready(&jobs.clone().claim_ttl(secs(2))).await?;
    let next = jobs.claim_within(secs(10)).await?.ok_or(Error::TimedOut)?;
    me.within(secs(2), "a holder learns of its loss", former.interrupted()).await?;
    keeps_waiting(me, next.interrupted()).await
}
