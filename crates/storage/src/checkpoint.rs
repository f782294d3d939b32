//! The state store in memory, made durable by checkpoint files. Pure Rust, for small data.
//!
//! - Each table is an ordered tree in memory that shares its nodes with copies. A view is such a
//!   copy: it costs one reference, whatever the size, and neither readers nor a view that is held
//!   for long keep a writer waiting.
//! - The Raft log is the write-ahead log. [`Engine::flush`](crate::Engine::flush) writes the whole
//!   content to a new checkpoint file while writes go on, syncs it, and then names it in the file
//!   `CURRENT-GENERATION` in one step. Opening reads the last checkpoint.
//! - Since a flush writes everything, it should come only when the log has outgrown the last
//!   checkpoint: see [`Engine::flush_size`](crate::Engine::flush_size). Then the bytes written in
//!   all stay proportional to those that changed.
//! - The first failed flush or commit stops the engine until it is opened again.
//!
//! `docs/disk_format.md` describes the files.

mod engine;
mod file;
mod old_views;
pub(crate) mod pointer;
mod restore;

pub use engine::{CheckpointEngine, CheckpointMemory, CheckpointOptions};
pub use file::stream::CheckpointFile;
pub use pointer::has_checkpoints;
