//! The configuration of a member.

pub(crate) mod budget;
pub(crate) mod client_limits;
pub(crate) mod cluster;
pub(crate) mod container;
#[cfg(feature = "tls-no-provider")]
mod credentials;
mod data;
pub(crate) mod engine;
#[cfg(feature = "serde")]
pub(crate) mod file;
pub(crate) mod first_start;
pub(crate) mod identity;
pub(crate) mod maintenance;
pub(crate) mod memory;
pub(crate) mod remote_clients;
#[cfg(feature = "axum")]
pub(crate) mod route;
pub(crate) mod seal;
mod streams;
pub(crate) mod test_clock;
mod tuning;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

#[cfg(feature = "discovery-no-provider")]
use quorate_discovery::Discovery;
use quorate_kv_api::{COMMANDS_VERSION, Limits};
use quorate_mvcc::V2History;
use quorate_streams::Dialer;
use quorate_transport::hub::Hub;
use quorate_transport::tcp::{Security, TcpTuning};
use quorate_transport::{MESSAGE_SIZE_MAX, Transport};
use quorate_types::{ByteSize, ClusterId, MemberId};

use crate::config::cluster::Cluster;
pub use crate::config::data::Data;
use crate::config::engine::Engine;
use crate::config::first_start::{JoinSettings, ReplicaLink};
use crate::config::maintenance::{AutoCompaction, KeptHistory};
use crate::config::memory::MemoryData;
use crate::error::ConfigError;

/// The configuration of one member. Start with [`Config::new`] and change what you need.
///
/// ```no_run
/// use std::time::Duration;
/// use quorate::{Cluster, Config, Node, hub::Hub};
///
/// let hub = Hub::new();
/// let cluster = Cluster::of_names("orders", ["a", "b", "c"]);
/// let config = Config::new("data/a").named("a").cluster(cluster).in_process(&hub);
/// let node = Node::open(config.election_timeout(Duration::from_millis(500)))?;
/// # Ok::<(), quorate::OpenError>(())
/// ```
#[derive(Clone, Debug)]
pub struct Config {
    pub(crate) name: String,
    pub(crate) data: Data,
    pub(crate) cluster: Option<Cluster>,
    /// Additional addresses of members.
    pub(crate) members_at: Option<Cluster>,
    pub(crate) join: Option<JoinSettings>,
    pub(crate) replica: Option<ReplicaLink>,
    #[cfg(feature = "discovery-no-provider")]
    pub(crate) discovery: Option<Discovery>,
    pub(crate) address: Option<String>,
    pub(crate) client_urls: Vec<String>,
    pub(crate) network: Network,
    pub(crate) remote_clients: Option<remote_clients::RemoteClients>,
    pub(crate) zone: Option<String>,
    pub(crate) listen: Option<String>,
    pub(crate) is_without_listener: bool,
    pub(crate) dialer: Dialer,
    pub(crate) heartbeat_interval: Duration,
    pub(crate) election_timeout: Duration,
    pub(crate) request_timeout: Duration,
    pub(crate) slow_request: Duration,
    pub(crate) cluster_version_max: u32,
    /// What the member announces instead, in a test of old clusters.
    pub(crate) pretended_version: Option<u32>,
    /// False only in tests of stored data, which must pass however old those are.
    pub(crate) counts_downtime: bool,
    pub(crate) consensus_on_callers: Option<bool>,
    pub(crate) limits: Limits,
    pub(crate) requests_pending_max: usize,
    pub(crate) engine: Option<Engine>,
    /// Whether the folder is a temporary copy, with links to the table files of the original.
    #[cfg(feature = "durable")]
    pub(crate) is_shadow: bool,
    pub(crate) memory: Option<ByteSize>,
    pub(crate) cache_size: Option<ByteSize>,
    pub(crate) write_buffer_size: Option<ByteSize>,
    pub(crate) flush_after_size: Option<ByteSize>,
    pub(crate) log_keep_entries: u64,
    pub(crate) log_keep_size: ByteSize,
    pub(crate) snapshot_rate_max: Option<ByteSize>,
    pub(crate) auto_compaction: AutoCompaction,
    pub(crate) kept_history: Option<KeptHistory>,
    /// Whether `kept_history` is the default of replicas, which gives way to the memory budget.
    pub(crate) is_history_default: bool,
    pub(crate) compact_when_full: bool,
    pub(crate) replica_user: Option<String>,
    pub(crate) replace_dead_members: Option<Duration>,
    /// The silence of a voter is a problem after this time.
    pub(crate) voter_missing_after: Duration,
    pub(crate) space_quota: Option<ByteSize>,
    /// The successive members of a replica share it.
    pub(crate) former_heap: Option<Arc<parking_lot::Mutex<budget::FormerHeap>>>,
    pub(crate) is_quota_default: bool,
    pub(crate) lease_checkpoint_interval: Duration,
    pub(crate) hash_check_interval: Option<Duration>,
    pub(crate) scrub_interval: Option<Duration>,
    pub(crate) v2_history: V2History,
    pub(crate) tcp: TcpTuning,
    pub(crate) test_clock: Option<test_clock::TestClock>,
}

/// The connection of a member to the other members.
#[derive(Clone)]
pub(crate) enum Network {
    /// No connection.
    None,
    /// Through a hub in this process.
    Hub(Hub),
    /// Over TCP.
    Tcp(Security),
    /// Through a transport that the application provides.
    Custom(TransportFactory),
}

/// Creates the transport of a member once its ids are known.
pub(crate) type TransportFactory =
    Arc<dyn Fn(ClusterId, MemberId) -> Arc<dyn Transport> + Send + Sync>;

impl std::fmt::Debug for Network {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::None => f.write_str("None"),
            Self::Hub(_) => f.write_str("Hub"),
            Self::Tcp(security) => f.debug_tuple("Tcp").field(security).finish(),
            Self::Custom(_) => f.write_str("Custom"),
        }
    }
}

impl Config {
    /// Creates the configuration of a member with its data in `folder`.
    ///
    /// ```
    /// # use quorate::Config;
    /// assert!(Config::new("data").named("a").validate().is_ok());
    /// ```
    pub fn new(folder: impl Into<PathBuf>) -> Self {
        Self::with_data(Data::Folder(folder.into()))
    }

    /// Creates the configuration of a member with its data in memory, for tests.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node};
    /// assert!(Node::open(Config::in_memory(&MemoryData::new())).is_ok());
    /// ```
    pub fn in_memory(data: &MemoryData) -> Self {
        Self::with_data(Data::Memory(data.clone()))
    }

    pub(crate) fn with_data(data: Data) -> Self {
        Self {
            name: "default".to_owned(),
            data,
            cluster: None,
            members_at: None,
            join: None,
            replica: None,
            #[cfg(feature = "discovery-no-provider")]
            discovery: None,
            address: None,
            client_urls: Vec::new(),
            network: Network::None,
            listen: None,
            is_without_listener: false,
            dialer: Dialer::default(),
            remote_clients: None,
            zone: None,
            heartbeat_interval: Duration::from_millis(100),
            election_timeout: Duration::from_secs(1),
            request_timeout: Duration::from_secs(7),
            slow_request: Duration::from_millis(300),
            cluster_version_max: COMMANDS_VERSION,
            pretended_version: None,
            counts_downtime: true,
            consensus_on_callers: None,
            limits: Limits::default(),
            requests_pending_max: 65_536,
            engine: None,
            #[cfg(feature = "durable")]
            is_shadow: false,
            memory: None,
            cache_size: None,
            write_buffer_size: None,
            flush_after_size: None,
            log_keep_entries: 10_000,
            log_keep_size: ByteSize::mib(64),
            snapshot_rate_max: None,
            auto_compaction: AutoCompaction::Off,
            kept_history: None,
            is_history_default: false,
            compact_when_full: true,
            replica_user: None,
            replace_dead_members: None,
            voter_missing_after: Duration::from_secs(30),
            space_quota: None,
            former_heap: None,
            is_quota_default: false,
            lease_checkpoint_interval: Duration::from_mins(5),
            hash_check_interval: Some(Duration::from_hours(24)),
            scrub_interval: Some(Duration::from_secs(7 * 86_400)),
            v2_history: V2History::default(),
            tcp: TcpTuning::default(),
            test_clock: None,
        }
    }

    /// Sets where the member keeps its data.
    ///
    /// ```
    /// let config = quorate::Config::new("old").data(std::path::Path::new("new"));
    /// assert!(config.validate().is_ok());
    /// ```
    #[must_use]
    pub fn data(mut self, data: impl Into<Data>) -> Self {
        self.data = data.into();
        self
    }

    /// Sets the name of the member, which must be unique in its cluster. 1 to 255 bytes without
    /// control characters. Default: `default`.
    ///
    /// ```
    /// assert!(quorate::Config::new("data").named("a").validate().is_ok());
    /// assert!(quorate::Config::new("data").named("").validate().is_err());
    /// ```
    #[must_use]
    pub fn named(mut self, name: impl Into<String>) -> Self {
        self.name = name.into();
        self
    }

    /// Sets the members of the cluster to bootstrap. It is used only when the member is opened for
    /// the first time. 1 to 7 members, including this one. Default: this member alone.
    ///
    /// Later only its token, if there is one, must match, and its addresses are used like those of
    /// [`Self::members_at`].
    ///
    /// ```
    /// # use quorate::{Cluster, Config};
    /// let config = Config::new("data").named("a").cluster(Cluster::of_names("orders", ["a"]));
    /// ```
    #[must_use]
    pub fn cluster(mut self, cluster: Cluster) -> Self {
        self.cluster = Some(cluster);
        self
    }

    /// Adds addresses at which members may be reached, besides those that the cluster has recorded.
    /// They are matched by member name; names that no member has are ignored with a warning. The
    /// token does not matter.
    ///
    /// Use this if all machines come back with new addresses, so that there is no quorum to record
    /// them; see `docs/operations.md`. An outdated list does no harm. With TLS, a certificate for
    /// the host of such an address is valid for that member.
    ///
    /// ```
    /// use quorate::{Cluster, Config, Security};
    ///
    /// let members = Cluster::parse("a=http://10.1.0.1:2380,b=http://10.1.0.2:2380")?;
    /// let config = Config::new("data").named("a").members_at(members);
    /// config.validate()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn members_at(mut self, members: Cluster) -> Self {
        self.members_at = Some(members);
        self
    }

    /// Joins the cluster of the member at address `via` when this member is opened for the first
    /// time. The member copies the state from there, and gets a vote once it has caught up.
    ///
    /// Later the address is used only while no leader is known. A member that was offline while all
    /// members that it knew left the cluster finds the others if `via` names one of them.
    ///
    /// ```
    /// use quorate::{Cluster, Config, MemoryData, Node, hub::Hub};
    /// let (hub, data) = (Hub::new(), [MemoryData::new(), MemoryData::new()]);
    /// let cluster = Cluster::of_names("orders", ["a"]);
    /// let first = Config::in_memory(&data[0]).named("a").cluster(cluster).in_process(&hub);
    /// let first = Node::open(first)?;
    /// first.put("from", "the first").wait()?;
    /// let second = Config::in_memory(&data[1]).named("b").join("a").in_process(&hub);
    /// let second = Node::open(second)?;
    /// assert!(second.get("from").wait()?.is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn join(mut self, via: impl Into<String>) -> Self {
        self.join = Some(JoinSettings::via(via.into()));
        self
    }

    /// Joins a cluster as [`Self::join`] does, and replaces the member that had the same address
    /// and has lost its data. That member is removed permanently.
    ///
    /// ```
    /// # use quorate::Config;
    /// let config = Config::new("empty").at("10.0.0.3:2380").rejoin("10.0.0.1:2380");
    /// ```
    #[must_use]
    pub fn rejoin(mut self, via: impl Into<String>) -> Self {
        self.join = Some(JoinSettings { takes_over: true, ..JoinSettings::via(via.into()) });
        self
    }

    /// Discovers the other members of the cluster to bootstrap when the member is opened for the
    /// first time. [`Node::open`](crate::Node::open) blocks until all members have registered; keep
    /// a clone of `discovery` to follow the progress and to cancel it.
    ///
    /// The member needs an [address](Self::at). If it is killed before the cluster is bootstrapped,
    /// it continues where it stopped when it is opened again with the same data folder.
    ///
    /// ```
    /// use std::time::Duration;
    /// use quorate::discovery::Discovery;
    /// use quorate::{Config, MemoryData, Node, Security};
    ///
    /// let discovery = Discovery::url("http://127.0.0.1:1/v2/keys/cluster").within(Duration::ZERO);
    /// let config = Config::in_memory(&MemoryData::new()).at("http://127.0.0.1:2380");
    /// let config = config.over_tcp(Security::Insecure);
    /// let error = Node::open(config.discover(discovery)).unwrap_err();
    /// assert_eq!(error.to_string(), "discovery timed out with 0 of 0 members");
    /// ```
    #[cfg(feature = "discovery-no-provider")]
    #[must_use]
    pub fn discover(mut self, discovery: Discovery) -> Self {
        self.discovery = Some(discovery);
        self
    }

    /// Sets the address at which other members reach this one: host and port for TCP, or several of
    /// them, separated by commas. Needed unless [`Self::cluster`] has the address; if both are
    /// given, they must agree. Default with a hub: the name of the member.
    ///
    /// If the address differs from the one at the previous opening, the member has moved, and
    /// announces the new address as soon as there is a leader. While the setting stays the same,
    /// the address that the cluster has recorded takes precedence.
    ///
    /// ```
    /// # use quorate::Config;
    /// let config = Config::new("data").at("10.0.0.4:2380").join("10.0.0.1:2380");
    /// ```
    #[must_use]
    pub fn at(mut self, address: impl Into<String>) -> Self {
        self.address = Some(address.into());
        self
    }

    /// Connects to the other members through a hub in this process.
    ///
    /// ```
    /// # use quorate::Config;
    /// # use quorate::hub::Hub;
    /// let hub = Hub::new();
    /// let configs = ["a", "b"].map(|name| Config::new(name).named(name).in_process(&hub));
    /// ```
    #[must_use]
    pub fn in_process(mut self, hub: &Hub) -> Self {
        self.network = Network::Hub(hub.clone());
        self
    }

    /// Connects to the other members over TCP, at the addresses in [`Self::cluster`]. `security`
    /// sets the authentication and encryption.
    ///
    /// ```
    /// use quorate::{Cluster, Config, Security};
    ///
    /// let cluster = Cluster::new("orders").member("a", "a.example:2380");
    /// let config = Config::new("data").named("a").cluster(cluster).over_tcp(Security::Insecure);
    /// config.validate()?;
    /// # Ok::<(), quorate::error::ConfigError>(())
    /// ```
    #[must_use]
    pub fn over_tcp(mut self, security: Security) -> Self {
        self.network = Network::Tcp(security);
        self
    }

    /// Sets the address on which the member listens for TCP, if it differs from the one that the
    /// other members use: host and port, or several of them, separated by commas. Needed if the
    /// other members use several addresses. `0.0.0.0:2380` listens on all IPv4 addresses of the
    /// machine.
    ///
    /// ```
    /// # use quorate::Config;
    /// let config = Config::new("data").at("a.example:2380").listen("0.0.0.0:2380");
    /// ```
    #[must_use]
    pub fn listen(mut self, listen: impl Into<String>) -> Self {
        self.listen = Some(listen.into());
        self
    }

    /// Connects to the other members through a transport that the application provides. `make`
    /// creates it once the ids of the cluster and the member are known. The crate of
    /// [`Transport`] is also available as `quorate::transport`.
    ///
    /// It gets its peers before it starts, and must be reachable at the member's
    /// [address](Self::at), or else under its name. `make` also creates transports that only serve
    /// [`Transport::contact`]: to join, with placeholders as ids, and to look for running members.
    #[must_use]
    pub fn over(
        mut self,
        make: impl Fn(ClusterId, MemberId) -> Arc<dyn Transport> + Send + Sync + 'static,
    ) -> Self {
        self.network = Network::Custom(Arc::new(make));
        self
    }

    /// Checks every field.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] names the first invalid field.
    ///
    /// ```
    /// use std::time::Duration;
    /// let config = quorate::Config::new("data").election_timeout(Duration::from_millis(200));
    /// assert_eq!(
    ///     config.validate().unwrap_err().to_string(),
    ///     "invalid config field election_timeout: 200ms, \
    ///      expected 500ms (five heartbeat intervals) to 50s"
    /// );
    /// ```
    pub fn validate(&self) -> Result<(), ConfigError> {
        check_name("name", &self.name)?;
        if let Data::Folder(path) = &self.data
            && path.as_os_str().is_empty()
        {
            return Err(wrong("data", "an empty path".to_owned(), "a folder".to_owned()));
        }
        if let Some(cluster) = &self.cluster {
            self.validate_cluster(cluster)?;
        }
        for addresses in self.members_at.iter().flat_map(|members| members.members.values()) {
            self.validate_addresses(addresses)?;
        }
        self.validate_test_clock()?;
        self.validate_joining()?;
        self.validate_remote_clients()?;
        #[cfg(feature = "tls-no-provider")]
        self.validate_credentials()?;
        #[cfg(feature = "discovery-no-provider")]
        self.validate_discovery()?;
        self.validate_client_urls()?;
        let millisecond = Duration::from_millis(1);
        let second = Duration::from_secs(1);
        within("heartbeat_interval", self.heartbeat_interval, millisecond, second * 10)?;
        let least = self.heartbeat_interval * 5;
        let most = second * 50;
        if !(least..=most).contains(&self.election_timeout) {
            let expected = format!("{least:?} (five heartbeat intervals) to {most:?}");
            return Err(wrong(
                "election_timeout",
                format!("{:?}", self.election_timeout),
                expected,
            ));
        }
        within("request_timeout", self.request_timeout, millisecond, second * 3600)?;
        self.validate_held_version()?;
        within("slow_request", self.slow_request, millisecond, second * 3600)?;
        within("requests_pending_max", self.requests_pending_max, 1, 1_000_000)?;
        self.validate_sizes()?;
        within("limits.txn_ops_max", self.limits.txn_ops_max, TXN_OPS_MIN, 65_536)?;
        within("limits.lease_ttl_min", self.limits.lease_ttl_min, 0, Limits::LEASE_TTL_MAX)?;
        let day = second * 86_400;
        within("lease_checkpoint_interval", self.lease_checkpoint_interval, second, day)?;
        if let Some(interval) = self.hash_check_interval {
            within("hash_check_interval", interval, second, day * 3_650)?;
        }
        self.validate_maintenance()
    }

    /// Returns the limits, with the minimum time to live of a lease that the election timeout
    /// allows.
    pub(crate) fn effective_limits(&self) -> Limits {
        let lease_ttl_min = (self.election_timeout * 3 / 2).as_secs_f64().ceil() as i64;
        let lease_ttl_min = self.limits.lease_ttl_min.max(lease_ttl_min);
        let Limits { request_bytes_max, key_bytes_max, value_bytes_max, .. } = self.limits;
        // Limits that were left at their default follow that of requests.
        let default = Limits::default().request_bytes_max;
        let follow =
            |limit: u32| if limit == default { limit.max(request_bytes_max) } else { limit };
        Limits {
            lease_ttl_min,
            key_bytes_max: follow(key_bytes_max),
            value_bytes_max: follow(value_bytes_max),
            ..self.limits
        }
    }

    fn validate_sizes(&self) -> Result<(), ConfigError> {
        let size = |field, value: ByteSize, least: ByteSize, most: ByteSize| {
            if (least..=most).contains(&value) {
                return Ok(());
            }
            Err(wrong(field, value.to_string(), format!("{least} to {most}")))
        };
        for (field, value, least, most) in [
            ("memory", self.memory, budget::MEMORY_MIN, budget::MEMORY_MAX),
            ("cache_size", self.cache_size, ByteSize::mib(1), ByteSize::gib(1024)),
            ("write_buffer_size", self.write_buffer_size, ByteSize::mib(1), ByteSize::gib(16)),
            ("flush_after_size", self.flush_after_size, ByteSize::kib(64), ByteSize::gib(16)),
            (
                "snapshot_rate_max",
                self.snapshot_rate_max,
                SNAPSHOT_RATE_MIN,
                ByteSize::new(u64::MAX),
            ),
            ("space_quota", self.space_quota, ByteSize::mib(1), ByteSize::new(u64::MAX)),
        ] {
            value.map_or(Ok(()), |value| size(field, value, least, most))?;
        }
        within("log_keep_entries", self.log_keep_entries, 0, 10_000_000)?;
        size("log_keep_size", self.log_keep_size, ByteSize::new(0), ByteSize::gib(16))?;
        let bytes = u64::from(self.limits.request_bytes_max);
        size("limits.request_bytes_max", ByteSize::new(bytes), ByteSize::kib(1), REQUEST_SIZE_MAX)
    }

    fn validate_client_urls(&self) -> Result<(), ConfigError> {
        within("client_urls (number)", self.client_urls.len(), 0, Limits::MEMBER_URLS_MAX)?;
        let size_max = Limits::MEMBER_TEXT_MAX;
        match self
            .client_urls
            .iter()
            .find(|url| url.len() > size_max || url.contains(char::is_control))
        {
            Some(url) => {
                let expected = format!("up to {size_max} bytes without control characters");
                Err(wrong("client_urls", format!("{url:?}"), expected))
            }
            None => Ok(()),
        }
    }
}

pub(crate) fn within<V: PartialOrd + std::fmt::Debug>(
    field: &'static str,
    value: V,
    least: V,
    most: V,
) -> Result<(), ConfigError> {
    if value >= least && value <= most {
        return Ok(());
    }
    Err(wrong(field, format!("{value:?}"), format!("{least:?} to {most:?}")))
}

pub(crate) fn check_name(field: &'static str, name: &str) -> Result<(), ConfigError> {
    if (1..=NAME_LEN_MAX).contains(&name.len()) && !name.contains(char::is_control) {
        return Ok(());
    }
    let expected = format!("1 to {NAME_LEN_MAX} bytes without control characters");
    Err(wrong(field, format!("{name:?}"), expected))
}

pub(crate) fn wrong(field: &'static str, found: String, expected: String) -> ConfigError {
    ConfigError { field, found, expected }
}

/// Long enough for any host name, short enough for one line of a file.
const NAME_LEN_MAX: usize = 255;

/// Recipes use transactions with up to this many comparisons or operations.
const TXN_OPS_MIN: u32 = 8;

/// TCP closes a stream that transfers less than 16 KiB a second, and up to six other members may
/// need a snapshot at the same time.
const SNAPSHOT_RATE_MIN: ByteSize = ByteSize::kib(128);

/// The largest command that a configuration may allow.
const REQUEST_SIZE_MAX: ByteSize = ByteSize::mib(32);

const _: () = assert!(
    REQUEST_SIZE_MAX.bytes() + ByteSize::mib(1).bytes() <= MESSAGE_SIZE_MAX.bytes(),
    "members may have different limits, so each must receive the largest command of another"
);
