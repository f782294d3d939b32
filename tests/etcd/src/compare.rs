//! Rules about which responses count as equal.
//!
//! Responses are compared field by field after `normalise`, which removes everything that two
//! stores can never have in common; the reason is given at each place. Where Quorate follows other
//! rules than the etcd that it is compared with, a [`Rule`] defines which ones, and when it
//! applies. Everything else is a difference.

use quorate_kv_api::{
    KeyValue, KvError, OpRequest, OpResponse, RangeRequest, RangeResponse, RequestOp,
    ResponseHeader, SortOrder, SortTarget, TxnRequest, TxnResponse,
};

use crate::etcd::Version;
use crate::generate::is_short_lived;
use crate::operation::{OpResult, Operation};
use crate::watch::WatchLog;

/// Result of a comparison.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// Equal in every field.
    Equal,
    /// Different, as permitted by this rule.
    Accepted(Rule),
    /// Different.
    Different,
}

/// An intended difference from some versions of etcd.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Rule {
    /// An invalid sort order: rejected here and since etcd 3.6, ignored before.
    UnknownSortOrder,
    /// A hash up to the compact revision: returned here and by the newest etcd, refused before.
    HashAtCompactRevision,
    /// A deletion at the compact revision: kept for watches here and since etcd 3.4.34 and 3.5.16,
    /// lost before.
    TombstoneAtCompactRevision,
    /// A transaction that deletes all keys from one on and then puts one of them with its present
    /// value or lease: rejected here; every etcd so far accepts it and crashes with a panic.
    CrashOfEtcd,
    /// A transaction with an invalid range before an invalid put: the error is that of the range
    /// here and since etcd 3.6, that of the put before.
    RangeBeforePut,
    /// A put in a transaction that lacks both its key and its lease: etcd 3.7 names the lease.
    LeaseBeforeKey,
    /// A hash up to the revision of a recent compaction: etcd 3.6 returns the one from before it.
    RememberedHash,
    /// A range without values: etcd 3.7 also omits the leases.
    KeysWithoutLeases,
}

/// Context of a comparison.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Context {
    /// Version of the etcd.
    pub version: Version,
    /// Compact revision of both stores.
    pub compact_revision: i64,
}

/// Compares the responses of Quorate and of an etcd to one operation.
pub fn compare(
    context: Context,
    operation: &Operation,
    ours: &OpResult,
    theirs: &OpResult,
) -> Verdict {
    let ours = normalise(operation, ours);
    let mut theirs = normalise(operation, theirs);
    level_times(&ours, &mut theirs);
    if ours == theirs {
        return Verdict::Equal;
    }
    let holds = |rule: &Rule| rule.excuses(context, operation, &ours, &theirs);
    RULES.into_iter().find(holds).map_or(Verdict::Different, Verdict::Accepted)
}

/// Returns whether our error is for an operation that may crash etcd; if it did, that is
/// [`Rule::CrashOfEtcd`].
pub fn may_crash_etcd(operation: &Operation, ours: &OpResult) -> bool {
    matches!(operation, Operation::Txn(_)) && *ours == refusal(&KvError::KeyNotFound)
}

impl Rule {
    fn excuses(
        self,
        context: Context,
        operation: &Operation,
        ours: &OpResult,
        theirs: &OpResult,
    ) -> bool {
        let Context { version, compact_revision } = context;
        match (self, operation) {
            (Self::UnknownSortOrder, _) => {
                version < Version(3, 6, 0)
                    && has_unknown_order(operation)
                    && *ours == refusal(&KvError::InvalidSortOption)
            }
            (Self::HashAtCompactRevision, Operation::HashKv(request)) => {
                version < Version(3, 6, 0)
                    && request.revision == compact_revision
                    && !ours.is_refused()
                    && *theirs == refusal(&COMPACTED)
            }
            (Self::TombstoneAtCompactRevision, Operation::WatchEnd { .. }) => {
                !version.keeps_tombstones()
                    && *theirs == without_tombstones_at(compact_revision, ours)
            }
            (Self::RangeBeforePut, Operation::Txn(txn)) => {
                version < Version(3, 6, 0)
                    && has_range_before_put(txn)
                    && [COMPACTED, FUTURE].iter().any(|it| *ours == refusal(it))
                    && [KvError::KeyNotFound, NO_LEASE].iter().any(|it| *theirs == refusal(it))
            }
            (Self::LeaseBeforeKey, Operation::Txn(txn)) => {
                let needs_both = |op: &OpRequest| match op {
                    OpRequest::Put(put) => put.ignore_value && put.lease != 0,
                    _ => false,
                };
                version >= Version(3, 7, 0)
                    && flattened(txn).into_iter().any(needs_both)
                    && *ours == refusal(&KvError::KeyNotFound)
                    && *theirs == refusal(&NO_LEASE)
            }
            (Self::RememberedHash, Operation::HashKv(request)) => {
                let OpResult::HashKv(theirs) = theirs else { return false };
                version >= Version(3, 6, 0)
                    && (theirs.compact_revision + 1..=compact_revision).contains(&request.revision)
                    && (!ours.is_refused() || *ours == refusal(&COMPACTED))
            }
            (Self::KeysWithoutLeases, _) => {
                let mut ours = ours.clone();
                visit_ranges(operation, &mut ours, omit_leases);
                version >= Version(3, 7, 0) && ours == *theirs
            }
            // Handled by `may_crash_etcd`, because there is no response to compare.
            _ => false,
        }
    }
}

/// Returns the operations of all branches in their order, with those of nested transactions.
fn flattened(txn: &TxnRequest) -> Vec<&OpRequest> {
    let mut all = Vec::new();
    for op in txn.success.iter().chain(&txn.failure) {
        match &op.request {
            Some(OpRequest::Txn(nested)) => all.extend(flattened(nested)),
            other => all.extend(other),
        }
    }
    all
}

fn has_range_before_put(txn: &TxnRequest) -> bool {
    let mut ops = flattened(txn).into_iter();
    ops.any(|op| matches!(op, OpRequest::Range(range) if range.revision != 0))
        && ops.any(|op| matches!(op, OpRequest::Put(_)))
}

fn omit_leases(request: &RangeRequest, response: &mut RangeResponse) {
    if request.keys_only {
        response.kvs.iter_mut().for_each(|kv| kv.lease = 0);
    }
}

fn without_tombstones_at(compact_revision: i64, response: &OpResult) -> OpResult {
    let OpResult::Watched(WatchLog::Events(events)) = response else {
        return response.clone();
    };
    let mut events = events.clone();
    events.retain(|event| !event.is_delete() || event.revision() != compact_revision);
    OpResult::Watched(WatchLog::Events(events))
}

/// Returns the response of a watch that could not begin because of this error.
pub fn canceled(cause: &KvError) -> OpResult {
    OpResult::Watched(WatchLog::Canceled { reason: cause.etcd_message().to_owned() })
}

/// Returns the gRPC response for an error.
pub fn refusal(cause: &KvError) -> OpResult {
    OpResult::Refused { code: cause.grpc_code(), message: cause.etcd_message().to_owned() }
}

/// Removes everything that two stores can never have in common.
fn normalise(operation: &Operation, reply: &OpResult) -> OpResult {
    let mut reply = reply.clone();
    visit_ranges(operation, &mut reply, order_ties);
    match &mut reply {
        OpResult::Put(response) => without_identity(&mut response.header),
        OpResult::DeleteRange(response) => without_identity(&mut response.header),
        OpResult::Range(response) => without_identity(&mut response.header),
        OpResult::Txn(response) => without_identity(&mut response.header),
        OpResult::HashKv(response) => {
            // The client returns a hash without a header, and etcd before 3.6 does not return the
            // revision that the hash covers.
            (response.header, response.hash_revision) = (ResponseHeader::default(), 0);
        }
        OpResult::Compact(response) => without_identity(&mut response.header),
        OpResult::LeaseGrant(response) => without_identity(&mut response.header),
        OpResult::LeaseRevoke(response) => without_identity(&mut response.header),
        OpResult::LeaseKeepAlive(response) => without_identity(&mut response.header),
        OpResult::LeaseTimeToLive(response) => {
            without_identity(&mut response.header);
            // etcd returns the keys in the random order of a Go map.
            response.keys.sort();
        }
        OpResult::Leases(response) => {
            without_identity(&mut response.header);
            // Short-lived ones may have expired on one side only. The others are ordered by
            // remaining time, which differs between two clocks.
            response.leases.retain(|lease| !is_short_lived(lease.id));
            response.leases.sort_by_key(|lease| lease.id);
        }
        OpResult::Refused { .. } | OpResult::Watched(_) => {}
    }
    reply
}

/// Removes small differences of remaining times, because the stores are called one after the other.
fn level_times(ours: &OpResult, theirs: &mut OpResult) {
    if let (OpResult::LeaseTimeToLive(ours), OpResult::LeaseTimeToLive(theirs)) = (ours, theirs)
        && ours.ttl.min(theirs.ttl) >= 0
        && ours.ttl.abs_diff(theirs.ttl) <= SECONDS_BETWEEN
    {
        theirs.ttl = ours.ttl;
    }
}

/// Removes ids and terms, which differ between clusters.
fn without_identity(header: &mut ResponseHeader) {
    *header = ResponseHeader::at(header.revision);
}

/// Brings keys with equal sort values into key order. etcd sorts unstably: such keys have any
/// order, and if a limit cuts through them, any of them are returned. In that case, and for keys
/// sorted by values that were then omitted, only their number is compared.
fn order_ties(request: &RangeRequest, response: &mut RangeResponse) {
    if request.sort_target() == SortTarget::Key {
        return;
    }
    if request.sort_target() == SortTarget::Value && request.keys_only {
        let kvs = response.kvs.len();
        response.kvs = vec![KeyValue::default(); kvs];
        return;
    }
    let rank = |kv: &KeyValue| match request.sort_target() {
        SortTarget::Key => (0, bytes::Bytes::new()),
        SortTarget::Version => (kv.version, bytes::Bytes::new()),
        SortTarget::Create => (kv.create_revision, bytes::Bytes::new()),
        SortTarget::Mod => (kv.mod_revision, bytes::Bytes::new()),
        SortTarget::Value => (0, kv.value.clone()),
    };
    let last = response.kvs.last().filter(|_| response.more).map(rank);
    for group in response.kvs.chunk_by_mut(|a, b| rank(a) == rank(b)) {
        group.sort_by(|a, b| a.key.cmp(&b.key));
        if group.first().map(rank) == last {
            group.fill(KeyValue::default());
        }
    }
}

type RangeVisitor = fn(&RangeRequest, &mut RangeResponse);

/// Calls `visit` for each range that an operation has read.
fn visit_ranges(operation: &Operation, reply: &mut OpResult, visit: RangeVisitor) {
    match (operation, reply) {
        (Operation::Range(request), OpResult::Range(response)) => visit(request, response),
        (Operation::Txn(request), OpResult::Txn(response)) => {
            visit_branch(request, response, visit)
        }
        _ => {}
    }
}

fn visit_branch(request: &TxnRequest, response: &mut TxnResponse, visit: RangeVisitor) {
    let ops = if response.succeeded { &request.success } else { &request.failure };
    for (op, response) in ops.iter().zip(&mut response.responses) {
        match (&op.request, &mut response.response) {
            (Some(OpRequest::Range(request)), Some(OpResponse::Range(response))) => {
                visit(request, response);
            }
            (Some(OpRequest::Txn(request)), Some(OpResponse::Txn(response))) => {
                visit_branch(request, response, visit);
            }
            _ => {}
        }
    }
}

fn has_unknown_order(operation: &Operation) -> bool {
    match operation {
        Operation::Range(range) => !SortOrder::is_valid(range.sort_order),
        Operation::Txn(txn) => txn.success.iter().chain(&txn.failure).any(op_has_unknown_order),
        _ => false,
    }
}

/// Nested transactions are never generated with one: they write, and the stores would diverge.
fn op_has_unknown_order(op: &RequestOp) -> bool {
    matches!(&op.request, Some(OpRequest::Range(range)) if !SortOrder::is_valid(range.sort_order))
}

const RULES: [Rule; 7] = [
    Rule::UnknownSortOrder,
    Rule::HashAtCompactRevision,
    Rule::TombstoneAtCompactRevision,
    Rule::RangeBeforePut,
    Rule::LeaseBeforeKey,
    Rule::RememberedHash,
    Rule::KeysWithoutLeases,
];

/// The gRPC message does not contain the revisions.
const COMPACTED: KvError = KvError::Compacted { requested: 0, compact_revision: 0 };
const FUTURE: KvError = KvError::FutureRevision { requested: 0, current: 0 };
const NO_LEASE: KvError = KvError::LeaseNotFound { lease: 0 };

/// Largest time between the calls to both sides on a busy machine. Generated times to live are much
/// longer.
const SECONDS_BETWEEN: u64 = 10;

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_kv_api::{
        CompactionRequest, CompactionResponse, Event, EventType, HashKvRequest, HashKvResponse,
        LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
    };

    const OLD: Version = Version(3, 5, 1);
    const NEW: Version = Version(3, 6, 6);

    fn check(
        version: Version,
        operation: &Operation,
        ours: OpResult,
        theirs: OpResult,
        to: Verdict,
    ) {
        let context = Context { version, compact_revision: 5 };
        assert_eq!(compare(context, operation, &ours, &theirs), to, "{ours:?} {theirs:?}");
    }

    fn header(revision: i64, member_id: u64) -> ResponseHeader {
        ResponseHeader { member_id, ..ResponseHeader::at(revision) }
    }

    fn kv(key: &'static str, version: i64) -> KeyValue {
        KeyValue { key: key.into(), version, ..KeyValue::default() }
    }

    fn versions(kvs: Vec<KeyValue>, more: bool) -> OpResult {
        OpResult::Range(RangeResponse { kvs, more, ..RangeResponse::default() })
    }

    fn by_version() -> Operation {
        let mut request = RangeRequest::key("a");
        request.set_sort_target(SortTarget::Version);
        request.set_sort_order(SortOrder::Ascend);
        Operation::Range(request)
    }

    #[test]
    fn ids_may_differ_but_revisions_must_be_equal() {
        let request = CompactionRequest { revision: 2, physical: true };
        let response =
            |revision, id| OpResult::Compact(CompactionResponse { header: header(revision, id) });
        let operation = Operation::Compact(request);
        check(OLD, &operation, response(4, 1), response(4, 2), Verdict::Equal);
        check(OLD, &operation, response(4, 1), response(5, 1), Verdict::Different);
    }

    #[test]
    fn texts_and_codes_of_errors_are_compared() {
        let refused = |code, message: &str| OpResult::Refused { code, message: message.to_owned() };
        let operation = Operation::Range(RangeRequest::key(""));
        check(OLD, &operation, refused(3, "a"), refused(3, "a"), Verdict::Equal);
        check(OLD, &operation, refused(3, "a"), refused(3, "b"), Verdict::Different);
        check(OLD, &operation, refused(3, "a"), refused(2, "a"), Verdict::Different);
    }

    #[test]
    fn equal_sort_values_may_have_any_order_but_must_be_complete() {
        let operation = by_version();
        let ours = vec![kv("a", 1), kv("b", 1)];
        let theirs = vec![kv("b", 1), kv("a", 1)];
        check(OLD, &operation, versions(ours, false), versions(theirs, false), Verdict::Equal);
        let ours = vec![kv("a", 1), kv("b", 2)];
        let theirs = vec![kv("b", 2), kv("a", 1)];
        check(OLD, &operation, versions(ours, false), versions(theirs, false), Verdict::Different);
        let ours = vec![kv("a", 1), kv("b", 2)];
        let theirs = vec![kv("a", 1), kv("c", 2)];
        let cut = |kvs: &Vec<KeyValue>| versions(kvs.clone(), true);
        check(OLD, &operation, cut(&ours), cut(&theirs), Verdict::Equal);
        check(OLD, &operation, versions(ours, false), versions(theirs, false), Verdict::Different);
    }

    #[test]
    fn rules_only_apply_to_their_versions_and_operations() {
        let mut request = RangeRequest::key("a");
        request.sort_order = 7;
        let operation = Operation::Range(request);
        let found = versions(vec![kv("a", 1)], false);
        let refused = refusal(&KvError::InvalidSortOption);
        let accepted = Verdict::Accepted(Rule::UnknownSortOrder);
        check(OLD, &operation, refused.clone(), found.clone(), accepted);
        check(NEW, &operation, refused.clone(), found.clone(), Verdict::Different);
        check(OLD, &operation, found.clone(), refused.clone(), Verdict::Different);
        check(OLD, &by_version(), refused, found, Verdict::Different);

        let hash = |hash| OpResult::HashKv(HashKvResponse { hash, ..HashKvResponse::default() });
        let at = |revision| Operation::HashKv(HashKvRequest { revision });
        let accepted = Verdict::Accepted(Rule::HashAtCompactRevision);
        check(OLD, &at(5), hash(1), refusal(&COMPACTED), accepted);
        check(OLD, &at(6), hash(1), refusal(&COMPACTED), Verdict::Different);
        check(NEW, &at(5), hash(1), refusal(&COMPACTED), Verdict::Different);
        check(OLD, &at(5), hash(1), hash(2), Verdict::Different);
    }

    #[test]
    fn only_deletions_at_the_compact_revision_may_be_missing() {
        let event = |kind: EventType, revision| Event {
            r#type: kind.into(),
            kv: KeyValue { mod_revision: revision, ..kv("a", 0) },
            prev_kv: None,
        };
        let saw = |events: &[Event]| OpResult::Watched(WatchLog::Events(events.to_vec()));
        let operation = Operation::WatchEnd { number: 0, revision: 9 };
        let deleted = event(EventType::Delete, 5);
        let put = event(EventType::Put, 9);
        let ours = saw(&[deleted, put.clone()]);
        let theirs = saw(std::slice::from_ref(&put));
        let accepted = Verdict::Accepted(Rule::TombstoneAtCompactRevision);
        check(OLD, &operation, ours.clone(), theirs.clone(), accepted);
        check(NEW, &operation, ours, theirs.clone(), Verdict::Different);
        let later = event(EventType::Delete, 6);
        let at = event(EventType::Put, 5);
        check(OLD, &operation, saw(&[later, put.clone()]), theirs.clone(), Verdict::Different);
        check(OLD, &operation, saw(&[at, put]), theirs, Verdict::Different);
    }

    #[test]
    fn remaining_seconds_may_differ_but_not_the_existence_of_a_lease() {
        let operation = Operation::LeaseTimeToLive(LeaseTimeToLiveRequest { id: 1, keys: true });
        let response = |ttl, keys: &[&'static str]| {
            let keys = keys.iter().map(|key| (*key).into()).collect();
            OpResult::LeaseTimeToLive(LeaseTimeToLiveResponse { ttl, keys, ..Default::default() })
        };
        check(OLD, &operation, response(9, &["a", "b"]), response(8, &["b", "a"]), Verdict::Equal);
        check(OLD, &operation, response(99, &[]), response(80, &[]), Verdict::Different);
        check(OLD, &operation, response(0, &[]), response(-1, &[]), Verdict::Different);
        check(OLD, &operation, response(9, &["a"]), response(9, &["b"]), Verdict::Different);
    }
}
