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

use quorate_kv_api::{Event, KeySpan};

pub(crate) use announcer::{Announcer, Registration};
pub(crate) use collect::key_before;
pub(crate) use recent::Moment;
pub use subscription::Subscription;
pub(crate) use waiters::Waiter;

/// The position of the next event to deliver.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WatchPosition {
    /// The revision of the event, from 0. If it is in the future, nothing is delivered until then.
    pub revision: i64,
    /// The number of the event among all changes of that revision, from 0.
    pub event: i64,
}

impl WatchPosition {
    /// Returns the position of the first event of a revision.
    pub fn at(revision: i64) -> Self {
        Self { revision, event: 0 }
    }
}

/// The events that a watch selects.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchQuery {
    /// The watched keys.
    pub span: KeySpan,
    /// The first event to deliver.
    pub from: WatchPosition,
    /// Whether to deliver puts.
    pub puts: bool,
    /// Whether to deliver deletions.
    pub deletes: bool,
    /// Whether events include the previous state of the key, unless the key was created or that
    /// state is compacted.
    pub prev_kv: bool,
    /// The size limit for a batch, in bytes of encoded events. If set, a batch may be split within
    /// a revision; it always contains at least one event.
    pub fragment_bytes: Option<u64>,
}

impl WatchQuery {
    /// Selects all events of `span` from `revision` on.
    pub fn new(span: KeySpan, revision: i64) -> Self {
        let from = WatchPosition::at(revision);
        Self { span, from, puts: true, deletes: true, prev_kv: false, fragment_bytes: None }
    }

    fn wants(&self, key: &[u8], is_delete: bool) -> bool {
        let wanted = if is_delete { self.deletes } else { self.puts };
        wanted && self.span.contains(key)
    }
}

/// A batch of events in order of their revisions.
///
/// A batch is full after 1,000 revisions or 2 MiB of events (see
/// [`ReadLimits`](crate::ReadLimits)). The current revision is still completed, unless it has more
/// than 100,000 events or 64 MiB.
#[derive(Clone, PartialEq, Debug)]
pub struct WatchBatch {
    /// The events.
    pub events: Vec<Event>,
    /// The position to continue from. All events before it were delivered or do not match.
    pub next: WatchPosition,
    /// The revision of the store at the time of the read.
    pub revision: i64,
    /// Whether the batch was split within a revision, so that the next one starts with more events
    /// of its last revision. This happens only if the query allows it or the revision is too large
    /// for one batch.
    pub fragment: bool,
}

impl WatchBatch {
    /// Returns whether the batch has events, or all events up to its revision were searched.
    /// Otherwise call [`Reader::watch_part`](crate::Reader::watch_part) again from [`Self::next`].
    pub fn is_whole(&self) -> bool {
        !self.events.is_empty() || self.next.revision > self.revision
    }

    /// Returns the batch with its revision reduced to the last one that was searched completely.
    #[must_use]
    pub fn so_far(self) -> Self {
        let revision = if self.is_whole() { self.revision } else { self.next.revision - 1 };
        Self { revision, ..self }
    }
}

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
    Swept(i64),
    /// Alarms or members have changed this many times since the store was opened; see
    /// [`Reader::cluster_changes`](crate::Reader::cluster_changes).
    Cluster(i64),
}
