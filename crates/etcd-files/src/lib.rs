//! Part of Quorate: etcd's snapshots and write-ahead log. Applications use the crate `quorate`.
//!
//! A snapshot is a bbolt database followed by its SHA-256. [`EtcdFile`] reads one, or the database
//! in the data folder of a stopped etcd. `SnapshotWriter` writes one as a stream. Both need
//! memory for a few pages, whatever the size of the file.
//!
//! ```
//! use std::io::Cursor;
//! use quorate_etcd_files::{EtcdFile, SnapshotWriter, Summary};
//! use quorate_kv_api::{Stored, StoredLease};
//!
//! let lease = Stored::Lease(StoredLease { id: 7, ttl: 60, remaining_ttl: 0 });
//! let mut measuring = SnapshotWriter::measuring();
//! measuring.add(&lease)?;
//! let layout = measuring.finish(&Summary::default())?;
//!
//! let mut file = Vec::new();
//! let mut writer = SnapshotWriter::new(&mut file, layout)?;
//! writer.add(&lease)?;
//! writer.finish(&Summary::default())?;
//!
//! let mut file = EtcdFile::open(Cursor::new(file))?;
//! assert_eq!(file.records().collect::<Result<Vec<_>, _>>()?, [lease]);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The crates that implement bbolt map the file into memory and trust its content, and none of
//! them writes to a stream. So this crate has a reader and a writer of its own.

#![warn(missing_debug_implementations)]

mod bolt;
mod error;
mod reading;
mod schema;
mod v2_store;
mod wal;
mod writing;

pub use bolt::writer::Layout;
pub use bolt::{START_SIZE, is_database};
pub use error::FileError;
pub use reading::EtcdFile;
pub use schema::{Origin, Summary};
pub use v2_store::v2_content;
pub use wal::LogTail;
pub use wal::request::{Action, LoggedRequest};
pub use writing::SnapshotWriter;
