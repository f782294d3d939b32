//! Jobs that have used all their attempts.

use bytes::Bytes;
use quorate_kv_api::jobs::{self, DEAD, PAYLOAD, READY, decode_state, encode_state};
use quorate_kv_api::key_after;

use super::{JobQueue, Jobs, id_in};
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::pending::Pending;
use crate::client::keys::request::{Range, delete, put, version};

/// A dead letter. It stays until it is [revived](Jobs::revive) or [cancelled](Jobs::cancel).
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct DeadJob {
    /// The id.
    pub id: String,
    /// The payload as it is stored, because it may be one that cannot be decoded.
    pub payload: Bytes,
    /// The number of its attempts.
    pub attempts: u32,
    /// The last error; empty if the last claim has expired, or if there was no room for it.
    pub reason: String,
}

impl<T> Jobs<T> {
    /// Reads the oldest dead jobs whose ids follow `after`, which is empty for the first page. A
    /// `limit` of 0 is refused.
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn dead(&self, after: &str, limit: u32) -> LazyRequest<Vec<DeadJob>> {
        self.queue.dead(after, limit)
    }

    /// Makes a dead job ready, with all its attempts. Returns whether it was dead.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::Jobs;
    /// # async fn example(mails: &Jobs) -> Result<(), Error> {
    /// // The mail server works again, so the oldest 100 dead jobs get new attempts.
    /// for dead in mails.dead("", 100).await? {
    ///     mails.revive(&dead.id).await?;
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Client::put`](crate::Client::put).
    pub fn revive(&self, id: &str) -> Pending<bool> {
        let dead = self.queue.key(DEAD, id);
        let txn =
            self.queue.client.txn().comparing(version(dead.clone()).greater(0)).then(delete(dead));
        let ready = put(self.queue.key(READY, id), encode_state(0, ""));
        txn.then(ready).commit().then(|txn| Ok(txn.succeeded))
    }
}

impl JobQueue {
    fn dead(&self, after: &str, limit: u32) -> LazyRequest<Vec<DeadJob>> {
        let queue = self.clone();
        let (start, end) = jobs::range(&queue.folder, DEAD);
        let range = Range::between(key_after(&queue.key(DEAD, after)).max(start), end);
        LazyRequest::new(queue.client.runtime(), async move {
            let found = queue.client.range(range.limit(limit.into()).without_count()).await?;
            let revision = found.header.revision;
            let mut dead = Vec::new();
            for state in found.kvs {
                let id = id_in(&state.key);
                let key = Range::key(queue.key(PAYLOAD, &id)).revision(revision).at_least(revision);
                let payload = queue.client.get(key).await?.unwrap_or_default().value;
                let (attempts, reason) = decode_state(&state.value);
                let reason = String::from_utf8_lossy(reason).into_owned();
                dead.push(DeadJob { id, payload, attempts, reason });
            }
            Ok(dead)
        })
    }
}
