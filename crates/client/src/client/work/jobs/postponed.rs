//! The jobs that this process has postponed through no fault of theirs. The store cannot keep their
//! backoff, because it may be full.
//!
//! Such jobs return behind all others. Some claims prefer them, and go through them in a circle.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_kv_api::jobs::JobRequest;
use quorate_types::Instant;

use super::JobQueue;

/// By the folder of the queue, after its namespace.
#[derive(Default)]
struct PostponedQueues {
    queues: BTreeMap<Vec<u8>, PostponedJobs>,
    cleaned: Option<Instant>,
}

#[derive(Default)]
struct PostponedJobs {
    /// By id: when each was first postponed, and when it returns.
    jobs: BTreeMap<String, (Instant, Instant)>,
    last: String,
    /// Until when one of them may return here.
    expected_until: Option<Instant>,
    has_undecodable: bool,
}

/// Why a job is postponed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PostponeCause {
    Undecodable,
    /// A refusal, an outage, or the wish of the handler.
    Hindered,
}

impl JobQueue {
    /// Returns for how long this process has postponed a job, and the next pause.
    pub(super) fn note_postponed(&self, id: &str, cause: PostponeCause) -> (Duration, Duration) {
        let now = self.client.now();
        let mut all = self.client.local.part::<Mutex<PostponedQueues>>().lock();
        if all.cleaned.is_none_or(|it| now > it + PAUSE_MAX) {
            all.cleaned = Some(now);
            all.queues.retain(|_, own| {
                own.jobs.retain(|_, (_, returns)| now < *returns + KEPT_FOR);
                !own.jobs.is_empty()
            });
        }
        let own = all.queues.entry(self.whole_folder()).or_default();
        let known = own.jobs.get(id).map(|it| it.0);
        let since = known.unwrap_or(now);
        let pause = match cause {
            PostponeCause::Undecodable => ((now - since) / 8).max(PAUSE_FIRST / 10),
            PostponeCause::Hindered => (now - since).max(PAUSE_FIRST),
        };
        // Many such jobs must neither keep the cluster busy, nor return together.
        let mut pause = pause.max(PAUSE_FOR_EACH * own.jobs.len() as u32).min(PAUSE_MAX);
        pause += pause / 1_000 * (self.client.random() % 500) as u32;
        if known.is_some() || own.jobs.len() < JOBS_MAX {
            own.jobs.insert(id.to_owned(), (since, now + pause));
        }
        id.clone_into(&mut own.last);
        own.expected_until = Some(now + EXPECTED_FOR);
        own.has_undecodable |= cause == PostponeCause::Undecodable;
        (now - since, pause)
    }

    pub(super) fn forget_postponed(&self, id: &str) {
        self.while_postponing(|own| own.jobs.remove(id));
    }

    /// Returns whether it has lately met payloads of another version.
    pub(super) fn meets_undecodable(&self) -> bool {
        self.while_postponing(|own| own.has_undecodable) == Some(true)
    }

    /// Gives postponed jobs their share of the claims that `may_prefer` them.
    pub(super) fn share_claim(&self, claim: &mut JobRequest, may_prefer: bool) {
        claim.prefers_postponed =
            may_prefer && self.client.random().is_multiple_of(CLAIMS_PER_RETURN);
        self.while_postponing(|own| claim.resumes_after.clone_from(&own.last));
    }

    /// Returns the number of jobs that it keeps postponing. An update alone does not take so long.
    pub(super) fn count_postponed(&self) -> u64 {
        let now = self.client.now();
        let lasts = |(since, returns): &&(Instant, Instant)| {
            *returns > *since + PAUSE_MAX && now < *returns + EXPECTED_FOR
        };
        self.while_postponing(|own| own.jobs.values().filter(lasts).count() as u64).unwrap_or(0)
    }

    fn while_postponing<T>(&self, work: impl FnOnce(&mut PostponedJobs) -> T) -> Option<T> {
        let all = self.client.local.part::<Mutex<PostponedQueues>>().lock();
        let mut all = Some(all).filter(|all| !all.queues.is_empty())?;
        let own = all.queues.get_mut(&self.whole_folder())?;
        (!own.jobs.is_empty() && Some(self.client.now()) < own.expected_until).then(|| work(own))
    }

    fn whole_folder(&self) -> Vec<u8> {
        [self.client.namespace.as_deref().unwrap_or_default(), &self.folder].concat()
    }
}

const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_FOR_EACH: Duration = Duration::from_millis(3);
const PAUSE_MAX: Duration = Duration::from_secs(30);
const EXPECTED_FOR: Duration = Duration::from_secs(150);
const CLAIMS_PER_RETURN: u64 = 4;

/// They take about a megabyte for a queue. Further jobs have the longest pause anyway.
const JOBS_MAX: usize = 10_000;

/// A job may go to other processes many times before it returns here.
const KEPT_FOR: Duration = Duration::from_hours(1);
