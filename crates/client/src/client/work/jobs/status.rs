//! The state of one job.

use bytes::Bytes;

use quorate_kv_api::jobs::labels::{GroupRecord, JobLabel, LABEL, blocked_key, group_key};
use quorate_kv_api::jobs::steps::steps_range;
use quorate_kv_api::jobs::{
    DEAD, LATER, PAYLOAD, READY, StateMark, TAKEN, decode_state, postponed_key,
};

use super::{JobQueue, Jobs};
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::keys::request::Range;
use crate::client::keys::txn::Txn;

/// What the queue knows of a job.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct JobStatus {
    /// Where it is.
    pub state: JobState,
    /// The attempts that count, including a running one.
    pub attempts: u32,
    /// The reason of its last failure, if there was one, and room for it.
    pub last_error: Option<String>,
    /// The name of its group.
    pub group: Option<String>,
    /// The names of its stored steps and sleeps, in the order in which they were stored.
    pub steps: Vec<String>,
    /// Whether it is delayed, or ready again, because its handler has asked for a sleep.
    pub is_asleep: bool,
}

/// The states of a job. One that is done no longer exists.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum JobState {
    /// It waits for a worker.
    Ready,
    /// A worker has it.
    Claimed,
    /// It waits for its delay or backoff, or sleeps.
    Delayed,
    /// It waits for others of its group.
    Blocked,
    /// It has used all its attempts, or was given up.
    Dead,
}

impl<T> Jobs<T> {
    /// Reads the state of a job; `None` if it is done, was cancelled, or has never existed.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::Jobs;
    /// # async fn example(exports: &Jobs, id: &str) -> Result<(), Error> {
    /// match exports.status(id).await? {
    ///     Some(status) => println!("{:?} after {} attempts", status.state, status.attempts),
    ///     None => println!("the export is not in the queue"),
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn status(&self, id: &str) -> LazyRequest<Option<JobStatus>> {
        self.queue.status(id)
    }
}

impl JobQueue {
    pub(super) fn status(&self, id: &str) -> LazyRequest<Option<JobStatus>> {
        let queue = self.clone();
        let id = id.to_owned();
        LazyRequest::new(self.client.runtime(), async move { queue.status_at(&id, 0).await })
    }

    /// Reads the status as of a revision; 0 stands for the present one.
    pub(super) async fn status_at(&self, id: &str, at: i64) -> Result<Option<JobStatus>, Error> {
        use JobState::{Claimed, Dead, Delayed, Ready};
        let read = |key: Bytes| Range::key(key).revision(at);
        let txn = self.client.txn().then(read(self.key(PAYLOAD, id)).count_only());
        let keys = [LABEL, READY, TAKEN, LATER, DEAD].map(|kind| self.key(kind, id));
        let keys = keys.into_iter().chain([postponed_key(&self.folder, id.as_bytes())]);
        let found = keys.map(read).fold(txn, Txn::then).commit().await?;
        let revision = if at == 0 { found.header.revision } else { at };
        let label = found.kv(1).and_then(|kv| JobLabel::from_value(&kv.value)).unwrap_or_default();
        let mut states = [Ready, Claimed, Delayed, Dead, Ready].into_iter().zip(2..);
        let mut state =
            states.find_map(|(state, index)| Some((state, found.kv(index)?.value.clone())));
        if let (None, Some(group)) = (&state, &label.group) {
            state = self.state_in_job_group(group, id, revision).await?;
        }
        let Some((state, value)) = state.filter(|_| found.count(0) > 0) else { return Ok(None) };
        let (attempts, reason) = decode_state(&value);
        Ok(Some(JobStatus {
            state,
            attempts,
            last_error: (!reason.is_empty()).then(|| String::from_utf8_lossy(reason).into()),
            steps: if label.has_steps { self.step_names(id, revision).await? } else { Vec::new() },
            group: label.group,
            is_asleep: StateMark::of(&value) == StateMark::Asleep,
        }))
    }

    async fn step_names(&self, id: &str, revision: i64) -> Result<Vec<String>, Error> {
        let (start, end) = steps_range(&self.folder, id.as_bytes());
        let name_start = start.len() + 1;
        let keys = Range::between(start, end).keys_only().revision(revision).at_least(revision);
        let mut steps = self.client.range(keys).await?.kvs;
        steps.sort_by_key(|step| step.create_revision);
        let names = steps.iter().map(|step| step.key.get(name_start..).unwrap_or_default());
        Ok(names.map(|name| String::from_utf8_lossy(name).into_owned()).collect())
    }

    async fn state_in_job_group(
        &self,
        group: &str,
        id: &str,
        revision: i64,
    ) -> Result<Option<(JobState, Bytes)>, Error> {
        let read =
            |key: Bytes| self.client.get(Range::key(key).revision(revision).at_least(revision));
        let record = read(group_key(&self.folder, group)).await?.unwrap_or_default().value;
        let admitted = GroupRecord::from_value(&record).unwrap_or_default().admitted;
        let (state, key) = match admitted.iter().find(|job| job.id == id) {
            Some(job) => (JobState::Ready, job.turn_key(&self.folder)),
            None => (JobState::Blocked, blocked_key(&self.folder, group, id.as_bytes())),
        };
        Ok(read(key).await?.map(|kv| (state, kv.value)))
    }
}
