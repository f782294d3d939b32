//! Jobs with steps, while versions with different steps replace each other.

use std::cell::RefCell;
use std::collections::BTreeMap;

use quorate::recipes::{Job, JobResult, Jobs, RecipeError};
use quorate::{Client, Error, Range, add};
use tokio::time::{sleep, timeout};

use crate::caller::{Caller, Tried, is_refused};
use crate::platform::{chance, ensure, millis, now, pick, secs, up_to};
use crate::rounds::number_in;
use crate::rounds::runners::{FOR_LONG, all_of, beside};
use crate::unreliable::UnreliableBackend;

/// The steps of three versions. All have the first two names, and the names begin alike.
const VERSIONS: [&[&str]; 3] = [
    &["charge", "count", "carry"],
    &["check", "count", "charge", "cool"],
    &["cool", "charge", "count"],
];

/// What has happened to each step, by the payload of its job and its name.
#[derive(Default)]
struct StepNotes(RefCell<BTreeMap<(u8, &'static str), StepNote>>);

#[derive(Default)]
struct StepNote {
    /// The key that its work has got.
    key: Option<String>,
    /// The token of the first attempt to which it has returned its result.
    stored_by: Option<i64>,
}

pub(in super::super) async fn roll_versions(me: &Caller) -> Tried {
    let notes = StepNotes::default();
    let jobs = queue(&me.own);
    let ids = [jobs.enqueue(&0).await?, jobs.enqueue(&1).await?, jobs.enqueue(&2).await?];
    let awaiting = async {
        for (payload, id) in ids.iter().enumerate() {
            let result = me.within(secs(90), "each job ends", jobs.result::<usize>(id)).await?;
            ensure(result == JobResult::Done(payload), "a job leaves its result", (id, result));
            let count = number_in(me.own.get(format!("counts/{payload}")).await?.as_ref());
            ensure(count == 1, "the writes of a step take effect once", (id, count));
        }
        Ok(())
    };
    beside(all_of([roll(me, &notes), roll(me, &notes)]), awaiting).await?;
    let mut left = me.own.list(Range::prefix("jobs/")).await?;
    left.retain(|kv| !kv.key.starts_with(b"jobs/result/"));
    ensure(left.is_empty(), "a job that is done leaves no keys", left);
    Ok(())
}

fn queue(db: &Client) -> Jobs<u8> {
    let jobs = Jobs::json(db, "jobs").claim_ttl(secs(3)).attempts_max(u32::MAX);
    jobs.backoff(millis(100), millis(500))
}

/// Runs one version after the other. Each is dropped, or is cut off first, so that claims expire.
async fn roll(me: &Caller, notes: &StepNotes) -> Tried {
    loop {
        let (db, backend) = UnreliableBackend::wrap(&me.own);
        let names = pick(&VERSIONS);
        let runner = queue(&db).runner().concurrency(2);
        let running = runner.run(async |job: &Job<u8>| take_steps(job, names, notes).await);
        let lasting = async {
            sleep(millis(500) + up_to(secs(3))).await;
            if chance(20) {
                backend.cut(secs(4));
                sleep(secs(5)).await;
            }
        };
        tokio::select! {
            biased;
            ended = running => return ended,
            () = lasting => {}
        }
    }
}

async fn take_steps(job: &Job<u8>, names: &[&'static str], notes: &StepNotes) -> Tried {
    let payload = *job.payload();
    for name in names.iter().copied() {
        let result = match name {
            "cool" => job.sleep(name, secs(1)).await.map(|()| name.to_owned())?,
            "count" => {
                let counting = job.transact_step(name, async |tx| {
                    notes.note_run(job, name, None);
                    tx.write(add(format!("counts/{payload}"), 1));
                    Tried::Ok(name.to_owned())
                });
                counting.await?.value
            }
            _ => {
                let working = job.step(name, async |key| {
                    notes.note_run(job, name, Some(key));
                    sleep(up_to(millis(300))).await;
                    if chance(25) { Err("the provider is down") } else { Ok(name.to_owned()) }
                });
                working.await?
            }
        };
        ensure(result == name, "no step is skipped", (job, name, result));
        notes
            .0
            .borrow_mut()
            .entry((payload, name))
            .or_default()
            .stored_by
            .get_or_insert(job.token());
    }
    job.leave_result(&payload, FOR_LONG)
}

impl StepNotes {
    fn note_run(&self, job: &Job<u8>, name: &'static str, key: Option<String>) {
        let mut notes = self.0.borrow_mut();
        let note = notes.entry((*job.payload(), name)).or_default();
        let is_new = note.stored_by.is_none_or(|token| job.token() < token);
        ensure(is_new, "no attempt that was claimed after a step was stored runs it", (job, name));
        let is_same = note.key.is_none() || note.key == key;
        ensure(is_same, "a step gets the same key in each attempt", (&note.key, &key));
        note.key = key;
    }
}

/// Takes steps with a claim that has expired, and sleeps with the next one.
pub(in super::super) async fn step_late(me: &Caller) -> Tried {
    let jobs = queue(&me.own);
    let id = jobs.enqueue(&0).await?;
    let former = jobs.clone().claim_ttl(secs(1)).claim().await?;
    let lasting = jobs.clone().claim_ttl(FOR_LONG);
    let job =
        me.within(secs(4), "a job returns until it has used its attempts", lasting.claim()).await?;
    let is_lost = |error: &Error| {
        matches!(
            error,
            Error::Recipe(RecipeError::ClaimLost { .. } | RecipeError::RequirementFailed { .. })
        )
    };
    let plain = is_refused(former.step("plain", async |_| Tried::Ok(())).await, is_lost)?;
    let writing =
        former.transact_step("writing", async |tx| tx.read_and_add(add("count", 1)).await);
    let are_fenced = plain && is_refused(writing.await, is_lost)?;
    ensure(are_fenced, "a former claim stores no step", &former);

    let begun = now();
    let is_asleep = |error: &Error| matches!(error, Error::Recipe(RecipeError::Asleep { .. }));
    let has_slept = is_refused(job.sleep("nap", secs(3)).await, is_asleep)?;
    let Ok(next) = timeout(secs(30), lasting.claim()).await else { return Err(Error::TimedOut) };
    let next = next?;
    let is_right = has_slept && now() >= begun + secs(3) && next.attempt() == job.attempt();
    me.expect(is_right, "a sleep lasts its time, and costs no attempt", (&job, &next));
    jobs.cancel(&id).await?;
    let left = me.own.list(Range::prefix("jobs/")).await?;
    ensure(left.is_empty(), "a job that is done leaves no keys", left);
    Ok(())
}
