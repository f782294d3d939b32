//! Gives a job back whose claim no worker has received: its caller has given up, or its response
//! was lost.

use quorate_kv_api::TxnResponse;
use quorate_kv_api::jobs::{JobRequest, JobStep};

use super::JobQueue;
use super::ending::{JobClaim, JobEnding};
use crate::client::base::background::{RETRY_INTERVAL, in_background};
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::locks::making::TakeBack;
use crate::client::work::stop::WorkGuard;

/// A claim that was sent.
#[derive(Clone)]
pub(super) struct SentJobClaim {
    pub(super) queue: JobQueue,
    /// The random number by which the state machine finds it.
    pub(super) claimant: u32,
}

impl SentJobClaim {
    /// Withdraws the claim in the background if it may have got a job in spite of its error.
    pub(super) fn settle_after(self, error: &Error) {
        let client = self.queue.client.clone();
        if !error.is_outcome_unknown() {
            return;
        }
        self.queue.pool.note_lost_response();
        let guard = WorkGuard::new(&client);
        in_background(&client, async move {
            self.withdraw().await;
            drop(guard);
        });
    }

    /// Repeats the withdrawal until one has a response, or the claim has expired anyway.
    ///
    /// A member that lags can still send, so the first one mostly takes effect at once.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M512))]
    async fn withdraw(&self) {
        let client = &self.queue.client;
        let withdrawal = self.queue.request(JobStep::Withdraw(()), "");
        let request = JobRequest { claimant: self.claimant, ..withdrawal };
        let end = client.now() + self.queue.claim_ttl;
        while client.write(request.clone()).await.is_err_and(|error| error.is_retryable())
            && client.now() < end
        {
            // If the member has stopped, the next request fails.
            let _stopped = client.after(RETRY_INTERVAL).await;
        }
    }
}

impl TakeBack<TxnResponse> for SentJobClaim {
    fn take_back(&mut self, making: Option<Pending<TxnResponse>>) {
        let Some(making) = making else { return };
        let sent = self.clone();
        let guard = WorkGuard::new(&self.queue.client);
        in_background(&self.queue.client, async move {
            match making.await {
                Ok(response) => {
                    if let Some(state) = response.kv(0) {
                        JobClaim::new(&sent.queue, state, &[]).give_back(JobEnding::Release);
                    }
                }
                Err(error) => sent.settle_after(&error),
            }
            drop(guard);
        });
    }
}
