//! Statistics of the member: `/v2/stats/…`.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use axum::extract::State;
use axum::response::Response;
use http::{Method, StatusCode};
use parking_lot::Mutex;
use quorate::MemberId;
use quorate::monitoring::{Consensus, PeerMetrics, Role};
use quorate::v2::V2Action;
use serde::Serialize;

use super::members::{hex, json, refusal};
use super::response::time;
use super::{V2Handler, wrong_method};

/// The start of the current leader's term, as observed by the requests to this gateway.
pub(super) struct TermStart {
    /// When the gateway was started.
    begun: SystemTime,
    leader: Mutex<(Option<MemberId>, SystemTime)>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct SelfStats {
    name: String,
    id: String,
    state: &'static str,
    start_time: String,
    leader_info: LeaderInfo,
    recv_append_request_cnt: u64,
    send_append_request_cnt: u64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LeaderInfo {
    leader: String,
    uptime: String,
    start_time: String,
}

#[derive(Serialize)]
struct LeaderStats {
    leader: String,
    followers: BTreeMap<String, FollowerStats>,
}

#[derive(Serialize)]
struct FollowerStats {
    latency: LatencyStats,
    counts: SendCounts,
}

/// Latencies in milliseconds.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LatencyStats {
    current: f64,
    average: f64,
    standard_deviation: f64,
    minimum: f64,
    maximum: f64,
}

#[derive(Serialize)]
struct SendCounts {
    fail: u64,
    success: u64,
}

/// Returns the state of the member and its leader.
pub(super) async fn own(State(v2): State<V2Handler>, method: Method) -> Response {
    if let Some(refused) = wrong_method(&method, &[Method::GET]) {
        return refused;
    }
    let Some(member) = v2.host.member() else { return no_data() };
    let Some(consensus) = v2.consensus().await else { return stopped() };
    let (leader, since) = *v2.terms.leader.lock();
    let metrics = member.metrics();
    let count = |messages: fn(&PeerMetrics) -> u64| metrics.work.peers.iter().map(messages).sum();
    let uptime = since.elapsed().unwrap_or_default();
    let leader = leader.map_or("0".to_owned(), |leader| hex(leader.get()));
    json(
        StatusCode::OK,
        &SelfStats {
            name: metrics.status.name.clone(),
            id: hex(member.member_id().get()),
            state: match consensus.role {
                Role::Leader => "StateLeader",
                Role::Follower => "StateFollower",
                _ => "StateCandidate",
            },
            start_time: time(v2.terms.begun),
            leader_info: LeaderInfo {
                leader,
                uptime: format!("{:?}", uptime),
                start_time: time(since),
            },
            recv_append_request_cnt: count(|peer| peer.messages_received),
            send_append_request_cnt: count(|peer| peer.messages_sent),
        },
    )
}

/// Returns the state of the followers, if this member is the leader.
pub(super) async fn followers(State(v2): State<V2Handler>, method: Method) -> Response {
    if let Some(refused) = wrong_method(&method, &[Method::GET]) {
        return refused;
    }
    let Some(member) = v2.host.member() else { return no_data() };
    let own = member.member_id();
    match v2.consensus().await {
        Some(consensus) if consensus.leader == Some(own) => {
            let peers = member.metrics().work.peers;
            let is_member = |peer: &PeerMetrics| consensus.members.contains(&peer.peer);
            let followers = peers.iter().filter(|peer| is_member(peer) && peer.peer != own);
            let followers = followers.map(|peer| (hex(peer.peer.get()), follower(peer))).collect();
            json(StatusCode::OK, &LeaderStats { leader: hex(own.get()), followers })
        }
        Some(_) => refusal(StatusCode::FORBIDDEN, "not current leader"),
        None => stopped(),
    }
}

/// Returns the numbers of operations on the v2 store.
pub(super) async fn store(State(v2): State<V2Handler>, method: Method) -> Response {
    if let Some(refused) = wrong_method(&method, &[Method::GET]) {
        return refused;
    }
    let Some(member) = v2.host.member() else { return no_data() };
    let Some(store) = member.metrics().store else { return stopped() };
    let mut counts = BTreeMap::new();
    for (name, action) in [
        ("gets", V2Action::Get),
        ("sets", V2Action::Set),
        ("delete", V2Action::Delete),
        ("update", V2Action::Update),
        ("create", V2Action::Create),
        ("compareAndSwap", V2Action::CompareAndSwap),
        ("compareAndDelete", V2Action::CompareAndDelete),
    ] {
        counts.insert(format!("{name}Success"), store.v2.succeeded[action as usize]);
        counts.insert(format!("{name}Fail"), store.v2.refused[action as usize]);
    }
    counts.insert("expireCount".into(), store.v2.succeeded[V2Action::Expire as usize]);
    counts.insert("watchers".into(), store.v2.waiting);
    json(StatusCode::OK, &counts)
}

impl V2Handler {
    /// Returns the member's state in consensus; `None` once it has stopped.
    pub(super) async fn consensus(&self) -> Option<Consensus> {
        let consensus = self.host.status().await.ok()?.consensus.ok()?;
        let mut leader = self.terms.leader.lock();
        if leader.0 != consensus.leader {
            *leader = (consensus.leader, SystemTime::now());
        }
        Some(consensus)
    }
}

impl Default for TermStart {
    fn default() -> Self {
        let now = SystemTime::now();
        Self { begun: now, leader: Mutex::new((None, now)) }
    }
}

fn follower(peer: &PeerMetrics) -> FollowerStats {
    let millis = |time: Duration| time.as_secs_f64() * 1e3;
    let trips = &peer.round_trips;
    FollowerStats {
        latency: LatencyStats {
            current: millis(trips.last),
            average: millis(trips.average()),
            standard_deviation: millis(trips.deviation()),
            minimum: millis(trips.shortest),
            maximum: millis(trips.longest),
        },
        counts: SendCounts { fail: peer.unreachable, success: trips.count },
    }
}

fn no_data() -> Response {
    refusal(StatusCode::SERVICE_UNAVAILABLE, crate::refusal::NO_DATA)
}

fn stopped() -> Response {
    refusal(StatusCode::SERVICE_UNAVAILABLE, "server stopped")
}
