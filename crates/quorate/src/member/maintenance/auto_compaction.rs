//! Automatic compaction by the leader.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_types::Instant;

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

/// Decides when a leader compacts.
#[derive(Debug)]
pub(crate) struct AutoCompactor {
    mode: AutoCompaction,
    /// How often to check the number of revisions.
    revisions_interval: Duration,
    /// The time of the next check.
    next: Instant,
    /// Observed revisions, oldest first; only in periodic mode.
    samples: VecDeque<(Instant, i64)>,
}

impl AutoCompactor {
    pub(crate) fn new(mode: AutoCompaction, revisions_interval: Duration) -> Self {
        Self { mode, revisions_interval, next: Instant::ZERO, samples: VecDeque::new() }
    }

    /// Samples the revision of the store, on followers too, so that a new leader knows the past.
    /// Returns the revision to compact to, if a compaction is due.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M99, M308, M309))]
    pub(crate) fn look(
        &mut self,
        now: Instant,
        revision: i64,
        compact_revision: i64,
    ) -> Option<i64> {
        if now < self.next {
            return None;
        }
        let target = match self.mode {
            AutoCompaction::Off => {
                self.next = Instant::MAX;
                return None;
            }
            AutoCompaction::Revisions(keep) => {
                self.next = now + self.revisions_interval;
                revision - keep
            }
            AutoCompaction::Periodic(retention) => {
                self.next = now + (retention / 10).min(SAMPLE_INTERVAL_MAX);
                self.samples.push_back((now, revision));
                self.sample_before(now, retention)?
            }
        };
        (target > compact_revision.max(1)).then_some(target)
    }

    /// Returns the time of the next check.
    pub(crate) fn next(&self) -> Instant {
        self.next
    }

    /// Returns the newest revision that is known to be at least `retention` old, and drops older
    /// samples.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M98))]
    fn sample_before(&mut self, now: Instant, retention: Duration) -> Option<i64> {
        let mut found = None;
        while let Some((at, revision)) = self.samples.front()
            && now.saturating_since(*at) >= retention
        {
            found = Some(*revision);
            self.samples.pop_front();
        }
        found
    }
}

/// As in etcd.
pub(crate) const REVISIONS_INTERVAL: Duration = Duration::from_secs(300);

/// As in etcd.
const SAMPLE_INTERVAL_MAX: Duration = Duration::from_secs(3_600);

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(seconds: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(seconds)
    }

    fn compactor(mode: AutoCompaction) -> AutoCompactor {
        AutoCompactor::new(mode, REVISIONS_INTERVAL)
    }

    #[test]
    fn off_never_compacts() {
        let mut compactor = compactor(AutoCompaction::Off);
        assert_eq!(compactor.look(seconds(1), 1_000, -1), None);
        assert_eq!(compactor.next(), Instant::MAX);
    }

    #[test]
    fn given_number_of_revisions_is_kept() {
        let mut compactor = compactor(AutoCompaction::Revisions(100));
        assert_eq!(compactor.look(seconds(0), 50, -1), None);
        assert_eq!(compactor.look(seconds(299), 500, -1), None, "too early");
        assert_eq!(compactor.look(seconds(300), 500, -1), Some(400));
        assert_eq!(compactor.look(seconds(600), 500, 400), None, "nothing new");
        assert_eq!(compactor.look(seconds(900), 501, 400), Some(401));
    }

    #[test]
    fn given_period_is_kept() {
        let mut compactor = compactor(AutoCompaction::Periodic(Duration::from_secs(100)));
        let mut compacted = Vec::new();
        let mut now = 0;
        while now <= 150 {
            // One revision a second.
            let revision = 1 + now as i64;
            if let Some(target) = compactor.look(seconds(now), revision, -1) {
                compacted.push((now, target));
            }
            now += 10;
        }
        let expected: Vec<(u64, i64)> =
            (11..=15).map(|i| (i * 10, (i as i64 - 10) * 10 + 1)).collect();
        assert_eq!(compacted, expected);
    }

    #[test]
    fn nothing_is_compacted_within_a_retention_after_restart() {
        let mut compactor = compactor(AutoCompaction::Periodic(Duration::from_secs(100)));
        assert_eq!(compactor.look(seconds(1_000), 7_000, -1), None);
        assert_eq!(compactor.look(seconds(1_099), 8_000, -1), None);
        assert_eq!(compactor.look(seconds(1_109), 8_000, -1), Some(7_000));
    }
}
