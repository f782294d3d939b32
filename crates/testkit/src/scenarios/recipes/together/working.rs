//! Jobs whose workers are slow, fail or vanish, and which restores delete and bring back.

use std::collections::{BTreeMap, BTreeSet};

use quorate::recipes::{AsyncTransaction, Job, JobCounts, JobOptions, Jobs, RecipeError};
use quorate::{Client, Error, add, put};
use quorate_kv_api::extended::SEQUENCE_SIZE;

use super::tenant::{self, HOME};
use super::{Feature, Outcome, repeat, within};
use crate::actors::actor::Actor;
use crate::actors::record::RunHistory;
use crate::ensure;
use crate::oracle::facts::Facts;
use crate::sim::{millis, secs};

pub(super) const FEATURE: Feature = Feature {
    actors: &[
        |me| repeat(me.through(tenant::user), 500, step),
        |me| repeat(me.through(tenant::owner), 500, step),
    ],
    trial,
    audit,
    ..Feature::NONE
};

fn queue(db: &Client) -> Jobs<u64> {
    let jobs = Jobs::json(db, JOBS).claim_ttl(millis(400));
    jobs.attempts_max(3).backoff(millis(50), millis(200))
}

fn step(me: &Actor) -> Outcome {
    let db = me.db();
    let jobs = queue(&db);
    let Some(job) = jobs.claim().wait_timeout(millis(me.random(0..300))).transpose()? else {
        let options = JobOptions::default().group("group", 1).delay(millis(100 * me.random(0..2)));
        let unique = options.clone().unique(me.random(0..3).to_string());
        match me.random(0..6) {
            4 => {
                let time = db.time_of_day().wait()? + millis(100);
                let delay = time.duration_since(db.time_of_day().wait()?).unwrap_or_default();
                jobs.enqueue_with(&7, &JobOptions::default().delay(delay)).wait()?;
            }
            5 => add_and_cancel(&db, &jobs, me.random(0..2) == 0)?,
            2 => drop(
                jobs.enqueue_with(&7, &options)
                    .wait()
                    .and(jobs.enqueue_with(&7, &unique).wait())?,
            ),
            3 => drop(db.transact(async |tx| tx.enqueue_with(&jobs, &7, &unique).await).wait()?),
            0 => drop(
                jobs.enqueue_with(&7, &JobOptions::default().delay(millis(me.random(0..300))))
                    .wait()?,
            ),
            _ => drop(db.transact(async |tx| tx.enqueue(&jobs, &7)).wait()?),
        }
        return Ok(());
    };
    ensure!(*job.payload() == 7 && job.attempt() <= 3, "{job:?} has {}", job.payload());
    me.sleep(millis(me.random(0..2) * me.random(0..1_500)));
    forgive_loss(match me.random(0..10) {
        5 => me.block_on(take_steps(&job)).and_then(|()| finish(&db, &job)),
        0 => job.release().wait(),
        1 => job.fail("no luck").wait(),
        2 => job.extend(millis(200)).wait(),
        3 => job.bury("no hope").wait(),
        4 => job.postpone(millis(100)).wait(),
        _ => finish(&db, &job),
    })
}

/// Cancels a job of another queue, so that the audit sees only acknowledgements.
fn add_and_cancel(db: &Client, jobs: &Jobs<u64>, has_closure: bool) -> Result<(), Error> {
    let own = Jobs::<u64>::json(db, CANCELLED);
    let id = own.enqueue(&7).wait()?;
    if has_closure {
        db.transact(async |tx| tx.cancel(&own, &id)).wait()?;
    } else {
        db.txn().then(own.cancelling(&id)).commit().wait()?;
    }
    own.result::<u64>(&id).wait_timeout(millis(100)).transpose()?;
    jobs.list("", 5).wait().map(drop)
}

async fn take_steps(job: &Job<u64>) -> Result<(), Error> {
    let key = job.step("key", async |key| Ok::<_, Error>(key)).await?;
    assert_eq!(key, format!("{}:key", job.idempotency_key()), "a key outlasts restores");
    job.transact_step("number", async |tx| tx.read_and_add(add(NUMBERS, 1)).await).await?;
    job.sleep("pause", millis(100)).await?;
    job.leave_result(&key, millis(300))
}

fn finish(db: &Client, job: &Job<u64>) -> Result<(), Error> {
    let finished = db.transact(async |tx: &mut AsyncTransaction| {
        tx.acknowledge(job);
        tx.write(put(DONE, format!("{} {}", job.id(), job.token())));
        Ok(())
    });
    finished.wait().map(drop)
}

fn forgive_loss(result: Result<(), Error>) -> Outcome {
    use RecipeError::{Asleep, ClaimLost, RequirementFailed};
    match result {
        Err(Error::Recipe(Asleep { .. } | ClaimLost { .. } | RequirementFailed { .. })) => Ok(()),
        other => Ok(other?),
    }
}

/// Checks that every job that is left can be done.
fn trial(me: &Actor) -> Outcome {
    let db = tenant::user(me.db());
    let jobs = queue(&db).claim_ttl(secs(3));
    within(me, secs(15), "all jobs are done", || {
        for dead in jobs.dead("", 1000).wait()? {
            jobs.revive(&dead.id).wait()?;
        }
        while let Some(job) = jobs.claim_within(millis(0)).wait()? {
            forgive_loss(finish(&db, &job))?;
        }
        Ok(jobs.counts().wait()? == JobCounts::default())
    })
}

/// Checks that a job always has one state, and ends exactly with the effect of its latest claim.
fn audit(_: &RunHistory, facts: &Facts<'_>) -> Outcome {
    let folder = format!("{HOME}{JOBS}/");
    let changes: Vec<_> = facts.changes_of(&folder).collect();
    let mut kinds: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let mut ended = Vec::new();
    for revision in changes.chunk_by(|one, other| one.at.0 == other.at.0) {
        let mut unclaimed = Vec::new();
        for change in revision {
            let name = str::from_utf8(&change.key[folder.len()..]).unwrap_or_default();
            let (kind, id) = name.split_once('/').unwrap_or_default();
            if ["label", "group", "unique", "step", "result"].contains(&kind) {
                continue;
            }
            let id = &id[id.len().saturating_sub(SEQUENCE_SIZE)..];
            // The name of a state may have a turn or a group before the id.
            let kind = if kind == "job" { kind } else { name };
            let own = kinds.entry(id).or_default();
            match (&change.now, &change.before) {
                (None, None) => drop(own.remove(kind)),
                (None, Some(before)) => {
                    own.remove(kind);
                    let is_state = kind != "job" && !facts.is_of_restore(change);
                    unclaimed.extend(is_state.then_some((id, before.create_revision)));
                }
                _ => drop(own.insert(kind)),
            }
        }
        kinds.retain(|_, own| !own.is_empty());
        let torn = kinds.iter().find(|(_, own)| own.len() != 2 || !own.contains("job"));
        ensure!(torn.is_none(), "a job has the keys {torn:?} after {revision:?}");
        unclaimed.retain(|(id, _)| !kinds.contains_key(id));
        ended.extend(unclaimed.iter().map(|(id, token)| format!("{id} {token}")));
    }
    let key = format!("{HOME}{DONE}");
    let effects =
        facts.changes_of(&key).filter(|it| !facts.is_of_restore(it)).flat_map(|it| &it.now);
    let effects: Vec<_> = effects.map(|kv| kv.value.clone()).collect();
    ensure!(effects == ended, "the jobs {ended:?} have ended with the effects {effects:?}");
    Ok(())
}

const JOBS: &str = "s/jobs";
const DONE: &str = "s/done";
const CANCELLED: &str = "s/cancelled";
const NUMBERS: &str = "s/numbers";
