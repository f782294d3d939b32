//! The writer's state of the v2 store, with the uncommitted changes of a run of commands.

use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message;
use quorate_kv_api::V2Event;
use quorate_storage::{Direction, Engine, KeyRange, View, WriteBatch};
use quorate_types::ByteSize;

use crate::lease::Lease;
use crate::members::jumps::jump_distance;
use crate::tables::shared::SharedTables;
use crate::v2::head::{V2_KEY, V2Head, V2History};
use crate::v2::paths::node_key;
use crate::v2::rows::NodeRows;
use crate::v2::timers::NodeTimers;
use crate::watch::EventSet;
use crate::{META, NODE_EVENTS, NODE_TTLS, StoreError};

/// The v2 store with the changes since the last write.
#[derive(Debug)]
pub(crate) struct V2Writer {
    pub(crate) head: V2Head,
    pub(crate) rows: NodeRows,
    pub(crate) timers: NodeTimers,
    history: V2History,
    /// Events that are not written yet, with their indexes.
    events: VecDeque<(u64, Bytes)>,
    events_size: u64,
    /// Indexes of written events that must be deleted.
    forgotten: Vec<u64>,
    /// The changes to publish to watchers.
    moments: Vec<EventSet>,
    /// Whether events were written before the rest of their run.
    is_parted: bool,
    has_jumped: bool,
}

/// The written changes of the v2 store, to be published.
pub(crate) struct V2Changes {
    pub(crate) index: u64,
    pub(crate) moments: Vec<EventSet>,
    pub(crate) timers: Vec<(i64, Option<Lease>)>,
    pub(crate) is_parted: bool,
    pub(crate) has_jumped: bool,
}

impl V2Writer {
    /// Loads the v2 store from the tables.
    pub(crate) fn load(view: &dyn View) -> Result<Self, StoreError> {
        let rows = view.scan(NODE_TTLS, &KeyRange::all(), Direction::Forward);
        Ok(Self {
            head: V2Head::load(view.get(META, V2_KEY)?)?,
            rows: NodeRows::default(),
            timers: NodeTimers::load(rows)?,
            history: V2History::default(),
            events: VecDeque::new(),
            events_size: 0,
            forgotten: Vec::new(),
            moments: Vec::new(),
            is_parted: false,
            has_jumped: false,
        })
    }

    /// Removes events left by a crash; their run will be applied again.
    pub(crate) fn take_back(&self, engine: &dyn Engine) -> Result<(), StoreError> {
        let later = KeyRange { start: event_key(self.head.index + 1), end: None };
        let view = engine.view()?;
        if view.scan(NODE_EVENTS, &later, Direction::Forward).next().transpose()?.is_some() {
            let mut batch = WriteBatch::new();
            batch.delete_range(NODE_EVENTS, later);
            engine.write(&batch)?;
        }
        Ok(())
    }

    pub(crate) fn set_history(&mut self, history: V2History) {
        let events_max = history.events_max.max(1);
        self.history = V2History { events_max, ..history };
    }

    pub(crate) fn history(&self) -> V2History {
        self.history
    }

    /// Returns the index of the next change.
    pub(crate) fn next_index(&self) -> u64 {
        self.head.index + 1
    }

    /// Skips indexes after a loss. The restore has removed all events.
    pub(crate) fn jump(&mut self, time_us: u64) {
        self.head = self.head.skipping(jump_distance(self.head.index, time_us));
        self.has_jumped = true;
    }

    /// Records an event and increases the index.
    pub(crate) fn record(
        &mut self,
        tables: &SharedTables,
        event: &V2Event,
    ) -> Result<(), StoreError> {
        self.head.index += 1;
        let index = self.head.index;
        assert!(event.node.modified_index == index, "{event:?} is not that of index {index}");
        let record = Bytes::from(event.encode_to_vec());
        self.head.digest = crc32c::crc32c_append(self.head.digest, &record);
        self.head.history_size += record.len() as u64;
        self.events_size += record.len() as u64;
        self.events.push_back((index, record));
        // Watchers are not notified when only the time to live changes.
        let reported =
            (!event.is_refresh).then(|| (node_key(&event.node.path), event.action().removes()));
        self.moments.push(EventSet::of_node(index as i64, reported));
        self.forget(tables.engine().as_ref())?;
        if self.events_size >= PART_SIZE.bytes() {
            self.relieve(tables)?;
        }
        Ok(())
    }

    /// Discards the oldest events beyond the limits of the history.
    fn forget(&mut self, engine: &dyn Engine) -> Result<(), StoreError> {
        let V2History { events_max, size_max } = self.history;
        while self.head.events_count() > events_max
            || (self.head.history_size > size_max.bytes() && self.head.events_count() > 1)
        {
            let oldest = self.head.oldest;
            let record = match self.events.pop_front_if(|(index, _)| *index == oldest) {
                Some((_, record)) => {
                    self.events_size -= record.len() as u64;
                    record
                }
                None => {
                    self.forgotten.push(oldest);
                    let key = event_key(oldest);
                    let missing = || StoreError::corrupt(NODE_EVENTS, &key, "record is missing");
                    engine.get(NODE_EVENTS, &key)?.ok_or_else(missing)?
                }
            };
            self.head.oldest += 1;
            self.head.history_size -= record.len() as u64;
        }
        Ok(())
    }

    /// Writes the events before the rest of the run. They contain the previous state of nodes,
    /// which may be much larger than the commands. Readers do not see them before the run is
    /// written.
    fn relieve(&mut self, tables: &SharedTables) -> Result<(), StoreError> {
        tables.conceal()?;
        self.is_parted = true;
        let mut batch = WriteBatch::new();
        self.drain_events(&mut batch);
        tables.engine().write(&batch)?;
        Ok(())
    }

    fn drain_events(&mut self, batch: &mut WriteBatch) {
        for (index, record) in self.events.drain(..) {
            batch.put(NODE_EVENTS, event_key(index), record);
        }
        self.events_size = 0;
    }

    /// Appends all changes to `batch`; returns `None` if there are none.
    pub(crate) fn write_changed(&mut self, batch: &mut WriteBatch) -> Option<V2Changes> {
        let timers = self.timers.write_touched(batch);
        if self.moments.is_empty() && timers.is_empty() && !self.has_jumped {
            return None;
        }
        self.rows.drain(batch);
        self.drain_events(batch);
        for index in self.forgotten.drain(..) {
            batch.delete(NODE_EVENTS, event_key(index));
        }
        batch.put(META, V2_KEY, self.head.encode_to_vec());
        Some(V2Changes {
            index: self.head.index,
            moments: std::mem::take(&mut self.moments),
            timers,
            is_parted: std::mem::take(&mut self.is_parted),
            has_jumped: std::mem::take(&mut self.has_jumped),
        })
    }
}

/// Returns the key in `node_events`.
pub(crate) fn event_key(index: u64) -> Bytes {
    Bytes::copy_from_slice(&index.to_be_bytes())
}

/// The size of events held in memory until their run is written.
const PART_SIZE: ByteSize = ByteSize::mib(32);
