//! Describes a member in the plain terms of the supervisor, and builds one from them.

use std::sync::Arc;

use quorate_kv_api::Member;
use quorate_mvcc::Members;
use quorate_supervisor::internal::{
    ConsensusView, HealthView, KnownMember, NewMember, RecordedMember, StoredMember,
};
use quorate_types::Instant;
use quorate_types::status::HealthReport;

use crate::client::base::status::Consensus;
use crate::client::cluster::liveness::{ALIVE_WITHIN, Liveness};
use crate::config::Config;
use crate::config::cluster::Cluster;
use crate::config::identity::{Identity, MemberOrigin, Predecessor};
use crate::data::join::joined_identity;
use crate::ids::draw_number;

/// Returns the identity of a new member; `None` if its description is malformed.
pub(super) fn identity_of(member: &NewMember) -> Option<Identity> {
    match member {
        NewMember::OfPact { name, pact } => Identity::bootstrap(name, cluster_of(pact)),
        NewMember::Admitted { name, address, admission } => {
            joined_identity(admission.clone(), name, address)
        }
    }
}

/// Returns the identity of the only member of a new cluster.
pub(super) fn lone_identity(name: &str, address: &str, token: u64) -> Identity {
    let cluster = Cluster::new(format!("{token:016x}")).member(name, address);
    Identity::bootstrap(name, cluster).expect("it is a member")
}

/// Describes a new cluster of one replica. A claim names its cluster, so no two have the same id.
pub(super) fn lone_cluster(config: &Config) -> Cluster {
    Cluster::new(format!("{:016x}", draw_number())).member(&config.name, config.own_address())
}

/// Returns the cluster that the replicas of a pact bootstrap.
fn cluster_of(pact: &[KnownMember]) -> Cluster {
    let nonces: Vec<String> = pact.iter().map(|party| format!("{:016x}", party.id)).collect();
    let cluster = Cluster::new(nonces.join("-"));
    pact.iter().fold(cluster, |cluster, party| cluster.member(&party.name, &party.address))
}

pub(super) fn stored_member(identity: &Identity) -> StoredMember {
    let predecessor = match identity.beginning {
        MemberOrigin::Joined {
            predecessor: Some(Predecessor::Forced(cluster) | Predecessor::Restored(cluster)),
            ..
        } => Some(cluster),
        _ => None,
    };
    StoredMember {
        name: identity.name.clone(),
        cluster: identity.cluster_id,
        id: identity.member_id,
        predecessor,
        bootstrap_members: identity.bootstrap_members().iter().map(known_member).collect(),
    }
}

/// Describes the members in a state, by the last health report that is known at `now`.
pub(super) fn recorded_members(
    members: &Members,
    consensus: &Consensus,
    now: Instant,
) -> Vec<RecordedMember> {
    let health = consensus.health_report.as_deref().map(|report| Liveness::of(report, now));
    let record = |member: &Member| RecordedMember {
        known: known_member(member),
        replaces: member.replaces,
        is_caught_up: health.as_ref().is_some_and(|health| health.check_caught_up(member).is_ok()),
    };
    members.list().map(record).collect()
}

pub(super) fn consensus_view(consensus: &Consensus) -> ConsensusView {
    ConsensusView {
        term: consensus.term,
        leader: consensus.leader,
        applied: consensus.applied,
        log_last: consensus.log_last,
        membership: consensus.membership.clone(),
        writing_for: consensus.writing_for,
    }
}

pub(super) fn health_view(report: Arc<HealthReport>, now: Instant) -> HealthView {
    HealthView {
        is_leader_alive: now.saturating_since(report.taken) < ALIVE_WITHIN,
        is_fresh: Liveness::of(&report, now).is_fresh(),
        report,
    }
}

fn known_member(member: &Member) -> KnownMember {
    KnownMember {
        id: member.id,
        name: member.name.clone(),
        address: member.peer_urls.join(","),
        is_voter: !member.is_learner,
    }
}
