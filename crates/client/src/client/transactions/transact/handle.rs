//! What the closure of a transaction reads and writes through.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use quorate_kv_api::extended::visit_puts;
use quorate_kv_api::{KeySpan, KeyValue, KvError};

use crate::client::Client;
use crate::client::base::claim_endings::ClaimEndings;
use crate::client::base::error::Error;
use crate::client::keys::computed::AddOp;
use crate::client::keys::request::{Range, TxnOp};
use crate::client::keys::txn::{Condition, Fence, Txn};
use crate::client::transactions::transact::attempts::TxnState;
use crate::client::transactions::transact::draft::{KeyRead, TxnDraft};
use crate::client::transactions::transact::group::TxnGroupView;

/// One attempt of [`Client::transact`]. All reads see one revision, and the earlier writes of the
/// transaction. They may run concurrently. Return their errors from the closure, because it may
/// have to run again.
///
/// Keys are those of the handle that began the transaction. With a collection, a queue, an
/// operation or a fence from a handle with another namespace, the transaction fails with
/// [`OtherNamespace`](crate::recipes::RecipeError::OtherNamespace).
pub struct AsyncTransaction {
    pub(crate) client: Client,
    pub(super) state: Mutex<TxnState>,
    /// What typed values keep for the time of this attempt.
    #[cfg(feature = "serde")]
    pub(crate) parts: crate::client::base::local::PartList,
    /// Those of the claims that this run of the closure ends.
    pub(crate) endings: Vec<ClaimEndings>,
}

impl AsyncTransaction {
    /// Reads the value of `key`; `None` if it does not exist.
    ///
    /// ```
    /// # use quorate::{Config, Error, MemoryData, Node};
    /// # let db = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// # pollster::block_on(async {
    /// let reserve = db.transact(async |tx| {
    ///     let is_free = tx.read("seats/12a").await?.is_none();
    ///     if is_free {
    ///         tx.write(quorate::put("seats/12a", "booking-17"));
    ///     }
    ///     Ok::<_, Error>(is_free)
    /// });
    /// assert!(reserve.await?.value);
    /// # Ok::<(), Error>(()) })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub async fn read(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>, Error> {
        self.read_counted(Bytes::copy_from_slice(key.as_ref())).await
    }

    /// Reads a key for the application.
    pub(crate) fn read_counted(&self, key: Bytes) -> BoxFuture<'_, Result<Option<Bytes>, Error>> {
        self.with_draft(|draft| {
            draft.read_count += u32::from(draft.value(&key).is_none());
            draft.shown.insert(key.clone());
        });
        Box::pin(self.read_uncounted(key))
    }

    /// Reads a key that does not count for the limits.
    pub(crate) async fn read_uncounted(&self, key: Bytes) -> Result<Option<Bytes>, Error> {
        self.queue_for(&key).await;
        self.state.lock().attempt.keys.push(key.clone());
        if !self.with_draft(|draft| draft.can_serve(&key)) {
            self.check_known(&KeySpan::Key(key.clone())).await?;
            self.read_stored(key.clone()).await?;
        }
        let draft = &self.state.lock().draft;
        draft.check()?;
        Ok(draft.value(&key).expect("the key was written or read"))
    }

    /// Lets the draft know what a key holds before the transaction.
    pub(super) async fn read_stored(&self, key: Bytes) -> Result<(), Error> {
        let known =
            self.state.lock().attempt.view.as_ref().and_then(|it| it.keys.get(&key).cloned());
        let read = match known {
            Some(known) => known,
            None => as_read(self.fetch(Range::key(key.clone())).await?.first()),
        };
        self.with_draft(|draft| draft.note_read(key, read));
        Ok(())
    }

    /// Adds an operation to the commit.
    ///
    /// The operations on one key give what they would give one after the other, with all bounds of
    /// additions, and later reads see them. If one is refused, later reads and the commit fail.
    ///
    /// An [`add`](crate::add) is computed in the log, and so conflicts with nothing, also if a key
    /// gets several. That ends when the closure reads the key, or writes it in another way after
    /// the addition.
    ///
    /// The log also computes [`put_next`](crate::put_next) and [`nested`](crate::nested). Reads do
    /// not see these, and no other operation may write their keys.
    pub fn write(&mut self, op: impl Into<TxnOp>) {
        self.write_counted(op.into());
    }

    fn write_counted(&mut self, op: TxnOp) {
        let fault = op.fault.or(op.origin.fault_in(&self.client));
        let draft = self.writing();
        draft.fault = draft.fault.or(fault);
        if fault.is_none() {
            draft.write_count += u32::from(draft.write(op));
        }
    }

    /// Reads a number, adds to it, and returns the sum. As it reads, it conflicts with every other
    /// change of the number. If the closure does not need the sum, use `tx.write(add(…))`.
    ///
    /// # Errors
    ///
    /// As [`Client::add_with`]; the number is unchanged then.
    pub async fn read_and_add(&mut self, add: AddOp) -> Result<i64, Error> {
        let current = self.read_counted(add.key.clone()).await?;
        self.write_sum(add, current)
    }

    fn write_sum(&mut self, add: AddOp, current: Option<Bytes>) -> Result<i64, Error> {
        let AddOp { key, addition, ttl_ms } = add;
        let sum = addition.apply(&key, current.as_deref()).map_err(Error::from);
        let sum = sum.inspect_err(|error| self.client.note_bad_value(error))?;
        let draft = self.writing();
        let put = draft.put_keeping_expiry(key.clone(), sum.to_string().into(), ttl_ms);
        draft.write_count += u32::from(draft.replace(key, put));
        Ok(sum)
    }

    /// Returns the draft for writes that do not count for the limits.
    pub(crate) fn writing(&mut self) -> &mut TxnDraft {
        let state = self.state.get_mut();
        state.attempt.has_written = true;
        &mut state.draft
    }

    pub(crate) fn with_draft<T>(&self, use_it: impl FnOnce(&mut TxnDraft) -> T) -> T {
        use_it(&mut self.state.lock().draft)
    }

    /// Lets the closure run again at a newer revision, whatever it returns.
    pub(crate) fn outdate(&self) {
        self.state.lock().attempt.is_outdated = true;
    }

    /// Does so if the error of a read says that the pinned revision is gone.
    pub(crate) fn note_failed_read(&self, error: &Error) {
        if matches!(error, Error::Refused(KvError::Compacted { .. })) {
            self.outdate();
        }
    }

    /// Returns the revision of all reads.
    pub(crate) async fn revision(&self) -> Result<i64, Error> {
        self.state.lock().begin_read();
        loop {
            if let Some(revision) = self.with_draft(|draft| draft.revision) {
                return Ok(revision);
            }
            self.fetch(Range::header_only()).await?;
        }
    }

    /// Commits only if a comparison holds for the state before this transaction, such as the fence
    /// [`Guard::held`](crate::recipes::Guard::held). Otherwise the transaction fails with
    /// [`RecipeError::RequirementFailed`](crate::recipes::RecipeError::RequirementFailed).
    ///
    /// ```
    /// # use quorate::{Client, Error};
    /// # use quorate::recipes::Shard;
    /// # async fn example(db: &Client, shard: &Shard) -> Result<(), Error> {
    /// // A replica that has lost the shard cannot overwrite the position of the next owner.
    /// db.transact(async |tx| {
    ///     tx.require(shard.held());
    ///     tx.write(quorate::put(format!("positions/{}", shard.number()), "4711"));
    ///     Ok::<_, Error>(())
    /// })
    /// .await?;
    /// # Ok(()) }
    /// ```
    pub fn require(&mut self, fence: impl Into<Fence>) {
        self.require_condition(fence.into().0);
    }

    fn require_condition(&mut self, Condition { compare, origin }: Condition) {
        let draft = &mut self.state.get_mut().draft;
        draft.fault = draft.fault.or(origin.fault_in(&self.client));
        draft.requirements.push(compare);
    }

    /// Returns the number of next keys so far, up to the operation that puts `last`, and whether
    /// there is one.
    pub(crate) fn count_next_keys(&self, last: Option<&Bytes>) -> (u32, bool) {
        let mut count = 0;
        let mut is_found = false;
        for op in &self.state.lock().draft.computed {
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
        self.state.lock().draft.reads.get(key).map_or(0, |read| read.revision)
    }

    /// Reads the keys of several transactions in one request, which pins the revision. After an
    /// error, each transaction reads its own.
    pub(super) async fn prefetch(&self, mut keys: Vec<Bytes>) -> Option<Arc<TxnGroupView>> {
        keys.truncate(self.client.backend.limits().txn_ops_max as usize);
        let read = |txn: Txn, key: &Bytes| txn.then(Range::key(key.clone()));
        let found = keys.iter().fold(self.client.txn(), read).commit();
        let found = found.await.ok()?;
        let reads = (0..).map(|index| as_read(found.kv(index)));
        let mut view = TxnGroupView::default();
        view.keys = keys.into_iter().zip(reads).collect();
        view.revision = Some(found.header.revision);
        Some(Arc::new(view))
    }

    /// Reads at the pinned revision, without noting the read. The first read pins it.
    pub(crate) async fn fetch(&self, range: Range) -> Result<Vec<KeyValue>, Error> {
        loop {
            let pinned = self.with_draft(|draft| draft.revision);
            let at_least = pinned.or(self.state.lock().attempt.confirmed);
            let range = at_least
                .into_iter()
                .fold(range.clone().revision(pinned.unwrap_or(0)), Range::at_least);
            let found =
                self.client.range(range).await.inspect_err(|it| self.note_failed_read(it))?;
            // A concurrent read may have pinned another revision meanwhile.
            let revision = pinned.unwrap_or(found.header.revision);
            if self.with_draft(|draft| *draft.revision.get_or_insert(revision)) == revision {
                return Ok(found.kvs);
            }
        }
    }
}

pub(super) fn as_read(found: Option<&KeyValue>) -> KeyRead {
    let Some(kv) = found else { return KeyRead::default() };
    KeyRead { revision: kv.mod_revision, value: Some(kv.value.clone()), source: None }
}

impl std::fmt::Debug for AsyncTransaction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AsyncTransaction")
            .field("draft", &self.state.lock().draft)
            .finish_non_exhaustive()
    }
}
