//! The v2 store: directories and files with their own index, as in etcd's v2 API.
//!
//! It shares the log, the engine and the snapshots with the keys, and nothing else. Every change
//! increases its index by one and records an event, which contains the node before and after the
//! change. Watchers read these events from their position on, as watches read the history of keys.
//!
//! A directory is removed with a single range deletion, whatever its content. A node with a time to
//! live has a timer, which works like a lease: members measure the time, and the leader proposes
//! the expiry.

mod board;
mod change;
pub(crate) mod head;
pub(crate) mod paths;
pub(crate) mod rows;
mod timers;
pub(crate) mod writer;

pub use board::V2Counts;
pub(crate) use board::V2Shared;
pub use head::V2History;
pub(crate) use head::{V2_KEY, V2Head};
pub(crate) use timers::NodeTimer;
pub(crate) use writer::{V2Changes, V2Writer};
