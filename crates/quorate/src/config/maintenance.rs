//! Settings for what members do on their own with the history, their files and dead members.

use std::time::Duration;

use quorate_raft_node::core::Tuning;
use quorate_storage::space::{Disk, log_size};
use quorate_types::ByteSize;

use super::{Config, within, wrong};
use crate::error::ConfigError;

/// Whether the cluster compacts its history automatically. The leader decides, so the setting
/// should be equal on all members.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum AutoCompaction {
    /// Compacts only on request.
    #[default]
    Off,
    /// Keeps the history of this period, 1 s to 10 years; etcd's mode `periodic`. It compacts at
    /// intervals of a tenth of the period, but at least every hour.
    Periodic(Duration),
    /// Keeps this many revisions, at least 1; etcd's mode `revision`. It checks every five minutes.
    Revisions(i64),
}

/// How much history a cluster keeps; see [`Config::keep_history`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeptHistory {
    /// The age of the oldest changes to keep.
    pub duration: Duration,
    /// The size of the changes to keep.
    pub size: ByteSize,
}

impl Config {
    /// Sets how far [`Client::history`](crate::Client::history) and
    /// [`Client::restore`](crate::Client::restore) can go back. The leader compacts changes that
    /// are older than `duration` (1 s to 10 years), and those that are followed by more than `size`
    /// of newer keys and values (at least 1 KiB). It keeps up to a tenth more, and what a
    /// [`Delivery`](crate::recipes::Delivery) still needs. A replica keeps less when it runs out of
    /// room; see [`Self::compact_when_full`].
    ///
    /// By default nothing is compacted. The setting should be equal on all members, and excludes
    /// [`Self::auto_compaction`]. Unlike that, it goes by the times stored in the cluster and the
    /// clocks of most members. A single member does not count the time between its last change and
    /// its opening, which could be a jump of its clock. The setting does not prevent
    /// [`Client::compact`](crate::Client::compact).
    ///
    /// ```
    /// use std::time::Duration;
    /// use quorate::{ByteSize, Config};
    /// let week = Duration::from_secs(7 * 86_400);
    /// assert!(Config::new("data").keep_history(week, ByteSize::gib(1)).validate().is_ok());
    /// ```
    #[must_use]
    pub fn keep_history(mut self, duration: Duration, size: ByteSize) -> Self {
        self.kept_history = Some(KeptHistory { duration, size });
        self
    }

    /// Makes the member give up old history before it refuses writes, whatever
    /// [`Self::keep_history`] says. It compacts the older half, repeatedly, while the store has
    /// used three quarters of its quota, its memory or a disk. It also clears its alarm `NoSpace`
    /// when it has room again, as a replica always does.
    ///
    /// Default: on. The setting should be equal on all members.
    ///
    /// ```
    /// assert!(quorate::Config::new("data").compact_when_full(false).validate().is_ok());
    /// ```
    #[must_use]
    pub fn compact_when_full(mut self, compact_when_full: bool) -> Self {
        self.compact_when_full = compact_when_full;
        self
    }

    /// Returns whether the member clears its alarm `NoSpace`, because no operator does.
    pub(crate) fn ends_space_alarm(&self) -> bool {
        self.replica.is_some() || self.compact_when_full
    }

    /// Returns whether a setting says how much history is kept.
    pub(crate) fn states_history(&self) -> bool {
        let is_kept = self.kept_history.is_some() && !self.is_history_default;
        is_kept || self.auto_compaction != AutoCompaction::Off
    }

    /// Returns the tuning of consensus, with a log that is short enough for a small disk.
    pub(crate) fn tuning_on(&self, disk: Option<&dyn Disk>) -> Tuning {
        let mut tuning = self.tuning();
        let size = disk.map(|disk| log_size(disk.capacity()));
        if let Some(size) = size.filter(|size| *size < log_size(u64::MAX)) {
            tuning.log_keep_size = tuning.log_keep_size.min(ByteSize::new(size / 2));
            tuning.flush_after_size = tuning.flush_after_size.min(ByteSize::new(size / 4));
            tuning.log_hold_size = tuning.log_hold_size.min(ByteSize::new(size * 2));
        }
        tuning
    }

    /// Makes the leader replace a voter that has not responded for `after` by a learner that has
    /// caught up. Off by default; from 1 s to 10 years. Choose much more than a restart takes: a
    /// replaced member is removed for good.
    ///
    /// The leader replaces one voter at a time, and only if a quorum of the voters is alive
    /// afterwards. Any learner may be chosen, except one that is joining as a voter.
    /// [`Node::problems`](crate::Node::problems) announces a replacement, and the log records it.
    /// The setting should be equal on all members.
    ///
    /// ```
    /// use std::time::Duration;
    /// let config = quorate::Config::new("data").replace_dead_members(Duration::from_mins(10));
    /// assert!(config.validate().is_ok());
    /// ```
    #[must_use]
    pub fn replace_dead_members(mut self, after: impl Into<Option<Duration>>) -> Self {
        self.replace_dead_members = after.into();
        self
    }

    /// Sets the time between two readings of all files of this member, which find damage while the
    /// other members have good copies. 1 s to 10 years, or `None` for never. Default: 7 days.
    ///
    /// A reading works a tenth of the time, bypasses caches, and continues after a restart. The
    /// interval includes the time in which the member is closed.
    ///
    /// ```
    /// use std::time::Duration;
    /// let config = quorate::Config::new("data").scrub_interval(Duration::from_hours(24));
    /// assert!(config.scrub_interval(None).validate().is_ok());
    /// ```
    #[must_use]
    pub fn scrub_interval(mut self, scrub_interval: impl Into<Option<Duration>>) -> Self {
        self.scrub_interval = scrub_interval.into();
        self
    }

    pub(super) fn validate_maintenance(&self) -> Result<(), ConfigError> {
        let time = |field, time| within(field, time, Duration::from_secs(1), TEN_YEARS);
        if let Some(after) = self.replace_dead_members {
            time("replace_dead_members", after)?;
        }
        if let Some(interval) = self.scrub_interval {
            time("scrub_interval", interval)?;
        }
        if let Some(KeptHistory { duration, size }) = self.kept_history {
            time("keep_history", duration)?;
            if size < ByteSize::kib(1) {
                return Err(wrong("keep_history", size.to_string(), "at least 1 KiB".to_owned()));
            }
        }
        match self.auto_compaction {
            AutoCompaction::Off => Ok(()),
            other if self.kept_history.is_some() => {
                let expected = "Off, because keep_history is set".to_owned();
                Err(wrong("auto_compaction", format!("{other:?}"), expected))
            }
            AutoCompaction::Revisions(keep) => {
                within("auto_compaction (revisions)", keep, 1, i64::MAX)
            }
            AutoCompaction::Periodic(period) => time("auto_compaction (time)", period),
        }
    }
}

const TEN_YEARS: Duration = Duration::from_secs(3_650 * 86_400);
