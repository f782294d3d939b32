//! Checks that members do their background work at all. The other checkers only judge the commands
//! that are proposed, so a member that proposes nothing would pass them.

use std::time::Duration;

use quorate::settings::AutoCompaction;
use quorate::simulation::MaintenanceConfig;
use quorate_kv_api::Command;
use quorate_mvcc::Reader;
use quorate_types::Instant;

use super::lease_times::TickTimes;
use super::model::Model;
use crate::violation::Violation;

/// What one incarnation of a member owes, and since when.
#[derive(Debug)]
pub(crate) struct Duties {
    config: MaintenanceConfig,
    last_step: Option<Instant>,
    /// The subject is always 0.
    hash_mark: DueCommand<u64>,
    /// The subject is the log index of the mark.
    hash_report: DueCommand<u64>,
    /// The log index of the last mark that the member has reported on.
    reported: u64,
    /// The subject is the least revision to compact.
    compaction: DueCommand<i64>,
    /// The subject is a lease, with the log index of its last renewal.
    checkpoint: DueCommand<(i64, u64)>,
    /// The subject is the same.
    expiry: DueCommand<(i64, u64)>,
}

/// A step of a member's maintenance.
pub(crate) struct DutyStep<'a> {
    /// The time by the member's clock.
    pub(crate) now: Instant,
    pub(crate) leads: bool,
    pub(crate) reader: &'a Reader,
    pub(crate) looks: &'a TickTimes,
    pub(crate) model: &'a Model,
    pub(crate) proposed: &'a [Command],
}

/// The subject of a command that is due, and how long the member has worked since.
#[derive(Debug, Default)]
struct DueCommand<T>(Option<(T, Duration)>);

impl<T: Copy + PartialEq> DueCommand<T> {
    fn subject(&self) -> Option<T> {
        self.0.map(|(subject, _)| subject)
    }

    /// Records what is due after a step; returns how long that has been so.
    fn wait(&mut self, subject: Option<T>, passed: Duration) -> Duration {
        let before = self.0.filter(|(before, _)| Some(*before) == subject);
        let waited = before.map_or(Duration::ZERO, |(_, waited)| waited + passed);
        self.0 = subject.map(|subject| (subject, waited));
        waited
    }
}

impl Duties {
    pub(crate) fn new(config: MaintenanceConfig) -> Self {
        Self {
            config,
            last_step: None,
            hash_mark: DueCommand::default(),
            hash_report: DueCommand::default(),
            reported: 0,
            compaction: DueCommand::default(),
            checkpoint: DueCommand::default(),
            expiry: DueCommand::default(),
        }
    }

    /// Checks that no command is overdue after a step.
    pub(crate) fn check(&mut self, step: &DutyStep<'_>) -> Result<(), Violation> {
        // A member that was paused or slow gets its next steps to catch up.
        let last = self.last_step.replace(step.now).unwrap_or(step.now);
        let passed = step.now.saturating_since(last).min(STEP_MAX);
        let config = self.config;
        let compaction_interval = match config.auto_compaction {
            AutoCompaction::Periodic(retention) => retention + retention / 5,
            _ => config.revisions_interval,
        };
        let mark = self.due_hash_mark(step);
        let report = self.due_hash_report(step);
        let compaction = self.due_compaction(step);
        let checkpoint = self.due_checkpoint(step);
        let expiry = self.due_expiry(step);
        let mark_interval = config.hash_check_interval.unwrap_or_default();
        for (name, waited, interval) in [
            ("comparison of hashes", self.hash_mark.wait(mark, passed), mark_interval),
            ("report of its hash", self.hash_report.wait(report, passed), Duration::ZERO),
            ("compaction", self.compaction.wait(compaction, passed), compaction_interval),
            (
                "checkpoint of a lease",
                self.checkpoint.wait(checkpoint, passed),
                config.leases.checkpoint_interval,
            ),
            ("expiry of a lease", self.expiry.wait(expiry, passed), config.leases.retry_interval),
        ] {
            Violation::unless(waited <= interval + SLACK, "chores-due", || {
                format!("member {} has proposed no {name} for {waited:?}: {self:?}", config.member)
            })?;
        }
        Ok(())
    }

    fn due_hash_mark(&self, step: &DutyStep<'_>) -> Option<u64> {
        let is_done = step.kinds().any(|kind| matches!(kind, Command::HashMark(_)));
        (step.leads && self.config.hash_check_interval.is_some() && !is_done).then_some(0)
    }

    fn due_hash_report(&mut self, step: &DutyStep<'_>) -> Option<u64> {
        for kind in step.kinds() {
            if let Command::HashReport(report) = kind {
                self.reported = report.mark;
            }
        }
        let mark = step.reader.hash_mark(self.config.member)?;
        let is_readable = mark.revision > step.reader.compact_revision();
        (is_readable && mark.index != self.reported).then_some(mark.index)
    }

    fn due_compaction(&self, step: &DutyStep<'_>) -> Option<i64> {
        let newest = match self.config.auto_compaction {
            AutoCompaction::Off => return None,
            AutoCompaction::Periodic(_) => step.reader.revision(),
            AutoCompaction::Revisions(keep) => step.reader.revision() - keep,
        };
        let target = self.compaction.subject().unwrap_or(newest);
        let is_done = step.kinds().any(|kind| match kind {
            Command::Compaction(request) => request.revision >= target,
            _ => false,
        });
        (step.leads && !is_done && target > step.reader.compact_revision().max(1)).then_some(target)
    }

    /// Returns a lease whose time is over.
    fn due_expiry(&self, step: &DutyStep<'_>) -> Option<(i64, u64)> {
        let is_done = step.kinds().any(|kind| matches!(kind, Command::LeaseExpire(_)));
        if !step.leads || is_done {
            return None;
        }
        let applied = step.reader.applied().index.get();
        step.model.lease_ids().find_map(|id| {
            let renewal = step.model.last_renewal(id, u64::MAX)?;
            let end = step.looks.end_max(id, renewal, self.config.leases.election_timeout)?;
            (renewal.0 <= applied && end <= step.now).then_some((id, renewal.0))
        })
    }

    /// Returns a lease that lives on, and has less time left than the log says.
    fn due_checkpoint(&self, step: &DutyStep<'_>) -> Option<(i64, u64)> {
        let timing = self.config.leases;
        let is_done = step.kinds().any(|kind| matches!(kind, Command::LeaseCheckpoint(_)));
        if !step.leads || is_done || timing.checkpoint_interval.is_zero() {
            return None;
        }
        let applied = step.reader.applied().index.get();
        let due = |id: i64| {
            let (index, renewal) = step.model.last_renewal(id, u64::MAX)?;
            let left = step.looks.seconds_left(step.now, (index, renewal), timing.election_timeout);
            let is_outdated = *left.start() >= 1 && *left.end() + 1 < renewal.left;
            (index <= applied && is_outdated).then_some((id, index))
        };
        let known = self.checkpoint.subject().map(|(id, _)| id);
        let still_due = step.model.lease_ids().find(|id| Some(*id) == known).and_then(due);
        still_due.or_else(|| step.model.lease_ids().find_map(due))
    }
}

impl DutyStep<'_> {
    fn kinds(&self) -> impl Iterator<Item = &Command> {
        self.proposed.iter()
    }
}

/// Longest time that counts for one step: the interval at which a member looks at its leases.
const STEP_MAX: Duration = Duration::from_millis(250);

/// Time that a command may be late: it needs up to three steps, and one more may be in between.
const SLACK: Duration = Duration::from_secs(1);
