//! The items of a queue. Each is added once and delivered once.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::extended::{ExtendedRequest, TxnDetails};
use quorate_kv_api::queues::{STAMP_SIZE, stamp};
use quorate_kv_api::{Event, KeyValue, KvError, SortOrder, SortTarget};

use super::attempt::TxnAttempt;
use super::changes::ChangeFeed;
use super::collisions::Collisions;
use super::limit::TimeLimit;
use super::taking::{PendingTake, TakeOutcome};
use crate::client::Client;
use crate::client::base::background::RETRY_INTERVAL;
use crate::client::base::error::Error;
use crate::client::base::local::ScopedKey;
use crate::client::keys::request::{Range, create_revision, put};
use crate::client::keys::watch::Watch;

/// The items of the queue with this name; [`quorate_kv_api::queues`] describes their keys.
#[derive(Clone)]
pub(super) struct QueueItems {
    client: Client,
    name: String,
    /// The length of the rank in a key, in bytes.
    pub(super) rank_size: usize,
    collisions: Arc<Collisions>,
}

impl QueueItems {
    pub(super) fn new(client: &Client, name: String, rank_size: usize) -> Self {
        let collisions = client.local.shared(ScopedKey::new(client, name.clone().into()));
        Self { client: client.clone(), name, rank_size, collisions }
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
        let key = format!("{}{rank}{}-{}", self.prefix(), stamp(attempt.since()), attempt.name());
        self.create(attempt, key, value).await
    }

    async fn create(&self, attempt: TxnAttempt, key: String, value: Bytes) -> Result<(), Error> {
        let name = key.get(self.prefix().len() + self.rank_size + STAMP_SIZE..);
        let name = name.filter(|name| !name.is_empty());
        // An item that is put back exists already if a restore has brought it back.
        let txn = self.client.txn().comparing(attempt.may_happen());
        let txn =
            txn.comparing(create_revision(key.clone()).equals(0)).then(put(key.clone(), value));
        let (sent, watch) = match name {
            Some(name) => {
                let queue_name_size = Some(name.len() as u32);
                let details = Some(Box::new(TxnDetails { queue_name_size, ..Default::default() }));
                let request = ExtendedRequest { details, ..txn.into_extended().1 };
                (self.client.write(request).await.map(drop), Watch::prefix(self.prefix()))
            }
            None => (txn.commit().await.map(drop), Watch::key(key.clone())),
        };
        let Err(error) = sent else { return Ok(()) };
        let is_own = |event: &Event| event.kv.key.ends_with(name.unwrap_or(&key).as_bytes());
        let created = attempt.revision_after(error, watch.without_deletes(), is_own).await?;
        if created.is_some() { Ok(()) } else { Err(Error::TimedOut) }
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
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M89))]
    async fn take_or_revision(&self) -> Result<Result<Bytes, i64>, Error> {
        let mut names_item = false;
        let mut has_paused = false;
        loop {
            // A taker that finds no item writes nothing to the log.
            let keys = Range::prefix(self.prefix()).keys_only().limit(1).without_count();
            let found = self.client.range(keys).await?;
            let Some(first) = found.kvs.first() else { return Ok(Err(found.header.revision)) };
            if !has_paused && let Some(pause) = self.collisions.pause(&self.client) {
                self.client.after(pause).await?;
                has_paused = true;
                continue;
            }
            let mut named = None;
            if names_item {
                named = self.oldest(first, found.header.revision).await?;
                if named.is_none() {
                    continue;
                }
            }
            let attempt = self.attempt().await?;
            let begun = self.client.now();
            match PendingTake::new(self.clone(), attempt, named).await? {
                TakeOutcome::Taken(item) => {
                    self.collisions.note_success(self.client.now() - begun);
                    return Ok(Ok(item.value));
                }
                TakeOutcome::Empty { revision } => {
                    self.collisions.note_collision(self.client.now() - begun);
                    return Ok(Err(revision));
                }
                TakeOutcome::Undecided => names_item = true,
                TakeOutcome::Missed => {
                    self.collisions.note_collision(self.client.now() - begun);
                    has_paused = false;
                }
            }
        }
    }

    /// Adds an item again that was taken for a caller that has given up. If the member stops before
    /// that is done, the item is lost, as it is when a consumer crashes.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M117))]
    pub(super) async fn put_back(&self, item: KeyValue) {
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

    /// Returns the oldest item of the first rank, given the first key at a revision. `None` if
    /// another taker may have been faster.
    async fn oldest(&self, first: &KeyValue, revision: i64) -> Result<Option<KeyValue>, Error> {
        // The addition of every older item began before the first one was created.
        let rank_end = (self.prefix().len() + self.rank_size).min(first.key.len());
        let start = first.key.slice(..rank_end);
        let end = [&start[..], stamp(first.create_revision).as_bytes()].concat();
        let older = Range::between(start, end).sort(SortTarget::Create, SortOrder::Ascend);
        let found = self.client.get(older.at_least(revision)).await?;
        Ok(found.filter(|item| item.create_revision <= first.create_revision))
    }

    async fn attempt(&self) -> Result<TxnAttempt, Error> {
        TxnAttempt::prepare(&self.client, &format!("{}/void/", self.name)).await
    }

    pub(super) fn prefix(&self) -> String {
        format!("{}/item/", self.name)
    }

    /// The key that names the last taker. Every attempt to take an item leaves its trace there.
    pub(super) fn taken_key(&self) -> String {
        format!("{}/taken", self.name)
    }
}
