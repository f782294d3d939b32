//! Keeps a job that ends its process from using up the attempts of the jobs beside it.
//!
//! The claims of all those jobs expire, and nothing shows which one was at fault. So after one
//! expiry their next starts are spread out. After the second in a row, each runs alone in its
//! process. Neither wait holds a claim while another such job runs, so it costs no attempt.

use std::collections::BTreeSet;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_kv_api::jobs::StateMark;
use quorate_types::Instant;

use super::ending::{JobClaim, JobEnding};
use crate::client::Client;
use crate::client::base::background::before;
use crate::client::base::wait_line::WaitLine;

/// Admits the handlers of all queues in a process.
#[derive(Default)]
pub(super) struct JobGate {
    state: Mutex<GateState>,
    waiters: WaitLine,
}

#[derive(Default)]
struct GateState {
    /// The admitted jobs.
    running: usize,
    lone: Option<LoneJob>,
    /// No job whose claim has expired starts before this time, unless it has had its delay.
    next_start: Instant,
    /// The ids of the jobs that have got such a delay.
    delayed: BTreeSet<String>,
}

/// A job that runs alone. The next one waits for its end, up to [`LONE_TIMEOUTS`].
#[derive(Clone, Copy)]
struct LoneJob {
    since: Instant,
    /// From then on all other jobs start again, because it may take hours, or wait for them.
    until: Instant,
    /// From then on the next one starts, because this one may wait for that.
    yields_at: Instant,
}

/// What a runner does with a job that it has claimed.
pub(super) enum Admission {
    Start(GatePass),
    /// It starts when the other handlers have ended.
    StartAlone(GatePass),
    GiveBack(JobEnding),
}

/// Counts a job as running.
pub(super) struct GatePass {
    client: Client,
    /// When it was admitted to run alone.
    alone_since: Option<Instant>,
}

impl JobGate {
    pub(super) fn of(client: &Client) -> &Self {
        client.local.part()
    }

    /// Waits until no job keeps the others out.
    pub(super) async fn open(&self, client: &Client) {
        while let Some(until) = self.closed_until(client.now()) {
            let has_changed = || (self.closed_until(client.now()) != Some(until)).then_some(());
            if before(client, until, self.waiters.until(has_changed)).await.is_err() {
                return;
            }
        }
    }

    fn closed_until(&self, now: Instant) -> Option<Instant> {
        self.state.lock().closed_until(now)
    }

    /// Decides about a job. One of `concurrency` handlers of its runner is free.
    pub(super) fn admit(&self, job: &JobClaim, concurrency: usize) -> Admission {
        let client = &job.queue.client;
        let now = client.now();
        let timeout = job.queue.claim_ttl;
        let is_last_attempt = job.attempt >= job.queue.attempts_max;
        let is_alone =
            job.mark == StateMark::ExpiredAgain || (job.mark.is_expired() && is_last_attempt);
        let mut state = self.state.lock();
        if is_alone {
            if let Some(other) = state.lone.filter(|other| now < other.yields_at) {
                let delay = (now - other.since).max(DELAY_MIN).min(timeout);
                return Admission::GiveBack(JobEnding::Defer(delay));
            }
            // One timeout is for the others to end, and one is its own.
            let until = now + timeout.saturating_mul(2);
            let yields_at = now + timeout.saturating_mul(LONE_TIMEOUTS);
            state.lone = Some(LoneJob { since: now, until, yields_at });
        } else if state.closed_until(now).is_some() {
            return Admission::GiveBack(JobEnding::Release);
        } else if job.mark.is_expired()
            && concurrency > 1
            && let Some(delay) = state.spread(&job.id, timeout, concurrency, now)
        {
            return Admission::GiveBack(JobEnding::Defer(delay));
        }
        state.running += 1;
        let pass = GatePass { client: client.clone(), alone_since: is_alone.then_some(now) };
        if is_alone { Admission::StartAlone(pass) } else { Admission::Start(pass) }
    }

    /// Waits until only the job of the caller is admitted, or for `timeout`.
    pub(super) async fn drained(&self, client: &Client, timeout: Duration) {
        let is_drained = || (self.state.lock().running == 1).then_some(());
        // If the member has stopped, the handler is interrupted.
        let _stopped = before(client, client.now() + timeout, self.waiters.until(is_drained)).await;
    }
}

impl GateState {
    fn closed_until(&self, now: Instant) -> Option<Instant> {
        Some(self.lone?.until).filter(|until| now < *until)
    }

    /// Returns the delay of a job whose claim has expired once. As many jobs as a runner has at
    /// once start within one `timeout`, and each is delayed only once.
    fn spread(
        &mut self,
        id: &str,
        timeout: Duration,
        concurrency: usize,
        now: Instant,
    ) -> Option<Duration> {
        if self.delayed.remove(id) {
            return None;
        }
        let delay = self.next_start.saturating_since(now).min(timeout);
        let gap = timeout / u32::try_from(concurrency).unwrap_or(u32::MAX);
        self.next_start = now + delay + gap.min(GAP_MAX);
        if delay.is_zero() {
            return None;
        }
        if self.delayed.len() == DELAYED_MAX {
            self.delayed.pop_first();
        }
        self.delayed.insert(id.to_owned());
        Some(delay)
    }
}

impl Drop for GatePass {
    fn drop(&mut self) {
        let gate = JobGate::of(&self.client);
        let mut state = gate.state.lock();
        state.running -= 1;
        let is_awaited = state.lone.is_some();
        state.lone.take_if(|lone| Some(lone.since) == self.alone_since);
        drop(state);
        if is_awaited {
            gate.waiters.wake_all(&*self.client.runtime);
        }
    }
}

/// For so many times the life of a claim, a job that runs alone keeps others of its kind out.
const LONE_TIMEOUTS: u32 = 10;

const DELAY_MIN: Duration = Duration::from_millis(250);

/// Most jobs that end their process do so within this time.
const GAP_MAX: Duration = Duration::from_secs(2);

/// Delayed jobs may return to other processes, and so stay in the set.
const DELAYED_MAX: usize = 4_096;
