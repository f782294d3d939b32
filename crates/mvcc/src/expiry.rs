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
use quorate_kv_api::expiry::{TIMERS_PER_TICK_MAX, TickRequest};
use quorate_kv_api::{KeyValue, jobs};
use quorate_storage::{Direction, Engine, KeyRange, View, WriteBatch};

pub use self::records::ExpiryClock;
pub(crate) use self::records::{
    CLOCK_KEY, EXPIRY_PREFIX, KeyTimer, check_record, without_times_of_day,
};
use self::records::{SlotRow, TimerLayout, decode, slot_key};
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
        self.reschedule(key, timer, KeyTimer { deadline_ms, is_spared: true, ..timer });
    }

    /// Returns the downtime since a timer got its deadline; 0 unless its key may be a claim.
    pub(crate) fn downtime_of(&self, key: &[u8], timer: &KeyTimer) -> u64 {
        if !may_be_claim(key, timer) {
            return 0;
        }
        self.clock.downtime_ms.saturating_sub(timer.downtime_ms)
    }

    /// Moves the deadline of a claim by that downtime, in which its worker could not renew it.
    pub(crate) fn skip_downtime(&mut self, key: &[u8], timer: KeyTimer) {
        let deadline_ms = timer.deadline_ms.saturating_add(self.downtime_of(key, &timer));
        let downtime_ms = self.clock.downtime_ms;
        self.reschedule(key, timer, KeyTimer { deadline_ms, downtime_ms, ..timer });
    }

    fn reschedule(&mut self, key: &[u8], old: KeyTimer, new: KeyTimer) {
        self.remove(key, old);
        self.insert(key, new);
        self.clock.due_ms = self.clock.due_ms.into_iter().chain([new.deadline_ms]).min();
    }

    /// Notes when the command was proposed that has just ended, if it has created timers. If all
    /// members crash before the next tick, those timers count from that time.
    pub(crate) fn note_proposal(&mut self, before: &ExpiryClock, proposed_ms: u64) {
        if self.clock.serial_last == before.serial_last {
            return;
        }
        let has_older = before.count > 0 && self.clock.serial_started < before.serial_last;
        self.clock.proposed_ms = match (has_older, before.proposed_ms.min(proposed_ms)) {
            (false, _) => proposed_ms,
            // A timer of unknown age must not count from the time of an older one.
            (true, 0) => 0,
            (true, _) => before.proposed_ms.max(proposed_ms),
        };
        self.clock_before = self.clock;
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
        self.clock.time_of_day_ms = tick.time_of_day_ms;
        self.clock.downtime_ms = self.clock.downtime_ms.saturating_add(tick.downtime_ms);
        let last = tick.serial_last.min(self.clock.serial_last).max(self.clock.serial_started);
        let new = self.batch(engine, (0, self.clock.serial_started + 1), (0, last))?;
        let rest = new.next.filter(|slot| *slot <= (0, last));
        self.clock.serial_started = rest.map_or(last, |(_, serial)| serial - 1);
        for (key, timer) in new.timers {
            // Readings are rounded down, so one more keeps the key for its whole time.
            let deadline_ms = tick.time_ms.saturating_add(timer.ttl_ms).saturating_add(1);
            let downtime_ms = if may_be_claim(&key, &timer) { self.clock.downtime_ms } else { 0 };
            self.reschedule(&key, timer, KeyTimer { deadline_ms, downtime_ms, ..timer });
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

/// Returns the timer of a version that is current in a view.
pub(crate) fn timer_of(view: &dyn View, kv: &KeyValue) -> Result<Option<KeyTimer>, StoreError> {
    let clock = ExpiryClock::read(view)?;
    let row = clock.layout_at(kv.mod_revision).timer_key(&kv.key);
    let Some(record) = view.get(META, &row)? else { return Ok(None) };
    Ok(Some(decode::<KeyTimer>(&row, &record)?).filter(|timer| timer.revision == kv.mod_revision))
}

/// Returns whether a key can be the claim of a job or a tick. Only its value shows the second.
fn may_be_claim(key: &[u8], timer: &KeyTimer) -> bool {
    match timer.is_job {
        true => jobs::split(key, jobs::TAKEN).is_some(),
        false => key.ends_with(b"/claim"),
    }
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
