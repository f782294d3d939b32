//! Opens the member of a replica's folder, watches it, and gives up data that are of no use.

use quorate_types::Instant;
use quorate_types::lineage::Relation;
use tracing::{error, info, warn};

use super::folder_state::{Disposal, FolderState};
use super::{Step, Supervisor};
use crate::host::{DataFault, MemberView, NewMember, StoredMember};
use crate::note::ReplicaNote;
use crate::readiness::WaitCause;
use crate::report::Report;
use crate::timing::FRESH;

impl Supervisor {
    /// Takes the next step with the folder. Returns what the replica waits for, if that is more
    /// than a leader.
    pub(super) fn tend_folder(&mut self, step: &mut Step<'_>) -> Option<WaitCause> {
        self.archive.is_offering = false;
        if self.is_continuing() {
            self.follow_continuation(step);
            return Some(WaitCause::Joining);
        }
        if self.archive.is_restoring() {
            return Some(self.follow_restore(step));
        }
        if self.fault.as_ref().is_some_and(|fault| step.now < fault.next_attempt) {
            return None;
        }
        if self.own.is_stopping() {
            if self.may_have_closed_copy() {
                self.open_stored(step);
            }
            return None;
        }
        // The order is checked against what the others say, so it waits for their reports.
        let has_heard_others = step.now >= self.awake_since + self.election_time();
        if has_heard_others && (step.host.take_order() || self.gives_own_order(step)) {
            self.continue_from_here(step);
            return self.is_continuing().then_some(WaitCause::Joining);
        }
        self.leave_ended_generation(step);
        self.follow_successor_cluster(step);
        if self.note.is_restoring && matches!(self.state, FolderState::Closed) {
            self.open_stored(step);
        }
        match self.state {
            FolderState::Closed => self.open_stored(step),
            FolderState::Running(_) => self.check_running(step),
            FolderState::Rejected { since, is_removed } => {
                self.give_up_rejected(since, is_removed, step)
            }
            FolderState::Diverged => self.leave_fork(step),
            FolderState::Empty => return self.fill_empty(step),
        }
        None
    }

    /// Returns whether the last copy of the data may be in a closed folder that ends with the
    /// replica. A stopping replica then goes on trying to open its member.
    pub(super) fn may_have_closed_copy(&self) -> bool {
        self.settings.is_without_volume
            && self.note.cluster != 0
            && matches!(self.state, FolderState::Closed)
    }

    /// Returns the state of the running member, and closes one that has stopped.
    pub(super) fn look_at_member(&mut self, step: &mut Step<'_>) -> Option<MemberView> {
        if !self.state.is_running() {
            return None;
        }
        let view = step.host.view();
        self.read_lineage(step);
        match view {
            Ok(view) => Some(view),
            Err(fault) => {
                self.note_data_fault(fault, step);
                None
            }
        }
    }

    /// Reads a closed folder, and opens its member if it has one that may run.
    pub(super) fn open_stored(&mut self, step: &mut Step<'_>) {
        match step.host.stored() {
            // The restore has not ended, so the data are incomplete. The archive has them.
            Ok(Some(_)) | Err(_) if self.note.is_restoring => {
                self.put_aside(Disposal::Blank, step);
            }
            Ok(Some(stored)) if self.note.is_diverged => {
                self.stored = Some(stored);
                self.own.term = self.note.term;
                self.own.index = self.note.index;
                self.change_state(FolderState::Diverged, step);
            }
            Ok(Some(stored)) => self.open_member(stored, None, step),
            Ok(None) => {
                self.fault = None;
                self.stored = None;
                self.own.tip = None;
                self.change_state(FolderState::Empty, step);
            }
            Err(fault) => self.note_data_fault(fault, step),
        }
    }

    /// Opens the member of the folder, or creates the data of a `new` one.
    pub(super) fn open_member(
        &mut self,
        member: StoredMember,
        new: Option<&NewMember>,
        step: &mut Step<'_>,
    ) {
        let result = step.host.open(new, &self.moved);
        let is_same = |last: &StoredMember| last.cluster == member.cluster && last.id == member.id;
        if !self.stored.as_ref().is_some_and(is_same) {
            self.own.members.clear();
            self.own.index = 0;
        }
        self.stored = Some(member);
        if let Err(fault) = result {
            return self.note_data_fault(fault, step);
        }
        self.fault = None;
        self.change_state(FolderState::opened(step.now), step);
        self.record(ReplicaNote { pact: Vec::new(), tip: None, ..self.note.clone() }, step);
    }

    /// Takes the reason for which the member has stopped, or cannot be opened.
    fn note_data_fault(&mut self, fault: DataFault, step: &mut Step<'_>) {
        let since = step.now;
        let state = match fault {
            DataFault::Removed => FolderState::Rejected { since, is_removed: true },
            DataFault::Rejected(cause) => {
                warn!(cause, "the data are useless, and are put aside once there is a leader");
                FolderState::Rejected { since, is_removed: false }
            }
            DataFault::Diverged(cause) => {
                error!(cause, "this replica has acknowledged writes that the leader lacks");
                FolderState::Diverged
            }
            DataFault::Other(cause) => {
                self.change_state(FolderState::Closed, step);
                return self.note_folder_fault(cause, step.now);
            }
        };
        let is_diverged = matches!(state, FolderState::Diverged) || self.note.is_diverged;
        self.fault = None;
        self.change_state(state, step);
        // The member may have stopped before it was looked at.
        let (tip_term, tip_index) = self.own.tip.map(|tip| tip.end()).unwrap_or_default();
        self.own.term = self.own.term.max(tip_term);
        self.own.index = self.own.index.max(tip_index);
        let Report { term, index, tip, .. } = self.own;
        self.record(ReplicaNote { is_diverged, term, index, tip, ..self.note.clone() }, step);
    }

    /// Closes a running member whose data have turned out to be of no use.
    fn check_running(&mut self, step: &mut Step<'_>) {
        let now = step.now;
        if self.own.proves_cluster() {
            let Report { cluster, generation, .. } = self.own;
            if self.record(ReplicaNote { cluster, generation, ..self.note.clone() }, step) {
                self.fault = None;
            }
        }
        // With a lineage in the verdict, the member may have been removed by the other side of a
        // fork. That has to be compared first.
        let is_removed = self
            .verdict(now)
            .is_some_and(|verdict| verdict.is_removed && verdict.lineage.is_none());
        if let Some(cause) = self.fork_to_give_way_in(now) {
            self.note_data_fault(DataFault::Diverged(cause), step);
        } else if is_removed {
            self.note_data_fault(DataFault::Removed, step);
        } else if self.is_stillborn(now) {
            info!("the other replicas have lost their data before the cluster had a leader");
            self.put_aside(Disposal::Blank, step);
        } else {
            self.follow_moved_members(step);
        }
    }

    /// Opens a member without a leader again if others report from new addresses.
    ///
    /// If a quorum has moved, no leader can be elected that would record the addresses.
    fn follow_moved_members(&mut self, step: &mut Step<'_>) {
        let Some(member) = self.state.running() else { return };
        if step.now < member.led + self.settings.election_timeout * 2 {
            return;
        }
        let moved = self.moved_members(step.now);
        if moved.iter().all(|(name, address)| self.moved.get(name) == Some(address)) {
            return;
        }
        info!(moved.members = ?moved, "opening the member again with new addresses of others");
        let progress = member.progress;
        let detached_at = member.detached_at;
        self.moved.extend(moved);
        self.moved.retain(|name, _| self.own.members.iter().any(|member| member.name == *name));
        self.change_state(FolderState::Closed, step);
        self.open_stored(step);
        // Its data are as current as before.
        if let Some(member) = self.state.running_mut() {
            member.progress = progress;
            member.detached_at = detached_at;
        }
    }

    /// Puts rejected data aside once a quorum is known to work without them. Until then they may be
    /// the best copy that is left.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M414))]
    fn give_up_rejected(&mut self, since: Instant, is_removed: bool, step: &mut Step<'_>) {
        let now = step.now;
        // A leader that has needed these data for its quorum goes on for a moment.
        let has_outlasted_leader = now >= since + self.election_time() + FRESH;
        let Some(disposal) = self.disposal_of_rejected(has_outlasted_leader, now) else { return };
        let is_safe = is_removed
            || self.verdict(now).is_some_and(|verdict| verdict.is_removed)
            || has_outlasted_leader
            || disposal == Disposal::Keep;
        let is_ours =
            |other: &Report| !self.own.knows_cluster() || other.cluster == self.own.cluster;
        let has_leader = self.led_reports(now).any(is_ours);
        if !(is_safe && has_leader) {
            return;
        }
        if disposal == Disposal::Keep {
            self.keep_own_side(step);
        } else {
            self.put_aside(disposal, step);
        }
    }

    /// Returns what becomes of rejected data; `None` while a comparison may yet come.
    fn disposal_of_rejected(&self, has_waited: bool, now: Instant) -> Option<Disposal> {
        // Without an identity, they may be of any cluster.
        if self.stored.is_none() {
            return Some(Disposal::Keep);
        }
        if self.own.tip.is_none() {
            return Some(Disposal::Damaged);
        }
        match self.relation_to_leader(now) {
            Some(Relation::Prefix) => Some(Disposal::Prefix),
            Some(Relation::Forked | Relation::Unknown) => Some(Disposal::Keep),
            None | Some(Relation::Ahead) => {
                // Only a leader that is a replica compares them.
                let may_be_compared = !has_waited || self.led_reports(now).any(Report::leads);
                (!may_be_compared).then_some(Disposal::Keep)
            }
        }
    }
}
