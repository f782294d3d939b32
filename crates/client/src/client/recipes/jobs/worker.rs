//! The loop of a worker.

use std::pin::pin;
use std::time::Duration;

use quorate_types::Instant;
use tracing::{debug, warn};

use super::{Job, Jobs};
use crate::client::background::persist;
use crate::client::error::Error;
use crate::client::lazy_call::LazyCall;
use crate::client::recipes::renewal::{WorkFailure, failure_of, outlast};

impl<T: Send + Unpin + 'static> Jobs<T> {
    /// Claims one job after the other, and passes each to a clone of `handler`. Call it several
    /// times to work on several jobs at once.
    ///
    /// The claim is extended while the handler runs. After `Ok` the job is acknowledged. It
    /// [fails](Job::fail) after an error or a panic, and if the handler has put the acknowledgement
    /// into a transaction that did not succeed. Dropping the call leaves the present job to its
    /// visibility timeout.
    ///
    /// If the handler returns a refusal by the quota or by a limit, the attempt does not count. The
    /// job and the worker then wait, from 1 s up to 30 s.
    ///
    /// It outlasts outages and limits, and returns only an error that does not end by itself: the
    /// member has stopped, a permission is missing, or a setting is invalid.
    pub fn work<E, F>(&self, handler: F) -> LazyCall<impl Future<Output = Error> + use<T, E, F>>
    where
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
        F: AsyncFnOnce(&Job<T>) -> Result<(), E> + Clone,
    {
        let jobs = self.clone();
        LazyCall::new(&self.queue.client, async move {
            let client = &jobs.queue.client;
            let name = jobs.queue.name();
            let mut pause = PAUSE_FIRST;
            let mut refused_at = Instant::ZERO;
            loop {
                let job = match jobs.claim().await {
                    Ok(job) => job,
                    Err(error) => match outlast(client, &name, error).await {
                        Ok(()) => continue,
                        Err(error) => return error,
                    },
                };
                let renewal = job.keep_extending();
                let failure = failure_of(pin!(handler.clone()(&job))).await;
                if let Some(WorkFailure { reason, .. }) = &failure {
                    warn!(name, id = job.id(), attempt = job.attempt(), reason, "a job has failed");
                }
                if client.now() > refused_at + 2 * PAUSE_MAX {
                    pause = PAUSE_FIRST;
                }
                let has_own_acknowledgement = job.has_own_acknowledgement();
                let end = || match &failure {
                    Some(WorkFailure { is_refusal: true, .. }) => job.postpone(pause),
                    Some(WorkFailure { reason, .. }) => job.fail(reason),
                    // This has no effect if that transaction has succeeded.
                    None if has_own_acknowledgement => job.fail(UNCOMMITTED),
                    None => job.acknowledge(),
                };
                if let Some(error) = persist(client, end).await {
                    debug!(name, id = job.id(), %error, "the worker has not ended its claim");
                }
                drop(renewal);
                if failure.is_some_and(|failure| failure.is_refusal) {
                    refused_at = client.now();
                    let _stopped = client.after(pause).await;
                    pause = PAUSE_MAX.min(pause * 2);
                }
            }
        })
    }
}

const UNCOMMITTED: &str = "the transaction with the acknowledgement has not succeeded";

const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
