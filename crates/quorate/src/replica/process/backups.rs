//! Backups at an interval into a folder that is no archive: it has neither claims nor final ones.

use std::time::{Duration, Instant};

use quorate_archive::{Archive, ArchiveError, Catalog};
use quorate_supervisor::internal::ArchiveTask;
use tracing::{error, warn};

use super::archive::ArchiveWorker;
use crate::config::Config;
use crate::member::monitoring::problems::Problem;
use crate::member::node::Node;

pub(super) struct BackupSchedule {
    worker: ArchiveWorker,
    interval: Duration,
    next_look: Instant,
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
            is_start_checked: false,
            problem: None,
        })
    }

    /// Begins a backup if the member leads, and the newest one is too old. `has_created` says
    /// whether this process has begun an empty cluster.
    pub(super) fn look(&mut self, config: &Config, node: &Node, has_created: bool) {
        let cluster = node.cluster_id().get();
        let leads = node.member().driver.leadership().leads;
        let checks_start = has_created && !self.is_start_checked;
        if self.worker.is_busy() {
            return;
        }
        let Some(outcome) = self.worker.take_outcome() else {
            if (leads || checks_start) && Instant::now() >= self.next_look {
                self.next_look = Instant::now() + (self.interval / 10).min(LOOK_INTERVAL_MAX);
                self.worker.begin(ArchiveTask::List, config, None);
            }
            return;
        };
        if checks_start {
            self.check_start(&outcome.catalog, cluster);
        }
        let catalog = outcome.result.map_err(|fault| fault.cause).and(outcome.catalog);
        match catalog.map(|catalog| catalog.age(|it| it.cluster == cluster)) {
            Err(error) => warn!(error, "cannot write a backup"),
            Ok(age) if leads && age.is_none_or(|age| age >= self.interval) => {
                self.worker.begin(
                    ArchiveTask::Backup { generation: 0, is_final: false },
                    config,
                    Some(node),
                );
            }
            Ok(_) => {}
        }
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
