//! Jobs that an undo meets, and claims whose responses are lost.

use quorate::history::Keys;
use quorate::recipes::{JobOptions, JobState, Jobs};
use quorate::{Error, Range, put};

use crate::caller::{AT_ONCE, Caller, SLACK, Tried};
use crate::platform::{chance, ensure, random, secs};
use crate::rounds::runners::FOR_LONG;
use crate::rounds::staged_writes::WriteStage;

/// Undoes the transaction that has added a job, whatever has become of that, and undoes the undo.
pub(in super::super) async fn undo_a_job(me: &Caller) -> Tried {
    const PROMISE: &str = "a job is whole or absent after an undo";
    let jobs = Jobs::<u8>::json(&me.own, "jobs").claim_ttl(FOR_LONG);
    let options = JobOptions::default();
    let options = if chance(50) { options.unique("key") } else { options };
    let options = if chance(50) { options.group("group", 1) } else { options };
    let txn = me.own.txn().then(put("order", "")).then_enqueue_with(&jobs, &0, &options)?;
    let ordered = txn.commit().await?.header.revision;
    let job = jobs.claim_within(SLACK).await?.ok_or(Error::TimedOut)?;
    if chance(50) {
        job.step("step", async |_| Tried::Ok(())).await?;
    }
    match random(0..4) {
        0 => job.retry_after(FOR_LONG, "why").await?,
        1 => job.bury("why").await?,
        2 => job.release().await?,
        _ => {}
    }
    let undone = me.own.undo(Keys::all(), ordered).overwrite_conflicts();
    let undone = undone.commit().await?.revision;
    let left = me.own.list(Range::prefix("")).await?;
    ensure(left.is_empty(), PROMISE, left);

    me.own.undo(Keys::all(), undone).overwrite_conflicts().commit().await?;
    let status = jobs.status(job.id()).await?;
    ensure(status.is_some() && jobs.cancel(job.id()).await?, PROMISE, status);
    let left = me.own.list(Range::prefix("jobs/")).await?;
    ensure(left.is_empty(), "a job that is done leaves no keys", left);
    Ok(())
}

/// Lets a claim take effect, and reports that its outcome is unknown.
pub(in super::super) async fn lose_a_claim(me: &Caller) -> Tried {
    let (db, stage) = WriteStage::open(me);
    let direct = Jobs::<u8>::json(&stage.direct, "jobs");
    let id = direct.enqueue(&0).await?;
    let mut claiming = Jobs::<u8>::json(&db, "jobs").claim_within(AT_ONCE);
    let mut write = stage.catch("Job", &mut claiming).await?;
    write.apply().await?;
    write.respond(Err(Error::OutcomeUnknown));
    if chance(50) {
        drop(claiming);
    } else {
        me.expect(claiming.await.is_err(), "a lost response is an error", &id);
    }
    let is_ready = async || {
        let status = direct.status(&id).await?;
        Ok(status.is_some_and(|status| status.state == JobState::Ready))
    };
    me.until(secs(3), "a claim with an unknown outcome is given back", is_ready).await?;
    let attempts = direct.status(&id).await?.map(|status| status.attempts);
    me.expect(attempts == Some(0), "a claim that no handler has got costs no attempt", attempts);
    Ok(())
}
