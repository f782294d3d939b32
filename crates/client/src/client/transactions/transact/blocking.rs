//! Transactions whose closure blocks: the released form of [`Client::transact`].

#![expect(deprecated, reason = "this module defines the deprecated items")]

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
#[doc(hidden)]
#[deprecated(since = "0.1.4", note = "use `Client::transact`, and `wait` to block")]
pub fn transact<T, E: From<Error>>(
    client: &Client,
    body: impl FnMut(&mut Transaction) -> Result<T, E>,
) -> Result<Transacted<T>, E> {
    transact_up_to(client, ATTEMPTS_MAX, body)
}

/// Runs a transaction as [`transact`] does, with at most `attempts_max` attempts, but at least one.
///
/// # Errors
///
/// As [`transact`], with `TooManyConflicts` after `attempts_max` attempts.
#[doc(hidden)]
#[deprecated(since = "0.1.4", note = "use `Client::transact`, and `wait` to block")]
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
#[derive(Debug)]
#[doc(hidden)]
#[deprecated(since = "0.1.4", note = "use `Client::transact` with its `AsyncTransaction`")]
pub struct Transaction {
    inner: BoxedTransaction,
}

impl Transaction {
    /// Reads the value of `key`; `None` if it does not exist.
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
    /// # Errors
    ///
    /// As [`Self::get`].
    pub fn prefix(&mut self, prefix: impl Into<Bytes>) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let tx = self.inner.get();
        LazyCall::new(&tx.client, tx.read_prefix(prefix.into())).wait()
    }

    /// Reads the keys from `start` (included) to `end` (excluded), as [`Self::prefix`] does.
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
    pub fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.put_with_lease(key, value, 0);
    }

    /// Sets `key` to `value`, attached to `lease`.
    pub fn put_with_lease(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>, lease: i64) {
        self.inner.get_mut().write(put(key, value).lease(lease));
    }

    /// Deletes `key`.
    pub fn delete(&mut self, key: impl Into<Bytes>) {
        self.inner.get_mut().write(delete(key));
    }
}
