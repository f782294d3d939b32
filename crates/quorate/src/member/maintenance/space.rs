//! What a member does when its quota or a disk fills: it frees the space of removed data, warns of
//! a large history, and compacts if it is set to.

use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_kv_api::protocol::Command;
use quorate_kv_api::{AlarmAction, AlarmRequest, AlarmType};
use quorate_mvcc::{Reader, StoreError, UsageScan};
use quorate_transport::events::defer;
use quorate_types::{Instant, MemberId};
use tracing::{Level, warn};

use super::{CHORE_TIMEOUT, GC_PAUSE, GC_RECORDS_MAX, compaction_up_to};
use crate::member::Member;
use crate::member::memory::excess::ExcessGrowth;
use crate::member::monitoring::problems::Problem;
use crate::member::room::{COPIES, DiskSpace};
use crate::member::space_quota::SpaceQuota;

/// What callers need to know of the history.
#[derive(Clone, Copy, Default)]
pub(crate) struct KeyHistoryShare {
    /// The share of the history in the store, in percent, if that is worth a warning.
    pub(crate) percent: Option<u8>,
    /// The bytes that the cluster will not compact on its own, and the size of the changes then.
    lasting: Option<(u64, u64)>,
}

/// The member on which a [`SpaceMaintenance`] works. Not for applications.
#[doc(hidden)]
#[derive(Debug)]
pub struct SpaceFacts<'a> {
    /// Its id.
    pub member: MemberId,
    /// Whether it leads.
    pub leads: bool,
    /// Its quota.
    pub quota: SpaceQuota,
    /// The room on the disks.
    pub room: &'a DiskSpace,
}

/// The results of a step of a [`SpaceMaintenance`]. Not for applications.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct SpaceWork {
    /// The commands to be proposed. A lost one is proposed again.
    pub commands: Vec<Command>,
    /// Whether the state is to be flushed, to free the space of removed data.
    pub reclaims: bool,
    /// The latest time of the next call, if there is work in progress.
    pub next: Option<Instant>,
}

/// The last count of the current data.
#[derive(Default)]
struct LastCount {
    /// The revision and the collected revision at its beginning.
    revisions: (i64, i64),
    /// The size of all changes by then.
    changes: u64,
    /// When the next count may begin, unless much changes before.
    next: Instant,
}

/// The last flush that was to free the space of removed data.
#[derive(Default)]
struct LastReclaim {
    /// The revision up to which garbage was collected.
    collected: i64,
    /// The size of all changes by then.
    changes: u64,
}

/// Watches the space of the state. It reads no clock. Not for applications.
#[doc(hidden)]
#[derive(Default)]
pub struct SpaceMaintenance {
    compacts_when_full: bool,
    /// The size of the history that is kept, if that is limited.
    kept_size: Option<u64>,
    /// The count in progress, and its beginning with the size of the changes then.
    census: Option<(UsageScan, Instant, u64)>,
    /// The revision and the size of the changes at the last count, and its earliest repetition.
    counted: LastCount,
    /// The bytes of the history at that count.
    history: u64,
    /// The collected revision and the size of the changes when space was last freed.
    reclaimed: LastReclaim,
    /// The earliest time of the next compaction, and the size of the changes at the last one.
    compacted: (Instant, u64),
    was_full: bool,
    growth: ExcessGrowth,
    /// The earliest time of the next warning about the memory.
    next_warning: Instant,
}

impl std::fmt::Debug for SpaceMaintenance {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SpaceMaintenance").finish_non_exhaustive()
    }
}

impl SpaceMaintenance {
    /// Creates the maintenance of a member that keeps at most `kept_size` bytes of history.
    pub fn new(compacts_when_full: bool, kept_size: Option<u64>) -> Self {
        Self { compacts_when_full, kept_size, ..Self::default() }
    }

    /// Carries out a step on a running member. Returns the latest time of the next call.
    pub(super) fn run(
        &mut self,
        member: &Member,
        reader: &Reader,
        now: Instant,
    ) -> Result<Instant, StoreError> {
        member.attend_to_room();
        let was_full = std::mem::replace(&mut self.was_full, member.is_disk_full());
        if self.was_full && !was_full {
            let fullest = member.room.measured.lock().fullest.unwrap_or(member.member_id);
            let member = member.member_id;
            let problem = Problem::DiskFull;
            defer(Level::WARN, move || warn!(%member, %fullest, %problem, "no room"));
        }
        if now >= self.next_warning
            && let Some(problem) = member.memory.shortage(|| reader.size_bytes())
        {
            self.next_warning = now + WARNING_INTERVAL;
            let member = member.member_id;
            defer(Level::WARN, move || warn!(%member, %problem, "memory is running out"));
        }
        let is_beyond_room =
            member.memory.limits_state && reader.size_bytes() >= member.memory.quota.size();
        self.guard_memory(member, reader, is_beyond_room);
        let facts = SpaceFacts {
            member: member.member_id,
            // A leader with more memory keeps more history.
            leads: is_beyond_room || member.driver.leadership().leads,
            quota: member.memory.quota,
            room: &member.room,
        };
        let work = self.step(&facts, reader, now)?;
        for command in &work.commands {
            let _abandoned = member.propose(command, CHORE_TIMEOUT);
        }
        if work.reclaims {
            member.room.wants_reclaim.store(true, Ordering::Relaxed);
            let _abandoned = member.driver.flush();
        }
        Ok(work.next.unwrap_or(Instant::MAX))
    }

    /// Raises the alarm if the writes of other members grow a state that has no more memory.
    fn guard_memory(&mut self, member: &Member, reader: &Reader, is_beyond_room: bool) {
        let is_raised = || reader.alarms().iter().any(|it| it.member_id == member.member_id.get());
        let has_garbage = reader.collected() < reader.compact_revision();
        if !is_beyond_room || is_raised() {
            self.growth = ExcessGrowth::default();
        } else if !has_garbage && self.growth.is_alarming_at(reader.size_bytes()) {
            let _abandoned =
                member.propose(&SpaceQuota::alarm_command(member.member_id), CHORE_TIMEOUT);
        }
    }

    /// Returns the work that is due.
    ///
    /// # Errors
    ///
    /// [`StoreError`] if the state cannot be read.
    pub fn step(
        &mut self,
        facts: &SpaceFacts<'_>,
        reader: &Reader,
        now: Instant,
    ) -> Result<SpaceWork, StoreError> {
        let mut work = SpaceWork::default();
        let size = reader.size_bytes();
        let Some(limit) = facts.room.limit(size, facts.quota) else { return Ok(work) };
        if self.compacts_when_full {
            work.commands = self.compact(facts, reader, now, (size, limit))?;
        }
        let changes = reader.changes_size();
        if size < limit / 2 {
            facts.room.key_history_share.lock().percent = None;
        } else if self.is_reclaim_due(reader, changes, size, limit) {
            self.reclaimed = LastReclaim { collected: reader.collected(), changes };
            work.reclaims = true;
        }
        let revisions = (reader.revision(), reader.collected());
        let has_changed_much = changes - self.counted.changes >= limit / 32;
        let is_due = revisions != self.counted.revisions && now >= self.counted.next;
        let is_outdated = has_changed_much || is_due;
        if self.census.is_none() && is_outdated && size >= limit / 2 {
            self.counted.revisions = revisions;
            self.census = Some((UsageScan::default(), now, changes));
        }
        self.count(facts, reader, now, (size, limit));
        work.next = self.census.is_some().then(|| now + GC_PAUSE);
        Ok(work)
    }

    /// Returns whether a flush would free enough of the room that garbage collection has left.
    fn is_reclaim_due(&self, reader: &Reader, changes: u64, size: u64, limit: u64) -> bool {
        if reader.collected() <= self.reclaimed.collected {
            return false;
        }
        let has_changed_much = changes - self.reclaimed.changes >= limit / 16;
        let is_nearly_full = size >= limit / 8 * 7;
        let has_collected_all = reader.collected() >= reader.compact_revision();
        has_changed_much || (is_nearly_full && has_collected_all)
    }

    /// Continues the count of the current data, and publishes its result.
    fn count(&mut self, facts: &SpaceFacts<'_>, reader: &Reader, now: Instant, space: (u64, u64)) {
        let Some((mut census, begun, changes)) = self.census.take() else { return };
        let step = census.step(reader, GC_RECORDS_MAX).inspect_err(|it| reader.note(it));
        if matches!(step, Ok(None)) {
            self.census = Some((census, begun, changes));
            return;
        }
        self.counted.changes = changes;
        self.counted.next = now + INTERVAL + now.saturating_since(begun) * COUNT_PAUSE_FACTOR;
        let Ok(Some((current, all))) = step else { return };
        let percent = all.saturating_sub(current) * 100 / all.max(1);
        let (size, limit) = space;
        self.history = size / 100 * percent;
        let is_large = percent >= 10 && self.history >= limit.saturating_sub(size) / 2;
        let kept = if self.compacts_when_full { Some(0) } else { self.kept_size };
        let is_bounded = kept.is_some_and(|kept| kept < limit / 4);
        let percent = u8::try_from(percent).ok().filter(|_| is_large && !is_bounded);
        let lasting = kept.map(|kept| (current.saturating_add(kept), changes));
        let share = KeyHistoryShare { percent, lasting };
        let before = std::mem::replace(&mut *facts.room.key_history_share.lock(), share);
        if let Some(percent) = percent.filter(|_| before.percent.is_none()) {
            let problem = Problem::HistoryGrows { percent };
            let member = facts.member;
            defer(Level::WARN, move || warn!(%member, %problem, "space is running out"));
        }
    }

    /// Compacts the older half of the history of a store that is nearly full, and clears the
    /// member's alarm when there is room again.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M366))]
    fn compact(
        &mut self,
        facts: &SpaceFacts<'_>,
        reader: &Reader,
        now: Instant,
        (size, limit): (u64, u64),
    ) -> Result<Vec<Command>, StoreError> {
        let mut commands = Vec::new();
        let changes = reader.changes_size();
        if now < self.compacted.0 && changes - self.compacted.1 < limit / 32 {
            return Ok(commands);
        }
        self.compacted = (now + INTERVAL, changes);
        let member_id = facts.member.get();
        let alarm = AlarmType::NoSpace.into();
        let alarms = reader.alarms();
        let is_nearly_full = size >= limit / 4 * 3;
        if !is_nearly_full && alarms.iter().any(|it| (it.member_id, it.alarm) == (member_id, alarm))
        {
            let clear = AlarmRequest { action: AlarmAction::Deactivate.into(), member_id, alarm };
            commands.push(clear.into());
        }
        if is_nearly_full && self.history >= size / 16 && facts.leads {
            let middle = (reader.compact_revision().max(0) + reader.revision() + 1) / 2;
            commands.extend(compaction_up_to(reader, Some(middle))?.map(Command::from));
        }
        Ok(commands)
    }
}

impl Member {
    /// Returns whether writes are refused because a disk is full.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.room.measured.lock().bytes().is_some_and(|bytes| bytes < FULL_BELOW)
    }

    /// Returns whether this member's disk is too full for writes, or for the state of the others.
    pub(crate) fn is_own_disk_full(&self) -> bool {
        let measured = self.room.measured.lock();
        let is_measured_full = measured.common.is_some() && measured.own.bytes < FULL_BELOW;
        is_measured_full || self.room.lacks_for_snapshot.load(Ordering::Relaxed)
    }

    /// Returns the part of a state of `size` bytes that counts against the quota. History that the
    /// cluster compacts on its own does not, unless its removal is far behind, or memory is short.
    pub(crate) fn lasting_size(&self, size: u64) -> u64 {
        let Some((lasting, then)) = self.room.key_history_share.lock().lasting else { return size };
        let Ok(reader) = self.reader() else { return size };
        if self.room.disk.is_none()
            || self.memory.limits_state
            || size / 2 > self.memory.quota.size().max(LAG_MIN)
        {
            return size;
        }
        size.min(lasting.saturating_add(COPIES * (reader.changes_size() - then)))
    }
}

/// The pause between counts and between compactions, unless much is written.
const INTERVAL: Duration = Duration::from_secs(1);

const WARNING_INTERVAL: Duration = Duration::from_secs(600);

/// After a count, so many times its duration pass before the next.
const COUNT_PAUSE_FACTOR: u32 = 20;

/// A disk with less room is reported as full, since large writes are refused.
const FULL_BELOW: u64 = 1 << 20;

/// What fast writers add while removed data is merged away, however small the quota is.
const LAG_MIN: u64 = 128 << 20;
