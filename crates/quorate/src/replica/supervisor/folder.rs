//! What becomes of a replica's folder: it is opened, filled, put aside or continued from.

use std::time::Duration;

use quorate_types::Instant;
use quorate_types::lineage::Relation;
use tracing::{error, info, warn};

use super::directory::FRESH;
use super::state::{Disposal, FolderState};
use super::{KnownCluster, Step, Supervisor};
use crate::replica::host::{DataFault, MemberView, StoredMember};
use crate::replica::readiness::WaitCause;
use crate::replica::report::{DataState, ReplicaNote, Report};
use crate::tools::successor::Continuation;

impl Supervisor {
    /// Takes the next step with the folder. Returns what the replica waits for, if it is not merely
    /// a leader.
    pub(super) fn tend_folder(&mut self, step: &mut Step<'_>) -> Option<WaitCause> {
        self.own.may_restore = false;
        if self.archive.is_restoring() {
            return Some(self.follow_restore(step));
        }
        let backs_off = self.fault.as_ref().is_some_and(|(_, next)| step.now < *next);
        if self.own.is_leaving && self.may_have_closed_copy() && !backs_off {
            self.open_stored(step);
        }
        if self.own.is_leaving || backs_off {
            return None;
        }
        // The order is checked against what the others say, so it waits for them.
        if step.now >= self.started + self.election_time() && step.host.take_order() {
            self.continue_from_here(step);
            return None;
        }
        self.leave_ended_generation(step);
        self.follow_successor(step);
        if self.note.is_restoring && matches!(self.state, FolderState::Closed) {
            self.open_stored(step);
        }
        match self.state {
            FolderState::Closed => self.open_stored(step),
            FolderState::Running(_) => self.check_running(step),
            FolderState::Rejected { since, is_removed } => {
                self.rejoin_if_led(since, is_removed, step)
            }
            FolderState::Diverged => self.leave_fork(step),
            FolderState::Empty => return self.fill(step),
        }
        None
    }

    /// Returns whether the last copy of the data may be in a closed folder that ends with it.
    pub(super) fn may_have_closed_copy(&self) -> bool {
        self.settings.is_without_volume
            && self.note.cluster != 0
            && matches!(self.state, FolderState::Closed)
    }

    /// Returns the state of the running member, and closes one that has stopped.
    pub(super) fn look_at_member(&mut self, step: &mut Step<'_>) -> Option<MemberView> {
        self.state.running()?;
        let view = step.host.view();
        self.read_history(step);
        view.map_err(|fault| self.note_fault(fault, step)).ok()
    }

    fn open_stored(&mut self, step: &mut Step<'_>) {
        match step.host.stored() {
            Ok(Some(_)) | Err(_) if self.note.is_restoring => {
                _ = self.put_aside(Disposal::Blank, step)
            }
            Ok(Some(stored)) if self.note.is_diverged => {
                self.stored = Some(stored);
                self.own.term = self.note.term;
                self.own.index = self.note.index;
                self.turn(FolderState::Diverged, step);
            }
            Ok(Some(stored)) => self.enter(stored, step),
            Ok(None) => {
                self.fault = None;
                self.stored = None;
                self.own.tip = None;
                self.turn(FolderState::Empty, step);
            }
            Err(fault) => self.note_fault(fault, step),
        }
    }

    /// Opens a member, whose data are created if the folder has none.
    pub(super) fn enter(&mut self, member: StoredMember, step: &mut Step<'_>) {
        let result = step.host.open(&member, &self.opened_with);
        if self.stored.as_ref().map(StoredMember::ids) != Some(member.ids()) {
            self.own.members.clear();
            self.own.index = 0;
        }
        self.stored = Some(member);
        if let Err(fault) = result {
            return self.note_fault(fault, step);
        }
        self.fault = None;
        self.turn(FolderState::opened(step.now), step);
        self.record(ReplicaNote { pact: Vec::new(), tip: None, ..self.note.clone() }, step);
    }

    fn note_fault(&mut self, fault: DataFault, step: &mut Step<'_>) {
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
                self.turn(FolderState::Closed, step);
                return self.fail(cause, step);
            }
        };
        let is_diverged = matches!(state, FolderState::Diverged) || self.note.is_diverged;
        self.fault = None;
        self.turn(state, step);
        // The member may have stopped before it was looked at.
        let (term, index) = self.own.tip.map(|tip| tip.end()).unwrap_or_default();
        self.own.term = self.own.term.max(term);
        self.own.index = self.own.index.max(index);
        let Report { term, index, tip, .. } = self.own;
        self.record(ReplicaNote { is_diverged, term, index, tip, ..self.note.clone() }, step);
    }

    pub(super) fn fail(&mut self, cause: String, step: &Step<'_>) {
        if self.fault.as_ref().is_none_or(|(known, _)| *known != cause) {
            warn!(cause, "cannot use the data folder");
        }
        self.fault = Some((cause, step.now + RETRY_INTERVAL));
    }

    fn check_running(&mut self, step: &mut Step<'_>) {
        let now = step.now;
        if self.own.proves_cluster()
            && self.record(
                ReplicaNote {
                    cluster: self.own.cluster,
                    generation: self.own.generation,
                    ..self.note.clone()
                },
                step,
            )
        {
            self.fault = None;
        }
        let led = self.state.running().map_or(now, |member| member.led);
        if let Some(cause) = self.fork(now) {
            self.note_fault(DataFault::Diverged(cause), step);
        } else if self.verdict(now).is_some_and(|it| it.is_removed && it.lineage.is_none()) {
            self.note_fault(DataFault::Removed, step);
        } else if self.is_stillborn(now) {
            info!("the other replicas have lost their data before the cluster had a leader");
            self.put_aside(Disposal::Blank, step);
        } else if now >= led + self.settings.election_timeout * 2 {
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
                self.reopen(step);
            }
        }
    }

    /// Closes and opens the member. Its data are as current afterwards as before.
    fn reopen(&mut self, step: &mut Step<'_>) {
        let kept = self.state.running().map(|member| (member.progress, member.detached_at));
        self.turn(FolderState::Closed, step);
        self.open_stored(step);
        if let Some((member, kept)) = self.state.running_mut().zip(kept) {
            (member.progress, member.detached_at) = kept;
        }
    }

    /// Puts rejected data aside once a quorum is known to work without them.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M414))]
    fn rejoin_if_led(&mut self, since: Instant, is_removed: bool, step: &mut Step<'_>) {
        let is_known = self.own.cluster != 0;
        let is_own = |report: &Report| report.cluster == self.own.cluster || !is_known;
        // A leader that needed these data for its quorum goes on for a moment.
        let is_overdue = step.now >= since + self.election_time() + FRESH;
        let disposal = match self.relation_to_leader(step.now) {
            _ if self.stored.is_none() => Disposal::Keep,
            None if self.own.tip.is_none() => Disposal::Damaged,
            Some(Relation::Prefix) => Disposal::Prefix,
            // A leader that is a replica will compare them.
            None | Some(Relation::Ahead)
                if !is_overdue || self.led(step.now).any(Report::leads) =>
            {
                return;
            }
            _ => Disposal::Keep,
        };
        let is_proven = is_removed
            || is_overdue
            || disposal == Disposal::Keep
            || self.verdict(step.now).is_some_and(|verdict| verdict.is_removed);
        if is_proven && self.led(step.now).any(is_own) {
            match disposal {
                Disposal::Keep => self.keep_own_side(step),
                _ => _ = self.put_aside(disposal, step),
            }
        }
    }

    /// Gives way to a cluster that the operator has made from the data of this one. A restored one
    /// may be a test system, so a cluster that works does not give way to it.
    fn follow_successor(&mut self, step: &mut Step<'_>) {
        let is_stuck = self.is_stuck(step.now);
        let is_successor = |report: &&Report| {
            report.predecessors.contains(&self.own.cluster)
                || is_stuck && report.origin == self.own.cluster
        };
        let Some(successor) =
            self.led(step.now).filter(|it| it.generation.is_open()).find(is_successor).cloned()
        else {
            return;
        };
        if self.own.state() != DataState::Empty {
            warn!(replica = successor.name, "the cluster continues from other data");
            if !self.put_aside(Disposal::Keep, step) {
                return;
            }
        }
        self.adopt(&successor, step);
    }

    /// Returns whether its cluster has lacked a leader for longer than an election takes.
    pub(super) fn is_stuck(&self, now: Instant) -> bool {
        let led = self.known.led.map_or(self.started, |at| at.max(self.started));
        self.own.cluster != 0 && now >= led + self.election_time() * 2
    }

    /// Returns whether the cluster of an empty replica may yet get a leader. Until then a second
    /// cluster must not win the replica, which would send its writes to other data.
    fn awaits_own_leader(&self, now: Instant) -> bool {
        // A new replica may merely have met the remains of a former cluster first.
        let is_new = self.known.led.is_none() && !self.own.is_restarted;
        let has_survivor = !is_new && self.survivor(now).is_some();
        self.own.cluster != 0
            && self.own.generation.is_open()
            && (!self.is_stuck(now) || has_survivor || self.dispute(now).is_some())
    }

    /// Finds the cluster of an empty replica, and opens its member if the leader has added one.
    fn fill(&mut self, step: &mut Step<'_>) -> Option<WaitCause> {
        let now = step.now;
        self.record(
            ReplicaNote { is_diverged: false, tip: None, is_restoring: false, ..self.note.clone() },
            step,
        )
        .then_some(())?;
        self.fault = None;
        if !self.is_led(now) {
            let is_alive = |it: &&Report| {
                !self.note.predecessors.contains(&it.cluster) && !self.is_replaced(it, now)
            };
            let is_bound = self.awaits_own_leader(now);
            let may_join = |it: &&Report| !is_bound || it.predecessors.contains(&self.own.cluster);
            let led = self.led(now).filter(may_join).find(is_alive);
            let is_proof = |it: &&Report| {
                (it.proves_cluster() || it.is_witness)
                    && !self.is_replaced(it, now)
                    && !self.is_in_archive(it, now)
            };
            let proof = self.directory.fresh(now).find(is_proof);
            let own = super::bootstrap::id_of(&self.note.pact);
            let other = led.or(proof.filter(|_| self.note.cluster == 0));
            if let Some(report) = other.filter(|report| report.cluster != own).cloned() {
                self.adopt(&report, step);
            }
        }
        if self.note.pact.is_empty() && self.note.cluster == 0 && self.has_archive() {
            return Some(self.start_from_archive(step));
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
        let mut note = ReplicaNote {
            cluster: report.cluster,
            generation: report.generation,
            ..ReplicaNote::default()
        };
        add_predecessors(&mut note, report.predecessors.iter().copied());
        if self.record(note, step) {
            self.own.ready_ms.take_if(|_| self.own.cluster != report.cluster);
            self.own.cluster = report.cluster;
            self.own.generation = report.generation;
            self.known = KnownCluster::default();
            if had_pact {
                self.draw_nonce(step);
            }
        }
    }

    /// Carries out the operator's order to continue from this replica's data.
    fn continue_from_here(&mut self, step: &mut Step<'_>) {
        let state = self.own.state();
        let survivor = self.survivor(step.now).filter(|it| it.address != self.own.address);
        let is_newer = |it: &&Report| (it.term, it.index) > (self.own.term, self.own.index);
        let refusal = match survivor.filter(is_newer) {
            _ if state == DataState::Diverged => None,
            _ if self.is_led(step.now) && !self.has_lost_archive() => {
                Some("the cluster has a leader".to_owned())
            }
            Some(survivor) => Some(format!("{} has newer data", survivor.name)),
            None if state == DataState::Rejected => Some("its data are of no use".to_owned()),
            None if self.own.is_half_fetched && !self.has_archive() => {
                Some("it has only a part of the data".to_owned())
            }
            None => self.continuer(step.now).map(|it| format!("{} has the order already", it.name)),
        };
        match refusal.map_or_else(|| self.continue_archive(step), Err) {
            Ok(Some(how)) => self.force_new_cluster(how, step),
            Ok(None) => {}
            Err(cause) => error!(cause, "refusing to continue from this replica"),
        }
    }

    fn force_new_cluster(&mut self, how: Continuation, step: &mut Step<'_>) {
        let state = self.own.state();
        warn!("continuing from the data of this replica as a new cluster");
        let mut note =
            ReplicaNote { predecessors: self.note.predecessors.clone(), ..Default::default() };
        add_predecessors(&mut note, Some(self.own.cluster).filter(|cluster| *cluster != 0));
        // Its last report before the close must not let the others take the data for lost.
        self.own.is_restoring = true;
        self.turn(FolderState::Closed, step);
        self.opened_with.members.clear();
        self.known = KnownCluster::default();
        self.own.tip = None;
        self.directory.forget_verdict();
        self.own.generation = how.generation;
        // As the only proven replica it would keep the others from voting before the claim.
        self.own.ready_ms = None;
        // A member that has never received anything has nothing to continue from.
        let is_blank = state == DataState::Running && self.own.index == 0;
        if state == DataState::Empty || is_blank && self.put_aside(Disposal::Blank, step) {
            if self.record(note, step) {
                let own = &self.settings;
                self.enter(StoredMember::alone(&own.name, &own.address, step.host.draw()), step);
            }
        } else if let Err(cause) = step.host.force_new_cluster(how) {
            error!(cause, "cannot continue from this replica");
        } else if self.record(note, step) {
            self.open_stored(step);
        }
        self.describe(None, step.now);
    }

    pub(super) fn draw_nonce(&mut self, step: &mut Step<'_>) {
        self.own.nonce = step.host.draw() | 1;
        self.directory.forget_verdict();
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
