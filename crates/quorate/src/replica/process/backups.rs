//! Backups at an interval into a folder that is no archive: it has neither claims nor final ones.

use std::path::Path;
use std::time::{Duration, Instant};

use quorate_archive::{Archive, ArchiveError, Catalog};
use quorate_supervisor::WaitCause;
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
    /// What speaks against an empty start by the last listing; `None` before the first.
    evidence: Option<Option<String>>,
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
            evidence: None,
            failure: None,
            newest: None,
        })
    }

    /// Returns why a replica that knows no cluster must not create one: the backups show that there
    /// was one, or they may.
    pub(super) fn objection_to_creation(
        &mut self,
        config: &Config,
        order: Option<&Path>,
    ) -> Option<WaitCause> {
        if let Some(outcome) = self.worker.take_outcome() {
            self.evidence = Some(match outcome.catalog {
                Ok(catalog) => {
                    let newest = catalog.backups.iter().max_by_key(|backup| backup.time);
                    newest.map(|backup| format!("the folder of backups has {backup}"))
                }
                Err(cause) => Some(format!("the folder of backups cannot be read: {cause}")),
            });
        } else if !self.worker.is_busy()
            && (self.evidence.is_none() || self.begun.elapsed() >= START_LOOK_INTERVAL)
        {
            self.begun = Instant::now();
            self.worker.begin(ArchiveTask::List, 0, config, None);
        }
        let found = match &self.evidence {
            Some(evidence) => evidence.clone()?,
            None if self.begun.elapsed() < RESPONSE_TIME_MAX => return Some(WaitCause::Joining),
            None => "the folder of backups does not respond".to_owned(),
        };
        Some(WaitCause::of_backups(found, order.map(Path::to_owned)))
    }

    /// Begins a backup if the member leads, and the newest one is too old.
    pub(super) fn look(&mut self, config: &Config, node: &Node) {
        // The replica may be without a cluster again, and this one may write backups until then.
        self.evidence = None;
        let origin = node.member().reader().map_or(0, |it| it.members().generation().origin);
        let origin = if origin == 0 { node.cluster_id().get() } else { origin };
        let leads = node.member().driver.leadership().leads;
        if !leads {
            (self.written, self.failure, self.newest) = (None, None, None);
        }
        if self.worker.is_busy() {
            return;
        }
        let Some(outcome) = self.worker.take_outcome() else {
            if leads && Instant::now() >= self.next_look {
                self.next_look = Instant::now() + (self.interval / 10).min(LOOK_INTERVAL_MAX);
                self.begun = Instant::now();
                self.worker.begin(ArchiveTask::List, 0, config, None);
            }
            return;
        };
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
    pub(super) fn problem(&self) -> Option<Problem> {
        let hangs = self.worker.is_busy() && self.begun.elapsed() > self.interval.max(TIME_MIN);
        let cause = self.failure.clone().or(hangs.then(|| "the folder does not respond".into()));
        cause.map(|cause| Problem::BackupOverdue { age: self.age(), cause })
    }
}

/// How often a replica without a cluster lists the folder, and how long that may take.
const START_LOOK_INTERVAL: Duration = Duration::from_secs(1);
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(10);

const LOOK_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// However short the interval is, a backup may take so long.
const TIME_MIN: Duration = Duration::from_mins(10);
