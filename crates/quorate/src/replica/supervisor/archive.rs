//! What a replica knows of its archive, and the one task that it runs there.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_archive::{BackupName, Catalog};
use quorate_kv_api::generation::{Generation, Phase};
use quorate_types::Instant;
use tracing::warn;

use super::directory::FRESH;
use super::{Step, Supervisor};
use crate::member::monitoring::problems::{Problem, ReplicaHealth};
use crate::replica::host::{ArchiveTask, MemberView};
use crate::replica::readiness::WaitCause;
use crate::replica::report::{ArchiveHealth, ReplicaNote, Report};

pub(super) struct ArchiveState {
    /// The last one that was read.
    catalog: Option<Catalog>,
    /// When the task began that has read it, and when it ended.
    pub(super) listed: (Instant, Instant),
    /// Why the last listing has failed.
    pub(super) list_fault: Option<String>,
    /// Why its keys do not open the newest backup.
    key_fault: Option<String>,
    /// The running task, and its start.
    pub(super) task: Option<(ArchiveTask, Instant)>,
    /// When the last one ended.
    ended: Instant,
    failure: Option<TaskFailure>,
    /// The backups that were found damaged, and when.
    damaged: BTreeMap<BackupName, Instant>,
    pub(super) verified: Option<BackupName>,
    /// Since when it has offered to restore.
    pub(super) offered: Option<Instant>,
    /// The generation that it has last proposed, and when.
    pub(super) proposed: Option<(Generation, Instant)>,
    /// The revision of its member when that last ran.
    pub(super) revision: i64,
}

/// A task that has failed, and has not succeeded since.
struct TaskFailure {
    task: ArchiveTask,
    cause: String,
    at: Instant,
    backoff: Duration,
}

impl ArchiveState {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            catalog: None,
            listed: (now, now),
            list_fault: None,
            key_fault: None,
            task: None,
            ended: now,
            failure: None,
            damaged: BTreeMap::new(),
            verified: None,
            offered: None,
            proposed: None,
            revision: 0,
        }
    }

    /// Returns the catalog, unless the archive has failed since.
    pub(super) fn catalog(&self) -> Option<&Catalog> {
        self.catalog.as_ref().filter(|_| self.list_fault.is_none())
    }

    pub(super) fn newest_intact(&self) -> Option<BackupName> {
        self.catalog()?.backups.iter().rfind(|it| !self.damaged.contains_key(it)).copied()
    }

    /// Returns whether a start from the archive loses nothing.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M473))]
    pub(super) fn is_complete(&self) -> bool {
        self.catalog().is_some_and(|it| {
            it.is_blank() || self.newest_intact().is_some_and(|last| it.ends_with(&last))
        })
    }

    pub(super) fn is_restoring(&self) -> bool {
        matches!(self.task, Some((ArchiveTask::Restore(..), _)))
    }

    pub(super) fn fault(&self) -> Option<String> {
        self.list_fault.clone().or(self.failure.as_ref().map(|it| it.cause.clone()))
    }

    /// Returns whether this task has failed too recently.
    pub(super) fn backs_off(&self, task: &ArchiveTask, now: Instant) -> bool {
        let is_alike = |it: &&TaskFailure| {
            it.task == *task
                || matches!((&it.task, task), (ArchiveTask::Claim(_), ArchiveTask::Claim(_)))
        };
        self.failure.iter().filter(is_alike).any(|it| now < it.at + it.backoff)
    }

    /// Begins a task unless a more important one runs, or it has to back off.
    pub(super) fn offer(&mut self, task: ArchiveTask, step: &mut Step<'_>) {
        let is_free = match &self.task {
            Some((ArchiveTask::Backup { is_final: false, .. } | ArchiveTask::List, _)) => {
                matches!(task, ArchiveTask::Backup { is_final: true, .. } | ArchiveTask::Claim(_))
            }
            running => running.is_none(),
        };
        if is_free && !self.backs_off(&task, step.now) {
            self.begin(task, step);
        }
    }

    pub(super) fn begin(&mut self, task: ArchiveTask, step: &mut Step<'_>) {
        self.task = Some((task.clone(), step.now));
        step.host.begin_archive_task(task);
    }

    fn note_failure(&mut self, task: ArchiveTask, cause: String, now: Instant) {
        warn!(cause, "a task on the archive has failed");
        // A stop or a start waits for the others.
        let longest = match task {
            ArchiveTask::Backup { is_final: false, .. } => LIST_INTERVAL_MAX,
            ArchiveTask::Restore(..) | ArchiveTask::Verify(_) => LIST_INTERVAL_MAX / 4,
            _ => EAGER_INTERVAL * 2,
        };
        let backoff =
            self.failure.as_ref().map_or(EAGER_INTERVAL / 2, |it| it.backoff * 2).min(longest);
        self.failure = Some(TaskFailure { task, cause: shortened(cause), at: now, backoff });
    }
}

impl Supervisor {
    pub(super) fn has_archive(&self) -> bool {
        self.settings.archive_interval.is_some()
    }

    /// Takes the result of the task, if that has ended.
    pub(super) fn take_archive_outcome(&mut self, step: &mut Step<'_>) {
        let now = step.now;
        let archive = &mut self.archive;
        archive.damaged.retain(|_, at| now < *at + DAMAGE_MEMORY);
        let Some(outcome) = step.host.take_archive_outcome() else { return };
        let Some((task, begun)) = archive.task.take() else { return };
        archive.ended = now;
        let fault = outcome.catalog.as_ref().err().cloned().map(shortened);
        if let (Some(cause), None) = (&fault, &archive.list_fault) {
            warn!(cause, "cannot read the archive");
        }
        archive.list_fault = fault;
        archive.key_fault = outcome.key_fault;
        if let Ok(catalog) = outcome.catalog {
            archive.catalog = Some(catalog);
            archive.listed = (begun, now);
        }
        if let ArchiveTask::Verify(name) | ArchiveTask::Restore(Some(name), _) = task {
            archive.verified = outcome.result.is_ok().then_some(name);
            let is_damaged = outcome.result.as_ref().is_err_and(|fault| fault.is_damage);
            archive.damaged.extend(is_damaged.then_some((name, now)));
        }
        if matches!(task, ArchiveTask::Restore(..)) {
            self.end_restore(outcome.result.is_ok(), step);
        }
        match outcome.result {
            _ if task == ArchiveTask::List => {}
            Ok(()) => self.archive.failure = None,
            Err(fault) => self.archive.note_failure(task, fault.cause, now),
        }
        // A claim may arrive although its put has failed, and is then not repeated.
        let ArchiveState { catalog, failure, .. } = &mut self.archive;
        let last = catalog.as_ref().and_then(|it| it.claim.as_ref());
        failure.take_if(|it| matches!(&it.task, ArchiveTask::Claim(own) if Some(own) == last));
    }

    /// Learns the generation of its cluster from its member and from the others.
    pub(super) fn note_generation(&mut self, view: Option<&MemberView>, step: &mut Step<'_>) {
        let is_superseded = |it: &Generation| it.phase() == Phase::Superseded;
        let others = self.directory.fresh(step.now).filter(|it| it.cluster == self.own.cluster);
        // Old copies of volumes are superseded, and have the id of the cluster.
        let heard = others.map(|it| it.generation).filter(|it| !is_superseded(it));
        let noted = self.own.is_witness.then_some(self.note.generation);
        let all = heard.chain(noted).chain(view.map(|view| view.members.generation()));
        let latest = all.max_by_key(|it| (is_superseded(it), it.number, it.phase));
        let generation = latest.filter(|_| self.own.cluster != 0).unwrap_or_default();
        self.own.generation = generation;
        self.archive.revision = view.map_or(self.archive.revision, |view| view.revision);
        if noted.is_some_and(|noted| noted != generation) && self.fault.is_none() {
            self.record(ReplicaNote { generation, ..self.note.clone() }, step);
        }
    }

    /// Begins the task that is due. While a cluster runs, only its leader calls the store.
    pub(super) fn tend_archive(&mut self, view: Option<&MemberView>, step: &mut Step<'_>) {
        let Some(interval) = self.settings.archive_interval else { return };
        let now = step.now;
        let led = self.state.running().and_then(|it| it.leadership.as_ref()).map(|it| it.since);
        match view {
            Some(view) if led.is_some_and(|since| since <= self.archive.listed.0) => {
                self.lead_generation(view, step)
            }
            Some(view) if self.own.leader.is_empty() => self.save_without_leader(view, step),
            _ => {}
        }
        let is_cut_off = !self.is_led(now)
            || view.is_some() && self.own.leader.is_empty() && self.own.is_leaving;
        let is_waiting = self.own.is_leaving || !self.own.generation.is_open();
        if led.is_none() && !is_cut_off && self.archive.catalog().is_some_and(Catalog::is_blank) {
            return self.reserve_archive(step);
        }
        let archive = &mut self.archive;
        let pause = match led {
            None if archive.key_fault.is_some() && self.own.ready_ms.is_none() => FRESH,
            None if !is_cut_off && archive.catalog().is_some() => return archive.failure = None,
            None if !is_cut_off && archive.list_fault.is_some() && self.own.ready_ms.is_some() => {
                LIST_INTERVAL_MAX
            }
            _ if archive.list_fault.is_some() => EAGER_INTERVAL * if is_waiting { 1 } else { 3 },
            _ if archive.catalog.is_none() || led > Some(archive.listed.0) => Duration::ZERO,
            // A replica that cannot read the archive must learn whether that is down for all.
            Some(_) if !is_waiting && self.directory.fresh(now).any(|it| it.ready_ms.is_none()) => {
                FRESH
            }
            Some(_) if !is_waiting => interval.min(LIST_INTERVAL_MAX),
            None if now >= self.known.led.unwrap_or(self.started) + LIST_INTERVAL_MAX => FRESH,
            _ => EAGER_INTERVAL,
        };
        if now >= archive.ended + pause {
            archive.offer(ArchiveTask::List, step);
        }
    }

    /// Returns why the archive is not that of a cluster, which is 0 for an empty replica.
    pub(super) fn archive_conflict(&self, cluster: u64, generation: Generation) -> Option<String> {
        let catalog = self.archive.catalog()?;
        let services = &self.settings.services;
        if let Some(name) = catalog.claim.as_ref().map(|claim| &claim.service)
            && !(name.is_empty()
                || services[0].is_empty()
                || services.iter().any(|it| catalog.has_name(it)))
        {
            return Some(format!(
                "it belongs to the service {name:?}; use another prefix, or see former_name"
            ));
        }
        let is_own = match &catalog.claim {
            _ if cluster == 0 => true,
            Some(claim) => has_origin(cluster, generation, claim.origin),
            None if !generation.is_open() && generation.origin == 0 => true,
            None => match catalog.backups.last() {
                Some(last) => last.generation == 0 || last.cluster == cluster,
                None => generation.is_open(),
            },
        };
        (!is_own).then(|| "it is not that of these data; each cluster needs its own".to_owned())
    }

    /// Returns the last generation that was given up, if another cluster has continued that of
    /// `report`.
    pub(super) fn successor_of(&self, report: &Report, now: Instant) -> Option<u64> {
        let Report { cluster, generation, .. } = *report;
        let is_own = || self.archive_conflict(cluster, generation).is_none();
        let claim = self.archive.catalog().and_then(|it| it.claim.as_ref()).filter(|_| is_own());
        let claim = claim.map(|it| (it.cluster, super::generations::opened_by(it)));
        let running = self
            .led(now)
            .filter(|it| it.generation.is_open())
            .map(|it| (it.cluster, it.generation));
        let mut later = claim.into_iter().chain(running).filter(|(other, its)| {
            *other != cluster
                && its.number > generation.number
                && has_origin(cluster, generation, its.origin)
        });
        later.next().map(|(_, its)| its.given_up)
    }

    /// Returns whether the cluster of `report` will never take a write again.
    pub(super) fn is_replaced(&self, report: &Report, now: Instant) -> bool {
        report.generation.phase() == Phase::Superseded || self.successor_of(report, now).is_some()
    }

    /// Returns whether a recent listing shows all data of the cluster of `report` to be elsewhere.
    pub(super) fn is_in_archive(&self, report: &Report, now: Instant) -> bool {
        let Report { cluster, generation, .. } = *report;
        let covers = |it: &Catalog| {
            it.generation() >= generation.number && !(it.is_blank() && generation.is_open())
        };
        let is_final = self.archive.is_complete()
            && self.archive.catalog().is_some_and(covers)
            && self.archive_conflict(cluster, generation).is_none()
            && self.state.running().map(|it| it.led).or(self.known.led)
                < Some(self.archive.listed.0);
        is_final
            || self.successor_of(report, now).is_some_and(|lost| lost < generation.number.max(1))
    }

    /// Returns the age of the newest backup that a start would use.
    pub(super) fn archive_age(&self, now: Instant) -> Option<Duration> {
        let age = self
            .archive
            .catalog
            .as_ref()?
            .age(|it| it.generation > self.own.generation.given_up)?;
        Some(age.saturating_add(now.saturating_since(self.archive.listed.1)))
    }

    /// Returns what the leader reports about the archive.
    pub(super) fn archive_health(&self, now: Instant) -> Option<ArchiveHealth> {
        let limit = self.settings.archive_interval? * 2 + LIST_INTERVAL_MAX;
        let conflict = self.archive_conflict(self.own.cluster, self.own.generation);
        let age = self.archive_age(now).filter(|_| conflict.is_none());
        // A new leader has an old catalog, or none.
        let is_outdated =
            matches!(self.archive.task, Some((ArchiveTask::List, at)) if now < at + FRESH);
        let is_overdue =
            !is_outdated && now > self.launched + limit && age.is_none_or(|it| it > limit);
        let overdue =
            is_overdue.then(|| format!("it has had no backup for over {} s", limit.as_secs()));
        Some(ArchiveHealth {
            age_seconds: age.map(|it| it.as_secs()),
            is_readable: self.archive.list_fault.is_none()
                && self.archive.key_fault.is_none()
                && conflict.is_none(),
            fault: conflict.or(self.archive.fault()).or(self.archive.key_fault.clone()).or(overdue),
        })
    }

    /// Returns what is wrong with the archive at the leader.
    pub(super) fn archive_fault(&self, now: Instant) -> Option<String> {
        self.verdict(now)?.archive.as_ref()?.fault.clone()
    }

    /// Returns the metrics and problems of the archive.
    pub(crate) fn health(&self, now: Instant) -> ReplicaHealth {
        let age = self
            .verdict(now)
            .and_then(|it| it.archive.as_ref()?.age_seconds)
            .map(Duration::from_secs);
        let problem = self.archive_fault(now).map(|cause| Problem::ArchiveBehind { age, cause });
        ReplicaHealth { archive_age: age, problems: problem.into_iter().collect() }
    }

    /// Stalls an update whose settings of the archive fail, while those of the leader work.
    pub(super) fn wrong_archive(&self, now: Instant) -> Option<WaitCause> {
        self.verdict(now)?
            .archive
            .as_ref()
            .filter(|it| it.is_readable && self.own.ready_ms.is_none())?;
        let is_unread = self.archive.catalog.is_none() && self.archive.list_fault.is_none();
        if is_unread && self.has_archive() && now < self.launched + FIRST_LISTING_WITHIN {
            return Some(WaitCause::Joining);
        }
        let conflict = self.archive_conflict(self.own.cluster, self.own.generation);
        let fault =
            self.archive.list_fault.clone().or(conflict).or(self.archive.key_fault.clone())?;
        Some(WaitCause::Archive {
            cause: format!("cannot use the archive, unlike the leader: {fault}"),
        })
    }

    /// Returns whether its data are frozen for an archive that its settings do not lead to.
    pub(super) fn has_lost_archive(&self) -> bool {
        let conflict = || self.archive_conflict(self.own.cluster, self.own.generation);
        !self.own.generation.is_open()
            && self.own.has_usable_data()
            && (!self.has_archive() || conflict().is_some())
    }

    /// Describes a frozen cluster, unless it needs the operator because it has no quorum.
    pub(super) fn frozen(&self, now: Instant) -> Option<WaitCause> {
        (!self.is_generation_open(now)).then_some(())?;
        let is_led = self.known.led.unwrap_or(self.started) + self.election_time() * 2 > now;
        let cause = match self.archive_fault(now).or(self.archive.fault()) {
            fault if self.has_lost_archive() => {
                let mut text = "the data are frozen, and need their archive".to_owned();
                text.extend(fault.map(|fault| format!(" ({fault})")));
                let advice = "only if no other replicas have started from it, or will, run";
                text.extend(
                    self.settings
                        .order
                        .iter()
                        .map(|it| format!("; {advice} `touch {}` on one", it.display())),
                );
                text
            }
            Some(fault) => format!("cannot use the archive: {fault}"),
            None if is_led || self.archive.is_complete() => {
                "the data are on their way to or from the archive".to_owned()
            }
            None => return None,
        };
        Some(WaitCause::Archive { cause })
    }
}

/// Returns whether a cluster has the data that `origin` has begun, or competes to begin them.
fn has_origin(cluster: u64, generation: Generation, origin: u64) -> bool {
    match generation.origin {
        0 => !generation.is_open() || cluster == origin,
        own => own == origin,
    }
}

/// An error of the store may have a whole page, and travels in reports.
fn shortened(cause: String) -> String {
    cause.chars().take(1_000).collect()
}

/// The time between two listings while a replica waits for the archive.
const EAGER_INTERVAL: Duration = Duration::from_secs(1);
/// A new replica waits so long to learn whether its settings of the archive work.
const FIRST_LISTING_WITHIN: Duration = Duration::from_secs(10);
const LIST_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// A damaged backup is read again after this time, because the operator may have replaced it.
const DAMAGE_MEMORY: Duration = Duration::from_secs(300);
