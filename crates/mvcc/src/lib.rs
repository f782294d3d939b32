//! Part of Quorate: the replicated state machine. Applications use the crate `quorate`.
//!
//! The replicated state machine of Quorate. Multi-version storage of keys is one of its parts; the
//! others are leases, the state of the cluster, the v2 store, watches and snapshots.
//!
//! A `Store` is a function of the log: the same entries give the same tables, responses and
//! hashes on every member, regardless of how they are split into calls of `Store::apply`. This
//! crate never reads a clock or draws a random number.
//!
//! ```
//! use std::sync::Arc;
//! use quorate_kv_api::Command;
//! use quorate_kv_api::{PutRequest, RangeRequest};
//! use quorate_mvcc::{Store, TABLES};
//! use quorate_storage::memory::MemoryEngine;
//! use quorate_types::{CommandId, CommittedEntry, LogIndex, LogPosition, LoggedCommand};
//! use quorate_types::{MemberId, Term};
//!
//! let mut store = Store::open(Arc::new(MemoryEngine::new(TABLES)))?;
//! let put = Command::from(PutRequest::new("k", "v")).to_payload();
//! let id = CommandId { origin: MemberId::new(1), incarnation: 1, sequence: 1 };
//! let commands = vec![LoggedCommand { id, floor: 1, payload: put }];
//! let entry = |index| CommittedEntry {
//!     position: LogPosition::new(Term::new(1), LogIndex::new(index)),
//!     commands: commands.clone(),
//!     membership: None,
//! };
//! let mut outcomes = Vec::new();
//! store.apply_entries(&[entry(1), entry(2)], &mut outcomes)?; // a retry: applied once
//! assert_eq!(outcomes.len(), 1);
//!
//! let found = store.reader().range(&RangeRequest::key("k")).expect("the store can be read");
//! assert_eq!((&found.kvs[0].value[..], found.kvs[0].mod_revision), (&b"v"[..], 2));
//! # Ok::<(), quorate_mvcc::StoreError>(())
//! ```
//!
//! # Tables
//!
//! See `TABLES`; `docs/disk_format.md` describes every record byte by byte. A current read uses
//! only `live`. A read at an old revision R takes keys last put at R or before from `live`. For all
//! others it finds in `versions` the version that was current at R, and reads its content from
//! `history`.
//!
//! # Applying
//!
//! A run of entries is executed in memory, as an overlay over the engine, and written as one batch.
//! A put needs the key's current version, because the new version number follows from it. The store
//! caches the versions of recently written keys, so that only other keys are looked up in the
//! engine; a put that needs the current *value* always reads it. `Store::with_headers_size`
//! limits this cache, which never changes a result.
//!
//! # Leases
//!
//! Leases are granted, renewed, revoked and expired by commands. The tables contain no times: a
//! `Lessor` on each member measures them, and the leader's proposes what is due.
//!
//! # Compaction
//!
//! A compaction command only moves the compact revision, below which reads are refused. On each
//! member, a `GarbageCollector` removes the garbage in the background. It reads `history` from
//! the previous compaction on: each record names the version that it superseded, which is the
//! garbage. Its cost therefore depends on what was written between two compactions and not on the
//! number of keys. No response of the store depends on its progress, not even the hash.
//!
//! # Watching
//!
//! The events of a run are the `history` records that it wrote. The newest ones stay in memory,
//! shared by all watches; older ones are read from the table. See `Reader::watch`.
//!
//! # The v2 store
//!
//! The directories and files of etcd's v2 API have their own tables and their own index: see
//! `Reader::v2`.
//!
//! # Permissions
//!
//! A command carries its caller, and is authorized when it is applied. For reads, see
//! `Reader::authorized`.

mod apply;
mod auth;
mod budget;
mod error;
mod expiry;
mod history;
mod keys;
mod lease;
mod members;
#[cfg(feature = "mutants")]
mod mutations;
mod read;
mod snapshot;
mod store;
mod tables;
mod transfer;
mod usage;
mod v2;
mod watch;

use quorate_storage::{RepeatedValues, Table};

pub use apply::audit::Journal;
pub use apply::audit::{AuditOutcome, AuditRecord};
pub use auth::{AuthState, Realm, User};
pub use budget::ReadLimits;
pub use error::RequestError;
pub use error::StoreError;
pub use expiry::ExpiryClock;
pub use keys::hash::Hashing;
pub use keys::range::RangeReading;
pub use keys::read_only_txn::TxnReading;
pub use lease::{Lessor, LessorTiming};
pub use members::comparison::HashMark;
pub use members::membership::{Members, RemovedMember};
pub use quorate_kv_api::Operation;
pub use quorate_kv_api::delivery::DeliveryState;
pub use quorate_kv_api::{
    DiffPage, DiffQuery, HistoryCursor, HistoryPage, HistoryQuery, WatchBatch, WatchPosition,
    WatchQuery,
};
pub use quorate_kv_api::{StoreHash, V2Update};
pub use read::Reader;
pub use read::census::UsageScan;
pub use read::leases::LeaseReading;
pub use read::metrics::StoreMetrics;
pub use read::query::QueryView;
pub use read::renewals::RenewalLookahead;
pub use read::v2_events::V2Subscription;
pub use read::v2_nodes::V2Reading;
pub use snapshot::new_cluster::NewCluster;
pub use snapshot::{SnapshotReader, StagedSnapshot};
pub use store::CommandOutcome;
pub use store::Store;
pub use store::garbage::GarbageCollector;
pub use tables::meta::check_format_in_row;
pub use transfer::{Exporter, Loader};
pub use usage::LimitedPrefixes;
pub use v2::{V2Counts, V2History};
pub use watch::{Milestone, Subscription, Watching};

/// The newest format of the tables that this version reads and writes. Not for applications.
pub const STATE_FORMAT: u32 = tables::meta::FORMAT;

/// The tables that an engine must provide for a `Store`, in the order of a snapshot:
///
/// | table | key | content |
/// |---|---|---|
/// | `live` | user key | the current version of each key |
/// | `history` | revision | every version and every deletion |
/// | `versions` | user key, then revision, newest first | superseded and deleted versions |
/// | `sessions` | member id | the applied commands of each member |
/// | `leases` | lease id | every lease |
/// | `lease_keys` | lease id, then user key | the keys attached to each lease |
/// | `nodes` | path | the nodes of the v2 store |
/// | `node_events` | index | the event history of the v2 store |
/// | `node_ttls` | index | the nodes with a time to live |
/// | `meta` | name | format, revisions, applied position, members, alarms, users, limits, times … |
pub const TABLES: &[Table] =
    &[LIVE, HISTORY, VERSIONS, SESSIONS, LEASES, LEASE_KEYS, NODES, NODE_EVENTS, NODE_TTLS, META];

/// The tables that get many new rows in no order.
pub const SCATTERED_TABLES: &[Table] = &[LIVE, META, VERSIONS];

/// The tables whose new rows come at their end. Not for applications.
pub const APPENDED_TABLES: &[Table] = &[HISTORY];

/// The tables in which many lookups find nothing. Not for applications.
pub const FILTERED_TABLES: &[Table] = &[LIVE, META];

/// The values that are in two tables. Not for applications.
pub const REPEATED_VALUES: RepeatedValues =
    RepeatedValues { originals: LIVE, copies: HISTORY, find: keys::record::find_repetition };

pub(crate) const LIVE: Table = Table("live");
pub(crate) const HISTORY: Table = Table("history");
pub(crate) const VERSIONS: Table = Table("versions");
pub(crate) const SESSIONS: Table = Table("sessions");
pub(crate) const LEASES: Table = Table("leases");
pub(crate) const LEASE_KEYS: Table = Table("lease_keys");
pub(crate) const NODES: Table = Table("nodes");
pub(crate) const NODE_EVENTS: Table = Table("node_events");
pub(crate) const NODE_TTLS: Table = Table("node_ttls");
pub(crate) const META: Table = Table("meta");
