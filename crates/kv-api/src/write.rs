//! Put and delete requests.

use bytes::Bytes;

use crate::validate::check_key;
use crate::{
    CommandRequest, KeySpan, KeyValue, KeyVisitor, KvError, Limits, ResponseHeader, prefix_end,
};

/// Sets the value of one key.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PutRequest {
    /// The key; must not be empty.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The value; may be empty.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
    /// The lease to attach the key to; 0 for none.
    #[prost(int64, tag = "3")]
    pub lease: i64,
    /// Whether to return the previous key and value.
    #[prost(bool, tag = "4")]
    pub prev_kv: bool,
    /// Whether to keep the current value; `value` must then be empty and the key must exist.
    #[prost(bool, tag = "5")]
    pub ignore_value: bool,
    /// Whether to keep the current lease; `lease` must then be 0 and the key must exist.
    #[prost(bool, tag = "6")]
    pub ignore_lease: bool,
}

impl PutRequest {
    /// Creates a request that sets `key` to `value`, without a lease.
    pub fn new(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self { key: key.into(), value: value.into(), ..Self::default() }
    }

    /// Attaches the key to a lease, given by its id or by a value that converts into it.
    #[must_use]
    pub fn lease(mut self, lease: impl Into<i64>) -> Self {
        self.lease = lease.into();
        self
    }

    /// Keeps the lease that the key has; the key must exist.
    #[must_use]
    pub fn keep_lease(mut self) -> Self {
        self.ignore_lease = true;
        self
    }

    /// Keeps the value that the key has. The key must exist, and the value of this request must be
    /// empty.
    #[must_use]
    pub fn keep_value(mut self) -> Self {
        self.ignore_value = true;
        self
    }

    /// Requests the previous key and value.
    #[must_use]
    pub fn prev_kv(mut self) -> Self {
        self.prev_kv = true;
        self
    }
}

impl CommandRequest for PutRequest {
    fn check(&self, limits: &Limits) -> Result<(), KvError> {
        check_key(&self.key)?;
        let key = self.key.len() as u64;
        let value = self.value.len() as u64;
        if key > u64::from(limits.key_bytes_max) {
            return Err(KvError::KeyTooLarge { size: key, limit: limits.key_bytes_max });
        }
        if value > u64::from(limits.value_bytes_max) {
            return Err(KvError::ValueTooLarge { size: value, limit: limits.value_bytes_max });
        }
        if self.ignore_value && !self.value.is_empty() {
            return Err(KvError::ValueProvided);
        }
        if self.ignore_lease && self.lease != 0 {
            return Err(KvError::LeaseProvided);
        }
        Ok(())
    }

    fn space_cost(&self) -> u64 {
        PUT_COST + (self.key.len() + self.value.len()) as u64
    }

    fn visit_keys(&mut self, visit: &mut KeyVisitor<'_>) {
        visit(&mut self.key, None);
    }
}

/// The response to a [`PutRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PutResponse {
    /// The response header, with the revision of the put.
    #[prost(message, required, tag = "1")]
    pub header: ResponseHeader,
    /// The previous key and value, if requested and if the key existed.
    #[prost(message, optional, tag = "2")]
    pub prev_kv: Option<KeyValue>,
}

/// Deletes the keys of a range.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteRangeRequest {
    /// The first key; must not be empty.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The end of the range, as in [`RangeRequest`](crate::RangeRequest).
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// Whether to return the deleted keys and values.
    #[prost(bool, tag = "3")]
    pub prev_kv: bool,
}

impl DeleteRangeRequest {
    /// Creates a request that deletes one key.
    pub fn key(key: impl Into<Bytes>) -> Self {
        Self { key: key.into(), ..Self::default() }
    }

    /// Creates a request that deletes every key with a prefix, which must not be empty.
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        let key = prefix.into();
        let range_end = if key.is_empty() { Bytes::new() } else { prefix_end(&key) };
        Self { key, range_end, prev_kv: false }
    }

    /// Requests the deleted keys and values.
    #[must_use]
    pub fn prev_kv(mut self) -> Self {
        self.prev_kv = true;
        self
    }

    /// Returns the keys to delete.
    #[doc(hidden)]
    pub fn span(&self) -> KeySpan {
        KeySpan::new(&self.key, &self.range_end)
    }
}

impl CommandRequest for DeleteRangeRequest {
    fn check(&self, _limits: &Limits) -> Result<(), KvError> {
        check_key(&self.key)
    }

    fn visit_keys(&mut self, visit: &mut KeyVisitor<'_>) {
        visit(&mut self.key, Some(&mut self.range_end));
    }
}

/// The response to a [`DeleteRangeRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteRangeResponse {
    /// The response header. Its revision is that of the deletion, or the current one if nothing was
    /// deleted.
    #[prost(message, required, tag = "1")]
    pub header: ResponseHeader,
    /// The number of deleted keys.
    #[prost(int64, tag = "2")]
    pub deleted: i64,
    /// The deleted keys and values in key order, if requested.
    #[prost(message, repeated, tag = "3")]
    pub prev_kvs: Vec<KeyValue>,
}

/// The bytes counted for a put in addition to its key and value.
const PUT_COST: u64 = 256;
