//! How an empty replica finds its cluster, and how any replica follows a continued one.

use quorate_kv_api::generation::Phase;
use quorate_types::Instant;
use tracing::{info, warn};

use super::folder_state::Disposal;
use super::{KnownCluster, Step, Supervisor};
use crate::host::NewMember;
use crate::note::ReplicaNote;
use crate::readiness::WaitCause;
use crate::report::Report;

impl Supervisor {
    /// Finds the cluster of an empty replica, and opens its member if the leader has added one.
    pub(super) fn fill_empty(&mut self, step: &mut Step<'_>) -> Option<WaitCause> {
        let without_data =
            ReplicaNote { is_diverged: false, tip: None, is_restoring: false, ..self.note.clone() };
        if !self.record(without_data, step) {
            return None;
        }
        self.fault = None;
        if !self.is_led(step.now)
            && let Some(other) = self.cluster_to_join(step.now)
            // The cluster of its own pact is entered by that pact.
            && other.cluster != self.cluster_of_pact(step)
        {
            self.adopt_cluster_of(&other.clone(), step);
        }
        if !self.note.pact.is_empty() {
            return Some(self.bootstrap(step));
        }
        if self.note.cluster == 0 {
            let cause = if self.has_archive() {
                self.start_from_archive(step)
            } else {
                self.bootstrap(step)
            };
            return Some(cause);
        }
        self.follow_admission(step);
        None
    }

    /// Opens the member that the leader has added for this replica, if there is one.
    fn follow_admission(&mut self, step: &mut Step<'_>) {
        let Some(verdict) = self.verdict(step.now) else { return };
        // The leader has given up on that member, and its id is never used again.
        if verdict.is_removed {
            return self.draw_nonce(step);
        }
        let Some(admission) = verdict.admission.clone() else { return };
        let name = self.settings.name.clone();
        let new = NewMember::Admitted { name, address: self.settings.address.clone(), admission };
        if let Some(member) = step.host.identify(&new) {
            info!(member = %member.id, "fetching the data of the cluster");
            self.open_member(member, Some(&new), step);
        }
    }

    /// Returns a replica whose cluster an empty replica without a leader should take as its own.
    ///
    /// A cluster with a leader comes first. A replica that knows no cluster also takes one without,
    /// because it must not create a second one beside that.
    fn cluster_to_join(&self, now: Instant) -> Option<&Report> {
        let is_bound = self.awaits_own_leader(now);
        let with_leader = self.led_reports(now).find(|other| {
            let may_join = !is_bound || other.predecessors.contains(&self.own.cluster);
            may_join
                && !self.note.predecessors.contains(&other.cluster)
                && !self.is_replaced(other, now)
        });
        if with_leader.is_some() || self.note.cluster != 0 {
            return with_leader;
        }
        self.directory.fresh(now).find(|other| {
            let shows_cluster = other.proves_cluster() || other.is_witness;
            shows_cluster && !self.is_replaced(other, now) && !self.is_in_archive(other, now)
        })
    }

    /// Returns whether the cluster of an empty replica may yet get a leader. Until then a second
    /// cluster must not win the replica, which would send its writes to other data.
    fn awaits_own_leader(&self, now: Instant) -> bool {
        if !self.own.knows_cluster() || !self.own.generation.is_open() {
            return false;
        }
        // A new replica may merely have met the remains of a former cluster first.
        let is_new = self.known.led.is_none() && !self.own.is_restarted;
        let has_survivor = !is_new && self.survivor(now).is_some();
        !self.is_stuck(now) || has_survivor || self.dispute(now).is_some()
    }

    /// Gives way to a cluster that the operator has made from the data of this one.
    ///
    /// A restored cluster may be a test system, so one that works does not give way to that.
    pub(super) fn follow_successor_cluster(&mut self, step: &mut Step<'_>) {
        let is_stuck = self.is_stuck(step.now);
        // A forked cluster never serves again, and its successor waits for further voters.
        let is_forked = self.own.generation.phase() == Phase::Forked;
        let successor = self.led_reports(step.now).find(|other| {
            let is_continued = other.predecessors.contains(&self.own.cluster);
            let is_restored = other.origin == self.own.cluster;
            let is_serving = other.generation.is_open();
            (is_continued && (is_serving || is_forked))
                || (is_restored && is_serving && is_stuck)
                || self.gives_way_to(other)
        });
        let Some(successor) = successor.cloned() else { return };
        if !self.own.is_empty() {
            warn!(replica = successor.name, "the cluster continues from other data");
            // Any later entry may be an acknowledged write, also one that is not applied here.
            let is_behind = self.state.is_running()
                && successor.predecessors.last() == Some(&self.own.cluster)
                && self.own.index <= successor.continued_index;
            if !self.put_aside(if is_behind { Disposal::Spare } else { Disposal::Keep }, step) {
                return;
            }
        }
        self.adopt_cluster_of(&successor, step);
    }

    /// Records that the cluster of `other` exists, and is that of this empty replica.
    fn adopt_cluster_of(&mut self, other: &Report, step: &mut Step<'_>) {
        assert!(self.own.is_empty(), "a replica with data changes its cluster");
        let had_pact = !self.note.pact.is_empty();
        let mut note = ReplicaNote {
            cluster: other.cluster,
            generation: other.generation,
            continued_index: other.continued_index,
            ..ReplicaNote::default()
        };
        note.add_predecessors(other.predecessors.iter().copied());
        if !self.record(note, step) {
            return;
        }
        // A replica is proven only by its service in the same cluster.
        if self.own.cluster != other.cluster {
            self.own.ready_ms = None;
            self.own.revision = other.revision;
        }
        self.own.cluster = other.cluster;
        self.own.generation = other.generation;
        self.known = KnownCluster::default();
        if had_pact {
            self.draw_nonce(step);
        }
    }
}
