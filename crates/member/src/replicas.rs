//! Runs the member as one of identical replicas.

use std::net::IpAddr;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use quorate::error::RemoteError;
use quorate::replicas::Readiness;
use quorate::settings::Limits;
use quorate::{Archive, Config, Error, Replica, Replicas};
use quorate_gateway::Gateway;
use sd_notify::NotifyState;
use tracing::info;

use crate::clients::ClientFlags;
use crate::failure::ExitError;
use crate::given::{BadValue, FlagValues};
use crate::run::StopEvent;

/// Reads the flags of replicas; `None` without `--replicas`.
pub(crate) fn read(given: &FlagValues, is_plain: bool) -> Result<Option<Replicas>, BadValue> {
    let archive = read_archive(given)?;
    let Some(source) = given.some_text("replicas") else {
        let useless = OF_REPLICAS.into_iter().find(|flag| given.has(flag));
        return useless.map_or(Ok(None), |flag| Err(given.wrong(flag, "--replicas is missing")));
    };
    if let Some(flag) = OF_FIXED_CLUSTERS.into_iter().find(|flag| given.has(flag)) {
        return Err(given.wrong(flag, "replicas manage their membership; remove it or --replicas"));
    }
    let replicas = match source.split_once('=') {
        Some(("dns", address)) => Replicas::dns(address),
        Some(("stateful-set", service)) => Replicas::stateful_set(service),
        Some(("list", addresses)) => Replicas::list(addresses.split(',').map(str::trim)),
        _ => {
            let expected = "expected dns=NAME:PORT, stateful-set=SERVICE:PORT or list=URL,URL";
            return Err(given.wrong("replicas", expected));
        }
    };
    // Tools for etcd expect each endpoint to be a member, so every replica holds the data.
    let replicas = replicas
        .standbys(Limits::MEMBERS_MAX)
        .voters(given.parse("replicas-voters")?)
        .replace_after(given.duration("replicas-replace-after")?)
        .forget_after(given.duration("replicas-forget-after")?)
        .may_create(given.parse("replicas-may-create")?);
    let replicas = replicas.first_ordinal(given.parse("replicas-first-ordinal")?);
    let replicas = given.some_text("replicas-name").into_iter().fold(replicas, Replicas::name);
    let former = given.some_text("replicas-former-name");
    // An empty value counts as not given.
    let former = former.map(|name| if name == "-" { "" } else { name });
    let replicas = former.into_iter().fold(replicas, Replicas::former_name);
    let replicas = match (archive, given.parse("replicas-without-archive")?) {
        (Some(_), true) => {
            return Err(given.wrong("replicas-without-archive", "remove it or --replicas-archive"));
        }
        (Some(archive), false) => replicas.archive(archive),
        (None, true) => replicas.without_archive(),
        (None, false) => replicas,
    };
    let mut replicas = replicas.grace_period(given.duration("replicas-grace-period")?);
    if given.parse("replicas-without-volumes")? {
        replicas = replicas.without_volumes();
    }
    let is_chosen: bool = given.parse("replicas-insecure")?;
    if is_plain && !is_chosen && !stays_on_loopback(given, source) {
        replicas = replicas.with_unchosen_plain_text();
    }
    let zone = given.some_text("replicas-leader-zone");
    Ok(Some(zone.into_iter().fold(replicas, Replicas::leader_zone)))
}

/// Returns whether only processes of this machine can reach the replica.
fn stays_on_loopback(given: &FlagValues, source: &str) -> bool {
    let Some(listed) = source.strip_prefix("list=") else { return false };
    let flags = ["listen-peer-urls", "initial-advertise-peer-urls"];
    let of_flags = flags.into_iter().filter(|flag| given.has(flag)).flat_map(|it| given.list(it));
    listed.split(',').map(str::to_owned).chain(of_flags).all(|url| is_loopback(url.trim()))
}

fn is_loopback(url: &str) -> bool {
    let address = url.split_once("://").map_or(url, |(_, rest)| rest);
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

fn read_archive(given: &FlagValues) -> Result<Option<Archive>, BadValue> {
    let flags @ [key_file, interval, keep, loss_max, unencrypted] = [
        "replicas-archive-key-file",
        "replicas-archive-interval",
        "replicas-archive-keep",
        "replicas-archive-loss-max",
        "replicas-archive-unencrypted",
    ];
    let Some(url) = given.some_text("replicas-archive") else {
        let useless = flags.into_iter().find(|flag| given.has(flag));
        return useless
            .map_or(Ok(None), |it| Err(given.wrong(it, "--replicas-archive is missing")));
    };
    let archive = Archive::url(url).map_err(|error| given.wrong("replicas-archive", error))?;
    let mut archive = archive.interval(given.duration(interval)?).keep(given.parse(keep)?);
    if given.some_text(loss_max).is_some() {
        archive = archive.loss_max(given.duration(loss_max)?);
    }
    if given.parse(unencrypted)? {
        archive = archive.unencrypted();
    }
    let key = given.some_text(key_file).map(std::fs::read_to_string).transpose();
    Ok(Some(key.map_err(|it| given.wrong(key_file, it))?.into_iter().fold(archive, Archive::key)))
}

/// Runs a replica until a signal arrives.
pub(crate) fn run(
    config: &Config,
    replicas: &Replicas,
    clients: &ClientFlags,
    events: &Receiver<StopEvent>,
) -> Result<(), ExitError> {
    loop {
        let replica = Replica::start(config.clone(), replicas.clone())?;
        let has_signal = serve(&replica, clients, events)?;
        match replica.shutdown().wait() {
            // Only the clients knew the former history, and their connections have ended.
            Err(Error::Remote(RemoteError::HistoryLost)) if !has_signal => {
                info!("the cluster continues from other data; starting the replica again")
            }
            ended => return ended.map_err(ExitError::Replica),
        }
    }
}

/// Serves clients until a signal arrives. Returns false if the replica has stopped before.
fn serve(
    replica: &Replica,
    clients: &ClientFlags,
    events: &Receiver<StopEvent>,
) -> Result<bool, ExitError> {
    let gateway = clients.serve(Gateway::for_replica(replica))?;
    let mut was_ready = false;
    while events.recv_timeout(LOOK_INTERVAL).is_err() {
        match replica.readiness() {
            Readiness::Stopped => {
                gateway.close();
                return Ok(false);
            }
            Readiness::Ready(_) if !was_ready => {
                was_ready = true;
                info!("the member is ready");
                let _result = sd_notify::notify(&[NotifyState::Ready]);
            }
            _ => {}
        }
    }
    let _result = sd_notify::notify(&[NotifyState::Stopping]);
    info!("shutting the replica down; another signal ends it at once");
    gateway.close();
    Ok(true)
}

const OF_REPLICAS: [&str; 13] = [
    "replicas-insecure",
    "replicas-without-archive",
    "replicas-without-volumes",
    "replicas-grace-period",
    "replicas-archive",
    "replicas-name",
    "replicas-former-name",
    "replicas-first-ordinal",
    "replicas-voters",
    "replicas-leader-zone",
    "replicas-replace-after",
    "replicas-forget-after",
    "replicas-may-create",
];

const OF_FIXED_CLUSTERS: [&str; 7] = [
    "initial-cluster",
    "initial-cluster-state",
    "discovery",
    "discovery-srv",
    "discovery-token",
    "force-new-cluster",
    "replace-dead-members",
];

const LOOK_INTERVAL: Duration = Duration::from_millis(50);
