//! What the leader says about the archive, and what each replica shows of that.

use std::time::Duration;

use quorate_archive::RestorePlan;
use quorate_types::Instant;

use super::Supervisor;
use super::archiving::standing_of;
use crate::archive::comparison::ChainRelation;
use crate::archive::inheritance::PARTS_MAX;
use crate::archive::shipping::IDLE_INTERVAL;
use crate::host::ArchiveTask;
use crate::report::ArchiveAbility;
use crate::report::verdict::ArchiveHealth;
use crate::timing::FRESH;

impl Supervisor {
    /// Returns what the leader reports about the archive.
    pub(super) fn archive_health(&self, now: Instant) -> Option<ArchiveHealth> {
        let interval = self.settings.archive?.interval;
        let age = self.archive_age(now);
        let fault = self
            .read_fault(now)
            .or_else(|| self.is_forked_from_archive().then(|| self.advice_in_fork()))
            .or_else(|| self.archive.fault())
            .or_else(|| self.shipping_fault(now))
            .or_else(|| self.lasting_archive_fault(now))
            .or_else(|| self.missing_base_fault(now))
            .or_else(|| self.long_inheritance_fault())
            .or_else(|| self.second_archive_fault(now))
            .or_else(|| self.overdue_fault(age, interval, now))
            .or_else(|| self.slow_stop_fault(now));
        Some(ArchiveHealth {
            age_seconds: age.map(|age| age.as_secs()),
            fault,
            is_readable: self.read_fault(now).is_none(),
            is_writable: Some(self.is_archive_writable(now)),
            is_encrypted: self.needs_encryption(),
            saved_revision: self.saved_plan().map_or(0, |plan| plan.revision),
            shipped_index: self.own_head().map(|head| head.last()),
            lacks_lease: self.lacks_lease(now),
            rotation_fault: self.archive.rotation_fault(),
        })
    }

    /// Returns the way to the newest data, if the archive is this cluster's, and follows its log.
    fn saved_plan(&self) -> Option<RestorePlan> {
        let catalog = self.archive.last_catalog.as_ref()?;
        let standing = standing_of(&self.own);
        standing.own_archive_claim(catalog, standing.generation.number.max(1))?;
        let is_own = !standing.is_outlasted_by(catalog)
            && self.own_history().relation_to(catalog) == ChainRelation::Prefix;
        catalog.plan(|_| is_own)
    }

    /// Returns the time since the archive was last brought up to date.
    fn archive_age(&self, now: Instant) -> Option<Duration> {
        let plan = self.saved_plan()?;
        if plan.generation <= self.own.generation.given_up {
            return None;
        }
        if plan.index == 0 {
            return self.archive.backup_age(now);
        }
        if let Some(renewal) = self.own_renewal() {
            return Some(renewal.age_at(now));
        }
        let age = self.archive.last_catalog.as_ref()?.age_of(plan.time)?;
        Some(age + now.saturating_since(self.archive.listed_at))
    }

    fn shipping_fault(&self, now: Instant) -> Option<String> {
        let lane = &self.archive.shipping;
        if lane.delay(now) < SHIPMENT_LATE_AFTER {
            return None;
        }
        Some(match &lane.failure {
            Some(failure) => failure.cause.clone(),
            None => format!("a segment takes over {} s", SHIPMENT_LATE_AFTER.as_secs()),
        })
    }

    /// Describes a chain whose segments are of no use until a slow backup has ended.
    fn missing_base_fault(&self, now: Instant) -> Option<String> {
        let Some((ArchiveTask::Backup { .. }, begun)) = self.archive.task else { return None };
        let lacks_base = self.own_head().is_some_and(|head| !head.is_whole());
        (lacks_base && now >= begun + SHIPMENT_LATE_AFTER)
            .then(|| "it saves no new write until the running backup has ended".to_owned())
    }

    /// Describes a service whose replicas keep ending before their first backup is complete.
    fn long_inheritance_fault(&self) -> Option<String> {
        let count = self.own_head()?.parts().len();
        (count > PARTS_MAX / 8).then(|| {
            format!(
                "{count} generations have begun since the last backup, and after {PARTS_MAX} each \
                 stop needs a whole one; let the replicas run until a backup is complete"
            )
        })
    }

    /// Describes a replica that names another archive. That may be an update, or a typing error.
    fn second_archive_fault(&self, now: Instant) -> Option<String> {
        let is_other = |id: u32| id != 0 && id != self.own.archive_id;
        let mut able = self.of_cluster(FRESH, now).filter(|it| it.ability == ArchiveAbility::Able);
        let other = able.find(|report| is_other(report.archive_id))?;
        Some(format!(
            "{} names another archive than the leader; until all agree, each has only a part of \
             the writes, and loss_max has no effect",
            other.name
        ))
    }

    fn overdue_fault(
        &self,
        age: Option<Duration>,
        interval: Duration,
        now: Instant,
    ) -> Option<String> {
        // A new leader gives its first sign of life only after a whole interval.
        let slack = if self.own_head().is_some() { IDLE_INTERVAL * 3 } else { IDLE_INTERVAL };
        let age_max = interval * 2 + slack;
        // A new leader has an old catalog, or none.
        let is_listing =
            matches!(self.archive.task, Some((ArchiveTask::List, begun)) if now < begun + FRESH);
        let is_overdue =
            !is_listing && now > self.launched + age_max && age.is_none_or(|age| age > age_max);
        is_overdue.then(|| format!("it has had no backup for over {} s", age_max.as_secs()))
    }

    /// Describes what a last stop would have to write now, if that takes much of the grace period.
    fn slow_stop_fault(&self, now: Instant) -> Option<String> {
        let is_whole = self.own_head().is_some_and(|head| head.is_whole());
        let (what, took) = if is_whole {
            ("a segment", self.archive.shipping.took)
        } else {
            let running = match self.archive.task {
                Some((ArchiveTask::Backup { .. }, begun)) => now.saturating_since(begun),
                _ => Duration::ZERO,
            };
            ("a backup", self.archive.own_backup.map_or(running, |last| last.took.max(running)))
        };
        let deadlines = self.settings.deadlines;
        (took >= deadlines.saving_time_max()).then(|| {
            format!(
                "the last stop needs {what}, which takes over {} s of the grace period of {} s",
                deadlines.saving_time_max().as_secs(),
                deadlines.grace_period().as_secs()
            )
        })
    }

    /// Returns what is wrong with the archive, as the leader says.
    pub(super) fn archive_fault_at_leader(&self, now: Instant) -> Option<String> {
        self.verdict(now)?.archive.as_ref()?.fault.clone()
    }

    /// Returns what is wrong with the archive at the leader, or else at this replica.
    pub fn archive_problem(&self, now: Instant) -> Option<String> {
        let own =
            || Some(format!("this replica cannot use it: {}", self.lasting_archive_fault(now)?));
        self.archive_fault_at_leader(now).or_else(own)
    }

    /// Returns why old objects of the archive are not deleted, as the leader says.
    pub fn rotation_fault_at_leader(&self, now: Instant) -> Option<String> {
        self.verdict(now)?.archive.as_ref()?.rotation_fault.clone()
    }

    /// Returns the time since the archive was last brought up to date, as the leader says.
    pub fn archive_age_at_leader(&self, now: Instant) -> Option<Duration> {
        self.verdict(now)?.archive.as_ref()?.age_seconds.map(Duration::from_secs)
    }

    /// Returns its cluster, and a revision of that which a restore would reach.
    pub fn saved_revision(&self, now: Instant) -> Option<(u64, i64)> {
        let revision = self.verdict(now)?.archive.as_ref()?.saved_revision;
        (self.own.knows_cluster() && revision > 0).then_some((self.own.cluster, revision))
    }
}

/// A shipment that has not succeeded for so long is a problem.
const SHIPMENT_LATE_AFTER: Duration = Duration::from_secs(5);
