//! The key-value API as plain data: requests, responses, commands, limits and errors.
//!
//! Every message has etcd's field numbers, so requests and responses are encoded as in etcd's gRPC
//! API. Only [`Command`] is specific to Quorate: it is the payload of one entry of the Raft log.
//!
//! This crate does no I/O. [`Command::validate`], [`RangeRequest::validate`] and
//! [`TxnRequest::validate`] are the checks that etcd makes before it proposes a request.

mod alarm;
mod auth;
#[doc(hidden)]
pub mod bookkeeping;
mod command;
mod compaction;
mod decode;
#[doc(hidden)]
pub mod delivery;
mod error;
mod history;
mod key_value;
mod lease;
mod limits;
mod maintenance;
mod members;
mod native;
mod overlap;
mod prefix_limits;
mod proposal;
mod range;
mod request;
mod response;
mod span;
mod stored;
mod tree;
mod tree_error;
mod txn;
mod validate;
mod watch;
mod write;

pub use alarm::{AlarmAction, AlarmMember, AlarmRequest, AlarmResponse, AlarmType};
pub use auth::{
    AUTH_VERSION, Access, Api, AuthAction, AuthChange, AuthError, AuthInfo, AuthQuery, AuthStep,
    Caller, Constraint, Credentials, GUEST, Login, Permission, ROOT, Secret,
};
pub use command::{Command, CommandKind};
pub use compaction::{CompactionRequest, CompactionResponse};
pub use error::KvError;
#[doc(hidden)]
pub use history::GuardedRestoreRequest;
pub use history::{Change, ChangeKind, Difference, RestoreRequest, Restored, TimeMark};
pub use key_value::{KeyValue, ResponseHeader};
pub use lease::{
    LeaseCheckpoint, LeaseCheckpointRequest, LeaseExpireRequest, LeaseGrantRequest,
    LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesResponse,
    LeaseRevokeRequest, LeaseRevokeResponse, LeaseStatus, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
};
pub use limits::Limits;
pub use maintenance::{HashKvRequest, HashKvResponse, HashMarkRequest, HashReportRequest};
pub use members::{
    COMMANDS_VERSION, Member, MemberChange, MemberChangeKind, MemberPublishRequest,
    MembersChangeRequest, MembersFoundRequest, MembersResponse, VersionRequest,
};
#[doc(hidden)]
pub use native::GUARDED_VERSION;
pub use native::{HoldRequest, NATIVE_VERSION, NativeCommand, SetLimitsRequest};
pub use prefix_limits::{LimitKind, PrefixLimits, Usage};
pub use proposal::Proposal;
pub use range::{RangeRequest, RangeResponse, SortOrder, SortTarget};
pub use request::{CommandRequest, KeyVisitor};
pub use response::CommandResponse;
pub use span::{KeySpan, prefix_end};
pub use stored::{
    Stored, StoredAuth, StoredChange, StoredLease, StoredRole, StoredRow, StoredUser,
    StoredUserOptions,
};
pub use tree::{
    TREE_VERSION, TreeAction, TreeEvent, TreeNode, TreeRead, TreeRequest, TreeResponse, TreeTtl,
    TreeWait, check_tree_path, tree_path,
};
pub use tree_error::{TreeError, TreeErrorKind};
pub use txn::{
    Compare, CompareResult, CompareTarget, OpRequest, OpResponse, RequestOp, ResponseOp,
    TargetUnion, TxnRequest, TxnResponse,
};
pub use watch::{Event, EventType};
pub use write::{DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse};
