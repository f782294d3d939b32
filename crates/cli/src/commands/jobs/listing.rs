//! `jobs list`: the jobs of one queue, or all queues.

use std::collections::BTreeSet;

use clap::ValueEnum as _;
use quorate::history::At;
use quorate::recipes::{JobCounts, Jobs};
use quorate::{Client, KeyValue, Range};
use quorate_kv_api::jobs::labels::BLOCKED;
use quorate_kv_api::jobs::steps::{split_step, steps_range};
use quorate_kv_api::jobs::{self, DEAD, LATER, PAYLOAD, READY, TAKEN, decode_state};
use serde_json::json;

use super::{id_in, states};
use crate::arguments::data::{JobList, JobState};
use crate::failure::Failure;
use crate::operations::Operations;
use crate::report::{Field, Output, Record, items};

/// A queue at one revision.
struct QueueView<'a> {
    client: &'a Client,
    name: &'a str,
    revision: i64,
}

pub(super) fn list(arguments: &JobList, out: &mut Output) -> Result<(), Failure> {
    let client = arguments.cluster.connect()?;
    let Some(name) = &arguments.queue else { return list_queues(&client, out) };
    let queue = QueueView { client: &client, name, revision: client.revision_at(At::Now).wait()? };
    let is_chosen = |state: &&JobState| arguments.state.is_none_or(|chosen| chosen == **state);
    let mut count = 0;
    // Thousands of sound jobs must not hide the one that fails.
    for wants_failed in [true, false] {
        for state in JobState::value_variants().iter().filter(is_chosen) {
            for kv in client.scan(states(name, state.kind()).revision(queue.revision)) {
                let kv = kv?;
                if has_failed(*state, &kv) != wants_failed {
                    continue;
                }
                if count == arguments.limit && count > 0 {
                    return out.remark("There are more jobs; --limit 0 lists all.");
                }
                out.row(&queue.describe(*state, &kv)?)?;
                count += 1;
            }
        }
    }
    if count == 0 {
        out.remark("There are no such jobs. Without a queue, the command lists all queues.")?;
    }
    Ok(())
}

fn has_failed(state: JobState, kv: &KeyValue) -> bool {
    let (attempts, error) = decode_state(&kv.value);
    // The attempts of a claimed job include the one that runs.
    let running = u32::from(state == JobState::Claimed);
    state == JobState::Dead || !error.is_empty() || attempts > running
}

impl QueueView<'_> {
    fn describe(&self, state: JobState, kv: &KeyValue) -> Result<Record, Failure> {
        let id = id_in(&kv.key);
        let key = jobs::key(format!("{}/", self.name).as_bytes(), PAYLOAD, id.as_bytes());
        let payload = self.client.get(Range::key(key).revision(self.revision)).wait()?;
        let (attempts, error) = decode_state(&kv.value);
        Ok(Record::default()
            .with("id", id)
            .with("state", state.to_possible_value().map(|name| name.get_name().to_owned()))
            .with("attempts", attempts)
            .with("steps", self.step_names(&id_in(&kv.key))?)
            .with_field("payload", Field::Excerpt(payload.unwrap_or_default().value))
            .with("error", (!error.is_empty()).then(|| String::from_utf8_lossy(error))))
    }

    fn step_names(&self, id: &str) -> Result<Vec<String>, Failure> {
        let (start, end) = steps_range(format!("{}/", self.name).as_bytes(), id.as_bytes());
        let keys = Range::between(start, end).keys_only().revision(self.revision);
        let mut steps = self.client.range(keys).wait()?.kvs;
        steps.sort_by_key(|step| step.create_revision);
        let names = steps.iter().filter_map(|step| split_step(&step.key));
        Ok(names.map(|(_, _, name)| String::from_utf8_lossy(name).into_owned()).collect())
    }
}

fn list_queues(client: &Client, out: &mut Output) -> Result<(), Failure> {
    let operations = Operations::of(client.clone())?;
    let mut request = json!({ "kind": "jobs", "prefix": "", "from": "" });
    let mut names = BTreeSet::new();
    while !request["from"].is_null() {
        let page = operations.operate("search", &request)?;
        names.extend(items(&page["names"]).filter_map(|name| Some(name.as_str()?.to_owned())));
        request["from"] = page["next"].clone();
    }
    for name in &names {
        let counts = Jobs::new(client, name).counts().wait()?;
        // Keys of the application may look like payloads.
        if counts == JobCounts::default() {
            continue;
        }
        let record = Record::default()
            .with("queue", name.as_str())
            .with("dead", counts.dead)
            .with("claimed", counts.claimed)
            .with("delayed", counts.delayed);
        out.row(&record.with("ready", counts.ready).with("blocked", counts.blocked))?;
    }
    if names.is_empty() { out.remark("No queue has a job.") } else { Ok(()) }
}

impl JobState {
    /// Returns the part of the keys of such jobs.
    fn kind(self) -> &'static str {
        match self {
            Self::Dead => DEAD,
            Self::Claimed => TAKEN,
            Self::Delayed => LATER,
            Self::Ready => READY,
            Self::Blocked => BLOCKED,
        }
    }
}
