//! The claim of a job or a tick: a key with a time to live, whose create revision is the token.

use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::Compare;
use quorate_kv_api::expiry::RenewRequest;
use tracing::Span;

use super::failure::WorkFailure;
use crate::client::Client;
use crate::client::base::background::{RETRY_INTERVAL, unless};
use crate::client::base::claim_endings::ClaimEndings;
use crate::client::base::observer::{self, RecipeIncident};
use crate::client::base::pending::Pending;
use crate::client::base::refusals::refusal_in;
use crate::client::base::wait_line::WaitLine;
use crate::client::base::work_report::AttemptOutcome;
use crate::client::keys::computed::whole_millis;
use crate::client::keys::request::{Range, create_revision};

pub(crate) struct WorkClaim {
    pub(crate) client: Client,
    key: Bytes,
    pub(crate) token: i64,
    pub(super) timeout: Duration,
    /// Whether the handler has prepared a request that ends the claim.
    is_ending: AtomicBool,
    /// While one may have succeeded, the end of the key is no loss.
    pub(crate) endings: ClaimEndings,
    interruption: OnceLock<AttemptEnd>,
    /// Whether the handler has learned of that.
    is_noticed: AtomicBool,
    waiters: WaitLine,
}

/// Why an attempt is over.
#[derive(Clone)]
pub(crate) enum AttemptEnd {
    Succeeded,
    Failed(WorkFailure),
    /// Its runner stops, which is no fault of the work.
    Stopped,
    Lost,
}

/// What differs between jobs and ticks.
pub(crate) trait ClaimedWork: Send + Sync {
    fn claim(&self) -> &WorkClaim;

    fn span(&self, name: &str) -> Span;

    /// Returns whether the handler has ended the attempt for a reason that is no failure.
    fn is_suspended(&self) -> bool {
        false
    }

    /// Ends the claim. It may be repeated.
    fn end(self: Arc<Self>, end: &AttemptEnd) -> Pending<AttemptOutcome>;
}

/// A handle to the claim of any kind of work.
#[derive(Clone)]
pub(crate) struct AnyWorkClaim(pub(crate) Arc<dyn ClaimedWork>);

impl WorkClaim {
    pub(crate) fn new(client: &Client, key: Bytes, token: i64, timeout: Duration) -> Self {
        let endings = ClaimEndings::default();
        observer::note(RecipeIncident::Claim(timeout, endings.observed()));
        Self {
            client: client.clone(),
            key,
            token,
            timeout,
            is_ending: AtomicBool::new(false),
            endings,
            interruption: OnceLock::new(),
            is_noticed: AtomicBool::new(false),
            waiters: WaitLine::default(),
        }
    }

    pub(crate) fn held(&self) -> Compare {
        create_revision(self.key.clone()).equals(self.token)
    }

    pub(crate) fn prepare_ending(&self) -> ClaimEndings {
        self.is_ending.store(true, Ordering::SeqCst);
        self.endings.clone()
    }

    pub(crate) fn is_ending(&self) -> bool {
        self.is_ending.load(Ordering::SeqCst)
    }

    pub(super) fn is_interrupted(&self) -> bool {
        self.interruption.get().is_some()
    }

    /// Returns whether the handler must stop, for that handler.
    pub(crate) fn notice_interruption(&self) -> bool {
        self.interruption.get().inspect(|_| self.is_noticed.store(true, Ordering::SeqCst)).is_some()
    }

    /// Returns the interruption if the handler may have returned because of it.
    pub(super) fn noticed_interruption(&self) -> Option<AttemptEnd> {
        self.interruption.get().filter(|_| self.is_noticed.load(Ordering::SeqCst)).cloned()
    }

    /// Ends the waits for an interruption. The first cause counts.
    pub(super) fn interrupt(&self, cause: AttemptEnd) {
        if self.interruption.set(cause).is_ok() {
            self.waiters.wake_all(&*self.client.runtime);
        }
    }

    pub(super) async fn interruption(&self) -> AttemptEnd {
        self.waiters.until(|| self.interruption.get().cloned()).await
    }

    /// Waits until the claim has expired or was cancelled, or the member has stopped. It takes no
    /// watch, because a prefix may permit few, and most handlers end before the first look.
    pub(super) async fn lost(&self) {
        while self.client.after(LOOK_INTERVAL).await.is_ok() {
            let read = Range::key(self.key.clone()).keys_only().at_least(self.token);
            let token = self.client.get(read).await.map(|it| it.map(|kv| kv.create_revision));
            if token.is_ok_and(|it| it != Some(self.token)) && !self.endings.may_have_ended() {
                return;
            }
        }
    }
}

impl AnyWorkClaim {
    pub(crate) fn interrupted(self) -> Pending<()> {
        Pending::steps(self.0.claim().client.runtime(), async move {
            let claim = self.0.claim();
            if unless(claim.interruption(), claim.lost()).await.is_some() {
                claim.interrupt(AttemptEnd::Lost);
            }
            claim.notice_interruption();
            Ok(())
        })
    }

    /// Renews the claim four times within its timeout, and repeats a renewal that fails. It never
    /// completes.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M482))]
    pub(crate) async fn keep_renewing(&self) {
        let WorkClaim { client, key, token, timeout, .. } = self.0.claim();
        let interval = (*timeout / 4).max(INTERVAL_MIN);
        let mut pause = interval;
        let mut may_hold = client.now();
        while client.after(pause).await.is_ok() {
            let sent = client.now();
            let ttl_ms = whole_millis(*timeout);
            let renewal =
                client.write(RenewRequest { key: key.clone(), token: *token, ttl_ms }).await;
            // In an outage the claim may get a grace, but a denied renewal lets it expire.
            if renewal.as_ref().err().is_none_or(|it| it.is_retryable() || refusal_in(it).is_some())
            {
                may_hold = sent;
            } else if sent >= may_hold + *timeout {
                self.0.claim().interrupt(AttemptEnd::Lost);
                break;
            }
            pause = match renewal {
                Ok(renewed) if renewed.succeeded => {
                    (sent + interval).saturating_since(client.now())
                }
                Ok(_) => break,
                Err(_) => RETRY_INTERVAL.min(interval),
            };
        }
        pending().await
    }
}

const LOOK_INTERVAL: Duration = Duration::from_secs(1);
const INTERVAL_MIN: Duration = Duration::from_millis(10);
