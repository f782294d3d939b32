//! Part of Quorate: the key-value API as plain data. Applications use the crate `quorate`.
//!
//! The key-value API as plain data: requests, responses, commands, limits and errors.
//!
//! Every message has etcd's field numbers, so requests and responses are encoded as in etcd's gRPC
//! API. The payload of an entry of the Raft log is specific to Quorate; `command.rs` has its table.
//!
//! This crate does no I/O. `CommandRequest::check`, `RangeRequest::validate` and
//! `TxnRequest::validate` are the checks that etcd makes before it proposes a request.

mod alarm;
mod auth;
pub mod bookkeeping;
mod codec;
mod command;
mod compaction;
mod decode;
pub mod delivery;
mod error;
pub mod expiry;
pub mod extended;
pub mod generation;
pub mod group;
mod history;
pub mod indexes;
pub mod jobs;
pub mod kept;
mod key_value;
mod key_writes;
mod lease;
mod limits;
mod maintenance;
mod members;
mod overlap;
mod pages;
mod positional;
mod prefix_limits;
mod proposal;
mod query;
pub mod queues;
mod range;
pub mod receipts;
mod request;
mod request_error;
mod response;
pub mod room;
mod span;
mod stored;
mod txn;
pub mod undo;
mod v2;
mod v2_error;
mod validate;
mod watch;
mod write;

pub use alarm::{AlarmAction, AlarmMember, AlarmRequest, AlarmResponse, AlarmType};
pub use auth::operation::Operation;
pub use auth::{Access, Api, AuthError, Caller, Constraint, Credentials, Permission};
pub use auth::{AuthAction, AuthChange, AuthInfo, AuthQuery, AuthStep, GUEST, Login, ROOT, Secret};
pub use command::{Command, CommandRow};
pub use compaction::{CompactionRequest, CompactionResponse};
pub use error::{ErrorKind, KvError};
pub use history::GuardedRestoreRequest;
pub use history::{Change, ChangeKind, Difference, Restored};
pub use history::{HoldRequest, RestoreRequest, TimeMark};
pub use key_value::{KeyValue, ResponseHeader};
pub use key_writes::KeyWrite;
pub use lease::{
    LeaseCheckpoint, LeaseCheckpointRequest, LeaseExpireRequest, LeaseKeepAliveRequest,
    LeaseRevokeRequest, LeaseTimeToLiveRequest,
};
pub use lease::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveResponse, LeaseLeasesResponse,
    LeaseRevokeResponse, LeaseStatus, LeaseTimeToLiveResponse,
};
pub use limits::Limits;
pub use maintenance::StoreHash;
pub use maintenance::{HashKvRequest, HashKvResponse, HashMarkRequest, HashReportRequest};
pub use members::{
    COMMANDS_VERSION, COMMANDS_VERSION_MIN, MemberChange, MemberChangeKind, MemberPublishRequest,
    MembersChangeRequest, MembersFoundRequest, VersionRequest,
};
pub use members::{Member, MembersResponse};
pub use pages::{DiffPage, DiffQuery, HistoryCursor, HistoryPage, HistoryQuery};
pub use prefix_limits::SetLimitsRequest;
pub use prefix_limits::{LimitKind, PrefixLimits, Usage};
pub use proposal::Proposal;
pub use query::{Query, Response, ViewQuery};
pub use range::Read;
pub use range::{RangeRequest, RangeResponse, SortOrder, SortTarget};
pub use request::{CommandRequest, KeyVisitor};
pub use request_error::RequestError;
pub use response::{CommandResponse, RestoreResponse};
pub use span::KeySpan;
pub use span::key_after;
pub use span::prefix_end;
pub use stored::{
    Stored, StoredAuth, StoredChange, StoredLease, StoredRole, StoredRow, StoredUser,
    StoredUserOptions,
};
pub use txn::{
    Compare, CompareResult, CompareTarget, OpRequest, OpResponse, RequestOp, ResponseOp,
    TargetUnion, TxnRequest, TxnResponse,
};
pub use v2::check_v2_path;
pub use v2::{
    V2Action, V2Event, V2Node, V2Read, V2Request, V2Response, V2Ttl, V2Update, V2Wait, v2_path,
};
pub use v2_error::{V2Error, V2ErrorKind};
pub use watch::{Event, EventType};
pub use watch::{WatchBatch, WatchPosition, WatchQuery, WatchUpdate};
pub use write::{DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse};
