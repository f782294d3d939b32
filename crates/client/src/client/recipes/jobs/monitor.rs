//! Measures a queue while this process works on it.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use quorate_kv_api::KeyValue;
use quorate_kv_api::jobs::{self, PAYLOAD, READY};
use quorate_types::Instant;

use super::{JobCounts, JobQueue, STATES, id_in};
use crate::client::error::Error;
use crate::client::history::Keys;
use crate::client::recipes::runner::MONITOR_INTERVAL;
use crate::client::txn::Txn;
use crate::client::work_report::{WorkEntry, WorkFault};

pub(super) struct QueueMonitor {
    queue: JobQueue,
    /// Revisions, and when they were seen. They date jobs whose history has no times.
    seen: Vec<(i64, Instant)>,
}

impl QueueMonitor {
    pub(super) async fn run(queue: JobQueue, entry: Arc<WorkEntry>) {
        let client = queue.client.clone();
        let mut monitor = Self { queue, seen: Vec::new() };
        loop {
            let begun = client.now();
            let took = monitor.look(&entry).await.map_or(Duration::ZERO, |()| client.now() - begun);
            let pause = (took * PAUSE_FACTOR).clamp(MONITOR_INTERVAL, PAUSE_MAX);
            if client.after(pause).await.is_err() {
                return;
            }
        }
    }

    async fn look(&mut self, entry: &WorkEntry) -> Result<(), Error> {
        let queue = &self.queue;
        let counts = STATES.map(|state| queue.range(state).count_only().local());
        let txn = counts.into_iter().fold(queue.client.txn(), Txn::then);
        let found = txn.then(queue.ready(DATED_MAX).local()).commit().await?;
        if self.seen.len() == SEEN_MAX {
            let older = Vec::from_iter(self.seen.drain(..SEEN_MAX / 2).step_by(2));
            self.seen.splice(..0, older);
        }
        self.seen.push((found.header.revision, queue.client.now()));
        let age = match found.kvs(STATES.len()).iter().map(|it| self.due_since(it)).min() {
            Some((revision, key)) => self.age_of(revision, key).await,
            None => Duration::ZERO,
        };
        let JobCounts { ready, claimed, delayed, dead, blocked } = JobCounts::of(&found);
        let states = [
            ("ready", ready),
            ("claimed", claimed),
            ("delayed", delayed),
            ("blocked", blocked),
            ("dead", dead),
        ];
        entry.state.lock().depth = Some((states, age));
        let postponed = queue.count_postponed().min(ready + claimed + delayed);
        let faults =
            [(dead, WorkFault::DeadJobs(dead)), (postponed, WorkFault::PostponedJobs(postponed))];
        entry.set_found(faults.into_iter().filter(|it| it.0 > 0).map(|it| it.1).collect());
        Ok(())
    }

    /// Returns the change since which a ready job waits: its enqueue, if it was blocked.
    fn due_since(&self, state: &KeyValue) -> (i64, bytes::Bytes) {
        let id = id_in(&state.key);
        match id.split('-').next().and_then(|it| it.parse().ok()) {
            Some(revision) if jobs::split(&state.key, READY).is_none() => {
                (revision, self.queue.key(PAYLOAD, &id))
            }
            _ => (state.mod_revision, state.key.clone()),
        }
    }

    async fn age_of(&self, revision: i64, key: bytes::Bytes) -> Duration {
        let client = &self.queue.client;
        let seen = self.seen.iter().find(|it| it.0 >= revision).map(|it| client.now() - it.1);
        let mut history = client.history(Keys::key(key)).after(revision - 1).until(revision);
        let time = poll_fn(|context| history.poll_next(context)).await.and_then(|it| it.ok()?.time);
        let recorded =
            client.time_of_day().await.ok().and_then(|now| now.duration_since(time?).ok());
        seen.max(recorded).unwrap_or_default()
    }
}

/// Counting a long queue takes at most a hundredth of the time.
const PAUSE_FACTOR: u32 = 100;
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The oldest job is sought among so many of the next ones.
const DATED_MAX: usize = 100;
const SEEN_MAX: usize = 512;
