//! The state of one job.

use bytes::Bytes;

use quorate_kv_api::jobs::labels::{GroupRecord, JobLabel, LABEL, blocked_key, group_key};
use quorate_kv_api::jobs::{DEAD, LATER, PAYLOAD, READY, TAKEN, decode_state, postponed_key};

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
}

/// The states of a job. One that is done no longer exists.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum JobState {
    /// It waits for a worker.
    Ready,
    /// A worker has it.
    Claimed,
    /// It waits for its delay or backoff.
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
        use JobState::{Claimed, Dead, Delayed, Ready};
        let queue = self.clone();
        let id = id.to_owned();
        LazyRequest::new(queue.client.runtime(), async move {
            let txn = queue.client.txn().then(Range::key(queue.key(PAYLOAD, &id)).count_only());
            let reads = [LABEL, READY, TAKEN, LATER, DEAD].map(|it| Range::key(queue.key(it, &id)));
            let postponed = Range::key(postponed_key(&queue.folder, id.as_bytes()));
            let found = reads.into_iter().chain([postponed]).fold(txn, Txn::then).commit().await?;
            let group = found.kv(1).and_then(|it| JobLabel::from_value(&it.value)?.group);
            let mut states = [Ready, Claimed, Delayed, Dead, Ready].into_iter().zip(2..);
            let mut state =
                states.find_map(|(it, index)| Some((it, found.kv(index)?.value.clone())));
            if let (None, Some(group)) = (&state, &group) {
                state = queue.state_in_job_group(group, &id, found.header.revision).await?;
            }
            Ok(state.filter(|_| found.count(0) > 0).map(|(state, value)| {
                let (attempts, reason) = decode_state(&value);
                let last_error =
                    (!reason.is_empty()).then(|| String::from_utf8_lossy(reason).into());
                JobStatus { state, attempts, last_error, group }
            }))
        })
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
