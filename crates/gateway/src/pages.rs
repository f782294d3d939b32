//! etcd's HTTP pages: version, health and metrics.

mod process;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::extract::{Path, RawQuery, State};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use http::StatusCode;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use quorate::api::{AlarmMember, AlarmType};
use quorate::gateway::GatewayHost;
use quorate::members::Member;
use quorate::monitoring::{MetricKind, Problem};
use quorate::replicas::Readiness;
use quorate::{Operator, Range};
use quorate_kv_api::Api;
use serde::Serialize;
use serde_json::json;

use crate::login::Authenticator;
use crate::metrics::GatewayMetrics;

use crate::version;

/// Returns all pages of a member.
pub(crate) fn all(
    host: GatewayHost,
    counters: Arc<GatewayMetrics>,
    authenticator: Arc<Authenticator>,
) -> Router {
    watched(host, counters, authenticator).route("/version", get(version))
}

/// Returns the pages for monitoring.
pub(crate) fn watched(
    host: GatewayHost,
    counters: Arc<GatewayMetrics>,
    authenticator: Arc<Authenticator>,
) -> Router {
    Router::new()
        .route("/metrics", get(metrics))
        .route("/health", get(health))
        .route("/livez", get(livez))
        .route("/livez/{check}", get(livez_one))
        .route("/readyz", get(readyz))
        .route("/readyz/{check}", get(readyz_one))
        .layer(Extension(counters))
        .layer(Extension(authenticator))
        .with_state(host)
}

/// Returns a page of the port for members.
pub(crate) fn for_peers(path: &str, members: &[Member]) -> Option<String> {
    match path {
        "/version" => Some(versions()),
        "/members" => {
            let members: Vec<_> = members.iter().map(PeerJson::of).collect();
            serde_json::to_string(&members).ok()
        }
        _ => None,
    }
}

/// An entry of the page `/members`, with its fields in etcd's order.
#[derive(Serialize)]
struct PeerJson<'a> {
    id: u64,
    #[serde(rename = "peerURLs")]
    peer_urls: &'a [String],
    #[serde(rename = "isLearner", skip_serializing_if = "std::ops::Not::not")]
    is_learner: bool,
    name: &'a str,
    #[serde(rename = "clientURLs")]
    client_urls: &'a [String],
}

impl<'a> PeerJson<'a> {
    fn of(member: &'a Member) -> Self {
        let Member { id, peer_urls, is_learner, name, client_urls, .. } = member;
        Self { id: *id, peer_urls, is_learner: *is_learner, name, client_urls }
    }
}

fn versions() -> String {
    use version::{CLUSTER, SERVER};
    format!(r#"{{"etcdserver":"{SERVER}","etcdcluster":"{CLUSTER}","storage":"{CLUSTER}"}}"#)
}

async fn version() -> Response {
    ([(CONTENT_TYPE, "application/json")], versions()).into_response()
}

async fn metrics(
    State(host): State<GatewayHost>,
    Extension(counters): Extension<Arc<GatewayMetrics>>,
    Extension(authenticator): Extension<Arc<Authenticator>>,
    request: Parts,
) -> Response {
    let mut all = host.metrics();
    if all.has_keys() && !may_see_prefixes(&host, &authenticator, &request).await {
        all.hide_keys();
    }
    let mut set = all.into_set();
    process::add_metrics(&mut set);
    counters.add_to(&mut set);
    for (name, label, version) in [
        ("etcd_server_version", "server_version", version::SERVER),
        ("etcd_cluster_version", "cluster_version", version::CLUSTER.trim_end_matches(".0")),
    ] {
        set.add_labelled(
            MetricKind::Gauge,
            name,
            "version of etcd's API",
            label,
            [(version, 1_u64)],
        );
    }
    if let Some(member) = host.member()
        && let Ok(keys) =
            member.with_timeout(COUNT_TIMEOUT).range(Range::all().count_only().local()).await
    {
        set.add_gauge("etcd_debugging_mvcc_keys_total", "number of keys", keys.count);
    }
    let page = set.render_prometheus();
    ([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], page).into_response()
}

/// Returns whether a scrape gets the names and the usage of limited prefixes. They are keys, so
/// with authentication they need a token or a certificate of a user that may read all keys.
async fn may_see_prefixes(
    host: &GatewayHost,
    authenticator: &Authenticator,
    request: &Parts,
) -> bool {
    let Ok(Ok(users)) = tokio::time::timeout(COUNT_TIMEOUT, host.users()).await else {
        return false;
    };
    if !users.realm(Api::V3).is_enabled() {
        return true;
    }
    let Ok(caller) = authenticator.identify(&request.headers, &request.extensions).await else {
        return false;
    };
    let first = Range::all().limit(1).keys_only().without_count().local();
    host.inspector(&caller.client).range(first).await.is_ok()
}

async fn health(
    State(host): State<GatewayHost>,
    Extension(counters): Extension<Arc<GatewayMetrics>>,
    RawQuery(query): RawQuery,
) -> Response {
    let query = query.unwrap_or_default();
    let is_local = values(&query, "serializable").any(|value| value == "true");
    let of_replica = host.unreadiness().map(|cause| format!("REPLICA {cause}"));
    let reason = match host.member() {
        Some(member) => {
            unhealthy(&member, &query, is_local).await.err().or(of_replica.filter(|_| !is_local))
        }
        None if of_replica.is_some() => of_replica,
        None => remote_alarms(&host).await.and_then(|alarms| check_alarms(&alarms, &query)).err(),
    };
    let (status, is_well, counter) = match reason {
        None => (StatusCode::OK, "true", &counters.health_successes),
        Some(_) => (StatusCode::SERVICE_UNAVAILABLE, "false", &counters.health_failures),
    };
    counter.fetch_add(1, Ordering::Relaxed);
    let body = json!({ "health": is_well, "reason": reason.unwrap_or_default() });
    (status, [(CONTENT_TYPE, "text/plain; charset=utf-8")], format!("{body}\n")).into_response()
}

/// Returns an error with the first reason why the member is unhealthy.
async fn unhealthy(operator: &Operator, query: &str, is_local: bool) -> Result<(), String> {
    check_alarms(&alarms(operator), query)?;
    if let Some(reason) = awaited_snapshot(operator) {
        return Err(format!("RANGE ERROR:{reason}"));
    }
    let has_leader = operator.status().await.is_ok_and(|status| status.leader().is_some());
    if !is_local && !has_leader {
        return Err("RAFT NO LEADER".to_owned());
    }
    if !is_local && let Some(cause) = old_version(operator) {
        return Err(format!("OLD VERSION {cause}"));
    }
    if !is_local && !operator.is_published() {
        return Err("NOT PUBLISHED".to_owned());
    }
    read(operator, is_local).await.map_err(|error| format!("RANGE ERROR:{error}"))
}

fn check_alarms(alarms: &[AlarmMember], query: &str) -> Result<(), String> {
    for alarm in alarms {
        let name = match AlarmType::try_from(alarm.alarm) {
            Ok(AlarmType::NoSpace) => "NOSPACE",
            Ok(AlarmType::Corrupt) => "CORRUPT",
            _ => "UNKNOWN",
        };
        if !values(query, "exclude").any(|excluded| excluded == name) {
            return Err(format!("ALARM {name}"));
        }
    }
    Ok(())
}

fn check_corruption(alarms: &[AlarmMember]) -> Result<(), String> {
    match alarms.iter().any(|raised| raised.alarm == i32::from(AlarmType::Corrupt)) {
        true => Err("alarm activated: CORRUPT".to_owned()),
        false => Ok(()),
    }
}

/// Returns the alarms for a replica without data, which also shows that its calls are served.
async fn remote_alarms(host: &GatewayHost) -> Result<Vec<AlarmMember>, String> {
    let figures = host.figures().await;
    figures
        .map(|response| response.alarms)
        .map_err(|error| format!("no member of cluster version 7 or later responds: {error}"))
}

async fn livez(State(host): State<GatewayHost>, RawQuery(query): RawQuery) -> Response {
    // A restart would only begin the repair again.
    if host.member().is_some_and(|member| awaited_snapshot(&member).is_some()) {
        return "ok\n".into_response();
    }
    report(&host, &LIVEZ, &query.unwrap_or_default()).await
}

async fn readyz(State(host): State<GatewayHost>, RawQuery(query): RawQuery) -> Response {
    report(&host, &READYZ, &query.unwrap_or_default()).await
}

async fn livez_one(
    state: State<GatewayHost>,
    Path(check): Path<String>,
    query: RawQuery,
) -> Response {
    one(state, &LIVEZ, &check, query).await
}

async fn readyz_one(
    state: State<GatewayHost>,
    Path(check): Path<String>,
    query: RawQuery,
) -> Response {
    one(state, &READYZ, &check, query).await
}

async fn one(
    State(host): State<GatewayHost>,
    checks: &[&str],
    check: &str,
    RawQuery(query): RawQuery,
) -> Response {
    match checks.iter().find(|known| **known == check) {
        Some(known) => report(&host, &[*known], &query.unwrap_or_default()).await,
        None => (StatusCode::NOT_FOUND, "404 page not found\n").into_response(),
    }
}

/// Runs checks and reports those that fail, or all of them if the query contains `verbose`.
async fn report(host: &GatewayHost, checks: &[&str], query: &str) -> Response {
    let mut lines = String::new();
    let mut is_well = true;
    for name in checks {
        if values(query, "exclude").any(|excluded| excluded == *name) {
            lines += &format!("[+]{name} excluded: ok\n");
            continue;
        }
        match check(host, name).await {
            Ok(()) => lines += &format!("[+]{name} ok\n"),
            Err(reason) => {
                is_well = false;
                lines += &format!("[-]{name} failed: {reason}\n");
            }
        }
    }
    match is_well {
        false => (StatusCode::SERVICE_UNAVAILABLE, lines).into_response(),
        true if values(query, "verbose").next().is_some() => format!("{lines}ok\n").into_response(),
        true => "ok\n".into_response(),
    }
}

/// A replica that waits is alive, because a restart would not help it.
async fn check(host: &GatewayHost, name: &str) -> Result<(), String> {
    match (host.unreadiness(), host.member()) {
        (Some(state), _) if name == LINEARIZABLE_READ || state == Readiness::Stopped => {
            Err(format!("the replica is {state}"))
        }
        (_, Some(member)) => check_member(&member, name).await,
        (None, None) if name == DATA_CORRUPTION => check_corruption(&remote_alarms(host).await?),
        (_, None) => Ok(()),
    }
}

async fn check_member(operator: &Operator, name: &str) -> Result<(), String> {
    match name {
        DATA_CORRUPTION => check_corruption(&alarms(operator)),
        LINEARIZABLE_READ => match old_version(operator) {
            Some(cause) => Err(cause),
            None => read(operator, false).await,
        },
        NON_LEARNER if operator.is_of_replica() => Ok(()),
        NON_LEARNER => {
            let status = operator.status().await.map_err(|error| error.to_string())?;
            let consensus = status.consensus.map_err(|cause| cause.to_string())?;
            match consensus.membership.has_voter(status.member_id) {
                true => Ok(()),
                false => Err("not supported for learner".to_owned()),
            }
        }
        PUBLISHED => match operator.is_published() {
            true => Ok(()),
            false => Err("client addresses of the member are not published yet".to_owned()),
        },
        _ => read(operator, true).await,
    }
}

/// Returns the alarms known to the member, with or without a leader.
fn alarms(operator: &Operator) -> Vec<AlarmMember> {
    let alarms = operator.problems().into_iter().filter_map(|problem| match problem {
        Problem::Alarm(alarm) => Some(alarm),
        _ => None,
    });
    alarms.collect()
}

/// Returns why the member takes no writes, if its cluster has an old version.
pub(crate) fn old_version(operator: &Operator) -> Option<String> {
    let is_old = |problem: &Problem| matches!(problem, Problem::OldVersion { .. });
    operator.problems().into_iter().find(is_old).map(|problem| problem.to_string())
}

/// Returns why the member serves nothing until it has a snapshot, if that is so.
fn awaited_snapshot(operator: &Operator) -> Option<String> {
    let problems = operator.problems();
    let is_repair =
        |problem: &&Problem| matches!(problem, Problem::Damage(cause) if cause.is_retryable());
    let damage = problems.iter().find(is_repair)?;
    let room = problems.iter().find(|problem| matches!(problem, Problem::NoRoomForSnapshot));
    Some(room.unwrap_or(damage).to_string())
}

/// Reads any key, from the member's own state or with a quorum.
async fn read(operator: &Operator, is_local: bool) -> Result<(), String> {
    if let Some(reason) = awaited_snapshot(operator) {
        return Err(reason);
    }
    if is_local {
        let any = Range::key(&b"\0"[..]).count_only().local();
        return operator.range(any).await.map(|_| ()).map_err(|error| error.to_string());
    }
    // Like a linearizable read, but it fails as soon as the lack of a quorum is known.
    match operator.known_alarms().await {
        Ok(known) if known.is_current => Ok(()),
        Ok(_) => Err("etcdserver: no leader".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// Returns all values of a parameter in a query.
fn values<'a>(query: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    let pairs = query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.filter(move |(known, _)| *known == name).map(|(_, value)| value)
}

const DATA_CORRUPTION: &str = "data_corruption";
const SERIALIZABLE_READ: &str = "serializable_read";
const LINEARIZABLE_READ: &str = "linearizable_read";
const LIVEZ: [&str; 1] = [SERIALIZABLE_READ];
/// Whether clients find the member in the member list.
const PUBLISHED: &str = "published";
const NON_LEARNER: &str = "non_learner";
const READYZ: [&str; 5] =
    [DATA_CORRUPTION, SERIALIZABLE_READ, LINEARIZABLE_READ, NON_LEARNER, PUBLISHED];

/// The time that one scrape spends on counting keys. The store remembers what was counted, so a
/// later scrape completes the count of a large store.
const COUNT_TIMEOUT: Duration = Duration::from_millis(500);
