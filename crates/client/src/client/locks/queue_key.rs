//! The queue behind locks, semaphores and elections: keys below a prefix, which are served in the
//! order of their creation, as in etcd's clients.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_kv_api::{
    Compare, KeyValue, OpResponse, ResponseHeader, SortOrder, SortTarget, TxnResponse,
};

use super::changes::ChangeFeed;
use super::queue_scope::QueueScope;
use super::session::Session;
use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::keys::request::{Range, create_revision, delete, put, range};
use crate::client::keys::txn::Txn;
use crate::client::keys::watch::Watch;

/// A key in such a queue. Its owner, a recipe or the gateway, decides when it is removed.
/// Applications must not use it.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct QueueKey {
    /// The handle that sends the requests.
    pub client: Client,
    /// The key.
    pub key: Bytes,
    /// The lease that the key is attached to.
    pub lease: i64,
    /// The create revision, which is the position in the queue; 0 until it is known.
    pub revision: i64,
    /// The keys that it waits for.
    pub scope: QueueScope,
}

impl QueueKey {
    /// Returns the end of a lease's key, as etcd's clients write it: hexadecimal digits, with a
    /// sign and without leading zeros.
    pub fn suffix(lease: i64) -> String {
        quorate_kv_api::room::lease_name(lease)
    }

    /// Returns the range that reads the first key of a queue.
    pub fn first(prefix: impl Into<Bytes>) -> Range {
        Range::prefix(prefix.into()).sort(SortTarget::Create, SortOrder::Ascend).limit(1)
    }

    /// Creates the key if it is absent and the conditions hold, and reads it otherwise. Pass the
    /// response to [`Self::note_creation`].
    ///
    /// # Errors
    ///
    /// The [errors of every request](Client#errors).
    pub fn create(&self, value: Bytes, conditions: Vec<Compare>) -> Pending<TxnResponse> {
        let txn = self.client.txn().comparing(create_revision(self.key.clone()).equals(0));
        let txn = conditions.into_iter().fold(txn, Txn::comparing);
        txn.then(put(self.key.clone(), value).lease(self.lease))
            .or_else(range(Range::key(self.key.clone())))
            .commit()
    }

    /// Sets the revision, to 0 if there is no key. Returns the value if the key existed before.
    pub fn note_creation(&mut self, txn: TxnResponse) -> Option<Bytes> {
        let first = txn.responses.into_iter().next().and_then(|op| op.response);
        let Some(OpResponse::Range(found)) = first else {
            self.revision = txn.header.revision;
            return None;
        };
        let found = found.kvs.into_iter().next();
        self.revision = found.as_ref().map_or(0, |kv| kv.create_revision);
        found.map(|kv| kv.value)
    }

    /// Returns a comparison for a transaction: the key is still in the queue.
    pub fn held(&self) -> Compare {
        create_revision(self.key.clone()).equals(self.revision)
    }

    /// Sets the value of the key. Returns whether it was still in the queue.
    ///
    /// # Errors
    ///
    /// The [errors of every request](Client#errors).
    pub fn set(&self, value: Bytes) -> Pending<bool> {
        let put = put(self.key.clone(), value).lease(self.lease);
        self.client.txn().comparing(self.held()).then(put).commit().then(|txn| Ok(txn.succeeded))
    }

    /// Deletes the key, unless it was created again since.
    ///
    /// # Errors
    ///
    /// The [errors of every request](Client#errors).
    pub fn remove(&self) -> Pending<TxnResponse> {
        self.client.txn().comparing(self.held()).then(delete(self.key.clone())).commit()
    }

    /// Returns whether another key under `prefix` was created together with this one, as by a
    /// restore. Neither would wait for the other, and their fencing tokens would be equal.
    ///
    /// # Errors
    ///
    /// The [errors of every request](Client#errors).
    pub async fn is_tied(&self, prefix: &[u8]) -> Result<bool, Error> {
        let range = Range::prefix(prefix.to_vec()).keys_only();
        let range = range.min_create_revision(self.revision).max_create_revision(self.revision);
        let is_rival = |kv: &KeyValue| kv.key != self.key && self.scope.counts(prefix, kv);
        Ok(self.client.range(range).await?.kvs.iter().any(is_rival))
    }

    /// Waits until fewer than `allowed` of the keys under `prefix` are older than this one. Returns
    /// the header of a read that still found this key, or `None` if it is gone. The loss of
    /// `session` ends the wait.
    ///
    /// # Errors
    ///
    /// The [errors of every request](Client#errors).
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M35, M88))]
    pub async fn wait_turn(
        &self,
        prefix: &[u8],
        allowed: usize,
        session: Option<&Session>,
    ) -> Result<Option<ResponseHeader>, Error> {
        loop {
            let (before, revision) = self.before(prefix, allowed).await?;
            if before.len() < allowed {
                return self.confirm(session).await;
            }
            // If all of them have to leave, only the newest is watched, so that one departure wakes
            // one waiter.
            let watch = match &before[..] {
                [newest] if allowed == 1 => Watch::key(newest.key.clone()),
                _ => Watch::prefix(prefix.to_vec()),
            };
            let watch = watch.from_revision(revision + 1).without_puts();
            let changes = match session {
                Some(session) => ChangeFeed::during(session, watch).await?,
                None => ChangeFeed::of(&self.client, watch).await?,
            };
            wait_departures(changes, before, allowed).await?;
        }
    }

    /// Returns the keys under `prefix` that are older than this one, and the revision at which they
    /// were read. If `allowed` is 1, only the newest of them.
    pub(super) async fn before(
        &self,
        prefix: &[u8],
        allowed: usize,
    ) -> Result<(Vec<KeyValue>, i64), Error> {
        let range = Range::prefix(prefix.to_vec())
            .max_create_revision(self.revision - 1)
            .sort(SortTarget::Create, SortOrder::Descend)
            .keys_only();
        let range = if allowed == 1 { range.limit(1) } else { range };
        let found = self.scope.read(&self.client, range).await?;
        Ok((found.kvs, found.header.revision))
    }

    /// Checks that the key is still in the queue: its lease may have ended during the wait.
    pub(super) async fn confirm(
        &self,
        session: Option<&Session>,
    ) -> Result<Option<ResponseHeader>, Error> {
        let found = self.client.range(Range::key(self.key.clone())).await?;
        let is_there = found.kvs.first().is_some_and(|kv| kv.create_revision == self.revision);
        Ok((is_there && !session.is_some_and(Session::is_lost)).then_some(found.header))
    }
}

/// Waits until fewer than `allowed` of the keys are left. May return early.
async fn wait_departures(
    mut changes: ChangeFeed,
    keys: Vec<KeyValue>,
    allowed: usize,
) -> Result<(), Error> {
    let mut keys: BTreeSet<Bytes> = keys.into_iter().map(|kv| kv.key).collect();
    while keys.len() >= allowed {
        let Some(events) = changes.next().await? else { return Ok(()) };
        for event in events {
            keys.remove(&event.kv.key);
        }
    }
    Ok(())
}
