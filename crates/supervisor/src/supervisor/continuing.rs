//! The operator's order to continue from one replica, after the loss of the quorum or in a fork.

use quorate_archive::{Catalog, RestorePlan};
use quorate_kv_api::generation::Phase;
use quorate_types::Instant;
use tracing::{error, warn};

use super::folder_state::{Disposal, FolderState};
use super::{KnownCluster, Step, Supervisor};
use crate::archive::comparison::Coverage;
use crate::archive::start::Continuation;
use crate::host::NewMember;
use crate::note::ReplicaNote;
use crate::report::{DataState, RestoreStage};
use crate::timing::REPORTS_WITHIN;

/// The reports by which the others learn of a continuation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Announcement {
    None,
    /// They begin with the next step. The present one converts the data, which may take long.
    Due,
    Since(Instant),
}

/// The data from which a replica continues.
enum ContinuedData {
    Own(Continuation),
    /// What is intact of the archive, because the replica has no data, or older ones.
    Archived(Continuation),
}

impl Supervisor {
    /// Carries out the order, or logs why it is refused.
    pub(super) fn continue_from_here(&mut self, step: &mut Step<'_>) {
        match self.check_order(step.now).and_then(|()| self.data_to_continue()) {
            Ok(ContinuedData::Own(how)) => self.force_new_cluster(how, step),
            Ok(ContinuedData::Archived(how)) => {
                warn!("continuing from the archive, and giving up what it lacks");
                // The order accepts only the damage that the readiness has named.
                let is_damaged = self.archive.is_known_damaged();
                let as_far_as_intact = |plan| RestorePlan { index: 0, ..plan };
                let plan = self.archive.plan();
                let plan = if is_damaged { plan.map(as_far_as_intact) } else { plan };
                if self.forget_cluster(Disposal::Keep, step) {
                    self.begin_restore(plan, how, step);
                }
            }
            Err(cause) => error!(cause, "refusing to continue from this replica"),
        }
    }

    /// Returns whether the others may not have heard yet that this replica has continued. It does
    /// not close meanwhile: if they have a quorum, they would serve data that were given up.
    pub fn is_announcing_continuation(&self, now: Instant) -> bool {
        match self.announcement {
            Announcement::None => false,
            Announcement::Due => true,
            Announcement::Since(begun) => now < begun + REPORTS_WITHIN,
        }
    }

    /// Begins the time for the reports of a continuation that the last step has made.
    pub(super) fn begin_announcement(&mut self, now: Instant) {
        if self.announcement == Announcement::Due {
            self.announcement = Announcement::Since(now);
        }
    }

    /// Refuses an order that would lose more writes than necessary, or create two clusters.
    fn check_order(&self, now: Instant) -> Result<(), String> {
        // The operator has chosen this side of a fork, although the other one may have a leader.
        if self.own.state == DataState::Diverged {
            return Ok(());
        }
        let has_lost_lease = self.lacks_lease(now)
            && (!self.has_archive() || self.archive_fault_at_leader(now).is_some());
        let is_stuck = self.has_lost_archive() || self.is_forked_from_archive() || has_lost_lease;
        if self.is_led(now) && !is_stuck {
            return Err("the cluster has a leader".to_owned());
        }
        // No write follows the end of a generation, but the log still grows.
        let has_all_writes = self.state.is_running()
            && self.own.generation.phase() == Phase::Forked
            && self.archive.applied_generation == self.own.generation;
        if let Some(survivor) = self.survivor(now).filter(|_| !has_all_writes)
            && survivor.address != self.own.address
            && (survivor.term, survivor.index) > (self.own.term, self.own.index)
        {
            return Err(format!("{} has newer data", survivor.name));
        }
        if matches!(self.own.state, DataState::Rejected { .. }) {
            return Err("its data are of no use".to_owned());
        }
        if self.own.is_half_fetched && !self.has_archive() {
            return Err("it has only a part of the data".to_owned());
        }
        match self.continuer(now) {
            Some(other) => Err(format!("{} has the order already", other.name)),
            None => Ok(()),
        }
    }

    /// Chooses between the replica's own data and its archive.
    fn data_to_continue(&self) -> Result<ContinuedData, String> {
        // The log of a closed member is unknown.
        let may_have_log = self.own.index > 0 || self.own.state == DataState::Closed;
        let has_data = self.own.has_member() && !self.own.is_half_fetched && may_have_log;
        let is_archive_unused = self.own_archive_conflict().is_some()
            || self.archive.catalog().is_some_and(Catalog::is_blank);
        if !self.has_archive() || (has_data && is_archive_unused) {
            return Ok(ContinuedData::Own(Continuation::default()));
        }
        let catalog = self.usable_catalog()?;
        let is_archive_newer = self.state.is_running()
            && self.archive.plan().is_some_and(|plan| plan.revision > self.archive.revision);
        // In a fork, the order chooses this side, unless that has no writes of its own.
        let has_own_writes =
            self.is_forked_from_archive() && self.own_coverage() != Coverage::Whole;
        if has_data && (has_own_writes || !is_archive_newer) {
            return Ok(ContinuedData::Own(Continuation::with_loss(catalog)));
        }
        if self.archive.is_complete() {
            Ok(ContinuedData::Archived(Continuation::without_loss(catalog)))
        } else {
            Ok(ContinuedData::Archived(Continuation::with_loss(catalog)))
        }
    }

    /// Makes the replica the only member of a new cluster, which has its data.
    fn force_new_cluster(&mut self, how: Continuation, step: &mut Step<'_>) {
        warn!("continuing from the data of this replica as a new cluster");
        let was_empty = self.own.is_empty();
        // A member that has never received anything has nothing to continue from.
        let was_blank = self.own.is_running() && self.own.index == 0;
        let mut note =
            ReplicaNote { predecessors: self.note.predecessors.clone(), ..ReplicaNote::default() };
        if self.own.knows_cluster() {
            note.add_predecessors([self.own.cluster]);
        }
        // Its last report before the close must not let the others take the data for lost.
        self.own.restore = RestoreStage::Running;
        self.change_state(FolderState::Closed, step);
        self.moved.clear();
        self.known = KnownCluster::default();
        self.directory.forget_verdict();
        self.own.tip = None;
        self.own.generation = how.generation;
        // As the only proven replica it would keep the others from voting before the claim.
        self.own.ready_ms = None;
        if was_empty || (was_blank && self.put_aside(Disposal::Blank, step)) {
            if self.record(note, step) {
                self.open_empty_cluster(step);
            }
        } else if let Err(cause) = step.host.force_new_cluster(how) {
            error!(cause, "cannot continue from this replica");
        } else if self.record(note, step) {
            self.open_stored(step);
        }
        self.announcement = Announcement::Due;
        self.update_own_report(None, step.now);
    }

    fn open_empty_cluster(&mut self, step: &mut Step<'_>) {
        let new = NewMember::Alone {
            name: self.settings.name.clone(),
            address: self.settings.address.clone(),
            token: step.host.draw(),
        };
        let member = step.host.identify(&new).expect("it is the member of its own cluster");
        self.open_member(member, Some(&new), step);
    }
}

#[cfg(test)]
mod tests {
    use quorate_kv_api::generation::Phase;

    use super::super::cases::TestReplica;

    #[test]
    fn a_slow_conversion_does_not_shorten_the_announcement() {
        let mut replica = TestReplica::voter(Phase::Open).archive("none").with_volume();
        replica.run_for(10);
        replica.host.has_order = true;
        replica.run_for(0);
        assert_eq!(replica.actions(), "continue");
        replica.block_for(20);
        assert!(replica.is_announcing());
        replica.run_for(2);
        assert!(replica.is_announcing());
        replica.run_for(1);
        assert!(!replica.is_announcing());
    }
}
