//! The jobs that this process has postponed through no fault of theirs. The store cannot keep their
//! backoff, because it may be full.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_types::Instant;

use super::JobQueue;

/// The key of a queue's folder after its namespace, and an id.
type PostponedName = (Vec<u8>, String);

#[derive(Default)]
struct PostponedJobs {
    jobs: BTreeMap<PostponedName, PostponedJob>,
    cleaned: Option<Instant>,
}

#[derive(Clone, Copy)]
struct PostponedJob {
    since: Instant,
    returns: Instant,
    cause: PostponeCause,
}

/// Why a job is postponed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PostponeCause {
    Undecodable,
    Refused,
}

impl JobQueue {
    /// Returns for how long this process has postponed a job, and the next pause.
    pub(super) fn note_postponed(&self, id: &str, cause: PostponeCause) -> (Duration, Duration) {
        let now = self.client.now();
        let mut all = self.postponed().lock();
        if all.cleaned.is_none_or(|it| now > it + PAUSE_MAX) {
            all.cleaned = Some(now);
            all.jobs.retain(|_, job| now < job.returns + KEPT_FOR);
        }
        let name = self.postponed_name(id);
        let known = all.jobs.get(&name).map(|it| it.since);
        let since = known.unwrap_or(now);
        let mut pause = match cause {
            PostponeCause::Undecodable => ((now - since) / 8).clamp(PAUSE_FIRST / 10, PAUSE_MAX),
            PostponeCause::Refused => (now - since).clamp(PAUSE_FIRST, PAUSE_MAX),
        };
        if known.is_none() && all.jobs.len() >= JOBS_MAX {
            return (Duration::ZERO, PAUSE_MAX * 2);
        }
        // Many such jobs must neither use the workers up, nor return together.
        pause += pause / 1_000 * (self.client.random() % 500) as u32;
        all.jobs.insert(name, PostponedJob { since, returns: now + pause, cause });
        (now - since, pause)
    }

    pub(super) fn postponed_for(&self, id: &str) -> Option<PostponeCause> {
        let all = Some(self.postponed().lock()).filter(|all| !all.jobs.is_empty())?;
        all.jobs.get(&self.postponed_name(id)).map(|job| job.cause)
    }

    pub(super) fn forget_postponed(&self, id: &str) {
        if self.postponed_for(id).is_some() {
            self.postponed().lock().jobs.remove(&self.postponed_name(id));
        }
    }

    /// Returns the number of jobs that it keeps postponing. An update alone does not take so long.
    pub(super) fn count_postponed(&self) -> u64 {
        let now = self.client.now();
        let all = self.postponed().lock();
        let own = all.jobs.range(self.postponed_name("")..self.postponed_name(":"));
        own.filter(|(_, it)| it.returns > it.since + PAUSE_MAX && now < it.returns + PAUSE_MAX * 4)
            .count() as u64
    }

    fn postponed(&self) -> &Mutex<PostponedJobs> {
        self.client.local.part()
    }

    fn postponed_name(&self, id: &str) -> PostponedName {
        let namespace = self.client.namespace.as_deref().unwrap_or_default();
        ([namespace, &self.folder].concat(), id.to_owned())
    }
}

const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// They take about 3 MB. Further jobs get a long pause at once.
const JOBS_MAX: usize = 16_384;

/// A job may go to other processes many times before it returns here.
const KEPT_FOR: Duration = Duration::from_secs(3_600);
