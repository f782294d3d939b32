//! Whether a replica serves, and where its requests go.

use quorate_types::lineage::Relation;
use quorate_types::{ClusterId, Instant};

use super::directory::RIVAL_MEMORY;
use super::state::CatchUp;
use super::stopping::Departure;
use super::{RouteChoice, Step, Supervisor};
use crate::error::{Error, RemoteError};
use crate::replica::readiness::{Readiness, ReplicaRole, WaitCause};

/// The part of a replica's life that its platform sees.
#[derive(Clone, Copy)]
pub(super) enum Stage {
    /// The platform stops no further replica until this one is ready.
    Starting,
    /// With the last time at which its requests reached a member with a leader.
    Serving(Instant),
    Leaving(Departure),
}

impl Supervisor {
    /// Returns whether its member can serve now. That decides its readiness and its route, and the
    /// leader neither gives it a vote without that, nor relies on it when another one stops.
    pub(super) fn can_serve(&self) -> bool {
        self.state.running().is_some_and(|it| matches!(it.progress, CatchUp::Current(_)))
    }

    /// Returns the readiness of a replica whose requests take `route`.
    pub(super) fn readiness(
        &mut self,
        wait: Option<WaitCause>,
        route: &RouteChoice,
        step: &Step<'_>,
    ) -> Readiness {
        let now = step.now;
        let served = match self.stage {
            Stage::Leaving(_) => return Readiness::Stopping,
            Stage::Serving(served) => Some(served),
            Stage::Starting => None,
        };
        if let Some(cause) = self.obstacle(wait, now) {
            return Readiness::Waiting(cause);
        }
        let Some(role) = self.role(now) else { return Readiness::Waiting(WaitCause::Joining) };
        let path = match route {
            RouteChoice::Remote(..) => step.host.check_remote(),
            RouteChoice::Local => self.can_serve().then_some(Ok(())),
            RouteChoice::Nowhere => None,
        };
        let is_early = now < served.unwrap_or(self.started) + self.election_time();
        let cause = match path {
            Some(Ok(())) => {
                self.stage = Stage::Serving(now);
                self.own.ready_ms.get_or_insert(self.own.age_ms);
                return Readiness::Ready(role);
            }
            // Requests wait while the route changes, or while the client finds another member.
            _ if is_early && served.is_some() => return Readiness::Ready(role),
            Some(Err(Error::Remote(RemoteError::Unreachable { .. }))) if is_early => {
                WaitCause::Joining
            }
            Some(Err(error)) => WaitCause::Unreachable { cause: error.to_string() },
            None => WaitCause::Joining,
        };
        Readiness::Waiting(cause)
    }

    /// Returns why the operator may give up these data, and with them each further write.
    pub(super) fn dispute(&self, now: Instant) -> Option<WaitCause> {
        // A long lack of a quorum has advice of its own. Requests wait all the same.
        let is_recent = self.known.led.is_some_and(|at| now < at + RIVAL_MEMORY);
        self.directory.dispute().filter(|_| is_recent).or_else(|| self.choice(now))
    }

    /// Returns whether its cluster has a leader, or may merely be electing the next one.
    fn was_led_lately(&self, now: Instant) -> bool {
        self.known.led.is_some_and(|at| now < at + self.election_time())
    }

    /// Returns what keeps the replica from serving on any route.
    fn obstacle(&self, wait: Option<WaitCause>, now: Instant) -> Option<WaitCause> {
        let verdict = self.verdict(now);
        let is_led = self.was_led_lately(now);
        // A replica that has served goes on as a client while it cannot open its member.
        let is_client = is_led
            && self.settings.has_remote_access
            && matches!(self.stage, Stage::Serving(_))
            && !self.other_members().is_empty();
        let fault = self
            .fault
            .as_ref()
            .filter(|_| !is_client)
            .map(|(cause, _)| WaitCause::Folder { cause: cause.clone() });
        self.dispute(now)
            .or(fault)
            .or(wait)
            .or_else(|| self.frozen(now).or_else(|| self.wrong_archive(now)))
            .or_else(|| match verdict.filter(|_| !self.settings.has_remote_access) {
                _ if !is_led && now < self.started + self.election_time() => {
                    Some(WaitCause::Joining)
                }
                _ if !is_led => Some(self.set_back(now).unwrap_or_else(|| self.no_quorum(now))),
                Some(it) if it.is_bypassed => {
                    Some(WaitCause::Folder { cause: "its disk is full or stuck".to_owned() })
                }
                Some(it) if !it.is_needed && self.own.member == 0 => {
                    Some(WaitCause::NoRemoteAccess)
                }
                _ => None,
            })
    }

    /// Returns the role in which it serves; `None` while the platform has to wait for its data.
    fn role(&self, now: Instant) -> Option<ReplicaRole> {
        // A member with a stuck disk does not learn that it has lost its vote.
        let members = if self.own.is_impaired { &self.known.members } else { &self.own.members };
        let is_voter = members.iter().any(|it| it.id == self.own.member && it.is_voter);
        let role = if is_voter { ReplicaRole::Voter } else { ReplicaRole::Standby };
        let is_held =
            self.settings.is_without_volume && self.verdict(now).is_none_or(|it| it.is_held);
        match self.stage {
            Stage::Starting if is_held => None,
            _ if self.can_serve() => Some(role),
            _ if !self.settings.has_remote_access => None,
            Stage::Starting => {
                let verdict = self.verdict(now).filter(|_| self.own.member == 0)?;
                (!verdict.is_needed && verdict.admission.is_none()).then_some(ReplicaRole::Client)
            }
            _ if self.state.running().is_none() || self.own.is_half_fetched => {
                Some(ReplicaRole::Client)
            }
            // Waiting would not bring it the data.
            _ if self.own.is_impaired || self.own.leader.is_empty() => Some(role),
            _ => (!is_voter).then_some(ReplicaRole::Client),
        }
    }

    /// Returns whether requests wait because there are two sets of data, whatever its readiness
    /// names as the cause.
    pub(super) fn is_disputed(&self, now: Instant) -> bool {
        // Old copies without a leader would still serve local reads.
        let is_set_back = !self.was_led_lately(now) && self.set_back(now).is_some();
        is_set_back || self.directory.dispute().is_some() || self.choice(now).is_some()
    }

    pub(super) fn route(&self, now: Instant) -> RouteChoice {
        if self.is_disputed(now) || !self.is_generation_open(now) {
            return RouteChoice::Nowhere;
        }
        let has_data = self.state.running().is_some() && self.own.index > 0;
        let is_bypassed =
            self.own.is_impaired && self.verdict(now).is_some_and(|it| it.is_bypassed);
        let is_served_elsewhere =
            self.led(now).any(|it| it.cluster == self.own.cluster && !it.is_behind);
        let is_local = match self.can_serve() {
            _ if self.state.running().is_some_and(|it| it.detached_at.is_some()) => false,
            true => !is_bypassed,
            false => has_data && !is_served_elsewhere,
        };
        let cluster = ClusterId::from_u64(self.own.cluster).filter(|_| self.known.led.is_some());
        // The other side of a fork would end the client before the operator has chosen.
        let may_have_forked = self.own.leader.is_empty()
            && match self.relation_to_leader(now) {
                Some(Relation::Prefix) => false,
                Some(Relation::Forked) => true,
                _ => self.own.tip.is_some() && matches!(self.stage, Stage::Starting),
            };
        // A write to a member that has yet to catch up would hold up all later ones on any route.
        let awaits_others = self.settings.has_remote_access
            && matches!(self.stage, Stage::Starting)
            && !self.can_serve()
            && now < self.started + self.settings.election_timeout;
        match cluster.filter(|_| self.settings.has_remote_access && !is_local && !may_have_forked) {
            Some(cluster) => RouteChoice::Remote(cluster, self.other_members()),
            None if has_data && !awaits_others => RouteChoice::Local,
            None => RouteChoice::Nowhere,
        }
    }

    /// Returns the addresses that a restart needs; none until it knows another member.
    pub(crate) fn needed_addresses(&self) -> Vec<String> {
        let mut addresses = self.other_members();
        // It finds itself in a list of names by their records.
        addresses.extend((!addresses.is_empty()).then(|| self.own.address.clone()));
        addresses
    }

    /// Returns the addresses of the other members.
    fn other_members(&self) -> Vec<String> {
        let addresses = self.known.members.iter().map(|member| member.address.clone());
        addresses.filter(|address| !address.is_empty() && *address != self.own.address).collect()
    }
}
