//! Moves data from etcd to Quorate and back.
//!
//! [`import`] creates the data of a new cluster from a snapshot of etcd, or from the data folder of
//! a stopped one. A backup in [`Format::Etcd`](crate::backup::Format::Etcd) is a snapshot that
//! `etcdutl snapshot restore` accepts. Both directions preserve all revisions since the last
//! compaction, leases, users, roles and alarms, so that `HashKV` returns the same hash.
//!
//! ```
//! use std::io::Cursor;
//! use quorate::backup::{Format, Options};
//! use quorate::migration::{EtcdFile, ImportOptions, import};
//! use quorate::{Config, MemoryData, Node};
//!
//! let node = Node::open(Config::in_memory(&MemoryData::new()))?;
//! let revision = node.put("k", "v").wait()?.header.revision;
//! let mut snapshot = Vec::new();
//! node.backup_source().write(&mut snapshot, Options::new().format(Format::Etcd))?;
//!
//! let config = Config::in_memory(&MemoryData::new());
//! import(&mut EtcdFile::open(Cursor::new(snapshot))?, &config, &ImportOptions::new())?;
//! assert_eq!(Node::open(config)?.get("k").wait()?.unwrap().mod_revision, revision);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The program `quorate` does the same on the command line, and can follow a running etcd.

pub(crate) mod exporting;
mod importing;
mod log_tail;
mod options;
pub(crate) mod restoring;

#[doc(hidden)]
pub use importing::Import;
pub use importing::import;
pub use options::ImportOptions;
pub use quorate_etcd_files::{EtcdFile, FileError};
pub use restoring::verify;
