//! The Raft log on raft-engine, an append-only log by the makers of TiKV.
//!
//! raft-engine stores the entries in numbered files and finds them through an index in memory. This
//! module adds the following:
//!
//! - **One record per batch.** Entries, hard state and positions of a batch are written as one
//!   record of raft-engine, so that after a crash the batch is either complete or missing.
//! - **Failures are final.** All writes and syncs pass through a guard that remembers the first
//!   failure; after it, nothing more is written or synced, not even on closing. raft-engine alone
//!   would panic or continue.
//! - **Torn or damaged?** Each record contains the position up to which the log was synced when it
//!   was written. On opening, all files are checked: an invalid record is truncated only if no
//!   later record shows that it had been synced; otherwise opening fails with file and offset.
//!   raft-engine alone would silently drop everything after it.
//! - **The right log?** Each record contains the id of the data folder, and a file outside the
//!   log's folder records how long the log was: see [`LogOwner`].
//! - **Several logs in one process.** raft-engine caches the last block read in a thread-local
//!   variable, and would mistake the block of one log for that of another. So reads and file
//!   removal run on threads of their own.
//!
//! `docs/disk_format.md` describes the files.

mod correction;
mod disk;
mod file;
mod items;
mod meta;
mod options;
mod owner;
mod reader;
mod rebuild;
mod record;
mod salvage;
mod scrub;
mod store;
mod tail_check;
mod zeroing;

pub use disk::{DiskHook, DiskOperation};
pub use options::RaftEngineLogOptions;
pub use owner::LogOwner;
pub use store::RaftEngineLog;
