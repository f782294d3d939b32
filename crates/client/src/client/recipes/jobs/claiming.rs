//! How workers wait for jobs without a stampede.
//!
//! The workers of a process stand in a line. Only the first one watches, and no more of them send a
//! claim than there are jobs. Processes that have claimed in vain pause for a random time before
//! they look.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_kv_api::jobs::{JobRequest, JobStep, READY};
use quorate_kv_api::{OpResponse, TxnResponse};

use super::job::JobClaim;
use super::{Job, JobQueue, Jobs};
use crate::client::backend::TaskHandle;
use crate::client::background::{in_background, persist};
use crate::client::computed::whole_millis;
use crate::client::error::Error;
use crate::client::lazy_request::LazyRequest;
use crate::client::pending::Pending;
use crate::client::recipes::RecipeError;
use crate::client::recipes::changes::ChangeFeed;
use crate::client::recipes::limit::TimeLimit;
use crate::client::recipes::making::{CreationWait, TakeBack};
use crate::client::recipes::renewal::keep_renewing;
use crate::client::request::Range;
use crate::client::wait_line::WaitLine;
use crate::client::watch::Watch;

/// The workers of one queue in this process.
#[derive(Default)]
pub(super) struct WorkerPool {
    line: WaitLine,
    /// Keeps a claim that is no longer polled from holding the line up.
    supervision: OnceLock<TaskHandle>,
    state: Mutex<PoolState>,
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
}

impl Default for PoolState {
    fn default() -> Self {
        Self { unclaimed: 0, in_flight: 0, granted: 0, spread: SPREAD_FIRST }
    }
}

impl WorkerPool {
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
    /// # Errors
    ///
    /// [`RecipeError::ZeroCount`] or [`KvError::InvalidTtl`](crate::error::KvError::InvalidTtl) for
    /// a setting, and the [errors of every request](crate::Client#errors). After an unknown
    /// outcome, a job may have lost an attempt, and returns after its visibility timeout.
    pub fn claim(&self) -> LazyRequest<Job<T>> {
        self.claim_within(None).then(|job| Ok(job.expect("there is no time limit")))
    }

    /// Claims a job, or returns `None` if there is none within `timeout`, which may be zero.
    ///
    /// # Errors
    ///
    /// As [`Self::claim`].
    pub fn claim_timeout(&self, timeout: Duration) -> LazyRequest<Option<Job<T>>> {
        self.claim_within(Some(timeout))
    }

    fn claim_within(&self, timeout: Option<Duration>) -> LazyRequest<Option<Job<T>>> {
        let Self { queue, decode, .. } = self.clone();
        LazyRequest::new(queue.client.runtime(), async move {
            let client = &queue.client;
            let request = queue.claim_request()?;
            let limit = TimeLimit::new(client, timeout);
            loop {
                let permit = limit.wait(client, queue.permit()).await?;
                let is_last = permit.is_none();
                // This member may lag, so only a quorum can say that there is no job.
                if is_last && client.range(queue.ready(1)).await?.kvs.is_empty() {
                    return Ok(None);
                }
                let claim = client.write(request.clone());
                let (_, response) = CreationWait::new(queue.clone(), claim).await?;
                permit.into_iter().for_each(|permit| permit.end(response.succeeded));
                match response.kvs(0) {
                    [state, payload] => {
                        let claim = JobClaim::new(queue.clone(), state);
                        match decode(payload.value.clone()) {
                            Ok(payload) => return Ok(Some(Job::new(claim, payload))),
                            Err(cause) => drop(claim.fail(format!("invalid payload: {cause}"))),
                        }
                    }
                    _ if is_last && !has_more(&response) => return Ok(None),
                    _ => {}
                }
            }
        })
    }
}

impl JobQueue {
    fn claim_request(&self) -> Result<JobRequest, Error> {
        if self.attempts_max == 0 {
            return Err(RecipeError::ZeroCount { name: self.name() }.into());
        }
        let request = JobRequest {
            folder: self.folder.clone(),
            step: Some(JobStep::Claim(whole_millis(self.visibility_timeout))),
            attempts_max: self.attempts_max,
            ..JobRequest::default()
        };
        quorate_kv_api::CommandRequest::check(&request, self.client.backend.limits())?;
        Ok(request)
    }

    /// Waits until there seems to be a job for this worker.
    async fn permit(&self) -> Result<ClaimPermit, Error> {
        let ticket = self.pool.line.join();
        if !ticket.is_first() {
            self.pool.supervision.get_or_init(|| {
                let line = self.pool.line.clone();
                let client = self.client.clone();
                keep_renewing(&self.client, STALL_MAX, move || line.skip_stalled(&*client.runtime))
            });
        }
        ticket.first().await;
        let mut found = pin!(self.look_for_job());
        poll_fn(|context| {
            ticket.note_poll(context.waker());
            found.as_mut().poll(context)
        })
        .await
    }

    async fn look_for_job(&self) -> Result<ClaimPermit, Error> {
        let mut pause = PAUSE_FIRST;
        loop {
            if let Some(permit) = ClaimPermit::take(&self.pool) {
                return Ok(permit);
            }
            let before = *self.pool.state.lock();
            let ready = self.ready(before.in_flight + LOOK_AHEAD).local();
            let found = self.client.range(ready).await?;
            if found.kvs.is_empty() {
                self.next_job(found.header.revision).await?;
            } else if !self.pool.note_ready(found.kvs.len(), before) {
                // The claims in flight may get these jobs, or may have got others.
                self.client.after(pause).await?;
                pause = PAUSE_MAX.min(pause * 2);
            }
        }
    }

    /// Waits until a job becomes ready after `revision`, and then for a random time.
    async fn next_job(&self, revision: i64) -> Result<(), Error> {
        let watch = Watch::prefix(self.key(READY, "")).from_revision(revision + 1);
        ChangeFeed::of(&self.client, watch.without_deletes()).await?.next().await?;
        let spread_ms = self.pool.state.lock().spread.as_millis() as u64;
        match self.client.random() % (spread_ms + 1) {
            0 => Ok(()),
            pause_ms => self.client.after(Duration::from_millis(pause_ms)).await,
        }
    }

    fn ready(&self, limit: usize) -> Range {
        self.range(READY).keys_only().limit(limit as i64).without_count()
    }
}

/// Releases the job of a claim whose caller has given up.
impl TakeBack<TxnResponse> for JobQueue {
    fn take_back(&mut self, making: Option<Pending<TxnResponse>>) {
        let Some(making) = making else { return };
        let queue = self.clone();
        in_background(&self.client, async move {
            if let Some(state) = making.await.ok().as_ref().and_then(|response| response.kv(0)) {
                let claim = JobClaim::new(queue.clone(), state);
                persist(&queue.client, || claim.step(JobStep::Release(()))).await;
            }
        });
    }
}

/// Stands for a claim in flight.
struct ClaimPermit(Arc<WorkerPool>);

impl ClaimPermit {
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

impl Drop for ClaimPermit {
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

/// A claim that is not polled delays the others by less than this.
const STALL_MAX: Duration = Duration::from_secs(1);

const SPREAD_FIRST: Duration = Duration::from_millis(50);
const SPREAD_MAX: Duration = Duration::from_secs(2);
const PAUSE_FIRST: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(100);
