//! The timers of keys with a time to live. They stay on disk, as records of the table `meta`.
//!
//! A put creates a timer without a deadline, because the state machine does not know the time. The
//! next tick of the leader starts it.
//!
//! A timer has two rows: one by the revision of its key, and its *slot*, by its deadline. Keys that
//! expire in the order of their arrival thus add rows at the end of both orders, and remove them at
//! the start. A tick finds all that it needs in the slots, so it looks no timer up.

mod records;

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use prost::Message as _;
use quorate_kv_api::KeyValue;
use quorate_kv_api::expiry::{TIMERS_PER_TICK_MAX, TickRequest};
use quorate_storage::{Direction, Engine, KeyRange, View, WriteBatch};

pub use self::records::ExpiryClock;
use self::records::{CLOCK_KEY, SlotRow, TimerLayout, decode, slot_key};
pub(crate) use self::records::{EXPIRY_PREFIX, KeyTimer, check_record};
use crate::keys::record::KeyTtl;
use crate::keys::rows::{KEPT_ROWS_MAX, RowChanges};
use crate::tables::meta::Head;
use crate::{META, StoreError};

/// The writer's clock, and the records that have changed since the last write.
#[derive(Debug, Default)]
pub(crate) struct ExpiryTable {
    clock: ExpiryClock,
    rows: RowChanges<Bytes>,
    /// The memory of further rows.
    block: BytesMut,
    /// The clock before the running command, and the former content of the rows that it changed.
    clock_before: ExpiryClock,
    undo: Vec<(Bytes, Option<Bytes>)>,
    clock_written: ExpiryClock,
    /// A bit for each revision after `marked_after` that has put a key with a timer. It saves the
    /// lookup when other keys change, and never changes a result.
    marked: BTreeMap<i64, u64>,
    marked_after: i64,
}

impl ExpiryTable {
    pub(crate) fn load(view: &dyn View) -> Result<Self, StoreError> {
        let clock = ExpiryClock::read(view)?;
        let marked_after = Head::read(|key| view.get(META, key))?.revision;
        Ok(Self {
            clock,
            clock_before: clock,
            clock_written: clock,
            marked_after,
            ..Self::default()
        })
    }

    pub(crate) fn clock(&self) -> ExpiryClock {
        self.clock
    }

    /// Returns the timer of the version of a key that was put at `revision`.
    pub(crate) fn get(
        &self,
        engine: &dyn Engine,
        key: &[u8],
        revision: i64,
    ) -> Result<Option<KeyTimer>, StoreError> {
        let is_marked = |bits: &u64| bits >> (revision % 64) & 1 == 1;
        let may_exist = self.clock.count > 0
            && (revision <= self.marked_after
                || self.marked.get(&(revision / 64)).is_some_and(is_marked));
        if !may_exist {
            return Ok(None);
        }
        let row = self.clock.layout_at(revision).timer_key(key);
        Ok(self.read(engine, &row)?.filter(|timer| timer.revision == revision))
    }

    /// Stores the timers of the revisions from `first` on by revision, unless an earlier call has
    /// said so. The timers that exist keep their rows until they end.
    pub(crate) fn append_timers_from(&mut self, first: i64) {
        self.clock.appended_from.get_or_insert(first);
    }

    /// Gives a timer to the version of a key that was put at `revision`, and has none.
    pub(crate) fn create(&mut self, key: &[u8], revision: i64, ttl: KeyTtl) {
        let timer = self.next_timer(revision, ttl);
        self.insert(key, timer);
    }

    /// Returns a timer for [`Self::insert`].
    pub(crate) fn next_timer(&mut self, revision: i64, ttl: KeyTtl) -> KeyTimer {
        self.clock.serial_last += 1;
        let KeyTtl { ttl_ms, is_job } = ttl;
        let serial = self.clock.serial_last;
        KeyTimer { revision, ttl_ms, is_job, serial, ..KeyTimer::default() }
    }

    /// Gives a timer that is due a further time.
    pub(crate) fn spare(&mut self, key: &[u8], timer: KeyTimer, grace_ms: u64) {
        let deadline_ms = self.clock.time_ms.saturating_add(grace_ms);
        self.remove(key, timer);
        self.insert(key, KeyTimer { deadline_ms, is_spared: true, ..timer });
        self.clock.due_ms = self.clock.due_ms.into_iter().chain([deadline_ms]).min();
    }

    /// Adds a new timer, or one that the running command has removed.
    pub(crate) fn insert(&mut self, key: &[u8], timer: KeyTimer) {
        self.clock.count += 1;
        let layout = self.clock.layout_at(timer.revision);
        for (row, content) in timer.rows(key, layout, &mut self.block) {
            self.undo.push((row.clone(), None));
            self.rows.set(row, Some(content));
        }
        *self.marked.entry(timer.revision / 64).or_default() |= 1 << (timer.revision % 64);
        if self.marked.len() > MARKED_WORDS_MAX
            && let Some((word, _)) = self.marked.pop_first()
        {
            self.marked_after = self.marked_after.max(word * 64 + 63);
        }
    }

    pub(crate) fn remove(&mut self, key: &[u8], timer: KeyTimer) {
        self.clock.count = self.clock.count.saturating_sub(1);
        let layout = self.clock.layout_at(timer.revision);
        for (row, content) in timer.rows(key, layout, &mut self.block) {
            self.undo.push((row.clone(), Some(content)));
            self.rows.set(row, None);
        }
    }

    /// Advances the clock, and starts timers. Returns those that are due, which the caller removes.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M430))]
    pub(crate) fn tick(
        &mut self,
        engine: &dyn Engine,
        tick: &TickRequest,
        member: u64,
    ) -> Result<Vec<(Bytes, KeyTimer)>, StoreError> {
        if tick.previous_ms != self.clock.time_ms || tick.time_ms <= tick.previous_ms {
            return Ok(Vec::new());
        }
        self.clock.time_ms = tick.time_ms;
        self.clock.member = member;
        let last = tick.serial_last.min(self.clock.serial_last).max(self.clock.serial_started);
        let new = self.batch(engine, (0, self.clock.serial_started + 1), (0, last))?;
        let rest = new.next.filter(|slot| *slot <= (0, last));
        self.clock.serial_started = rest.map_or(last, |(_, serial)| serial - 1);
        for (key, timer) in new.timers {
            // Readings are rounded down, so one more keeps the key for its whole time.
            let deadline_ms = tick.time_ms.saturating_add(timer.ttl_ms).saturating_add(1);
            self.remove(&key, timer);
            self.insert(&key, KeyTimer { deadline_ms, ..timer });
            self.clock.due_ms = self.clock.due_ms.into_iter().chain([deadline_ms]).min();
        }
        let Some(due_ms) = self.clock.due_ms.filter(|due_ms| *due_ms <= tick.time_ms) else {
            return Ok(Vec::new());
        };
        let due = self.batch(engine, (due_ms, 0), (tick.time_ms, u64::MAX))?;
        self.clock.due_ms = due.next.map(|(deadline_ms, _)| deadline_ms);
        Ok(due.timers)
    }

    /// Returns the first timers between two pairs of deadline and serial number.
    fn batch(
        &mut self,
        engine: &dyn Engine,
        first: (u64, u64),
        last: (u64, u64),
    ) -> Result<TimerBatch, StoreError> {
        let end = if last.0 == 0 { (1, 0) } else { (u64::MAX, u64::MAX) };
        let range = KeyRange::new(slot_key(first).to_vec(), slot_key(end).to_vec());
        let view = engine.view()?;
        let mut batch = TimerBatch::default();
        let mut orphans = Vec::new();
        let mut size = 0;
        let stored = view.scan(META, &range, Direction::Forward);
        let rows = self.rows.above(stored, &range, Direction::Forward);
        for (count, row) in rows.enumerate() {
            let (row, record) = row?;
            let SlotRow { slot, key, timer } = SlotRow::decode(&row, record)?;
            if slot > last || count == TIMERS_PER_TICK_MAX || size >= TICK_SIZE_MAX {
                batch.next = Some(slot);
                break;
            }
            size += key.len();
            let timer = match timer {
                Some(timer) => Some(timer),
                None => self.read(engine, &TimerLayout::ByKey.timer_key(&key))?,
            };
            match timer.filter(|timer| timer.slot() == slot) {
                Some(timer) => batch.timers.push((key, timer)),
                // The key was changed in etcd between an export and an import.
                None => orphans.push(row),
            }
        }
        self.clock.count = self.clock.count.saturating_sub(orphans.len() as u64);
        orphans.into_iter().for_each(|row| self.rows.set(row, None));
        Ok(batch)
    }

    fn read(&self, engine: &dyn Engine, row: &[u8]) -> Result<Option<KeyTimer>, StoreError> {
        let record = self.rows.get(row).cloned().map_or_else(|| engine.get(META, row), Ok)?;
        record.map(|record| decode(row, &record)).transpose()
    }

    /// Ends the running command: keeps its changes if it was applied, and undoes them otherwise.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M431))]
    pub(crate) fn end_command(&mut self, is_applied: bool) {
        if !is_applied {
            self.clock = self.clock_before;
            for (row, content) in self.undo.drain(..).rev() {
                self.rows.set(row, content);
            }
        }
        self.clock_before = self.clock;
        self.undo.clear();
        self.undo.shrink_to(KEPT_ROWS_MAX);
    }

    /// Appends the changed records to `batch`.
    pub(crate) fn write_changed(&mut self, batch: &mut WriteBatch) {
        self.rows.drain(META, batch);
        if std::mem::replace(&mut self.clock_written, self.clock) != self.clock {
            batch.put(META, CLOCK_KEY, self.clock.encode_to_vec());
        }
    }
}

/// Returns whether a version that is current in a view has a timer.
pub(crate) fn has_timer(view: &dyn View, kv: &KeyValue) -> Result<bool, StoreError> {
    Ok(timer_of(view, kv)?.is_some())
}

/// Returns the timer of a version that is current in a view.
pub(crate) fn timer_of(view: &dyn View, kv: &KeyValue) -> Result<Option<KeyTimer>, StoreError> {
    let clock = ExpiryClock::read(view)?;
    let row = clock.layout_at(kv.mod_revision).timer_key(&kv.key);
    let Some(record) = view.get(META, &row)? else { return Ok(None) };
    Ok(Some(decode::<KeyTimer>(&row, &record)?).filter(|timer| timer.revision == kv.mod_revision))
}

#[derive(Default)]
struct TimerBatch {
    timers: Vec<(Bytes, KeyTimer)>,
    /// The deadline and the serial number of the timer that follows them.
    next: Option<(u64, u64)>,
}

/// About 2 MiB, for four million revisions or more.
const MARKED_WORDS_MAX: usize = 1 << 16;

/// Bounds the memory of a tick if keys are very long.
const TICK_SIZE_MAX: usize = 4 << 20;
