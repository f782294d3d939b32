//! The room on the disks of the members: which writes are admitted, and when the state is flushed.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_kv_api::Command;
use quorate_mvcc::Reader;
use quorate_raft_node::core::{DiskRoom, MemberResources, Probe};
use quorate_storage::Engine;
use quorate_storage::space::{Disk, LEFT_FOR_LOG, fits, log_size};
use quorate_types::{Instant, MemberId};

use crate::Error;
use crate::member::Member;
use crate::member::space_quota::SpaceQuota;

/// What the threads of a member know about its space. It reads no clock. Not for applications.
#[doc(hidden)]
#[derive(Default)]
pub struct DiskSpace {
    /// `None` for data in memory.
    pub(crate) disk: Option<Arc<dyn Disk>>,
    pub(crate) measured: Mutex<SpaceSample>,
    pub(crate) key_history_share: Mutex<super::fullness::KeyHistoryShare>,
    /// Whether a flush waits for room.
    is_flush_waiting: AtomicBool,
    /// Whether the next flush also frees the space of removed data.
    pub(crate) wants_reclaim: AtomicBool,
    /// Whether a snapshot has not fitted since the state last advanced, and would not without it.
    pub(crate) lacks_for_snapshot: AtomicBool,
}

impl std::fmt::Debug for DiskSpace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DiskSpace").finish_non_exhaustive()
    }
}

/// What a member knows about its cluster when it measures its room. Not for applications.
#[doc(hidden)]
#[derive(Debug)]
pub struct RoomReports {
    /// The member itself.
    pub member: MemberId,
    /// Its election timeout.
    pub election_timeout: Duration,
    /// The state of its consensus.
    pub probe: Probe,
    /// What the members have reported.
    pub resources: Vec<MemberResources>,
}

/// The last measurement.
#[derive(Default)]
pub(crate) struct SpaceSample {
    pub(crate) own: DiskRoom,
    /// The bytes of commands that fit on this disk and on those of all voters that take part;
    /// `None` without a disk.
    pub(crate) common: Option<u64>,
    /// The member with the least of that room.
    pub(crate) fullest: Option<MemberId>,
    /// The bytes that also fit on the disks of learners.
    with_learners: Option<u64>,
    /// The bytes of values that a command may copy; `None` if all would fit.
    for_copies: Option<u64>,
    /// Whether this member or a quorum has lost even the space that is kept free.
    is_exhausted: bool,
    /// The least free space since there has been no room for commands.
    free_min: Option<u64>,
    at: Instant,
    /// The bytes of commands that were admitted since.
    admitted: u64,
    /// Recent revisions and the size of the changes up to them, oldest first.
    growth: VecDeque<(Instant, i64, u64)>,
}

impl SpaceSample {
    /// Returns the bytes of commands that may be proposed.
    pub(crate) fn bytes(&self) -> Option<u64> {
        self.common.map(|bytes| if self.is_exhausted { 0 } else { bytes })
    }

    /// Returns whether a disk that had no room for commands has gained free space.
    fn has_grown_to(&mut self, free: u64) -> bool {
        let has_grown = self.free_min.is_some_and(|least| free >= least + FREE_MIN);
        let least = self.free_min.filter(|_| !has_grown).map_or(free, |least| least.min(free));
        self.free_min = (self.own.bytes == 0).then_some(least);
        has_grown
    }

    /// Estimates the bytes of the commands between a revision and the last sample.
    fn written_since(&self, revision: i64) -> u64 {
        let Some(&(_, head, total)) = self.growth.back() else { return 0 };
        let index = self.growth.partition_point(|(_, sampled, _)| *sampled < revision);
        let Some(&(_, after, size)) = self.growth.get(index) else { return 0 };
        let (_, before, size_before) = self.growth[index.saturating_sub(1)];
        let each = (size - size_before) / after.abs_diff(before).max(1);
        let from = revision.max(before);
        total - size + each * after.abs_diff(from) + head.abs_diff(from) * REVISION_OVERHEAD
    }

    fn sample(&mut self, revision: i64, changes_size: u64, now: Instant) {
        // Each revision has changes. Those of a snapshot were not written lately.
        let has_jumped = |&(_, before, size): &(Instant, i64, u64)| {
            revision.abs_diff(before) > changes_size.saturating_sub(size) + BATCH_REVISIONS_MAX
        };
        if self.growth.back().is_some_and(has_jumped) {
            self.growth.clear();
        }
        let is_recent = |(at, ..): &(Instant, i64, u64)| now < *at + SAMPLE_INTERVAL;
        if self.growth.iter().rev().nth(1).is_some_and(is_recent) {
            self.growth.pop_back();
        }
        if self.growth.len() == SAMPLES_MAX {
            self.growth.pop_front();
        }
        self.growth.push_back((now, revision, changes_size));
    }
}

impl DiskSpace {
    /// Creates the room of a member on `disk`, or in memory.
    pub fn on(disk: Option<Arc<dyn Disk>>) -> Self {
        Self { disk, ..Self::default() }
    }

    /// Returns the bytes that can be written now.
    pub(crate) fn free(&self) -> u64 {
        self.disk.as_ref().map_or(u64::MAX, |disk| disk.free())
    }

    /// Measures the own disk, and combines that with the reports of the others.
    pub fn measure(&self, reader: &Reader, reports: &RoomReports, now: Instant) {
        let Some(disk) = &self.disk else { return };
        let probe = &reports.probe;
        let mut measured = self.measured.lock();
        let is_low = disk.free() < FREE_MIN;
        if is_low {
            disk.shrink_reserve();
        }
        let revision = reader.revision();
        let needs = reader.engine().space_needs();
        // The log grows as large as a flush that writes everything.
        let whole = reader.engine().flush_size();
        let log = log_size_max(disk.capacity()).max(whole);
        let log = log.saturating_sub(probe.log_size.bytes());
        let missing = disk.reserve_missing();
        let copies = if whole > 0 { CHECKPOINT_COPIES } else { COPIES };
        let bytes = disk.free().saturating_sub(needs.total + log + missing + 2 * FREE_MIN) / copies;
        if bytes > 0 && missing > 0 {
            disk.refill_reserve();
        }
        let is_exhausted = bytes == 0 && (is_low || missing > 0 || measured.own.is_exhausted);
        measured.own = DiskRoom { bytes, revision, is_exhausted };
        measured.at = now;
        measured.admitted = 0;
        measured.sample(reader.revision(), reader.changes_size(), now);

        // Learners and silent or exhausted members fall behind, and do not hold up the others.
        let mut exhausted = Vec::new();
        let mut least = (bytes, reports.member);
        let mut with_learners = bytes;
        for used in reports.resources.iter().filter(|it| it.member != reports.member) {
            let report = probe.health_report.as_ref().and_then(|health| health.get(used.member));
            let is_alive = report.is_some_and(|it| it.silent < 2 * reports.election_timeout);
            match used.room.filter(|_| is_alive) {
                Some(room) if room.is_exhausted => exhausted.push(used.member),
                Some(room) => {
                    let left = room.bytes.saturating_sub(measured.written_since(room.revision));
                    with_learners = with_learners.min(left);
                    if probe.membership.has_voter(used.member) && left < least.0 {
                        least = (left, used.member);
                    }
                }
                None => {}
            }
        }
        let (common, fullest) = least;
        measured.common = Some(common);
        measured.fullest = Some(fullest);
        measured.with_learners = Some(with_learners);
        // In a checkpoint such a value only moves to another table.
        let for_copies = Some(COPIES * common + COPIED_MIN);
        measured.for_copies = for_copies.filter(|room| whole == 0 && *room < reader.size_bytes());
        let is_outvoted = !exhausted.is_empty()
            && (probe.leader.is_some_and(|leader| exhausted.contains(&leader))
                || !probe.membership.has_majority(|voter| !exhausted.contains(&voter)));
        measured.is_exhausted = is_exhausted || is_outvoted;
    }

    /// Returns whether commands of `size` bytes fit, by the last measurement.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M365))]
    pub fn admits(&self, size: u64) -> bool {
        self.measured.lock().bytes().is_none_or(|bytes| size <= bytes)
    }

    /// Returns the member's own room, and the bytes of entries that its log can take.
    pub fn report(&self) -> Option<(DiskRoom, u64)> {
        let disk = self.disk.as_ref()?;
        let for_log = (disk.free() + disk.drawable()).saturating_sub(LEFT_FOR_LOG) / 2;
        Some((self.measured.lock().own, for_log))
    }

    /// Returns the size at which a state that has `size` bytes now reaches its quota or fills a
    /// disk. A disk that other programs have exhausted is no reason to give up history.
    pub fn limit(&self, size: u64, quota: SpaceQuota) -> Option<u64> {
        let measured = self.measured.lock();
        let room = measured.with_learners.filter(|_| !measured.own.is_exhausted);
        let quota = Some(quota.size()).filter(|quota| *quota > 0);
        quota.into_iter().chain(room.map(|room| size + COPIES * room)).min()
    }

    /// Returns the bytes of a disk that the state never gets.
    pub fn kept_from_state(capacity: u64) -> u64 {
        log_size_max(capacity) + 2 * FREE_MIN
    }

    /// Sets whether the stores wait for room. A member that opens or closes must not.
    pub(crate) fn allow_waits(&self, are_allowed: bool) {
        self.disk.iter().for_each(|disk| disk.allow_waits(are_allowed));
    }

    /// Returns whether a flush fits. If not, it is requested again when it does.
    pub(crate) fn admits_flush(&self, engine: &dyn Engine) -> bool {
        let admits = self.disk.is_none() || fits(engine.space_needs().flush, self.free());
        self.is_flush_waiting.store(!admits, Ordering::Relaxed);
        admits
    }
}

impl Member {
    /// Returns whether writes are refused because a disk is full.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.room.measured.lock().bytes().is_some_and(|bytes| bytes < FULL_BELOW)
    }

    /// Returns the members that have reported no room on their disks.
    pub(crate) fn members_with_full_disks(&self) -> Vec<MemberId> {
        let mut members = self.driver.resources();
        members.retain(|member| member.room.is_some_and(|room| room.bytes < FULL_BELOW));
        members.into_iter().map(|member| member.member).collect()
    }

    /// Returns whether this member's disk is too full for writes, or for the state of the others.
    pub(crate) fn is_own_disk_full(&self) -> bool {
        let measured = self.room.measured.lock();
        let is_measured_full = measured.common.is_some() && measured.own.bytes < FULL_BELOW;
        is_measured_full || self.room.lacks_for_snapshot.load(Ordering::Relaxed)
    }

    /// Returns whether the disks have room for a command of `cost` bytes, besides those in flight.
    pub(crate) fn has_room_for(&self, cost: u64) -> bool {
        if cost == 0 || self.room.disk.is_none() {
            return true;
        }
        let cost_with_pending = cost + self.driver.pending_size();
        let mut measured = self.room.measured.lock();
        measured.admitted += cost;
        let is_ample = measured.bytes().unwrap_or(0) / 4 > measured.admitted + cost_with_pending;
        if is_ample && self.driver.now() < measured.at + MEASUREMENT_AGE_MAX {
            return true;
        }
        drop(measured);
        self.measure_room();
        self.room.admits(cost_with_pending)
    }

    /// Returns whether the disks have room for the values that a command copies to the history,
    /// because an earlier version has stored them once. A few always fit, so that the keys that
    /// have filled a disk can be deleted in parts.
    pub(crate) fn has_room_for_copies(&self, command: &Command) -> Result<bool, Error> {
        // A put copies at most one value.
        if matches!(command, Command::Put(_)) {
            return Ok(true);
        }
        let Some(room) = self.room.measured.lock().for_copies else { return Ok(true) };
        let reader = self.reader()?;
        let exceeds = reader.copies_more_than(command, room);
        Ok(!exceeds.map_err(|error| self.read_error(error.into()))?)
    }

    pub(crate) fn measure_room(&self) {
        let (Some(_), Ok(reader)) = (&self.room.disk, self.reader()) else { return };
        let reports = RoomReports {
            member: self.member_id,
            election_timeout: self.election_timeout,
            probe: self.driver.probe(),
            resources: self.driver.resources(),
        };
        self.room.measure(&reader, &reports, self.driver.now());
    }

    /// Measures and reports the room, repeats a flush that had none, and gives up leadership if the
    /// disk is exhausted.
    pub(crate) fn attend_to_room(&self) {
        let (Some(disk), Ok(reader)) = (&self.room.disk, self.reader()) else { return };
        self.measure_room();
        let Some((own, for_log)) = self.room.report() else { return };
        self.driver.set_room(own, for_log);
        let is_waiting = self.room.is_flush_waiting.load(Ordering::Relaxed);
        // A flush also resumes the merges that had no room.
        let has_grown = self.room.measured.lock().has_grown_to(disk.free());
        let has_room_for_flush = || fits(reader.engine().space_needs().flush, disk.free());
        if has_grown || (is_waiting && has_room_for_flush()) {
            let _abandoned = self.driver.flush();
        }
        if own.is_exhausted && self.driver.leadership().leads {
            let probe = self.driver.probe();
            let successor = self.driver.resources().into_iter().find(|used| {
                let report =
                    probe.health_report.as_ref().and_then(|health| health.get(used.member));
                used.member != self.member_id
                    && used.room.is_some_and(|room| room.bytes > 0)
                    && report.is_some_and(|it| it.silent < self.election_timeout)
                    && probe.membership.has_voter(used.member)
            });
            successor.into_iter().for_each(|used| self.driver.transfer_leader(used.member));
        }
    }
}

/// Returns the size that the files of the log reach before some are removed.
fn log_size_max(capacity: u64) -> u64 {
    log_size(capacity) / 2 * 3
}

/// A disk with less room is reported as full, since large writes are refused.
const FULL_BELOW: u64 = 1 << 20;

/// A value is current and in the history.
pub(crate) const COPIES: u64 = 2;

/// Both copies are in two checkpoints, and the log grows as large as one.
const CHECKPOINT_COPIES: u64 = 6;

/// With less free space the disk is exhausted. Writes leave twice as much for deletions and leases.
const FREE_MIN: u64 = 2 * LEFT_FOR_LOG;

/// The bytes of values that any command may copy.
const COPIED_MIN: u64 = LEFT_FOR_LOG;

/// The space of a revision besides its keys and values, as the quota counts it for a put.
const REVISION_OVERHEAD: u64 = 256;

/// How long a measurement is used, since other programs fill the disk, too.
const MEASUREMENT_AGE_MAX: Duration = Duration::from_millis(10);

/// The samples reach further back than a report is old.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
const SAMPLES_MAX: usize = 128;

/// The revision of a sample may lack the last batch, whose changes it counts already.
const BATCH_REVISIONS_MAX: u64 = 65_536;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_revisions_of_a_snapshot_take_no_room_of_a_new_member() {
        let mut measured = SpaceSample::default();
        for (step, revision, size) in [(0, 1, 0), (1, 50_000_000, 0), (2, 50_000_010, 1_000)] {
            measured.sample(revision, size, Instant::ZERO + SAMPLE_INTERVAL * step);
        }
        assert_eq!(measured.written_since(1), 1_000 + 10 * REVISION_OVERHEAD);
    }
}
