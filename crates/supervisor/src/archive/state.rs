//! What a replica has read of its archive, and the one task that it runs there beside shipments.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_archive::{BackupName, Catalog, RestorePlan, SegmentHead};
use quorate_kv_api::generation::Generation;
use quorate_types::{Backoff, Instant};
use tracing::warn;

use super::inheritance::Inheritance;
use super::lanes::{Failures, ProbeResults, ShippingLane};
use super::lease::time_to_outwait;
use super::start::ArchiveEnd;
use crate::host::{ArchiveFault, ArchiveOutcome, ArchiveTask, BackupKind, Damage, ReplicaHost};

/// What a replica knows of its archive.
#[derive(Default)]
pub(crate) struct ArchiveState {
    /// The last catalog that was read. [`Self::catalog`] says whether it still counts.
    pub(crate) last_catalog: Option<Catalog>,
    /// When the task began that has read it. The catalog shows all that was written before.
    pub(crate) listed_from: Instant,
    /// When that task ended.
    pub(crate) listed_at: Instant,
    /// Why the last listing has failed.
    pub(crate) list_fault: Option<String>,
    /// Why the replica's keys do not open the newest data.
    pub(crate) key_fault: Option<String>,
    /// The last head by generation, and when a listing first showed it.
    quiet_since: BTreeMap<u64, (SegmentHead, Instant)>,
    /// The head that the last shipment has found or made, and when that ended.
    pub(crate) shipped: Option<(SegmentHead, Instant)>,
    /// When the next backup is counted from.
    backup_clock: Option<BackupClock>,

    /// The running task, and its start.
    pub(crate) task: Option<(ArchiveTask, Instant)>,
    /// When the last task ended.
    pub(crate) task_ended: Instant,
    failure: Option<TaskFailure>,
    /// Why old objects were not deleted after the replica's last backup, and when. No write depends
    /// on that, so it delays no task.
    rotation_failure: Option<(String, Instant)>,
    pub(crate) shipping: ShippingLane,
    pub(crate) probes: ProbeResults,
    /// The last backup of this replica.
    pub(crate) own_backup: Option<OwnBackup>,
    /// How many backups it has given up for a probe since that one.
    pub(crate) yielded_backups: u32,
    /// The last segment when the replica last began a backup; `None` without a chain.
    pub(crate) segment_before_backup: Option<u64>,

    /// The backups that were found damaged, and when.
    damaged: BTreeMap<BackupName, Instant>,
    /// The plan whose segments did not lead to its end, and when.
    broken: Option<(RestorePlan, Instant)>,
    /// The plan that this replica has last read to its end.
    verified: Option<RestorePlan>,
    /// The way by which it has last restored a cluster.
    pub(crate) restored: Option<Inheritance>,
    /// Since when the replica has offered to restore.
    pub(crate) offered_since: Option<Instant>,
    /// Whether it has done so in this step.
    pub(crate) is_offering: bool,

    /// The generation that it has last proposed, and when.
    pub(crate) proposed: Option<(Generation, Instant)>,
    /// The number of the replica's generation, whose last head each listing reads.
    pub(crate) own_generation: u64,
    /// The generation in the state of its member when that last ran.
    pub(crate) applied_generation: Generation,
    /// The revision of its member then.
    pub(crate) revision: i64,
    /// The last write of its member then.
    pub(crate) last_write: u64,
}

/// A backup that the replica has written.
#[derive(Clone, Copy)]
pub(crate) struct OwnBackup {
    pub(crate) name: BackupName,
    /// The last entry that it has.
    pub(crate) index: u64,
    pub(crate) took: Duration,
}

/// The age of the backup with which a restore begins. The time of day is asked only once for each
/// backup, so that a jump of it delays no further one.
#[derive(Clone, Copy)]
struct BackupClock {
    backup: BackupName,
    seen: Instant,
    /// Its age when it was seen; `None` if it is dated in the future.
    age: Option<Duration>,
}

/// A task that has failed, and has not succeeded since.
struct TaskFailure {
    task: ArchiveTask,
    cause: String,
    at: Instant,
    backoff: Duration,
}

/// What the archive has.
impl ArchiveState {
    pub(crate) fn new(now: Instant) -> Self {
        Self { listed_from: now, listed_at: now, task_ended: now, ..Self::default() }
    }

    /// Returns the catalog, unless a listing has failed since it was read.
    pub(crate) fn catalog(&self) -> Option<&Catalog> {
        self.last_catalog.as_ref().filter(|_| self.list_fault.is_none())
    }

    /// Returns the way to the newest data, past the backups that are known to be damaged.
    pub(crate) fn plan(&self) -> Option<RestorePlan> {
        self.catalog()?.plan(|backup| !self.damaged.contains_key(backup))
    }

    /// Returns whether this replica has read that to its end, or there is nothing to read.
    pub(crate) fn is_plan_verified(&self) -> bool {
        self.verified == self.plan()
    }

    /// Returns whether empty replicas may start from the archive by themselves.
    pub(crate) fn end(&self) -> ArchiveEnd {
        match self.catalog() {
            Some(catalog) if !self.is_plan_broken() => ArchiveEnd::of(catalog, self.plan()),
            _ => ArchiveEnd::Open,
        }
    }

    /// Returns whether the segments of the plan have turned out not to lead to its end.
    pub(crate) fn is_plan_broken(&self) -> bool {
        self.broken.is_some_and(|(known, _)| Some(known) == self.plan())
    }

    /// Returns whether a restore is known to end before the plan does.
    pub(crate) fn is_known_damaged(&self) -> bool {
        self.is_plan_broken() || self.catalog().is_some_and(|catalog| catalog.damage.is_some())
    }

    /// Returns whether a start from the archive loses nothing.
    pub(crate) fn is_complete(&self) -> bool {
        self.end() == ArchiveEnd::Complete
    }

    /// Returns whether the lease that a head promises has passed since a listing first showed it.
    /// Its put began before that.
    pub(crate) fn has_outwaited(&self, head: &SegmentHead, now: Instant) -> bool {
        let wait = time_to_outwait(head.lease_seconds);
        head.lease_seconds == 0 || self.quiet_since(head).is_some_and(|since| now >= since + wait)
    }

    /// Returns since when a head is known to be the last one of its chain.
    pub(crate) fn quiet_since(&self, head: &SegmentHead) -> Option<Instant> {
        let (known, since) = self.quiet_since.get(&head.generation)?;
        is_same_end(known, head).then_some(*since)
    }

    /// Returns the age of the newest backup; `None` if there is none, or its age is unknown.
    pub(crate) fn backup_age(&self, now: Instant) -> Option<Duration> {
        let clock = self.backup_clock?;
        Some(clock.age? + now.saturating_since(clock.seen))
    }

    /// Lets old findings of damage expire.
    pub(crate) fn forget_old_damage(&mut self, now: Instant) {
        self.damaged.retain(|_, found| now < *found + DAMAGE_MEMORY);
        self.broken.take_if(|(_, found)| now >= *found + DAMAGE_MEMORY);
    }

    /// Takes the listing that has followed a task, which was `begun` then.
    pub(crate) fn note_listing(&mut self, outcome: &ArchiveOutcome, begun: Instant, now: Instant) {
        self.task_ended = now;
        self.key_fault.clone_from(&outcome.key_fault);
        let mut catalog = match &outcome.catalog {
            Ok(catalog) => catalog.clone(),
            Err(cause) => {
                let cause = shortened(cause);
                if self.list_fault.is_none() {
                    warn!(cause, "cannot read the archive");
                }
                self.list_fault = Some(cause);
                return;
            }
        };
        if let Some((head, _)) = self.shipped.as_ref().filter(|(_, ended)| *ended >= begun) {
            catalog.note_head(head);
        }
        let ends = catalog.heads.values().cloned().chain(catalog.chain_end());
        let since = |end: SegmentHead| {
            let since = self.quiet_since(&end).unwrap_or(now);
            (end.generation, (end, since))
        };
        self.quiet_since = ends.map(since).collect();
        let backup = catalog.plan(|_| true).map(|plan| plan.backup);
        if backup != self.backup_clock.map(|clock| clock.backup) {
            let clock = |backup: BackupName| BackupClock {
                backup,
                seen: now,
                age: catalog.age_of(backup.time),
            };
            self.backup_clock = backup.map(clock);
        }
        self.list_fault = None;
        self.last_catalog = Some(catalog);
        self.listed_from = begun;
        self.listed_at = now;
    }

    /// Takes a backup that the replica has just written, after its listing.
    pub(crate) fn note_backup(&mut self, backup: OwnBackup, now: Instant) {
        self.own_backup = Some(backup);
        self.yielded_backups = 0;
        let known = self.backup_clock.map_or(backup.name, |clock| clock.backup);
        self.backup_clock = Some(BackupClock { backup: known, seen: now, age: Some(backup.took) });
    }

    /// Takes the head that a shipment has found or made.
    pub(crate) fn note_head(&mut self, head: SegmentHead, now: Instant) {
        if let Some(catalog) = &mut self.last_catalog {
            catalog.note_head(&head);
        }
        self.shipped = Some((head, now));
    }
}

/// The task.
impl ArchiveState {
    pub(crate) fn is_restoring(&self) -> bool {
        matches!(self.task, Some((ArchiveTask::Restore(..), _)))
    }

    /// Returns why the last listing or the last other task has failed.
    pub(crate) fn fault(&self) -> Option<String> {
        self.list_fault.clone().or_else(|| Some(self.failure.as_ref()?.cause.clone()))
    }

    /// Returns why old objects were not deleted after the last backup.
    pub(crate) fn rotation_fault(&self) -> Option<String> {
        self.rotation_failure.as_ref().map(|(cause, _)| cause.clone())
    }

    /// Returns when that was.
    pub(crate) fn rotation_failed_at(&self) -> Option<Instant> {
        self.rotation_failure.as_ref().map(|(_, at)| *at)
    }

    /// Returns when a task other than a listing or a probe has last failed, unless one has
    /// succeeded since.
    pub(crate) fn failed_at(&self) -> Option<Instant> {
        self.failure.as_ref().map(|failure| failure.at)
    }

    /// Forgets failed tasks and shipments, because the leader now does the work.
    pub(crate) fn forget_failures(&mut self) {
        self.failure = None;
        self.rotation_failure = None;
        self.shipping.failure = None;
    }

    /// Returns whether this task has failed too recently for another attempt.
    pub(crate) fn backs_off(&self, task: &ArchiveTask, now: Instant) -> bool {
        match task {
            ArchiveTask::Claim(_) => self.is_claim_backing_off(now),
            ArchiveTask::Probe => {
                self.probes.failure.as_ref().is_some_and(|it| now < it.next_attempt)
            }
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

    /// Begins a task unless it has to back off, or another one runs that it does not interrupt.
    /// Returns whether it has begun.
    pub(crate) fn offer(
        &mut self,
        task: ArchiveTask,
        host: &mut dyn ReplicaHost,
        now: Instant,
    ) -> bool {
        let is_free = self.task.as_ref().is_none_or(|(running, _)| interrupts(&task, running));
        let begins = is_free && !self.backs_off(&task, now);
        if begins {
            self.begin(task, host, now);
        }
        begins
    }

    /// Begins a task, and abandons the one that runs.
    pub(crate) fn begin(&mut self, task: ArchiveTask, host: &mut dyn ReplicaHost, now: Instant) {
        self.task = Some((task.clone(), now));
        host.begin_archive_task(task, self.own_generation);
    }

    /// Takes the result of a task that was `begun` then, after its listing.
    pub(crate) fn note_result(
        &mut self,
        (task, begun): (ArchiveTask, Instant),
        outcome: &ArchiveOutcome,
        now: Instant,
    ) {
        let result = &outcome.result;
        if let ArchiveTask::Verify(plan) | ArchiveTask::Restore(Some(plan), _) = task {
            self.verified = result.is_ok().then_some(plan);
            match result.as_ref().err().and_then(|fault| fault.damage) {
                Some(Damage::Backup) => _ = self.damaged.insert(plan.backup, now),
                // A later backup may not need the damaged segment.
                Some(Damage::Log) if self.has_later_backup(plan) => {
                    self.damaged.insert(plan.backup, now);
                }
                Some(Damage::Log) => self.broken = Some((plan, now)),
                None => {}
            }
        }
        match (task, result) {
            (ArchiveTask::List, _) => {}
            (ArchiveTask::Probe, Ok(())) => {
                self.probes = ProbeResults { passed: Some(begun), failure: None };
            }
            (ArchiveTask::Probe, Err(fault)) => {
                Failures::note(&mut self.probes.failure, shortened(&fault.cause), begun, now);
            }
            (_, rotation) if outcome.backup.is_some() => {
                self.failure = None;
                self.note_rotation(rotation, now);
            }
            (_, Ok(())) => self.failure = None,
            (task, Err(fault)) => self.note_failure(task, &fault.cause, now),
        }
        // A claim or a seal may arrive although its put has failed, and is then not repeated.
        let Some(catalog) = &self.last_catalog else { return };
        self.failure.take_if(|failure| match &failure.task {
            ArchiveTask::Claim(claim) => Some(claim) == catalog.claim.as_ref(),
            ArchiveTask::Seal(seal) => {
                catalog.heads.get(&seal.generation).is_some_and(|head| head.number >= seal.number)
            }
            _ => false,
        });
    }

    /// Returns whether another backup than that of a plan leads to the same end, and is newer.
    fn has_later_backup(&self, plan: RestorePlan) -> bool {
        let is_later =
            |backup: &BackupName| *backup > plan.backup && !self.damaged.contains_key(backup);
        let other = self.catalog().and_then(|catalog| catalog.plan(is_later));
        other.is_some_and(|other| (other.generation, other.index) == (plan.generation, plan.index))
    }

    /// Takes the result of a task that has saved its backup. Only the rotation can have failed.
    fn note_rotation(&mut self, result: &Result<(), ArchiveFault>, now: Instant) {
        self.rotation_failure = result.as_ref().err().map(|fault| (shortened(&fault.cause), now));
        if let Some((cause, _)) = &self.rotation_failure {
            warn!(cause, "the backup is saved, but old objects of the archive are not deleted");
        }
    }

    fn note_failure(&mut self, task: ArchiveTask, cause: &str, now: Instant) {
        warn!(cause, "a task on the archive has failed");
        let backoff_max = match task {
            ArchiveTask::Backup { kind: BackupKind::Periodic, .. } => BACKUP_BACKOFF_MAX,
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

/// Returns whether two heads of a chain are one. A segment may take the name of a deleted seal.
pub(super) fn is_same_end(one: &SegmentHead, other: &SegmentHead) -> bool {
    (one.number, one.kind) == (other.number, other.kind)
}

/// Returns whether a task is more urgent than the `running` one, because a stop or a start waits.
fn interrupts(task: &ArchiveTask, running: &ArchiveTask) -> bool {
    use ArchiveTask::{Backup, Claim, List, Probe};
    match running {
        List | Probe => {
            matches!(task, Claim(_) | Backup { kind: BackupKind::Awaited, .. })
        }
        // It is as good a base as a new one.
        Backup { kind: BackupKind::Periodic, .. } => {
            matches!(task, Claim(_))
        }
        _ => false,
    }
}

/// An error of the store may have a whole page, and travels in reports.
pub(crate) fn shortened(cause: &str) -> String {
    cause.chars().take(1_000).collect()
}

const BACKOFF_FIRST: Duration = Duration::from_millis(500);

/// A stop or a start waits for a claim, for a seal, and for some backups.
const URGENT_BACKOFF_MAX: Duration = Duration::from_secs(2);

/// Each attempt reads a whole backup.
const READ_BACKOFF_MAX: Duration = Duration::from_secs(15);

/// Nothing waits for a periodic backup.
const BACKUP_BACKOFF_MAX: Duration = Duration::from_secs(60);

/// A damaged object is read again after this time, because the operator may have replaced it.
const DAMAGE_MEMORY: Duration = Duration::from_mins(5);

#[cfg(test)]
mod tests {
    use super::super::cases::{OWN, backup, catalog};
    use super::*;

    #[test]
    fn a_rotation_that_fails_delays_no_backup() {
        let now = Instant::ZERO;
        let task = ArchiveTask::Backup { generation: 3, kind: BackupKind::Periodic };
        let end_backup = |state: &mut ArchiveState, is_saved: bool, cause: Option<&str>| {
            let fault = cause.map(|cause| ArchiveFault { cause: cause.to_owned(), damage: None });
            let outcome = ArchiveOutcome {
                result: fault.map_or(Ok(()), Err),
                backup: is_saved.then(|| (backup(3, OWN), 9)),
                restored: None,
                catalog: Ok(catalog("own 3")),
                key_fault: None,
            };
            state.note_result((task.clone(), now), &outcome, now);
        };
        let mut state = ArchiveState::new(now);
        for _ in 0..10 {
            end_backup(&mut state, true, Some("locked"));
        }
        assert_eq!((state.fault(), state.rotation_fault()), (None, Some("locked".to_owned())));
        assert!(!state.backs_off(&task, now));

        end_backup(&mut state, false, Some("full"));
        assert_eq!(state.fault().as_deref(), Some("full"));
        assert!(state.backs_off(&task, now));
        assert!(!state.backs_off(&task, now + BACKOFF_FIRST));

        end_backup(&mut state, true, None);
        assert_eq!((state.fault(), state.rotation_fault()), (None, None));
    }
}
