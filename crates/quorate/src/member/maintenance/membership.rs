//! Automatic maintenance of the membership: each member publishes its own data. The leader records
//! the bootstrap members, promotes learners that have caught up, and raises the cluster version.

use std::sync::Arc;
use std::time::Duration;

use quorate_kv_api::{
    COMMANDS_VERSION, COMMANDS_VERSION_MIN, Command, Member, MemberChangeKind,
    MemberPublishRequest, MembersChangeRequest, MembersFoundRequest, VersionRequest,
};
use quorate_mvcc::{Members, Reader};
use quorate_raft_node::BootstrapMember;
use quorate_raft_node::core::HealthReport;
use quorate_supervisor::internal::{RoleChange, Seat, next_fixed_change};
use quorate_types::{Instant, LogIndex, MemberId};

use crate::client::cluster::liveness::Liveness;
use crate::data::given_addresses::GivenAddresses;

/// What a member knows about itself and the bootstrap members.
#[derive(Clone, PartialEq, Debug)]
pub struct MemberFacts {
    /// The data that it publishes: id, name, client URLs, data folder, incarnation, version.
    pub own: Member,
    /// The bootstrap members with ids, names and addresses; empty if this member joined later.
    pub bootstrap_members: Vec<Member>,
}

/// Checks periodically whether the membership needs an update.
pub(crate) struct MembershipMaintenance {
    reader: Reader,
    facts: MemberFacts,
    /// Says whether this member has moved.
    pub(crate) given: Option<Arc<GivenAddresses>>,
    next: Instant,
    /// The earliest time to publish the member's data again if the last attempt was lost.
    next_publication: Instant,
    /// The time of the first check.
    began: Option<Instant>,
}

impl MembershipMaintenance {
    pub(crate) fn new(reader: Reader, facts: MemberFacts) -> Self {
        let next = Instant::ZERO;
        let next_publication = Instant::ZERO;
        Self { reader, facts, given: None, next, next_publication, began: None }
    }

    /// Adds the commands that are due. Returns the time of the next call.
    pub(crate) fn step(
        &mut self,
        now: Instant,
        leads: bool,
        report: Option<&HealthReport>,
        commands: &mut Vec<Command>,
    ) -> Instant {
        let began = *self.began.get_or_insert(now);
        if now < self.next {
            return self.next;
        }
        self.next = now + INTERVAL;
        let members = self.reader.members();
        let known = report.map(|it| it.known_change.map_or(members.changed(), LogIndex::get));
        if let Some(given) = self.given.as_ref().filter(|_| known == Some(members.changed())) {
            given.look(&members);
        }
        let moved = self.given.as_ref().and_then(|given| given.publication(&members));
        let publications: Vec<Command> = self.publish(&members).into_iter().chain(moved).collect();
        let may_rise = leads && members.version() < COMMANDS_VERSION && now < began + RISING_WITHIN;
        let is_moving = self.given.as_ref().is_some_and(|given| given.is_moving());
        if !publications.is_empty() || is_moving || !members.are_kept() || may_rise {
            // Clients or other members cannot find this one yet, or wait for the version.
            self.next = now + BEGINNING_INTERVAL;
        }
        if !publications.is_empty() && now >= self.next_publication {
            self.next_publication = now + INTERVAL;
            commands.extend(publications);
        }
        let Some(report) = report.filter(|_| leads) else { return self.next };
        if !members.are_kept() {
            commands.extend(self.found(report, now.saturating_since(began)));
            return self.next;
        }
        commands.extend(promote(&members, &Liveness::of(report, now)));
        commands.extend(raise_version(&members));
        self.next
    }

    /// Returns the command that publishes this member's data, unless the cluster has them.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M130))]
    fn publish(&self, members: &Members) -> Option<Command> {
        // A member that holds the version supports that of its cluster all the same.
        let version = self.facts.own.version.max(members.version());
        let own = &Member { version, ..self.facts.own.clone() };
        let known = members.get(own.id)?;
        let is_known = (known.data_id, known.boot_id, known.version)
            == (own.data_id, own.boot_id, own.version)
            && (&known.name, &known.client_urls) == (&own.name, &own.client_urls);
        (!is_known).then(|| MemberPublishRequest { member: Some(own.clone()) }.into())
    }

    /// Returns the command that records the bootstrap members, once all of them support membership
    /// changes. It does not wait for members that have been offline for long.
    fn found(&self, report: &HealthReport, running: Duration) -> Option<Command> {
        let known = |member: &Member| {
            let received = MemberId::from_u64(member.id).and_then(|id| report.get(id));
            match received {
                Some(reported) if reported.silent < AWAY => Some(reported.version),
                _ => (running >= AWAY).then_some(ASSUMED_VERSION),
            }
        };
        let members = &self.facts.bootstrap_members;
        let versions = members.iter().map(known).collect::<Option<Vec<u32>>>()?;
        let version = versions.into_iter().min()?.min(COMMANDS_VERSION);
        (version > 0).then(|| MembersFoundRequest { members: members.clone(), version }.into())
    }
}

/// Returns the command with which a new cluster records its bootstrap members, with the data folder
/// of each member that has reported one; the others publish theirs later. `None` if one of them
/// runs a version that does not support membership changes.
pub(crate) fn registration(members: &[Member], reported: &[BootstrapMember]) -> Option<Command> {
    let mut version = COMMANDS_VERSION;
    let register = |member: &Member| {
        let reported = reported.iter().find(|reported| reported.id.get() == member.id);
        version =
            version.min(reported.and_then(|reported| reported.version).unwrap_or(ASSUMED_VERSION));
        let Some(BootstrapMember { version: Some(known), origin: Some(origin), .. }) = reported
        else {
            return member.clone();
        };
        let data_id = origin.data.get();
        let incarnation = origin.incarnation;
        let boot_id = origin.boot_id;
        Member { data_id, incarnation, boot_id, version: *known, ..member.clone() }
    };
    let members: Vec<Member> = members.iter().map(register).collect();
    (version > 0 && !members.is_empty()).then(|| MembersFoundRequest { members, version }.into())
}

/// Promotes the first learner that has caught up, if that is safe.
fn promote(members: &Members, health: &Liveness) -> Option<Command> {
    let concerned = members.list().filter(|member| !member.is_learner || member.is_joining);
    let seats: Vec<Seat> = concerned.map(|member| fixed_seat(member, health)).collect();
    let RoleChange::Promote(id) = next_fixed_change(&seats, seats.len())? else {
        return None;
    };
    let changes = vec![MemberChangeKind::Promote(id).into()];
    Some(MembersChangeRequest { after: members.changed(), changes }.into())
}

/// Describes a member of a fixed cluster, which has only just become absent if it is.
pub(super) fn fixed_seat(member: &Member, health: &Liveness<'_>) -> Seat {
    let is_alive = MemberId::from_u64(member.id).is_some_and(|id| health.is_alive(id));
    let absent = (!is_alive).then_some(Duration::ZERO);
    Seat::of_fixed(member, absent, health.check_caught_up(member).is_ok())
}

/// Raises the cluster version to the highest one that all members support.
fn raise_version(members: &Members) -> Option<Command> {
    let version = members.list().map(|member| member.version).min()?;
    (version > members.version()).then(|| VersionRequest { version }.into())
}

/// The version that is assumed for bootstrap members that have not reported theirs. With a lower
/// one the cluster would take no write until all have started, and a higher one would stop a late
/// member of the release before this one.
const ASSUMED_VERSION: u32 = COMMANDS_VERSION_MIN;

/// The interval between two checks.
const INTERVAL: Duration = Duration::from_millis(250);

/// The interval until the cluster has recorded the client URLs of this member, which is not ready
/// before.
const BEGINNING_INTERVAL: Duration = Duration::from_millis(25);

/// The members of a new cluster usually start within this time.
const RISING_WITHIN: Duration = Duration::from_secs(3);

/// Members that have been silent for this long are assumed to have [`ASSUMED_VERSION`].
const AWAY: Duration = Duration::from_secs(30);
