//! What the closure of a transaction reads and writes through.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_kv_api::extended::{PutOptions, visit_puts};
use quorate_kv_api::{Compare, KeySpan, KeyValue, KvError, OpRequest, prefix_end};

use super::attempts::{AttemptState, TxnAttempts};
use super::draft::{KeyRead, TxnDraft};
use super::group::GroupView;
use crate::client::Client;
use crate::client::computed::AddOp;
use crate::client::error::Error;
use crate::client::request::{Range, TxnOp, put};
use crate::client::txn::{Txn, UnsentMark};

/// One attempt of [`Client::transact`]. All reads see one revision, and the earlier writes of the
/// transaction. Return their errors from the closure, because it may have to run again.
///
/// Keys are those of the handle that began the transaction. So collections, jobs and fences must
/// come from a handle with the same namespace.
pub struct AsyncTransaction {
    pub(crate) client: Client,
    pub(super) draft: TxnDraft,
    pub(super) attempt: AttemptState,
    pub(super) attempts: TxnAttempts,
    pub(crate) unsent: Vec<UnsentMark>,
}

impl AsyncTransaction {
    /// Reads the value of `key`; `None` if it does not exist.
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub async fn read(&mut self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>, Error> {
        let key = Bytes::copy_from_slice(key.as_ref());
        self.queue_for(&key).await;
        self.attempt.keys.push(key.clone());
        if let Some(value) = self.draft.value(&key) {
            return Ok(value);
        }
        self.check_known(&KeySpan::Key(key.clone())).await?;
        let read = match self.attempt.view.as_ref().and_then(|view| view.keys.get(&key)) {
            Some(known) => known.clone(),
            None => as_read(self.fetch(Range::key(key.clone())).await?.first()),
        };
        Ok(self.draft.reads.entry(key).or_insert(read).value.clone())
    }

    /// Reads all keys that start with `prefix`, in ascending order, with their values. A key that
    /// is created or deleted in the meantime is a conflict, just as a changed one.
    ///
    /// # Errors
    ///
    /// As [`Self::read`].
    pub async fn read_prefix(
        &mut self,
        prefix: impl AsRef<[u8]>,
    ) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let prefix = Bytes::copy_from_slice(prefix.as_ref());
        let end = prefix_end(&prefix);
        self.read_between(if prefix.is_empty() { "\0".into() } else { prefix }, end).await
    }

    /// Reads the keys from `start` (included) to `end` (excluded), as [`Self::read_prefix`] does.
    ///
    /// # Errors
    ///
    /// As [`Self::read`].
    pub async fn read_between(
        &mut self,
        start: impl AsRef<[u8]>,
        end: impl AsRef<[u8]>,
    ) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let start = Bytes::copy_from_slice(start.as_ref());
        let end = Bytes::copy_from_slice(end.as_ref());
        let span = KeySpan::new(&start, &end);
        self.check_known(&span).await?;
        let stored = self.fetch(Range::between(start.clone(), end.clone())).await?;
        let stored = stored.iter().map(|kv| (&kv.key, as_read(Some(kv))));
        let pending = self.attempt.view.iter().flat_map(|view| view.written(&span));
        let mut found = BTreeMap::new();
        for (key, read) in stored.chain(pending.map(|(key, read)| (key, read.clone()))) {
            found.insert(key.clone(), read.value.clone());
            self.draft.reads.insert(key.clone(), read);
        }
        self.draft.ranges.insert((start, end));
        for key in self.draft.writes.keys().filter(|key| span.contains(key)) {
            found.insert(key.clone(), self.draft.value(key).flatten());
        }
        Ok(found.into_iter().filter_map(|(key, value)| Some((key, value?))).collect())
    }

    /// Adds an operation to the commit.
    ///
    /// Later reads see a put of a given value and the deletion of one key, and the last of those
    /// counts for each key. Other operations, such as [`add`](crate::add) or
    /// [`put_next`](crate::put_next), are computed in the log after them. Reads do not see these,
    /// and they must not write a key again.
    pub fn write(&mut self, op: impl Into<TxnOp>) {
        self.attempt.has_written = true;
        self.draft.write(op.into());
    }

    /// Reads a number, adds to it, and returns the sum. Pass the addition to [`Self::write`]
    /// instead if the closure does not need the sum: it then never conflicts.
    ///
    /// # Errors
    ///
    /// As [`Client::add_with`]; the number is unchanged then.
    pub async fn add(&mut self, add: AddOp) -> Result<i64, Error> {
        let AddOp { key, addition, ttl_ms } = add;
        let sum = addition.apply(&key, self.read(&key).await?.as_deref())?;
        let mut request = put(key.clone(), sum.to_string());
        let mut options = PutOptions { keeps_expiry: true, ..PutOptions::default() };
        if let Some(earlier) = self.draft.writes.get(&key) {
            options = earlier.options.first().copied().unwrap_or_default();
            if let Some(OpRequest::Put(earlier)) = &earlier.request.request {
                request.lease = earlier.lease;
            }
        }
        options.ttl_ms = options.ttl_ms.or(ttl_ms);
        self.write(TxnOp::put_with(request, options));
        Ok(sum)
    }

    /// Commits only if a comparison holds for the state before this transaction, such as the fence
    /// [`Guard::held`](crate::recipes::Guard::held). Otherwise the transaction fails with
    /// [`RecipeError::RequirementFailed`](crate::recipes::RecipeError::RequirementFailed).
    pub fn require(&mut self, compare: Compare) {
        self.draft.requirements.push(compare);
    }

    /// Returns the number of next keys so far, up to the operation that puts `last`, and whether
    /// there is one.
    pub(crate) fn count_next_keys(&self, last: Option<&Bytes>) -> (u32, bool) {
        let mut count = 0;
        let mut is_found = false;
        for op in &self.draft.computed {
            count += op.options.iter().filter(|it| it.is_next && !it.is_job).count() as u32;
            visit_puts(std::slice::from_ref(&op.request), &mut |put| {
                is_found |= Some(&put.key) == last
            });
            if is_found {
                break;
            }
        }
        (count, is_found)
    }

    /// Returns the mod revision of a key that was read; 0 if there is none.
    #[cfg(feature = "serde")]
    pub(crate) fn revision_of(&self, key: &[u8]) -> i64 {
        self.draft.reads.get(key).map_or(0, |read| read.revision)
    }

    /// Reads the keys of several transactions in one request, which pins the revision. After an
    /// error, each transaction reads its own.
    pub(super) async fn prefetch(&mut self, mut keys: Vec<Bytes>) {
        keys.truncate(self.client.backend.limits().txn_ops_max as usize);
        let read = |txn: Txn, key: &Bytes| txn.then(Range::key(key.clone()));
        let found = keys.iter().fold(self.client.txn(), read).commit();
        let Ok(found) = found.await else { return };
        let reads = (0..).map(|index| as_read(found.kv(index)));
        let mut view = GroupView::default();
        view.keys = keys.into_iter().zip(reads).collect();
        self.attempt.view = Some(Arc::new(view));
        self.draft.revision = Some(found.header.revision);
    }

    /// Reads at the pinned revision. The first read pins it.
    pub(super) async fn fetch(&mut self, range: Range) -> Result<Vec<KeyValue>, Error> {
        let range = match self.draft.revision {
            Some(revision) => range.revision(revision).at_least(revision),
            None => self.attempt.confirmed.into_iter().fold(range, Range::at_least),
        };
        let found = self.client.range(range).await.inspect_err(|error| {
            self.attempt.is_compacted |= matches!(error, Error::Refused(KvError::Compacted { .. }));
        })?;
        self.draft.revision.get_or_insert(found.header.revision);
        Ok(found.kvs)
    }
}

fn as_read(found: Option<&KeyValue>) -> KeyRead {
    let Some(kv) = found else { return KeyRead::default() };
    KeyRead { revision: kv.mod_revision, value: Some(kv.value.clone()), source: None }
}

impl std::fmt::Debug for AsyncTransaction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AsyncTransaction").field("draft", &self.draft).finish_non_exhaustive()
    }
}
