//! Builders of requests: which keys to read, what to compare, what to write.

mod compare;

use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::extended::PutOptions;
use quorate_kv_api::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, SortOrder, SortTarget, prefix_end,
};

use crate::client::keys::origin::{KeyOrigin, TxnFault};

pub use self::compare::{Comparand, create_revision, lease, mod_revision, value, version};

/// A range of keys to read, with the revision, the order and the consistency of the read.
///
/// ```
/// use quorate::Range;
/// let newest = Range::prefix("job/").limit(10).keys_only();
/// let then = Range::key("job/7").revision(42).local();
/// # let _ = (newest, then);
/// ```
///
/// The builder methods below change the request only. Each of them is used as in this example:
///
/// ```
/// use quorate::Range;
/// use quorate::api::{SortOrder, SortTarget};
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let first = node.put("job/1", "a").wait()?.header.revision;
/// let second = node.put("job/2", "b").wait()?.header.revision;
/// let count = |range: Range| node.range(range).wait().map(|found| found.count);
/// assert_eq!(count(Range::all())?, 2);
/// assert_eq!(count(Range::between("job/1", "job/2"))?, 1);
/// assert_eq!(count(Range::prefix("job/").revision(first))?, 1);
/// assert_eq!(count(Range::prefix("job/").count_only())?, 2);
///
/// let keys = |range: Range| node.list(range.keys_only()).wait().map(|found| found.len());
/// assert_eq!(keys(Range::prefix("job/").min_mod_revision(second))?, 1);
/// assert_eq!(keys(Range::prefix("job/").max_mod_revision(first))?, 1);
/// assert_eq!(keys(Range::prefix("job/").min_create_revision(second))?, 1);
/// assert_eq!(keys(Range::prefix("job/").max_create_revision(first))?, 1);
///
/// let latest = Range::prefix("job/").sort(SortTarget::Mod, SortOrder::Descend).limit(1);
/// assert_eq!(&node.get(latest).wait()?.unwrap().key[..], b"job/2");
/// assert_eq!(&node.get(Range::key("job/2").at_least(second)).wait()?.unwrap().value[..], b"b");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct Range {
    pub(crate) request: RangeRequest,
    /// The minimum revision of the member's own state, for a read from that state.
    pub(crate) at_least: Option<i64>,
    /// Whether a leader may respond under its leader lease.
    pub(crate) by_clock: bool,
    pub(crate) is_counted: bool,
    /// How stale the result may be, unless the request is `serializable`.
    pub(crate) staleness_max: Option<Duration>,
    /// Whether [`Self::limit`] was given no key. A request of etcd means all keys by that.
    has_zero_limit: bool,
}

impl Range {
    /// Selects no key, for the revision in the header. It needs no permission.
    #[doc(hidden)]
    pub fn header_only() -> Self {
        RangeRequest::header_only().into()
    }

    /// Returns whether it has a bound for the revisions of its keys.
    pub(crate) fn is_filtered(&self) -> bool {
        let request = &self.request;
        request.min_mod_revision != 0
            || request.max_mod_revision != 0
            || request.min_create_revision != 0
            || request.max_create_revision != 0
    }

    /// Creates a range of one key.
    ///
    /// ```
    /// # use quorate::Range;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("a", "1").wait()?;
    /// node.put("b", "2").wait()?;
    /// assert_eq!(node.range(Range::key("a")).wait()?.count, 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn key(key: impl Into<Bytes>) -> Self {
        RangeRequest::key(key).into()
    }

    /// Creates a range of all keys that start with `prefix`; an empty prefix means all keys.
    ///
    /// ```
    /// # use quorate::Range;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("jobs/1", "").wait()?;
    /// assert_eq!(node.range(Range::prefix("jobs/")).wait()?.count, 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        let prefix = prefix.into();
        if prefix.is_empty() {
            return Self::all();
        }
        let end = prefix_end(&prefix);
        Self::between(prefix, end)
    }

    /// Creates a range of the keys from `start` (included) to `end` (excluded).
    ///
    /// ```
    /// # use quorate::Range;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("a", "1").wait()?;
    /// node.put("b", "2").wait()?;
    /// assert_eq!(node.range(Range::between("a", "b")).wait()?.count, 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn between(start: impl Into<Bytes>, end: impl Into<Bytes>) -> Self {
        let mut range = Self::key(start);
        range.request.range_end = end.into();
        range
    }

    /// Creates a range of all keys.
    ///
    /// ```
    /// # use quorate::Range;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("a", "1").wait()?;
    /// node.put("b", "2").wait()?;
    /// assert_eq!(node.range(Range::all()).wait()?.count, 2);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn all() -> Self {
        Self::between(&b"\0"[..], &b"\0"[..])
    }

    /// Limits the number of keys in the response, which says whether there are more. A read with a
    /// limit below 1 is refused; for all keys, set none.
    ///
    /// ```
    /// # use quorate::Range;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("a", "1").wait()?;
    /// node.put("b", "2").wait()?;
    /// assert!(node.range(Range::all().limit(1)).wait()?.more);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn limit(mut self, limit: i64) -> Self {
        self.request.limit = limit;
        self.has_zero_limit = limit < 1;
        self
    }

    /// Sets a limit, unless it is 0.
    #[cfg(feature = "serde")]
    pub(crate) fn limit_or_all(self, limit: usize) -> Self {
        if limit == 0 { self } else { self.limit(i64::try_from(limit).unwrap_or(i64::MAX)) }
    }

    /// Returns why the range is refused.
    pub(crate) fn fault(&self) -> Option<TxnFault> {
        self.has_zero_limit.then_some(TxnFault::ZeroLimit)
    }

    /// Leaves the keys beyond the limit uncounted: `count` is the number of returned keys, and
    /// `more` says whether there are others. Otherwise the first such read after a member was
    /// opened visits the whole range. It has no effect with [`Self::count_only`], or in a
    /// transaction.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("a", "").wait()?;
    /// node.put("b", "").wait()?;
    /// let page = node.range(quorate::Range::all().limit(1).without_count()).wait()?;
    /// assert_eq!((page.count, page.more), (1, true));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn without_count(mut self) -> Self {
        self.is_counted = false;
        self
    }

    /// Reads the store as it was at `revision`. Zero or less means the newest revision.
    ///
    /// ```
    /// # use quorate::Range;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let revision = node.put("a", "1").wait()?.header.revision;
    /// node.delete("a").wait()?;
    /// assert!(node.get(Range::key("a").revision(revision)).wait()?.is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn revision(mut self, revision: i64) -> Self {
        self.request.revision = revision;
        self
    }

    /// Omits the values from the response.
    ///
    /// ```
    /// # use quorate::Range;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("a", "1").wait()?;
    /// assert_eq!(node.range(Range::all().keys_only()).wait()?.kvs[0].value, "");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn keys_only(mut self) -> Self {
        self.request.keys_only = true;
        self
    }

    /// Returns only the number of keys.
    ///
    /// ```
    /// # use quorate::Range;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("a", "1").wait()?;
    /// let found = node.range(Range::all().count_only()).wait()?;
    /// assert_eq!((found.count, found.kvs.len()), (1, 0));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn count_only(mut self) -> Self {
        self.request.count_only = true;
        self
    }

    /// Sorts the response by `target`. The default order is by ascending keys.
    ///
    /// An order by key is the direction of the scan, so a limit ends it. Any other order reads the
    /// whole range, and keeps only the limit in memory.
    ///
    /// ```
    /// # use quorate::Range;
    /// # use quorate::api::{SortOrder, SortTarget};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("a", "1").wait()?;
    /// node.put("b", "2").wait()?;
    /// let backwards = Range::all().sort(SortTarget::Key, SortOrder::Descend);
    /// assert_eq!(node.range(backwards).wait()?.kvs[0].key, "b");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn sort(mut self, target: SortTarget, order: SortOrder) -> Self {
        self.request.set_sort_target(target);
        self.request.set_sort_order(order);
        self
    }

    /// Reads from this member's own state, without contacting a quorum: fast, available without a
    /// leader, and possibly stale. The header of the response has the revision that was read.
    ///
    /// ```
    /// # use quorate::Range;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("a", "1").wait()?;
    /// assert!(node.get(Range::key("a").local()).wait()?.is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn local(mut self) -> Self {
        self.request.serializable = true;
        self.at_least = None;
        self.by_clock = false;
        self
    }

    /// Reads from this member's own state as soon as it has reached `revision`: as fast as
    /// [`Self::local`] while the member keeps up, and never older than what the caller has seen
    /// elsewhere. The read fails with [`Error::TimedOut`](crate::Error::TimedOut) if the member
    /// does not reach the revision within the request timeout, and as compacted if the cluster has
    /// continued from its archive without that revision.
    ///
    /// ```
    /// # use quorate::Range;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let revision = node.put("a", "1").wait()?.header.revision;
    /// assert!(node.get(Range::key("a").at_least(revision)).wait()?.is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn at_least(mut self, revision: i64) -> Self {
        self.request.serializable = true;
        self.at_least = Some(revision);
        self.by_clock = false;
        self
    }

    /// Allows a lease read: a leader that heard from a quorum within the last half of an election
    /// timeout responds immediately, without contacting other members. (This is Raft's leader
    /// lease; it has nothing to do with the leases on keys.) On followers, and once in half an
    /// election timeout on the leader, the read is an ordinary one, with a round trip to a quorum.
    ///
    /// The read is linearizable, as it is without this option, **provided that clocks keep their
    /// rates**: no member's clock may run at twice the speed of another member's or faster, or stop
    /// while others run, and all members must have the same
    /// `election_timeout`. Jumps of the time of day do no harm.
    /// Suspending a machine or migrating a virtual machine may stop its clock; a read may then be
    /// stale. Reads without this option do not depend on clocks, so leave it out unless the round
    /// trip is the bottleneck.
    ///
    /// It has no effect in a transaction, which always contacts a quorum.
    ///
    /// ```
    /// use quorate::{Config, MemoryData, Node, Range};
    /// # let db = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// db.put("k", "v").wait()?;
    /// let found = db.range(Range::key("k").lease_read()).wait()?;
    /// assert_eq!(found.kvs.len(), 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn lease_read(mut self) -> Self {
        self.request.serializable = false;
        self.at_least = None;
        self.by_clock = true;
        self.staleness_max = None;
        self
    }

    /// Accepts a result that may lack the writes of the last `staleness`, but none before.
    ///
    /// The member responds from its own state if a quorum has confirmed such a read within that
    /// time, and asks a quorum otherwise. So about one read in each period waits, and a member that
    /// is cut off fails instead of serving older data. In a transaction this has no effect.
    ///
    /// ```
    /// use std::time::Duration;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let recent = quorate::Range::key("color").max_staleness(Duration::from_secs(2));
    /// assert!(node.get(recent).wait()?.is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn max_staleness(mut self, staleness: Duration) -> Self {
        self.request.serializable = false;
        self.at_least = None;
        self.by_clock = false;
        self.staleness_max = Some(staleness);
        self
    }

    /// Keeps only keys that were last put at `revision` or later. As in etcd, the filters by
    /// revision do not change [`RangeResponse::count`](crate::api::RangeResponse::count). 0
    /// disables this filter and the following ones.
    ///
    /// ```
    /// # use quorate::Range;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let revision = node.put("a", "1").wait()?.header.revision;
    /// assert!(node.get(Range::all().min_mod_revision(revision + 1)).wait()?.is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn min_mod_revision(mut self, revision: i64) -> Self {
        self.request.min_mod_revision = revision;
        self
    }

    /// Keeps only keys that were last put at `revision` or earlier.
    ///
    /// ```
    /// # use quorate::Range;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let revision = node.put("a", "1").wait()?.header.revision;
    /// node.put("a", "2").wait()?;
    /// assert!(node.get(Range::all().max_mod_revision(revision)).wait()?.is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn max_mod_revision(mut self, revision: i64) -> Self {
        self.request.max_mod_revision = revision;
        self
    }

    /// Keeps only keys that were created at `revision` or later.
    ///
    /// ```
    /// # use quorate::Range;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let revision = node.put("a", "1").wait()?.header.revision;
    /// node.put("a", "2").wait()?;
    /// assert!(node.get(Range::all().min_create_revision(revision + 1)).wait()?.is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn min_create_revision(mut self, revision: i64) -> Self {
        self.request.min_create_revision = revision;
        self
    }

    /// Keeps only keys that were created at `revision` or earlier.
    ///
    /// ```
    /// # use quorate::Range;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let revision = node.put("a", "1").wait()?.header.revision;
    /// node.put("a", "2").wait()?;
    /// assert!(node.get(Range::all().max_create_revision(revision)).wait()?.is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn max_create_revision(mut self, revision: i64) -> Self {
        self.request.max_create_revision = revision;
        self
    }
}

impl From<RangeRequest> for Range {
    fn from(request: RangeRequest) -> Self {
        Self {
            request,
            at_least: None,
            by_clock: false,
            is_counted: true,
            staleness_max: None,
            has_zero_limit: false,
        }
    }
}

/// Converts everything that a key can be made of into a range of that key.
macro_rules! keys {
    ($($key:ty),*) => {
        $(
            impl From<$key> for Range {
                fn from(key: $key) -> Self {
                    Self::key(key)
                }
            }
        )*
    };
}

keys!(Bytes, Vec<u8>, String);

/// Does the same for borrowed keys, which it copies.
macro_rules! borrowed_keys {
    ($($key:ty),*) => {
        $(
            impl From<&$key> for Range {
                fn from(key: &$key) -> Self {
                    Self::key(Bytes::copy_from_slice(key.as_ref()))
                }
            }
        )*
    };
}

borrowed_keys!(Bytes, Vec<u8>, String, str, [u8]);

/// An operation of a transaction, created by [`put`], [`delete`], [`range`], [`add`](crate::add),
/// [`put_with_ttl`](crate::put_with_ttl), [`put_next`](crate::put_next) or
/// [`nested`](crate::nested).
#[derive(Clone, PartialEq, Debug)]
pub struct TxnOp {
    pub(crate) request: RequestOp,
    /// The minimum revision of the member's own state when the transaction begins.
    pub(crate) at_least: Option<i64>,
    /// The options of its first puts.
    pub(crate) options: Vec<PutOptions>,
    pub(crate) origin: KeyOrigin,
    /// Why no transaction accepts it.
    pub(crate) fault: Option<TxnFault>,
}

impl TxnOp {
    pub(crate) fn put_with(put: PutRequest, options: PutOptions) -> Self {
        Self { options: vec![options], ..put.into() }
    }

    /// Notes that its keys are those of `client`.
    #[cfg(feature = "serde")]
    pub(crate) fn with_keys_of(self, client: &crate::Client) -> Self {
        Self { origin: KeyOrigin::of(client), ..self }
    }
}

impl From<RequestOp> for TxnOp {
    fn from(request: RequestOp) -> Self {
        Self { request, at_least: None, options: Vec::new(), origin: KeyOrigin::Any, fault: None }
    }
}

impl From<PutRequest> for TxnOp {
    fn from(put: PutRequest) -> Self {
        RequestOp::from(put).into()
    }
}

impl From<DeleteRangeRequest> for TxnOp {
    fn from(delete: DeleteRangeRequest) -> Self {
        RequestOp::from(delete).into()
    }
}

impl From<Range> for TxnOp {
    fn from(range: Range) -> Self {
        let fault = range.fault();
        let Range { request, at_least, .. } = range;
        Self { at_least, fault, ..RequestOp::from(request).into() }
    }
}

/// Creates a put of `value` under `key`, for [`Client::put_with`](crate::Client::put_with) or a
/// transaction.
///
/// ```
/// let put = quorate::put("hosts/a", "10.0.0.1").lease(7).prev_kv();
/// assert_eq!(put.lease, 7);
/// ```
pub fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> PutRequest {
    PutRequest::new(key, value)
}

/// Creates a deletion of `key`, for [`Client::delete_with`](crate::Client::delete_with) or a
/// transaction.
///
/// ```
/// use quorate::{delete, put};
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let moved = node.txn().then(put("new", "x")).then(delete("old")).commit().wait()?;
/// assert!(moved.succeeded);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn delete(key: impl Into<Bytes>) -> DeleteRangeRequest {
    DeleteRangeRequest::key(key)
}

/// Creates a deletion of all keys that start with `prefix`, which must not be empty.
///
/// ```
/// use quorate::{delete_prefix, put};
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let reset = node.txn().then(delete_prefix("job/")).then(put("jobs", "0"));
/// assert!(reset.commit().wait()?.succeeded);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn delete_prefix(prefix: impl Into<Bytes>) -> DeleteRangeRequest {
    DeleteRangeRequest::prefix(prefix)
}

/// Creates a read for a transaction. With [`Range::at_least`], the whole transaction waits until
/// the member has reached that revision.
///
/// ```
/// use quorate::{Range, range};
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let both = node.txn().then(range(Range::key("a"))).then(range(Range::key("b")));
/// assert_eq!(both.commit().wait()?.responses.len(), 2);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn range(range: Range) -> TxnOp {
    range.into()
}
