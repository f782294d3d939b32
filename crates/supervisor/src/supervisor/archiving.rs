//! When a replica reads its archive, and what it concludes about its own cluster and others.

use std::time::Duration;

use quorate_archive::Catalog;
use quorate_kv_api::generation::{Generation, Phase};
use quorate_types::Instant;

use super::{Step, Supervisor};
use crate::archive::ownership::{Standing, opened_by};
use crate::host::{ArchiveTask, MemberView};
use crate::note::ReplicaNote;
use crate::report::Report;
use crate::report::verdict::ArchiveHealth;
use crate::timing::FRESH;

impl Supervisor {
    /// Takes the result of the task on the archive, if that has ended.
    pub(super) fn take_archive_outcome(&mut self, step: &mut Step<'_>) {
        let now = step.now;
        self.archive.forget_old_damage(now);
        let Some(outcome) = step.host.take_archive_outcome() else { return };
        let Some((task, begun)) = self.archive.task.take() else { return };
        self.archive.note_listing(&outcome, begun, now);
        if matches!(task, ArchiveTask::Restore(..)) {
            self.end_restore(outcome.result.is_ok(), step);
        }
        self.archive.note_result(task, outcome.result, now);
    }

    /// Learns the generation of its cluster from its member, its note and the other replicas.
    pub(super) fn learn_generation(&mut self, view: Option<&MemberView>, step: &mut Step<'_>) {
        let is_superseded = |generation: &Generation| generation.phase() == Phase::Superseded;
        let others =
            self.directory.fresh(step.now).filter(|other| other.cluster == self.own.cluster);
        // Old copies of volumes are superseded, and have the id of the cluster.
        let heard = others.map(|other| other.generation).filter(|heard| !is_superseded(heard));
        let noted = self.own.is_witness.then_some(self.note.generation);
        let all = heard.chain(noted).chain(view.map(|view| view.generation));
        let latest = all.max_by_key(|each| (is_superseded(each), each.number, each.phase));
        let generation = latest.filter(|_| self.own.knows_cluster()).unwrap_or_default();
        self.own.generation = generation;
        if let Some(view) = view {
            self.archive.revision = view.revision;
        }
        if noted.is_some_and(|noted| noted != generation) && self.fault.is_none() {
            self.record(ReplicaNote { generation, ..self.note.clone() }, step);
        }
    }

    /// Begins the task that is due. While a cluster runs, only its leader calls the store.
    pub(super) fn tend_archive(&mut self, view: Option<&MemberView>, step: &mut Step<'_>) {
        let Some(interval) = self.settings.archive_interval else { return };
        let now = step.now;
        let leads_since = self.state.leadership().map(|leadership| leadership.since);
        if let Some(view) = view {
            if leads_since.is_some_and(|since| since <= self.archive.listed_from) {
                self.lead_generation(view, interval, step);
            } else if !self.own.hears_leader() {
                self.save_without_leader(view, step);
            }
        }
        let pause = if let Some(since) = leads_since {
            self.listing_pause_of_leader(since, interval, now)
        } else if self.is_cut_off(now) {
            self.listing_pause_without_leader(now)
        } else if self.archive.catalog().is_some_and(Catalog::is_blank) {
            return self.reserve_archive(step);
        } else if let Some(pause) = self.listing_pause_of_follower() {
            pause
        } else {
            return self.archive.forget_failure();
        };
        if now >= self.archive.task_ended + pause {
            self.archive.offer(ArchiveTask::List, step.host, now);
        }
    }

    /// Returns whether the replica cannot leave the archive to a leader.
    fn is_cut_off(&self, now: Instant) -> bool {
        let stops_without_leader =
            self.own.is_running() && !self.own.hears_leader() && self.own.is_stopping();
        !self.is_led(now) || stops_without_leader
    }

    /// Returns the time between two listings of a leader, which has led `since` then.
    fn listing_pause_of_leader(
        &self,
        since: Instant,
        interval: Duration,
        now: Instant,
    ) -> Duration {
        if self.archive.list_fault.is_some() {
            return self.listing_pause_after_fault();
        }
        if self.archive.last_catalog.is_none() || since > self.archive.listed_from {
            return Duration::ZERO;
        }
        if self.waits_for_archive() {
            return EAGER_INTERVAL;
        }
        // A new replica that cannot read the archive must learn whether that is down for all.
        if self.directory.fresh(now).any(|other| !other.has_been_ready()) {
            return FRESH;
        }
        interval.min(LIST_INTERVAL_MAX)
    }

    /// Returns the time between two listings of a replica that has a leader; `None` once it has
    /// seen that its settings work.
    fn listing_pause_of_follower(&self) -> Option<Duration> {
        if self.is_stalled_by_key() {
            return Some(FRESH);
        }
        if self.archive.list_fault.is_none() {
            return self.archive.last_catalog.is_none().then_some(Duration::ZERO);
        }
        // Only its first readiness waits for the archive.
        Some(if self.own.has_been_ready() {
            LIST_INTERVAL_MAX
        } else {
            self.listing_pause_after_fault()
        })
    }

    /// Returns the time between two listings of a replica that waits for a leader or a backup.
    fn listing_pause_without_leader(&self, now: Instant) -> Duration {
        if self.is_stalled_by_key() {
            return FRESH;
        }
        if self.archive.list_fault.is_some() {
            return self.listing_pause_after_fault();
        }
        if self.archive.last_catalog.is_none() {
            return Duration::ZERO;
        }
        let has_waited_long = now >= self.leaderless_since() + LIST_INTERVAL_MAX;
        if has_waited_long { FRESH } else { EAGER_INTERVAL }
    }

    fn listing_pause_after_fault(&self) -> Duration {
        if self.waits_for_archive() { EAGER_INTERVAL } else { EAGER_INTERVAL * 3 }
    }

    fn waits_for_archive(&self) -> bool {
        self.own.is_stopping() || !self.own.generation.is_open()
    }

    fn is_stalled_by_key(&self) -> bool {
        self.archive.key_fault.is_some() && !self.own.has_been_ready()
    }

    /// Returns why the archive is not that of a cluster.
    pub(super) fn archive_conflict(&self, standing: Standing) -> Option<String> {
        standing.conflict_with(self.archive.catalog()?, &self.settings.services)
    }

    /// Returns why the archive is not that of the replica's cluster.
    pub(super) fn own_archive_conflict(&self) -> Option<String> {
        self.archive_conflict(standing_of(&self.own))
    }

    /// Returns whether its data are frozen for an archive that its settings do not lead to.
    pub(super) fn has_lost_archive(&self) -> bool {
        let lacks_archive = !self.has_archive() || self.own_archive_conflict().is_some();
        !self.own.generation.is_open() && self.own.has_usable_data() && lacks_archive
    }

    /// Returns the generation in which another cluster has continued the data of `report`. The last
    /// archive claim shows that, or a cluster that runs.
    pub(super) fn successor_generation(&self, report: &Report, now: Instant) -> Option<Generation> {
        let standing = standing_of(report);
        let claim = self.archive.catalog().and_then(|catalog| catalog.claim.as_ref());
        let claimed = claim
            .filter(|_| self.archive_conflict(standing).is_none())
            .map(|claim| Standing { cluster: claim.cluster, generation: opened_by(claim) });
        let running = self.led_reports(now).filter(|other| other.generation.is_open());
        let successor = claimed.into_iter().chain(running.map(standing_of)).find(|other| {
            other.cluster != standing.cluster
                && other.generation.number > standing.generation.number
                && standing.has_origin(other.generation.origin)
        })?;
        Some(successor.generation)
    }

    /// Returns whether the cluster of `report` will never take a write again.
    pub(super) fn is_replaced(&self, report: &Report, now: Instant) -> bool {
        report.generation.phase() == Phase::Superseded
            || self.successor_generation(report, now).is_some()
    }

    /// Returns whether all writes of the cluster of `report` are known to be elsewhere: in a
    /// cluster that has continued without giving them up, or else in a final backup.
    ///
    /// The final backup of a later generation says nothing about writes that were given up before.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M493))]
    pub(super) fn is_in_archive(&self, report: &Report, now: Instant) -> bool {
        match self.successor_generation(report, now) {
            Some(later) => later.given_up < report.generation.number.max(1),
            None => self.has_final_backup_of(standing_of(report)),
        }
    }

    fn has_final_backup_of(&self, standing: Standing) -> bool {
        let Some(catalog) = self.archive.catalog() else { return false };
        // An empty archive has all data only of a cluster that has never taken a write.
        let covers_generation = catalog.generation() >= standing.generation.number
            && !(catalog.is_blank() && standing.generation.is_open());
        // After an older listing, the last leader may have claimed the next generation.
        let last_led = self.state.running().map(|member| member.led).or(self.known.led);
        let is_listing_current = last_led.is_none_or(|led| led < self.archive.listed_from);
        self.archive.is_complete()
            && covers_generation
            && is_listing_current
            && self.archive_conflict(standing).is_none()
    }

    /// Returns the age of the newest backup that a start would use.
    pub(super) fn backup_age(&self, now: Instant) -> Option<Duration> {
        let catalog = self.archive.last_catalog.as_ref()?;
        let age = catalog.age(|backup| backup.generation > self.own.generation.given_up)?;
        Some(age.saturating_add(now.saturating_since(self.archive.listed_at)))
    }

    /// Returns what the leader reports about the archive.
    pub(super) fn archive_health(&self, now: Instant) -> Option<ArchiveHealth> {
        let age_max = self.settings.archive_interval? * 2 + LIST_INTERVAL_MAX;
        let archive = &self.archive;
        let conflict = self.own_archive_conflict();
        let age = self.backup_age(now).filter(|_| conflict.is_none());
        // A new leader has an old catalog, or none.
        let is_listing =
            matches!(archive.task, Some((ArchiveTask::List, begun)) if now < begun + FRESH);
        let is_overdue =
            !is_listing && now > self.launched + age_max && age.is_none_or(|age| age > age_max);
        let overdue =
            is_overdue.then(|| format!("it has had no backup for over {} s", age_max.as_secs()));
        Some(ArchiveHealth {
            age_seconds: age.map(|age| age.as_secs()),
            is_readable: archive.list_fault.is_none()
                && archive.key_fault.is_none()
                && conflict.is_none(),
            fault: conflict.or(archive.fault()).or(archive.key_fault.clone()).or(overdue),
        })
    }

    /// Returns what is wrong with the archive, as the leader says.
    pub fn archive_fault_at_leader(&self, now: Instant) -> Option<String> {
        self.verdict(now)?.archive.as_ref()?.fault.clone()
    }

    /// Returns the age of the newest backup, as the leader says.
    pub fn backup_age_at_leader(&self, now: Instant) -> Option<Duration> {
        self.verdict(now)?.archive.as_ref()?.age_seconds.map(Duration::from_secs)
    }
}

pub(super) fn standing_of(report: &Report) -> Standing {
    Standing { cluster: report.cluster, generation: report.generation }
}

/// The time between two listings while a replica waits for the archive.
const EAGER_INTERVAL: Duration = Duration::from_secs(1);

/// A leader notices within this time that the archive has gone on without its cluster.
const LIST_INTERVAL_MAX: Duration = Duration::from_secs(60);
