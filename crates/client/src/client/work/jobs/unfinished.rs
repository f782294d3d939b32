//! Follows the oldest job of a queue that has begun, and is neither done nor dead.
//!
//! The state of a job has no time, and each attempt replaces it. So its age comes from the
//! history, once, and this process then counts on.

use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::jobs::{self, LATER, READY, TAKEN, decode_state};
use quorate_kv_api::{KeyValue, key_after};
use quorate_types::Instant;

use super::ages::RevisionAges;
use super::{JobCounts, JobQueue, JobState, id_in};
use crate::client::base::error::Error;
use crate::client::base::work_report::WorkFault;
use crate::client::keys::request::Range;

#[derive(Default)]
pub(super) struct UnfinishedJobs {
    oldest: Option<BegunJob>,
    /// Where the search among the delayed jobs goes on. Most of those may never have been due.
    cursor: Bytes,
}

struct BegunJob {
    id: String,
    /// For how long it had been due at the time `dated`.
    age: Duration,
    dated: Instant,
    /// Whether an attempt has failed or was postponed.
    has_failed: bool,
}

impl UnfinishedJobs {
    /// Forgets the job if it has ended, and looks for an older one.
    pub(super) async fn look(
        &mut self,
        queue: &JobQueue,
        counts: JobCounts,
        ages: &RevisionAges,
    ) -> Result<(), Error> {
        if let Some(job) = &mut self.oldest {
            match queue.status(&job.id).await?.filter(|status| status.state != JobState::Dead) {
                Some(status) => {
                    job.has_failed |= status.attempts > 1 || status.last_error.is_some()
                }
                None => self.oldest = None,
            }
        }
        if counts.claimed > 0 {
            let claimed = queue.client.range(page(queue, TAKEN, Bytes::new())).await?.kvs;
            self.consider(&claimed, queue, ages).await;
        }
        if counts.delayed > 0 {
            let mut found = queue.client.range(page(queue, LATER, self.cursor.clone())).await?;
            let last = found.kvs.last().filter(|_| found.more);
            self.cursor = last.map(|state| key_after(&state.key)).unwrap_or_default();
            found.kvs.retain(|state| decode_state(&state.value) != (0, &[][..]));
            self.consider(&found.kvs, queue, ages).await;
        }
        Ok(())
    }

    /// Dates the job with most attempts among some states, or the first of those.
    async fn consider(&mut self, states: &[KeyValue], queue: &JobQueue, ages: &RevisionAges) {
        let state = states.iter().rev().max_by_key(|state| decode_state(&state.value).0);
        let Some(state) = state else { return };
        let id = id_in(&state.key);
        if self.oldest.as_ref().is_some_and(|job| job.id == id) {
            return;
        }
        let mut age = ages.of_change(state.create_revision, state.key.clone()).await;
        for kind in [READY, TAKEN] {
            age = age.max(ages.of_first_change(queue.key(kind, &id)).await);
        }
        let now = queue.client.now();
        if self.oldest.is_none() || age > self.age(now) {
            let (attempts, reason) = decode_state(&state.value);
            let has_failed = attempts > 1 || !reason.is_empty();
            self.oldest = Some(BegunJob { id, age, dated: now, has_failed });
        }
    }

    /// Returns the time since the oldest job first became due.
    pub(super) fn age(&self, now: Instant) -> Duration {
        self.oldest.as_ref().map_or(Duration::ZERO, |job| job.age + (now - job.dated))
    }

    /// Returns the fault of that job, if it has one, and its id.
    pub(super) fn fault(&self, now: Instant) -> Option<(WorkFault, Option<String>)> {
        let job = self.oldest.as_ref()?;
        let age = self.age(now);
        let fault = match job.has_failed {
            true if age > FAILING_MAX => WorkFault::Unfinished(age),
            false if age > RUNNING_MAX => WorkFault::RunningLong(age),
            _ => return None,
        };
        Some((fault, Some(job.id.clone())))
    }
}

/// Returns the next states of one kind, from the key `from` on.
fn page(queue: &JobQueue, kind: &str, from: Bytes) -> Range {
    let (start, end) = jobs::range(&queue.folder, kind);
    Range::between(start.max(from), end).limit(PAGE_COUNT).without_count().local()
}

/// With their errors, they have at most a few hundred kB.
const PAGE_COUNT: i64 = 500;
const FAILING_MAX: Duration = Duration::from_secs(600);
const RUNNING_MAX: Duration = Duration::from_secs(3_600);
