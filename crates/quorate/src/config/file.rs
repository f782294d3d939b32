//! The file format of a configuration.

pub(crate) mod replica_keys;
pub(crate) mod variables;

use std::path::PathBuf;
use std::time::Duration;

use quorate_kv_api::Limits;
use quorate_mvcc::V2History;
use quorate_transport::tcp::{Security, TcpTuning};
#[cfg(feature = "tls-no-provider")]
use quorate_transport::tcp::{Tls, TlsConfig};
use quorate_types::ByteSize;
use serde::Deserialize;
use serde::de::{Deserializer, Error as _};

use self::replica_keys::{WrittenArchive, WrittenReplicas};
use super::Config;
use crate::config::cluster::Cluster;
use crate::config::engine::Engine;
use crate::config::maintenance::AutoCompaction;
use crate::config::remote_clients::written::WrittenClients;

/// Reads a configuration with one field for each setter, of the same name. Only `data`, a folder,
/// is required. Durations are text such as `"100ms"` or `"5m"`; sizes are text such as `"64 MiB"`
/// or a number of bytes. Unknown fields are rejected.
///
/// ```
/// let config: quorate::Config = serde_json::from_str(
///     r#"{
///         "data": "/var/lib/orders",
///         "name": "a",
///         "cluster": { "token": "orders", "members": { "a": "host-1:2380", "b": "host-2:2380" } },
///         "security": { "secret": "from a safe place" },
///         "election_timeout": "2s",
///         "cache_size": "256 MiB",
///         "auto_compaction": "1h"
///     }"#,
/// )?;
/// config.validate()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
impl<'de> Deserialize<'de> for Config {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let written = ConfigFile::deserialize(deserializer)?;
        if written.replicas.is_some() || written.archive.is_some() || written.alone.is_some() {
            let text = "`replicas`, `archive` and `alone` are read by `ReplicaSettings`";
            return Err(D::Error::custom(text));
        }
        if written.data.is_none() {
            return Err(D::Error::missing_field("data"));
        }
        written.read().map_err(D::Error::custom)
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ConfigFile {
    pub(crate) data: Option<PathBuf>,
    pub(crate) alone: Option<String>,
    pub(crate) replicas: Option<WrittenReplicas>,
    pub(crate) archive: Option<WrittenArchive>,
    #[serde(default, deserialize_with = "without_echo")]
    secret: Option<String>,
    #[serde(default, deserialize_with = "without_echo")]
    accepted_secret: Option<String>,
    name: Option<String>,
    cluster: Option<WrittenCluster>,
    members_at: Option<std::collections::BTreeMap<String, String>>,
    join: Option<String>,
    rejoin: Option<String>,
    #[cfg(feature = "discovery-no-provider")]
    discover: Option<String>,
    address: Option<String>,
    listen: Option<String>,
    #[serde(default, deserialize_with = "without_echo")]
    remote_clients: Option<WrittenClients>,
    zone: Option<String>,
    #[serde(default, deserialize_with = "without_echo")]
    security: Option<WrittenSecurity>,
    client_urls: Option<Vec<String>>,
    heartbeat_interval: Option<Time>,
    election_timeout: Option<Time>,
    request_timeout: Option<Time>,
    slow_request: Option<Time>,
    hold_cluster_version: Option<u32>,
    consensus_on_callers: Option<bool>,
    limits: Option<WrittenLimits>,
    requests_pending_max: Option<usize>,
    engine: Option<Engine>,
    memory: Option<Size>,
    cache_size: Option<Size>,
    write_buffer_size: Option<Size>,
    flush_after_size: Option<Size>,
    log_keep_entries: Option<u64>,
    log_keep_size: Option<Size>,
    snapshot_rate_max: Option<Size>,
    auto_compaction: Option<WrittenCompaction>,
    keep_history: Option<WrittenKeptHistory>,
    compact_when_full: Option<bool>,
    replace_dead_members: Option<Time>,
    space_quota: Option<Size>,
    lease_checkpoint_interval: Option<Time>,
    hash_check_interval: Option<Time>,
    scrub_interval: Option<Time>,
    #[serde(rename = "tree_history")]
    v2_history: Option<WrittenHistory>,
    tcp: Option<WrittenTcp>,
}

/// What is wrong with a key. The reason names further keys in backticks.
#[derive(Debug, thiserror::Error)]
#[error("`{key}`: {reason}")]
pub(crate) struct KeyFault {
    pub(crate) key: &'static str,
    pub(crate) reason: String,
}

impl KeyFault {
    pub(crate) fn new(key: &'static str, reason: impl Into<String>) -> Self {
        Self { key, reason: reason.into() }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenCluster {
    token: String,
    members: std::collections::BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum WrittenSecurity {
    Insecure,
    #[cfg(feature = "tls-no-provider")]
    Secret(String),
    #[cfg(feature = "tls-no-provider")]
    Secrets {
        own: String,
        accepted: String,
    },
    #[cfg(feature = "tls-no-provider")]
    Tls {
        authorities: PathBuf,
        certificate: PathBuf,
        key: PathBuf,
        revocations: Option<PathBuf>,
        #[serde(default)]
        allowed_names: Vec<String>,
    },
}

#[derive(Deserialize)]
#[serde(untagged)]
enum WrittenCompaction {
    Revisions(i64),
    Periodic(Time),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenKeptHistory {
    duration: Time,
    size: Size,
}

/// A text such as `1h30m`.
#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Time(pub(crate) Duration);

#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "WrittenSize")]
struct Size(ByteSize);

#[derive(Deserialize)]
#[serde(untagged)]
enum WrittenSize {
    Bytes(u64),
    Text(String),
}

/// Defines a table of the file, with optional fields only, and how they change the defaults.
macro_rules! table {
    ($written:ident for $target:ty { $($field:ident: $type:ty => $value:expr,)* }) => {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct $written {
            $($field: Option<$type>,)*
        }

        impl $written {
            fn read(self) -> $target {
                let mut read = <$target>::default();
                $(if let Some(written) = self.$field {
                    read.$field = $value(written);
                })*
                read
            }
        }
    };
}

table!(WrittenLimits for Limits {
    txn_ops_max: u32 => same,
    request_bytes_max: u32 => same,
    key_bytes_max: u32 => same,
    value_bytes_max: u32 => same,
    lease_ttl_min: i64 => same,
    watches_max: u32 => same,
});

table!(WrittenHistory for V2History {
    events_max: u64 => same,
    size_max: Size => bytes,
});

table!(WrittenTcp for TcpTuning {
    queue_count_max: u32 => same,
    queue_size_max: Size => bytes,
    handshake_count_max: u32 => same,
    connect_timeout: Time => time,
    handshake_timeout: Time => time,
    backoff_min: Time => time,
    backoff_max: Time => time,
    write_timeout: Time => time,
    progress_timeout: Time => time,
    progress_rate_min: Size => bytes,
    keep_alive_interval: Time => time,
    idle_timeout: Time => time,
    bulk_idle_timeout: Time => time,
    bulk_answer_timeout: Time => time,
});

/// Reads credentials. The errors of `serde` quote what they have found, which may be a secret.
fn without_echo<'de, D: Deserializer<'de>, T: Deserialize<'de>>(input: D) -> Result<T, D::Error> {
    T::deserialize(input).map_err(|error| {
        let text = error.to_string();
        // The name of a field is shorter than any secret.
        let names_field = |kind: &str| {
            let name = text.strip_prefix(kind).and_then(|rest| rest.split_once('`'));
            name.is_some_and(|(name, _)| name.len() < 16)
        };
        let is_about_presence = text == variables::EMPTY || text.starts_with(variables::UNSET);
        if names_field("missing field `") || names_field("unknown field `") || is_about_presence {
            return error;
        }
        D::Error::custom(
            "a secret is a text; `security` and `remote_clients` take \"insecure\", a table with \
             the text `secret`, or a table with the table `tls`, which has the paths of the \
             certificate and its key",
        )
    })
}

fn same<T>(written: T) -> T {
    written
}

fn time(Time(time): Time) -> Duration {
    time
}

fn bytes(Size(size): Size) -> ByteSize {
    size
}

impl TryFrom<String> for Time {
    type Error = quorate_types::ParseDurationError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        quorate_types::parse_duration(&text).map(Self)
    }
}

impl TryFrom<WrittenSize> for Size {
    type Error = quorate_types::ParseByteSizeError;

    fn try_from(written: WrittenSize) -> Result<Self, Self::Error> {
        match written {
            WrittenSize::Bytes(bytes) => Ok(Self(ByteSize::new(bytes))),
            WrittenSize::Text(text) => text.parse().map(Self),
        }
    }
}

impl WrittenSecurity {
    fn read(self) -> Security {
        match self {
            Self::Insecure => Security::Insecure,
            #[cfg(feature = "tls-no-provider")]
            Self::Secret(secret) => Security::shared_secret(secret),
            #[cfg(feature = "tls-no-provider")]
            Self::Secrets { own, accepted } => Security::shared_secrets(own, accepted),
            #[cfg(feature = "tls-no-provider")]
            Self::Tls { authorities, certificate, key, revocations, allowed_names } => {
                Tls::new(TlsConfig {
                    authorities: authorities.into(),
                    certificate: certificate.into(),
                    key: key.into(),
                    revocations: revocations.map(Into::into),
                    allowed_names,
                })
                .into()
            }
        }
    }
}

/// Calls the setters of the fields that are present.
macro_rules! set {
    ($config:ident, $written:ident, $read:expr => $($field:ident),*) => {
        $(if let Some(written) = $written.$field {
            $config = $config.$field($read(written));
        })*
    };
}

impl ConfigFile {
    /// Returns the protection between members, which has two spellings.
    fn take_security(&mut self) -> Result<Option<WrittenSecurity>, KeyFault> {
        match (self.secret.take(), self.accepted_secret.take(), self.security.take()) {
            (None, None, security) => Ok(security),
            (None, Some(_), _) => Err(KeyFault::new("accepted_secret", "it needs `secret`")),
            (Some(_), _, Some(_)) => Err(KeyFault::new("security", "it excludes `secret`")),
            #[cfg(feature = "tls-no-provider")]
            (Some(own), accepted, None) => Ok(Some(match accepted {
                Some(accepted) => WrittenSecurity::Secrets { own, accepted },
                None => WrittenSecurity::Secret(own),
            })),
            #[cfg(not(feature = "tls-no-provider"))]
            (Some(_), _, None) => Err(KeyFault::new("secret", "it needs the feature \"tls\"")),
        }
    }

    /// Returns the configuration. Without `data`, its folder is empty.
    pub(crate) fn read(mut self) -> Result<Config, KeyFault> {
        if self.join.is_some() && self.rejoin.is_some() {
            return Err(KeyFault::new("rejoin", "`join` and `rejoin` are mutually exclusive"));
        }
        let security = self.take_security()?;
        let written = self;
        let mut config = Config::new("");
        config.data = super::Data::Folder(written.data.unwrap_or_default());
        if let Some(name) = written.name {
            config = config.named(name);
        }
        if let Some(address) = written.address {
            config = config.at(address);
        }
        if let Some(security) = security {
            config = config.over_tcp(security.read());
        }
        #[cfg(feature = "discovery-no-provider")]
        if let Some(url) = written.discover {
            config = config.discover(quorate_discovery::Discovery::url(url));
        }
        set!(config, written, WrittenCluster::read => cluster);
        if let Some(members) = written.members_at {
            let members = WrittenCluster { token: String::new(), members };
            config = config.members_at(members.read());
        }
        set!(config, written, same => join, rejoin, listen, client_urls, requests_pending_max);
        set!(config, written, same => log_keep_entries, engine, consensus_on_callers);
        set!(config, written, time => heartbeat_interval, election_timeout, request_timeout);
        set!(config, written, time => slow_request, lease_checkpoint_interval, hash_check_interval);
        set!(config, written, bytes => memory, cache_size, write_buffer_size, flush_after_size);
        set!(config, written, bytes => log_keep_size, snapshot_rate_max, space_quota);
        set!(config, written, WrittenCompaction::read => auto_compaction);
        set!(config, written, same => compact_when_full, zone, hold_cluster_version);
        set!(config, written, WrittenClients::read => remote_clients);
        set!(config, written, time => replace_dead_members, scrub_interval);
        if let Some(WrittenKeptHistory { duration, size }) = written.keep_history {
            config = config.keep_history(duration.0, size.0);
        }
        set!(config, written, WrittenLimits::read => limits);
        set!(config, written, WrittenHistory::read => v2_history);
        set!(config, written, WrittenTcp::read => tcp);
        Ok(config)
    }
}

impl WrittenCluster {
    fn read(self) -> Cluster {
        let Self { token, members } = self;
        members.into_iter().fold(Cluster::new(token), |all, (name, at)| all.member(name, at))
    }
}

impl WrittenCompaction {
    fn read(self) -> AutoCompaction {
        match self {
            Self::Revisions(revisions) => AutoCompaction::Revisions(revisions),
            Self::Periodic(Time(time)) => AutoCompaction::Periodic(time),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Config, String> {
        serde_json::from_str(text).map_err(|error| error.to_string())
    }

    #[test]
    fn what_is_written_is_set() {
        let config = read(
            r#"{"data": "d", "listen": "0.0.0.0:2380", "hash_check_interval": "2days",
                "log_keep_size": 1048576, "space_quota": "8 GiB", "engine": "checkpoint",
                "auto_compaction": 1000,
                "limits": {"txn_ops_max": 500}, "tcp": {"connect_timeout": "10s"}}"#,
        );
        let config = config.expect("all of it is known");
        assert_eq!(config.listen.as_deref(), Some("0.0.0.0:2380"));
        assert_eq!(config.hash_check_interval, Some(Duration::from_hours(48)));
        assert_eq!(
            (config.log_keep_size, config.space_quota),
            (ByteSize::mib(1), Some(ByteSize::gib(8)))
        );
        assert_eq!(config.auto_compaction, AutoCompaction::Revisions(1_000));
        assert_eq!(config.engine, Some(Engine::Checkpoint));
        assert_eq!((config.limits.txn_ops_max, config.tcp.connect_timeout.as_secs()), (500, 10));
    }

    #[cfg(feature = "tls-no-provider")]
    #[test]
    fn remote_clients_are_set() {
        use quorate_client::remote::channel::Protection;
        let protection = |clients: &str| {
            let config = read(&format!(r#"{{"data": "d", "remote_clients": {clients}}}"#))?;
            Ok::<_, String>(config.remote_clients.map(|clients| clients.protection()))
        };
        assert_eq!(protection(r#""insecure""#), Ok(Some(Protection::None)));
        assert_eq!(protection(r#"{"secret": "0123456789abcdef"}"#), Ok(Some(Protection::Secret)));
        let tls = r#"{"tls": {"certificate": "c", "key": "k", "authority": "a"}}"#;
        assert_eq!(protection(tls), Ok(Some(Protection::Certificate)));
        assert!(protection(&tls.replace("authority", "ca")).is_err_and(|it| it.contains("`ca`")));
    }

    #[test]
    fn a_misplaced_secret_is_not_printed() {
        let secret = "9120415507318466";
        for field in ["security", "remote_clients"] {
            for form in
                ["'S'", "S", "{'secret': S}", "{'S': 1}", "{'tls': 'S'}", "{'tls': {'S': 1}}"]
            {
                let form = form.replace('\'', "\"").replace('S', secret);
                let refused = read(&format!(r#"{{"data": "d", "{field}": {form}}}"#)).unwrap_err();
                assert!(refused.contains(field) && !refused.contains(secret), "{refused}");
            }
        }
    }

    #[test]
    fn history_and_replacement_are_set() {
        let config = read(
            r#"{"data": "d", "keep_history": {"duration": "7days", "size": "1 GiB"},
                "replace_dead_members": "10min", "scrub_interval": "1h",
                "compact_when_full": false}"#,
        );
        let config = config.expect("all of it is known");
        assert!(!config.compact_when_full);
        let kept = config.kept_history.map(|kept| (kept.duration.as_secs(), kept.size));
        assert_eq!(kept, Some((604_800, ByteSize::gib(1))));
        assert_eq!(config.replace_dead_members, Some(Duration::from_mins(10)));
        assert_eq!(config.scrub_interval, Some(Duration::from_hours(1)));
    }

    #[test]
    fn what_cannot_be_used_is_named() {
        for (text, named) in [
            (r#"{"name": "a"}"#, "missing field `data`"),
            (r#"{"data": "d", "elections": 1}"#, "unknown field `elections`"),
            (r#"{"data": "d", "cache_size": "64 apples"}"#, "64 apples"),
            (r#"{"data": "d", "request_timeout": "soon"}"#, "expected a duration with units"),
            (r#"{"data": "d", "join": "a:1", "rejoin": "a:1"}"#, "`join` and `rejoin`"),
        ] {
            let refused = read(text).expect_err("it cannot be used");
            assert!(refused.contains(named), "{refused}");
        }
    }
}
