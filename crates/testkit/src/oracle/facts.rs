//! What has really happened in a run, for checks of what its actors have noted.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_kv_api::CommandResponse;
use quorate_types::{Instant, LogIndex};

use super::applied::AppliedLog;
use super::maintenance::LogTimes;
use super::model::{ModelChange, Moments};

/// The changes of a whole run, including those that were compacted.
pub(crate) struct Facts<'a> {
    changes: &'a [ModelChange],
    /// The revisions that restores have made.
    restores: BTreeSet<i64>,
    /// The compact revision after each entry, with the time when the entry was first applied.
    compactions: Vec<(Instant, i64)>,
    expiries: Vec<(Duration, Duration)>,
}

impl<'a> Facts<'a> {
    pub(crate) fn new(applied: &'a AppliedLog, progress: &LogTimes) -> Self {
        let model = applied.model();
        let mut restores = BTreeSet::new();
        for command in applied.commands() {
            if let Some(outcome) = command.outcome.as_ref().filter(|outcome| outcome.changed)
                && let Ok(CommandResponse::Restore(response)) = &outcome.result
            {
                restores.insert(response.header.revision);
            }
        }
        let compaction = |index| {
            let moment = applied.moment(LogIndex::new(index));
            let mut compacted = model.compacted_during(Moments { first: moment, last: moment });
            Some((progress.applied_at(index)?, compacted.next()?.1))
        };
        let compactions = (1..=applied.last()).filter_map(compaction).collect();
        let expiries = model.expired_timers().iter().filter_map(|(timer, ended)| {
            let lasted = progress.applied_at(*ended)? - progress.applied_at(timer.index)?;
            Some((Duration::from_millis(timer.ttl_ms), lasted))
        });
        Self { changes: model.history(), restores, compactions, expiries: expiries.collect() }
    }

    /// Returns the time to live of each key that has expired, and how long it has lasted.
    pub(crate) fn expiries(&self) -> &[(Duration, Duration)] {
        &self.expiries
    }

    /// Returns the changes of the keys with a prefix, in order.
    pub(crate) fn changes_of(&self, prefix: &str) -> impl Iterator<Item = &'a ModelChange> {
        self.changes.iter().filter(move |change| change.key.starts_with(prefix.as_bytes()))
    }

    pub(crate) fn is_of_restore(&self, change: &ModelChange) -> bool {
        self.restores.contains(&change.at.0)
    }

    /// Returns the highest compact revision of any member at a time.
    pub(crate) fn compact_revision_at(&self, time: Instant) -> i64 {
        let count = self.compactions.partition_point(|(at, _)| *at <= time);
        self.compactions[..count].last().map_or(-1, |(_, revision)| *revision)
    }
}
