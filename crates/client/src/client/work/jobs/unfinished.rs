//! Finds the oldest job of a queue that has failed, and the one that has run longest.
//!
//! The state of a job has no time, and each attempt replaces it. So the age of a failed job comes
//! from the history, once, and this process then counts on.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quorate_kv_api::extended::parse_number;
use quorate_kv_api::jobs::steps::{StepKind, decode_value, step_key};
use quorate_kv_api::jobs::{self, LATER, READY, StateMark, TAKEN, decode_state};
use quorate_kv_api::{KeyValue, key_after};
use quorate_types::Instant;

use super::ages::RevisionAges;
use super::{JobCounts, JobQueue, JobState, id_in};
use crate::client::base::error::Error;
use crate::client::base::work_report::WorkFault;
use crate::client::keys::request::Range;

#[derive(Default)]
pub(super) struct UnfinishedJobs {
    /// The oldest job that has failed, and is neither done, dead nor asleep. Its age is the time
    /// since it first became due.
    failed: Option<DatedJob>,
    /// The job with the oldest claim. Its age is that of the claim.
    running: Option<DatedJob>,
    /// Where the search among the delayed jobs goes on. Most of those may never have been due.
    cursor: Bytes,
}

struct DatedJob {
    id: String,
    /// Its age at the time `dated`.
    age: Duration,
    dated: Instant,
}

impl UnfinishedJobs {
    /// Forgets jobs that have ended, and looks for older ones.
    pub(super) async fn look(
        &mut self,
        queue: &JobQueue,
        counts: JobCounts,
        ages: &RevisionAges,
    ) -> Result<(), Error> {
        if let Some(job) = &self.failed
            && !is_unfinished(queue, &job.id).await?
        {
            self.failed = None;
        }
        let mut claimed = Vec::new();
        if counts.claimed > 0 {
            claimed = queue.client.range(page(queue, TAKEN, Bytes::new())).await?.kvs;
        }
        self.running = None;
        if let Some(claim) = claimed.iter().min_by_key(|claim| claim.create_revision) {
            let age = ages.of_change(claim.create_revision, claim.key.clone()).await;
            self.running = Some(DatedJob { id: id_in(&claim.key), age, dated: queue.client.now() });
        }
        self.consider(most_failed(&claimed, 1), queue, ages).await;
        if counts.delayed > 0 {
            let delayed = self.read_delayed(queue).await?;
            self.consider(most_failed(&delayed, 0), queue, ages).await;
        }
        Ok(())
    }

    /// Reads the next page of the delayed jobs. It may take hours to get through a million, so it
    /// adds those that have lately failed in this process.
    async fn read_delayed(&mut self, queue: &JobQueue) -> Result<Vec<KeyValue>, Error> {
        let mut found = queue.client.range(page(queue, LATER, self.cursor.clone())).await?;
        let last = found.kvs.last().filter(|_| found.more);
        self.cursor = last.map(|state| key_after(&state.key)).unwrap_or_default();
        for id in queue.pool.take_failures() {
            found.kvs.extend(queue.client.get(Range::key(queue.key(LATER, &id)).local()).await?);
        }
        Ok(found.kvs)
    }

    /// Dates a job that has failed, and follows it if it is the oldest one.
    async fn consider(&mut self, state: Option<&KeyValue>, queue: &JobQueue, ages: &RevisionAges) {
        let Some(state) = state else { return };
        let id = id_in(&state.key);
        if self.failed.as_ref().is_some_and(|job| job.id == id) {
            return;
        }
        let mut age = ages.of_change(state.create_revision, state.key.clone()).await;
        for kind in [READY, TAKEN] {
            age = age.max(ages.of_first_change(queue.key(kind, &id)).await);
        }
        if let Ok(Some(awake)) = time_awake(queue, &id).await {
            age = age.min(awake);
        }
        let now = queue.client.now();
        if self.failed.as_ref().is_none_or(|known| age > known.age_at(now)) {
            self.failed = Some(DatedJob { id, age, dated: now });
        }
    }

    /// Returns the greater of both ages.
    pub(super) fn age(&self, now: Instant) -> Duration {
        let jobs = self.failed.iter().chain(&self.running);
        jobs.map(|job| job.age_at(now)).max().unwrap_or_default()
    }

    /// Returns the faults, each with the id of its job.
    pub(super) fn faults(&self, now: Instant) -> Vec<(WorkFault, Option<String>)> {
        let mut faults = Vec::new();
        if let Some(job) = self.failed.as_ref().filter(|job| job.age_at(now) > FAILING_MAX) {
            faults.push((WorkFault::Unfinished(job.age_at(now)), Some(job.id.clone())));
        }
        if let Some(job) = self.running.as_ref().filter(|job| job.age_at(now) > RUNNING_MAX) {
            faults.push((WorkFault::RunningLong(job.age_at(now)), Some(job.id.clone())));
        }
        faults
    }
}

impl DatedJob {
    fn age_at(&self, now: Instant) -> Duration {
        self.age + (now - self.dated)
    }
}

async fn is_unfinished(queue: &JobQueue, id: &str) -> Result<bool, Error> {
    let status = queue.status(id).await?;
    Ok(status.is_some_and(|status| status.state != JobState::Dead && !status.is_asleep))
}

/// Returns the state with most attempts among those that have failed, or the first such one. The
/// attempts of each include `running` ones.
fn most_failed(states: &[KeyValue], running: u32) -> Option<&KeyValue> {
    let has_failed = |state: &&KeyValue| {
        let (attempts, reason) = decode_state(&state.value);
        let is_asleep = StateMark::of(&state.value) == StateMark::Asleep;
        // A sleep keeps the attempts, and clears the error.
        !is_asleep && (attempts > running || !reason.is_empty())
    };
    states.iter().filter(has_failed).rev().max_by_key(|state| decode_state(&state.value).0)
}

/// Returns the time since the last sleep of a job has ended, if it has had one.
async fn time_awake(queue: &JobQueue, id: &str) -> Result<Option<Duration>, Error> {
    let sleeps = Range::prefix(step_key(&queue.folder, id.as_bytes(), StepKind::Sleep, ""));
    let sleeps = queue.client.range(sleeps.local()).await?.kvs;
    let ends = sleeps.iter().filter_map(|sleep| parse_number(decode_value(&sleep.value)));
    let Some(end_ms) = ends.max() else { return Ok(None) };
    let end = SystemTime::UNIX_EPOCH + Duration::from_millis(end_ms.unsigned_abs());
    Ok(Some(queue.client.time_of_day().await?.duration_since(end).unwrap_or_default()))
}

/// Returns the next states of one kind, from the key `from` on.
fn page(queue: &JobQueue, kind: &str, from: Bytes) -> Range {
    let (start, end) = jobs::range(&queue.folder, kind);
    Range::between(start.max(from), end).limit(PAGE_COUNT).without_count().local()
}

/// With their errors, they have at most a few hundred kB.
const PAGE_COUNT: i64 = 500;
const FAILING_MAX: Duration = Duration::from_mins(10);
const RUNNING_MAX: Duration = Duration::from_hours(1);
