//! etcd as a library: a replicated, strongly consistent key-value store inside your process.
//!
//! Start a [`Replica`] in each process of your service. The replicas find each other, decide which
//! of them hold the data, and replace those that are lost. Each has a [`Client`], whose reads and
//! transactions are strictly serializable. An acknowledged write is durable on a quorum.
//!
//! ```no_run
//! # #[cfg(feature = "serde")]
//! async fn run() -> Result<(), Box<dyn std::error::Error>> {
//!     let replica = quorate::Replica::from_env()?;
//!     replica.on_ready().await?;
//!
//!     let db = replica.client();
//!     db.put("greeting", "hello").await?;
//!     println!("{:?}", db.get("greeting").await?);
//!
//!     replica.shutdown().await?;
//!     Ok(())
//! }
//! ```
//!
//! A [`Node`] is a single member, for one process or for a cluster that you manage yourself. No
//! call needs an async runtime:
//!
//! ```
//! # let folder = tempfile::tempdir().unwrap();
//! # let folder = folder.path();
//! let node = quorate::Node::open(quorate::Config::new(folder.join("data")))?;
//! node.put("greeting", "hello").wait()?;
//! let found = node.get("greeting").wait()?;
//! # assert_eq!(&found.unwrap().value[..], b"hello");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Overview
//!
//! | task | API |
//! |---|---|
//! | write | [`Client::put`], [`Client::delete`]; [`Client::put_with`] and [`put`] for options |
//! | read | [`Client::get`], [`Client::list`], [`Client::scan`]; [`Range`] selects the keys |
//! | transactions | [`Client::txn`]; [`Client::transact`] to read, decide and write |
//! | watch | [`Client::watch`] with a [`Watch`] |
//! | look back, and repair | [`Client::history`], [`Client::undo`], [`Client::restore`] |
//! | leader election | [`Client::singleton`] |
//! | a prefix in memory | [`Client::cache`]; [`Range::max_staleness`] for other reads |
//! | limits for tenants | [`Client::set_limits`], [`Client::usage`] |
//! | keys that expire | [`Client::put_with_ttl`], [`Client::lease`] |
//! | counters, safe retries | [`add`], [`Txn::run_once`] |
//! | coordination | [`recipes`]: locks, elections, jobs, schedules, shards, deliveries |
//! | your own types | [`Client::typed`], with the feature `serde` |
//! | identical replicas, without an operator | [`Replica`], [`Replicas`] |
//! | processes without data | [`connect`] |
//! | fixed clusters | [`Cluster`], [`Config::over_tcp`], [`Config::join`], [`members`] |
//! | monitoring | [`Replica::metrics`], [`Replica::problems`], [`Replica::audit`] |
//! | operations | [`Client::health`], [`monitoring`], [`backup`], [`repair`] |
//! | data from etcd, and back | [`migration`] |
//! | tests | the crate `quorate-testkit`; [`MemoryData`] and [`TestClock`] for unit tests |
//!
//! Errors are sorted by what the caller should do: see [`Error::kind`].
//!
//! # What a call returns
//!
//! A call returns at once, with a handle. Await that on any runtime, or block on it with `wait()`.
//!
//! | handle | for example from | begins | if you drop it |
//! |---|---|---|---|
//! | [`Pending`] | `put`, `get`, `commit` | at the call | a write may still happen |
//! | [`LazyRequest`] | `lock`, `claim` | when awaited | it stops, and undoes what it can |
//! | [`LazyCall`] | `transact`, a runner | when awaited | your closure is dropped |
//! | an iterator, or its `stream()` | `scan`, `history` | when it is read | it stops |
//!
//! # How things end
//!
//! | what | in order | by dropping it | if the process dies |
//! |---|---|---|---|
//! | [`Replica`] | `shutdown`, or through `serve` | blocks until it has stopped | it is replaced |
//! | [`Node`] | `close` | blocks until it has stopped | it recovers when it is opened |
//! | a [runner](recipes::Runner) | with its replica; `until` | gives work back | claims expire |
//! | [`Job`](recipes::Job) | `acknowledge`, `fail`, `bury` | its claim expires | the same |
//! | [`Session`](recipes::Session) | `close` | closes it | it expires |
//! | [lock](recipes::Guard), leadership | `unlock`, `resign` | releases it | its session expires |
//! | [`Lease`] | `revoke` | it expires | the same |
//! | [`Watcher`], [`Cached`] | by dropping it | ends it | nothing remains |
//!
//! # Three meanings of "in ten minutes"
//!
//! | measured by | API | after a crash | while the whole cluster is down |
//! |---|---|---|---|
//! | this process | [`Client::after`], timeouts | it is gone | it goes on |
//! | the cluster | a time to live, a job's [delay], `Job::sleep` | it goes on | it goes on |
//! | the [calendar](Client::time_of_day) | a [`Schedule`] | it goes on | ticks are [missed] |
//!
//! A lease counts in the cluster, too, but its time may begin again after an outage.
//!
//! [delay]: recipes::JobOptions::delay
//! [`Schedule`]: recipes::Schedule
//! [missed]: recipes::MissedTicks
//!
//! # Features
//!
//! - `rocksdb` (on by default): durable members with any amount of data. RocksDB, which stores the
//!   state, takes long to compile and needs `libclang` and a C++ compiler.
//! - `durable`: durable members without RocksDB, for small data; see [`settings::Engine`]. Without
//!   either feature, members keep their data in memory; see [`MemoryData`].
//! - `tls` (on by default): encryption between members and for workers, with `ring`.
//! - `tls-aws-lc-rs`: the same with the default provider of rustls. Take it instead of `tls` if the
//!   program uses that provider: with both compiled in, rustls cannot choose one, and panics.
//! - `tls-no-provider`: the same with the provider that the process has installed. All three
//!   features offer the items that are marked with this one.
//! - `serde`: [values of your own types](typed), and settings from the environment or from a file.
//! - `axum`: `Replica::serve_http`, `Replica::serve` and `Node::serve`, which run an axum service
//!   and its member, and stop both in order. Errors are responses, and rate limits a layer.
//! - `tokio`: a [`Socket`] from a stream of tokio, for other servers.
//! - `metrics`: `monitoring::MetricsBridge`, an adapter for the crate `metrics`.
//! - `object-store`: an [`Archive`] in S3, Google Cloud Storage or Azure.
//! - `age`: an encrypted [`Archive`].
//! - `cron`: [schedules](recipes::Schedule) by cron expressions, with time zones.
//! - `discovery`: members find each other through a discovery URL, a token in the keys of an etcd
//!   cluster, or DNS. It adds an HTTP client with TLS on `ring`; `discovery-no-provider` leaves the
//!   provider to the features above.

#![warn(missing_debug_implementations)]
#![cfg_attr(docsrs, feature(doc_cfg))]

mod address;
mod config;
mod data;
pub mod error;
mod ids;
mod member;
#[cfg(feature = "mutants")]
mod mutations;
mod replica;
#[doc(hidden)]
pub mod simulation;
mod tools;

pub use config::Config;
pub use config::cluster::Cluster;
pub use config::memory::MemoryData;
pub use config::remote_clients::RemoteClients;
pub use config::test_clock::TestClock;
pub use data::descriptors;
#[doc(inline)]
pub use error::{Error, OpenError};
pub use member::node::Node;
pub use member::operator::Operator;
#[doc(inline)]
pub use quorate_archive::Archive;
#[doc(hidden)]
pub use quorate_client::backend;
use quorate_client::client;
#[cfg(feature = "serde")]
#[doc(inline)]
pub use quorate_client::typed;
#[doc(inline)]
pub use quorate_client::{
    Cached, CachedView, Client, ClientCredentials, Connector, IdempotencyKey, LazyCall,
    LazyRequest, Lease, LeaseKeeper, Pending, Prefix, Range, Streamed, Txn, Watch, Watcher, add,
    api, connect, create_revision, delete, delete_prefix, history, lease, limits, members,
    mod_revision, nested, put, put_keeping_expiry, put_next, put_with_ttl, range, recipes, v2,
    value, version,
};
#[cfg(feature = "discovery-no-provider")]
#[doc(inline)]
pub use quorate_discovery as discovery;
pub use quorate_kv_api::{Event, KeyValue};
pub use quorate_streams::{Dialer, Socket};
#[doc(inline)]
pub use quorate_transport as transport;
pub use quorate_transport::hub;
pub use quorate_transport::tcp::Security;
pub use quorate_types::{ByteSize, ClusterId, Instant, MemberId};
pub use replica::Replica;
pub use replica::settings::Replicas;
#[cfg(feature = "serde")]
pub use replica::written::ReplicaSettings;
#[doc(hidden)]
pub use tools::archive;
pub use tools::{backup, migration, repair};

// For the programs of this workspace; applications must not use them.
#[doc(hidden)]
pub use {quorate_kv_api::COMMANDS_VERSION, quorate_mvcc::STATE_FORMAT};

/// Users, roles, permissions and the audit.
///
/// Start with [`Client::restricted_to`], [`Client::as_user`], [`Client::auth`] and [`Node::audit`].
pub mod auth {
    #[doc(inline)]
    pub use quorate_client::auth::{Auth, PasswordError, PasswordHash};
    pub use quorate_kv_api::{Access, AuthError, Caller, Constraint, Permission};
    pub use quorate_mvcc::{AuditOutcome, AuditRecord};
    #[doc(hidden)]
    pub use quorate_mvcc::{AuthState, Realm};

    pub use crate::member::monitoring::audit::{Audit, Missed};
}

/// For the crate `quorate-gateway`; applications must not use it.
#[doc(hidden)]
pub mod gateway {
    pub use crate::member::gateway_calls::{MemberFigures, UsedResources};
    #[cfg(feature = "axum")]
    pub use crate::member::router::connection::{HttpConnection, RunningRequest};
    #[cfg(feature = "axum")]
    pub use crate::member::router::stream::WatchedStream;
    #[cfg(feature = "axum")]
    pub use crate::member::router::table::ConnectionTable;
    pub use crate::replica::gateway_host::GatewayHost;
    pub use crate::replica::gateway_host::remote_read::RemoteReadTurn;
    pub use crate::replica::gateway_host::serving_member::ServingMember;
    pub use crate::replica::monitoring::ProcessMetrics;
}

/// The state and the sources of a [`Replica`].
pub mod replicas {
    #[doc(inline)]
    pub use quorate_supervisor::{Listing, Readiness, ReplicaRole, WaitCause};
}

/// Types of individual [`Config`] settings.
pub mod settings {
    pub use quorate_kv_api::Limits;
    pub use quorate_mvcc::V2History;
    pub use quorate_transport::tcp::TcpTuning;

    pub use crate::config::Data;
    pub use crate::config::client_limits::ClientLimits;
    pub use crate::config::engine::Engine;
    pub use crate::config::maintenance::AutoCompaction;
}

/// Authentication and encryption between members.
pub mod security {
    pub use quorate_transport::TlsFault;
    pub use quorate_transport::tcp::Security;
    #[cfg(feature = "tls-no-provider")]
    pub use quorate_transport::tcp::{Pem, SharedSecret, Tls, TlsConfig};
}

/// Status, metrics, leadership and problems of a member and its cluster.
pub mod monitoring {
    #[cfg(feature = "metrics")]
    #[doc(inline)]
    pub use quorate_client::monitoring::MetricsBridge;
    #[doc(inline)]
    pub use quorate_client::monitoring::{
        Consensus, Known, MetricSample, MetricSet, Progress, Severity, Status,
    };
    #[doc(hidden)]
    pub use quorate_client::monitoring::{Metric, MetricKind, ProblemKind, ProblemRow};
    pub use quorate_mvcc::{StoreHash, StoreMetrics, V2Counts};
    pub use quorate_raft_node::core::{
        Counters, HealthReport, MemberReport, MemberResources, Role,
    };
    #[doc(hidden)]
    pub use quorate_raft_node::driver::Histogram;
    pub use quorate_raft_node::driver::{
        DriverMetrics, Durations, PeerMetrics, RoundTrips, SnapshotProgress,
    };
    pub use quorate_storage::{Remedy, Repair};
    pub use quorate_types::{LogIndex, LogPosition, Term};

    pub use crate::member::monitoring::change_stream::{ChangeStream, Leader};
    #[doc(hidden)]
    pub use crate::member::monitoring::inquiry::{InquiryResult, MemberProfile, ReportedProblem};
    pub use crate::member::monitoring::metrics::Metrics;
    #[doc(hidden)]
    pub use crate::member::monitoring::metrics::histograms::add_durations;
    pub use crate::member::monitoring::problems::Problem;
    #[doc(hidden)]
    pub use quorate_supervisor::internal::{ReplicaOutlook, RolePlan};
}
