//! Puts that the state machine completes: additions, next keys, and times to live.

use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::extended::{Addition, PutOptions};
use quorate_kv_api::{PutRequest, PutResponse};

use crate::client::base::forks;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::pending::Pending;
use crate::client::keys::request::{Range, TxnOp};
use crate::client::{Client, IN_KIND};

impl Client {
    /// Adds `delta` to the number in `key`, and returns the sum; see [`add`].
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// assert_eq!(node.add("visits", 2).wait()?, 2);
    /// assert_eq!(node.get("visits").wait()?.unwrap().value, "2");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::add_with`].
    pub fn add(&self, key: impl Into<Bytes>, delta: i64) -> Pending<i64> {
        self.add_with(add(key, delta))
    }

    /// Carries out an addition with its options, and returns the sum.
    ///
    /// # Errors
    ///
    /// [`KvError::OutOfBounds`](crate::error::KvError::OutOfBounds),
    /// [`KvError::Overflow`](crate::error::KvError::Overflow),
    /// [`KvError::NotANumber`](crate::error::KvError::NotANumber), and the errors of
    /// [`Self::put_with_ttl`].
    pub fn add_with(&self, add: AddOp) -> Pending<i64> {
        self.txn().then(add).commit().then(|txn| Ok(txn.number(0).expect(IN_KIND)))
    }

    /// Puts a key that is deleted after `ttl`; see [`put_with_ttl`].
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put_with_ttl("codes/7", "4711", std::time::Duration::from_mins(5)).wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::InvalidTtl`](crate::error::KvError::InvalidTtl), and the errors of [`Self::put`].
    pub fn put_with_ttl(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        ttl: Duration,
    ) -> Pending<PutResponse> {
        let txn = self.txn().then(put_with_ttl(key, value, ttl));
        txn.commit().then(|txn| Ok(PutResponse { header: txn.header, prev_kv: None }))
    }

    /// Returns how a key expires, in words; `None` if it is permanent. Before cluster version 9, a
    /// time to live is not known. For the program and the console; applications must not use it.
    ///
    /// # Errors
    ///
    /// As [`Self::get`].
    #[doc(hidden)]
    pub fn describe_expiry(&self, key: Bytes) -> LazyRequest<Option<String>> {
        let client = self.clone();
        LazyRequest::new(self.runtime(), async move {
            let Some(found) = client.get(Range::key(key.clone()).keys_only()).await? else {
                return Ok(None);
            };
            if found.lease != 0 {
                return Ok(Some(format!("lease {:x}", found.lease)));
            }
            let ttl = forks::ttl(&client, key).await?;
            Ok(ttl.map(|ttl| format!("time to live of {} s", ttl.as_secs_f64())))
        })
    }

    /// Puts `value` under the next key of `prefix`, and returns that key; see [`put_next`].
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let first = node.put_next("log/", "opened").wait()?;
    /// assert!(node.put_next("log/", "closed").wait()? > first);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::put`].
    pub fn put_next(&self, prefix: impl Into<Bytes>, value: impl Into<Bytes>) -> Pending<Bytes> {
        let txn = self.txn().then(put_next(prefix, value));
        txn.commit().then(|txn| Ok(txn.kv(0).expect(IN_KIND).key.clone()))
    }
}

/// An addition; see [`add`].
#[derive(Clone, PartialEq, Debug)]
#[must_use = "an operation does nothing until it is sent"]
pub struct AddOp {
    pub(crate) key: Bytes,
    pub(crate) addition: Addition,
    pub(crate) ttl_ms: Option<u64>,
}

/// Creates an addition of `delta` to the number in `key`, for [`Client::add_with`] or a
/// transaction. It is computed in the log, so concurrent additions never conflict.
///
/// The value is an `i64` in decimal digits, and a missing key counts as 0. The key keeps its lease
/// and its remaining time to live. The caller needs the permissions to read and to write it.
///
/// ```
/// use quorate::{add, put};
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// node.put("stock", "1").wait()?;
/// let sell = || node.txn().then(add("stock", -1).at_least(0)).then(put("sold", "yes")).commit();
/// assert_eq!(sell().wait()?.number(0), Some(0));
/// assert!(sell().wait().is_err());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn add(key: impl Into<Bytes>, delta: i64) -> AddOp {
    AddOp { key: key.into(), addition: Addition { delta, min: None, max: None }, ttl_ms: None }
}

impl AddOp {
    /// Refuses the whole request if the sum is less than `min`.
    pub fn at_least(mut self, min: i64) -> Self {
        self.addition.min = Some(min);
        self
    }

    /// Refuses the whole request if the sum is greater than `max`.
    pub fn at_most(mut self, max: i64) -> Self {
        self.addition.max = Some(max);
        self
    }

    /// Gives the key a [time to live](put_with_ttl), unless it has one.
    pub fn ttl(self, ttl: Duration) -> Self {
        Self { ttl_ms: Some(whole_millis(ttl)), ..self }
    }
}

impl From<AddOp> for TxnOp {
    fn from(AddOp { key, addition, ttl_ms }: AddOp) -> Self {
        let addition = Some(addition);
        let options = PutOptions { addition, ttl_ms, keeps_expiry: true, ..PutOptions::default() };
        Self::put_with(PutRequest::new(key, ""), options)
    }
}

/// Creates a put of a key that is deleted after `ttl`, which is 1 ms to 285 years.
///
/// The key lives at least that long, and in a working cluster about half a second longer at most.
/// Time in which no member runs counts too. A later put replaces the time, so an ordinary one makes
/// the key permanent; [`add`] and [`put_keeping_expiry`] keep it.
pub fn put_with_ttl(key: impl Into<Bytes>, value: impl Into<Bytes>, ttl: Duration) -> TxnOp {
    let options = PutOptions { ttl_ms: Some(whole_millis(ttl)), ..PutOptions::default() };
    TxnOp::put_with(PutRequest::new(key, value), options)
}

/// Creates a put after which the key has the lease and the remaining time to live that it had. A
/// new key is permanent.
///
/// ```
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// node.put_with_ttl("codes/7", "4711", std::time::Duration::from_mins(5)).wait()?;
/// node.txn().then(quorate::put_keeping_expiry("codes/7", "4712")).commit().wait()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn put_keeping_expiry(key: impl Into<Bytes>, value: impl Into<Bytes>) -> TxnOp {
    let options = PutOptions { keeps_expiry: true, ..PutOptions::default() };
    TxnOp::put_with(PutRequest::new(key, value), options)
}

/// Creates a put under the next key of `prefix`. Such keys sort in the order of their commits, with
/// gaps: the prefix is followed by the revision in 19 digits, a hyphen, and 7 digits that count
/// within the transaction. [`TxnResponse::kv`](crate::api::TxnResponse::kv) returns the key. The
/// caller needs the permission to write the whole prefix.
pub fn put_next(prefix: impl Into<Bytes>, value: impl Into<Bytes>) -> TxnOp {
    let options = PutOptions { is_next: true, ..PutOptions::default() };
    TxnOp::put_with(PutRequest::new(prefix, value), options)
}

/// Returns a duration in milliseconds, rounded up.
pub(crate) fn whole_millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}
