//! Time marks, the compaction that keeps a history of a stated length, and the bound on the bytes
//! that holds keep.
//!
//! A compaction cannot be undone, so no single clock makes a revision old. Most members' times of
//! day must say so, and so must the time for which this member has been running.

use std::time::{Duration, SystemTime};

use quorate_kv_api::delivery::ReleaseRequest;
use quorate_kv_api::{Command, CompactionRequest, TimeMark};
use quorate_mvcc::{Reader, StoreError};
use quorate_types::{ByteSize, Instant, since};

use super::auto_compaction::{Compactor, SLACK_PARTS};
use crate::config::maintenance::KeptHistory;
use crate::member::memory::KeyHistoryCost;
use crate::member::monitoring::clocks;
use crate::member::space_quota::SpaceQuota;

/// The commands that a [`HistoryMaintenance`] wants proposed.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct HistoryWork {
    /// A new time mark.
    pub mark: Option<TimeMark>,
    /// A compaction.
    pub compaction: Option<CompactionRequest>,
    /// The revision up to which compactions may pass all holds.
    release: Option<ReleaseRequest>,
}

impl HistoryWork {
    /// Returns the commands besides the compaction.
    #[doc(hidden)]
    pub fn other_commands(&self) -> impl Iterator<Item = Command> + use<> {
        let release = self.release.map(Command::ReleaseHistory);
        self.mark.map(Command::MarkTime).into_iter().chain(release)
    }
}

/// Decides when a leader notes the time, and when it compacts. It reads no clock.
pub struct HistoryMaintenance {
    reader: Reader,
    kept: Option<KeptHistory>,
    pub(super) quota: SpaceQuota,
    cost: KeyHistoryCost,
    /// The size of the member's changes at the last look.
    size_seen: u64,
    /// The earliest time of the next look at the store.
    next_look: Instant,
    next_mark: Instant,
    next_size_check: Instant,
    /// Revisions up to this one are older than the member's knowledge, and get no time from it.
    unknown_until: i64,
    /// The revision of the last mark, and the size of the member's changes when it was applied.
    marked: (i64, u64),
    /// The last compact revision, and the total size of the marks up to it.
    compacted: Option<(i64, u64)>,
    other_clocks: Vec<SystemTime>,
    /// The first look at the store, the time of day then, and that of the last mark.
    opened: Option<(Instant, SystemTime, SystemTime)>,
    /// Proposes what is old by the running time; the time marks must agree.
    compactor: Compactor,
}

impl std::fmt::Debug for HistoryMaintenance {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HistoryMaintenance").field("kept", &self.kept).finish_non_exhaustive()
    }
}

impl HistoryMaintenance {
    /// Creates the maintenance of a store that has applied nothing since it was opened.
    pub fn new(reader: Reader, kept: Option<KeptHistory>) -> Self {
        Self {
            kept,
            quota: SpaceQuota::default(),
            cost: KeyHistoryCost::Encoded,
            size_seen: 0,
            next_look: Instant::ZERO,
            next_mark: Instant::ZERO,
            next_size_check: Instant::ZERO,
            unknown_until: reader.revision(),
            marked: (0, 0),
            compacted: None,
            other_clocks: Vec::new(),
            opened: None,
            compactor: Compactor::keeping(kept.map_or(Duration::ZERO, |kept| kept.duration)),
            reader,
        }
    }

    /// Sets the quota, which bounds the history that holds keep.
    #[doc(hidden)]
    #[must_use]
    pub fn within(self, quota: SpaceQuota) -> Self {
        Self { quota, ..self }
    }

    /// Sets the unit of the kept size, and of the sizes in time marks.
    pub(crate) fn counting(self, cost: KeyHistoryCost) -> Self {
        Self { cost, ..self }
    }

    /// Returns the size of changes after which a step is due at once, so that fast writers do not
    /// reach the quota between two steps.
    pub(crate) fn step_size(&self) -> u64 {
        if self.quota.size() == 0 { u64::MAX } else { (self.quota.size() / QUOTA_PARTS).max(1) }
    }

    /// Sets the times that the clocks of the other members show at the next step.
    #[doc(hidden)]
    pub fn set_other_clocks(&mut self, times: Vec<SystemTime>) {
        self.other_clocks = times;
    }

    /// Returns the commands that are due. Call it about four times a second, on followers too.
    /// `clock` is called after the revision is read, so that a mark is never earlier than its
    /// changes.
    ///
    /// # Errors
    ///
    /// [`StoreError`] if the state cannot be read.
    pub fn step(
        &mut self,
        now: Instant,
        leads: bool,
        clock: impl FnOnce() -> SystemTime,
    ) -> Result<HistoryWork, StoreError> {
        let mut work = HistoryWork::default();
        let is_urgent = self.cost.of_changes(&self.reader) - self.size_seen >= self.step_size();
        if now < self.next_look && !is_urgent {
            return Ok(work);
        }
        self.next_look = now + LOOK_INTERVAL;
        self.size_seen = self.cost.of_changes(&self.reader);
        let revision = self.reader.revision();
        if self.reader.members().version() < since::HISTORY_COMMANDS {
            self.unknown_until = revision;
            return Ok(work);
        }
        let time = clock();
        let last = self.reader.last_time_mark()?;
        let size = self.cost.of_changes(&self.reader);
        // A leader has counted up to its own proposal.
        if last.revision > self.marked.0 {
            self.marked = (last.revision, size);
        }
        self.opened.get_or_insert((now, time, last.time()));
        self.compactor.sample(now, revision);
        if !leads {
            return Ok(work);
        }
        let is_urgent = is_urgent || size - self.marked.1 >= self.step_size();
        if revision > last.revision.max(1) && (now >= self.next_mark || is_urgent) {
            self.next_mark = now + MARK_INTERVAL;
            let time_us = TimeMark::micros(clocks::agreed(time, &self.other_clocks));
            let added = size - self.marked.1;
            self.marked = (revision, size);
            work.mark =
                Some(TimeMark { revision, time_us, after: self.unknown_until, size: added });
        }
        if now < self.next_size_check && !is_urgent {
            return Ok(work);
        }
        self.next_size_check = now + MARK_INTERVAL;
        work.release = self.release(&last)?;
        if let Some(kept) = self.kept {
            let target = self.by_age(kept, now, time)?.max(self.by_size(kept, &last)?);
            work.compaction = super::compaction_up_to(&self.reader, target)?;
        }
        Ok(work)
    }

    /// Lets the next step mark the time of new changes, because the clock is about to skip.
    pub(super) fn mark_soon(&mut self) {
        if self.reader.revision() > self.marked.0 {
            self.next_look = Instant::ZERO;
            self.next_mark = Instant::ZERO;
        }
    }

    /// Returns when a step next looks for changes that are too old; `None` if all are kept.
    pub(super) fn next_check(&self) -> Option<Instant> {
        self.kept.map(|_| self.compactor.next().max(self.next_look).max(self.next_size_check))
    }

    /// Returns the release that is due if holds keep too much of the space that is left.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M258))]
    fn release(&self, last: &TimeMark) -> Result<Option<ReleaseRequest>, StoreError> {
        let room = self.quota.short_room(|| self.reader.size_bytes());
        let share = |room: u64| {
            (room / ROOM_PARTS).clamp(self.step_size().min(HELD_SIZE_MAX), HELD_SIZE_MAX)
        };
        let size = room.map_or(HELD_SIZE_MAX, share);
        let overhead = if self.cost == KeyHistoryCost::Memory { 0 } else { REVISION_OVERHEAD };
        let count_up_to = self.reader.revision_counter()?;
        let space = |mark: &TimeMark| {
            mark.size.saturating_add(count_up_to(mark.revision).saturating_mul(overhead))
        };
        if space(last) <= size {
            return Ok(None);
        }
        let Some(held) = self.reader.held_revision()? else { return Ok(None) };
        let mark = self.reader.last_time_mark_with(|mark| space(mark) <= space(last) - size)?;
        let revision = mark.map(|mark| mark.revision).filter(|revision| *revision > held);
        Ok(revision.map(|revision| ReleaseRequest { revision }))
    }

    /// Returns the newest revision that is older than the kept duration, if a check is due.
    fn by_age(
        &mut self,
        kept: KeptHistory,
        now: Instant,
        time: SystemTime,
    ) -> Result<Option<i64>, StoreError> {
        if !self.compactor.begin_check(now) {
            return Ok(None);
        }
        let (Some((opened, began, marked)), Some(seen)) =
            (self.opened, self.compactor.old_revision())
        else {
            return Ok(None);
        };
        let mut time = clocks::middle(time, &self.other_clocks).0.min(time);
        let running = now.saturating_since(opened);
        if running < kept.duration {
            // Without a second clock, the time before the opening cannot be told from a jump.
            let began = if self.other_clocks.is_empty() { marked } else { began };
            time = began.checked_add(running).map_or(time, |counted| counted.min(time));
        }
        let oldest = time.checked_sub(kept.duration).map_or(0, TimeMark::micros);
        // A mark that is earlier than the first one was made by a clock that was behind.
        let first = self.reader.first_time_mark()?.map_or(0, |mark| mark.time_us);
        let is_old =
            |mark: &TimeMark| mark.revision <= seen && (first..=oldest).contains(&mark.time_us);
        Ok(self.reader.last_time_mark_with(is_old)?.map(|mark| mark.revision))
    }

    /// Returns the newest revision after which the kept size follows, if too much follows the
    /// compact revision.
    fn by_size(&mut self, kept: KeptHistory, last: &TimeMark) -> Result<Option<i64>, StoreError> {
        let compact_revision = self.reader.compact_revision();
        let dropped = match self.compacted.filter(|(known, _)| *known == compact_revision) {
            Some((_, size)) => size,
            None => {
                let mark = self.reader.last_time_mark_with(|it| it.revision <= compact_revision)?;
                self.compacted.insert((compact_revision, mark.map_or(0, |it| it.size))).1
            }
        };
        let size = kept.size.bytes();
        if last.size.saturating_sub(dropped) <= size.saturating_add(size / u64::from(SLACK_PARTS)) {
            return Ok(None);
        }
        let mark = self.reader.last_time_mark_with(|mark| mark.size <= last.size - size)?;
        Ok(mark.map(|mark| mark.revision))
    }
}

/// Less than the interval at which the member's thread calls at the latest.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// The precision of times. Each mark costs a log entry and 50 bytes.
const MARK_INTERVAL: Duration = Duration::from_secs(1);

/// The leader looks at the history whenever one of so many parts of the quota was written.
const QUOTA_PARTS: u64 = 32;

/// In a store that is short of space, holds keep one of so many parts of the rest. An engine may
/// need several times their size, and they must yield before the old versions of a tenant block it.
const ROOM_PARTS: u64 = 4;

/// The space of a revision besides its keys and values, as the quota counts it for a put.
const REVISION_OVERHEAD: u64 = 256;

/// The most history that holds keep, also without a quota.
const HELD_SIZE_MAX: u64 = ByteSize::gib(8).bytes();

#[cfg(test)]
mod tests;
