//! Transactions with an outcome that can be determined later.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_kv_api::{Compare, Event, KvError};

use super::changes::ChangeFeed;
use crate::client::Client;
use crate::client::base::backend::Unique;
use crate::client::base::background::RETRY_INTERVAL;
use crate::client::base::error::Error;
use crate::client::keys::request::{Range, create_revision, put, range};
use crate::client::keys::watch::Watch;

/// One attempt to carry out a transaction.
///
/// If its outcome is unknown, a key is created that prevents the transaction from taking effect
/// from then on, and the history shows whether it took effect before.
pub(super) struct TxnAttempt {
    client: Client,
    name: Unique,
    /// The key that prevents the transaction.
    void: String,
    /// A revision before the attempt.
    since: i64,
    retries: RetryPolicy,
}

/// How long to keep finding out the outcome of an attempt: a few times while the caller waits, and
/// until it is known once the caller has given up.
#[derive(Clone, Default)]
pub(super) struct RetryPolicy(Arc<AtomicBool>);

impl RetryPolicy {
    /// Removes the limit, because the caller no longer waits.
    pub(super) fn make_endless(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Returns whether to try again after this many tries.
    fn allows(&self, tries: u32) -> bool {
        tries < TRIES_MAX || self.0.load(Ordering::Relaxed)
    }
}

impl TxnAttempt {
    /// Prepares an attempt. The key that prevents it is created under `prefix` if necessary.
    pub(super) async fn prepare(client: &Client, prefix: &str) -> Result<Self, Error> {
        let name = client.runtime().unique();
        let now = client.range(Range::header_only().local()).await?;
        let since = now.header.revision;
        let client = client.clone();
        let void = format!("{prefix}{name}");
        Ok(Self { client, name, void, since, retries: RetryPolicy::default() })
    }

    /// Returns a name that no other attempt has.
    pub(super) fn name(&self) -> Unique {
        self.name
    }

    /// Returns how long to keep finding out the outcome.
    pub(super) fn retries(&self) -> &RetryPolicy {
        &self.retries
    }

    /// Returns a revision before the attempt, usually only a few before it.
    pub(super) fn since(&self) -> i64 {
        self.since
    }

    /// Returns a comparison that the transaction must contain.
    pub(super) fn may_happen(&self) -> Compare {
        create_revision(self.void.clone()).equals(0)
    }

    /// Returns the revision at which the transaction took effect although it failed with `error`:
    /// that of an event of `watch` that `is_trace` accepts. Without one, it will not take effect.
    ///
    /// # Errors
    ///
    /// `error` if that one is more specific, and [`Error::OutcomeUnknown`] if the outcome cannot be
    /// determined.
    pub(super) async fn revision_after(
        &self,
        error: Error,
        watch: Watch,
        is_trace: impl Fn(&Event) -> bool,
    ) -> Result<Option<i64>, Error> {
        if !matches!(error, Error::OutcomeUnknown | Error::ResponseLost) {
            return Err(error);
        }
        let end = self.persistently(|| self.prevent()).await?;
        let found = self.persistently(|| self.find(&watch, end, &is_trace)).await;
        found.and_then(|found| found.ok_or(Error::OutcomeUnknown))
    }

    /// Prevents the transaction from taking effect after the returned revision.
    async fn prevent(&self) -> Result<i64, Error> {
        let lease = self.client.lease(PREVENTION_TTL).await?.id();
        let txn = self.client.txn().comparing(self.may_happen());
        let txn = txn.then(put(self.void.clone(), "").lease(lease));
        let txn = txn.or_else(range(Range::key(self.void.clone()))).commit().await?;
        Ok(txn.header.revision)
    }

    /// Returns the revision of such an event up to `end`, if there was one. The outer `None` means
    /// that the history was compacted.
    async fn find(
        &self,
        watch: &Watch,
        end: i64,
        is_trace: &impl Fn(&Event) -> bool,
    ) -> Result<Option<Option<i64>>, Error> {
        let watch = watch.clone().from_revision(self.since + 1);
        let mut changes = ChangeFeed::of(&self.client, watch).await?;
        loop {
            match changes.progress().await {
                Ok(Some(revision)) if revision >= end => return Ok(Some(None)),
                Ok(Some(_)) => self.client.after(RETRY_INTERVAL).await?,
                Ok(None) => {
                    let Some(events) = changes.next().await? else { return Ok(None) };
                    if let Some(trace) = events.iter().find(|event| is_trace(event)) {
                        return Ok(Some(Some(trace.revision())));
                    }
                }
                Err(Error::Refused(KvError::Compacted { .. })) => return Ok(None),
                Err(error) => return Err(error),
            }
        }
    }

    /// Repeats `work`, which must be idempotent, while [`RetryPolicy`] allows it.
    pub(super) async fn persistently<T, F>(&self, work: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut tries = 1;
        loop {
            match work().await {
                Err(error) if error.is_retryable() && self.retries.allows(tries) => {
                    self.client.after(RETRY_INTERVAL).await?;
                    tries += 1;
                }
                // A request that fails while it investigates the attempt says nothing about the
                // attempt itself.
                Err(error) if !error.is_outcome_unknown() => return Err(Error::OutcomeUnknown),
                result => return result,
            }
        }
    }
}

/// How often a request that investigates an attempt is repeated while the caller waits. Each may
/// take the request timeout.
const TRIES_MAX: u32 = 5;

/// How long an attempt is prevented, in seconds. No transaction stays in flight for that long.
const PREVENTION_TTL: Duration = Duration::from_hours(1);
