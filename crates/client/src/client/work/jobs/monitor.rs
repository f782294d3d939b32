//! Measures a queue while this process works on it.

use std::sync::Arc;
use std::time::Duration;

use quorate_kv_api::KeyValue;
use quorate_kv_api::jobs::labels::{BLOCKED, JobLabel, LABEL, blocked_key};

use super::ages::RevisionAges;
use super::unfinished::UnfinishedJobs;
use super::{JobCounts, JobQueue, STATES, id_in};
use crate::client::base::error::Error;
use crate::client::base::work_report::{QueueDepth, WorkEntry, WorkFault};
use crate::client::keys::request::Range;
use crate::client::keys::txn::Txn;
use crate::client::work::runner::MONITOR_INTERVAL;

pub(super) struct QueueMonitor {
    queue: JobQueue,
    ages: RevisionAges,
    unfinished: UnfinishedJobs,
}

impl QueueMonitor {
    pub(super) async fn run(queue: JobQueue, entry: Arc<WorkEntry>) {
        let client = queue.client.clone();
        let ages = RevisionAges::new(client.clone());
        let mut monitor = Self { queue, ages, unfinished: UnfinishedJobs::default() };
        loop {
            let count = monitor.look(&entry).await.unwrap_or(0);
            let pause =
                Duration::from_secs(count / JOBS_PER_SECOND).clamp(MONITOR_INTERVAL, PAUSE_MAX);
            if client.after(pause).await.is_err() {
                return;
            }
        }
    }

    /// Returns the number of all jobs.
    async fn look(&mut self, entry: &WorkEntry) -> Result<u64, Error> {
        let queue = &self.queue;
        let counts = STATES.map(|state| queue.range(state).count_only().local());
        let txn = counts.into_iter().fold(queue.client.txn(), Txn::then);
        let found = txn.then(queue.ready(DATED_MAX).local()).commit().await?;
        self.ages.note(found.header.revision);
        let counts = JobCounts::of(&found);
        let JobCounts { ready, claimed, delayed, dead, blocked } = counts;
        let oldest_blocked = if blocked > 0 { self.oldest_blocked().await? } else { None };
        let next = found.kvs(STATES.len()).iter().chain(&oldest_blocked);
        let oldest = next.map(|state| (state.mod_revision, state.key.clone())).min();
        let waiting = match oldest {
            Some((revision, key)) => self.ages.of_change(revision, key).await,
            None => Duration::ZERO,
        };
        self.unfinished.look(queue, counts, &self.ages).await?;
        let now = queue.client.now();

        let states = [
            ("ready", ready),
            ("claimed", claimed),
            ("delayed", delayed),
            ("blocked", blocked),
            ("dead", dead),
        ];
        let unfinished = self.unfinished.age(now).max(waiting);
        entry.state.lock().depth = Some(QueueDepth { counts: states, waiting, unfinished });
        let postponed = queue.count_postponed().min(ready + claimed + delayed);
        let faults = [
            (dead > 0).then_some(WorkFault::DeadJobs(dead)),
            (postponed > 0).then_some(WorkFault::PostponedJobs(postponed)),
            (waiting > WAIT_MAX).then_some(WorkFault::Waiting(waiting)),
        ];
        let faults = faults.into_iter().flatten().map(|fault| (fault, None));
        entry.set_found_with_examples(faults.chain(self.unfinished.faults(now)).collect());
        Ok(states.iter().map(|it| it.1).sum())
    }

    /// Seeks among the oldest labelled jobs, because blocked ones are sorted by their groups. If
    /// those are all dead or delayed, it returns the oldest of one group.
    async fn oldest_blocked(&self) -> Result<Option<KeyValue>, Error> {
        let JobQueue { client, folder, .. } = &self.queue;
        let first = |kind, count| self.queue.range(kind).limit(count).without_count().local();
        let labels = client.range(first(LABEL, DATED_MAX as i64)).await?.kvs;
        let mut reads = Vec::new();
        for label in labels {
            let group = JobLabel::from_value(&label.value).and_then(|it| it.group);
            let key = group.map(|it| blocked_key(folder, &it, id_in(&label.key).as_bytes()));
            reads.extend(key.map(|key| client.get(Range::key(key).local())));
        }
        for read in reads {
            if let Some(state) = read.await? {
                return Ok(Some(state));
            }
        }
        Ok(client.range(first(BLOCKED, 1)).await?.kvs.pop())
    }
}

/// Counting a long queue takes about a hundredth of the time.
const JOBS_PER_SECOND: u64 = 20_000;
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The oldest job is sought among so many of the next ones.
const DATED_MAX: usize = 100;
const WAIT_MAX: Duration = Duration::from_mins(10);
