//! What becomes of a replica's folder: it is opened, filled, put aside or continued from.

use std::time::Duration;

use tracing::{error, info, warn};

use super::directory::FRESH;
use super::{Step, Supervisor};
use crate::replica::host::{DataFault, MemberView, StoredMember};
use crate::replica::readiness::WaitCause;
use crate::replica::report::{DataState, ReplicaNote, Report};

impl Supervisor {
    /// Takes the next step with the folder. Returns what the replica waits for, if it is not merely
    /// a leader.
    pub(super) fn tend_folder(&mut self, step: &mut Step<'_>) -> Option<WaitCause> {
        let mut wait = None;
        if step.now >= self.next_attempt && !self.own.is_leaving {
            // The order is checked against what the others say, so it waits for them.
            if step.now >= self.started + self.election_time() && step.host.take_order() {
                self.continue_from_here(step);
            }
            self.follow_successor(step);
            match self.own.state() {
                DataState::Closed => self.open_stored(step),
                DataState::Running => self.check_running(step),
                DataState::Rejected if self.old_copy.is_some() => self.tend_old_copy(step),
                DataState::Rejected => self.rejoin_if_led(step),
                DataState::Diverged => {}
                DataState::Empty => wait = self.fill(step),
            }
        }
        // A replica that has served goes on as a client while it cannot open its member.
        let fault = self.fault.clone().filter(|_| !self.was_ready);
        fault.map(|cause| WaitCause::Folder { cause }).or(wait)
    }

    /// Returns the state of the running member, and closes one that has stopped.
    pub(super) fn look_at_member(&mut self, step: &mut Step<'_>) -> Option<MemberView> {
        if self.own.state() != DataState::Running {
            return None;
        }
        let view = step.host.view().inspect_err(|_| step.host.close());
        let view = view.map_err(|fault| self.note_fault(fault, step)).ok()?;
        self.record_start(view.start, step);
        self.acknowledgements.note(&view, self.applied.0);
        let applied = view.consensus.applied.index.get();
        if applied != self.applied.0 {
            self.applied = (applied, step.now);
        }
        if let Some(cause) = self.contradiction(step.now) {
            self.close(step);
            self.note_fault(DataFault::Diverged(cause), step);
            return None;
        }
        Some(view)
    }

    fn open_stored(&mut self, step: &mut Step<'_>) {
        match step.host.stored() {
            Ok(Some(stored)) if self.note.is_diverged => {
                self.stored = Some(stored);
                self.own.term = self.note.term;
                self.own.index = self.note.index;
                self.own.set_state(DataState::Diverged);
            }
            Ok(Some(stored)) => self.enter(stored, step),
            Ok(None) => {
                self.fault = None;
                self.stored = None;
                self.own.set_state(DataState::Empty);
                let note = ReplicaNote { is_diverged: false, ..self.note.clone() };
                self.record(note, step);
            }
            Err(fault) => self.note_fault(fault, step),
        }
    }

    /// Opens a member, whose data are created if the folder has none.
    pub(super) fn enter(&mut self, member: StoredMember, step: &mut Step<'_>) {
        let result = step.host.open(&member, &self.opened_with, &self.note);
        if self.stored.as_ref().map(StoredMember::ids) != Some(member.ids()) {
            self.own.members.clear();
            self.own.index = 0;
            self.applied.0 = 0;
            self.acknowledgements = Default::default();
        }
        self.stored = Some(member);
        if let Err(fault) = result {
            return self.note_fault(fault, step);
        }
        self.fault = None;
        self.own.set_state(DataState::Running);
        self.member_led = step.now;
        self.has_caught_up = false;
        self.detached_at = None;
        self.record(ReplicaNote { pact: Vec::new(), ..self.note.clone() }, step);
    }

    fn note_fault(&mut self, fault: DataFault, step: &mut Step<'_>) {
        match fault {
            DataFault::Removed | DataFault::Rejected(_) => {
                self.rejected = (fault != DataFault::Removed).then_some(step.now);
                if let DataFault::Rejected(cause) = fault {
                    warn!(cause, "the data are useless, and are put aside once there is a leader");
                }
                self.fault = None;
                self.own.set_state(DataState::Rejected);
            }
            DataFault::Diverged(cause) => {
                error!(cause, "this replica has acknowledged writes that the leader lacks");
                self.own.set_state(DataState::Diverged);
                let Report { term, index, .. } = self.own;
                let note = ReplicaNote { is_diverged: true, term, index, ..self.note.clone() };
                self.record(note, step);
            }
            DataFault::Other(cause) => {
                self.own.set_state(DataState::Closed);
                self.fail(cause, step);
            }
        }
    }

    fn fail(&mut self, cause: String, step: &Step<'_>) {
        if self.fault.as_ref() != Some(&cause) {
            warn!(cause, "cannot use the data folder");
        }
        self.fault = Some(cause);
        self.next_attempt = step.now + RETRY_INTERVAL;
    }

    fn check_running(&mut self, step: &mut Step<'_>) {
        let now = step.now;
        if self.own.proves_cluster() {
            self.record(ReplicaNote { cluster: self.own.cluster, ..self.note.clone() }, step);
        }
        if self.verdict(now).is_some_and(|verdict| verdict.is_removed) {
            self.close(step);
            self.note_fault(DataFault::Removed, step);
        } else if self.is_stillborn(now) {
            info!("the other replicas have lost their data before the cluster had a leader");
            self.put_aside(false, step);
        } else if now >= self.member_led + self.settings.election_timeout * 2 {
            // If a quorum has new addresses, no leader can record them.
            let moved = self.moved_members(now);
            let is_new = |name: &str| !self.opened_with.addresses(name).eq(moved.addresses(name));
            if moved.names().any(is_new) {
                info!(?moved.members, "opening the member again with new addresses of others");
                self.opened_with.members.extend(moved.members);
                let members = &self.own.members;
                self.opened_with
                    .members
                    .retain(|name, _| members.iter().any(|it| it.name == *name));
                self.close(step);
                self.open_stored(step);
            }
        }
    }

    /// Puts rejected data aside once a quorum is known to work without them.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M414))]
    fn rejoin_if_led(&mut self, step: &mut Step<'_>) {
        let is_known = self.own.cluster != 0;
        let is_own = |report: &Report| report.cluster == self.own.cluster || !is_known;
        let is_kept = self.stored.is_none() || self.knows_lost_start(step.now);
        // A leader that needed these data for its quorum goes on for a moment.
        let is_proven =
            self.rejected.is_none_or(|at| step.now >= at + self.election_time() + FRESH)
                || self.verdict(step.now).is_some_and(|verdict| verdict.is_removed)
                || is_kept;
        if is_proven && self.led(step.now).any(is_own) {
            self.put_aside(is_kept, step);
        }
    }

    /// Gives way to a cluster that the operator has made from the data of this one. A restored one
    /// may be a test system, so a cluster that works does not give way to it.
    fn follow_successor(&mut self, step: &mut Step<'_>) {
        let led = self.cluster_led.unwrap_or(self.started);
        let is_stuck = self.own.cluster != 0 && step.now >= led + self.election_time() * 2;
        let is_successor = |report: &&Report| {
            report.predecessors.contains(&self.own.cluster)
                || is_stuck && report.origin == self.own.cluster
        };
        let Some(successor) = self.led(step.now).find(is_successor).cloned() else { return };
        if self.own.state() != DataState::Empty {
            warn!(replica = successor.name, "the cluster continues from other data");
            if !self.put_aside(true, step) {
                return;
            }
        }
        self.adopt(&successor, step);
    }

    /// Finds the cluster of an empty replica, and opens its member if the leader has added one.
    fn fill(&mut self, step: &mut Step<'_>) -> Option<WaitCause> {
        let now = step.now;
        self.fault = None;
        if !self.is_led(now) {
            let is_alive = |it: &&Report| !self.note.predecessors.contains(&it.cluster);
            let led = self.led(now).find(is_alive);
            let is_proof = |it: &&Report| it.proves_cluster() || it.is_witness;
            let proof = self.directory.fresh(now).find(is_proof);
            let own = super::bootstrap::id_of(&self.note.pact);
            let other = led.or(proof.filter(|_| self.note.cluster == 0));
            if let Some(report) = other.filter(|report| report.cluster != own).cloned() {
                self.adopt(&report, step);
            }
        }
        if !self.note.pact.is_empty() || self.note.cluster == 0 {
            return Some(self.bootstrap(step));
        }
        let verdict = self.verdict(now)?.clone();
        if verdict.is_removed {
            self.draw_nonce(step);
        } else if let Some(admission) = verdict.admission {
            let identity = admission.identity_of(&self.settings.name, &self.settings.address)?;
            info!(member = %identity.member_id, "fetching the data of the cluster");
            self.enter(StoredMember(identity), step);
        }
        None
    }

    /// Records that the cluster of `report` exists, and is the one of this replica.
    fn adopt(&mut self, report: &Report, step: &mut Step<'_>) {
        let had_pact = !self.note.pact.is_empty();
        let mut note = ReplicaNote { cluster: report.cluster, ..ReplicaNote::default() };
        add_predecessors(&mut note, report.predecessors.iter().copied());
        if self.record(note, step) {
            self.own.cluster = report.cluster;
            self.cluster_led = None;
            self.last_members.clear();
            if had_pact {
                self.draw_nonce(step);
            }
        }
    }

    /// Carries out the operator's order to continue from this replica's data.
    fn continue_from_here(&mut self, step: &mut Step<'_>) {
        let state = self.own.state();
        let survivor = self.survivor(step.now).filter(|it| it.address != self.own.address);
        let is_old = self.old_copy.is_some() || self.is_behind_set_back(&self.own, step.now);
        let is_newer =
            |it: &&Report| is_old || (it.term, it.index) > (self.own.term, self.own.index);
        let refusal = match survivor.filter(is_newer) {
            _ if state == DataState::Diverged => None,
            _ if self.is_led(step.now) => Some("the cluster has a leader".to_owned()),
            Some(survivor) => Some(format!("{} has newer data", survivor.name)),
            None if state == DataState::Rejected && self.old_copy.is_none() => {
                Some("its data are of no use".to_owned())
            }
            None => None,
        };
        if let Some(cause) = refusal {
            return error!(cause, "refusing to continue from this replica");
        }
        warn!("continuing from the data of this replica as a new cluster");
        let mut note =
            ReplicaNote { predecessors: self.note.predecessors.clone(), ..Default::default() };
        add_predecessors(&mut note, Some(self.own.cluster).filter(|cluster| *cluster != 0));
        self.close(step);
        self.opened_with.members.clear();
        self.last_members.clear();
        self.cluster_led = None;
        self.directory.verdict = None;
        // A member that has never received anything has nothing to continue from.
        let is_blank = state == DataState::Running && self.own.index == 0;
        if state == DataState::Empty || is_blank && self.put_aside(false, step) {
            if self.record(note, step) {
                let own = &self.settings;
                self.enter(StoredMember::alone(&own.name, &own.address, step.host.draw()), step);
            }
        } else if let Err(cause) = step.host.force_new_cluster() {
            error!(cause, "cannot continue from this replica");
        } else if self.record(note, step) {
            self.open_stored(step);
        }
        self.describe(None, step.now);
    }

    pub(super) fn close(&mut self, step: &mut Step<'_>) {
        let was_running = self.own.state() == DataState::Running;
        self.own.set_state(DataState::Closed);
        self.own.leader.clear();
        self.own.newer = None;
        self.old_copy = None;
        if was_running {
            self.exchange.publish(self.own.clone(), Default::default());
            step.host.close();
        }
    }

    /// Returns whether the replica is empty afterwards.
    pub(super) fn put_aside(&mut self, is_kept: bool, step: &mut Step<'_>) -> bool {
        if self.own.state() != DataState::Rejected {
            self.close(step);
        }
        if let Err(cause) = step.host.put_aside(is_kept) {
            self.fail(cause, step);
            return false;
        }
        let Report { address, zone, is_leaving, order, .. } = std::mem::take(&mut self.own);
        self.own = Report { address, zone, is_leaving, order, ..Report::default() };
        self.stored = None;
        self.old_copy = None;
        self.opened_with.members.clear();
        self.draw_nonce(step);
        let ReplicaNote { cluster, predecessors, .. } = self.note.clone();
        self.record(ReplicaNote { cluster, predecessors, ..ReplicaNote::default() }, step);
        self.describe(None, step.now);
        true
    }

    pub(super) fn draw_nonce(&mut self, step: &mut Step<'_>) {
        self.own.nonce = step.host.draw() | 1;
        self.directory.verdict = None;
        self.pact_since = step.now;
    }

    /// Stores a note that differs from the present one. Returns whether the folder has it.
    pub(super) fn record(&mut self, note: ReplicaNote, step: &mut Step<'_>) -> bool {
        if note != self.note {
            if let Err(cause) = step.host.store_note(&note) {
                self.fail(cause, step);
                return false;
            }
            self.pact_since = step.now;
            self.note = note;
        }
        true
    }
}

fn add_predecessors(note: &mut ReplicaNote, clusters: impl IntoIterator<Item = u64>) {
    note.predecessors.extend(clusters);
    note.predecessors.drain(..note.predecessors.len().saturating_sub(PREDECESSORS_MAX));
}

/// A replica that has missed more recoveries than this counts as one of a second cluster.
const PREDECESSORS_MAX: usize = 16;

/// The time between two attempts to open or to write the folder.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
