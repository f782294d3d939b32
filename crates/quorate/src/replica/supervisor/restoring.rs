//! How replicas start from their archive, and leave a cluster that it has outlasted.

use std::time::Duration;

use quorate_archive::{BackupName, Catalog};
use quorate_kv_api::generation::{Generation, Phase};
use quorate_types::Instant;
use tracing::{info, warn};

use super::state::{Disposal, FolderState};
use super::{KnownCluster, Step, Supervisor};
use crate::replica::host::ArchiveTask;
use crate::replica::readiness::WaitCause;
use crate::replica::report::{DataState, ReplicaNote, Report};
use crate::tools::successor::Continuation;

impl Supervisor {
    /// Takes a step towards a cluster. The replica is empty, and knows of none.
    pub(super) fn start_from_archive(&mut self, step: &mut Step<'_>) -> WaitCause {
        let now = step.now;
        let offered = self.archive.offered.take().unwrap_or(now);
        let catalog = match self.usable_catalog() {
            Ok(_) if !self.archive.is_complete() => return self.no_final_backup(now),
            Ok(catalog) => catalog,
            Err(cause) => return WaitCause::Archive { cause },
        };
        if let Some(cause) = catalog.is_blank().then(|| self.objection_to_creation()).flatten() {
            return cause;
        }
        let backup = self.archive.newest_intact();
        let how = continuation(catalog, false);
        let is_asked = |it: &String| self.is_own(it) || self.directory.outcome(it).is_some();
        let is_informed = self.listing.addresses.iter().any(|address| self.is_own(address))
            && self.first_addresses().iter().all(is_asked);
        let wait = if backup.is_some() && is_informed { OFFER_TIME } else { LISTED_WITHIN };
        if !self.archive.backs_off(&ArchiveTask::Restore(backup, how), now) {
            self.own.may_restore = true;
            self.archive.offered = Some(offered);
            // The claim decides between two restores. This only saves their work.
            let goes_first = |it: &Report| {
                it.is_restoring
                    || it.may_restore && it.address < self.own.address
                    || it.has_usable_data() && now < offered + self.election_time() * 2
            };
            if now >= offered + wait
                && !self.directory.fresh(now).filter(|it| !it.is_leaving).any(goes_first)
            {
                self.begin_restore(backup, how, step);
            }
        }
        self.restore_wait()
    }

    /// Ends a restore that has become useless.
    pub(super) fn follow_restore(&self, step: &mut Step<'_>) -> WaitCause {
        let serves = |it: &Report| {
            let is_old_copy = it.generation.is_open() && self.is_in_archive(it, step.now);
            it.leads() && !it.is_leaving && !is_old_copy && !self.is_replaced(it, step.now)
        };
        if self.led(step.now).any(serves) {
            step.host.cancel_archive_task();
        }
        self.restore_wait()
    }

    /// Lets the folder be opened, or be emptied again.
    pub(super) fn end_restore(&mut self, has_succeeded: bool, step: &mut Step<'_>) {
        self.record(ReplicaNote { is_restoring: !has_succeeded, ..self.note.clone() }, step);
        self.turn(FolderState::Closed, step);
    }

    /// Says what a start from the archive would lose.
    pub(super) fn no_final_backup(&self, now: Instant) -> WaitCause {
        let catalog = match self.usable_catalog() {
            Ok(catalog) => catalog,
            Err(cause) => return WaitCause::Archive { cause },
        };
        let is_restored = self.directory.fresh(now).any(|report| report.is_restoring);
        let is_complete = self.archive.is_complete() && !catalog.is_blank();
        if now < self.started + self.election_time() || is_restored || is_complete {
            return WaitCause::Joining;
        }
        if let Some(cause) = self.doubt(&self.first_addresses()) {
            return WaitCause::Unreachable { cause: format!("no leader is reached: {cause}") };
        }
        let mut loss = self.archive.newest_intact().map_or("all data".to_owned(), |backup| {
            let minutes = catalog.time.saturating_sub(backup.time) / 60;
            format!(
                "all writes after revision {}, which was saved {minutes} min ago",
                backup.revision
            )
        });
        loss.extend(self.archive.fault().map(|fault| format!(" ({fault})")));
        WaitCause::NoFinalBackup { loss, order: self.settings.order.clone() }
    }

    /// Follows the operator's order to continue. Returns how the replica's own data do that;
    /// `None` if it has begun to restore newer ones.
    pub(super) fn continue_archive(
        &mut self,
        step: &mut Step<'_>,
    ) -> Result<Option<Continuation>, String> {
        let has_data = self.own.member != 0
            && !self.own.is_half_fetched
            && (self.own.index > 0 || self.own.state() == DataState::Closed);
        let is_foreign = self.archive_conflict(self.own.cluster, self.own.generation).is_some();
        let is_unused = is_foreign || self.archive.catalog().is_some_and(Catalog::is_blank);
        if !self.has_archive() || has_data && is_unused {
            return Ok(Some(Continuation::default()));
        }
        let backup = self.archive.newest_intact();
        let is_complete = self.archive.is_complete();
        let is_older = self.state.running().is_some()
            && backup.is_some_and(|it| it.revision > self.archive.revision);
        let catalog = self.usable_catalog()?;
        if has_data && !is_older {
            return Ok(Some(continuation(catalog, true)));
        }
        let how = continuation(catalog, !is_complete);
        warn!("continuing from the archive, and giving up what it lacks");
        if self.forget_cluster(Disposal::Keep, step) {
            self.begin_restore(backup, how, step);
        }
        Ok(None)
    }

    /// Becomes an empty replica if its cluster is replaced, or has no quorum and a final backup.
    pub(super) fn leave_ended_generation(&mut self, step: &mut Step<'_>) {
        let now = step.now;
        // The leader of an open generation first stops the writes of all.
        if self.own.cluster == 0
            || self.own.leads() && self.own.generation.is_open() && self.archive.catalog().is_some()
        {
            return;
        }
        if let Some(disposal) = self.archived_disposal(now) {
            info!(generation = self.own.generation.number, "leaving a cluster that has ended");
            self.forget_cluster(disposal, step);
        } else if let Some(backup) = self.archive.newest_intact().filter(|_| self.is_stranded(now))
        {
            self.archive.offer(ArchiveTask::Verify(backup), step);
        }
    }

    /// Returns what becomes of its data if its cluster has ended.
    pub(super) fn archived_disposal(&self, now: Instant) -> Option<Disposal> {
        if self.gives_way(now) {
            return Some(Disposal::Archived);
        }
        let is_verified =
            !self.own.has_usable_data() || self.archive.verified == self.archive.newest_intact();
        (self.is_replaced(&self.own, now) || self.is_stranded(now) && is_verified).then_some(())?;
        let may_differ = self.own.generation.phase() == Phase::Superseded || self.note.is_diverged;
        Some(if self.is_in_archive(&self.own, now) && !may_differ {
            Disposal::Archived
        } else {
            Disposal::Keep
        })
    }

    /// Returns whether its cluster has had the time to elect a leader, and is in the archive.
    fn is_stranded(&self, now: Instant) -> bool {
        let wait = match self.own.generation.phase() {
            _ if self.own.member == 0 => Duration::ZERO,
            Phase::Claiming => CLAIM_TIME_MAX,
            _ => self.election_time(),
        };
        let led = self.known.led.unwrap_or(self.started);
        !self.is_led(now)
            && self.archive.listed.0 >= led + wait
            && self.is_in_archive(&self.own, now)
    }

    /// Returns whether the replica is empty afterwards, and knows no cluster.
    fn forget_cluster(&mut self, disposal: Disposal, step: &mut Step<'_>) -> bool {
        let is_empty = matches!(self.state, FolderState::Empty) || self.put_aside(disposal, step);
        if !is_empty || !self.record(ReplicaNote::default(), step) {
            return false;
        }
        self.known = KnownCluster::default();
        self.archive.proposed = None;
        self.own.generation = Generation::default();
        self.own.ready_ms = None;
        self.draw_nonce(step);
        self.describe(None, step.now);
        true
    }

    fn begin_restore(
        &mut self,
        backup: Option<BackupName>,
        how: Continuation,
        step: &mut Step<'_>,
    ) {
        assert!(matches!(self.state, FolderState::Empty), "a backup is restored over data");
        assert!(!how.generation.is_open(), "a restored cluster writes without a claim");
        if self.record(ReplicaNote { is_restoring: true, ..ReplicaNote::default() }, step) {
            self.has_created = backup.is_none();
            match backup {
                Some(backup) => info!(%backup, "restoring from the archive"),
                None => info!("creating the cluster"),
            }
            self.archive.begin(ArchiveTask::Restore(backup, how), step);
        }
    }

    fn restore_wait(&self) -> WaitCause {
        let cause = self.archive.fault().map(|fault| format!("cannot restore: {fault}"));
        WaitCause::Archive { cause: cause.unwrap_or("starting from the archive".to_owned()) }
    }

    fn usable_catalog(&self) -> Result<&Catalog, String> {
        match self.archive.list_fault.clone().or(self.archive_conflict(0, Generation::default())) {
            Some(fault) => Err(format!("cannot use the archive: {fault}")),
            None => self.archive.catalog().ok_or("reading the archive".to_owned()),
        }
    }

    /// Returns why a cluster may exist that has not claimed the empty archive yet.
    fn objection_to_creation(&self) -> Option<WaitCause> {
        if !self.settings.may_create {
            return Some(WaitCause::CreationForbidden);
        }
        let listed = &self.listing.addresses;
        let objection = |address: &String| match self.directory.outcome(address) {
            Some(outcome) => outcome.as_ref().err().map(|cause| cause.text()),
            None => Some(format!("{address} has not responded")),
        };
        let voters = self.wish(None).voters;
        let needed = if self.listing.is_ordered { self.first_addresses() } else { listed.clone() };
        let missing = match listed.iter().any(|address| self.is_own(address)) {
            // Replicas with the data on their volumes may be about to start.
            _ if listed.len() < voters && !self.settings.is_without_volume => {
                format!("{} of {voters} replicas are listed", listed.len())
            }
            true => needed.iter().filter(|it| !self.is_own(it)).find_map(objection)?,
            false => "this replica is not listed yet".to_owned(),
        };
        self.refusal().or(Some(WaitCause::Bootstrap { missing: vec![missing] }))
    }
}

/// Returns how a new cluster continues the last generation.
fn continuation(catalog: &Catalog, has_loss: bool) -> Continuation {
    let number = catalog.generation();
    let last = catalog.claim.as_ref().map(super::generations::opened_by).unwrap_or_default();
    let given_up = if has_loss { number } else { last.given_up };
    Continuation {
        generation: Generation { number, given_up, ..last }.in_phase(Phase::Frozen),
        lost_after: has_loss.then(|| catalog.revision()),
    }
}

/// The time within which replicas that start together hear of each other.
const OFFER_TIME: Duration = Duration::from_millis(400);
/// The time within which a source lists them.
const LISTED_WITHIN: Duration = Duration::from_secs(2);
/// A claim that was sent has arrived within this time, or else an operator may be needed.
const CLAIM_TIME_MAX: Duration = Duration::from_secs(20);
