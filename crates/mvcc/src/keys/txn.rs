//! Selection of a transaction's branches, and its validation before anything is changed.

use bytes::Bytes;
use quorate_kv_api::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, KeySpan, KeyValue, KvError,
    OpRequest, PutRequest, RangeRequest, RequestOp, TargetUnion, TxnRequest, key_after,
};

use crate::budget::Budget;
use crate::keys::record::decode_live;
use crate::keys::response::{starting_at, visit_current};
use crate::keys::source::Source;
use crate::tables::meta::Head;
use crate::{RequestError, StoreError};

/// The selected branch of each transaction: first the outermost one, then those nested in its
/// selected branch, in order. All compares see the state before the outermost transaction, as in
/// etcd.
pub(crate) struct Path {
    taken: Vec<bool>,
    next: usize,
    /// The index of the first compare of the outermost transaction that does not hold.
    pub(crate) failed_comparison: Option<usize>,
}

impl Path {
    /// Evaluates the compares of `txn` and of all transactions nested in the selected branches.
    pub(crate) fn evaluate(source: &dyn Source, txn: &TxnRequest) -> Result<Self, StoreError> {
        let mut taken = Vec::new();
        let failed_comparison = evaluate(source, txn, &mut taken)?;
        Ok(Self { taken, next: 0, failed_comparison })
    }

    /// Restarts at the outermost transaction.
    pub(crate) fn rewind(&mut self) {
        self.next = 0;
    }

    /// Returns whether the next transaction takes its success branch, and the selected branch.
    ///
    /// # Panics
    ///
    /// If it is called for more transactions than were evaluated.
    pub(crate) fn enter<'a>(&mut self, txn: &'a TxnRequest) -> (bool, &'a [RequestOp]) {
        let succeeded = self.taken[self.next];
        self.next += 1;
        (succeeded, branch(txn, succeeded))
    }
}

fn branch(txn: &TxnRequest, succeeded: bool) -> &[RequestOp] {
    if succeeded { &txn.success } else { &txn.failure }
}

fn evaluate(
    source: &dyn Source,
    txn: &TxnRequest,
    taken: &mut Vec<bool>,
) -> Result<Option<usize>, StoreError> {
    let mut failed = None;
    for (index, compare) in txn.compare.iter().enumerate() {
        if !holds(source, compare)? {
            failed = Some(index);
            break;
        }
    }
    let succeeded = failed.is_none();
    taken.push(succeeded);
    for op in branch(txn, succeeded) {
        if let Some(OpRequest::Txn(nested)) = &op.request {
            evaluate(source, nested, taken)?;
        }
    }
    Ok(failed)
}

/// Returns whether every key of a compare satisfies its condition.
fn holds(source: &dyn Source, compare: &Compare) -> Result<bool, StoreError> {
    let mut comparing = CompareScan::new(compare);
    loop {
        if let Some(holds) = comparing.step(source, compare, &mut Budget::unlimited())? {
            return Ok(holds);
        }
    }
}

/// The incremental evaluation of a compare.
pub(crate) struct CompareScan {
    /// The remaining keys.
    span: KeySpan,
    is_missing: bool,
}

impl CompareScan {
    pub(crate) fn new(compare: &Compare) -> Self {
        Self { span: compare.span(), is_missing: true }
    }

    /// Continues until the budget is spent. Returns whether the compare succeeds, once that is
    /// known.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M68))]
    pub(crate) fn step(
        &mut self,
        source: &dyn Source,
        compare: &Compare,
        budget: &mut Budget,
    ) -> Result<Option<bool>, StoreError> {
        let is_value = compare.target == i32::from(CompareTarget::Value);
        if let KeySpan::Key(key) = &self.span
            && !is_value
        {
            budget.spend(0);
            let kv = source.live_header(key)?.map(|header| header.without_value());
            let kv = kv.unwrap_or_default();
            let holds = holds_for(compare, &kv);
            return Ok(Some(holds));
        }
        let mut all_hold = true;
        let mut rest = None;
        visit_current(source, &self.span, |key, record| {
            self.is_missing = false;
            budget.spend(record.len());
            rest = budget.is_spent().then(|| key_after(&key));
            let kv = decode_live(&key, &record)?.key_value(key, &record);
            all_hold = holds_for(compare, &kv);
            Ok(all_hold && rest.is_none())
        })?;
        match rest {
            Some(next) if all_hold && !matches!(self.span, KeySpan::Key(_)) => {
                self.span = starting_at(&self.span, next);
                Ok(None)
            }
            // A missing key is not equal to an empty value.
            _ if self.is_missing => Ok(Some(!is_value && holds_for(compare, &KeyValue::default()))),
            _ => Ok(Some(all_hold)),
        }
    }
}

fn holds_for(compare: &Compare, kv: &KeyValue) -> bool {
    let union = &compare.target_union;
    let ordering = match CompareTarget::try_from(compare.target) {
        Ok(CompareTarget::Version) => kv.version.cmp(&match union {
            Some(TargetUnion::Version(version)) => *version,
            _ => 0,
        }),
        Ok(CompareTarget::Create) => kv.create_revision.cmp(&match union {
            Some(TargetUnion::CreateRevision(revision)) => *revision,
            _ => 0,
        }),
        Ok(CompareTarget::Mod) => kv.mod_revision.cmp(&match union {
            Some(TargetUnion::ModRevision(revision)) => *revision,
            _ => 0,
        }),
        Ok(CompareTarget::Value) => kv.value[..].cmp(match union {
            Some(TargetUnion::Value(value)) => &value[..],
            _ => &[],
        }),
        Ok(CompareTarget::Lease) => kv.lease.cmp(&match union {
            Some(TargetUnion::Lease(lease)) => *lease,
            _ => 0,
        }),
        Err(_) => std::cmp::Ordering::Equal,
    };
    match CompareResult::try_from(compare.result) {
        Ok(CompareResult::Equal) => ordering.is_eq(),
        Ok(CompareResult::Greater) => ordering.is_gt(),
        Ok(CompareResult::Less) => ordering.is_lt(),
        Ok(CompareResult::NotEqual) => ordering.is_ne(),
        Err(_) => true,
    }
}

/// Refuses a transaction that could not be executed completely, with the error of its first invalid
/// operation. The selected branches are checked against the state before the transaction.
pub(crate) fn check(
    source: &dyn Source,
    head: &Head,
    txn: &TxnRequest,
    path: &mut Path,
) -> Result<(), RequestError> {
    path.rewind();
    check_branch(source, head, txn, path, &mut DeletedFrom::default())?;
    path.rewind();
    Ok(())
}

/// The first key deleted by earlier deletions without an end. Conflicts between puts and deletions
/// of other ranges are refused before a transaction is proposed.
#[derive(Default)]
struct DeletedFrom(Option<Bytes>);

impl DeletedFrom {
    fn add(&mut self, request: &DeleteRangeRequest) {
        if let KeySpan::From(start) = request.span()
            && self.0.as_ref().is_none_or(|first| start < *first)
        {
            self.0 = Some(start);
        }
    }

    fn contains(&self, key: &Bytes) -> bool {
        self.0.as_ref().is_some_and(|first| key >= first)
    }
}

fn check_branch(
    source: &dyn Source,
    head: &Head,
    txn: &TxnRequest,
    path: &mut Path,
    deleted: &mut DeletedFrom,
) -> Result<(), RequestError> {
    for op in path.enter(txn).1 {
        match &op.request {
            Some(OpRequest::Put(request)) => check_put(source, request, deleted)?,
            Some(OpRequest::DeleteRange(request)) => deleted.add(request),
            Some(OpRequest::Txn(nested)) => check_branch(source, head, nested, path, deleted)?,
            Some(OpRequest::Range(request)) => check_range(head, request)?,
            None => {}
        }
    }
    Ok(())
}

fn check_put(
    source: &dyn Source,
    request: &PutRequest,
    deleted: &DeletedFrom,
) -> Result<(), RequestError> {
    let keeps_something = request.ignore_value || request.ignore_lease;
    if keeps_something && (deleted.contains(&request.key) || source.live(&request.key)?.is_none()) {
        return Err(KvError::KeyNotFound.into());
    }
    check_lease(source, request.lease)
}

/// Returns an error if a lease does not exist; 0 means no lease.
pub(crate) fn check_lease(source: &dyn Source, lease: i64) -> Result<(), RequestError> {
    if lease == 0 || source.has_lease(lease).map_err(StoreError::from)? {
        Ok(())
    } else {
        Err(KvError::LeaseNotFound { lease }.into())
    }
}

pub(crate) fn check_range(head: &Head, request: &RangeRequest) -> Result<(), KvError> {
    let Head { revision: current, compact_revision, .. } = *head;
    match request.revision {
        0 => Ok(()),
        requested if requested > current => Err(KvError::FutureRevision { requested, current }),
        requested if requested < compact_revision => {
            Err(KvError::Compacted { requested, compact_revision })
        }
        requested => head.gaps.check(requested),
    }
}
