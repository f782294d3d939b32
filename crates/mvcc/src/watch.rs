//! Watches: delivery of events in order, without loss or repetition.
//!
//! The store keeps no state for a watch. Its owner holds a position and asks for the next events;
//! if there are none yet, the owner is woken when there may be some. A slow owner therefore costs
//! nothing, and an owner that continues on another member or after a restart misses nothing.
//!
//! [`Announcer`] holds the newest events in memory, and the list of waiting watches. Older events
//! are read from the table `history`. Both have the same revisions: no event beyond the announcer's
//! newest revision is delivered, and a watch that has received everything up to that revision waits
//! for the next one.

pub(crate) mod announcer;
pub(crate) mod collect;
pub(crate) mod recent;
mod subscription;
pub(crate) mod waiters;

use quorate_kv_api::WatchBatch;

pub(crate) use announcer::{Announcer, WaitOutcome};
pub(crate) use collect::key_before;
pub(crate) use recent::EventSet;
pub use subscription::Subscription;
pub(crate) use waiters::Waiter;

/// The result of a watch call.
#[derive(Debug)]
pub enum Watching {
    /// There is at least one event.
    Batch(WatchBatch),
    /// There are no events yet. The owner is woken as soon as there may be some.
    Waiting(Subscription),
}

/// A condition that a caller can wait for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Milestone {
    /// The store has reached this revision.
    Revision(i64),
    /// The garbage of compactions up to this revision is removed from the tables.
    Collected(i64),
    /// Alarms or members have changed this many times since the store was opened; see
    /// [`Reader::cluster_changes`](crate::Reader::cluster_changes).
    Cluster(i64),
}
