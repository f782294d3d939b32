//! etcd as a library: a replicated, strongly consistent key-value store inside your process.
//!
//! Open a [`Node`] in each process, describe the members with a [`Cluster`], and use the handle of
//! any node. Transactions and reads are strictly serializable on every member. An acknowledged
//! write is durable on a quorum of the members.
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
//! Three members in one process:
//!
//! ```
//! # let folder = tempfile::tempdir().unwrap();
//! # let folder = folder.path();
//! use quorate::{Cluster, Config, Node, hub::Hub};
//!
//! let (hub, names) = (Hub::new(), ["a", "b", "c"]);
//! let cluster = Cluster::of_names("orders", names);
//! let open = |name| {
//!     let config = Config::new(folder.join(name)).named(name).cluster(cluster.clone());
//!     Node::open(config.in_process(&hub))
//! };
//! let nodes = names.into_iter().map(open).collect::<Result<Vec<_>, _>>()?;
//! nodes[0].put("from", "any member").wait()?;
//! assert!(nodes[2].get("from").wait()?.is_some());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Overview
//!
//! | task | API |
//! |---|---|
//! | write | [`Client::put`], [`Client::delete`]; [`Client::put_with`] and [`put`] for options |
//! | read | [`Client::get`], [`Client::list`], [`Client::scan`]; [`Range`] selects the keys |
//! | transactions | [`Client::txn`]; [`recipes::transact()`] to read, decide and write |
//! | watch | [`Client::watch`] with a [`Watch`] |
//! | keys that expire | [`Client::lease`] |
//! | coordination | [`recipes`]: locks, elections, queues, barriers, registries, live settings |
//! | your own types | [`Client::typed`], with the feature `serde` |
//! | clusters | [`Cluster`], [`Config::over_tcp`], [`Config::join`], [`members`] |
//! | operations | [`Node::problems`], [`Client::health`], [`monitoring`], [`backup`], [`repair`] |
//! | tests | the crate `quorate-testkit`; [`MemoryData`] for members without a disk |
//!
//! Calls return immediately with a handle. Await it on any runtime, or block on it with `wait()`. A
//! [`Pending`] is a single request that was already sent. A [`LazyRequest`] is a sequence of
//! requests that starts only when it is awaited or waited for. Calls that return many items return
//! a blocking iterator; its method `stream` converts it into a stream.
//!
//! # Features
//!
//! - `rocksdb` (on by default): durable members with any amount of data. RocksDB, which stores the
//!   state, takes long to compile and needs `libclang` and a C++ compiler.
//! - `durable`: durable members without RocksDB, for small data; see [`settings::Engine`]. Without
//!   both features, members keep their data in memory; see [`MemoryData`].
//! - `tls` (on by default): encryption between members.
//! - `serde`: [values of your own types](typed), and a [`Config`] that is read from a file.
//! - `discovery`: members find each other through a discovery URL, a token in the keys of an etcd
//!   cluster, or DNS. It adds an HTTP client with TLS.

#![warn(missing_debug_implementations)]
#![cfg_attr(docsrs, feature(doc_cfg))]

mod address;
#[cfg(feature = "durable")]
mod advertised_file;
mod alarm;
mod auto_compaction;
mod background;
pub mod backup;
mod certificate;
mod client;
mod cluster;
mod config;
mod damage_alarm;
mod data;
pub mod descriptors;
#[cfg(feature = "discovery")]
mod discover;
mod engine;
pub mod error;
#[cfg(feature = "durable")]
mod folder;
mod foreign;
mod founding;
mod given_addresses;
mod hash_check;
mod health;
mod housekeeping;
mod identity;
#[cfg(feature = "durable")]
mod identity_file;
mod join;
mod keeper;
mod known;
mod leadership;
mod lease;
mod machine;
mod member;
mod member_keeper;
pub mod members;
mod memory;
mod metrics;
mod node;
mod notices;
mod open_store;
mod operator;
mod parked;
mod pending;
mod range_parts;
mod readiness;
pub mod recipes;
pub mod repair;
mod request;
mod revival;
mod safety;
mod scan;
pub mod seam;
mod sequence;
mod solitude;
mod space_quota;
mod status;
mod steps;
mod streamed;
mod threads;
pub mod tree;
mod txn;
#[cfg(feature = "serde")]
pub mod typed;
mod watch;

pub use client::Client;
pub use cluster::Cluster;
pub use config::Config;
#[doc(inline)]
pub use error::{Error, OpenError};
pub use lease::{Lease, LeaseKeeper};
pub use memory::MemoryData;
pub use node::Node;
pub use operator::Operator;
pub use pending::Pending;
#[cfg(feature = "discovery")]
pub use quorate_discovery as discovery;
pub use quorate_kv_api::{Event, KeyValue};
pub use quorate_transport::tcp::Security;
pub use quorate_transport::{self as transport, hub};
pub use quorate_types::{ByteSize, ClusterId, Instant, MemberId};
pub use request::{
    Range, create_revision, delete, delete_prefix, lease, mod_revision, put, range, value, version,
};
pub use sequence::LazyRequest;
pub use streamed::Streamed;
pub use txn::{Txn, nested};
pub use watch::{Watch, Watcher};

/// The former name of [`LazyRequest`].
#[deprecated(since = "0.2.0", note = "use `LazyRequest`")]
pub type Steps<T> = LazyRequest<T>;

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

    pub use crate::range_parts::RangeParts;
    pub use crate::request::{Comparand, TxnOp};
    pub use crate::scan::Scan;
    pub use crate::watch::{Events, WatchResponse};
}

/// Types of individual [`Config`] settings.
pub mod settings {
    pub use quorate_kv_api::Limits;
    pub use quorate_mvcc::TreeHistory;
    pub use quorate_transport::tcp::TcpTuning;

    pub use crate::auto_compaction::AutoCompaction;
    pub use crate::config::Data;
    pub use crate::engine::Engine;
}

/// Authentication and encryption between members.
pub mod security {
    pub use quorate_transport::TlsFault;
    pub use quorate_transport::tcp::Security;
    #[cfg(feature = "tls")]
    pub use quorate_transport::tcp::{Pem, SharedSecret, Tls, TlsConfig};
}

/// Status, metrics, leadership and problems of a member and its cluster.
pub mod monitoring {
    pub use quorate_mvcc::{StoreHash, StoreMetrics, TreeCounts};
    pub use quorate_raft_node::core::{Counters, HealthReport, MemberReport, Role};
    pub use quorate_raft_node::driver::{
        DriverMetrics, Durations, PeerMetrics, RoundTrips, SnapshotProgress,
    };
    pub use quorate_types::{LogIndex, LogPosition, Term};

    pub use crate::health::Problem;
    pub use crate::known::Known;
    pub use crate::metrics::Metrics;
    pub use crate::notices::{ChangeStream, Leader};
    pub use crate::status::{Consensus, Progress, Status};

    /// The former name of [`ChangeStream`].
    #[deprecated(since = "0.2.0", note = "use `ChangeStream`")]
    pub type Notices<T> = ChangeStream<T>;

    /// The former name of [`HealthReport`].
    #[deprecated(since = "0.2.0", note = "use `HealthReport`")]
    pub type Survey = HealthReport;

    /// The former name of [`MemberReport`].
    #[deprecated(since = "0.2.0", note = "use `MemberReport`")]
    pub type Surveyed = MemberReport;
}
