//! Collection of events into batches.

#[cfg(feature = "mutants")]
mod mutations;

use std::sync::Arc;

use prost::Message;
use quorate_kv_api::{Event, EventType, KeyValue, RangeRequest};
use quorate_kv_api::{WatchBatch, WatchPosition, WatchQuery};

use crate::budget::ReadLimits;
use crate::keys::range::range;
use crate::keys::record::{HistoryRecord, KeyChange, Revision, key_value};
use crate::keys::response::{ResponseRoom, put_at};
use crate::keys::source::ViewSource;
use crate::tables::meta::Head;
use crate::{RequestError, StoreError};

/// A revision with more bytes of events than this is split into several batches, even if the query
/// does not allow it. Transactions are smaller, but a range deletion can have any size.
const REVISION_SIZE_MAX: u64 = 64 << 20;

/// The same limit for the number of events, each of which takes some hundred bytes of memory.
const EVENTS_MAX: usize = 100_000;

/// The encoding overhead of an event in a batch: a tag and a length.
const EVENT_FRAME_SIZE: u64 = 6;

/// A consistent view for looking up the previous state of keys.
pub(crate) type WatchView = (ViewSource, Head);

/// Builds a batch from records in ascending order.
pub(crate) struct BatchBuilder<'a> {
    query: &'a WatchQuery,
    limits: ReadLimits,
    events: Vec<Event>,
    /// The encoded size of the events in bytes.
    size: u64,
    revisions: usize,
    /// The revision of the last event.
    last: i64,
    /// The first record that did not fit.
    refused: Option<Revision>,
}

impl<'a> BatchBuilder<'a> {
    pub(crate) fn new(query: &'a WatchQuery, limits: ReadLimits) -> Self {
        Self { query, limits, events: Vec::new(), size: 0, revisions: 0, last: -1, refused: None }
    }

    /// Returns whether the batch contains events of the revision `main`.
    pub(crate) fn has_begun(&self, main: i64) -> bool {
        self.last == main
    }

    pub(crate) fn event_count(&self) -> usize {
        self.events.len()
    }

    /// Returns whether a record did not fit.
    pub(crate) fn has_refused(&self) -> bool {
        self.refused.is_some()
    }

    /// Returns whether the batch takes no further revision.
    fn is_full(&self) -> bool {
        self.revisions >= self.limits.watch_revisions_max
            || self.size >= self.limits.watch_batch_size.bytes()
    }

    /// Adds a record if it matches the query. Returns false if it does not fit: the batch is then
    /// full.
    pub(crate) fn offer(
        &mut self,
        at: Revision,
        record: &HistoryRecord,
        view: impl Fn() -> Result<Arc<WatchView>, StoreError>,
    ) -> Result<bool, StoreError> {
        let is_delete = matches!(record.change, KeyChange::Delete);
        if !self.query.wants(record.key(), is_delete) {
            return Ok(true);
        }
        let is_next = at.main > self.last;
        if is_next && !self.events.is_empty() && self.is_full() {
            self.refused = Some(at);
            return Ok(false);
        }
        let event = self.event(at, record, view)?;
        let size = event.encoded_len() as u64 + EVENT_FRAME_SIZE;
        let limit = self.query.fragment_bytes.unwrap_or(REVISION_SIZE_MAX).min(REVISION_SIZE_MAX);
        let is_cut = self.size + size > limit || self.events.len() >= EVENTS_MAX;
        if is_cut && !self.events.is_empty() {
            self.refused = Some(at);
            return Ok(false);
        }
        quorate_storage::reserve_in_own_heap(&mut self.events, 1);
        self.events.push(event);
        self.size += size;
        self.revisions += usize::from(is_next);
        self.last = at.main;
        Ok(true)
    }

    /// Returns the batch, which continues at the first record that did not fit, or else at `end`.
    pub(crate) fn finish(self, end: WatchPosition, revision: i64) -> WatchBatch {
        let (next, fragment) = match self.refused {
            Some(at) => (WatchPosition { revision: at.main, event: at.sub }, at.main == self.last),
            None => (end, false),
        };
        WatchBatch { events: self.events, next, revision, fragment }
    }

    fn event(
        &self,
        at: Revision,
        record: &HistoryRecord,
        view: impl Fn() -> Result<Arc<WatchView>, StoreError>,
    ) -> Result<Event, StoreError> {
        let key = record.shared_key();
        let (kind, kv, is_create) = match record.change {
            KeyChange::Put(attributes) => {
                let value = match record.value() {
                    Ok(value) => value,
                    Err(digest) => digest.read_value(&view()?.0, at, &key)?,
                };
                let kv = key_value(key, at.main, attributes, value);
                (EventType::Put, kv, attributes.create_revision == at.main)
            }
            KeyChange::Delete => {
                let kv = KeyValue { key, mod_revision: at.main, ..KeyValue::default() };
                (EventType::Delete, kv, false)
            }
        };
        let mut event = Event { r#type: kind.into(), kv, prev_kv: None };
        if self.query.prev_kv && !is_create {
            let view = view()?;
            event.prev_kv = key_before(&view.0, &view.1, at.main, record)?;
        }
        Ok(event)
    }
}

/// Returns the key of `record` as it was at the revision before `main`, unless that is compacted.
pub(crate) fn key_before(
    source: &ViewSource,
    head: &Head,
    main: i64,
    record: &HistoryRecord,
) -> Result<Option<KeyValue>, StoreError> {
    // An imported history may lack the earlier versions of a key.
    if main <= head.compact_revision || record.superseded == Revision::default() {
        return Ok(None);
    }
    let key = record.shared_key();
    let at = record.superseded;
    if at.main == main {
        // The same request changed the key more than once.
        let request = RangeRequest { key, revision: main - 1, ..RangeRequest::default() };
        return match range(source, head, &request, &mut ResponseRoom::new(true)) {
            Ok(mut found) => Ok(found.kvs.pop()),
            Err(RequestError::Refused(_)) => Ok(None),
            Err(RequestError::Failed(failure)) => Err(failure),
            Err(other) => unreachable!("no other kind of request error exists: {other}"),
        };
    }
    let (attributes, value) = put_at(source, at)?;
    Ok(Some(key_value(key, at.main, attributes, value)))
}
