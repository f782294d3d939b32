//! The checks that etcd makes before it proposes or executes a request.

use bytes::Bytes;

use crate::overlap::check_branch;
use crate::{
    CommandRequest, KvError, Limits, OpRequest, Query, RangeRequest, RequestOp, SortOrder,
    SortTarget, TxnRequest, ViewQuery, WatchPosition, WatchQuery, check_v2_path,
};

impl Query {
    /// Checks a query of a remote client, as the methods of a handle check their arguments. The
    /// member chooses the size of pages, and checks revisions against its state.
    ///
    /// # Errors
    ///
    /// The error that such a method returns; [`KvError::MalformedCommand`] for a query that no
    /// method builds.
    pub fn validate(&self, limits: &Limits) -> Result<(), KvError> {
        match self {
            Self::Range(read) => read.range.validate(limits),
            Self::ReadTxn(txn) if !txn.is_read_only() => Err(KvError::NotReadOnly),
            Self::ReadTxn(txn) => txn.validate(limits),
            Self::Watch(query) | Self::WatchNow(query) => check_watch(query),
            Self::V2(read) => check_v2_path(&read.path),
            Self::V2Wait(wait) => check_v2_path(&wait.path),
            Self::View(ViewQuery::History(query)) => match query.from {
                Some(from) if from.revision < 0 || from.event < 0 => Err(KvError::MalformedCommand),
                _ => Ok(()),
            },
            Self::Known(query) => match **query {
                // A wait for events must not pass for a short request.
                Self::Known(_) | Self::Watch(_) | Self::V2Wait(_) => Err(KvError::MalformedCommand),
                _ => query.validate(limits),
            },
            Self::View(
                ViewQuery::Diff(_)
                | ViewQuery::RevisionAt(_)
                | ViewQuery::Usage { .. }
                | ViewQuery::Delivery(_)
                | ViewQuery::Ttl(_),
            )
            | Self::Hash(_)
            | Self::LeaseTimeToLive(_)
            | Self::Leases
            | Self::Alarms
            | Self::Members
            | Self::GarbageCollection(_)
            | Self::Auth(_)
            | Self::TimeOfDay
            | Self::Gateway(_)
            | Self::HealthReport => Ok(()),
        }
    }
}

fn check_watch(query: &WatchQuery) -> Result<(), KvError> {
    let WatchPosition { revision, event } = query.from;
    if query.span.is_empty() {
        return Err(KvError::EmptyWatchRange);
    }
    if revision < 0 {
        return Err(KvError::Compacted { requested: revision, compact_revision: 0 });
    }
    if event < 0 { Err(KvError::MalformedCommand) } else { Ok(()) }
}

impl RangeRequest {
    /// Checks the request's fields. `_limits` is not used: ranges have no limits.
    ///
    /// # Errors
    ///
    /// [`KvError::EmptyKey`], even if a range end is given; [`KvError::InvalidSortOption`].
    #[doc(hidden)]
    pub fn validate(&self, _limits: &Limits) -> Result<(), KvError> {
        check_range(self)
    }
}

impl TxnRequest {
    /// Checks the transaction's fields, nested transactions included.
    ///
    /// # Errors
    ///
    /// - [`KvError::TooManyOperations`], [`KvError::TooDeep`]: see [`Limits`].
    /// - [`KvError::EmptyKey`] for a compare or an operation without a key.
    /// - [`KvError::KeyNotFound`] for an empty operation.
    /// - [`KvError::KeyTooLarge`], [`KvError::ValueTooLarge`], [`KvError::ValueProvided`],
    ///   [`KvError::LeaseProvided`], [`KvError::InvalidSortOption`] for an operation.
    /// - [`KvError::DuplicateKey`] if one branch puts a key twice, or puts and deletes it.
    #[doc(hidden)]
    pub fn validate(&self, limits: &Limits) -> Result<(), KvError> {
        check_txn(self, limits, limits.txn_ops_max, Limits::TXN_DEPTH_MAX)?;
        let count = parts(self);
        let limit = limits.txn_parts_max();
        if count > u64::from(limit) {
            return Err(KvError::TooManyOperations { count, limit });
        }
        check_branch(&self.success)?;
        check_branch(&self.failure)
    }
}

/// Counts the compares and operations, nested ones included.
fn parts(txn: &TxnRequest) -> u64 {
    let nested = txn.success.iter().chain(&txn.failure).map(|op| match &op.request {
        Some(OpRequest::Txn(nested)) => 1 + parts(nested),
        _ => 1,
    });
    txn.compare.len() as u64 + nested.sum::<u64>()
}

fn check_txn(
    txn: &TxnRequest,
    limits: &Limits,
    ops_max: u32,
    depth_left: u32,
) -> Result<(), KvError> {
    if depth_left == 0 {
        return Err(KvError::TooDeep { limit: Limits::TXN_DEPTH_MAX });
    }
    let count = txn.compare.len().max(txn.success.len()).max(txn.failure.len()) as u64;
    if count > u64::from(ops_max) {
        // The transactions around it have used the rest.
        let count = count + u64::from(limits.txn_ops_max - ops_max);
        return Err(KvError::TooManyOperations { count, limit: limits.txn_ops_max });
    }
    // The check above keeps the count within the limit, which is a u32.
    let nested_max = ops_max - count as u32;
    for compare in &txn.compare {
        check_key(&compare.key)?;
    }
    for op in txn.success.iter().chain(&txn.failure) {
        check_op(op, limits, nested_max, depth_left - 1)?;
    }
    Ok(())
}

fn check_op(op: &RequestOp, limits: &Limits, ops_max: u32, depth_left: u32) -> Result<(), KvError> {
    match &op.request {
        None => Err(KvError::KeyNotFound),
        Some(OpRequest::Range(request)) => check_range(request),
        Some(OpRequest::Put(request)) => request.check(limits),
        Some(OpRequest::DeleteRange(request)) => request.check(limits),
        Some(OpRequest::Txn(request)) => check_txn(request, limits, ops_max, depth_left),
    }
}

fn check_range(request: &RangeRequest) -> Result<(), KvError> {
    check_key(&request.key)?;
    if !SortOrder::is_valid(request.sort_order) || !SortTarget::is_valid(request.sort_target) {
        return Err(KvError::InvalidSortOption);
    }
    Ok(())
}

pub(crate) fn check_key(key: &Bytes) -> Result<(), KvError> {
    if key.is_empty() { Err(KvError::EmptyKey) } else { Ok(()) }
}

/// Checks a key that every member keeps in memory.
pub(crate) fn check_name(key: &[u8]) -> Result<(), KvError> {
    let limit = Limits::PREFIX_SIZE_MAX;
    if key.len() > limit as usize {
        return Err(KvError::KeyTooLarge { size: key.len() as u64, limit });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use crate::{Command, Compare, CompareResult, DeleteRangeRequest, PutRequest, TargetUnion};

    fn check(command: impl Into<Command>, expected: Result<(), KvError>) {
        let command = command.into();
        assert_eq!(command.validate(&Limits::default()), expected, "{command:?}");
    }

    fn txn(ops: Vec<RequestOp>) -> TxnRequest {
        TxnRequest { compare: vec![], success: ops, failure: vec![] }
    }

    fn range(request: RangeRequest) -> TxnRequest {
        txn(vec![request.into()])
    }

    #[test]
    fn invalid_puts_and_deletions_are_refused() {
        check(PutRequest::new("", "v"), Err(KvError::EmptyKey));
        check(DeleteRangeRequest::default(), Err(KvError::EmptyKey));
        check(DeleteRangeRequest::key("k"), Ok(()));
        let put = PutRequest { ignore_value: true, ..PutRequest::new("k", "v") };
        check(put, Err(KvError::ValueProvided));
        let put = PutRequest { ignore_lease: true, lease: 1, ..PutRequest::new("k", "v") };
        check(put, Err(KvError::LeaseProvided));
    }

    #[test]
    fn sizes() {
        let overhead = Command::from(PutRequest::new("k", vec![0; 1_500_000])).encoded_len();
        let value = vec![0; 1_572_864 - (overhead - 1_500_000)];
        check(PutRequest::new("k", value.clone()), Ok(()));
        let error = KvError::RequestTooLarge { size: 1_572_865, limit: 1_572_864 };
        check(PutRequest::new("kk", value), Err(error));
    }

    #[test]
    fn operations_of_a_transaction() {
        check(TxnRequest::default(), Ok(()));
        check(txn(vec![RequestOp::default()]), Err(KvError::KeyNotFound));
        check(range(RangeRequest::default()), Err(KvError::EmptyKey));
        let request = RangeRequest { range_end: "z".into(), ..RangeRequest::default() };
        check(range(request), Err(KvError::EmptyKey));
        let request = RangeRequest { sort_order: 3, ..RangeRequest::key("k") };
        check(range(request), Err(KvError::InvalidSortOption));
        let request = RangeRequest { sort_target: 5, ..RangeRequest::key("k") };
        check(range(request), Err(KvError::InvalidSortOption));
        let compare = Compare::key("", CompareResult::Equal, TargetUnion::Version(0));
        check(TxnRequest { compare: vec![compare], ..txn(vec![]) }, Err(KvError::EmptyKey));
        let twice = vec![PutRequest::new("k", "1").into(), PutRequest::new("k", "2").into()];
        check(txn(twice), Err(KvError::DuplicateKey));
    }

    #[test]
    fn count_of_operations() {
        let ranges = |count| vec![RequestOp::from(RangeRequest::key("k")); count];
        check(txn(ranges(128)), Ok(()));
        let error = KvError::TooManyOperations { count: 129, limit: 128 };
        check(txn(ranges(129)), Err(error.clone()));
        check(TxnRequest { failure: ranges(129), ..txn(vec![]) }, Err(error.clone()));
        let compare = Compare::key("k", CompareResult::Equal, TargetUnion::Version(0));
        check(TxnRequest { compare: vec![compare; 129], ..txn(vec![]) }, Err(error));

        let outer = |inner: usize| {
            let mut ops = ranges(99);
            ops.push(txn(ranges(inner)).into());
            txn(ops)
        };
        check(outer(28), Ok(()));
        check(outer(29), Err(KvError::TooManyOperations { count: 129, limit: 128 }));
    }

    #[test]
    fn depth_of_transactions() {
        let nested = |depth: usize| {
            (1..depth).fold(range(RangeRequest::key("k")), |inner, _| txn(vec![inner.into()]))
        };
        let deepest = Command::from(nested(32));
        check(deepest.clone(), Ok(()));
        let decoded = Command::decode(&deepest.to_payload());
        assert_eq!(decoded, Some(deepest));
        check(nested(33), Err(KvError::TooDeep { limit: 32 }));
    }

    #[test]
    fn errors_have_the_texts_and_codes_of_etcd() {
        let table = [
            (KvError::EmptyKey, 3, "etcdserver: key is not provided"),
            (KvError::LeaseNotFound { lease: 7 }, 5, "etcdserver: requested lease not found"),
            (
                KvError::Compacted { requested: 1, compact_revision: 2 },
                11,
                "etcdserver: mvcc: required revision has been compacted",
            ),
        ];
        for (error, code, text) in table {
            assert_eq!((error.grpc_code(), error.etcd_message()), (code, text));
            assert!(!error.is_retryable() && !error.is_outcome_unknown());
        }
    }

    #[test]
    fn messages_have_the_field_numbers_of_etcd() {
        let put = PutRequest {
            lease: 3,
            prev_kv: true,
            ignore_value: true,
            ignore_lease: true,
            ..PutRequest::new("k", "v")
        };
        let bytes = b"\x0a\x01k\x12\x01v\x18\x03\x20\x01\x28\x01\x30\x01";
        assert_eq!(put.encode_to_vec(), bytes);
        let command = Command::from(put);
        assert_eq!(command.to_payload(), [b"\x22\x0e", &bytes[..]].concat());
        let compare = Compare {
            range_end: "z".into(),
            ..Compare::key("a", CompareResult::NotEqual, TargetUnion::Lease(9))
        };
        assert_eq!(compare.encode_to_vec(), b"\x08\x03\x10\x04\x1a\x01a\x40\x09\x82\x04\x01z");
    }
}
