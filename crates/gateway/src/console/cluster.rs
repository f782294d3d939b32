//! The calls about members: their state and problems, and changes of the membership.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate::api::AlarmType;
use quorate::members::{Member, MemberChange, MemberHealth, NewMember};
use quorate::monitoring::{Consensus, MemberResources, Problem};
use quorate::{ByteSize, Client, Error, MemberId, Operator};
use quorate_kv_api::AuthQuery;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::ConsoleContext;
use super::failure::Failure;
use super::wire::{self, Id};
use crate::login::require;
use crate::services::cluster::has_learners;
use crate::{publication, urls};

/// Describes all members as the leader sees them, and the store of this member.
pub(super) async fn describe(operator: &Operator, client: &Client) -> Result<Value, Failure> {
    let members = client.health().await?;
    let metrics = operator.metrics();
    let status = &metrics.status;
    let consensus = status.consensus.clone().map_err(Error::Stopped)?;
    let store = metrics.store.as_ref().ok_or_else(Failure::closing)?;
    let mut problems: Vec<Value> = operator.problems().iter().map(problem).collect();
    // Without a leader, nothing is known about the others.
    if consensus.leader.is_some() {
        problems.extend(members.iter().filter_map(silence));
    }
    if metrics.space_quota > 0 && store.size.bytes() > metrics.space_quota / 10 * 8 {
        problems.push(finding(false, "the database uses over 80 % of its quota", FREE_SPACE));
    }
    let resources = operator.resources();
    Ok(json!({
        "clusterId": status.cluster_id.to_string(),
        "memberId": wire::id(status.member_id.get()),
        "term": consensus.term.get(),
        "revision": store.revision,
        "compacted": store.compact_revision.max(0),
        "size": store.size.bytes(),
        "logSize": consensus.log_size.bytes(),
        "quota": metrics.space_quota,
        "leases": store.leases,
        "watches": metrics.watches,
        "members": members.iter().map(|it| member(it, &consensus, &resources)).collect::<Value>(),
        "problems": problems,
    }))
}

fn member(health: &MemberHealth, consensus: &Consensus, resources: &[MemberResources]) -> Value {
    let member = &health.member;
    let id = MemberId::from_u64(member.id);
    let role = match member {
        _ if id == consensus.leader => "leader",
        Member { is_learner: true, is_joining: true, .. } => "joining",
        Member { is_learner: true, .. } => "learner",
        _ => "follower",
    };
    // What a silent member has last reported is outdated.
    let used = resources.iter().find(|used| health.is_alive && Some(used.member) == id);
    json!({
        "id": wire::id(member.id),
        "name": member.name,
        "role": role,
        "isAlive": health.is_alive,
        "silent": health.silent.map(|silent| silent.as_secs()),
        "behind": health.behind,
        "applied": used.map(|used| used.applied.get()),
        "disk": used.map(|used| used.disk.bytes()),
        "memory": used.and_then(|used| used.memory).map(ByteSize::bytes),
        "version": member.version,
        "roundTrip": used.and_then(|used| used.round_trip).map(|time| time.as_secs_f64()),
        "peerUrls": member.peer_urls,
        "origin": origin(member),
    })
}

fn problem(problem: &Problem) -> Value {
    let advice = match problem {
        Problem::Stopped(_) => "Read the log of the member, remove the cause, and start it again.",
        Problem::NoLeader => {
            "Start the members that are down, and check the network between them. If most voters \
             are lost for good, see \"Lost majority\" in the operations manual."
        }
        Problem::Alarm(alarm) if alarm.alarm == i32::from(AlarmType::NoSpace) => {
            "Delete keys, compact the history, and then run \"etcdctl alarm disarm\"."
        }
        Problem::Alarm(_) => {
            "Replace that member by one with an empty data folder, and then run \"etcdctl alarm \
             disarm\"."
        }
        Problem::Damage(cause) if cause.is_retryable() => {
            "Check the disk. The repair needs another member that is running and intact."
        }
        Problem::Damage(_) => "Check the disk. Restore the newest backup into an empty folder.",
        Problem::Repaired(_) => "Check the disk. Replace it if this happens again.",
        Problem::DiskFull => "Free disk space, or delete keys and compact the history.",
        Problem::NoRoomForSnapshot => "The member takes the snapshot as soon as it fits.",
        Problem::HistoryGrows { .. } => "Writes are refused when the space is used up.",
        Problem::Behind { .. } => "Wait until it has caught up. If it does not, check its disk.",
        Problem::MemberDown { .. } => "Once it is replaced, it cannot return with its data.",
        _ => "Read the log of the member.",
    };
    let is_severe = !matches!(
        problem,
        Problem::Behind { .. }
            | Problem::MemberDown { .. }
            | Problem::Repaired(_)
            | Problem::HistoryGrows { .. }
            | Problem::MemberCopied { .. }
            | Problem::ClockDiffers { .. }
    );
    finding(is_severe, &problem.to_string(), advice)
}

/// Returns the problem of a member that does not respond.
fn silence(health: &MemberHealth) -> Option<Value> {
    let member = &health.member;
    if health.is_alive {
        return None;
    }
    if member.data_id == 0 {
        let text = format!("the member at {} has not started yet", member.peer_urls.join(", "));
        return Some(finding(
            false,
            &text,
            "Start it so that it joins this cluster, or remove it.",
        ));
    }
    let advice = "Start it, or check its machine and the network. If its data are lost, remove it \
                  and add a new member.";
    Some(finding(false, &format!("member {} does not respond", member.name), advice))
}

fn finding(is_severe: bool, text: &str, advice: &str) -> Value {
    json!({ "isSevere": is_severe, "text": text, "advice": advice })
}

#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub(super) enum Change {
    Add { peer_urls: Vec<String>, is_learner: bool },
    Promote { id: Id },
    Remove { id: Id },
    Lead { id: Id },
}

/// Changes the members or the leader, with the checks of the services `Cluster` and `Maintenance`.
pub(super) async fn change(
    gateway: &ConsoleContext,
    client: &Client,
    change: Change,
) -> Result<Value, Failure> {
    require(client, AuthQuery::MayAdminister).await?;
    let published = publication::over(&gateway.operator).await;
    published.map_err(|status| Failure::unavailable(status.message()))?;
    let member = |Id(id)| MemberId::from_u64(id).ok_or_else(|| Failure::invalid("no such member"));
    let change = match change {
        Change::Lead { id } => {
            if client.members().await?.members.iter().any(|it| it.id == id.0 && it.is_learner) {
                return Err(Failure::invalid("a learner cannot become the leader"));
            }
            gateway.operator.transfer_leader(member(id)?).await?;
            return Ok(json!({}));
        }
        Change::Add { peer_urls, is_learner } => {
            urls::check(&peer_urls).map_err(Failure::invalid)?;
            if is_learner && has_learners(client, gateway.learners_max).await? {
                return Err(Failure::invalid("the cluster has too many learners"));
            }
            let new = NewMember::at(peer_urls.join(","));
            MemberChange::Add(if is_learner { new.learner() } else { new })
        }
        Change::Promote { id } => MemberChange::Promote(member(id)?),
        Change::Remove { id } => MemberChange::Remove(member(id)?),
    };
    client.change_members([change]).await?;
    Ok(json!({}))
}

/// The other members as they were last read, and when that was.
#[derive(Default)]
pub(super) struct Neighbors(Mutex<(Option<Instant>, Vec<Neighbor>)>);

/// Another member that a browser may reach.
#[derive(Clone, Serialize)]
pub(super) struct Neighbor {
    name: String,
    pub(super) origin: String,
}

impl Neighbors {
    /// Returns the other members. It does not wait for a quorum, because the page must load without
    /// one.
    pub(super) async fn list(&self, operator: &Operator) -> Vec<Neighbor> {
        let (read, known) = self.0.lock().clone();
        if read.is_some_and(|read| read.elapsed() < NEIGHBORS_AGE_MAX) {
            return known;
        }
        let neighbor = |member: &Member| {
            let origin = origin(member).filter(|_| member.id != operator.member_id().get())?;
            Some(Neighbor { name: member.name.clone(), origin })
        };
        let list = match tokio::time::timeout(NEIGHBORS_TIMEOUT, operator.members()).await {
            Ok(Ok(all)) => all.members.iter().filter_map(neighbor).collect(),
            _ => known,
        };
        *self.0.lock() = (Some(Instant::now()), list.clone());
        list
    }
}

/// Returns the first client URL of a member that is safe in a link and in a header.
fn origin(member: &Member) -> Option<String> {
    let is_plain = |url: &&str| {
        let address = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"));
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte);
        address.is_some_and(|address| !address.is_empty() && address.bytes().all(is_allowed))
    };
    member.client_urls.iter().map(|url| url.trim_end_matches('/')).find(is_plain).map(str::to_owned)
}

const FREE_SPACE: &str =
    "Delete keys and compact the history, or raise the quota. At the quota, writes are refused.";

const NEIGHBORS_AGE_MAX: Duration = Duration::from_secs(5);
const NEIGHBORS_TIMEOUT: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_http_urls_become_origins() {
        let of = |url: &str| origin(&Member { client_urls: vec![url.into()], ..Member::default() });
        assert_eq!(of("https://a.example:2379/").as_deref(), Some("https://a.example:2379"));
        for url in ["javascript:alert(1)", "unix://a:1", "http://a; script-src *", "http://"] {
            assert_eq!(of(url), None, "{url}");
        }
    }
}
