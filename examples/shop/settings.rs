//! The settings of the shop, from variables of the environment.
//!
//! | variable | meaning |
//! |---|---|
//! | `SHOP_REPLICAS` | `dns=NAME:PORT`, `stateful-set=SERVICE:PORT` or `list=ADDRESS,…` |
//! | `SHOP_SECRET` | the secret of the replicas |
//! | `SHOP_ACCEPTED_SECRET` | a second one, while the secret is being changed |
//! | `SHOP_DATA` | the data folder; default `/data` |
//! | `SHOP_ENGINE` | `rocksdb` or `checkpoint`, to which a folder is converted; optional |
//! | `SHOP_HTTP` | where it serves HTTP; default `127.0.0.1:8080` |
//! | `SHOP_CARRIER` | the URL of a service that gets each order as `POST /parcels`; optional |
//! | `SHOP_ADDRESS`, `SHOP_ZONE`, `SHOP_VOTERS`, `SHOP_MAY_CREATE`, `SHOP_REPORT_CRON` | optional |
//! | `SHOP_NAME`, `SHOP_FORMER_NAME`, `SHOP_FIRST_ORDINAL` | optional settings of `Replicas` |
//! | `SHOP_WITHOUT_VOLUMES` | `true` if the folder ends with the pod |
//! | `SHOP_GRACE_SECONDS` | the grace period of the platform; default 30 |
//! | `SHOP_ARCHIVE`, `SHOP_ARCHIVE_KEY` | `s3://BUCKET/PREFIX` or a shared folder; a key of age |
//! | `SHOP_ARCHIVE_SECONDS` | the time between two backups; default 900 |
//! | `SHOP_LOSS_SECONDS` | the writes that a crash of all pods may lose, to go on by itself |
//! | `SHOP_HOLD_CLUSTER_VERSION` | keeps a rollback to an earlier Quorate possible |

use std::env;
use std::error::Error;
use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use quorate::{Archive, ByteSize, Config, Replicas, Security};

/// Returns the settings of this replica.
pub(crate) fn config() -> Result<Config, Box<dyn Error>> {
    let secret = env::var("SHOP_SECRET").map_err(|_| "SHOP_SECRET is not set")?;
    let accepted = unless_empty("SHOP_ACCEPTED_SECRET").unwrap_or(secret.clone());
    let mut config = Config::new(variable_or("SHOP_DATA", "/data"))
        .engine(parsed("SHOP_ENGINE")?)
        .over_tcp(Security::shared_secrets(secret, accepted))
        .keep_history(Duration::from_hours(24), ByteSize::mib(256));
    if let Some(version) = parsed("SHOP_HOLD_CLUSTER_VERSION")? {
        config = config.hold_cluster_version(version);
    }
    if let Ok(address) = env::var("SHOP_ADDRESS") {
        config = config.at(address);
    }
    if let Some(zone) = unless_empty("SHOP_ZONE") {
        config = config.zone(zone);
    }
    Ok(config)
}

/// Returns where the other replicas are, and what all of them have in common.
pub(crate) fn replicas() -> Result<Replicas, Box<dyn Error>> {
    let mut replicas = match variable_or("SHOP_REPLICAS", "").split_once('=') {
        Some(("dns", address)) => Replicas::dns(address),
        Some(("stateful-set", service)) => Replicas::stateful_set(service),
        Some(("list", addresses)) => Replicas::list(addresses.split(',')),
        _ => return Err("SHOP_REPLICAS must begin with dns=, stateful-set= or list=".into()),
    };
    replicas = replicas
        .voters(parsed("SHOP_VOTERS")?.unwrap_or(3))
        .first_ordinal(parsed("SHOP_FIRST_ORDINAL")?.unwrap_or(0))
        .may_create(parsed("SHOP_MAY_CREATE")?.unwrap_or(true))
        .grace_period(Duration::from_secs(parsed("SHOP_GRACE_SECONDS")?.unwrap_or(30)));
    if let Ok(name) = env::var("SHOP_NAME") {
        replicas = replicas.name(name);
    }
    if let Ok(name) = env::var("SHOP_FORMER_NAME") {
        replicas = replicas.former_name(name);
    }
    if parsed("SHOP_WITHOUT_VOLUMES")? == Some(true) {
        replicas = replicas.without_volumes();
    }
    if let Ok(url) = env::var("SHOP_ARCHIVE") {
        replicas = replicas.archive(archive(&url)?);
    }
    Ok(replicas)
}

fn archive(url: &str) -> Result<Archive, Box<dyn Error>> {
    let mut archive = Archive::url(url)?;
    if let Some(seconds) = parsed("SHOP_ARCHIVE_SECONDS")? {
        archive = archive.interval(Duration::from_secs(seconds));
    }
    if let Some(seconds) = parsed("SHOP_LOSS_SECONDS")? {
        archive = archive.loss_max(Duration::from_secs(seconds));
    }
    if let Ok(key) = env::var("SHOP_ARCHIVE_KEY") {
        archive = archive.key(key);
    }
    Ok(archive)
}

pub(crate) fn http_address() -> String {
    variable_or("SHOP_HTTP", "127.0.0.1:8080")
}

pub(crate) fn report_cron() -> String {
    variable_or("SHOP_REPORT_CRON", "30 2 * * *")
}

pub(crate) fn carrier_url() -> Option<String> {
    env::var("SHOP_CARRIER").ok()
}

/// Returns a variable that a platform may set to an empty text if it has no value for it.
fn unless_empty(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

fn variable_or(name: &str, default: &str) -> String {
    env::var(name).unwrap_or_else(|_| default.to_owned())
}

/// Parses a variable that is set. An empty value is an error, and not a request for the default.
fn parsed<T: FromStr<Err: Display>>(name: &str) -> Result<Option<T>, String> {
    let Ok(value) = env::var(name) else { return Ok(None) };
    value.parse().map(Some).map_err(|error| format!("{name} is {value:?}: {error}"))
}
