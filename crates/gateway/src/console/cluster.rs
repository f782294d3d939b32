//! The state of the cluster: which members respond, and how many more can fail.

mod findings;
mod reported;

use std::time::{Duration, Instant};

use quorate::gateway::{MemberFigures, ServingMember};
use quorate::members::{Member, MemberHealth};
use quorate::monitoring::{InquiryResult, MemberProfile, Problem, ReplicaOutlook};
use quorate::{Client, Error, MemberId};
use quorate_kv_api::AuthQuery;
use serde_json::{Value, json};

use super::failure::Failure;
use super::inquiries::Inquiries;
use super::members::origin;
use super::vantage::Vantage;
use super::wire;
use crate::login::require;

/// All that is known of the members.
struct ClusterView {
    own: u64,
    leader: Option<u64>,
    members: Vec<MemberView>,
}

/// What the leader says of a member, and what it says itself.
struct MemberView {
    health: MemberHealth,
    inquiry: InquiryResult,
    /// The last one that it has named.
    zone: Option<String>,
}

/// Why a member that runs cannot be counted on.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Handicap {
    Full,
    Stuck,
    Damaged,
    Behind,
}

/// Describes all members, and the store of this member.
pub(super) async fn describe(
    vantage: &Vantage,
    inquiries: &Inquiries,
    client: &Client,
) -> Result<Value, Failure> {
    let client = vantage.inspector(client);
    let mut members = client.health().await?;
    let asked = Instant::now();
    let results = inquiries.ask(vantage, &members).await;
    // What the leader said before a long wait is outdated.
    if asked.elapsed() > UNREACHABLE_SILENCE_MAX {
        for newer in client.health().await? {
            if let Some(older) = members.iter_mut().find(|it| it.member.id == newer.member.id) {
                *older = newer;
            }
        }
    }
    let own = vantage.own();
    let status = own.status().await?;
    let consensus = status.consensus.clone().map_err(Error::Stopped)?;
    let store = ServingMember(&own).figures().await?;
    let member = vantage.member();
    let mut problems = vantage.problems();
    problems.extend(store.alarms.iter().filter(|_| member.is_none()).cloned().map(Problem::Alarm));
    let members = members.into_iter().zip(results);
    let mut view = ClusterView {
        own: status.member_id.get(),
        leader: consensus.leader.map(MemberId::get),
        members: members
            .map(|(health, (inquiry, zone))| MemberView { health, inquiry, zone })
            .collect(),
    };
    view.members.sort_by_key(MemberView::name);

    let space = findings::Space { size: store.size, quota: store.quota };
    let findings = view.findings(&problems, space, is_root(&client, &view).await);
    let replicas = view.outlook_of(view.leader).map(|outlook| {
        // The finding about a silent member has its plan.
        let is_shown = |id| view.member(id).is_none_or(|member| view.is_alive(member));
        let plans = outlook.plans.iter().filter(|plan| is_shown(plan.member));
        json!({
            "plans": plans.map(|plan| plan.text.as_str()).collect::<Value>(),
            "clients": outlook.clients,
            "clientCount": outlook.client_count,
        })
    });
    Ok(json!({
        "clusterId": status.cluster_id.to_string(),
        "memberId": wire::id(view.own),
        "tolerance": view.tolerance(),
        "verdict": view.verdict(),
        "term": consensus.term.get(),
        "revision": store.revision,
        "compacted": store.compact_revision.max(0),
        "size": store.size,
        "logSize": consensus.log_size.bytes(),
        "quota": store.quota,
        "memoryBudget": store.memory_budget,
        "memoryParts": Vec::from_iter(&store.memory_parts),
        "leases": store.leases,
        "watches": store.watches,
        "hasData": member.is_some(),
        "isOfReplicas": member.is_none_or(|it| it.is_of_replica()),
        "replicas": replicas,
        "members": view.members.iter().map(|it| view.describe(it, &store)).collect::<Value>(),
        "problems": findings,
    }))
}

/// Returns whether the visitor may see the problems of runners, which name keys. That is not asked
/// without a quorum, where it would wait.
async fn is_root(client: &Client, view: &ClusterView) -> bool {
    let client = client.with_timeout(RIGHTS_TIMEOUT);
    view.tolerance().is_some() && require(&client, AuthQuery::MayAdminister).await.is_ok()
}

impl ClusterView {
    /// Returns how many more voters can fail; `None` if this member has no quorum.
    fn tolerance(&self) -> Option<usize> {
        self.leader?;
        self.voters().filter(|it| self.is_alive(it)).count().checked_sub(self.quorum())?;
        Some(self.working_count().saturating_sub(self.quorum()))
    }

    /// Returns the number of voters that would acknowledge a write.
    fn working_count(&self) -> usize {
        self.voters().filter(|it| self.is_alive(it) && it.handicap().is_none()).count()
    }

    fn quorum(&self) -> usize {
        self.voters().count() / 2 + 1
    }

    fn voters(&self) -> impl Iterator<Item = &MemberView> {
        self.members.iter().filter(|it| !it.health.member.is_learner)
    }

    fn member(&self, id: u64) -> Option<&MemberView> {
        self.members.iter().find(|it| it.health.member.id == id)
    }

    /// Returns whether a member works with the leader, or responds at all while there is none.
    fn is_alive(&self, member: &MemberView) -> bool {
        let Some(leader) = self.leader else { return member.responds() };
        match (&member.inquiry, member.health.silent) {
            // The report of a new leader may not have arrived yet.
            (InquiryResult::Profile(profile), None) => profile.leader == leader,
            (InquiryResult::Silent, Some(silent)) => silent < UNREACHABLE_SILENCE_MAX,
            _ => member.health.is_alive,
        }
    }

    fn outlook_of(&self, id: Option<u64>) -> Option<&ReplicaOutlook> {
        self.member(id?)?.profile()?.outlook.as_ref()
    }

    fn describe(&self, view: &MemberView, figures: &MemberFigures) -> Value {
        let member = &view.health.member;
        let role = match member {
            _ if Some(member.id) == self.leader => "leader",
            Member { is_learner: true, is_joining: true, .. } => "joining",
            Member { is_learner: true, .. } => "learner",
            _ => "follower",
        };
        let is_led = self.tolerance().is_some();
        let is_alive = self.is_alive(view);
        let behind = view.health.behind.filter(|_| is_led);
        let state = match (is_alive, is_led) {
            (true, true) => view.handicap().map_or("healthy", Handicap::word),
            (false, true) if view.responds() => "isolated",
            _ if view.responds() => "responding",
            _ if member.data_id == 0 && is_led => "unstarted",
            (_, false) if view.inquiry == InquiryResult::Unsupported => "unknown",
            _ => "silent",
        };
        // What a silent member has last reported is outdated.
        let used = figures.resources.get(&member.id).filter(|_| is_led && is_alive);
        let profile = view.profile();
        json!({
            "id": wire::id(member.id),
            "name": member.name,
            "role": role,
            "state": state,
            "isAlive": is_alive,
            "silent": view.health.silent.filter(|_| is_led).map(|silent| silent.as_secs()),
            "behind": behind,
            "applied": used.map(|used| used.applied).or(profile.map(|it| it.applied)),
            "zone": view.zone,
            "clients": profile.and_then(|profile| profile.clients),
            "disk": used.map(|used| used.disk),
            "memory": used.and_then(|used| used.memory),
            "version": member.version,
            "roundTrip": used.and_then(|used| used.round_trip),
            "peerUrls": member.peer_urls,
            "origin": origin(member),
        })
    }
}

impl MemberView {
    /// Returns its name, or its address until it has started.
    fn name(&self) -> String {
        match &self.health.member {
            member if member.name.is_empty() => member.peer_urls.join(", "),
            member => member.name.clone(),
        }
    }

    fn handicap(&self) -> Option<Handicap> {
        match self.profile() {
            Some(profile) if profile.is_disk_full => Some(Handicap::Full),
            Some(profile) if profile.is_disk_stuck => Some(Handicap::Stuck),
            Some(profile) if profile.is_damaged => Some(Handicap::Damaged),
            _ => (self.health.behind > Some(BEHIND_NORMAL_MAX)).then_some(Handicap::Behind),
        }
    }

    fn responds(&self) -> bool {
        matches!(self.inquiry, InquiryResult::Profile(_) | InquiryResult::Refused)
    }

    fn profile(&self) -> Option<&MemberProfile> {
        if let InquiryResult::Profile(profile) = &self.inquiry { Some(profile) } else { None }
    }
}

impl Handicap {
    fn word(self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::Stuck => "stuck",
            Self::Damaged => "damaged",
            Self::Behind => "behind",
        }
    }
}

/// A follower under load is always a few entries behind.
const BEHIND_NORMAL_MAX: u64 = 1000;

/// A member that cannot be reached either counts as failed sooner: after two missed reports.
const UNREACHABLE_SILENCE_MAX: Duration = Duration::from_millis(1100);

const RIGHTS_TIMEOUT: Duration = Duration::from_secs(2);
