//! Interactive transactions: read, decide, write.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::{KeySpan, KvError, prefix_end};

use super::RecipeError;
use crate::client::Client;
use crate::client::error::Error;
use crate::client::request::{Range, TxnOp, delete, mod_revision, put};

/// Runs `body` as one serializable transaction: as if all its reads and writes took place at one
/// moment between call and return.
///
/// `body` reads and writes through the [`Transaction`] that it receives. The writes are buffered
/// until it returns `Ok`, and are then committed together if nothing that it has read has changed.
/// Otherwise, or if the revision that it reads was compacted, `body` runs again with a new
/// transaction after a growing pause. Therefore it should have no other side effects. If it returns
/// an error, nothing is written.
///
/// This function and the reads in `body` block the calling thread. From asynchronous code, call it
/// on a thread for blocking work.
///
/// # Errors
///
/// - The errors of `body`.
/// - [`RecipeError::TooManyConflicts`] after 100 attempts.
/// - [`KvError::TooManyOperations`] if more keys and ranges were read, or more keys written, than
///   [`Limits::txn_ops_max`](crate::settings::Limits::txn_ops_max) allows.
/// - The errors of the commit. If [`Error::is_outcome_unknown`], the writes may have been applied,
///   or may still be. Such a commit is never retried, because it could then be applied twice.
///
/// ```
/// use quorate::recipes::transact;
/// use quorate::{Config, Error, MemoryData, Node};
///
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// let next = transact(&node, |tx| -> Result<u64, Box<dyn std::error::Error>> {
///     let last = match tx.get("ticket")? {
///         Some(text) => std::str::from_utf8(&text)?.parse()?,
///         None => 0,
///     };
///     tx.put("ticket", (last + 1).to_string());
///     Ok(last + 1)
/// })?;
/// assert_eq!(next.value, 1);
/// assert_eq!(node.get("ticket").wait()?.unwrap().mod_revision, next.revision);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn transact<T, E: From<Error>>(
    client: &Client,
    body: impl FnMut(&mut Transaction) -> Result<T, E>,
) -> Result<Transacted<T>, E> {
    transact_up_to(client, ATTEMPTS_MAX, body)
}

/// Runs a transaction as [`transact`] does, with at most `attempts_max` attempts, but at least one.
///
/// ```
/// use quorate::{Error, recipes::transact_up_to};
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// transact_up_to(&node, 3, |tx| -> Result<(), Error> {
///     tx.put("k", "v");
///     Ok(())
/// })?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
///
/// As [`transact`], with [`RecipeError::TooManyConflicts`] after `attempts_max` attempts.
pub fn transact_up_to<T, E: From<Error>>(
    client: &Client,
    attempts_max: u32,
    mut body: impl FnMut(&mut Transaction) -> Result<T, E>,
) -> Result<Transacted<T>, E> {
    let attempts_max = attempts_max.max(1);
    for attempt in 1..=attempts_max {
        let mut transaction = Transaction::new(client);
        let value = body(&mut transaction);
        if !transaction.is_compacted {
            // An error is as valid as a value: it follows from a consistent view of one revision.
            let value = value?;
            if let Some(revision) = transaction.commit()? {
                return Ok(Transacted { value, revision });
            }
        }
        if attempt < attempts_max {
            client.sleep(PAUSE_MAX.min(PAUSE_STEP * attempt));
        }
    }
    Err(Error::from(RecipeError::TooManyConflicts { attempts: attempts_max }).into())
}

/// The result of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Transacted<T> {
    /// The value that `body` returned.
    pub value: T,
    /// The revision of the commit. If nothing was written, the revision that was read. If only keys
    /// that did not exist were deleted, the newest revision at that time.
    pub revision: i64,
}

/// One attempt of [`transact`].
///
/// The first read contacts a quorum and pins the revision. All further reads are of that revision,
/// from the member's own state. Reads see the earlier writes of the same transaction.
///
/// ```
/// use quorate::{Error, recipes::transact};
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let lease = node.lease_grant(10).wait()?.id;
/// node.put("new/1", "job").wait()?;
/// let moved = transact(&node, |tx| -> Result<usize, Error> {
///     assert!(tx.between("old/1", "old/9")?.is_empty());
///     let jobs = tx.prefix("new/")?;
///     for (key, value) in &jobs {
///         tx.put_with_lease([&b"old/"[..], &key[4..]].concat(), value.clone(), lease);
///         tx.delete(key.clone());
///     }
///     Ok(jobs.len())
/// })?;
/// assert_eq!(moved.value, 1);
/// assert!(node.get("old/1").wait()?.is_some());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Why a commit is sound
///
/// Let R be the pinned revision. The commit compares, at its own revision C:
///
/// 1. for every key that was read, alone or in a range: its mod revision is the one that was read,
///    or 0 if the key did not exist;
/// 2. for every range that was read: no key in it has a mod revision greater than R.
///
/// A mod revision belongs to exactly one put. So by 1, each of those keys has the same value at C
/// as at R, and a key that did not exist at R does not exist at C. For a range, let S be the set of
/// its keys with their mod revisions at R, and S' the same set at C. By 1, S is a subset of S'. The
/// last put of a key in S' was at some revision, by 2 not greater than R. The key was not deleted
/// since, or it would not exist or have a greater mod revision. So it existed at R with the same
/// mod revision, and S' is a subset of S. Hence both sets are equal: nothing was changed, added or
/// deleted. As everything that was read is unchanged, the whole transaction could have run at C.
///
/// A transaction that writes nothing needs no commit: all that it read is the state at R, which a
/// quorum confirmed after the transaction had begun.
pub struct Transaction {
    client: Client,
    /// The revision of all reads, once the first one has pinned it.
    revision: Option<i64>,
    /// The mod revision of each key that was read, alone or in a range.
    reads: BTreeMap<Bytes, i64>,
    /// The ranges that were read: first key and range end.
    ranges: BTreeSet<(Bytes, Bytes)>,
    writes: BTreeMap<Bytes, BufferedWrite>,
    /// Whether the pinned revision was compacted, so that this attempt has to be repeated.
    is_compacted: bool,
}

#[derive(Debug)]
enum BufferedWrite {
    Put { value: Bytes, lease: i64 },
    Delete,
}

impl Transaction {
    fn new(client: &Client) -> Self {
        Self {
            client: client.clone(),
            revision: None,
            reads: BTreeMap::new(),
            ranges: BTreeSet::new(),
            writes: BTreeMap::new(),
            is_compacted: false,
        }
    }

    /// Reads the value of `key`; `None` if it does not exist.
    ///
    /// ```
    /// # use quorate::recipes::transact;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("k", "v").wait()?;
    /// assert_eq!(transact(&node, |txn| txn.get("k"))?.value.unwrap(), "v");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors). Return the error from `body`: the
    /// transaction may have to run again.
    pub fn get(&mut self, key: impl Into<Bytes>) -> Result<Option<Bytes>, Error> {
        let key = key.into();
        match self.writes.get(&key) {
            Some(BufferedWrite::Put { value, .. }) => return Ok(Some(value.clone())),
            Some(BufferedWrite::Delete) => return Ok(None),
            None => {}
        }
        let found = self.read(Range::key(key.clone()))?.pop();
        self.reads.insert(key, found.as_ref().map_or(0, |(_, revision, _)| *revision));
        Ok(found.map(|(_, _, value)| value))
    }

    /// Reads all keys that start with `prefix`, in ascending order, with their values. An empty
    /// prefix means all keys. A key that is created or deleted in the meantime is a conflict, just
    /// as a changed one.
    ///
    /// ```
    /// # use quorate::recipes::transact;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("jobs/1", "").wait()?;
    /// assert_eq!(transact(&node, |txn| txn.prefix("jobs/"))?.value.len(), 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::get`].
    pub fn prefix(&mut self, prefix: impl Into<Bytes>) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let prefix = prefix.into();
        let end = prefix_end(&prefix);
        let start = if prefix.is_empty() { Bytes::from_static(b"\0") } else { prefix };
        self.between(start, end)
    }

    /// Reads the keys from `start` (included) to `end` (excluded), as [`Self::prefix`] does.
    ///
    /// ```
    /// # use quorate::recipes::transact;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("b", "").wait()?;
    /// assert_eq!(transact(&node, |txn| txn.between("a", "c"))?.value.len(), 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::get`].
    pub fn between(
        &mut self,
        start: impl Into<Bytes>,
        end: impl Into<Bytes>,
    ) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let start = start.into();
        let end = end.into();
        let mut found = BTreeMap::new();
        for (key, revision, value) in self.read(Range::between(start.clone(), end.clone()))? {
            self.reads.insert(key.clone(), revision);
            found.insert(key, value);
        }
        let span = KeySpan::new(&start, &end);
        self.ranges.insert((start, end));
        for (key, write) in self.writes.iter().filter(|(key, _)| span.contains(key)) {
            match write {
                BufferedWrite::Put { value, .. } => found.insert(key.clone(), value.clone()),
                BufferedWrite::Delete => found.remove(key),
            };
        }
        Ok(found.into_iter().collect())
    }

    /// Sets `key` to `value`.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::transact;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// transact(&node, |txn| Ok::<_, Error>(txn.put("k", "v")))?;
    /// assert!(node.get("k").wait()?.is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.put_with_lease(key, value, 0);
    }

    /// Sets `key` to `value`, attached to `lease`.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::transact;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let id = node.lease_grant(60).wait()?.id;
    /// transact(&node, |txn| Ok::<_, Error>(txn.put_with_lease("k", "v", id)))?;
    /// assert_eq!(node.get("k").wait()?.unwrap().lease, id);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn put_with_lease(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>, lease: i64) {
        let write = BufferedWrite::Put { value: value.into(), lease };
        self.writes.insert(key.into(), write);
    }

    /// Deletes `key`.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::transact;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("k", "v").wait()?;
    /// transact(&node, |txn| Ok::<_, Error>(txn.delete("k")))?;
    /// assert!(node.get("k").wait()?.is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn delete(&mut self, key: impl Into<Bytes>) {
        self.writes.insert(key.into(), BufferedWrite::Delete);
    }

    /// Reads keys with their mod revisions and values at the pinned revision. The first read pins
    /// it.
    fn read(&mut self, range: Range) -> Result<Vec<(Bytes, i64, Bytes)>, Error> {
        let range = match self.revision {
            Some(revision) => range.revision(revision).at_least(revision),
            None => range,
        };
        let found = self.client.range(range).wait().inspect_err(|error| {
            self.is_compacted |= matches!(error, Error::Refused(KvError::Compacted { .. }));
        })?;
        self.revision.get_or_insert(found.header.revision);
        Ok(found.kvs.into_iter().map(|kv| (kv.key, kv.mod_revision, kv.value)).collect())
    }

    /// Commits the writes and returns the revision; `None` if something that was read has changed.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M115))]
    fn commit(mut self) -> Result<Option<i64>, Error> {
        if self.writes.is_empty() {
            if self.revision.is_none() {
                self.read(Range::header_only())?;
            }
            return Ok(self.revision);
        }
        let mut txn = self.client.txn();
        for (key, revision) in self.reads {
            txn = txn.when(mod_revision(key).equals(revision));
        }
        for (start, end) in self.ranges {
            let read_at = self.revision.expect("a read pins the revision");
            let is_unchanged = mod_revision(start).up_to(end).less(read_at + 1);
            txn = txn.when(is_unchanged);
        }
        for (key, write) in self.writes {
            txn = txn.then(match write {
                BufferedWrite::Put { value, lease } => TxnOp::from(put(key, value).lease(lease)),
                BufferedWrite::Delete => delete(key).into(),
            });
        }
        let committed = txn.commit().wait()?;
        let revision = committed.header.revision;
        Ok(committed.succeeded.then_some(revision))
    }
}

impl std::fmt::Debug for Transaction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Transaction")
            .field("revision", &self.revision)
            .field("reads", &self.reads)
            .field("ranges", &self.ranges)
            .field("writes", &self.writes)
            .finish_non_exhaustive()
    }
}

/// Each conflict means that another transaction succeeded. So many in a row mean that `body` is too
/// slow for the keys that it reads.
const ATTEMPTS_MAX: u32 = 100;

/// The pause after an attempt is this, multiplied by the number of attempts so far.
const PAUSE_STEP: Duration = Duration::from_millis(1);

/// The longest pause.
const PAUSE_MAX: Duration = Duration::from_millis(25);
