//! What a replica has read of its archive, and the one task that it runs there.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_archive::{BackupName, Catalog};
use quorate_kv_api::generation::Generation;
use quorate_types::{Backoff, Instant};
use tracing::warn;

use crate::host::{ArchiveFault, ArchiveOutcome, ArchiveTask, ReplicaHost};

/// What a replica knows of its archive.
pub(crate) struct ArchiveState {
    /// The last catalog that was read. [`Self::catalog`] says whether it still counts.
    pub(crate) last_catalog: Option<Catalog>,
    /// When the task began that has read it. The catalog shows all that was written before.
    pub(crate) listed_from: Instant,
    /// When that task ended.
    pub(crate) listed_at: Instant,
    /// Why the last listing has failed.
    pub(crate) list_fault: Option<String>,
    /// Why the replica's keys do not open the newest backup.
    pub(crate) key_fault: Option<String>,
    /// The running task, and its start.
    pub(crate) task: Option<(ArchiveTask, Instant)>,
    /// When the last task ended.
    pub(crate) task_ended: Instant,
    failure: Option<TaskFailure>,
    /// The backups that were found damaged, and when.
    damaged: BTreeMap<BackupName, Instant>,
    /// The backup that this replica has last read to its end.
    verified: Option<BackupName>,
    /// Since when the replica has offered to restore.
    pub(crate) offered_since: Option<Instant>,
    /// Whether it has done so in this step.
    pub(crate) is_offering: bool,
    /// The generation that it has last proposed, and when.
    pub(crate) proposed: Option<(Generation, Instant)>,
    /// The revision of its member when that last ran.
    pub(crate) revision: i64,
}

/// A task that has failed, and has not succeeded since.
struct TaskFailure {
    task: ArchiveTask,
    cause: String,
    at: Instant,
    backoff: Duration,
}

impl ArchiveState {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            last_catalog: None,
            listed_from: now,
            listed_at: now,
            list_fault: None,
            key_fault: None,
            task: None,
            task_ended: now,
            failure: None,
            damaged: BTreeMap::new(),
            verified: None,
            offered_since: None,
            is_offering: false,
            proposed: None,
            revision: 0,
        }
    }

    /// Returns the catalog, unless a listing has failed since it was read.
    pub(crate) fn catalog(&self) -> Option<&Catalog> {
        self.last_catalog.as_ref().filter(|_| self.list_fault.is_none())
    }

    /// Returns the newest backup that is not known to be damaged.
    pub(crate) fn newest_intact(&self) -> Option<BackupName> {
        self.catalog()?.backups.iter().rfind(|backup| !self.damaged.contains_key(backup)).copied()
    }

    /// Returns whether this replica has read that backup to its end, or there is none.
    pub(crate) fn is_newest_verified(&self) -> bool {
        self.verified == self.newest_intact()
    }

    /// Returns whether a start from the archive loses nothing: it is empty, or its last generation
    /// has an intact final backup.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M473))]
    pub(crate) fn is_complete(&self) -> bool {
        let Some(catalog) = self.catalog() else { return false };
        catalog.is_blank() || self.newest_intact().is_some_and(|last| catalog.ends_with(&last))
    }

    pub(crate) fn is_restoring(&self) -> bool {
        matches!(self.task, Some((ArchiveTask::Restore(..), _)))
    }

    /// Returns why the last listing or the last other task has failed.
    pub(crate) fn fault(&self) -> Option<String> {
        self.list_fault.clone().or_else(|| Some(self.failure.as_ref()?.cause.clone()))
    }

    /// Forgets a failed task, because the leader now does the work.
    pub(crate) fn forget_failure(&mut self) {
        self.failure = None;
    }

    /// Returns whether this task has failed too recently for another attempt.
    pub(crate) fn backs_off(&self, task: &ArchiveTask, now: Instant) -> bool {
        match task {
            ArchiveTask::Claim(_) => self.is_claim_backing_off(now),
            _ => self.recent_failure(now) == Some(task),
        }
    }

    /// Returns whether the put of any archive claim has failed too recently. Two attempts at the
    /// same claim differ in their revisions.
    pub(crate) fn is_claim_backing_off(&self, now: Instant) -> bool {
        matches!(self.recent_failure(now), Some(ArchiveTask::Claim(_)))
    }

    fn recent_failure(&self, now: Instant) -> Option<&ArchiveTask> {
        let failure = self.failure.as_ref()?;
        (now < failure.at + failure.backoff).then_some(&failure.task)
    }

    /// Begins a task unless it has to back off, or another one runs. A final backup and an archive
    /// claim interrupt a listing or a periodic backup, because a stop or a start waits for them.
    pub(crate) fn offer(&mut self, task: ArchiveTask, host: &mut dyn ReplicaHost, now: Instant) {
        let is_free = match &self.task {
            None => true,
            Some((ArchiveTask::Backup { is_final: false, .. } | ArchiveTask::List, _)) => {
                matches!(task, ArchiveTask::Backup { is_final: true, .. } | ArchiveTask::Claim(_))
            }
            Some(_) => false,
        };
        if is_free && !self.backs_off(&task, now) {
            self.begin(task, host, now);
        }
    }

    /// Begins a task, and abandons the one that runs.
    pub(crate) fn begin(&mut self, task: ArchiveTask, host: &mut dyn ReplicaHost, now: Instant) {
        self.task = Some((task.clone(), now));
        host.begin_archive_task(task);
    }

    /// Lets old findings of damage expire.
    pub(crate) fn forget_old_damage(&mut self, now: Instant) {
        self.damaged.retain(|_, found| now < *found + DAMAGE_MEMORY);
    }

    /// Takes the listing that has followed a task, which was `begun` then.
    pub(crate) fn note_listing(&mut self, outcome: &ArchiveOutcome, begun: Instant, now: Instant) {
        self.task_ended = now;
        self.key_fault.clone_from(&outcome.key_fault);
        match &outcome.catalog {
            Ok(catalog) => {
                self.list_fault = None;
                self.last_catalog = Some(catalog.clone());
                self.listed_from = begun;
                self.listed_at = now;
            }
            Err(cause) => {
                let cause = shortened(cause);
                if self.list_fault.is_none() {
                    warn!(cause, "cannot read the archive");
                }
                self.list_fault = Some(cause);
            }
        }
    }

    /// Takes the result of a task, after its listing.
    pub(crate) fn note_result(
        &mut self,
        task: ArchiveTask,
        result: Result<(), ArchiveFault>,
        now: Instant,
    ) {
        if let ArchiveTask::Verify(backup) | ArchiveTask::Restore(Some(backup), _) = task {
            self.verified = result.is_ok().then_some(backup);
            if result.as_ref().is_err_and(|fault| fault.is_damage) {
                self.damaged.insert(backup, now);
            }
        }
        if task != ArchiveTask::List {
            match result {
                Ok(()) => self.failure = None,
                Err(fault) => self.note_failure(task, &fault.cause, now),
            }
        }
        // An archive claim may arrive although its put has failed, and is then not repeated.
        let last = self.last_catalog.as_ref().and_then(|catalog| catalog.claim.as_ref());
        self.failure.take_if(|failure| match &failure.task {
            ArchiveTask::Claim(claim) => Some(claim) == last,
            _ => false,
        });
    }

    fn note_failure(&mut self, task: ArchiveTask, cause: &str, now: Instant) {
        warn!(cause, "a task on the archive has failed");
        let backoff_max = match task {
            ArchiveTask::Backup { is_final: false, .. } => BACKUP_BACKOFF_MAX,
            ArchiveTask::Restore(..) | ArchiveTask::Verify(_) => READ_BACKOFF_MAX,
            _ => URGENT_BACKOFF_MAX,
        };
        // The last failure may be that of another task, with another limit.
        let backoff = match &self.failure {
            Some(last) => Backoff::new(last.backoff, backoff_max).pause_at(1),
            None => BACKOFF_FIRST,
        };
        self.failure = Some(TaskFailure { task, cause: shortened(cause), at: now, backoff });
    }
}

/// An error of the store may have a whole page, and travels in reports.
fn shortened(cause: &str) -> String {
    cause.chars().take(1_000).collect()
}

const BACKOFF_FIRST: Duration = Duration::from_millis(500);

/// A stop or a start waits for a final backup and for an archive claim.
const URGENT_BACKOFF_MAX: Duration = Duration::from_secs(2);

/// Each attempt reads a whole backup.
const READ_BACKOFF_MAX: Duration = Duration::from_secs(15);

/// Nothing waits for a periodic backup.
const BACKUP_BACKOFF_MAX: Duration = Duration::from_secs(60);

/// A damaged backup is read again after this time, because the operator may have replaced it.
const DAMAGE_MEMORY: Duration = Duration::from_secs(300);
