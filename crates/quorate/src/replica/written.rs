//! The settings of a replica from variables of the environment, or from a file.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::net::SocketAddr;

use quorate_archive::Archive;
use quorate_transport::tcp::Security;
use serde::de::{Deserialize, Deserializer, Error as _};
use tracing::warn;

use super::Replica;
use super::settings::Replicas;
use super::simulated::MACHINE;
use crate::config::file::replica_keys::{WrittenArchive, WrittenReplicas};
use crate::config::file::variables::{Variables, name_of};
use crate::config::file::{ConfigFile, KeyFault};
use crate::config::memory::MemoryData;
use crate::config::{Config, Data, Network};
use crate::error::{ConfigError, OpenError};

/// All settings of a replica, from the environment or from a file. Code can change them before the
/// start. Needs the feature `serde`.
///
/// A file has the keys of a [`Config`], and the tables `replicas` and `archive` with one key for
/// each method of [`Replicas`] and [`Archive`]. A variable is `QUORATE_` and a key in upper case,
/// with `_` for the dot. Lists have commas.
///
/// | variable | meaning |
/// |---|---|
/// | `QUORATE_REPLICAS_DNS`, `…_STATEFUL_SET` or `…_LIST` | where the replicas are; required |
/// | `QUORATE_SECRET` | their secret; required, unless `QUORATE_SECURITY` says otherwise |
/// | `QUORATE_DATA` | the folder; required, unless the data may be lost |
/// | `QUORATE_REPLICAS_MAY_LOSE_DATA_AFTER` | a time such as `15s`; the data may be in memory |
/// | `QUORATE_ARCHIVE_URL` | the archive |
/// | `QUORATE_ALONE` | `memory` or a folder: one replica on `127.0.0.1:4380`, and nothing else |
///
/// ```no_run
/// let mut settings = quorate::ReplicaSettings::from_env()?;
/// settings.replicas = settings.replicas.standbys(2);
/// let replica = settings.start()?;
/// # Ok::<(), quorate::OpenError>(())
/// ```
#[derive(Clone, Debug)]
pub struct ReplicaSettings {
    /// The settings of its member.
    pub config: Config,
    /// The settings that all replicas share.
    pub replicas: Replicas,
    /// The archive, which replaces one of `replicas`.
    pub archive: Option<Archive>,
    /// The variables from which they were read.
    variables: BTreeSet<String>,
}

impl ReplicaSettings {
    /// The address of a replica that runs alone. Applications must not use it.
    #[doc(hidden)]
    pub const LONE_ADDRESS: &str = "127.0.0.1:4380";

    /// Reads the variables. It logs a warning for an unknown one that begins with `QUORATE_`. A
    /// simulation has only those that the test sets, and needs none.
    ///
    /// # Errors
    ///
    /// [`OpenError::Variable`] if one is missing, empty or invalid.
    pub fn from_env() -> Result<Self, OpenError> {
        // The shell of a test may have the variables for a run on the laptop.
        let all = MACHINE.get().map_or_else(|| std::env::vars_os().collect(), |it| it.variables());
        Self::from_variables(&Variables::new(all))
    }

    /// Starts the replica.
    ///
    /// # Errors
    ///
    /// Those of [`Replica::start`]. An invalid setting from a variable is [`OpenError::Variable`].
    pub fn start(self) -> Result<Replica, OpenError> {
        let Self { config, replicas, archive, variables } = self;
        let replicas = archive.into_iter().fold(replicas, Replicas::archive);
        Replica::start(config, replicas).map_err(|error| match error {
            OpenError::Config(error) => with_variable(error, &variables),
            other => other,
        })
    }

    fn from_variables(variables: &Variables) -> Result<Self, OpenError> {
        let (written, used) = variables.read()?;
        for name in variables.names().filter(|name| !used.contains(*name)) {
            warn!(name, "ignoring a variable that this version of Quorate does not know");
        }
        let settings = Self::read(written).map_err(|KeyFault { key, reason }| {
            let is_key = [false, true].into_iter().cycle();
            let part =
                |(text, is_key): (&str, bool)| if is_key { name_of(text) } else { text.into() };
            let reason = reason.split('`').zip(is_key).map(part).collect();
            OpenError::Variable { name: name_of(key), reason }
        })?;
        Ok(Self { variables: used, ..settings })
    }

    fn read(mut written: ConfigFile) -> Result<Self, KeyFault> {
        let mut keys = written.replicas.take().unwrap_or_default();
        let archive = written.archive.take().map(archive_of).transpose()?;
        let (alone, has_folder) = (written.alone.take(), written.data.is_some());
        let mut config = written.read()?;
        let is_simulated = MACHINE.get().is_some();
        let replicas = match (source_of(&mut keys)?, alone) {
            (Some(_), Some(_)) => return Err(KeyFault::new("alone", NOT_ALONE)),
            (Some(source), None) => source,
            (None, Some(data)) if !has_folder => run_alone(&mut config, &data)?,
            (None, Some(_)) => return Err(KeyFault::new("alone", "it excludes `data`")),
            (None, None) if is_simulated => Replicas::dns("replicas:2380"),
            (None, None) => return Err(KeyFault::new("replicas.dns", NO_SOURCE)),
        };
        let replicas = with_keys(replicas, keys);
        if replicas.ends_archive && archive.is_some() {
            return Err(KeyFault::new("replicas.without_archive", "it excludes `archive.url`"));
        }
        if matches!(config.network, Network::None) {
            if !is_simulated {
                return Err(KeyFault::new("secret", NO_SECRET));
            }
            config = config.over_tcp(Security::Insecure);
        }
        if matches!(&config.data, Data::Folder(path) if path.as_os_str().is_empty()) {
            if replicas.may_lose_data_after.is_none() && !is_simulated {
                return Err(KeyFault::new("data", NO_DATA));
            }
            config.data = Data::Memory(MemoryData::new());
        }
        Ok(Self { config, replicas, archive, variables: BTreeSet::new() })
    }
}

/// Reads a file with the keys that [`ReplicaSettings`] describes. Unknown keys are rejected.
impl<'de> Deserialize<'de> for ReplicaSettings {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::read(ConfigFile::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

fn source_of(keys: &mut WrittenReplicas) -> Result<Option<Replicas>, KeyFault> {
    match (keys.dns.take(), keys.stateful_set.take(), keys.list.take()) {
        (None, None, None) => Ok(None),
        (Some(name), None, None) => Ok(Some(Replicas::dns(name))),
        (None, Some(service), None) => Ok(Some(Replicas::stateful_set(service))),
        (None, None, Some(addresses)) => Ok(Some(Replicas::list(addresses))),
        (dns, ..) => Err(KeyFault::new(
            if dns.is_some() { "replicas.dns" } else { "replicas.list" },
            "set only one of `replicas.dns`, `replicas.stateful_set` and `replicas.list`",
        )),
    }
}

/// Completes the configuration of a single replica, whose `data` are `memory` or a folder.
fn run_alone(config: &mut Config, data: &str) -> Result<Replicas, KeyFault> {
    config.data = if data.eq_ignore_ascii_case("memory") {
        Data::Memory(MemoryData::new().in_service())
    } else if data.contains('/') {
        Data::Folder(data.into())
    } else {
        let reason = format!("it is {data:?}, expected memory, or a folder such as ./data");
        return Err(KeyFault::new("alone", reason));
    };
    let address = config.address.get_or_insert(ReplicaSettings::LONE_ADDRESS.into()).clone();
    let is_local = |it: &String| it.parse::<SocketAddr>().is_ok_and(|it| it.ip().is_loopback());
    let is_private = config.listen.iter().chain([&address]).all(is_local);
    if matches!(config.network, Network::None) && is_private {
        *config = config.clone().over_tcp(Security::Insecure);
    }
    Ok(Replicas::list([address]).voters(1))
}

fn with_keys(mut replicas: Replicas, keys: WrittenReplicas) -> Replicas {
    macro_rules! set {
        ($read:expr => $($key:ident),*) => {
            $(replicas = keys.$key.map($read).into_iter().fold(replicas, Replicas::$key);)*
        };
    }
    set!(|it| it => name, former_name, first_ordinal, voters, standbys, leader_zone, may_create);
    set!(|it| it => metrics_at);
    set!(|it| it.0 => replace_after, forget_after, may_lose_data_after, grace_period);
    replicas.is_without_volumes |= keys.without_volumes == Some(true);
    replicas.ends_archive = keys.without_archive == Some(true);
    replicas
}

fn archive_of(keys: WrittenArchive) -> Result<Archive, KeyFault> {
    let invalid = |error: quorate_archive::ArchiveError| {
        KeyFault::new("archive.url", error.to_string().replace('`', ""))
    };
    let mut archive = Archive::url(keys.url).map_err(invalid)?;
    archive = keys.key.into_iter().fold(archive, Archive::key);
    archive = keys.keep.into_iter().fold(archive, Archive::keep);
    archive = keys.interval.into_iter().fold(archive, |archive, time| archive.interval(time.0));
    archive = keys.loss_max.into_iter().fold(archive, |archive, time| archive.loss_max(time.0));
    Ok(if keys.unencrypted == Some(true) { archive.unencrypted() } else { archive })
}

/// Names the variable that has caused an error, if one has.
fn with_variable(error: ConfigError, variables: &BTreeSet<String>) -> OpenError {
    let key = error.field.replace(" (", ".").replace(')', "");
    let keys = match &*key {
        "name of the service" => vec!["replicas.name".to_owned()],
        "replicas" => ["dns", "stateful_set", "list"].map(|it| format!("replicas.{it}")).into(),
        "archive" => vec!["archive.url".to_owned()],
        "security" | "network" => vec!["secret".to_owned(), "security".to_owned()],
        _ => vec![format!("replicas.{key}"), key],
    };
    let variable = |key: &String| {
        let name = name_of(key);
        let is_part = |it: &&String| it.strip_prefix(&name).is_some_and(|it| it.starts_with('_'));
        variables.get(&name).or_else(|| variables.iter().find(is_part))
    };
    let Some(name) = keys.iter().find_map(variable).cloned() else { return error.into() };
    OpenError::Variable { name, reason: format!("{}, expected {}", error.found, error.expected) }
}

const NO_SOURCE: &str = "it is not set. Set it to the name and port of the replicas, or set \
                         `replicas.stateful_set` or `replicas.list`. For one process on a laptop, \
                         set `alone` to memory";

const NO_SECRET: &str = "it is not set. Give all replicas the same random text, such as the \
                         output of \"openssl rand -hex 32\", or set `security`";

const NO_DATA: &str = "it is not set. Set it to a folder; or, if the data may be lost, set \
                       `replicas.may_lose_data_after` to a time such as 15s";

const NOT_ALONE: &str = "it excludes `replicas.dns`, `replicas.stateful_set` and `replicas.list`";
