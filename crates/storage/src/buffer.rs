//! A write buffer in front of another engine.
//!
//! RocksDB searches a skip list for every row that it is given. A [`BufferedEngine`] appends the
//! rows to a *layer* in memory instead, and finds them by a hash of their key. Keys are sorted only
//! when a scan needs them, and then many at once.
//!
//! ```text
//! write ─▶ active layer ─ freeze ─▶ frozen layer ─ spill ─▶ the engine below
//! ```
//!
//! A full layer is *frozen*, and a thread *spills* it: it passes the newest version of each row to
//! [`Engine::write_sorted`](crate::Engine::write_sorted). Reads look at both layers first. A layer
//! consists of whole batches, so the engine below always holds a prefix of them.
//!
//! Both the layers and the engine below keep a row for each deleted key. So the buffer has *copies*
//! of the ranges in which scans have met more of those than others.

mod arena;
mod chunks;
mod copies;
mod copying_scan;
mod engine;
mod filter;
mod layer;
mod order;
mod rows;
mod scan;
mod spiller;
mod view;

pub use engine::{BufferOptions, BufferedEngine};
