//! Checks that reads find exactly the state at their moment.

use quorate_kv_api::{
    KvError, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, MembersResponse, OpRequest,
    ResponseHeader, TxnRequest, V2Update,
};

use super::order::head;
use crate::oracle::history::{Call, CallEnd, Record};
use crate::oracle::model::{Model, Moment, Moments};
use crate::response::ReadData;
use crate::timeline::{describe_record, difference};
use crate::violation::Violation;

/// Returns the moments that a read without a store revision in its response may belong to. A hash
/// cannot be older than the revision that it covers.
pub(super) fn without_head(record: &Record, model: &Model) -> Moments {
    let covered = match record.ending() {
        Some(CallEnd::Read(Ok(ReadData::Hash(hash)))) => model.moments_after(hash.revision),
        _ => None,
    };
    Moments { first: covered.map_or(0, |moments| moments.first), ..model.moments() }
}

/// Returns the first of these moments at which a read finds the returned result, with all fields of
/// its response; `None` if there is none. If the response contains the store revision, the store
/// had that revision at all of these moments.
pub(crate) fn find(record: &Record, moments: Moments, model: &Model) -> Option<Moment> {
    let Some(CallEnd::Read(result)) = record.ending() else { return None };
    match (&record.call, result) {
        (Call::ReadTxn(txn), Err(cause)) if head(record).is_none() => {
            find_refused_txn(txn, cause, moments, model)
        }
        (Call::Range(_) | Call::ReadTxn(_) | Call::Hash(_), _) => {
            find_content(record, result, moments, model)
        }
        (Call::LeaseTimeToLive(request), Ok(ReadData::LeaseTimeToLive(found))) => {
            let keys = match request.keys && found.ttl >= 0 {
                true => model.attached(request.id, model.head_at(moments.last)),
                false => Vec::new(),
            };
            first(model.leases_during(moments), |known| {
                found.keys == keys && fits_time_to_live(request, found, known)
            })
        }
        (Call::Leases, Ok(ReadData::Leases(found))) => {
            let mut ids: Vec<i64> = found.leases.iter().map(|lease| lease.id).collect();
            ids.sort_unstable();
            first(model.leases_during(moments), |known| known.iter().map(|(id, _)| id).eq(&ids))
        }
        (Call::Alarms, Ok(ReadData::Alarms(found))) => {
            first(model.alarms_during(moments), |known| *known == found.alarms)
        }
        (Call::Members, Ok(ReadData::Members(found))) => {
            let reported = MembersResponse { header: ResponseHeader::default(), ..found.clone() };
            first(model.clusters_during(moments), |known| known.response() == reported)
        }
        (Call::V2(read), Ok(ReadData::V2(found))) => model.v2_read_at(read, Ok(found), moments),
        (Call::V2(read), Err(refused)) => model.v2_read_at(read, Err(refused), moments),
        (Call::V2Wait(wait), Ok(ReadData::V2Update(V2Update { index, event, next }))) => {
            model.v2_reported_at(wait, (*index, event.as_ref(), *next), moments)
        }
        (Call::V2Wait(wait), Err(KvError::V2(refused))) => {
            model.v2_forgotten_at(wait, refused, moments)
        }
        (Call::Watch(_) | Call::WatchNow(_), Err(KvError::Compacted { compact_revision, .. })) => {
            first(model.compacted_during(moments), |compacted| compacted == *compact_revision)
        }
        // The rest of a watch response is checked in `checkers::watch`.
        (Call::Watch(_) | Call::WatchNow(_) | Call::Collected(_), _) => Some(moments.first),
        _ => None,
    }
}

/// Returns the moment of the first value for which `fits` holds.
fn first<T>(
    mut values: impl Iterator<Item = (Moment, T)>,
    fits: impl Fn(T) -> bool,
) -> Option<Moment> {
    values.find_map(|(since, value)| fits(value).then_some(since))
}

/// Does the same as [`find`] for reads of keys and for hashes, which depend on the compact
/// revision.
fn find_content(
    record: &Record,
    result: &Result<ReadData, KvError>,
    moments: Moments,
    model: &Model,
) -> Option<Moment> {
    // A response without a revision is the same at all of these moments.
    let head = model.head_at(moments.last);
    first(model.compacted_during(moments), |compacted| {
        // Hashes are expensive to compute.
        let may_fit = match result {
            Err(KvError::Compacted { compact_revision, .. }) => *compact_revision == compacted,
            Ok(ReadData::Hash(hash)) => hash.compact_revision == compacted,
            _ => true,
        };
        may_fit && content(&record.call, head, compacted, model).as_ref() == Some(result)
    })
}

/// Returns what a call finds in a store at revision `head` with this compact revision; `None` if
/// the call reads no keys.
fn content(
    call: &Call,
    head: i64,
    compacted: i64,
    model: &Model,
) -> Option<Result<ReadData, KvError>> {
    Some(match call {
        Call::Range(read) => model.range(&read.range, head, compacted).map(|mut found| {
            if read.is_part {
                // Keys beyond the limit were not scanned.
                found.count = found.kvs.len() as i64;
            }
            ReadData::Range(found)
        }),
        Call::ReadTxn(txn) => model.read_txn(txn, head, compacted).map(ReadData::Txn),
        Call::Hash(revision) => model.hash(*revision, head, compacted).map(ReadData::Hash),
        _ => return None,
    })
}

/// Returns whether the response about a lease is right if these leases exist. Its remaining time
/// depends on the clock of the member; only its bounds are checked.
fn fits_time_to_live(
    request: &LeaseTimeToLiveRequest,
    found: &LeaseTimeToLiveResponse,
    known: &[(i64, i64)],
) -> bool {
    let granted = known.iter().find(|(id, _)| *id == request.id).map_or(0, |(_, granted)| *granted);
    let exists = found.ttl >= 0;
    let possible = if exists { 0..=found.granted_ttl + EXTENSION_MAX } else { -1..=-1 };
    found.id == request.id
        && exists == (found.granted_ttl != 0)
        && granted == found.granted_ttl
        && possible.contains(&found.ttl)
}

/// Returns the first moment at which one of the ranges in a refused transaction fails with `cause`.
/// The response has no revision, and the branch taken is unknown.
fn find_refused_txn(
    txn: &TxnRequest,
    cause: &KvError,
    moments: Moments,
    model: &Model,
) -> Option<Moment> {
    let KvError::Compacted { requested, compact_revision } = cause else { return None };
    let asks =
        |op: &OpRequest| matches!(op, OpRequest::Range(range) if range.revision == *requested);
    let mut ops = txn.success.iter().chain(&txn.failure).filter_map(|op| op.request.as_ref());
    let fits = requested < compact_revision && ops.any(asks);
    first(model.compacted_during(moments), |compacted| fits && compacted == *compact_revision)
}

/// Describes a read that is right at no moment.
pub(super) fn explain(record: &Record, model: &Model) -> Violation {
    let checker = match &record.call {
        Call::Hash(_) => "read-hash",
        Call::Watch(_) | Call::WatchNow(_) => "watch-compacted",
        Call::V2(_) => "tree-read",
        Call::V2Wait(_) => "tree-wait",
        _ => "read-replay",
    };
    let head = head(record).unwrap_or(model.revision());
    let expected = content(&record.call, head, model.compact_revision(), model);
    let reported = match (record.ending(), expected) {
        (Some(CallEnd::Read(found)), Some(expected)) => difference(found, &expected),
        _ => "found a state that never existed at that revision".to_owned(),
    };
    Violation::new(checker, format!("{reported}: {}", describe_record(record)))
}

/// Largest extension of a lease by a change of leadership, in seconds: one election timeout.
const EXTENSION_MAX: i64 = 10;
