//! Whether a replica is ready, and where its requests go.

use quorate_types::lineage::Relation;
use quorate_types::{ClusterId, Instant};

use super::folder_state::CatchUp;
use super::stopping::Departure;
use super::{RouteChoice, Step, Supervisor};
use crate::host::RemotePath;
use crate::readiness::{Readiness, ReplicaRole, WaitCause};

/// The part of a replica's life that its platform sees.
#[derive(Clone, Copy)]
pub(super) enum Stage {
    /// The platform stops no further replica until this one is ready.
    Starting,
    /// With the last time at which its requests reached a member with a leader.
    Serving(Instant),
    Stopping(Departure),
}

impl Supervisor {
    /// Returns whether its member can serve now. That decides the readiness and the route. The
    /// leader neither gives the member a vote without that, nor relies on it when another one
    /// stops.
    pub(super) fn can_serve(&self) -> bool {
        self.state.running().is_some_and(|member| matches!(member.progress, CatchUp::Current(_)))
    }

    /// Returns the readiness of a replica whose requests take `route`.
    pub(super) fn readiness(
        &mut self,
        folder_wait: Option<WaitCause>,
        route: &RouteChoice,
        step: &Step<'_>,
    ) -> Readiness {
        let now = step.now;
        let last_served = match self.stage {
            Stage::Stopping(_) => return Readiness::Stopping,
            Stage::Serving(served) => Some(served),
            Stage::Starting => None,
        };
        if let Some(cause) = self.obstacle(folder_wait, now) {
            return Readiness::Waiting(cause);
        }
        let role =
            if last_served.is_some() { self.role_in_service() } else { self.first_role(now) };
        let Some(role) = role else { return Readiness::Waiting(WaitCause::Joining) };
        let path = match route {
            RouteChoice::Remote(..) => step.host.check_remote(),
            RouteChoice::Local if self.can_serve() => Some(RemotePath::Works),
            RouteChoice::Local | RouteChoice::Nowhere => None,
        };
        let is_early = now < last_served.unwrap_or(self.awake_since) + self.election_time();
        if matches!(path, Some(RemotePath::Works))
            && let Some(cause) = step.host.old_version()
        {
            return Readiness::Waiting(WaitCause::OldVersion { cause });
        }
        match path {
            Some(RemotePath::Works) => {
                self.stage = Stage::Serving(now);
                self.own.ready_ms.get_or_insert(self.own.age_ms);
                Readiness::Ready(role)
            }
            // Requests wait while the route changes, or while the client finds another member.
            _ if is_early && last_served.is_some() => Readiness::Ready(role),
            Some(RemotePath::Unreachable(_)) if is_early => Readiness::Waiting(WaitCause::Joining),
            Some(RemotePath::Unreachable(cause) | RemotePath::Fails(cause)) => {
                Readiness::Waiting(WaitCause::Unreachable { cause })
            }
            None => Readiness::Waiting(WaitCause::Joining),
        }
    }

    /// Returns the role in which a starting replica gets ready; `None` while the platform has to
    /// wait with the next stop.
    fn first_role(&self, now: Instant) -> Option<ReplicaRole> {
        let verdict = self.verdict(now);
        if self.settings.is_without_volume && verdict.is_none_or(|verdict| verdict.is_held) {
            return None;
        }
        if self.can_serve() {
            return Some(self.member_role());
        }
        // A replica that is a member, or is needed as one, is ready only with the data.
        let stays_without_data = !self.own.has_member()
            && verdict.is_some_and(|verdict| !verdict.is_needed && verdict.admission.is_none());
        (stays_without_data && self.settings.has_remote_access).then_some(ReplicaRole::Client)
    }

    /// Returns the role of a replica that has been ready; `None` while it is a voter that lags.
    fn role_in_service(&self) -> Option<ReplicaRole> {
        if self.can_serve() {
            return Some(self.member_role());
        }
        if !self.settings.has_remote_access {
            return None;
        }
        if !self.state.is_running() || self.own.is_half_fetched {
            return Some(ReplicaRole::Client);
        }
        // Waiting would not bring it the data.
        if self.own.disk.is_impaired() || !self.own.hears_leader() {
            return Some(self.member_role());
        }
        (self.member_role() != ReplicaRole::Voter).then_some(ReplicaRole::Client)
    }

    fn member_role(&self) -> ReplicaRole {
        // A member with a stuck disk does not learn that it has lost its vote.
        let members =
            if self.own.disk.is_impaired() { &self.known.members } else { &self.own.members };
        if members.iter().any(|member| member.id == self.own.member && member.is_voter) {
            ReplicaRole::Voter
        } else {
            ReplicaRole::Standby
        }
    }

    /// Returns whether requests wait because there are two sets of data, whatever the readiness
    /// names as the cause.
    pub(super) fn is_disputed(&self, now: Instant) -> bool {
        // Old copies without a leader would still serve local reads.
        let is_set_back = !self.was_led_lately(now) && self.choice_after_set_back(now).is_some();
        is_set_back
            || self.directory.dispute().is_some()
            || self.choice_for_own_side(now).is_some()
            || self.is_continuing()
            || self.hears_of_continuation(now)
    }

    /// Returns where requests go.
    pub(super) fn route(&self, now: Instant) -> RouteChoice {
        if self.is_disputed(now) || !self.is_generation_open(now) || self.awaits_first_lease(now) {
            return RouteChoice::Nowhere;
        }
        if self.settings.has_remote_access
            && self.known.led.is_some()
            && !self.prefers_own_member(now)
            && !self.may_have_forked(now)
            && let Some(cluster) = ClusterId::from_u64(self.own.cluster)
        {
            return RouteChoice::Remote(cluster, self.other_member_addresses());
        }
        // A write to a member that has yet to catch up would hold up all later ones on any route.
        // Nor could it be taken back if another replica turns out to continue from other data.
        let awaits_others = (self.settings.has_remote_access || !self.has_asked_first_replicas())
            && matches!(self.stage, Stage::Starting)
            && !self.can_serve()
            && now < self.awake_since + self.settings.election_timeout;
        if self.has_running_data() && !awaits_others {
            RouteChoice::Local
        } else {
            RouteChoice::Nowhere
        }
    }

    /// Returns whether requests should go to its own member although others could be asked.
    fn prefers_own_member(&self, now: Instant) -> bool {
        if self.state.running().is_some_and(|member| member.detached_at.is_some()) {
            return false;
        }
        if self.can_serve() {
            let is_bypassed = self.verdict(now).is_some_and(|verdict| verdict.is_bypassed);
            return !(is_bypassed && self.own.disk.is_impaired());
        }
        let is_served_elsewhere = self
            .led_reports(now)
            .any(|other| other.cluster == self.own.cluster && !other.is_behind());
        self.has_running_data() && !is_served_elsewhere
    }

    /// Returns whether the other members may be the other side of a fork. They would end the
    /// replica's client before the operator has chosen.
    fn may_have_forked(&self, now: Instant) -> bool {
        if self.own.hears_leader() {
            return false;
        }
        match self.relation_to_leader(now) {
            Some(Relation::Prefix) => false,
            Some(Relation::Forked) => true,
            _ => self.own.tip.is_some() && matches!(self.stage, Stage::Starting),
        }
    }

    fn has_running_data(&self) -> bool {
        self.state.is_running() && self.own.index > 0
    }
}

#[cfg(test)]
mod tests {
    use quorate_kv_api::generation::Phase;

    use super::super::cases::TestReplica;
    use crate::report::verdict::Verdict;

    #[test]
    fn a_starting_replica_is_ready_when_the_leader_needs_nothing_more_of_it() {
        let voter = || TestReplica::voter(Phase::Open);
        let held = Verdict { is_held: true, ..Verdict::default() };
        let needed = Verdict { is_needed: true, ..Verdict::default() };
        for (replica, verdict, expected) in [
            (voter(), Verdict::default(), "ready: voter"),
            (voter(), held.clone(), "waiting: joining the cluster"),
            (voter().with_volume(), held.clone(), "ready: voter"),
            (TestReplica::empty(), Verdict::default(), "ready: client"),
            (TestReplica::empty(), held, "waiting: joining the cluster"),
            (TestReplica::empty().with_volume(), needed, "waiting: joining the cluster"),
        ] {
            let mut replica = replica.led();
            replica.host.verdict = verdict;
            assert_eq!(replica.run_for(5).readiness.to_string(), expected);
        }
    }

    #[test]
    fn a_replica_that_has_been_ready_is_not_held_again() {
        let mut replica = TestReplica::voter(Phase::Open).led();
        replica.run_for(2);
        replica.host.verdict.is_held = true;
        assert!(replica.run_for(5).readiness.is_ready());
    }
}
