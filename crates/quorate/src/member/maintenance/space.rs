//! What a member does when its quota, its memory or a disk fills: it gives up old history, frees
//! the space of removed data, and raises and clears its alarm.

mod alarm;
mod census;
mod giving_way;

use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_kv_api::Command;
use quorate_mvcc::{Reader, StoreError};
use quorate_types::{Instant, MemberId};

use self::alarm::SpaceAlarm;
use self::census::HistoryCensus;
use self::giving_way::EarlyCompactor;
use super::{CHORE_TIMEOUT, GC_PAUSE};
use crate::member::Member;
use crate::member::room::DiskSpace;
use crate::member::space_quota::SpaceQuota;

/// The member on which a [`SpaceMaintenance`] works. Not for applications.
#[doc(hidden)]
#[derive(Debug)]
pub struct SpaceFacts<'a> {
    /// Its id.
    pub member: MemberId,
    /// Whether it leads.
    pub leads: bool,
    /// Its quota, or the room in its container if that is less.
    pub quota: SpaceQuota,
    /// What that quota stands for.
    pub source: QuotaSource,
    /// The room on the disks.
    pub room: &'a DiskSpace,
    /// The members of which a leader has heard nothing for long.
    pub silent: &'a [MemberId],
}

/// Where the quota of a member comes from. Not for applications.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum QuotaSource {
    /// From a setting, or the default of the engine. The state may exceed it.
    Setting,
    /// From a stated memory budget.
    Budget,
    /// From the memory that its container has left.
    Container,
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

/// The size of a state, and the size at which it is full.
#[derive(Clone, Copy)]
struct SpaceUse {
    size: u64,
    limit: u64,
    /// Whether members refuse growth, or are about to.
    is_full: bool,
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
    alarm: SpaceAlarm,
    census: HistoryCensus,
    /// `None` unless the member gives up history for room.
    compactor: Option<EarlyCompactor>,
    reclaimed: LastReclaim,
    leads_since: Option<Instant>,
}

impl std::fmt::Debug for SpaceMaintenance {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SpaceMaintenance").finish_non_exhaustive()
    }
}

impl SpaceMaintenance {
    /// Creates the maintenance of a member that keeps at most `kept_size` bytes of history.
    pub fn new(compacts_when_full: bool, kept_size: Option<u64>) -> Self {
        Self {
            alarm: SpaceAlarm::new(compacts_when_full),
            census: HistoryCensus::new(compacts_when_full, kept_size),
            compactor: compacts_when_full.then(EarlyCompactor::default),
            ..Self::default()
        }
    }

    /// Lets the member clear its alarm, whether it compacts or not.
    pub(super) fn without_operator(self) -> Self {
        Self { alarm: SpaceAlarm::new(true), ..self }
    }

    /// Carries out a step on a running member. Returns the latest time of the next call.
    pub(super) fn run(
        &mut self,
        member: &Member,
        reader: &Reader,
        leads: bool,
        now: Instant,
    ) -> Result<Instant, StoreError> {
        member.attend_to_room();
        let quota = member.memory.limit();
        let source = match quota.size() < member.memory.quota.size() {
            true => QuotaSource::Container,
            false if member.memory.is_quota_of_budget => QuotaSource::Budget,
            false => QuotaSource::Setting,
        };
        self.leads_since = leads.then(|| self.leads_since.unwrap_or(now));
        let silent = match self.leads_since {
            Some(since) if reader.has_space_alarm() => {
                silent_members(member, now.saturating_since(since))
            }
            _ => Vec::new(),
        };
        let room = &member.room;
        let facts =
            SpaceFacts { member: member.member_id, leads, quota, source, room, silent: &silent };
        let work = self.step(&facts, reader, now)?;
        for command in &work.commands {
            if let Command::Compaction(compaction) = command {
                member.note_early_compaction(compaction.revision, now);
            }
            let _abandoned = member.propose(command, CHORE_TIMEOUT);
        }
        if work.reclaims {
            member.room.wants_reclaim.store(true, Ordering::Relaxed);
            let _abandoned = member.driver.flush();
        }
        Ok(work.next.unwrap_or(Instant::MAX))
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
        let size = reader.size_bytes();
        let share = *facts.room.key_history_share.lock();
        let counted_size = share.without_last_deletions(size, reader.revision());
        let commands = self.alarm.step(facts, reader, counted_size, now);
        let mut work = SpaceWork { commands, ..SpaceWork::default() };
        let Some(limit) = facts.room.limit(size, facts.quota) else { return Ok(work) };
        let is_full = reader.has_space_alarm() || facts.quota.at_most(limit).is_used_up_by(size);
        let space = SpaceUse { size, limit, is_full };
        self.census.step(facts, reader, space, now);
        if let Some(compactor) = &mut self.compactor {
            let compaction =
                compactor.step(facts, reader, space, self.census.history_size(), now)?;
            work.commands.extend(compaction.map(Command::from));
        }
        if self.is_reclaim_due(reader, space) {
            let changes = reader.changes_size();
            self.reclaimed = LastReclaim { collected: reader.collected(), changes };
            work.reclaims = true;
        }
        if self.census.is_counting() {
            work.next = Some(now + GC_PAUSE);
        } else if is_full {
            work.next = Some(now + FULL_INTERVAL);
        }
        Ok(work)
    }

    /// Returns whether a flush would free enough of the room that garbage collection has left.
    fn is_reclaim_due(&self, reader: &Reader, SpaceUse { size, limit, .. }: SpaceUse) -> bool {
        if size < limit / 2 || reader.collected() <= self.reclaimed.collected {
            return false;
        }
        let has_changed_much = reader.changes_size() - self.reclaimed.changes >= limit / 16;
        let is_nearly_full = size >= limit / 8 * 7;
        let has_collected_all = reader.collected() >= reader.compact_revision();
        has_changed_much || (is_nearly_full && has_collected_all)
    }
}

/// A member that the leader has never heard counts as silent for the time of its leadership.
fn silent_members(member: &Member, has_led_for: Duration) -> Vec<MemberId> {
    let probe = member.driver.probe();
    let is_silent = |id: &MemberId| {
        let report = probe.health_report.as_ref().and_then(|health| health.get(*id));
        report.map_or(has_led_for, |report| report.silent) >= SILENCE_MIN
    };
    probe.membership.members().into_iter().filter(is_silent).collect()
}

/// The time between two steps in a full store.
const FULL_INTERVAL: Duration = Duration::from_millis(100);
/// A member that is silent for so long is not merely slow.
const SILENCE_MIN: Duration = Duration::from_secs(10);
