//! Transactions.

use bytes::Bytes;

use crate::extended::parse_number;
use crate::{
    CommandRequest, DeleteRangeRequest, DeleteRangeResponse, KeySpan, KeyValue, KeyVisitor,
    KvError, Limits, PutRequest, PutResponse, RangeRequest, RangeResponse, ResponseHeader,
};

/// The relation that a [`Compare`] requires.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum CompareResult {
    /// The key's field equals the given value.
    Equal = 0,
    /// The key's field is greater.
    Greater = 1,
    /// The key's field is less.
    Less = 2,
    /// They differ.
    NotEqual = 3,
}

/// The field of a key that a [`Compare`] checks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum CompareTarget {
    /// The version; 0 for a missing key.
    Version = 0,
    /// The create revision; 0 for a missing key.
    Create = 1,
    /// The mod revision; 0 for a missing key.
    Mod = 2,
    /// The value, by bytes. A comparison with a missing key always fails.
    Value = 3,
    /// The lease; 0 for none and for a missing key.
    Lease = 4,
}

/// The given value of a [`Compare`]. If its type does not match the target, 0 or the empty value is
/// used.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum TargetUnion {
    /// For [`CompareTarget::Version`].
    #[prost(int64, tag = "4")]
    Version(i64),
    /// For [`CompareTarget::Create`].
    #[prost(int64, tag = "5")]
    CreateRevision(i64),
    /// For [`CompareTarget::Mod`].
    #[prost(int64, tag = "6")]
    ModRevision(i64),
    /// For [`CompareTarget::Value`].
    #[prost(bytes = "bytes", tag = "7")]
    Value(Bytes),
    /// For [`CompareTarget::Lease`].
    #[prost(int64, tag = "8")]
    Lease(i64),
}

/// A condition on the state before the transaction.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Compare {
    /// A [`CompareResult`]. A comparison with an unknown number always succeeds, as in etcd.
    #[prost(enumeration = "CompareResult", tag = "1")]
    pub result: i32,
    /// A [`CompareTarget`]. An unknown number compares as equal, as in etcd.
    #[prost(enumeration = "CompareTarget", tag = "2")]
    pub target: i32,
    /// The key, or the first key of a range; must not be empty.
    #[prost(bytes = "bytes", tag = "3")]
    pub key: Bytes,
    /// The value to compare with.
    #[prost(oneof = "TargetUnion", tags = "4, 5, 6, 7, 8")]
    pub target_union: Option<TargetUnion>,
    /// The end of the range, as in [`RangeRequest`]. Every key of the range must satisfy the
    /// condition; an empty range counts as a missing key.
    #[prost(bytes = "bytes", tag = "64")]
    pub range_end: Bytes,
}

impl Compare {
    /// Creates a comparison of one key. The target is derived from `target_union`.
    ///
    /// ```
    /// use quorate_kv_api::{Compare, CompareResult, CompareTarget, TargetUnion};
    /// let absent = Compare::key("k", CompareResult::Equal, TargetUnion::CreateRevision(0));
    /// assert_eq!(absent.target(), CompareTarget::Create);
    /// ```
    pub fn key(key: impl Into<Bytes>, result: CompareResult, target_union: TargetUnion) -> Self {
        let target = match target_union {
            TargetUnion::Version(_) => CompareTarget::Version,
            TargetUnion::CreateRevision(_) => CompareTarget::Create,
            TargetUnion::ModRevision(_) => CompareTarget::Mod,
            TargetUnion::Value(_) => CompareTarget::Value,
            TargetUnion::Lease(_) => CompareTarget::Lease,
        };
        Self {
            result: result.into(),
            target: target.into(),
            key: key.into(),
            target_union: Some(target_union),
            range_end: Bytes::new(),
        }
    }

    /// Returns the compared keys.
    #[doc(hidden)]
    pub fn span(&self) -> KeySpan {
        KeySpan::new(&self.key, &self.range_end)
    }
}

/// One operation of a transaction.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RequestOp {
    /// The operation. As in etcd, `None` is refused with [`KvError::KeyNotFound`].
    ///
    /// [`KvError::KeyNotFound`]: crate::KvError::KeyNotFound
    #[prost(oneof = "OpRequest", tags = "1, 2, 3, 4")]
    pub request: Option<OpRequest>,
}

/// The kinds of [`RequestOp`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum OpRequest {
    /// Reads keys, including earlier writes of the same transaction.
    #[prost(message, tag = "1")]
    Range(RangeRequest),
    /// Sets one key.
    #[prost(message, tag = "2")]
    Put(PutRequest),
    /// Deletes keys.
    #[prost(message, tag = "3")]
    DeleteRange(DeleteRangeRequest),
    /// Runs a nested transaction. Its compares see the state before the outermost transaction.
    #[prost(message, tag = "4")]
    Txn(TxnRequest),
}

impl RequestOp {
    fn space_cost(&self) -> u64 {
        match &self.request {
            Some(OpRequest::Put(request)) => request.space_cost(),
            Some(OpRequest::Txn(request)) => request.space_cost(),
            Some(OpRequest::Range(_) | OpRequest::DeleteRange(_)) | None => 0,
        }
    }

    fn visit_keys(&mut self, visit: &mut KeyVisitor<'_>) {
        match &mut self.request {
            Some(OpRequest::Range(request)) => {
                visit(&mut request.key, Some(&mut request.range_end));
            }
            Some(OpRequest::Put(request)) => request.visit_keys(visit),
            Some(OpRequest::DeleteRange(request)) => request.visit_keys(visit),
            Some(OpRequest::Txn(request)) => request.visit_keys(visit),
            None => {}
        }
    }
}

impl From<OpRequest> for RequestOp {
    fn from(request: OpRequest) -> Self {
        Self { request: Some(request) }
    }
}

impl From<RangeRequest> for RequestOp {
    fn from(request: RangeRequest) -> Self {
        OpRequest::Range(request).into()
    }
}

impl From<PutRequest> for RequestOp {
    fn from(request: PutRequest) -> Self {
        OpRequest::Put(request).into()
    }
}

impl From<DeleteRangeRequest> for RequestOp {
    fn from(request: DeleteRangeRequest) -> Self {
        OpRequest::DeleteRange(request).into()
    }
}

impl From<TxnRequest> for RequestOp {
    fn from(request: TxnRequest) -> Self {
        OpRequest::Txn(request).into()
    }
}

/// The response to one [`RequestOp`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ResponseOp {
    /// The response, of the same kind as the request.
    #[prost(oneof = "OpResponse", tags = "1, 2, 3, 4")]
    pub response: Option<OpResponse>,
}

/// The kinds of [`ResponseOp`]. Their headers contain only the revision; the header of a nested
/// transaction is present and empty.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum OpResponse {
    /// To a range.
    #[prost(message, tag = "1")]
    Range(RangeResponse),
    /// To a put.
    #[prost(message, tag = "2")]
    Put(PutResponse),
    /// To a deletion.
    #[prost(message, tag = "3")]
    DeleteRange(DeleteRangeResponse),
    /// To a nested transaction.
    #[prost(message, tag = "4")]
    Txn(TxnResponse),
}

impl From<OpResponse> for ResponseOp {
    fn from(response: OpResponse) -> Self {
        Self { response: Some(response) }
    }
}

/// Executes `success` if every compare succeeds, else `failure`. All writes get the same main
/// revision.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TxnRequest {
    /// The conditions; an empty list always succeeds.
    #[prost(message, repeated, tag = "1")]
    pub compare: Vec<Compare>,
    /// The operations to execute if all conditions hold.
    #[prost(message, repeated, tag = "2")]
    pub success: Vec<RequestOp>,
    /// The operations to execute if any condition fails.
    #[prost(message, repeated, tag = "3")]
    pub failure: Vec<RequestOp>,
}

impl CommandRequest for TxnRequest {
    fn check(&self, limits: &Limits) -> Result<(), KvError> {
        self.validate(limits)
    }

    fn space_cost(&self) -> u64 {
        let branch = |ops: &[RequestOp]| -> u64 { ops.iter().map(RequestOp::space_cost).sum() };
        branch(&self.success).max(branch(&self.failure))
    }

    fn visit_keys(&mut self, visit: &mut KeyVisitor<'_>) {
        for Compare { key, range_end, .. } in &mut self.compare {
            visit(key, Some(range_end));
        }
        for op in self.success.iter_mut().chain(&mut self.failure) {
            op.visit_keys(visit);
        }
    }
}

impl TxnRequest {
    /// Returns whether both branches contain only ranges, so that the transaction needs no log
    /// entry. A nested transaction always counts as a write, as in etcd.
    pub fn is_read_only(&self) -> bool {
        self.ops().all(|op| matches!(op.request, Some(OpRequest::Range(_))))
    }

    /// Returns whether a read-only transaction may be served from possibly stale state: it
    /// contains ranges, and all of them are serializable. Unlike in etcd, a transaction with
    /// compares only is linearizable, because it may decide whether a lock is still held.
    #[doc(hidden)]
    pub fn is_serializable(&self) -> bool {
        let is_local = |op: &RequestOp| match &op.request {
            Some(OpRequest::Range(range)) => range.serializable,
            _ => false,
        };
        self.ops().next().is_some() && self.ops().all(is_local)
    }

    fn ops(&self) -> impl Iterator<Item = &RequestOp> {
        self.success.iter().chain(&self.failure)
    }
}

/// The response to a [`TxnRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TxnResponse {
    /// The response header. Its revision is that of the transaction, or the current one if nothing
    /// was changed.
    #[prost(message, required, tag = "1")]
    pub header: ResponseHeader,
    /// Whether all compares succeeded.
    #[prost(bool, tag = "2")]
    pub succeeded: bool,
    /// One response for each operation of the executed branch, in order.
    #[prost(message, repeated, tag = "3")]
    pub responses: Vec<ResponseOp>,
}

impl TxnResponse {
    /// Returns the keys that the operation with this index in the executed branch has returned:
    /// those of a read, the new one of an `add` or `put_next`, or the requested previous ones.
    pub fn kvs(&self, index: usize) -> &[KeyValue] {
        match self.responses.get(index).and_then(|op| op.response.as_ref()) {
            Some(OpResponse::Range(range)) => &range.kvs,
            Some(OpResponse::Put(put)) => put.prev_kv.as_slice(),
            Some(OpResponse::DeleteRange(deleted)) => &deleted.prev_kvs,
            Some(OpResponse::Txn(_)) | None => &[],
        }
    }

    /// Returns the first of [`Self::kvs`].
    pub fn kv(&self, index: usize) -> Option<&KeyValue> {
        self.kvs(index).first()
    }

    /// Returns the value of [`Self::kv`] if it is a decimal number, such as the sum of an `add`.
    pub fn number(&self, index: usize) -> Option<i64> {
        parse_number(&self.kv(index)?.value)
    }

    /// Returns the number of keys that an operation has found or deleted; 0 for other operations.
    pub fn count(&self, index: usize) -> i64 {
        match self.responses.get(index).and_then(|op| op.response.as_ref()) {
            Some(OpResponse::Range(range)) => range.count,
            Some(OpResponse::DeleteRange(deleted)) => deleted.deleted,
            Some(OpResponse::Put(_) | OpResponse::Txn(_)) | None => 0,
        }
    }

    /// Returns the response of an operation that is a nested transaction.
    pub fn nested(&self, index: usize) -> Option<&Self> {
        match self.responses.get(index)?.response.as_ref()? {
            OpResponse::Txn(nested) => Some(nested),
            OpResponse::Range(_) | OpResponse::Put(_) | OpResponse::DeleteRange(_) => None,
        }
    }
}
