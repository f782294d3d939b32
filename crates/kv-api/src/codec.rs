//! The field numbers of queries, responses and refusals.

mod errors;
#[cfg(test)]
mod tests;
mod v2;

use bytes::Bytes;
use quorate_types::codec::{Output, Record, proto_enum, proto_message, proto_struct};

use crate::decode::{for_each_message, parts_of_txn};
use crate::delivery::{DeliveryState, Position};
use crate::extended::{ExtendedResponse, TurnWait};
use crate::group::{GroupResponse, GroupedResult};
use crate::{
    Access, AlarmResponse, Api, AuthInfo, AuthQuery, Caller, Change, CommandResponse,
    CompactionResponse, Constraint, Credentials, DeleteRangeResponse, DiffPage, DiffQuery,
    Difference, Event, HistoryCursor, HistoryPage, HistoryQuery, KeySpan, KeyValue,
    LeaseGrantResponse, LeaseKeepAliveResponse, LeaseLeasesResponse, LeaseRevokeResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, Limits, Member, MembersResponse, Permission,
    PrefixLimits, PutResponse, Query, RangeRequest, RangeResponse, Read, Response, ResponseHeader,
    RestoreResponse, Restored, StoreHash, TxnRequest, TxnResponse, Usage, ViewQuery, WatchBatch,
    WatchPosition, WatchQuery, WatchUpdate,
};

proto_enum! {
    Query {
        1 => Range(1: read),
        2 => ReadTxn(1: txn),
        3 => Hash(1: revision),
        4 => LeaseTimeToLive(1: request),
        5 => Leases,
        6 => Alarms,
        7 => Members,
        8 => Watch(1: query),
        9 => WatchNow(1: query),
        10 => GarbageCollection(1: revision),
        11 => V2(1: read),
        12 => V2Wait(1: wait),
        13 => Auth(1: query),
        14 => View(1: query),
        15 => HealthReport,
        16 => Known(1: query),
        17 => TimeOfDay,
        18 => Gateway(1: call),
    }
    ViewQuery {
        1 => History(1: query),
        2 => Diff(1: query),
        3 => RevisionAt(1: time_us),
        4 => Usage { 1: prefix, 2: with_nested },
        5 => Delivery(1: key),
        6 => Ttl(1: key),
    }
    AuthQuery {
        1 => Status,
        2 => Users,
        3 => Roles,
        4 => User(1: user),
        5 => Role(1: role),
        6 => MayInspect,
        7 => MayAdminister,
        8 => MayManage(1: api),
    }
    Response {
        1 => Command(1: response),
        2 => Range(1: response),
        3 => Hash(1: hash),
        4 => LeaseTimeToLive(1: response),
        5 => Leases(1: response),
        6 => Watch(1: update),
        7 => V2Update(1: update),
        8 => Auth(1: info),
        9 => History(1: page),
        10 => Diff(1: page),
        11 => RevisionAt(1: revision),
        12 => Usage(1: usage),
        13 => Delivery(1: state),
        14 => Unconfirmed(1: response),
        15 => Done,
        16 => TimeOfDay(1: time),
        17 => Gateway(1: result),
        18 => Ttl(1: ttl_ms),
    }
    CommandResponse {
        1 => Header(1: header),
        2 => Put(1: response),
        3 => DeleteRange(1: response),
        4 => Txn(1: response),
        5 => Compaction(1: response),
        6 => LeaseGrant(1: response),
        7 => LeaseRevoke(1: response),
        8 => LeaseKeepAlive(1: response),
        9 => Alarm(1: response),
        10 => Members(1: response),
        11 => V2(1: response),
        12 => Restore(1: response),
        13 => Extended(1: response),
        14 => Group(1: response),
    }
    GroupedResult { 1 => Executed(1: response), 2 => Refused(1: cause), 3 => Skipped }
    Constraint { 1 => Keys(1: permission), 2 => User(1: user), 3 => Client(1: credentials) }
    KeySpan { 1 => Key(1: key), 2 => From(1: start), 3 => Range { 1: start, 2: end } }
    Access { 1 => Read, 2 => Write, 3 => ReadWrite }
    Api { 1 => V3, 2 => V2 }
}

proto_struct! {
    Read { 1: range, 2: at_least, 3: by_clock, 4: is_part }
    WatchQuery { 1: span, 2: from, 3: puts, 4: deletes, 5: prev_kv, 6: fragment_bytes }
    WatchPosition { 1: revision, 2: event }
    WatchUpdate { 1: header, 2: batch }
    WatchBatch { 1: events, 2: next, 3: revision, 4: fragment }
    HistoryQuery { 1: span, 2: after, 3: last, 4: newest_first, 5: from }
    HistoryCursor { 1: revision, 2: event, 3: has_many_versions, 4: is_dense }
    HistoryPage { 1: changes, 2: next }
    Change { 1: key, 2: revision, 3: time, 4: user, 5: before, 6: after }
    DiffQuery { 1: span, 2: from, 3: to }
    DiffPage { 1: differences, 2: next }
    Difference { 1: key, 2: before, 3: after, 4: has_lease_ended, 5: is_bookkeeping }
    ExtendedResponse {
        1: header, 2: txn, 3: failed_comparison, 4: refusal, 5: is_repeated, 6: yielded,
    }
    GroupResponse { 1: header, 2: results, 3: yielded }
    TurnWait { 1: key, 2: ahead, 3: wait_ms }
    RestoreResponse { 1: header, 2: restored }
    Restored { 1: revision, 2: put, 3: deleted, 4: skipped }
    StoreHash { 1: hash, 2: revision, 3: compact_revision }
    AuthInfo { 1: is_enabled, 2: revision, 3: names, 4: permissions }
    Usage { 1: prefix, 2: keys, 3: bytes, 4: old_bytes, 5: limits }
    DeliveryState {
        1: position, 2: last_change, 3: stored_at, 4: consumer, 5: is_displaced, 6: prefix,
    }
    Limits {
        1: txn_ops_max, 2: request_bytes_max, 3: key_bytes_max, 4: value_bytes_max,
        5: lease_ttl_min, 6: watches_max,
    }
}

proto_message! {
    AlarmResponse, CompactionResponse, Credentials, DeleteRangeResponse, Event, KeyValue,
    LeaseGrantResponse, LeaseKeepAliveResponse, LeaseLeasesResponse, LeaseRevokeResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, Member, MembersResponse, Position,
    PrefixLimits, PutResponse, RangeRequest, RangeResponse, ResponseHeader, TxnResponse,
}

/// The operations are counted before memory is allocated for them.
impl Record for TxnRequest {
    fn write_fields(&self, out: &mut Output<'_>) {
        out.fields_of(self);
    }

    fn read_fields(encoded: Bytes) -> Option<Self> {
        let parts = parts_of_txn(&encoded, 0)?;
        let fits = |size: usize| parts <= size / VALID_PART_SIZE_MIN;
        if parts > Limits::COMMAND_PARTS_MAX as usize || !fits(encoded.len()) {
            return None;
        }
        // Unknown fields are dropped, so they must not pay for operations.
        prost::Message::decode(encoded).ok().filter(|txn| fits(prost::Message::encoded_len(txn)))
    }
}

/// The keys are copied, because a handle keeps them much longer than the buffer is needed.
impl Record for Permission {
    fn write_fields(&self, out: &mut Output<'_>) {
        out.fields_of(self);
    }

    fn read_fields(encoded: Bytes) -> Option<Self> {
        prost::Message::decode(&encoded[..]).ok()
    }
}

/// A caller is refused if it has very many constraints, or one that this version does not know.
impl Record for Caller {
    fn write_fields(&self, out: &mut Output<'_>) {
        out.fields_of(self);
    }

    fn read_fields(encoded: Bytes) -> Option<Self> {
        let mut left = CONSTRAINTS_MAX;
        for_each_message(&encoded, |_, _| {
            left = left.checked_sub(1)?;
            Some(())
        })?;
        prost::Message::decode(&encoded[..]).ok().filter(Self::is_known)
    }
}

/// Bounds the memory of a caller. More constraints never pass [`Caller::validate`].
const CONSTRAINTS_MAX: usize = 16_384;

/// The encoded size of the shortest valid operation, which is an empty nested transaction.
const VALID_PART_SIZE_MIN: usize = 4;
