//! The client handle of a member.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::{
    Command, CommandResponse, CompactionRequest, CompactionResponse, DeleteRangeRequest,
    DeleteRangeResponse, KeyValue, PutRequest, PutResponse, RangeResponse, TxnRequest, TxnResponse,
};
use quorate_mvcc::StoreHash;
use quorate_types::Instant;

use crate::pending::Pending;
use crate::request::Range;
use crate::seam::{Promise, Read, Request, Response, Seam, Task};
use crate::status::Status;

/// A handle to one member. It is cheap to clone and can be used from any thread. Every member
/// accepts every call: a follower forwards requests to the leader.
///
/// Calls return immediately with a [`Pending`]. A write is durable on a quorum before it is
/// acknowledged. A read sees every write that was acknowledged before it, on any member, unless
/// [`Range::local`] or [`Range::at_least`] relaxes that.
///
/// ```
/// use quorate::{Config, MemoryData, Node, Range, put, value};
///
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// node.put("color", "red").wait()?;
/// let swap = node.txn().when(value("color").equals("red")).then(put("color", "blue"));
/// assert!(swap.commit().wait()?.succeeded);
/// let all = node.range(Range::prefix("co")).wait()?;
/// assert_eq!(&all.kvs[0].value[..], b"blue");
/// assert_eq!(all.kvs[0].version, 2);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
///
/// Every request can fail with the following errors. The methods list the errors that they add.
///
/// - [`Error::Refused`](crate::Error::Refused): the store rejected the request; its cause says why.
///   A request that breaks a [limit](crate::settings::Limits) of the member is rejected before it
///   is sent.
/// - [`Error::Overloaded`](crate::Error::Overloaded): too many requests are pending on this member.
/// - [`Error::TimedOut`](crate::Error::TimedOut): no quorum responded within [`Self::timeout`]. A
///   write was not carried out, and will not be.
/// - [`Error::OutcomeUnknown`](crate::Error::OutcomeUnknown) and
///   [`Error::AnswerLost`](crate::Error::AnswerLost), writes only: the write may have been carried
///   out.
/// - [`Error::Stopped`](crate::Error::Stopped): the member has stopped. A pending write may have
///   been carried out.
/// - [`Error::Store`](crate::Error::Store): the member's state could not be read.
#[derive(Clone)]
pub struct Client {
    seam: Arc<dyn Seam>,
    timeout: Duration,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").field("timeout", &self.timeout).finish_non_exhaustive()
    }
}

impl Client {
    /// Creates a handle to the member behind `seam`, with a request timeout. Applications call
    /// [`Node::client`](crate::Node::client) instead.
    #[doc(hidden)]
    pub fn new(seam: Arc<dyn Seam>, timeout: Duration) -> Self {
        Self { seam, timeout }
    }

    /// Returns the seam of this handle, to create another handle or to wrap it in one that observes
    /// the requests.
    #[doc(hidden)]
    pub fn seam(&self) -> Arc<dyn Seam> {
        self.seam.clone()
    }

    /// Returns the request timeout of this handle; see [`Self::with_timeout`].
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// assert_eq!(node.timeout().as_secs(), 7);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Returns the same handle with another request timeout. The timeouts of other handles stay as
    /// they are.
    ///
    /// ```
    /// use std::time::Duration;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let patient = node.with_timeout(Duration::from_secs(60));
    /// patient.put("k", "v").wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { seam: self.seam.clone(), timeout }
    }

    /// Returns the same handle on another seam.
    pub(crate) fn with_seam(&self, seam: Arc<dyn Seam>) -> Self {
        Self { seam, timeout: self.timeout }
    }

    /// Sets `key` to `value`. The key must not be empty; the value may be. Key and value together
    /// must fit into [`Limits::request_bytes_max`](crate::settings::Limits::request_bytes_max).
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let revision = node.put("color", "red").wait()?.header.revision;
    /// assert_eq!(node.get("color").wait()?.unwrap().mod_revision, revision);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::EmptyKey`](crate::error::KvError::EmptyKey) for an empty key,
    /// [`KvError::NoSpace`](crate::error::KvError::NoSpace) while the space quota of a member is
    /// used up, and the [errors of every request](crate::Client#errors).
    pub fn put(&self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Pending<PutResponse> {
        self.put_with(PutRequest::new(key, value))
    }

    /// Puts a key with all options of a put request.
    ///
    /// ```
    /// use quorate::{Config, MemoryData, Node, put};
    /// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// node.put("color", "red").wait()?;
    /// let before = node.put_with(put("color", "blue").prev_kv()).wait()?.prev_kv;
    /// assert_eq!(&before.unwrap().value[..], b"red");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The errors of [`Self::put`];
    /// [`KvError::LeaseNotFound`](crate::error::KvError::LeaseNotFound) if the request names a
    /// lease that does not exist; and [`KvError::KeyNotFound`](crate::error::KvError::KeyNotFound)
    /// if it keeps the value or the lease of a key that does not exist.
    pub fn put_with(&self, request: PutRequest) -> Pending<PutResponse> {
        self.write(request.into())
    }

    /// Reads a key and its value with their revisions; `None` if the key does not exist. For a
    /// range of several keys, returns the first one.
    ///
    /// ```
    /// use quorate::{Config, MemoryData, Node, Range};
    /// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// let revision = node.put("color", "red").wait()?.header.revision;
    /// node.put("color", "blue").wait()?;
    /// let now = node.get("color").wait()?.unwrap();
    /// let then = node.get(Range::key("color").revision(revision)).wait()?.unwrap();
    /// assert_eq!((&now.value[..], &then.value[..]), (&b"blue"[..], &b"red"[..]));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::range`].
    pub fn get(&self, key: impl Into<Range>) -> Pending<Option<KeyValue>> {
        let mut range = key.into();
        if !range.request.range_end.is_empty() {
            range.request.limit = 1;
        }
        self.read(range, |response| response.kvs.into_iter().next())
    }

    /// Reads a range of keys with their values in one response, in ascending order of the keys
    /// unless the range says otherwise. [`Self::list`] and [`Self::scan`] return only keys and
    /// values.
    ///
    /// ```
    /// use quorate::Range;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("job/1", "a").wait()?;
    /// node.put("job/2", "b").wait()?;
    /// let found = node.range(Range::prefix("job/").limit(1)).wait()?;
    /// assert_eq!((found.kvs.len(), found.count, found.more), (1, 2, true));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// - [`KvError::Compacted`](crate::error::KvError::Compacted) or
    ///   [`KvError::FutureRevision`](crate::error::KvError::FutureRevision) if the range names a
    ///   revision that was compacted or does not exist yet.
    /// - [`KvError::ResponseTooLarge`](crate::error::KvError::ResponseTooLarge) if the result does
    ///   not fit into one response; use [`Self::range_parts`] or [`Self::scan`].
    /// - Otherwise the [errors of every request](crate::Client#errors).
    pub fn range(&self, range: impl Into<Range>) -> Pending<RangeResponse> {
        self.read(range.into(), |response| response)
    }

    /// Compacts the history up to `revision`: older versions of keys that were overwritten or
    /// deleted are dropped, and reads and watches below `revision` are rejected from then on. The
    /// members remove the data from their tables in the background.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("k", "old").wait()?;
    /// let revision = node.put("k", "new").wait()?.header.revision;
    /// node.compact(revision).wait()?;
    /// assert!(node.get(quorate::Range::key("k").revision(revision - 1)).wait().is_err());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::Compacted`](crate::error::KvError::Compacted) if that revision is compacted
    /// already, [`KvError::FutureRevision`](crate::error::KvError::FutureRevision) if it does not
    /// exist yet, and the [errors of every request](crate::Client#errors).
    pub fn compact(&self, revision: i64) -> Pending<CompactionResponse> {
        self.compact_with(CompactionRequest { revision, physical: false })
    }

    /// Compacts the history as [`Self::compact`] does. With `physical`, the call also waits until
    /// this member has removed the data from its tables; the compaction itself takes place even if
    /// the handle is dropped or times out before that.
    ///
    /// ```
    /// use quorate::api::CompactionRequest;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let revision = node.put("k", "v").wait()?.header.revision;
    /// node.compact_with(CompactionRequest { revision, physical: true }).wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::compact`].
    pub fn compact_with(&self, request: CompactionRequest) -> Pending<CompactionResponse> {
        let compacted = self.write(request.into());
        if !request.physical {
            return compacted;
        }
        let client = self.clone();
        Pending::steps(self.seam.clone(), async move {
            let response = compacted.await?;
            let swept =
                client.submit(Request::Swept(request.revision), |response| match response {
                    Response::Done => Some(()),
                    _ => None,
                });
            swept.await?;
            Ok(response)
        })
    }

    /// Deletes `key`. [`DeleteRangeResponse::deleted`] is 1 if the key existed, otherwise 0.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("color", "red").wait()?;
    /// assert_eq!(node.delete("color").wait()?.deleted, 1);
    /// assert_eq!(node.delete("color").wait()?.deleted, 0);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::EmptyKey`](crate::error::KvError::EmptyKey) for an empty key, and the [errors of
    /// every request](crate::Client#errors).
    pub fn delete(&self, key: impl Into<Bytes>) -> Pending<DeleteRangeResponse> {
        self.delete_with(DeleteRangeRequest::key(key))
    }

    /// Deletes all keys that start with `prefix`, which must not be empty, in one revision.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("job/1", "a").wait()?;
    /// node.put("job/2", "b").wait()?;
    /// assert_eq!(node.delete_prefix("job/").wait()?.deleted, 2);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::delete`].
    pub fn delete_prefix(&self, prefix: impl Into<Bytes>) -> Pending<DeleteRangeResponse> {
        self.delete_with(DeleteRangeRequest::prefix(prefix))
    }

    /// Deletes keys with all options of a delete request.
    ///
    /// ```
    /// use quorate::delete;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("color", "red").wait()?;
    /// let deleted = node.delete_with(delete("color").prev_kv()).wait()?;
    /// assert_eq!(&deleted.prev_kvs[0].value[..], b"red");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::delete`], and
    /// [`KvError::ResponseTooLarge`](crate::error::KvError::ResponseTooLarge) if the previous
    /// values are requested and do not fit into one response; nothing is deleted then.
    pub fn delete_with(&self, request: DeleteRangeRequest) -> Pending<DeleteRangeResponse> {
        self.write(request.into())
    }

    /// Carries out a transaction: evaluates the comparisons, then applies all operations of one
    /// branch at one revision, or none of them. [`Self::txn`] builds the request step by step.
    ///
    /// ```
    /// use quorate::api::{PutRequest, TxnRequest};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let success = vec![PutRequest::new("k", "v").into()];
    /// let request = TxnRequest { success, ..Default::default() };
    /// assert!(node.txn_with(request).wait()?.succeeded);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Txn::commit`](crate::Txn::commit).
    pub fn txn_with(&self, request: TxnRequest) -> Pending<TxnResponse> {
        if request.is_read_only() {
            return self.read_txn(request);
        }
        self.write(request.into())
    }

    /// Computes a hash of the whole history of the store up to `revision`; 0 stands for the newest
    /// one. It is equal on all members, and equal to etcd's `HashKV` for the same history. The
    /// member reads its whole history for it: a large store needs a longer timeout, see
    /// [`Self::with_timeout`].
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("k", "v").wait()?;
    /// let hash = node.hash(0).wait()?;
    /// assert_eq!(hash, node.hash(0).wait()?);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::Compacted`](crate::error::KvError::Compacted) or
    /// [`KvError::FutureRevision`](crate::error::KvError::FutureRevision) if the revision was
    /// compacted or does not exist yet, and the [errors of every request](crate::Client#errors).
    pub fn hash(&self, revision: i64) -> Pending<StoreHash> {
        self.submit(Request::Hash(revision), |response| match response {
            Response::Hash(hash) => Some(hash),
            _ => None,
        })
    }

    /// Returns a future that completes after `duration`, measured by [`Self::now`]. Dropping it
    /// cancels the timer.
    ///
    /// ```
    /// use std::time::Duration;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let begun = node.now();
    /// node.after(Duration::from_millis(1)).wait()?;
    /// assert!(node.now() - begun >= Duration::from_millis(1));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::Stopped`](crate::Error::Stopped) if the member stops before that.
    #[doc(hidden)]
    pub fn after(&self, duration: Duration) -> Pending<()> {
        let (promise, pending) = self.seam.promise();
        let alarm = Delay { at: self.now() + duration, promise: Some(promise) };
        let task = self.seam.spawn(Box::new(alarm));
        pending.then(move |_| {
            drop(task);
            Ok(())
        })
    }

    /// Returns the state of this member. It includes everything that this member has acknowledged.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("k", "v").wait()?;
    /// let status = node.status().wait()?;
    /// assert!(status.is_leader() && status.revision > 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// None. A member that is busy reports its previous state, and a member that has stopped
    /// reports the cause in [`Status::consensus`].
    pub fn status(&self) -> Pending<Status> {
        self.seam.status()
    }

    /// Returns the current time of this member. It is monotonic, counts from an arbitrary start,
    /// and is virtual in a simulation. Code that runs both in production and in simulations uses
    /// this and [`Self::sleep`].
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// assert!(node.now() <= node.now());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(hidden)]
    pub fn now(&self) -> Instant {
        self.seam.now()
    }

    /// Blocks the calling thread for at least `duration`, measured by [`Self::now`].
    ///
    /// ```
    /// use std::time::Duration;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.sleep(Duration::from_millis(1));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(hidden)]
    pub fn sleep(&self, duration: Duration) {
        self.seam.sleep(duration);
    }

    pub(crate) fn write<T>(&self, command: Command) -> Pending<T>
    where
        T: TryFrom<CommandResponse> + 'static,
    {
        match command.validate(self.seam.limits()) {
            Ok(()) => self.submit(Request::Write(command), Response::into_command),
            Err(refused) => Pending::ready(Err(refused.into())),
        }
    }

    fn read<T: 'static>(
        &self,
        range: Range,
        pick: impl FnOnce(RangeResponse) -> T + Send + 'static,
    ) -> Pending<T> {
        let Range { request: range, at_least, by_clock } = range;
        self.read_with(Read { range, at_least, by_clock, is_part: false }, pick)
    }

    /// Reads a part of a range: the keys beyond its limit are not counted.
    pub(crate) fn range_part(&self, range: Range) -> Pending<RangeResponse> {
        let Range { request: range, at_least, by_clock } = range;
        self.read_with(Read { range, at_least, by_clock, is_part: true }, |response| response)
    }

    fn read_with<T: 'static>(
        &self,
        read: Read,
        pick: impl FnOnce(RangeResponse) -> T + Send + 'static,
    ) -> Pending<T> {
        if let Err(refused) = read.range.validate(self.seam.limits()) {
            return Pending::ready(Err(refused.into()));
        }
        self.submit(Request::Range(read), move |response| match response {
            Response::Range(range) => Some(pick(range)),
            _ => None,
        })
    }

    fn read_txn(&self, request: TxnRequest) -> Pending<TxnResponse> {
        match request.validate(self.seam.limits()) {
            Ok(()) => self.submit(Request::ReadTxn(request), Response::into_command),
            Err(refused) => Pending::ready(Err(refused.into())),
        }
    }

    pub(crate) fn submit<T: 'static>(
        &self,
        request: Request,
        pick: impl FnOnce(Response) -> Option<T> + Send + 'static,
    ) -> Pending<T> {
        let pending = self.seam.submit(request, self.timeout);
        pending.then(|response| Ok(pick(response).expect("a request is answered in kind")))
    }
}

/// A timer that fulfills a promise.
struct Delay {
    at: Instant,
    promise: Option<Promise>,
}

impl Task for Delay {
    fn step(&mut self, now: Instant) -> Option<Instant> {
        if now < self.at {
            return Some(self.at);
        }
        if let Some(promise) = self.promise.take() {
            promise.keep(Ok(Response::Done));
        }
        None
    }
}
