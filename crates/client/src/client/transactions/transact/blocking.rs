//! Transactions whose closure blocks.

use bytes::Bytes;

use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::lazy_call::LazyCall;
use crate::client::keys::request::{delete, put};
use crate::client::transactions::transact::boxed::BoxedTransaction;
use crate::client::transactions::transact::{ATTEMPTS_MAX, Transacted};

/// Runs a transaction as [`Client::transact`] does, with a closure that blocks the calling thread.
///
/// # Errors
///
/// As [`Client::transact`].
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
/// As [`transact`], with `TooManyConflicts` after `attempts_max` attempts.
pub fn transact_up_to<T, E: From<Error>>(
    client: &Client,
    attempts_max: u32,
    mut body: impl FnMut(&mut Transaction) -> Result<T, E>,
) -> Result<Transacted<T>, E> {
    let mut tx = Transaction { inner: BoxedTransaction::new(client, attempts_max.max(1)) };
    tx.inner.get_mut().state.get_mut().attempts.is_blocking = true;
    loop {
        LazyCall::new(client, tx.inner.begin()).wait()?;
        let result = crate::client::transactions::transact::nesting::call(|| body(&mut tx));
        if let Some(revision) = LazyCall::new(client, tx.inner.end(result.is_ok())).wait()? {
            return Ok(Transacted { value: result?, revision });
        }
    }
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
#[derive(Debug)]
pub struct Transaction {
    inner: BoxedTransaction,
}

impl Transaction {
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
        let tx = self.inner.get();
        LazyCall::new(&tx.client, tx.read_counted(key.into())).wait()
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
        let tx = self.inner.get();
        LazyCall::new(&tx.client, tx.read_prefix(prefix.into())).wait()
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
        let tx = self.inner.get();
        LazyCall::new(&tx.client, tx.read_between(start.into(), end.into())).wait()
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
        self.inner.get_mut().write(put(key, value).lease(lease));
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
        self.inner.get_mut().write(delete(key));
    }
}
