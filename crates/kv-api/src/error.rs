//! Errors of the key-value API.

mod kind;

use std::time::SystemTime;

use thiserror::Error;

pub use self::kind::ErrorKind;
use crate::receipts::ReceiptFault;
use crate::{AuthError, LimitKind, V2Error};

/// A definite refusal by the key-value store: nothing was changed.
///
/// Failures of the cluster or the disk (no leader, timeout, disk full) are not included. The layers
/// in which they occur have their own errors.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum KvError {
    /// A key is empty.
    #[error("key is not provided")]
    EmptyKey,
    /// A put with `ignore_value` or `ignore_lease` names a key that does not exist, or an operation
    /// of a transaction is empty.
    #[error("key not found")]
    KeyNotFound,
    /// A put with `ignore_value` carries a value.
    #[error("value is provided")]
    ValueProvided,
    /// A put with `ignore_lease` carries a lease.
    #[error("lease is provided")]
    LeaseProvided,
    /// A transaction has too many compares or operations.
    #[error("{count} operations in a transaction, at most {limit} are allowed")]
    TooManyOperations {
        /// The number of compares or operations.
        count: u64,
        /// The largest number allowed at that nesting level.
        limit: u32,
    },
    /// Transactions are nested too deeply.
    #[error("transactions nested deeper than {limit}")]
    TooDeep {
        /// The largest nesting depth allowed.
        limit: u32,
    },
    /// One branch of a transaction puts a key twice, or puts and deletes it.
    #[error("duplicate key given in txn request")]
    DuplicateKey,
    /// The sort order or sort target of a range is unknown.
    #[error("invalid sort option")]
    InvalidSortOption,
    /// The encoded command is too large.
    #[error("request of {size} bytes is too large, at most {limit} are allowed")]
    RequestTooLarge {
        /// Its size in bytes.
        size: u64,
        /// The largest size allowed.
        limit: u32,
    },
    /// The lease does not exist.
    #[error("requested lease {lease} not found")]
    LeaseNotFound {
        /// The requested lease.
        lease: i64,
    },
    /// The requested revision has been compacted.
    #[error("required revision {requested} has been compacted up to {compact_revision}")]
    Compacted {
        /// The requested revision.
        requested: i64,
        /// The oldest readable revision.
        compact_revision: i64,
    },
    /// The requested revision does not exist yet.
    #[error("required revision {requested} is a future revision, the store is at {current}")]
    FutureRevision {
        /// The requested revision.
        requested: i64,
        /// The newest revision.
        current: i64,
    },
    /// A lease with that id already exists.
    #[error("lease {lease} already exists")]
    LeaseExists {
        /// The requested id.
        lease: i64,
    },
    /// The requested time to live is too long.
    #[error("lease time to live of {ttl} s is too large, at most {limit} s are allowed")]
    LeaseTtlTooLarge {
        /// The requested time to live, in seconds.
        ttl: i64,
        /// The longest time to live, in seconds.
        limit: i64,
    },
    /// A key is longer than this member accepts.
    #[error("key of {size} bytes is too large, at most {limit} are allowed")]
    KeyTooLarge {
        /// Its size in bytes.
        size: u64,
        /// The largest size allowed.
        limit: u32,
    },
    /// A value is longer than this member accepts.
    #[error("value of {size} bytes is too large, at most {limit} are allowed")]
    ValueTooLarge {
        /// Its size in bytes.
        size: u64,
        /// The largest size allowed.
        limit: u32,
    },
    /// A watched range cannot contain any key.
    #[error("watcher range is empty")]
    EmptyWatchRange,
    /// The member has reached its limit of watches.
    #[error("too many watches on this member, at most {limit} are allowed")]
    TooManyWatches {
        /// The largest number of watches.
        limit: u32,
    },
    /// The requested keys and values exceed the size limit of one response. Read them in several
    /// requests. A write with such a response is refused as a whole.
    #[error("response is too large, at most {limit} bytes are allowed")]
    ResponseTooLarge {
        /// The largest size allowed.
        limit: u64,
    },
    /// The space quota of a member is used up, and its `NoSpace` alarm is raised.
    #[error("database space exceeded")]
    NoSpace,
    /// The `Corrupt` alarm is raised: the data of the members differs.
    #[error("alarm CORRUPT is raised: the data of the members differs")]
    Corrupt,
    /// A range stream was requested with an order other than ascending keys, or with revision
    /// filters.
    #[error("range streams support only ascending key order without revision filters")]
    UnorderedStream,
    /// The action or kind of an alarm request is unknown.
    #[error("invalid alarm request")]
    InvalidAlarm,
    /// The id, the name or an address of a member is invalid, or a membership change is empty.
    #[error("given member is invalid")]
    InvalidMember,
    /// The cluster has no such member, or has removed it.
    #[error("the cluster has no member {member:016x}")]
    MemberNotFound {
        /// The requested member.
        member: u64,
    },
    /// The id belongs to a member, or belonged to a member that was removed.
    #[error("member id {member:016x} is or was in use: ids cannot be reused")]
    MemberExists {
        /// The id.
        member: u64,
    },
    /// The peer address belongs to another member.
    #[error("peer address {address} belongs to another member")]
    PeerAddressExists {
        /// The address.
        address: String,
    },
    /// The member to be promoted is not a learner.
    #[error("member {member:016x} is not a learner: only learners can be promoted")]
    NotLearner {
        /// The member to be promoted.
        member: u64,
    },
    /// The change would leave no voting member.
    #[error("membership change would leave no voting member")]
    NoVoterLeft,
    /// The cluster has reached its limit of members.
    #[error("too many members, at most {limit} are allowed")]
    TooManyMembers {
        /// The largest number of members.
        limit: usize,
    },
    /// The membership has changed since the caller checked it.
    #[error("membership has changed in the meantime: check again whether the change is safe")]
    MembersChanged,
    /// A member reported another data folder or an earlier incarnation than the cluster has
    /// recorded. Its data was lost or replaced by an older copy, so it must not take part under its
    /// old id.
    #[error(
        "member {member:016x} has lost its data: remove it and add it as a new one, or let it \
         rejoin"
    )]
    MemberDataLost {
        /// The member.
        member: u64,
    },
    /// The membership is already recorded, or cannot be recorded yet because some member runs an
    /// earlier version or has not reported since the bootstrap.
    #[error(
        "not all members support membership changes: update old members and start stopped ones"
    )]
    MembersNotKept,
    /// The payload of a log entry is not a command that this version knows.
    #[error("malformed command")]
    MalformedCommand,
    /// A read-only transaction contains an operation other than a range.
    #[error("transaction is not read-only")]
    NotReadOnly,
    /// Some members do not support the request: they run an earlier version, or have not reported
    /// since the bootstrap.
    #[error("not all members support this request: update old members and start stopped ones")]
    NotKnownToAll,
    /// The request needs all members to support it, and one has not reported its version yet.
    #[error("member {name:?} ({member:x}) has never started: start or remove it, then try again")]
    MemberNotStarted {
        /// Its id.
        member: u64,
        /// Its name, if that is known.
        name: String,
    },
    /// A member runs a release before 0.1.4, or holds the version of one, or did so when it last
    /// ran. Until it is updated or removed, this release takes no writes.
    #[error(
        "member {name:?} ({member:x}) keeps the cluster at the version of a release before 0.1.4: \
         update all members to 0.1.4 first, or remove this one if it is gone for good"
    )]
    MemberNotUpdated {
        /// Its id.
        member: u64,
        /// Its name.
        name: String,
    },
    /// A copy of a remote client's write has no response. Callers never see this.
    #[doc(hidden)]
    #[error(transparent)]
    Receipt(ReceiptFault),
    /// The v2 store refused the request.
    #[error(transparent)]
    V2(#[from] V2Error),
    /// The v2 store belongs to the whole cluster and cannot be used within a namespace.
    #[error("v2 store is not available within a namespace")]
    NoV2InNamespace,
    /// The caller lacks a permission, or a change of users and roles is invalid.
    #[error(transparent)]
    Auth(#[from] AuthError),
    /// The request would exceed a [limit of a prefix](crate::PrefixLimits).
    #[error("prefix \"{}\" is limited to {limit} {kind}", prefix.escape_ascii())]
    LimitExceeded {
        /// The whole prefix, including that of a namespace.
        prefix: Vec<u8>,
        /// Which of its limits.
        kind: LimitKind,
        /// The value of that limit.
        limit: u64,
    },
    /// The cluster has reached its number of prefixes with limits, or of indexes. Or a restricted
    /// caller has as many indexes as are left for all others.
    #[error("too many prefixes with limits or indexes, at most {limit} are allowed")]
    TooManyPrefixes {
        /// The largest number of such prefixes, or the number that the caller has.
        limit: usize,
    },
    /// A key of a conditional restore has changed.
    #[error("keys have changed since revision {revision}")]
    ChangedSince {
        /// The revision of the condition.
        revision: i64,
    },
    /// The time is earlier than the first one that the cluster has noted.
    #[error("no revision is known for that time: it is before the first time mark")]
    UnknownTime {
        /// The earliest time with a known revision; `None` if there is none yet.
        oldest: Option<SystemTime>,
    },
    /// The compaction would drop changes that a consumer has not received yet.
    #[error(
        "cannot compact beyond revision {revision}: the consumer at \"{}\" still needs it",
        key.escape_ascii()
    )]
    HistoryHeld {
        /// The key with the position of the consumer. Deleting it releases the history.
        key: Vec<u8>,
        /// The highest revision that can be compacted now.
        revision: i64,
    },
    /// The cluster has reached its number of consumers that hold history, or a restricted caller
    /// its share of them.
    #[error("too many holds on the history, at most {limit} are allowed")]
    TooManyHolds {
        /// The largest number of holds.
        limit: usize,
    },
    /// A consumer asks to hold too much history.
    #[error("a hold may keep at most {limit} revisions")]
    HoldTooLong {
        /// The largest number of revisions.
        limit: u64,
    },
    /// The sum of an addition would pass one of its bounds.
    #[error("cannot add {delta} to \"{}\": the bound is {bound}", key.escape_ascii())]
    OutOfBounds {
        /// The whole key, including the prefix of a namespace.
        key: Vec<u8>,
        /// Its value, which is unchanged.
        value: i64,
        /// What was to be added.
        delta: i64,
        /// The bound.
        bound: i64,
    },
    /// The sum of an addition does not fit into an `i64`.
    #[error("cannot add {delta} to \"{}\": the sum overflows", key.escape_ascii())]
    Overflow {
        /// The whole key, including the prefix of a namespace.
        key: Vec<u8>,
        /// Its value, which is unchanged.
        value: i64,
        /// What was to be added.
        delta: i64,
    },
    /// The key of an addition has a value that is not a decimal `i64`.
    #[error("value of \"{}\" is not a decimal integer of 64 bits", key.escape_ascii())]
    NotANumber {
        /// The whole key, including the prefix of a namespace.
        key: Vec<u8>,
    },
    /// A time to live, a delay or the timeout of a claim is zero or too long.
    #[error("time to live of {ttl_ms} ms is invalid, expected 1 to {limit_ms} ms")]
    InvalidTtl {
        /// The requested time.
        ttl_ms: u64,
        /// The longest time.
        limit_ms: u64,
    },
    /// The idempotency key belongs to another request.
    #[error("idempotency key \"{}\" was used for another request", key.escape_ascii())]
    IdempotencyKeyReused {
        /// The key that keeps the result of that request.
        key: Vec<u8>,
    },
    /// Other revisions have changed keys after the revisions that were to be undone.
    #[error("{count} of the keys to undo changed again later, first \"{}\"", key.escape_ascii())]
    UndoConflict {
        /// The first such key, including the prefix of a namespace.
        key: Vec<u8>,
        /// The number of such keys.
        count: u64,
    },
    /// The last replicas are stopping, or the first ones have not claimed their archive yet. Or
    /// the cluster has a limit on lost writes, and has not reached its archive for that long.
    #[error(
        "the cluster is frozen while its data move to or from the archive, or because it has not \
         reached that within loss_max"
    )]
    Frozen,
    /// A transaction has read a value with a lease or a time to live, and its plain put would have
    /// made that value permanent.
    #[error(
        "the value \"{}\" expires, which a plain put would end: use put_keeping_expiry, \
         put_with_ttl or put_permanent",
        key.escape_ascii()
    )]
    WouldEndExpiry {
        /// The whole key, including the prefix of a namespace.
        key: Vec<u8>,
    },
    /// A refusal that only a later release knows. Applications must not match on it.
    #[doc(hidden)]
    #[error(transparent)]
    Unrecognized(Box<quorate_types::codec::ErrorRecord>),
}

impl KvError {
    /// Returns whether sending the same request again may succeed. Only the limits of watches and
    /// of writes per second, [`Self::MemberNotStarted`], [`Self::MemberNotUpdated`] and
    /// [`Self::Frozen`] are temporary; in all other cases the request itself is refused or an alarm
    /// must be cleared first.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::LimitExceeded { kind, limit, .. } => kind.is_of_load() && *limit > 0,
            Self::Auth(cause) => cause.is_retryable(),
            Self::V2(cause) => cause.is_retryable(),
            Self::Unrecognized(record) => record.flags.is_retryable,
            other => matches!(
                other,
                Self::TooManyWatches { .. }
                    | Self::MemberNotStarted { .. }
                    | Self::MemberNotUpdated { .. }
                    | Self::Frozen
            ),
        }
    }

    /// Returns whether the request may have taken effect in spite of the error: always `false`.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }

    /// Returns the text that etcd sends for this cause; clients compare it. A cause that etcd does
    /// not have gets the text of the nearest cause, or Quorate's own without etcd's prefix.
    pub fn etcd_message(&self) -> &'static str {
        match self {
            Self::EmptyKey => "etcdserver: key is not provided",
            Self::KeyNotFound => "etcdserver: key not found",
            Self::ValueProvided => "etcdserver: value is provided",
            Self::LeaseProvided => "etcdserver: lease is provided",
            Self::TooManyOperations { .. } | Self::TooDeep { .. } => {
                "etcdserver: too many operations in txn request"
            }
            Self::DuplicateKey => "etcdserver: duplicate key given in txn request",
            Self::InvalidSortOption => "etcdserver: invalid sort option",
            Self::RequestTooLarge { .. } => "etcdserver: request is too large",
            Self::LeaseNotFound { .. } => "etcdserver: requested lease not found",
            Self::Compacted { .. } => "etcdserver: mvcc: required revision has been compacted",
            Self::FutureRevision { .. } => {
                "etcdserver: mvcc: required revision is a future revision"
            }
            Self::LeaseExists { .. } => "etcdserver: lease already exists",
            Self::LeaseTtlTooLarge { .. } => "etcdserver: too large lease TTL",
            Self::KeyTooLarge { .. } | Self::ValueTooLarge { .. } => {
                "etcdserver: request is too large"
            }
            Self::EmptyWatchRange => "mvcc: watcher range is empty",
            Self::TooManyWatches { .. } => "etcdserver: too many requests",
            Self::ResponseTooLarge { .. } => "response is too large",
            Self::NoSpace => "etcdserver: mvcc: database space exceeded",
            Self::Corrupt => "etcdserver: corrupt cluster",
            Self::UnorderedStream => "range stream in a custom order is not supported",
            Self::InvalidAlarm => "invalid alarm request",
            Self::InvalidMember => "etcdserver: given member URLs are invalid",
            Self::MemberNotFound { .. } => "etcdserver: member not found",
            Self::MemberExists { .. } => "etcdserver: member ID already exist",
            Self::PeerAddressExists { .. } => "etcdserver: Peer URLs already exists",
            Self::NotLearner { .. } => "etcdserver: can only promote a learner member",
            Self::NoVoterLeft => {
                "etcdserver: re-configuration failed due to not enough started members"
            }
            Self::TooManyMembers { .. } => "too many members in cluster",
            Self::MembersChanged => "membership has changed in the meantime",
            Self::MemberDataLost { .. } => "the member has lost its data",
            Self::MembersNotKept => "not all members support membership changes",
            Self::Unrecognized(_) => "request was refused",
            Self::MalformedCommand => "malformed command",
            Self::Frozen => "etcdserver: server stopped",
            Self::NotReadOnly => "transaction is not read-only",
            Self::NotKnownToAll
            | Self::MemberNotStarted { .. }
            | Self::MemberNotUpdated { .. }
            | Self::Receipt(_) => "etcdserver: not capable",
            Self::Auth(cause) => cause.etcd_status().1,
            Self::V2(cause) => cause.kind.message(),
            Self::NoV2InNamespace => "v2 store is not available within a namespace",
            Self::LimitExceeded { kind, .. } if kind.is_of_load() => {
                "etcdserver: too many requests"
            }
            Self::LimitExceeded { .. } => "etcdserver: mvcc: database space exceeded",
            Self::TooManyPrefixes { .. } => "too many prefixes with limits",
            Self::UndoConflict { .. } => "keys to undo have changed again",
            Self::ChangedSince { .. } => "keys have changed since the given revision",
            Self::UnknownTime { .. } => "no revision is known for that time",
            Self::HistoryHeld { .. } => "a consumer still needs that revision",
            Self::TooManyHolds { .. } => "too many holds on the history",
            Self::HoldTooLong { .. } => "hold is too long",
            Self::OutOfBounds { .. } | Self::Overflow { .. } => "sum is out of range",
            Self::NotANumber { .. } => "value is not a number",
            Self::InvalidTtl { .. } => "invalid time to live",
            Self::WouldEndExpiry { .. } => "put would end the expiry of its key",
            Self::IdempotencyKeyReused { .. } => "idempotency key was used for another request",
        }
    }

    /// Returns the gRPC status code that etcd sends with [`Self::etcd_message`].
    pub fn grpc_code(&self) -> i32 {
        match self {
            Self::EmptyKey
            | Self::KeyNotFound
            | Self::ValueProvided
            | Self::LeaseProvided
            | Self::TooManyOperations { .. }
            | Self::TooDeep { .. }
            | Self::DuplicateKey
            | Self::InvalidSortOption
            | Self::InvalidAlarm
            | Self::HoldTooLong { .. }
            | Self::InvalidTtl { .. }
            | Self::IdempotencyKeyReused { .. }
            | Self::WouldEndExpiry { .. }
            | Self::InvalidMember
            | Self::KeyTooLarge { .. }
            | Self::ValueTooLarge { .. }
            | Self::RequestTooLarge { .. } => INVALID_ARGUMENT,
            Self::LeaseNotFound { .. } | Self::MemberNotFound { .. } => NOT_FOUND,
            Self::NotKnownToAll
            | Self::MemberNotStarted { .. }
            | Self::MemberNotUpdated { .. }
            | Self::Receipt(_)
            | Self::V2(_)
            | Self::NoV2InNamespace => FAILED_PRECONDITION,
            Self::NoSpace
            | Self::LimitExceeded { .. }
            | Self::TooManyWatches { .. }
            | Self::ResponseTooLarge { .. } => RESOURCE_EXHAUSTED,
            Self::LeaseExists { .. }
            | Self::MemberExists { .. }
            | Self::PeerAddressExists { .. }
            | Self::NotLearner { .. }
            | Self::TooManyMembers { .. }
            | Self::MembersChanged
            | Self::TooManyPrefixes { .. }
            | Self::ChangedSince { .. }
            | Self::UndoConflict { .. }
            | Self::HistoryHeld { .. }
            | Self::TooManyHolds { .. }
            | Self::NotANumber { .. }
            | Self::MemberDataLost { .. }
            | Self::MembersNotKept => FAILED_PRECONDITION,
            Self::Compacted { .. }
            | Self::FutureRevision { .. }
            | Self::UnknownTime { .. }
            | Self::OutOfBounds { .. }
            | Self::Overflow { .. }
            | Self::LeaseTtlTooLarge { .. } => OUT_OF_RANGE,
            Self::UnorderedStream => UNIMPLEMENTED,
            Self::Corrupt => DATA_LOSS,
            Self::Frozen => UNAVAILABLE,
            Self::Auth(cause) => cause.etcd_status().0,
            Self::EmptyWatchRange
            | Self::MalformedCommand
            | Self::NotReadOnly
            | Self::Unrecognized(_)
            | Self::NoVoterLeft => UNKNOWN,
        }
    }
}

const UNKNOWN: i32 = 2;
pub(crate) const INVALID_ARGUMENT: i32 = 3;
const NOT_FOUND: i32 = 5;
const RESOURCE_EXHAUSTED: i32 = 8;
pub(crate) const FAILED_PRECONDITION: i32 = 9;
const OUT_OF_RANGE: i32 = 11;
const UNIMPLEMENTED: i32 = 12;
const UNAVAILABLE: i32 = 14;
const DATA_LOSS: i32 = 15;
