//! Part of Quorate: the stores of the state and the log. Applications use the crate `quorate`.
//!
//! The two stores of a member, as traits with several implementations.
//!
//! - `Engine` stores the *state*: ordered tables, written without a write-ahead log of its own. A
//!   crash keeps everything that `Engine::flush` has covered, and loses some or all of the later
//!   batches, starting from the newest.
//! - `LogStore` stores the *Raft log* and the hard state. A crash keeps everything that an
//!   `append` with `sync` has covered; later records may be lost or torn, but are never mistaken
//!   for valid ones.
//!
//! `memory` implements both without a disk, and can simulate a crash that loses everything that
//! was not durable. On disk there are the log store `RaftEngineLog` and two engines:
//! `CheckpointEngine` with the feature `durable`, for small data and without C++, and `RocksEngine`
//! with the feature `rocksdb` (on by default). `buffer` makes writes to the latter cheaper.
//! `conformance` is a test suite that any other implementation should pass.

#![warn(missing_debug_implementations)]

#[cfg(feature = "durable")]
mod allocation;
mod batch;
#[cfg(feature = "durable")]
mod bit_flip;
mod btree;
pub mod buffer;
#[cfg(feature = "durable")]
pub mod checkpoint;
pub mod conformance;
mod copier;
#[cfg(feature = "durable")]
mod descriptors;
mod engine;
#[cfg(feature = "durable")]
pub mod files;
mod growth;
#[cfg(feature = "durable")]
mod job_thread;
mod key_index;
mod latch;
mod log;
pub mod memory;
#[cfg(feature = "mutants")]
mod mutations;
#[cfg(feature = "durable")]
pub mod raft_engine_log;
mod ranges;
mod repair;
#[cfg(feature = "durable")]
mod reserve;
#[cfg(feature = "rocksdb")]
pub mod rocks;
mod scrub;
#[cfg(feature = "durable")]
mod sealed;
mod skipped;
pub mod space;
#[cfg(feature = "durable")]
mod threads;

pub use batch::{WriteBatch, WriteOp};
pub use btree::{RepeatedValues, Repetition};
pub use engine::{ContentBound, Counted, Direction, Engine, KeyRange, Restore, Scan, Table, View};
pub use growth::reserve_in_own_heap;
pub use key_index::KeyIndex;
pub use log::{EntryKind, HardState, LogBatch, LogEntry, LogReader, LogState, LogStore};
pub use quorate_types::errors::StorageError;
pub use repair::{Remedy, Repair};
#[cfg(feature = "durable")]
pub use reserve::Reserve;
pub use scrub::ScrubStep;
pub use skipped::skipped_rows;
