//! Limits and timing of all members, as the testkit's own type.

use std::time::Duration;

use quorate_mvcc::ReadLimits;
use quorate_raft_node::core::Tuning;
use quorate_types::ByteSize;
use serde::{Deserialize, Serialize};

use super::json;

/// Limits and timing of all members, as in `Tuning` and `ReadLimits`, the memory for watches,
/// and the steps of long reads. Sizes are in bytes. Fields missing in a plan have their default
/// values.
///
/// This is a separate type, so that the format of plans does not depend on the settings of a
/// member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Limits {
    /// Interval of a leader's heartbeats.
    #[serde(with = "json::span")]
    pub heartbeat_interval: Duration,
    /// Time without a leader after which a follower requests votes.
    #[serde(with = "json::span")]
    pub election_timeout: Duration,
    /// Largest log entry that combines several commands.
    pub entry_size_max: u64,
    /// Largest payload of an append message.
    pub message_size_max: u64,
    /// Append messages in flight to one follower.
    pub messages_in_flight_max: usize,
    /// Commands of a member's callers that wait for their response.
    pub commands_pending_max: usize,
    /// Payload bytes of those commands.
    pub commands_pending_size_max: u64,
    /// Log entries kept in memory after they were applied, by payload.
    pub log_cache_size: u64,
    /// Applied entries kept in the log.
    pub log_keep_entries: u64,
    /// Bytes of those entries.
    pub log_keep_size: u64,
    /// Bytes of entries kept for a follower that receives a snapshot.
    pub log_hold_size: u64,
    /// Time for which a partial snapshot is kept after its stream broke.
    #[serde(with = "json::span")]
    pub snapshot_pause_max: Duration,
    /// Bytes per second of all snapshots that a member sends; 0 for no limit.
    pub snapshot_rate_max: u64,
    /// Bytes of unapplied entries after which a member accepts no more.
    pub unapplied_size_max: u64,
    /// Log bytes after which the state is flushed.
    pub flush_after_size: u64,
    /// Log entries after which the state is flushed.
    pub flush_after_entries: u64,
    /// Memory for the newest events for watches; older ones are read from the tables. If it is
    /// odd, members also have a write buffer with layers of this size.
    pub recent_events_size: u64,
    /// Bytes read from the log at once while a member is opened.
    pub log_read_size: u64,
    /// Reads of old log entries that a leader has in flight.
    pub fetches_max: usize,
    /// Read requests of followers that wait at a leader.
    pub read_requests_max: usize,
    /// Records of the history scanned in one view for a watch.
    pub watch_records_max: usize,
    /// Revisions in a watch response.
    pub watch_revisions_max: usize,
    /// Bytes of events after which a watch response includes no further revision.
    pub watch_batch_size: u64,
    /// Size at which a block of a snapshot is complete.
    pub snapshot_block_size: u64,
    /// Records scanned in one step of a long read.
    pub step_records_max: usize,
    /// Quota of a member's store in bytes; 0 for no limit. Not used with actors.
    pub space_quota: u64,
}

impl Limits {
    /// Returns the configuration of a member's core.
    #[doc(hidden)]
    pub fn tuning(&self) -> Tuning {
        Tuning {
            heartbeat_interval: self.heartbeat_interval,
            election_timeout: self.election_timeout,
            entry_size_max: ByteSize::new(self.entry_size_max),
            message_size_max: ByteSize::new(self.message_size_max),
            messages_in_flight_max: self.messages_in_flight_max,
            commands_pending_max: self.commands_pending_max,
            commands_pending_size_max: ByteSize::new(self.commands_pending_size_max),
            log_cache_size: ByteSize::new(self.log_cache_size),
            log_keep_entries: self.log_keep_entries,
            log_keep_size: ByteSize::new(self.log_keep_size),
            log_hold_size: ByteSize::new(self.log_hold_size),
            snapshot_pause_max: self.snapshot_pause_max,
            snapshot_rate_max: Some(self.snapshot_rate_max)
                .filter(|rate| *rate > 0)
                .map(ByteSize::new),
            unapplied_size_max: ByteSize::new(self.unapplied_size_max),
            flush_after_size: ByteSize::new(self.flush_after_size),
            flush_after_entries: self.flush_after_entries,
            log_read_size: ByteSize::new(self.log_read_size),
            fetches_max: self.fetches_max,
            read_requests_max: self.read_requests_max,
        }
    }

    /// Returns the configuration of a member's store.
    #[doc(hidden)]
    pub fn read_limits(&self) -> ReadLimits {
        ReadLimits {
            watch_records_max: self.watch_records_max,
            watch_revisions_max: self.watch_revisions_max,
            watch_batch_size: ByteSize::new(self.watch_batch_size),
            snapshot_block_size: ByteSize::new(self.snapshot_block_size),
            counted_keys: COUNTED_KEYS,
        }
    }
}

impl From<Tuning> for Limits {
    fn from(tuning: Tuning) -> Self {
        let reads = ReadLimits::default();
        Self {
            heartbeat_interval: tuning.heartbeat_interval,
            election_timeout: tuning.election_timeout,
            entry_size_max: tuning.entry_size_max.bytes(),
            message_size_max: tuning.message_size_max.bytes(),
            messages_in_flight_max: tuning.messages_in_flight_max,
            commands_pending_max: tuning.commands_pending_max,
            commands_pending_size_max: tuning.commands_pending_size_max.bytes(),
            log_cache_size: tuning.log_cache_size.bytes(),
            log_keep_entries: tuning.log_keep_entries,
            log_keep_size: tuning.log_keep_size.bytes(),
            log_hold_size: tuning.log_hold_size.bytes(),
            snapshot_pause_max: tuning.snapshot_pause_max,
            snapshot_rate_max: tuning.snapshot_rate_max.map_or(0, ByteSize::bytes),
            unapplied_size_max: tuning.unapplied_size_max.bytes(),
            flush_after_size: tuning.flush_after_size.bytes(),
            flush_after_entries: tuning.flush_after_entries,
            recent_events_size: RECENT_EVENTS_SIZE,
            log_read_size: tuning.log_read_size.bytes(),
            fetches_max: tuning.fetches_max,
            read_requests_max: tuning.read_requests_max,
            watch_records_max: reads.watch_records_max,
            watch_revisions_max: reads.watch_revisions_max,
            watch_batch_size: reads.watch_batch_size.bytes(),
            snapshot_block_size: reads.snapshot_block_size.bytes(),
            step_records_max: STEP_RECORDS_MAX,
            space_quota: 0,
        }
    }
}

impl Default for Limits {
    /// Returns the default limits of a member.
    fn default() -> Self {
        Tuning::default().into()
    }
}

/// Default of a store.
const RECENT_EVENTS_SIZE: u64 = 16 << 20;

/// Low, because there are few keys.
const COUNTED_KEYS: usize = 3;

/// Default of a real member.
const STEP_RECORDS_MAX: usize = 2_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_equal_the_settings_of_a_member() {
        assert_eq!(Limits::default().tuning(), Tuning::default());
        let usual = ReadLimits { counted_keys: COUNTED_KEYS, ..ReadLimits::default() };
        assert_eq!(Limits::default().read_limits(), usual);
    }
}
