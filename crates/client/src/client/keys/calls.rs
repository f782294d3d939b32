//! Reads and writes of keys.

use bytes::Bytes;
use quorate_kv_api::{
    DeleteRangeRequest, DeleteRangeResponse, KeyValue, PutRequest, PutResponse, Query,
    RangeResponse, Read, Response,
};

use crate::client::Client;
use crate::client::base::pending::Pending;
use crate::client::keys::request::Range;

impl Client {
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
    /// if the request uses `keep_value` or `keep_lease` and the key does not exist.
    pub fn put_with(&self, request: PutRequest) -> Pending<PutResponse> {
        self.write(request)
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
            range = range.limit(1).without_count();
        }
        self.read(range, |response| response.kvs.into_iter().next())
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
        self.write(request)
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

    fn read<T: 'static>(
        &self,
        range: Range,
        pick: impl FnOnce(RangeResponse) -> T + Send + 'static,
    ) -> Pending<T> {
        if let Some(fault) = range.fault() {
            return Pending::ready(Err(fault.into()));
        }
        let Range { request: range, at_least, by_clock, is_counted, staleness_max, .. } = range;
        let is_part = !is_counted && !range.count_only;
        let read = Read { range, at_least, by_clock, is_part };
        match staleness_max.filter(|_| !read.range.serializable) {
            Some(max) => self.read_within(max, read, |read| self.read_with(read, pick)),
            None => self.read_with(read, pick),
        }
    }

    fn read_with<T: 'static>(
        &self,
        read: Read,
        pick: impl FnOnce(RangeResponse) -> T + Send + 'static,
    ) -> Pending<T> {
        if let Err(refused) = read.range.validate(self.backend.limits()) {
            return Pending::ready(Err(refused.into()));
        }
        self.query(Query::Range(read), move |response| match response {
            Response::Range(range) => Some(pick(range)),
            _ => None,
        })
    }
}
