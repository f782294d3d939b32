//! How full the store of a running member is, by its quota, its memory and the disks.

use std::time::Duration;

use parking_lot::Mutex;
use quorate_kv_api::Command;
use quorate_kv_api::room::FullStore;
use quorate_types::{ByteSize, Instant};

use crate::config::Config;
use crate::member::Member;
use crate::member::maintenance::losses::HistoryLosses;
use crate::member::monitoring::problems::Problem;
use crate::member::room::COPIES;
use crate::member::space_quota::SpaceQuota;

/// What the last count of the history has found.
#[derive(Clone, Copy, Default)]
pub(crate) struct KeyHistoryShare {
    /// The share of the history in the store, in percent, if that is worth a warning.
    pub(crate) percent: Option<u8>,
    /// The bytes that the cluster will not compact on its own, and the size of the changes then.
    pub(crate) lasting: Option<(u64, u64)>,
    /// The bytes of history that the member gives up for room.
    pub(crate) yielding_size: u64,
    /// The newest revision and the size of its deletions, if nothing else is left to compact.
    pub(crate) last_deletions: Option<(i64, u64)>,
    /// The bytes by which the other data grow in a second, if they do.
    pub(crate) growth_rate: Option<f64>,
}

/// What a member keeps about the room of its store.
pub(crate) struct FullnessNotes {
    /// When the size of the state was last measured, that size, and its part that lasts.
    recent_size: Mutex<Option<(Instant, u64, u64)>>,
    /// Whether the member clears its alarm `NoSpace` when it has room again.
    pub(crate) ends_alarm: bool,
    pub(crate) losses: Mutex<HistoryLosses>,
}

impl FullnessNotes {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            recent_size: Mutex::default(),
            ends_alarm: config.ends_space_alarm(),
            losses: HistoryLosses::new(config.states_history()).into(),
        }
    }
}

impl KeyHistoryShare {
    /// Returns the size of a state without the deletions of its newest revision. A compaction
    /// removes those only after a further write, so they must not keep that out.
    pub(crate) fn without_last_deletions(&self, size: u64, revision: i64) -> u64 {
        match self.last_deletions {
            Some((last, deleted)) if last == revision => size.saturating_sub(deleted),
            _ => size,
        }
    }
}

impl Member {
    pub(crate) fn size(&self) -> u64 {
        self.reader().map_or(0, |reader| reader.size_bytes())
    }

    /// Returns the size at which a state of `size` bytes is full.
    fn space_limit(&self, size: u64) -> Option<u64> {
        self.room.limit(size, self.memory.limit())
    }

    /// Returns the bytes that lasting data can still take.
    pub(crate) fn room_left(&self) -> Option<u64> {
        let size = self.size();
        let lasting = size.saturating_sub(self.room.key_history_share.lock().yielding_size);
        Some(self.space_limit(size)?.saturating_sub(lasting))
    }

    /// Returns whether the store has used so much of its room that space is needed soon.
    pub(crate) fn is_short_of_space(&self) -> bool {
        let size = self.size();
        self.space_limit(size).is_some_and(|limit| size >= limit / 2)
    }

    /// Returns whether the container has room for all that a command may add.
    pub(crate) fn has_memory_for(&self, command: &Command) -> bool {
        let Some(measured) = self.memory.measured() else {
            let is_grant = matches!(command, Command::LeaseGrant(_) | Command::SessionGrant(_));
            let count = || self.reader().map_or(0, |reader| reader.lease_count());
            return !is_grant || self.memory.has_room_for_lease(count());
        };
        let room = SpaceQuota::new(Some(ByteSize::new(measured.limit)));
        let size = || self.recent_size(measured.limit).0;
        !room.lacks_room(command, size)
    }

    /// Returns the part of the state that counts against the quota.
    pub(crate) fn size_for_quota(&self) -> u64 {
        self.recent_size(self.memory.quota.size()).1
    }

    /// Returns the size of the state, and the part of it that lasts. They may be some milliseconds
    /// old while they are far below `limit`, because RocksDB is slow to report them.
    fn recent_size(&self, limit: u64) -> (u64, u64) {
        let now = self.driver.now();
        if let Some((at, size, lasting)) = *self.fullness.recent_size.lock()
            && now.saturating_since(at) < SIZE_AGE_MAX
            && size.saturating_add(SIZE_MARGIN) < limit
        {
            return (size, lasting);
        }
        let Ok(reader) = self.reader() else { return (0, 0) };
        let share = *self.room.key_history_share.lock();
        let size = share.without_last_deletions(reader.size_bytes(), reader.revision());
        // History that the cluster compacts on its own does not count, unless its removal is far
        // behind, or the quota stands for memory.
        let mut lasting = size;
        if let Some((counted, changes_then)) = share.lasting
            && self.room.disk.is_some()
            && !self.memory.is_quota_of_budget
            && size / 2 <= self.memory.quota.size().max(LAG_MIN)
        {
            let written = COPIES * (reader.changes_size() - changes_then);
            lasting = size.min(counted.saturating_add(written));
        }
        *self.fullness.recent_size.lock() = Some((now, size, lasting));
        (size, lasting)
    }

    /// Returns the mark for a command that meets a full store.
    pub(crate) fn full_mark(&self) -> FullStore {
        FullStore::at(self.space_limit(self.size()).unwrap_or(u64::MAX))
    }

    /// Makes all members refuse growth, after this one has refused a command for its quota.
    pub(crate) fn raise_space_alarm(&self, timeout: Duration) {
        // An alarm for one large command would end at once.
        if self.fullness.ends_alarm && !self.memory.quota.is_used_up_by(self.size()) {
            return;
        }
        // If it is lost, the next write raises it again.
        let _abandoned = self.propose(&SpaceQuota::alarm_command(self.member_id), timeout);
    }

    /// Returns the problem of a store whose lasting data have three quarters of its room.
    pub(crate) fn shortage(&self) -> Option<Problem> {
        let size = self.size();
        let limit = self.space_limit(size)?;
        let share = *self.room.key_history_share.lock();
        let lasting = size.saturating_sub(share.yielding_size);
        if lasting < limit / 4 * 3 {
            return None;
        }
        let left = limit.saturating_sub(lasting) as f64;
        let mut time_left =
            share.growth_rate.and_then(|it| Duration::try_from_secs_f64(left / it).ok());
        if SpaceQuota::default().at_most(limit).is_used_up_by(size) || self.is_disk_full() {
            time_left = Some(Duration::ZERO);
        }
        let measured = self.memory.measured().filter(|measured| measured.limit == limit);
        let is_of_budget = self.memory.is_quota_of_budget && limit == self.memory.quota.size();
        let size = ByteSize::new(size);
        let limit = ByteSize::new(limit);
        if measured.is_some() || is_of_budget {
            let others = measured.map(|measured| measured.others);
            let kept = measured.map_or(ByteSize::new(0), |measured| measured.kept);
            Some(Problem::MemoryShort { size, limit, others, kept, time_left })
        } else {
            let is_of_disk = limit.bytes() != self.memory.limit().size();
            Some(Problem::SpaceShort { size, limit, time_left, is_of_disk })
        }
    }
}

/// How long a measured size of the state is used.
const SIZE_AGE_MAX: Duration = Duration::from_millis(10);

/// More than the state grows in that time, together with the largest request.
const SIZE_MARGIN: u64 = 128 << 20;

/// What fast writers add while removed data is merged away, however small the quota is.
const LAG_MIN: u64 = 128 << 20;
