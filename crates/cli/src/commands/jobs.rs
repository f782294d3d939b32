//! `jobs list`, `jobs retry` and `jobs cancel` in a running cluster.

mod listing;

use bytes::Bytes;
use quorate::recipes::{JobCounts, Jobs};
use quorate::{Client, Pending, Range};
use quorate_kv_api::extended::SEQUENCE_SIZE;
use quorate_kv_api::jobs;

use super::keys::write_failure;
use crate::arguments::data::{JobChoice, JobsAction};
use crate::failure::Failure;
use crate::report::{Output, Record};

pub(super) fn run(action: &JobsAction, out: &mut Output) -> Result<(), Failure> {
    match action {
        JobsAction::List(arguments) => listing::list(arguments, out),
        JobsAction::Retry(choice) => change(choice, "retried", Jobs::revive, out),
        JobsAction::Cancel { jobs, yes: false } if jobs.dead => plan_cancellation(jobs, out),
        JobsAction::Cancel { jobs, .. } => change(jobs, "cancelled", Jobs::cancel, out),
    }
}

fn plan_cancellation(choice: &JobChoice, out: &mut Output) -> Result<(), Failure> {
    let dead = Jobs::new(&choice.cluster.connect()?, &choice.queue).counts().wait()?.dead;
    let record = Record::default().with("done", false).with("dead", dead);
    out.say(&format!("{}\nNothing was changed. To do it, add --yes.", record.to_text()), &record)
}

/// Takes a step with each chosen job. The step returns whether it has found the job.
fn change(
    choice: &JobChoice,
    done: &'static str,
    step: fn(&Jobs, &str) -> Pending<bool>,
    out: &mut Output,
) -> Result<(), Failure> {
    let client = choice.cluster.connect()?;
    let queue = Jobs::new(&client, &choice.queue);
    if choice.dead && queue.counts().wait()? == JobCounts::default() {
        let failure = Failure::new(format!("the queue {:?} has no jobs", choice.queue));
        return Err(failure.advice("`quorate jobs list ADDRESS` lists the queues that have some."));
    }
    let count = match choice.dead {
        true => change_dead(&client, &choice.queue, |id| step(&queue, id))?,
        false => 0,
    };
    let mut missed = Vec::new();
    for id in &choice.ids {
        if !step(&queue, id).wait().map_err(write_failure)? {
            missed.push(match queue.status(id).wait()? {
                Some(job) => format!("job {id} is {:?}, not dead", job.state).to_lowercase(),
                None => format!("the queue has no job {id}"),
            });
        }
    }
    let count = count + choice.ids.len() - missed.len();
    out.report(&Record::default().with("done", true).with(done, count))?;
    if missed.is_empty() {
        return Ok(());
    }
    let advice = "`quorate jobs list` shows the jobs. All but dead ones run by themselves.";
    Err(Failure::new(missed.join("; ")).advice(advice))
}

/// Takes a step with each job that is dead now. One that dies again is not taken twice.
fn change_dead(
    client: &Client,
    queue: &str,
    step: impl Fn(&str) -> Pending<bool>,
) -> Result<usize, Failure> {
    let mut count = 0;
    for part in client.range_parts(states(queue, jobs::DEAD).keys_only().without_count()) {
        for batch in part?.kvs.chunks(IN_FLIGHT_MAX) {
            let steps: Vec<_> = batch.iter().map(|state| step(&id_in(&state.key))).collect();
            for step in steps {
                count += usize::from(step.wait().map_err(write_failure)?);
            }
        }
    }
    Ok(count)
}

/// Returns the keys of one kind.
fn states(queue: &str, kind: &str) -> Range {
    let (start, end) = jobs::range(format!("{queue}/").as_bytes(), kind);
    Range::between(start, end)
}

fn id_in(key: &Bytes) -> String {
    String::from_utf8_lossy(&key[key.len().saturating_sub(SEQUENCE_SIZE)..]).into_owned()
}

const IN_FLIGHT_MAX: usize = 64;
