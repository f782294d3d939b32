//! The results of commands as cluster version 6 keeps them, for receipts and idempotency keys. A
//! replay of its log writes them again, so these tables never change.

mod errors;
mod v2;

use quorate_types::positional::{wire_enum, wire_message, wire_struct};

use crate::extended::{ExtendedResponse, TurnWait};
use crate::{
    Access, AlarmResponse, CommandResponse, CompactionResponse, DeleteRangeResponse,
    LeaseGrantResponse, LeaseKeepAliveResponse, LeaseRevokeResponse, MembersResponse, Permission,
    PutResponse, ResponseHeader, RestoreResponse, Restored, TxnResponse,
};

wire_enum! {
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
    Access { 0 => Read, 1 => Write, 2 => ReadWrite }
}

wire_struct! {
    ExtendedResponse { header, txn, failed_comparison, refusal, is_repeated, yielded }
    TurnWait { key, ahead, wait_ms }
    RestoreResponse { header, restored }
    Restored { revision, put, deleted, skipped }
}

wire_message! {
    AlarmResponse, CompactionResponse, DeleteRangeResponse, LeaseGrantResponse,
    LeaseKeepAliveResponse, LeaseRevokeResponse, MembersResponse, Permission, PutResponse,
    ResponseHeader, TxnResponse,
}
