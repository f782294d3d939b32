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

pub(crate) use board::TreeBoard;
pub use board::TreeCounts;
pub use head::TreeHistory;
pub(crate) use head::{TREE_KEY, TreeHead};
pub(crate) use timers::Timer;
pub(crate) use writer::Tree;
