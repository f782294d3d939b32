//! Queries, responses and refusals as release 0.1.2 encodes them. These tables never change.

mod errors;
mod v2;

use quorate_types::positional::{wire_enum, wire_message, wire_struct};

use crate::delivery::{DeliveryState, Position};
use crate::extended::{ExtendedResponse, TurnWait};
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

wire_enum! {
    Query {
        0 => Range(read),
        1 => ReadTxn(txn),
        2 => Hash(revision),
        3 => LeaseTimeToLive(request),
        4 => Leases,
        5 => Alarms,
        6 => Members,
        7 => Watch(query),
        8 => WatchNow(query),
        9 => GarbageCollection(revision),
        10 => V2(read),
        11 => V2Wait(wait),
        12 => Auth(query),
        13 => View(query),
        14 => HealthReport,
        15 => Known(query),
        16 => TimeOfDay,
    }
    ViewQuery {
        0 => History(query),
        1 => Diff(query),
        2 => RevisionAt(time_us),
        3 => Usage { prefix, with_nested },
        4 => Delivery(key),
    }
    AuthQuery {
        0 => Status,
        1 => Users,
        2 => Roles,
        3 => User(user),
        4 => Role(role),
        5 => MayInspect,
        6 => MayAdminister,
        7 => MayManage(api),
    }
    Response {
        0 => Command(response),
        1 => Range(response),
        2 => Hash(hash),
        3 => LeaseTimeToLive(response),
        4 => Leases(response),
        5 => Watch(update),
        6 => V2Update(update),
        7 => Auth(info),
        8 => History(page),
        9 => Diff(page),
        10 => RevisionAt(revision),
        11 => Usage(usage),
        12 => Delivery(state),
        13 => Unconfirmed(response),
        14 => Done,
        15 => TimeOfDay(time),
    }
    CommandResponse {
        0 => Header(header),
        1 => Put(response),
        2 => DeleteRange(response),
        3 => Txn(response),
        4 => Compaction(response),
        5 => LeaseGrant(response),
        6 => LeaseRevoke(response),
        7 => LeaseKeepAlive(response),
        8 => Alarm(response),
        9 => Members(response),
        10 => V2(response),
        11 => Restore(response),
        12 => Extended(response),
    }
    Constraint { 0 => Keys(permission), 1 => User(user), 2 => Client(credentials) }
    KeySpan { 0 => Key(key), 1 => From(start), 2 => Range { start, end } }
    Access { 0 => Read, 1 => Write, 2 => ReadWrite }
    Api { 0 => V3, 1 => V2 }
}

wire_struct! {
    Read { range, at_least, by_clock, is_part }
    WatchQuery { span, from, puts, deletes, prev_kv, fragment_bytes }
    WatchPosition { revision, event }
    WatchUpdate { header, batch }
    WatchBatch { events, next, revision, fragment }
    HistoryQuery { span, after, last, newest_first, from }
    HistoryCursor { revision, event, has_many_versions, is_dense }
    HistoryPage { changes, next }
    Change { key, revision, time, user, before, after }
    DiffQuery { span, from, to }
    DiffPage { differences, next }
    Difference { key, before, after, has_lease_ended, is_bookkeeping }
    ExtendedResponse { header, txn, failed_comparison, refusal, is_repeated, yielded }
    TurnWait { key, ahead, wait_ms }
    RestoreResponse { header, restored }
    Restored { revision, put, deleted, skipped }
    StoreHash { hash, revision, compact_revision }
    AuthInfo { is_enabled, revision, names, permissions }
    Usage { prefix, keys, bytes, old_bytes, limits }
    DeliveryState { position, last_change, stored_at, consumer, is_displaced }
    Limits {
        txn_ops_max, request_bytes_max, key_bytes_max, value_bytes_max, lease_ttl_min, watches_max,
    }
}

wire_message! {
    AlarmResponse, CompactionResponse, Credentials, DeleteRangeResponse, Event, KeyValue,
    LeaseGrantResponse, LeaseKeepAliveResponse, LeaseLeasesResponse, LeaseRevokeResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, Member, MembersResponse, Position,
    PrefixLimits, PutResponse, RangeRequest, RangeResponse, ResponseHeader, TxnResponse,
    Caller, Permission, TxnRequest,
}
