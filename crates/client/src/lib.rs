//! The client of Quorate, for workers that use a cluster without being a member of it.
//!
//! The crate `quorate` re-exports everything here under the same paths, and adds the members. The
//! examples use its paths.
//!
//! # Features
//!
//! - `tls` (on by default): encryption between a client and the members, with `ring`.
//! - `tls-aws-lc-rs`: the same with the default provider of rustls. Take it instead of `tls` if the
//!   program uses that provider: with both compiled in, rustls cannot choose one, and panics.
//! - `tls-no-provider`: the same with the provider that the process has installed.
//! - `serde`: values of your own types.
//! - `axum`: errors as responses, the header `Idempotency-Key`, and rate limits as a layer.
//! - `cron`: schedules by cron expressions, with time zones.

#![warn(missing_debug_implementations)]
#![cfg_attr(docsrs, feature(doc_cfg))]

// For the crates of this workspace; applications must not use it.
#[doc(hidden)]
pub mod client;
#[doc(hidden)]
pub mod dispatch;
mod metrics;
#[cfg(feature = "mutants")]
mod mutations;
#[doc(hidden)]
pub mod protocol;
#[doc(hidden)]
pub mod remote;

#[doc(inline)]
pub use client::base::error::Error;
#[doc(inline)]
pub use client::base::lazy_call::LazyCall;
#[doc(inline)]
pub use client::base::lazy_request::LazyRequest;
#[doc(inline)]
pub use client::base::pending::Pending;
#[doc(inline)]
pub use client::base::streamed::Streamed;
#[doc(inline)]
pub use client::keys::cached::{Cached, CachedView};
#[doc(inline)]
pub use client::keys::computed::{add, put_keeping_expiry, put_next, put_with_ttl};
#[doc(inline)]
pub use client::keys::lease::{Lease, LeaseKeeper};
#[doc(inline)]
pub use client::keys::prefix::Prefix;
#[doc(inline)]
pub use client::keys::request::{
    Range, create_revision, delete, delete_prefix, lease, mod_revision, put, range, value, version,
};
#[doc(inline)]
pub use client::keys::txn::{IdempotencyKey, Txn, nested};
#[doc(inline)]
pub use client::keys::watch::{Watch, Watcher};
#[cfg(feature = "serde")]
#[doc(inline)]
pub use client::typed;
#[doc(inline)]
pub use client::{Client, cluster::members, keys::v2, recipes};
pub use quorate_kv_api::{Event, KeyValue};
pub use quorate_streams::{Dialer, Socket};
pub use quorate_types::{ByteSize, ClusterId, Instant, MemberId};
#[doc(inline)]
pub use remote::{Connector, connect, credentials::ClientCredentials};

/// Complete requests and responses: etcd's messages with etcd's field numbers, and their builders.
pub mod api {
    pub use quorate_kv_api::{
        AlarmAction, AlarmMember, AlarmRequest, AlarmResponse, AlarmType, CompactionRequest,
        CompactionResponse, Compare, DeleteRangeRequest, DeleteRangeResponse, Event, EventType,
        KeyValue, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveResponse,
        LeaseLeasesResponse, LeaseRevokeResponse, LeaseStatus, LeaseTimeToLiveResponse, OpResponse,
        PutRequest, PutResponse, RangeRequest, RangeResponse, RequestOp, ResponseHeader,
        ResponseOp, SortOrder, SortTarget, TxnRequest, TxnResponse, prefix_end,
    };

    pub use crate::client::keys::computed::AddOp;
    pub use crate::client::keys::range_parts::RangeParts;
    pub use crate::client::keys::request::{Comparand, TxnOp};
    pub use crate::client::keys::scan::Scan;
    pub use crate::client::keys::txn::{
        Compared, Condition, Conditional, Fence, IntoCondition, TxnOutcome, Unconditional,
    };
    pub use crate::client::keys::watch::{Events, WatchResponse};
}

/// What a [`Client`] stands on. For the crates of this workspace; applications must not use it.
#[doc(hidden)]
pub mod backend {
    pub use crate::client::base::backend::{
        Backend, ResponsePromise, Runtime, TaskHandle, TaskKind, Unique, WatchPermit, is_local_txn,
    };
    pub use crate::client::base::pending::Wait;
    pub use crate::dispatch;
}

/// Users, roles and permissions.
///
/// Start with [`Client::restricted_to`], [`Client::as_user`] and [`Client::auth`].
pub mod auth {
    pub use quorate_kv_api::{Access, AuthError, Caller, Constraint, Permission};

    pub use crate::client::cluster::auth::Auth;
    pub use crate::client::cluster::auth::password::{PasswordError, PasswordHash};
}

/// Errors of requests.
pub mod error {
    pub use quorate_kv_api::{ErrorKind, KvError};
    pub use quorate_types::errors::{StopCause, StoreError};

    pub use crate::client::base::error::Error;
    pub use crate::client::base::remote_error::RemoteError;
}

/// The history of keys.
///
/// Start with [`Client::history`], [`Client::diff`], [`Client::undo`] and [`Client::restore`].
pub mod history {
    pub use quorate_kv_api::{Change, ChangeKind, Difference, Restored};

    pub use crate::client::keys::history::{At, History, Keys, Paged, Revisions, Undo, UndoPlan};
}

/// Limits and usage by prefix.
///
/// Start with [`Client::set_limits`] and [`Client::usage`].
pub mod limits {
    pub use quorate_kv_api::{LimitKind, PrefixLimits, Usage};
}

/// The settings of a member that its clients see.
pub mod settings {
    pub use quorate_kv_api::Limits;
}

/// The status of a member and its cluster.
pub mod monitoring {
    pub use quorate_kv_api::StoreHash;
    pub use quorate_types::status::{Counters, HealthReport, MemberReport, Role, SnapshotProgress};
    pub use quorate_types::{LogIndex, LogPosition, Term};

    pub use crate::client::base::known::Known;
    pub use crate::client::base::status::{Consensus, Progress, Status};
    #[cfg(feature = "metrics")]
    pub use crate::metrics::bridge::MetricsBridge;
    #[doc(hidden)]
    pub use crate::metrics::metric::{Metric, MetricKind, MetricValue};
    pub use crate::metrics::problems::Severity;
    #[doc(hidden)]
    pub use crate::metrics::problems::{ProblemKind, ProblemRow};
    pub use crate::metrics::{MetricSample, MetricSet};
}
