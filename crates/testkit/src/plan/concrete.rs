//! Turns a planned request into a call.

use bytes::Bytes;
use quorate_kv_api::{
    AlarmRequest, Command, CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest,
    LeaseKeepAliveRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, OpRequest, PutRequest,
    RangeRequest, Read, RequestOp, TargetUnion, TxnRequest, V2Read, V2Request, V2Wait,
};

use super::{Given, Op, Request, Revision, V2Change, V2Get, V2Next, Value, request};
use crate::oracle::history::Call;
use crate::response::ClientView;

impl Request {
    /// Returns the call with this number, by a client that has observed `seen`.
    pub(crate) fn call(&self, seen: &ClientView, number: usize) -> Call {
        let context = RunContext { seen, number };
        match self {
            Self::Put(put) => write(context.put(put)),
            Self::Delete(delete) => write(context.delete(delete)),
            Self::Range(range) => Call::Range(context.read(range)),
            Self::Txn(txn) => {
                let txn = context.txn(txn);
                if txn.is_read_only() { Call::ReadTxn(txn) } else { write(txn) }
            }
            Self::Hash(revision) => Call::Hash(context.revision(*revision)),
            Self::Compact(request::Compact { revision, physical }) => {
                let revision = context.revision(*revision);
                let physical = *physical;
                write(CompactionRequest { revision, physical })
            }
            Self::Collected(revision) => Call::Collected(context.revision(*revision)),
            // The client of a member also raises a time to live that is too short.
            Self::LeaseGrant(request::LeaseGrant { id, ttl }) => {
                write(LeaseGrantRequest { id: *id, ttl: (*ttl).max(1) })
            }
            Self::LeaseRevoke(lease) => write(LeaseRevokeRequest { id: lease.id }),
            Self::LeaseKeepAlive(lease) => write(LeaseKeepAliveRequest { id: lease.id }),
            Self::LeaseTimeToLive(request::LeaseTimeToLive { id, keys }) => {
                Call::LeaseTimeToLive(LeaseTimeToLiveRequest { id: *id, keys: *keys })
            }
            Self::Leases => Call::Leases,
            Self::Alarm(request::Alarm { action, member, alarm }) => {
                write(AlarmRequest { action: *action, member_id: *member, alarm: *alarm })
            }
            Self::Alarms => Call::Alarms,
            Self::V2Change(change) => write(context.v2_change(change)),
            Self::V2Get(V2Get { path, recursive, local }) => {
                Call::V2(V2Read { path: path.clone(), recursive: *recursive, serializable: *local })
            }
            Self::V2Next(V2Next { path, recursive, index }) => Call::V2Wait(V2Wait {
                path: path.clone(),
                recursive: *recursive,
                index: context.v2_index(*index),
            }),
        }
    }
}

fn write(request: impl Into<Command>) -> Call {
    Call::Write(request.into().to_payload())
}

/// The state of the run that a request depends on.
#[derive(Clone, Copy)]
struct RunContext<'a> {
    seen: &'a ClientView,
    number: usize,
}

impl RunContext<'_> {
    fn put(self, put: &request::Put) -> PutRequest {
        PutRequest {
            key: put.key.clone().into(),
            value: self.value(&put.value),
            lease: put.lease,
            prev_kv: put.prev_kv,
            ignore_value: put.ignore_value,
            ignore_lease: put.ignore_lease,
        }
    }

    fn value(self, value: &Value) -> Bytes {
        match value {
            Value::Unique { padding } => {
                let mut value = self.number.to_string().into_bytes();
                value.resize(value.len() + padding, b'.');
                value.into()
            }
            Value::Text(text) => text.clone().into(),
        }
    }

    fn v2_change(self, change: &V2Change) -> V2Request {
        V2Request {
            action: change.action,
            path: change.path.clone(),
            value: self.value(&change.value),
            is_dir: change.is_dir,
            in_order: change.in_order,
            ttl: change.ttl,
            refresh: change.refresh,
            prev_value: change.prev_value.clone().into(),
            prev_index: self.v2_index(change.prev_index),
            recursive: change.recursive,
            time: change.time,
        }
    }

    /// Returns an index of the v2 store, relative to those that the client has observed.
    fn v2_index(self, index: Revision) -> u64 {
        u64::try_from(index.resolve(self.seen.v2_index())).unwrap_or(0)
    }

    fn delete(self, delete: &request::Delete) -> DeleteRangeRequest {
        let request::Delete { span, prev_kv } = delete.clone();
        DeleteRangeRequest { key: span.key.into(), range_end: span.end.into(), prev_kv }
    }

    fn read(self, range: &request::Range) -> Read {
        let at_least = range.at_least.map(|revision| self.revision(revision));
        Read { range: self.range(range), at_least, by_clock: range.by_clock, is_part: range.part }
    }

    fn range(self, range: &request::Range) -> RangeRequest {
        let request::Span { key, end } = range.span.clone();
        RangeRequest {
            key: key.into(),
            range_end: end.into(),
            limit: range.limit,
            revision: self.revision(range.revision),
            sort_order: range.order,
            sort_target: range.target,
            serializable: range.local || range.at_least.is_some(),
            keys_only: range.keys_only,
            count_only: range.count_only,
            min_mod_revision: self.revision(range.min_mod_revision),
            max_mod_revision: self.revision(range.max_mod_revision),
            min_create_revision: self.revision(range.min_create_revision),
            max_create_revision: self.revision(range.max_create_revision),
        }
    }

    fn txn(self, txn: &request::Txn) -> TxnRequest {
        TxnRequest {
            compare: txn.compare.iter().map(|compare| self.compare(compare)).collect(),
            success: txn.success.iter().map(|op| self.op(op)).collect(),
            failure: txn.failure.iter().map(|op| self.op(op)).collect(),
        }
    }

    fn op(self, op: &Op) -> RequestOp {
        let request = match op {
            Op::Put(put) => OpRequest::Put(self.put(put)),
            Op::Delete(delete) => OpRequest::DeleteRange(self.delete(delete)),
            Op::Range(range) => OpRequest::Range(self.range(range)),
            Op::Txn(txn) => OpRequest::Txn(self.txn(txn)),
            Op::Empty => return RequestOp::default(),
        };
        request.into()
    }

    fn compare(self, compare: &request::Compare) -> Compare {
        let request::Span { key, end } = compare.span.clone();
        let target_union = match &compare.given {
            Given::Nothing => None,
            Given::Version(version) => Some(TargetUnion::Version(*version)),
            Given::CreateRevision(revision) => {
                Some(TargetUnion::CreateRevision(self.revision(*revision)))
            }
            Given::ModRevision(revision) => {
                Some(TargetUnion::ModRevision(self.revision(*revision)))
            }
            Given::SeenModRevision => {
                Some(TargetUnion::ModRevision(self.seen.mod_revision(key.as_bytes())))
            }
            Given::Value(value) => Some(TargetUnion::Value(Bytes::from(value.clone()))),
            Given::Lease(lease) => Some(TargetUnion::Lease(*lease)),
        };
        Compare {
            result: compare.result,
            target: compare.target,
            key: key.into(),
            target_union,
            range_end: end.into(),
        }
    }

    fn revision(self, revision: Revision) -> i64 {
        revision.resolve(self.seen.revision())
    }
}

impl Revision {
    /// Returns the revision for a client that has observed the revision `seen`.
    pub(crate) fn resolve(self, seen: i64) -> i64 {
        match self {
            Self::At(revision) => revision,
            Self::Seen(offset) => seen.saturating_add(offset).max(1),
        }
    }
}
