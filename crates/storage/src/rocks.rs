//! The state store on RocksDB.
//!
//! - Each table is a column family. Batches are written without a write-ahead log, since the Raft
//!   log serves as one. [`Engine::flush`](crate::Engine::flush) writes the memtables of all tables
//!   *together* (RocksDB's `atomic_flush`), so that the state after a crash is always the one after
//!   some batch.
//! - Many sorted changes bypass the memtables: they are written to files, which RocksDB ingests.
//! - Each database is in a folder of its own, a *generation*. The file `CURRENT-GENERATION` names
//!   the current one. A restore builds the next generation beside it and then replaces that file
//!   atomically.
//! - The first failed write, flush or commit stops the engine until it is reopened.
//!
//! `docs/disk_format.md` describes the folder.

mod ends;
mod engine;
mod error;
mod generation;
mod ingest;
mod manifest;
mod memory;
mod options;
mod pointer;
mod remover;
mod reopening;
mod restore;
mod row_cache;
mod scan_cache;
mod scrub;
mod torn_end;
mod view;

pub use engine::RocksEngine;
pub use options::RocksOptions;
pub use options::TableKinds;
pub use view::reads;
