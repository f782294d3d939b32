//! Backups at an interval into a folder that is no archive: it has neither claims nor final ones.

use std::time::{Duration, Instant};

use quorate_archive::{Archive, ArchiveError, Catalog};
use quorate_supervisor::internal::{ArchiveTask, BackupKind};
use tracing::{error, warn};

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
    begun: Instant,
    /// Whether the folder is known to have no data that the cluster should have begun with.
    is_start_checked: bool,
    pub(super) problem: Option<Problem>,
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
            problem: None,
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
            self.written = None;
        }
        if self.worker.is_busy() {
            return;
        }
        let Some(outcome) = self.worker.take_outcome() else {
            if (leads || checks_start) && Instant::now() >= self.next_look {
                self.next_look = Instant::now() + (self.interval / 10).min(LOOK_INTERVAL_MAX);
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
        match outcome.result.map_err(|fault| fault.cause).and(outcome.catalog) {
            Err(error) => warn!(error, "cannot write a backup"),
            Ok(catalog) if leads && self.is_due(&catalog, origin) => {
                let backup = ArchiveTask::Backup { generation: 0, kind: BackupKind::Periodic };
                self.begun = Instant::now();
                self.worker.begin(backup, 0, config, Some(node));
            }
            Ok(_) => {}
        }
    }

    fn is_due(&self, catalog: &Catalog, origin: u64) -> bool {
        let newest = catalog.backups.iter().rfind(|backup| backup.cluster == origin);
        let Some(newest) = newest else { return true };
        let age = self.written.map(|at| at.elapsed()).or_else(|| catalog.age_of(newest.time));
        age.is_none_or(|age| age >= self.interval)
    }

    fn check_start(&mut self, catalog: &Result<Catalog, String>, cluster: u64) {
        let detail = match catalog {
            Ok(catalog) => {
                let others = catalog.backups.iter().filter(|it| it.cluster != cluster);
                others.max_by_key(|it| it.time).map(|it| format!("its folder of backups has {it}"))
            }
            Err(cause) => Some(format!("it {cause}")),
        };
        let problem = detail.map(|detail| Problem::StartedEmpty { detail });
        if let (Some(problem), None) = (&problem, &self.problem) {
            error!("{problem}");
        }
        self.is_start_checked = problem.is_none();
        self.problem = problem;
    }
}

const LOOK_INTERVAL_MAX: Duration = Duration::from_secs(60);
