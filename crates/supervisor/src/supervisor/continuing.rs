//! The operator's order to continue from one replica, after the loss of the quorum or in a fork.

use std::time::Duration;

use quorate_archive::{Catalog, RestorePlan};
use quorate_kv_api::generation::Phase;
use quorate_types::Instant;
use tracing::{error, warn};

use super::folder_state::{Disposal, FolderState};
use super::{KnownCluster, Step, Supervisor};
use crate::archive::comparison::Coverage;
use crate::archive::start::Continuation;
use crate::note::ReplicaNote;
use crate::report::DataState;
use crate::timing::REPORTS_WITHIN;

/// How far a replica is with making its data a new cluster.
pub(super) enum ContinuationStage {
    None,
    /// Its member is being closed. That may take long, and no report passes meanwhile.
    Closing(Box<ContinuationPlan>),
    /// Its reports make the others stop their writes.
    Announced {
        plan: Box<ContinuationPlan>,
        since: Instant,
    },
    Converting(Box<ContinuationPlan>),
    /// The reports of the new cluster begin with the next step.
    Converted,
    ReportedSince(Instant),
}

pub(super) struct ContinuationPlan {
    how: Continuation,
    /// The note of the new cluster.
    note: ReplicaNote,
    is_empty: bool,
    /// Whether the order rests on the lack of a leader.
    assumes_no_leader: bool,
    /// How long the replicas of its former cluster get to hear of it.
    notice: Duration,
}

impl ContinuationStage {
    /// Returns the note of a new cluster that is not complete yet.
    pub(super) fn note(&self) -> Option<&ReplicaNote> {
        match self {
            Self::Closing(plan) | Self::Announced { plan, .. } | Self::Converting(plan) => {
                Some(&plan.note)
            }
            _ => None,
        }
    }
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
            Ok(ContinuedData::Own(how)) => {
                warn!("continuing from the data of this replica as a new cluster");
                self.announce(how, step);
            }
            Ok(ContinuedData::Archived(how)) => {
                warn!("continuing from the archive, and giving up what it lacks");
                // The order accepts only the damage that the readiness has named.
                let is_damaged = self.archive.is_known_damaged();
                let as_far_as_intact = |plan| RestorePlan { index: 0, ..plan };
                let plan = self.archive.plan();
                let plan = if is_damaged { plan.map(as_far_as_intact) } else { plan };
                if self.forget_cluster(Disposal::Spare, step) {
                    self.begin_restore(plan, how, step);
                }
            }
            Err(cause) => error!(cause, "refusing to continue from this replica"),
        }
    }

    /// Returns whether the others may not have heard yet that this replica has continued. It does
    /// not close meanwhile: if they have a quorum, they would serve data that were given up.
    pub fn is_announcing_continuation(&self, now: Instant) -> bool {
        match self.continuation {
            ContinuationStage::None => false,
            ContinuationStage::ReportedSince(begun) => now < begun + REPORTS_WITHIN,
            _ => true,
        }
    }

    /// Returns whether it has taken an order, and has no new cluster yet.
    pub(super) fn is_continuing(&self) -> bool {
        self.continuation.note().is_some()
    }

    /// Begins the time for the reports of a cluster that the last step has opened.
    pub(super) fn begin_announcement(&mut self, now: Instant) {
        if matches!(self.continuation, ContinuationStage::Converted) {
            self.continuation = ContinuationStage::ReportedSince(now);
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
            return Ok(ContinuedData::Own(Continuation::after_loss_of(self.own.revision)));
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

    /// Closes the member, and lets the others know what is about to happen.
    pub(super) fn announce(&mut self, how: Continuation, step: &mut Step<'_>) {
        // A member that has never received anything has nothing to continue from.
        let is_blank = self.own.is_running() && self.own.index == 0;
        let is_side_of_fork =
            self.own.state == DataState::Diverged || self.is_forked_from_archive();
        let mut note =
            ReplicaNote { predecessors: self.note.predecessors.clone(), ..ReplicaNote::default() };
        let mut notice = Duration::ZERO;
        if self.own.knows_cluster() {
            note.add_predecessors([self.own.cluster]);
            notice = REPORTS_WITHIN;
        }
        if self.state.is_running()
            && !is_side_of_fork
            && let Ok(view) = step.host.view()
        {
            note.continued_index = view.consensus.applied.index.get();
        }
        let assumes_no_leader = !self.is_led(step.now) && !is_side_of_fork;
        let is_empty = self.own.is_empty() || (is_blank && self.put_aside(Disposal::Blank, step));
        let plan = Box::new(ContinuationPlan { how, note, is_empty, assumes_no_leader, notice });
        self.continuation = ContinuationStage::Closing(plan);
        // Its last report before the close must not let the others take the data for lost.
        self.update_own_report(None, step.now);
        self.change_state(FolderState::Closed, step);
    }

    /// Takes the next step of a continuation.
    pub(super) fn follow_continuation(&mut self, step: &mut Step<'_>) {
        use ContinuationStage::{Announced, Closing, Converting};
        let now = step.now;
        self.continuation = match std::mem::replace(&mut self.continuation, ContinuationStage::None)
        {
            Closing(plan) => Announced { plan, since: now },
            // They may have acknowledged writes before they heard of it.
            Announced { plan, .. } if plan.assumes_no_leader && self.is_led(now) => {
                return error!("refusing to continue from this replica: the cluster has a leader");
            }
            Announced { plan, since } if now >= since.max(self.awake_since) + plan.notice => {
                // A start after a crash then removes what there is of an empty cluster.
                let note = ReplicaNote { is_restoring: plan.is_empty, ..self.note.clone() };
                if !self.record(note, step) {
                    return;
                }
                step.host.begin_conversion(plan.how, plan.is_empty);
                Converting(plan)
            }
            Converting(plan) => match step.host.take_conversion_result() {
                None => Converting(plan),
                Some(Ok(())) => return self.open_continued(*plan, step),
                Some(Err(cause)) => return error!(cause, "cannot continue from this replica"),
            },
            other => other,
        };
    }

    /// Makes the replica the only member of the cluster that its folder now has.
    fn open_continued(&mut self, plan: ContinuationPlan, step: &mut Step<'_>) {
        self.moved.clear();
        self.known = KnownCluster::default();
        self.directory.forget_verdict();
        self.own.tip = None;
        self.own.generation = plan.how.generation;
        // As the only proven replica it would keep the others from voting before the claim.
        self.own.ready_ms = None;
        if self.record(plan.note, step) {
            self.open_stored(step);
        }
        self.continuation = ContinuationStage::Converted;
        self.update_own_report(None, step.now);
    }
}

#[cfg(test)]
mod tests {
    use quorate_kv_api::generation::Phase;

    use super::super::cases::TestReplica;
    use crate::archive::cases::OWN;

    /// Returns a replica without a quorum that has just taken the order.
    fn ordered() -> TestReplica {
        let mut replica = TestReplica::voter(Phase::Open).archive("none").with_volume();
        replica.run_for(10);
        replica.host.has_order = true;
        replica.run_for(0);
        replica
    }

    #[test]
    fn the_others_hear_of_a_continuation_before_during_and_after_its_conversion() {
        let mut replica = ordered();
        replica.host.is_converting = true;
        for (seconds, actions) in [(2, ""), (1, "continue"), (60, "continue")] {
            assert!(replica.run_for(seconds).is_disputed);
            assert_eq!(replica.actions(), actions);
            assert_eq!(replica.supervisor.own.predecessors, [OWN]);
            assert!(replica.supervisor.note.predecessors.is_empty());
        }
        replica.host.is_converting = false;
        replica.run_for(0);
        assert_eq!(replica.supervisor.note.predecessors, [OWN]);
        replica.block_for(20);
        replica.run_for(2);
        assert!(replica.is_announcing());
        replica.run_for(1);
        assert!(!replica.is_announcing());
    }

    #[test]
    fn a_slow_close_does_not_shorten_the_announcement() {
        let mut replica = ordered();
        replica.block_for(20);
        replica.run_for(2);
        assert_eq!(replica.actions(), "");
        replica.run_for(1);
        assert_eq!(replica.actions(), "continue");
    }

    #[test]
    fn an_order_is_dropped_if_the_voters_return_first() {
        let mut replica = ordered().led();
        assert!(replica.run_for(10).readiness.is_ready());
        assert_eq!(replica.actions(), "");
        assert!(replica.supervisor.own.predecessors.is_empty());
    }
}
