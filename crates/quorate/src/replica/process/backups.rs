//! Backups at an interval into a folder that is no archive: it has neither claims nor final ones.

use std::time::{Duration, Instant};

use quorate_archive::{Archive, ArchiveError, Catalog};
use quorate_supervisor::internal::{ArchiveTask, BackupKind};

use super::archive::ArchiveWorker;
use crate::config::Config;
use crate::member::monitoring::problems::Problem;
use crate::member::node::Node;

pub(super) struct BackupSchedule {
    worker: ArchiveWorker,
    interval: Duration,
    next_look: Instant,
    /// When this replica last began a backup that has succeeded. The time of day may jump.
    written: Option<Instant>,
    /// When the last backup or listing began.
    begun: Instant,
    /// Whether the folder is known to have no data that the cluster should have begun with.
    is_start_checked: bool,
    started_empty: Option<Problem>,
    /// Why the last backup or listing has failed, while the member leads.
    failure: Option<String>,
    /// The age of the newest backup at a moment, while the member leads.
    newest: Option<(Duration, Instant)>,
}

impl BackupSchedule {
    pub(super) fn new(folder: &Archive) -> Result<Self, ArchiveError> {
        Ok(Self {
            worker: ArchiveWorker::new(folder.open()?),
            interval: folder.schedule().0,
            next_look: Instant::now(),
            written: None,
            begun: Instant::now(),
            is_start_checked: false,
            started_empty: None,
            failure: None,
            newest: None,
        })
    }

    /// Begins a backup if the member leads, and the newest one is too old. `has_created` says
    /// whether this process has begun an empty cluster.
    pub(super) fn look(&mut self, config: &Config, node: &Node, has_created: bool) {
        let origin = node.member().reader().map_or(0, |it| it.members().generation().origin);
        let origin = if origin == 0 { node.cluster_id().get() } else { origin };
        let leads = node.member().driver.leadership().leads;
        let checks_start = has_created && !self.is_start_checked;
        if !leads {
            (self.written, self.failure, self.newest) = (None, None, None);
        }
        if self.worker.is_busy() {
            return;
        }
        let Some(outcome) = self.worker.take_outcome() else {
            if (leads || checks_start) && Instant::now() >= self.next_look {
                self.next_look = Instant::now() + (self.interval / 10).min(LOOK_INTERVAL_MAX);
                self.begun = Instant::now();
                self.worker.begin(ArchiveTask::List, 0, config, None);
            }
            return;
        };
        if checks_start {
            self.check_start(&outcome.catalog, origin);
        }
        if outcome.backup.is_some() {
            self.written = Some(self.begun);
        }
        if !leads {
            return;
        }
        if let Ok(catalog) = &outcome.catalog {
            self.newest = self.age_in(catalog, origin).map(|age| (age, Instant::now()));
        }
        let is_due = self.age().is_none_or(|age| age >= self.interval);
        match outcome.result.map_err(|fault| fault.cause).and(outcome.catalog) {
            Err(cause) => self.failure = Some(cause),
            Ok(_) if is_due => {
                let backup = ArchiveTask::Backup { generation: 0, kind: BackupKind::Periodic };
                self.begun = Instant::now();
                self.worker.begin(backup, 0, config, Some(node));
            }
            Ok(_) => self.failure = None,
        }
    }

    fn age_in(&self, catalog: &Catalog, origin: u64) -> Option<Duration> {
        let newest = catalog.backups.iter().rfind(|backup| backup.cluster == origin)?;
        self.written.map(|at| at.elapsed()).or_else(|| catalog.age_of(newest.time))
    }

    /// Returns the age of the newest backup, if the member leads and knows one.
    pub(super) fn age(&self) -> Option<Duration> {
        self.newest.map(|(age, at)| age + at.elapsed())
    }

    /// Returns what is wrong with the backups.
    pub(super) fn problems(&self) -> impl Iterator<Item = Problem> {
        let hangs = self.worker.is_busy() && self.begun.elapsed() > self.interval.max(TIME_MIN);
        let cause = self.failure.clone().or(hangs.then(|| "the folder does not respond".into()));
        let overdue = cause.map(|cause| Problem::BackupOverdue { age: self.age(), cause });
        self.started_empty.clone().into_iter().chain(overdue)
    }

    fn check_start(&mut self, catalog: &Result<Catalog, String>, cluster: u64) {
        let detail = match catalog {
            Ok(catalog) => {
                let others = catalog.backups.iter().filter(|it| it.cluster != cluster);
                others.max_by_key(|it| it.time).map(|it| format!("its folder of backups has {it}"))
            }
            Err(cause) => Some(format!("it {cause}")),
        };
        self.started_empty = detail.map(|detail| Problem::StartedEmpty { detail });
        self.is_start_checked = self.started_empty.is_none();
    }
}

const LOOK_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// However short the interval is, a backup may take so long.
const TIME_MIN: Duration = Duration::from_mins(10);
