//! Watch events.

use crate::{KeySpan, KeyValue, ResponseHeader};

/// The kind of an [`Event`]; etcd's `EventType`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum EventType {
    /// The key was put.
    Put = 0,
    /// The key was deleted.
    Delete = 1,
}

/// One change of one key; etcd's `mvccpb.Event`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Event {
    /// An [`EventType`].
    #[prost(enumeration = "EventType", tag = "1")]
    pub r#type: i32,
    /// The key after the put. For a deletion only `key` and `mod_revision` are set.
    #[prost(message, required, tag = "2")]
    pub kv: KeyValue,
    /// The key before the event, if it was requested, existed and is not compacted.
    #[prost(message, optional, tag = "3")]
    pub prev_kv: Option<KeyValue>,
}

impl Event {
    /// Returns whether the key was deleted.
    pub fn is_delete(&self) -> bool {
        self.r#type == i32::from(EventType::Delete)
    }

    /// Returns whether the event created the key.
    pub fn is_create(&self) -> bool {
        !self.is_delete() && self.kv.create_revision == self.kv.mod_revision
    }

    /// Returns the kind of event.
    pub fn kind(&self) -> EventType {
        self.r#type()
    }

    /// Returns the store revision of the change.
    pub fn revision(&self) -> i64 {
        self.kv.mod_revision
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

    /// Returns whether the watch reports a put or a deletion of this key.
    pub fn wants(&self, key: &[u8], is_delete: bool) -> bool {
        let wanted = if is_delete { self.deletes } else { self.puts };
        wanted && self.span.contains(key)
    }
}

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

/// A batch of events in order of their revisions.
///
/// A batch is full after 1,000 revisions or 2 MiB of events by default. The current revision is
/// still completed, unless it has more than 100,000 events or 64 MiB.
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
    /// Otherwise ask again from [`Self::next`].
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

/// The next part of a watch.
#[derive(Clone, Debug, PartialEq)]
pub struct WatchUpdate {
    /// The header that every response has.
    pub header: ResponseHeader,
    /// The events, and the position of the watch after them.
    pub batch: WatchBatch,
}
