//! The items of a queue. Each is added once and delivered once.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::bookkeeping::marked;
use quorate_kv_api::{Event, KeyValue, KvError, SortOrder, SortTarget};

use super::attempt::{RetryPolicy, TxnAttempt};
use super::changes::ChangeFeed;
use super::limit::TimeLimit;
use crate::client::Client;
use crate::client::base::background::{RETRY_INTERVAL, in_background};
use crate::client::base::error::Error;
use crate::client::keys::request::{Range, create_revision, delete, mod_revision, put};
use crate::client::keys::watch::Watch;

/// The items of the queue with this name.
///
/// The key of an item begins with its rank, if the items have ranks, followed by a revision
/// slightly before that of its creation. So the oldest item of the first rank is among the first
/// keys, and is found without reading the others.
#[derive(Clone)]
pub(super) struct QueueItems {
    client: Client,
    name: String,
    /// The length of the rank in a key, in bytes.
    rank_size: usize,
}

impl QueueItems {
    pub(super) fn new(client: &Client, name: String, rank_size: usize) -> Self {
        Self { client: client.clone(), name, rank_size }
    }

    pub(super) fn client(&self) -> &Client {
        &self.client
    }

    /// Adds an item. If this is dropped halfway, the item may be added nevertheless.
    ///
    /// # Errors
    ///
    /// [`Error::TimedOut`] if it is certain that the item was not added and will not be, and the
    /// errors of the requests.
    pub(super) async fn add(&self, rank: String, value: Bytes) -> Result<(), Error> {
        assert_eq!(rank.len(), self.rank_size, "all ranks have one length");
        let attempt = self.attempt().await?;
        let key = format!("{}{rank}{:016x}-{}", self.prefix(), attempt.since(), attempt.name());
        self.create(attempt, key, value).await
    }

    async fn create(&self, attempt: TxnAttempt, key: String, value: Bytes) -> Result<(), Error> {
        let txn = self.client.txn().when(attempt.may_happen());
        let txn = txn.when(create_revision(key.clone()).equals(0)).then(put(key.clone(), value));
        let error = match txn.commit().await {
            Ok(created) => {
                assert!(created.succeeded, "the key is unique");
                return Ok(());
            }
            Err(error) => error,
        };
        let was_created = attempt.has_happened(error, &key, |event| !event.is_delete()).await?;
        if was_created { Ok(()) } else { Err(Error::TimedOut) }
    }

    /// Takes the first item, and waits for one; `None` if there is none within `timeout`. If this
    /// is dropped halfway and an item was taken, the item is put back after the others of its rank.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M155))]
    pub(super) async fn take(&self, timeout: Option<Duration>) -> Result<Option<Bytes>, Error> {
        let limit = TimeLimit::new(&self.client, timeout);
        loop {
            let revision = match self.take_or_revision().await? {
                Ok(value) => return Ok(Some(value)),
                Err(revision) => revision,
            };
            let watch = Watch::prefix(self.prefix()).without_deletes();
            let watch = watch.from_revision(revision + 1);
            let mut changes = ChangeFeed::of(&self.client, watch).await?;
            if limit.wait(&self.client, changes.next()).await?.is_none() {
                return Ok(None);
            }
        }
    }

    /// Takes the first item, or returns a revision at which there was none.
    async fn take_or_revision(&self) -> Result<Result<Bytes, i64>, Error> {
        loop {
            let item = match self.first().await? {
                FirstItem::Item(item) => item,
                FirstItem::Taken => continue,
                FirstItem::None { revision } => return Ok(Err(revision)),
            };
            let value = item.value.clone();
            let attempt = self.attempt().await?;
            if PendingTake::new(self.clone(), attempt, item).await? {
                return Ok(Ok(value));
            }
        }
    }

    /// Adds an item again that was taken for a caller that has given up. If the member stops before
    /// that is done, the item is lost, as it is when a consumer crashes.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M117))]
    async fn put_back(&self, item: KeyValue) {
        let Ok(key) = String::from_utf8(item.key.to_vec()) else { return };
        while let Err(error) = self.try_put_back(key.clone(), item.value.clone()).await {
            // Stops if it is certain that the item was not added, or if that cannot be determined,
            // because the item must not be added twice.
            let lacks_room =
                matches!(error, Error::Refused(KvError::NoSpace | KvError::LimitExceeded { .. }));
            let is_over = error.is_outcome_unknown() || !(error.is_retryable() || lacks_room);
            if is_over {
                return;
            }
            let _stopped = self.client.after(RETRY_INTERVAL).await;
        }
    }

    async fn try_put_back(&self, key: String, value: Bytes) -> Result<(), Error> {
        let attempt = self.attempt().await?;
        attempt.retries().make_endless();
        self.create(attempt, key, value).await
    }

    pub(super) async fn count(&self) -> Result<u64, Error> {
        let found = self.client.range(Range::prefix(self.prefix()).count_only()).await?;
        Ok(found.count.unsigned_abs())
    }

    /// Returns the oldest item of the first rank.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M158))]
    async fn first(&self) -> Result<FirstItem, Error> {
        // The first part of a stream does not count the other keys, as a range with a limit would.
        let mut parts = self.client.range_parts(Range::prefix(self.prefix()).keys_only());
        let part = poll_fn(|context| parts.poll_next(context)).await;
        let part = part.expect("a stream has at least one part")?;
        let revision = part.header.revision;
        let Some(first) = part.kvs.into_iter().next() else {
            return Ok(FirstItem::None { revision });
        };
        // The addition of every older item began before the first one was created.
        let rank_end = (self.prefix().len() + self.rank_size).min(first.key.len());
        let start = first.key.slice(..rank_end);
        let mut end = start.to_vec();
        end.extend_from_slice(format!("{:016x}", first.create_revision).as_bytes());
        let order = SortTarget::Create;
        let older =
            Range::between(start, end).sort(order, SortOrder::Ascend).limit(1).at_least(revision);
        let found = self.client.range(older).await?.kvs.into_iter().next();
        Ok(match found {
            Some(item) if item.create_revision <= first.create_revision => FirstItem::Item(item),
            _ => FirstItem::Taken,
        })
    }

    async fn attempt(&self) -> Result<TxnAttempt, Error> {
        TxnAttempt::prepare(&self.client, &format!("{}/void/", self.name)).await
    }

    fn prefix(&self) -> String {
        format!("{}/item/", self.name)
    }

    /// The key that names the last taker. Every attempt to take an item leaves its trace there.
    fn taken_key(&self) -> String {
        format!("{}/taken", self.name)
    }

    /// Takes an item in a transaction. Returns whether `attempt` has taken it.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M89))]
    async fn has_taken(self, attempt: TxnAttempt, item: KeyValue) -> Result<bool, Error> {
        let trace = marked(attempt.name().to_string());
        let deletion = || {
            let txn = self.client.txn().when(attempt.may_happen());
            let untaken = mod_revision(item.key.clone()).equals(item.mod_revision);
            let txn = txn.when(untaken);
            txn.then(delete(item.key.clone()))
        };
        let error = match deletion().then(put(self.taken_key(), trace.clone())).commit().await {
            Ok(taken) => return Ok(taken.succeeded),
            // Taking an item frees space, so it must work without room for the trace. A lost
            // response then leaves the outcome unknown.
            Err(Error::Refused(cause @ (KvError::NoSpace | KvError::LimitExceeded { .. })))
                if !cause.is_retryable() =>
            {
                return Ok(deletion().commit().await?.succeeded);
            }
            Err(error) => error,
        };
        let is_trace = |event: &Event| event.kv.value == trace;
        attempt.has_happened(error, &self.taken_key(), is_trace).await
    }
}

enum FirstItem {
    Item(KeyValue),
    /// Another client has taken it in the meantime.
    Taken,
    None {
        revision: i64,
    },
}

/// Determines whether an item was taken.
type TakeFuture = Pin<Box<dyn Future<Output = Result<bool, Error>> + Send>>;

/// An item that is being taken. It completes with whether it was taken.
struct PendingTake {
    items: QueueItems,
    item: KeyValue,
    retries: RetryPolicy,
    work: Option<TakeFuture>,
}

impl PendingTake {
    fn new(items: QueueItems, attempt: TxnAttempt, item: KeyValue) -> Self {
        let retries = attempt.retries().clone();
        let work = Box::pin(items.clone().has_taken(attempt, item.clone()));
        Self { items, item, retries, work: Some(work) }
    }
}

impl Future for PendingTake {
    type Output = Result<bool, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let work = self.work.as_mut().expect("not polled after its end");
        let result = ready!(work.as_mut().poll(context));
        self.work = None;
        Poll::Ready(result)
    }
}

impl Drop for PendingTake {
    fn drop(&mut self) {
        let Some(work) = self.work.take() else { return };
        self.retries.make_endless();
        let items = self.items.clone();
        let item = self.item.clone();
        in_background(&self.items.client, async move {
            if let Ok(true) = work.await {
                items.put_back(item).await;
            }
        });
    }
}
