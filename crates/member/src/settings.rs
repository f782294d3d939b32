//! Creates the configuration of the member from the flags.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate::discovery::Discovery;
use quorate::settings::{AutoCompaction, Limits};
use quorate::{ByteSize, Config, Node, OpenError, RemoteClients, Replicas, Security};
use tracing::warn;

use crate::beginning::{EntryMethod, FlagAddresses, StartMode};
use crate::discovery::members_in_dns;
use crate::forcing::ForceRequest;
use crate::given::{BadValue, FlagValues, switch};
use crate::urls::{advertised_to_clients, host_and_port, listened_at, urls};
use crate::{replicas, security};

/// Everything that is needed to open the member.
pub(crate) struct Settings {
    pub(crate) folder: PathBuf,
    /// The advertised URLs for clients.
    pub(crate) client_urls: Vec<String>,
    /// The new cluster to force, if requested.
    pub(crate) force: Option<ForceRequest>,
    pub(crate) config: Config,
    /// How the member manages its membership, if it is one of identical replicas.
    pub(crate) replicas: Option<Replicas>,
    /// Members of the cluster to join, any of which can accept the join request. Empty if this
    /// member bootstraps a cluster.
    join_via: Vec<String>,
    /// The discovery of the other members, if requested.
    pub(crate) discovery: Option<Discovery>,
}

impl Settings {
    pub(crate) fn read(given: &FlagValues) -> Result<Self, BadValue> {
        let name = given.text("name");
        let folder = given
            .some_text("data-dir")
            .map_or_else(|| format!("{name}.quorate").into(), PathBuf::from);
        refuse_data_of_etcd(&folder)?;
        let config = Config::new(&folder).named(name);
        let config = with_limits(given, with_times(given, config)?)?;
        let is_new = !folder.join("IDENTITY").exists();
        if is_new && given.some_text("data-dir").is_none() {
            refuse_data_of_etcd(format!("{name}.etcd").as_ref())?;
        }
        let client_urls = advertised_to_clients(given)?;
        let security = security::between_members(given, is_new)?;
        let is_plain = security == Security::Insecure;
        let listen = urls(given, "listen-peer-urls")?;
        let listen: Vec<String> = listen.iter().flat_map(|url| listened_at(url, &listen)).collect();
        let listen: Vec<&str> = listen.iter().filter_map(|url| host_and_port(url).ok()).collect();
        let config = config.client_urls(client_urls.clone()).over_tcp(security);
        let replicas = replicas::read(given, is_plain)?;
        let config = match replicas {
            Some(_) if is_plain => config.remote_clients(RemoteClients::insecure_until_users()),
            _ => config,
        };
        let config = match replicas {
            Some(_) if !given.has("listen-peer-urls") => config,
            _ => config.listen(listen.join(",")),
        };
        let config = given.some_text("zone").into_iter().fold(config, Config::zone);
        let force = ForceRequest::read(given, &config)?;
        let join_via = Vec::new();
        let mut settings =
            Self { folder, client_urls, force, config, replicas, join_via, discovery: None };
        // An existing folder belongs to a cluster; the flags can only add present addresses of
        // members.
        if settings.replicas.is_some() {
            let own = urls(given, "initial-advertise-peer-urls")?.join(",");
            if given.has("initial-advertise-peer-urls") {
                settings.config = settings.config.at(own);
            }
        } else if !is_new {
            settings.find_members(FlagAddresses::read(given));
        } else {
            settings.begin(given, StartMode::read(given)?)?;
        }
        Ok(settings)
    }

    /// Bootstraps a cluster, joins one, or continues with the existing data.
    pub(crate) fn open(&self) -> Result<Node, OpenError> {
        let mut refused = None;
        for address in &self.join_via {
            match Node::open(self.config.clone().join(address)) {
                Err(error @ OpenError::NotTakenIn { .. }) => {
                    warn!(error = &error as &dyn std::error::Error, "cannot join");
                    refused = Some(error);
                }
                opened => return opened,
            }
        }
        refused.map_or_else(|| Node::open(self.config.clone()), Err)
    }

    /// Makes the member use the addresses of the flags. Flags from its first start may be outdated
    /// and must not prevent later ones, so invalid values only cause a warning.
    fn find_members(&mut self, addresses: FlagAddresses) {
        let FlagAddresses { own, members } = addresses;
        if let Some(own) = own {
            self.heed("--initial-advertise-peer-urls", |config| config.at(own));
        }
        if let Some(members) = members {
            self.heed("--initial-cluster", |config| config.members_at(members));
        }
    }

    fn heed(&mut self, flag: &str, change: impl FnOnce(Config) -> Config) {
        let changed = change(self.config.clone());
        match changed.validate() {
            Ok(()) => self.config = changed,
            // Another flag is invalid, which is reported when the member is opened.
            Err(error) if self.config.validate().is_err_and(|earlier| earlier == error) => {}
            Err(error) => warn!(%error, "{flag} is ignored"),
        }
    }

    fn begin(&mut self, given: &FlagValues, beginning: StartMode) -> Result<(), BadValue> {
        let config = self.config.clone().at(beginning.address);
        self.config = match beginning.way {
            EntryMethod::Found(cluster) => checked(config.cluster(cluster))?,
            EntryMethod::Join(join_via) => {
                self.join_via = join_via;
                config
            }
            EntryMethod::Discover(discovery) => {
                if given.has("discovery-srv")
                    && let Ok(cluster) = members_in_dns(given, &discovery)
                {
                    checked(config.clone().cluster(cluster.with_token(discovery.cluster_token())))?;
                }
                self.discovery = Some(discovery.clone());
                config.discover(discovery)
            }
        };
        Ok(())
    }
}

/// Refuses to bootstrap a cluster whose other members already run in another one.
fn checked(config: Config) -> Result<Config, BadValue> {
    // Other errors of the configuration are reported when the member is opened.
    match config.validate().map(|()| config.check_bootstrap()) {
        Ok(Err(error)) => Err(BadValue(format!("{error} with --initial-cluster-state existing"))),
        _ => Ok(config),
    }
}

fn with_times(given: &FlagValues, mut config: Config) -> Result<Config, BadValue> {
    let compacts = crate::given::switch(given.text("compact-when-full"));
    let compacts = compacts.ok_or_else(|| given.wrong("compact-when-full", "not true or false"))?;
    // Only replicas differ from etcd by default.
    if given.has("compact-when-full") || given.some_text("replicas").is_none() {
        config = config.compact_when_full(compacts);
    }
    let size = ByteSize::new(given.parse("keep-history-bytes")?);
    match given.some_duration("keep-history")? {
        Some(age) => config = config.keep_history(age, size),
        None if given.has("keep-history-bytes") => {
            return Err(given.wrong("keep-history-bytes", "--keep-history is missing"));
        }
        None => {}
    }
    if given.some_text("memory").is_some() {
        config = config.memory(given.parse("memory")?);
    }
    if given.some_text("hold-cluster-version").is_some() {
        config = config.hold_cluster_version(given.parse("hold-cluster-version")?);
    }
    let slow = [
        given.some_duration("warning-apply-duration")?,
        given.some_duration("warning-unary-request-duration")?,
    ];
    let slow = slow.into_iter().flatten().min().unwrap_or(SLOW_REQUEST);
    Ok(config
        .heartbeat_interval(Duration::from_millis(given.parse("heartbeat-interval")?))
        .election_timeout(Duration::from_millis(given.parse("election-timeout")?))
        .slow_request(slow.max(Duration::from_millis(1)))
        .hash_check_interval(hash_check_interval(given)?)
        .scrub_interval(given.some_duration("scrub-interval")?)
        .replace_dead_members(given.some_duration("replace-dead-members")?)
        .auto_compaction(auto_compaction(given)?))
}

/// Returns the shorter interval of etcd's two comparisons of the members' data, which are one here.
fn hash_check_interval(given: &FlagValues) -> Result<Option<Duration>, BadValue> {
    let mut is_frequent = given.parse("experimental-compact-hash-check-enabled")?;
    for gate in given.list("feature-gates") {
        match gate.split_once('=').and_then(|(name, text)| Some((name.trim(), switch(text)?))) {
            Some(("CompactHashCheck", value)) => is_frequent = value,
            Some((name, _)) => warn!("the feature gate {name} has no effect"),
            None => return Err(given.wrong("feature-gates", "expected NAME=true or NAME=false")),
        }
    }
    let mut intervals = vec![given.duration("corrupt-check-time")?];
    if is_frequent {
        intervals.push(given.duration("compact-hash-check-time")?);
    }
    let shortest = intervals.into_iter().filter(|interval| !interval.is_zero()).min();
    Ok(shortest.map(|interval| interval.max(Duration::from_secs(1))))
}

fn auto_compaction(given: &FlagValues) -> Result<AutoCompaction, BadValue> {
    let retention = "auto-compaction-retention";
    match given.text("auto-compaction-mode") {
        _ if given.duration(retention).is_ok_and(|time| time.is_zero()) => Ok(AutoCompaction::Off),
        "revision" if quorate_types::parse_duration(given.text(retention)).is_ok() => {
            warn!("--{retention} is a time, but the mode is revision: nothing is compacted");
            Ok(AutoCompaction::Off)
        }
        "revision" => Ok(AutoCompaction::Revisions(given.parse(retention)?)),
        "periodic" => {
            let hour = Duration::from_hours(1);
            Ok(AutoCompaction::Periodic(given.time(retention, hour)?))
        }
        _ => Err(given.wrong("auto-compaction-mode", "expected periodic or revision")),
    }
}

fn with_limits(given: &FlagValues, config: Config) -> Result<Config, BadValue> {
    let limit = |name, min, max| given.limit(name, max).map(|limit| at_least(name, limit, min));
    let limits = Limits {
        request_bytes_max: limit("max-request-bytes", 1 << 10, 32 << 20)?,
        txn_ops_max: limit("max-txn-ops", 8, 65_536)?,
        ..Limits::default()
    };
    let stated_quota: i64 = given.parse("quota-backend-bytes")?;
    let quota = match stated_quota {
        ..0 => None,
        0 => cfg!(feature = "rocksdb").then_some(DEFAULT_QUOTA),
        quota => {
            Some(ByteSize::new(at_least("quota-backend-bytes", quota.unsigned_abs(), 1 << 20)))
        }
    };
    let kept = match given.parse::<u64>("snapshot-count")? {
        0 => 0,
        _ => given.limit("snapshot-count", 10_000_000)?,
    };
    Ok(config
        .limits(limits)
        .log_keep_entries(kept.into())
        .space_quota(quota)
        .quota_as_default(stated_quota == 0))
}

/// Raises the value of a flag to `min`, because etcd starts with any value.
fn at_least<T: Ord + Display>(name: &str, value: T, min: T) -> T {
    if value < min {
        warn!("--{name} is raised to {min}, the least that is supported");
    }
    value.max(min)
}

/// Refuses a folder with data of etcd. Its files would not be damaged, but the member would start
/// without their data.
fn refuse_data_of_etcd(folder: &Path) -> Result<(), BadValue> {
    if folder.join("member/snap/db").exists() {
        let folder = folder.display();
        return Err(BadValue(format!(
            "{folder} contains the data of an etcd server, which cannot be used as they are: run \
             `quorate import {folder} NEW`, and start with --data-dir NEW"
        )));
    }
    Ok(())
}

/// Defaults of etcd. The checkpoint engine has a quota of its own.
const DEFAULT_QUOTA: ByteSize = ByteSize::gib(2);
const SLOW_REQUEST: Duration = Duration::from_millis(300);
