//! How workers wait for jobs without a stampede.
//!
//! The workers of a process stand in a line. Only the first one watches, and no more of them send a
//! claim than there are jobs. Processes that have claimed in vain pause for a random time before
//! they look.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_kv_api::jobs::{JobRequest, JobStep, PAYLOAD, READY};
use quorate_kv_api::{KeyValue, OpResponse, TxnResponse};
use quorate_types::{Backoff, Instant};
use tracing::warn;

use super::ending::{JobClaim, JobEnding};
use super::postponed::PostponeCause;
use super::settling::SentJobClaim;
use super::{Decoder, Job, JobQueue, Jobs, PayloadError, id_in};
use crate::client::base::backend::{TaskHandle, TaskKind};
use crate::client::base::background::unless;
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::malformed::description;
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::wait_line::WaitLine;
use crate::client::base::work_report::AttemptOutcome;
use crate::client::keys::computed::whole_millis;
use crate::client::keys::request::Range;
use crate::client::keys::watch::Watch;
use crate::client::locks::changes::ChangeFeed;
use crate::client::locks::limit::TimeLimit;
use crate::client::locks::making::CreationWait;
use crate::client::work::runner::attempt::RunContext;
use crate::client::work::runner::{AnyItem, item_of};
use crate::client::work::stop::WorkGuard;

/// The workers of one queue in this process.
#[derive(Default)]
pub(super) struct WorkerPool {
    line: WaitLine,
    /// Keeps a claim that is no longer polled from holding the line up.
    supervision: OnceLock<TaskHandle>,
    state: Mutex<PoolState>,
    /// The lowest ids of the jobs that have failed here since the monitor has looked.
    failures: Mutex<BTreeSet<String>>,
}

#[derive(Clone, Copy)]
struct PoolState {
    /// The ready jobs that were seen, and for which no claim was sent.
    unclaimed: usize,
    in_flight: usize,
    /// The number of all permits so far.
    granted: u64,
    /// The longest pause between a new job and the look at the queue.
    spread: Duration,
    /// Whether the member may be far behind. Its claims would then strand jobs.
    may_lag: bool,
}

impl Default for PoolState {
    fn default() -> Self {
        Self { unclaimed: 0, in_flight: 0, granted: 0, spread: SPREAD_FIRST, may_lag: true }
    }
}

impl WorkerPool {
    /// Returns the number of claims that are in flight, or could be.
    pub(super) fn demand(&self) -> usize {
        let state = self.state.lock();
        state.unclaimed + state.in_flight
    }

    pub(super) fn note_failure(&self, id: &str) {
        let mut failures = self.failures.lock();
        failures.insert(id.to_owned());
        if failures.len() > FAILURES_MAX {
            failures.pop_last();
        }
    }

    pub(super) fn take_failures(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.failures.lock())
    }

    /// Lets no further claim be sent until a read has shown that the member keeps up.
    pub(super) fn note_lost_response(&self) {
        let mut state = self.state.lock();
        state.may_lag = true;
        state.unclaimed = 0;
    }

    /// Notes the jobs of a look that began in the state `before`. Returns whether any is unclaimed.
    fn note_ready(&self, count: usize, before: PoolState) -> bool {
        let mut state = self.state.lock();
        // A worker that was passed over looks beside the first one, and may have claimed since.
        let claims = before.in_flight + (state.granted - before.granted) as usize;
        if count > claims {
            state.unclaimed = count - claims;
        }
        count > claims
    }
}

impl<T: Send + Unpin + 'static> Jobs<T> {
    /// Claims the oldest ready job, and waits for one as long as necessary.
    ///
    /// If the call is dropped, a job that it has just got is released.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::Jobs;
    /// # async fn example(mails: &Jobs) -> Result<(), Error> {
    /// # async fn send(_: &[u8]) -> std::io::Result<()> { Ok(()) }
    /// let job = mails.claim().await?;
    /// match send(job.payload()).await {
    ///     Ok(()) => job.acknowledge().await?,
    ///     Err(error) => job.fail(error).await?,
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`RecipeError::ZeroCount`] or [`KvError::InvalidTtl`](crate::error::KvError::InvalidTtl) for
    /// a setting, and the [errors of every request](crate::Client#errors). After an unknown
    /// outcome, a job that it may have got is released.
    pub fn claim(&self) -> LazyRequest<Job<T>> {
        let claim = self.source().claim_by_hand(None);
        claim.then(|job| Ok(item_of(job.expect("there is no time limit"))))
    }

    /// Claims a job, or returns `None` if there is none within `timeout`, which may be zero.
    ///
    /// # Errors
    ///
    /// As [`Self::claim`].
    pub fn claim_within(&self, timeout: Duration) -> LazyRequest<Option<Job<T>>> {
        self.source().claim_by_hand(Some(timeout)).then(|job| Ok(job.map(item_of)))
    }

    pub(super) fn source(&self) -> JobSource {
        JobSource { queue: self.queue.clone(), decoder: Arc::new(self.decode) }
    }
}

/// The jobs of a queue, whatever the type of their payloads.
#[derive(Clone)]
pub(super) struct JobSource {
    pub(super) queue: JobQueue,
    decoder: Arc<dyn JobDecoder>,
}

/// The part of a claim that knows that type.
trait JobDecoder: Send + Sync {
    fn can_decode(&self, payload: Bytes) -> bool;

    /// Returns a [`Job`].
    fn job(&self, claim: &Arc<JobClaim>, payload: Bytes) -> Result<AnyItem, PayloadError>;
}

impl<T: Send + 'static> JobDecoder for Decoder<T> {
    fn can_decode(&self, payload: Bytes) -> bool {
        self(payload).is_ok()
    }

    fn job(&self, claim: &Arc<JobClaim>, payload: Bytes) -> Result<AnyItem, PayloadError> {
        Ok(Box::new(Job { payload: self(payload)?, claim: claim.clone() }))
    }
}

/// The result of a claim.
pub(super) struct ClaimedJob {
    pub(super) job: AnyItem,
    pub(super) claim: Arc<JobClaim>,
    /// It delays a shutdown until the runner keeps the claim.
    _guard: Option<WorkGuard>,
}

impl JobSource {
    fn claim_by_hand(self, timeout: Option<Duration>) -> LazyRequest<Option<AnyItem>> {
        LazyRequest::new(self.queue.client.runtime(), async move {
            Ok(self.claim_within(timeout, None).await?.map(|claimed| claimed.job))
        })
    }

    /// Claims a job, unless the time is over or the runner stops before a claim is sent.
    pub(super) async fn claim_within(
        &self,
        timeout: Option<Duration>,
        runner: Option<&RunContext>,
    ) -> Result<Option<ClaimedJob>, Error> {
        let queue = &self.queue;
        let client = &queue.client;
        queue.claim_request()?;
        let limit = TimeLimit::new(client, timeout);
        let mut passed = BTreeSet::new();
        loop {
            let permit = match runner {
                Some(runner) => {
                    unless(runner.stop.begun(), queue.permit(&*self.decoder)).await.transpose()?
                }
                None => limit.wait(client, queue.permit(&*self.decoder)).await?,
            };
            let guard = runner.and_then(|runner| runner.stop.admit());
            let is_last = permit.is_none();
            // This member may lag, so only a quorum can say that there is no job.
            if (runner.is_some() && guard.is_none())
                || (is_last && client.range(queue.ready(1)).await?.kvs.is_empty())
            {
                return Ok(None);
            }
            let response = queue.send_claim(passed.is_empty()).await?;
            permit.into_iter().for_each(|permit| permit.end(response.succeeded));
            let count = |outcome| runner.iter().for_each(|runner| runner.entry.count(outcome));
            for _ in 0..response.count(0) {
                warn!(name = queue.name(), "a job is dead, because it has no attempt left");
                count(AttemptOutcome::Dead);
            }
            match response.kvs(0) {
                [state, payload, further @ ..] => {
                    let claim = JobClaim::new(queue, state, further);
                    match self.decoder.job(&claim, payload.value.clone()) {
                        Ok(job) => return Ok(Some(ClaimedJob { job, claim, _guard: guard })),
                        Err(cause) => count(queue.pass_on(claim, &cause)),
                    }
                    if is_last && !passed.insert(state.key.clone()) {
                        return Ok(None);
                    }
                }
                _ if is_last && !has_more(&response) => return Ok(None),
                _ => {}
            }
        }
    }
}

impl JobQueue {
    fn claim_request(&self) -> Result<JobRequest, Error> {
        if self.attempts_max == 0 {
            return Err(RecipeError::ZeroCount { name: self.name() }.into());
        }
        if self.keep_dead == Some(Duration::ZERO) {
            return Err(RecipeError::invalid("time of dead jobs", "it is zero"));
        }
        let step = JobStep::Claim(whole_millis(self.claim_ttl));
        let request = JobRequest { attempts_max: self.attempts_max, ..self.request(step, "") };
        quorate_kv_api::CommandRequest::check(&request, self.client.backend.limits())?;
        Ok(request)
    }

    async fn send_claim(&self, may_prefer_postponed: bool) -> Result<TxnResponse, Error> {
        let sent =
            SentJobClaim { queue: self.clone(), claimant: (self.client.random() as u32).max(1) };
        let claimant = sent.claimant;
        let mut request = JobRequest { claimant, ..self.claim_request()? };
        self.share_claim(&mut request, may_prefer_postponed);
        match CreationWait::new(sent, self.client.write(request)).await {
            Ok((_, response)) => Ok(response),
            Err(error) => {
                SentJobClaim { queue: self.clone(), claimant }.settle_after(&error);
                Err(error)
            }
        }
    }

    fn pass_on(&self, claim: Arc<JobClaim>, cause: &PayloadError) -> AttemptOutcome {
        let ending = claim.undecodable(&format!("invalid payload: {}", description(&**cause)));
        let outcome = ending.outcome();
        claim.give_back(ending);
        outcome
    }

    /// Waits until there seems to be a job for this worker.
    async fn permit(&self, decoder: &dyn JobDecoder) -> Result<JobClaimPermit, Error> {
        let ticket = self.pool.line.join();
        if !ticket.is_first() {
            self.pool.supervision.get_or_init(|| {
                let line = self.pool.line.clone();
                let client = self.client.clone();
                let task = async move {
                    while client.after(STALL_MAX / 4).await.is_ok() {
                        line.skip_stalled(&*client.runtime);
                    }
                };
                self.client.runtime.spawn(TaskKind::Own, Box::pin(task))
            });
        }
        ticket.first().await;
        let mut found = pin!(self.look_for_job(decoder));
        poll_fn(|context| {
            ticket.note_poll(context.waker());
            found.as_mut().poll(context)
        })
        .await
    }

    async fn look_for_job(&self, decoder: &dyn JobDecoder) -> Result<JobClaimPermit, Error> {
        let mut backoff = Backoff::new(PAUSE_FIRST, PAUSE_MAX);
        let mut yielding: Option<(i64, Instant)> = None;
        loop {
            if let Some(permit) = JobClaimPermit::take(&self.pool) {
                return Ok(permit);
            }
            let before = *self.pool.state.lock();
            let ready = self.ready(before.in_flight + LOOK_AHEAD);
            let mut found = self.client.range(ready.clone().local()).await?;
            if before.may_lag && !found.kvs.is_empty() {
                found = self.client.range(ready).await?;
                self.pool.state.lock().may_lag = false;
            }
            let revision = found.header.revision;
            let Some(first) = found.kvs.first().map(|state| state.mod_revision) else {
                self.next_job(revision).await?;
                continue;
            };
            // A worker of another version may be able to decode them, so it goes first.
            let now = self.client.now();
            yielding.take_if(|(yielded, _)| *yielded != first);
            let (_, until) = *yielding.get_or_insert((first, now + SPREAD_MAX + PAUSE_MAX));
            if now < until && !found.more && self.are_undecodable(&found.kvs, decoder).await? {
                TimeLimit::new(&self.client, Some(until - now))
                    .wait(&self.client, self.next_job(revision))
                    .await?;
            } else if !self.pool.note_ready(found.kvs.len(), before) {
                // The claims in flight may get these jobs, or may have got others.
                self.client.after(backoff.next_pause()).await?;
            }
        }
    }

    /// Looks at payloads before their claims, but only after one has failed.
    async fn are_undecodable(
        &self,
        ready: &[KeyValue],
        decoder: &dyn JobDecoder,
    ) -> Result<bool, Error> {
        if !self.meets_undecodable() {
            return Ok(false);
        }
        for state in ready.iter().rev() {
            let payload =
                self.client.get(Range::key(self.key(PAYLOAD, &id_in(&state.key))).local());
            if payload.await?.is_some_and(|kv| decoder.can_decode(kv.value)) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Waits until a job becomes ready after `revision`, and then for a random time.
    async fn next_job(&self, revision: i64) -> Result<(), Error> {
        let watch = Watch::prefix(self.key(READY, "")).from_revision(revision + 1);
        ChangeFeed::of(&self.client, watch.without_deletes()).await?.next().await?;
        // A node with the clock of a test has no rivals, and its test expects a job when it is due.
        if self.client.runtime.activity().is_some() {
            return Ok(());
        }
        let spread_ms = self.pool.state.lock().spread.as_millis() as u64;
        match self.client.random() % (spread_ms + 1) {
            0 => Ok(()),
            pause_ms => self.client.after(Duration::from_millis(pause_ms)).await,
        }
    }

    pub(super) fn ready(&self, limit: usize) -> Range {
        self.range(READY).keys_only().limit(limit as i64).without_count()
    }
}

impl JobClaim {
    /// Returns the ending that leaves a job which cannot be decoded to other workers, or fails it
    /// once they have had time.
    pub(super) fn undecodable(&self, reason: &str) -> JobEnding {
        let (waited, pause) = self.queue.note_postponed(&self.id, PostponeCause::Undecodable);
        let is_over = waited >= self.queue.decode_timeout;
        let ending =
            if is_over { self.failure(None, reason) } else { JobEnding::postpone(pause, reason) };
        if is_over || waited.is_zero() {
            let outcome = ending.outcome();
            warn!(name = self.queue.name(), id = self.id, reason, ?outcome, "cannot decode a job");
        }
        ending
    }
}

/// Stands for a claim in flight.
struct JobClaimPermit(Arc<WorkerPool>);

impl JobClaimPermit {
    fn take(pool: &Arc<WorkerPool>) -> Option<Self> {
        let mut state = pool.state.lock();
        state.unclaimed = state.unclaimed.checked_sub(1)?;
        state.in_flight += 1;
        state.granted += 1;
        Some(Self(pool.clone()))
    }

    fn end(self, has_job: bool) {
        let mut state = self.0.state.lock();
        if has_job {
            state.spread /= 2;
            return;
        }
        state.unclaimed = 0;
        // Claims that were sent together count as one collision.
        if state.in_flight == 1 {
            state.spread = SPREAD_MAX.min(state.spread * 2 + PAUSE_FIRST);
        }
    }
}

impl Drop for JobClaimPermit {
    fn drop(&mut self) {
        self.0.state.lock().in_flight -= 1;
    }
}

/// Returns whether a claim has ended before it had examined all ready jobs.
fn has_more(response: &TxnResponse) -> bool {
    let first = response.responses.first().and_then(|op| op.response.as_ref());
    matches!(first, Some(OpResponse::Range(found)) if found.more)
}

/// The number of claims that one look at the queue permits.
const LOOK_AHEAD: usize = 32;

/// The monitor reads the state of each.
const FAILURES_MAX: usize = 8;

/// A claim that is not polled delays the others by less than this.
const STALL_MAX: Duration = Duration::from_secs(1);

const SPREAD_FIRST: Duration = Duration::from_millis(50);
/// A job waits so long at most if the process that has won all claims stops or is busy.
const SPREAD_MAX: Duration = Duration::from_millis(400);
const PAUSE_FIRST: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(100);
