//! The schedule of automatic compactions, and the revisions that are old enough for them.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_mvcc::{Reader, StoreError};
use quorate_types::Instant;

use crate::config::maintenance::AutoCompaction;

/// Decides when a leader compacts, and knows which revisions this member saw long enough ago.
#[derive(Debug)]
pub(crate) struct Compactor {
    mode: AutoCompaction,
    /// How often to check the number of revisions.
    revisions_interval: Duration,
    /// The time of the next check.
    next: Instant,
    /// The least time between two samples.
    sample_interval: Duration,
    /// Observed revisions within the period, oldest first; only in periodic mode.
    samples: VecDeque<(Instant, i64)>,
    /// The newest sample that has left the period.
    expired: Option<i64>,
}

impl Compactor {
    pub(crate) fn new(mode: AutoCompaction, revisions_interval: Duration) -> Self {
        Self {
            mode,
            revisions_interval,
            next: Instant::ZERO,
            sample_interval: Duration::ZERO,
            samples: VecDeque::new(),
            expired: None,
        }
    }

    /// Creates a periodic compactor for a caller that also samples between the checks.
    pub(super) fn keeping(period: Duration) -> Self {
        let periodic = Self::new(AutoCompaction::Periodic(period), REVISIONS_INTERVAL);
        Self { sample_interval: period / SAMPLE_PARTS, ..periodic }
    }

    /// Checks a store. Revisions that were skipped after a loss do not count as kept ones.
    pub(crate) fn look_at(
        &mut self,
        now: Instant,
        reader: &Reader,
    ) -> Result<Option<i64>, StoreError> {
        let (revision, compact_revision) = (reader.revision(), reader.compact_revision());
        let target = self.look(now, revision, compact_revision);
        let (Some(_), AutoCompaction::Revisions(keep)) = (target, self.mode) else {
            return Ok(target);
        };
        let target = reader.count_back(revision, keep.unsigned_abs())?;
        Ok((target > compact_revision.max(1)).then_some(target))
    }

    /// Checks the revision of the store. Returns the one to compact to, if a compaction is due.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M99))]
    pub(crate) fn look(
        &mut self,
        now: Instant,
        revision: i64,
        compact_revision: i64,
    ) -> Option<i64> {
        if !self.begin_check(now) {
            return None;
        }
        let target = match self.mode {
            AutoCompaction::Revisions(keep) => revision - keep,
            _ => self.sample(now, revision)?,
        };
        (target > compact_revision.max(1)).then_some(target)
    }

    /// Returns whether a check is due, and then schedules the next one.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M308))]
    pub(super) fn begin_check(&mut self, now: Instant) -> bool {
        if now < self.next {
            return false;
        }
        self.next = match self.mode {
            AutoCompaction::Off => Instant::MAX,
            AutoCompaction::Revisions(_) => now + self.revisions_interval,
            AutoCompaction::Periodic(period) => now + (period / SLACK_PARTS).min(INTERVAL_MAX),
        };
        true
    }

    /// Returns the time of the next check.
    pub(crate) fn next(&self) -> Instant {
        self.next
    }

    /// Notes the revision, on followers too, so that a new leader knows the history. Returns the
    /// newest sample that has left the period since the last call.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M98, M309))]
    pub(super) fn sample(&mut self, now: Instant, revision: i64) -> Option<i64> {
        let AutoCompaction::Periodic(retention) = self.mode else { return None };
        if self.samples.back().is_none_or(|(at, _)| now >= *at + self.sample_interval) {
            self.samples.push_back((now, revision));
        }
        let mut found = None;
        while let Some((at, revision)) = self.samples.front()
            && now.saturating_since(*at) >= retention
        {
            found = Some(*revision);
            self.samples.pop_front();
        }
        self.expired = found.or(self.expired);
        found
    }

    /// Returns the newest revision that this member has not seen being written within the period.
    pub(super) fn old_revision(&self) -> Option<i64> {
        self.expired.or(self.samples.front().map(|(_, revision)| *revision))
    }
}

/// The history grows by one of so many parts before it is compacted again.
pub(super) const SLACK_PARTS: u32 = 10;

/// How many revisions are sampled in a period at most, if not only at the checks.
const SAMPLE_PARTS: u32 = 100;

/// As in etcd.
pub(crate) const REVISIONS_INTERVAL: Duration = Duration::from_mins(5);

/// As in etcd.
const INTERVAL_MAX: Duration = Duration::from_hours(1);

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(seconds: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(seconds)
    }

    fn compactor(mode: AutoCompaction) -> Compactor {
        Compactor::new(mode, REVISIONS_INTERVAL)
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
