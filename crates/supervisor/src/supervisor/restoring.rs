//! How replicas start from their archive, and leave a cluster that it has outlasted.

use std::time::Duration;

use quorate_archive::{Catalog, RestorePlan};
use quorate_kv_api::generation::{Generation, Phase};
use quorate_types::Instant;
use tracing::info;

use super::folder_state::{Disposal, FolderState};
use super::{KnownCluster, Step, Supervisor};
use crate::archive::ownership::Standing;
use crate::archive::start::{ArchiveEnd, Continuation};
use crate::host::ArchiveTask;
use crate::note::ReplicaNote;
use crate::readiness::WaitCause;
use crate::report::{Report, RestoreStage};
use crate::timing::FRESH;

impl Supervisor {
    /// Takes a step towards a cluster. The replica is empty, and knows of none.
    ///
    /// It starts only from an archive that is empty, complete or sealed. Otherwise the former
    /// cluster may merely be cut off, and have newer writes.
    pub(super) fn start_from_archive(&mut self, step: &mut Step<'_>) -> WaitCause {
        let now = step.now;
        let offered_since = self.archive.offered_since.take().unwrap_or(now);
        let catalog = match self.usable_catalog() {
            Ok(catalog) => catalog,
            Err(cause) => return WaitCause::Archive { cause },
        };
        let how = match self.archive.end() {
            ArchiveEnd::Complete => Continuation::without_loss(catalog),
            ArchiveEnd::Sealed => Continuation::after_seal(catalog),
            ArchiveEnd::Open => return self.advice_beside_open_archive(now),
        };
        if catalog.is_blank()
            && let Some(cause) = self.objection_to_creation()
        {
            return cause;
        }
        let plan = self.archive.plan();
        if !self.archive.backs_off(&ArchiveTask::Restore(plan, how), now) {
            self.archive.is_offering = true;
            self.archive.offered_since = Some(offered_since);
            if self.restores_first(offered_since, plan.is_some(), now) {
                self.begin_restore(plan, how, step);
            }
        }
        self.restore_wait()
    }

    /// Returns whether this replica restores, and the others join it.
    ///
    /// The archive claim decides between two restored clusters. This only saves the work of one.
    fn restores_first(&self, offered_since: Instant, has_backup: bool, now: Instant) -> bool {
        let wait =
            if has_backup && self.has_asked_first_replicas() { OFFER_TIME } else { LISTED_WITHIN };
        let goes_first = |other: &Report| {
            let offers_earlier =
                other.restore == RestoreStage::Offered && other.address < self.own.address;
            // Replicas that have returned with their folders need no restore.
            let may_elect =
                other.has_usable_data() && now < offered_since + self.election_time() * 2;
            !other.is_stopping() && (other.is_restoring() || offers_earlier || may_elect)
        };
        now >= offered_since + wait && !self.directory.fresh(now).any(goes_first)
    }

    /// Cancels a running restore if another cluster has begun to serve.
    pub(super) fn follow_restore(&self, step: &mut Step<'_>) -> WaitCause {
        let now = step.now;
        let serves = |other: &Report| {
            let is_old_copy = other.generation.is_open() && self.is_in_archive(other, now);
            other.leads() && !other.is_stopping() && !is_old_copy && !self.is_replaced(other, now)
        };
        if self.led_reports(now).any(serves) {
            step.host.cancel_archive_task();
        }
        self.restore_wait()
    }

    /// Lets the folder be opened after a restore, or be emptied again.
    pub(super) fn end_restore(&mut self, has_succeeded: bool, step: &mut Step<'_>) {
        self.record(ReplicaNote { is_restoring: !has_succeeded, ..self.note.clone() }, step);
        self.change_state(FolderState::Closed, step);
    }

    /// Becomes an empty replica if its cluster is replaced, or has no quorum and is archived.
    pub(super) fn leave_ended_generation(&mut self, step: &mut Step<'_>) {
        let now = step.now;
        // The leader of an open generation first stops the writes of all, by superseding it.
        let stops_writes_first =
            self.own.leads() && self.own.generation.is_open() && self.archive.catalog().is_some();
        if !self.own.knows_cluster() || stops_writes_first {
            return;
        }
        if let Some(disposal) = self.disposal_after_end(now) {
            info!(generation = self.own.generation.number, "leaving a cluster that has ended");
            self.forget_cluster(disposal, step);
        } else if self.is_stranded(now)
            && let Some(plan) = self.archive.plan()
        {
            self.archive.offer(ArchiveTask::Verify(plan), step.host, now);
        }
    }

    /// Returns what becomes of the replica's data if its cluster has ended; else `None`.
    ///
    /// It has ended if another cluster has replaced it. Without a quorum it has also ended once
    /// this replica has read the archive to its end. The data are kept for good unless all
    /// their writes are known to be elsewhere.
    pub(super) fn disposal_after_end(&self, now: Instant) -> Option<Disposal> {
        if self.gives_way_to_other_restore(now) {
            return Some(Disposal::Archived);
        }
        if self.is_left_by_restorer(now) {
            return Some(Disposal::Spare);
        }
        let trusts_backup = !self.own.has_usable_data() || self.archive.is_plan_verified();
        let has_ended =
            self.is_replaced(&self.own, now) || (self.is_stranded(now) && trusts_backup);
        if !has_ended {
            return None;
        }
        let may_differ = self.own.generation.phase() == Phase::Superseded || self.note.is_diverged;
        if may_differ || !self.is_in_archive(&self.own, now) {
            return Some(Disposal::Keep);
        }
        Some(Disposal::Archived)
    }

    /// Returns whether the replica has joined a restored cluster whose only voter has then given
    /// way to another one. That one waits for this replica before it serves.
    fn is_left_by_restorer(&self, now: Instant) -> bool {
        let own = self.own.generation;
        let has_voter = self.of_cluster(FRESH, now).any(Report::is_voter);
        let leads_other = |other: &Report| {
            other.leads() && other.cluster != self.own.cluster && other.generation == own
        };
        own.phase() == Phase::Frozen
            && self.is_stuck(now)
            && !has_voter
            && self.directory.fresh(now).any(leads_other)
    }

    /// Returns whether its cluster has had the time to elect a leader, has not, and is in the
    /// archive. A claiming cluster gets longer, because its put may still arrive.
    fn is_stranded(&self, now: Instant) -> bool {
        let wait = if !self.own.has_member() {
            Duration::ZERO
        } else if self.own.generation.phase() == Phase::Claiming {
            CLAIM_ARRIVES_WITHIN
        } else {
            self.election_time()
        };
        !self.is_led(now)
            && self.archive.listed_from >= self.leaderless_since() + wait
            && self.is_in_archive(&self.own, now)
    }

    /// Puts the data aside. Returns whether the replica is empty afterwards, and knows no cluster.
    pub(super) fn forget_cluster(&mut self, disposal: Disposal, step: &mut Step<'_>) -> bool {
        let is_empty = matches!(self.state, FolderState::Empty) || self.put_aside(disposal, step);
        if !is_empty || !self.record(ReplicaNote::default(), step) {
            return false;
        }
        self.known = KnownCluster::default();
        self.archive.proposed = None;
        self.own.generation = Generation::default();
        self.own.ready_ms = None;
        self.draw_nonce(step);
        self.update_own_report(None, step.now);
        true
    }

    /// Begins to fill the folder from the archive, or with an empty cluster.
    pub(super) fn begin_restore(
        &mut self,
        plan: Option<RestorePlan>,
        how: Continuation,
        step: &mut Step<'_>,
    ) {
        assert!(matches!(self.state, FolderState::Empty), "a backup is restored over data");
        assert!(!how.generation.is_open(), "a restored cluster writes without an archive claim");
        if !self.record(ReplicaNote { is_restoring: true, ..ReplicaNote::default() }, step) {
            return;
        }
        match plan {
            Some(plan) => info!(backup = %plan.backup, plan.revision, "restoring from the archive"),
            None => info!("creating the cluster"),
        }
        self.archive.begin(ArchiveTask::Restore(plan, how), step.host, step.now);
    }

    fn restore_wait(&self) -> WaitCause {
        let cause = match self.archive.fault() {
            Some(fault) => format!("cannot restore: {fault}"),
            None => "starting from the archive".to_owned(),
        };
        WaitCause::Archive { cause }
    }

    /// Returns the catalog, unless it cannot be read or is of another service.
    pub(super) fn usable_catalog(&self) -> Result<&Catalog, String> {
        match self.archive.list_fault.clone().or(self.archive_conflict(Standing::default())) {
            Some(fault) => Err(format!("cannot use the archive: {fault}")),
            None => self.archive.catalog().ok_or("reading the archive".to_owned()),
        }
    }

    /// Returns why the replica may not create a cluster beside an empty archive. One may exist that
    /// has not claimed the archive yet.
    fn objection_to_creation(&self) -> Option<WaitCause> {
        if !self.settings.may_create {
            return Some(WaitCause::CreationForbidden);
        }
        let Some(missing) = self.missing_for_creation() else {
            return self.creation_objection.clone();
        };
        Some(self.refusal().unwrap_or(WaitCause::Bootstrap { missing: vec![missing] }))
    }

    fn missing_for_creation(&self) -> Option<String> {
        let listed = &self.listing.addresses;
        let voters = self.wish(None).voters;
        // Replicas with the data on their volumes may be about to start.
        if listed.len() < voters && !self.settings.is_without_volume {
            return Some(format!("{} of {voters} replicas are listed", listed.len()));
        }
        if !self.is_listed() {
            return Some("this replica is not listed yet".to_owned());
        }
        let needed = if self.listing.is_ordered { self.first_addresses() } else { listed.clone() };
        let mut others = needed.iter().filter(|address| !self.is_own(address));
        others.find_map(|address| match self.directory.outcome(address) {
            Some(Ok(_)) => None,
            Some(Err(failure)) => Some(failure.text()),
            None => Some(format!("{address} has not responded")),
        })
    }

    pub(super) fn has_asked_first_replicas(&self) -> bool {
        let is_asked =
            |address: &String| self.is_own(address) || self.directory.outcome(address).is_some();
        self.is_listed() && self.first_addresses().iter().all(is_asked)
    }

    pub(super) fn is_listed(&self) -> bool {
        self.listing.addresses.iter().any(|address| self.is_own(address))
    }
}

/// The time within which replicas that start together hear of each other.
const OFFER_TIME: Duration = Duration::from_millis(400);

/// The time within which a source lists them.
const LISTED_WITHIN: Duration = Duration::from_secs(2);

/// An archive claim that was sent has arrived within this time, or else an operator may be needed.
const CLAIM_ARRIVES_WITHIN: Duration = Duration::from_secs(20);

#[cfg(test)]
mod tests {
    use Phase::{Claiming, Forked, Frozen, Open};

    use super::super::cases::TestReplica;
    use super::*;

    #[test]
    fn an_empty_replica_starts_only_from_an_archive_that_is_empty_complete_or_sealed() {
        for (archive, actions, readiness) in [
            ("", "create", "starting from the archive"),
            ("own 3 final", "restore", "starting from the archive"),
            ("own 3 log=a closed", "restore", "starting from the archive"),
            ("own 3 log=a sealed", "restore", "starting from the archive"),
            ("own 3 log=a", "", "give up all writes after revision 100"),
            ("own 3 backup", "", "give up all writes after revision 100"),
            ("own 3 final other 4", "", "give up all writes after revision 100"),
            ("own 3", "", "give up all data"),
            ("renamed 3 final", "", "it belongs to the service"),
            ("fails", "", "cannot use the archive"),
        ] {
            let mut replica = TestReplica::empty().alone().archive(archive);
            let found = replica.run_for(10).readiness.to_string();
            assert!(found.contains(readiness), "{archive}: {found}");
            assert_eq!(replica.actions(), actions, "{archive}");
        }
    }

    #[test]
    fn a_cluster_is_created_only_if_no_listed_replica_may_have_one() {
        let mut beside_silent_ones = TestReplica::empty().archive("");
        let readiness = beside_silent_ones.run_for(10).readiness.to_string();
        assert_eq!(readiness, "waiting: there is no cluster yet: b is down");

        let mut forbidden = TestReplica::empty().alone().archive("");
        forbidden.supervisor.settings.may_create = false;
        assert!(forbidden.run_for(10).readiness.to_string().contains("forbid creating"));
        assert_eq!(beside_silent_ones.actions() + &forbidden.actions(), "");
    }

    #[test]
    fn a_member_without_a_quorum_gives_up_its_data_only_for_an_archive_that_has_ended() {
        for (phase, archive, seconds, actions) in [
            (Frozen, "own 3 final", 3, ""),
            (Frozen, "own 3 final", 10, "verify, put aside, restore"),
            // Its put of the next claim may still arrive.
            (Claiming, "own 3 final", 19, ""),
            (Claiming, "own 3 final", 30, "verify, put aside, restore"),
            (Open, "own 3 backup", 60, ""),
            (Open, "other 4", 1, "put aside"),
            (Open, "forced 4", 1, "keep aside"),
            (Open, "foreign 4", 60, ""),
            // Its log is `aaaaaaaaa`.
            (Open, "own 3 log=aaaaaaaaaa closed", 10, "verify, put aside, restore"),
            (Open, "own 3 log=aaa sealed", 5, "keep aside, restore"),
            (Open, "own 3 log=aaab closed", 60, ""),
            (Open, "own 3 log=aaab closed other 4", 60, ""),
            (Forked, "own 3 log=aaab closed other 4", 60, ""),
            (Frozen, "fails", 60, ""),
        ] {
            let mut replica = TestReplica::voter(phase).archive(archive);
            replica.run_for(seconds);
            assert_eq!(replica.actions(), actions, "{phase:?}, {archive}, {seconds} s");
        }
    }

    #[test]
    fn a_later_final_backup_does_not_stand_for_writes_that_were_given_up() {
        for (archive, actions) in
            [("other 4 final", "put aside, restore"), ("forced 4 final", "keep aside, restore")]
        {
            // The listing has to be newer than the opening of the member.
            let mut replica = TestReplica::voter(Open).archive("fails");
            replica.run_for(1);
            let mut replica = replica.archive(archive);
            replica.run_for(5);
            assert_eq!(replica.actions(), actions, "{archive}");
        }
    }
}
