//! The settings that all replicas of a service share.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_archive::{Archive, ArchiveError};
use quorate_client::ClientCredentials;
use quorate_kv_api::Limits;
use quorate_supervisor::Listing;
use quorate_supervisor::internal::{ArchiveSettings, Wish};
use quorate_transport::tcp::Security;
use quorate_types::ByteSize;

use crate::config::first_start::MEMBERS_MAX;
use crate::config::maintenance::AutoCompaction;
use crate::config::remote_clients::RemoteClients;
use crate::config::{Config, Data, Network, check_name, within, wrong};
use crate::error::ConfigError;
use crate::replica::source::{self, Source};

/// How the replicas of a service find each other, and which roles they have. Every replica gets the
/// same value; see [`Replica::start`](crate::Replica::start).
///
/// ```
/// let replicas = quorate::Replicas::dns("shop-peers:2380").voters(5).standbys(2);
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct Replicas {
    pub(crate) source: Source,
    pub(crate) name: Option<String>,
    pub(crate) former_name: Option<String>,
    pub(crate) first_ordinal: u32,
    pub(crate) wish: Wish,
    pub(crate) may_create: bool,
    pub(crate) credentials: Option<ClientCredentials>,
    pub(crate) backups: Option<Archive>,
    pub(crate) archive: Option<Archive>,
    pub(crate) ends_archive: bool,
    pub(crate) is_without_volumes: bool,
    pub(crate) may_lose_data_after: Option<Duration>,
    pub(crate) metrics_port: MetricsPort,
    pub(crate) grace_period: Duration,
    /// Whether the program `member` lacks a secret, certificates and the flag for plain text.
    pub(crate) has_unchosen_plain_text: bool,
}

/// Where `Replica::serve_http` serves the metrics.
#[derive(Clone, Debug)]
pub(crate) enum MetricsPort {
    Default,
    At(String),
    None,
}

impl Replicas {
    /// Finds the replicas by a DNS name with a record for each, such as that of a headless service
    /// or of a Compose service. `address` is `name:port`, or `http://name:port/quorate` on the
    /// application's port. A replica is reached at its IP address.
    ///
    /// ```
    /// # use quorate::{Config, Replica, Replicas};
    /// # async fn example(config: Config) -> Result<(), Box<dyn std::error::Error>> {
    /// let replica = Replica::start(config, Replicas::dns("shop-peers:2380"))?;
    /// replica.on_ready().await?;
    /// replica.client().put("greeting", "hello").await?;
    /// replica.shutdown().await?;
    /// # Ok(()) }
    /// ```
    pub fn dns(address: impl Into<String>) -> Self {
        Self::of(Source::Dns(address.into()))
    }

    /// Finds the pods of the StatefulSet that this process runs in. `service` is the address of its
    /// headless service, in the forms of [`Self::dns`]. A replica is reached at its pod's name.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::{Config, Replica, Replicas};
    /// # async fn example(config: Config) -> Result<(), Box<dyn std::error::Error>> {
    /// // The pods have `terminationGracePeriodSeconds: 60`.
    /// let pods = Replicas::stateful_set("shop-peers:2380").grace_period(Duration::from_secs(60));
    /// let replica = Replica::start(config, pods)?;
    /// replica.on_ready().await?;
    /// # Ok(()) }
    /// ```
    pub fn stateful_set(service: impl Into<String>) -> Self {
        Self::of(Source::StatefulSet(service.into()))
    }

    /// Finds the replicas at fixed addresses, which every replica gets in the same order. A replica
    /// has the one that belongs to its machine, unless [`Config::at`] names another.
    ///
    /// ```
    /// # use quorate::{Config, Replica, Replicas};
    /// # async fn example(config: Config) -> Result<(), Box<dyn std::error::Error>> {
    /// let machines = Replicas::list(["10.0.0.1:2380", "10.0.0.2:2380", "10.0.0.3:2380"]);
    /// let replica = Replica::start(config, machines.name("shop"))?;
    /// replica.on_ready().await?;
    /// # Ok(()) }
    /// ```
    pub fn list(addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self::of(Source::List(addresses.into_iter().map(Into::into).collect()))
    }

    /// Finds the replicas with a function, which is called every second on a thread of its own and
    /// may block. After an error, its last listing still counts.
    ///
    /// ```
    /// use quorate::replicas::Listing;
    /// let replicas = quorate::Replicas::source(|| {
    ///     let addresses = std::fs::read_to_string("/run/shop/replicas")?;
    ///     Ok(Listing::unordered(addresses.lines()).wanted(addresses.lines().count()))
    /// });
    /// ```
    pub fn source(list: impl Fn() -> io::Result<Listing> + Send + Sync + 'static) -> Self {
        Self::of(Source::Custom(Arc::new(list)))
    }

    /// Sets the name of the service, of 1 to 255 bytes. A replica that knows no cluster yet joins
    /// only replicas of that name. Default: the full DNS name of [`Self::dns`] or
    /// [`Self::stateful_set`]; with other sources none, and such a replica joins any that it finds.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Sets a further name that counts as this service, for the rolling update that renames it.
    /// The empty name stands for replicas without one. Default: none.
    pub fn former_name(mut self, name: impl Into<String>) -> Self {
        self.former_name = Some(name.into());
        self
    }

    /// Sets the ordinal of the first pod of a [StatefulSet](Self::stateful_set), which is its
    /// `ordinals.start`. Default: 0.
    pub fn first_ordinal(mut self, ordinal: u32) -> Self {
        self.first_ordinal = ordinal;
        self
    }

    /// Sets the number of voters, 1 to 7. Default: 3. So many replicas must run to create the
    /// cluster. [`Replica::set_voters`](crate::Replica::set_voters) takes precedence.
    pub fn voters(mut self, voters: usize) -> Self {
        self.wish.voters = voters;
        self
    }

    /// Sets how many further replicas hold the data, ready to take a vote; 0 to 32. Default: 1.
    /// Each adds to the cost of a write. A cluster has at most 32 members in all.
    pub fn standbys(mut self, standbys: usize) -> Self {
        self.wish.standbys = standbys;
        self
    }

    /// Sets the [zone](Config::zone) in which the leader should be. Default: any.
    pub fn leader_zone(mut self, zone: impl Into<String>) -> Self {
        self.wish.leader_zone = Some(zone.into());
        self
    }

    /// Sets how long a member may be absent until another replica gets its role; 1 s to a day.
    /// Default: 30 s. If a restart takes longer, it may move data.
    pub fn replace_after(mut self, time: Duration) -> Self {
        self.wish.replace_after = time;
        self
    }

    /// Sets how long a member without a vote may be absent until it is removed; from
    /// [`Self::replace_after`] to 30 days. Default: 10 min.
    pub fn forget_after(mut self, time: Duration) -> Self {
        self.wish.forget_after = time;
        self
    }

    /// Sets whether empty replicas may create a cluster. Default: `true`. Forbid it once the
    /// cluster exists, and the loss of all volumes stops the service instead of emptying it.
    pub fn may_create(mut self, may_create: bool) -> Self {
        self.may_create = may_create;
        self
    }

    /// Sets the credentials with which a replica without data is a remote client. They are needed
    /// only with certificates; without them, every replica then holds the data.
    pub fn credentials(mut self, credentials: ClientCredentials) -> Self {
        self.credentials = Some(credentials);
        self
    }

    /// Lets the leader's replica write a verified backup into `folder` at an `interval` of at least
    /// a second, and keep the last `count` of its data. Replicas without data do not start empty
    /// beside a backup, but wait for a restore or an order. Default: no backups.
    pub fn backups(mut self, folder: impl Into<PathBuf>, interval: Duration, count: usize) -> Self {
        self.backups = Some(Archive::new_folder(folder.into()).interval(interval).keep(count));
        self
    }

    /// States that a stopped replica never returns with its folder, as in a Kubernetes Deployment
    /// or an ECS service. New replicas then take the data and the votes before they are ready, and
    /// the number of voters follows that of the replicas. Default: replicas have volumes.
    ///
    /// Without an [archive](Self::archive), the data end with the last replica.
    pub fn without_volumes(mut self) -> Self {
        self.is_without_volumes = true;
        self
    }

    /// States that the service would rather lose data than stop. It suits a leader, locks, and
    /// settings that can be put again. The replicas are [without volumes](Self::without_volumes),
    /// and may keep their data [in memory](Config::in_memory). Default: a person decides.
    ///
    /// Once a quorum of the voters has been neither listed nor responding for `time`, 5 s to a day,
    /// the others go on from the newest data that they have, or empty. Tokens rise, sessions are
    /// lost, and watches end as after a compaction; the client, caches and runners go on. A replica
    /// that has been ready stays so without a quorum.
    ///
    /// If the listing is wrong while the network is split, there are two clusters, each with a
    /// leader. When they meet, the older one gives way, and its data are lost. It is refused with
    /// an archive, a fixed list or a StatefulSet.
    ///
    /// ```
    /// # use std::time::Duration;
    /// let replicas = quorate::Replicas::dns("peers:2380");
    /// let replicas = replicas.may_lose_data_after(Duration::from_secs(15));
    /// ```
    pub fn may_lose_data_after(mut self, time: Duration) -> Self {
        self.may_lose_data_after = Some(time);
        self.without_volumes()
    }

    /// Sets where `Replica::serve_http` serves the metrics, as `host:port`; `none` for nowhere.
    /// Default: the port 9464 on the address of the service, unless that is taken.
    pub fn metrics_at(mut self, address: impl Into<String>) -> Self {
        let address = address.into();
        let is_none = address.eq_ignore_ascii_case("none");
        self.metrics_port = if is_none { MetricsPort::None } else { MetricsPort::At(address) };
        self
    }

    /// States how long the platform lets the process run after the call of
    /// [`Replica::shutdown`](crate::Replica::shutdown), or the signal of `Replica::serve`; 1 s to a
    /// day. Default: 30 s, as in Kubernetes and ECS. With too short a time the replica gives up
    /// early, and with too long a one it is killed without an error.
    pub fn grace_period(mut self, time: Duration) -> Self {
        self.grace_period = time;
        self
    }

    /// Keeps the data in an archive, which gets the writes about once a second. After an orderly
    /// stop, the next replicas restore it by themselves, even a single one. After the loss of all
    /// replicas they need an order, or [`Archive::loss_max`]. They never start empty beside an
    /// archive that has data or cannot be read. Default: none.
    ///
    /// ```
    /// use quorate::{Archive, Replicas};
    /// let archive = Archive::url("s3://bucket/shop")?;
    /// let replicas = Replicas::dns("shop-peers:2380").without_volumes().archive(archive);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn archive(mut self, archive: Archive) -> Self {
        self.archive = Some(archive);
        self.ends_archive = false;
        self
    }

    /// Ends the use of an [archive](Self::archive), for one rolling update. Without this, new
    /// replicas that name no archive do not get ready while the leader has one.
    ///
    /// ```
    /// let replicas = quorate::Replicas::stateful_set("shop-peers:2380").without_archive();
    /// ```
    pub fn without_archive(mut self) -> Self {
        self.archive = None;
        self.ends_archive = true;
        self
    }

    /// Lets the replicas join a cluster, but create none, and report a problem. For the program
    /// `member`; applications must not use it.
    #[doc(hidden)]
    pub fn with_unchosen_plain_text(mut self) -> Self {
        self.has_unchosen_plain_text = true;
        self
    }

    /// Returns what the supervisor needs of the archive.
    pub(crate) fn archive_settings(&self) -> Option<ArchiveSettings> {
        let archive = self.archive.as_ref()?;
        Some(ArchiveSettings {
            id: archive.id(),
            interval: archive.schedule().0,
            lease_seconds: archive.lease().map_or(0, |lease| lease.as_secs() as u32),
            encryption: archive.encryption(),
        })
    }

    fn of(source: Source) -> Self {
        Self {
            source,
            name: None,
            former_name: None,
            first_ordinal: 0,
            wish: Wish::default(),
            may_create: true,
            credentials: None,
            backups: None,
            archive: None,
            ends_archive: false,
            is_without_volumes: false,
            may_lose_data_after: None,
            metrics_port: MetricsPort::Default,
            grace_period: Duration::from_secs(30),
            has_unchosen_plain_text: false,
        }
    }

    /// Checks these settings, and those of a member that do not suit a replica.
    pub(crate) fn validate(&self, config: &Config) -> Result<(), ConfigError> {
        let second = Duration::from_secs(1);
        let day = second * 86_400;
        let wish = &self.wish;
        within("voters", wish.voters, 1, MEMBERS_MAX)?;
        within("standbys", wish.standbys, 0, Limits::MEMBERS_MAX)?;
        within("replace_after", wish.replace_after, second, day)?;
        within("forget_after", wish.forget_after, wish.replace_after, day * 30)?;
        wish.leader_zone.iter().try_for_each(|zone| check_name("leader_zone", zone))?;
        self.name.iter().try_for_each(|name| check_name("name of the service", name))?;
        self.former_name
            .iter()
            .filter(|it| !it.is_empty())
            .try_for_each(|name| check_name("former_name", name))?;
        within("grace_period", self.grace_period, second, day)?;
        if let Some((interval, count)) = self.backups.as_ref().map(Archive::schedule) {
            within("backups (interval)", interval, second, day * 365)?;
            within("backups (count)", count, 1, 10_000)?;
        }
        self.archive.iter().try_for_each(validate_archive)?;
        self.validate_loss()?;
        if let MetricsPort::At(address) = &self.metrics_port
            && crate::address::host_and_port(address).is_none()
        {
            return Err(wrong("metrics_at", format!("{address:?}"), "host:port, or none".into()));
        }
        #[cfg(feature = "discovery-no-provider")]
        let has_discovery = config.discovery.is_some();
        #[cfg(not(feature = "discovery-no-provider"))]
        let has_discovery = false;
        let others = [
            ("cluster", config.cluster.is_some()),
            ("members_at", config.members_at.is_some()),
            ("join", config.join.is_some()),
            ("discovery", has_discovery),
            ("replace_dead_members", config.replace_dead_members.is_some()),
        ];
        if let Some((field, _)) = others.into_iter().find(|(_, is_set)| *is_set) {
            let expected = "none, because replicas manage their membership".to_owned();
            return Err(wrong(field, "a value".to_owned(), expected));
        }
        if matches!(config.network, Network::None) {
            let expected = "a hub, TCP or a custom transport for replicas".to_owned();
            return Err(wrong("network", "None".to_owned(), expected));
        }
        self.validate_source(config)
    }

    fn validate_loss(&self) -> Result<(), ConfigError> {
        let Some(time) = self.may_lose_data_after else { return Ok(()) };
        let field = "may_lose_data_after";
        within(field, time, Duration::from_secs(5), Duration::from_hours(24))?;
        let expected = match &self.source {
            _ if self.archive.is_some() => "none beside an archive, which has `loss_max` for that",
            _ if self.backups.is_some() => "none beside backups, which the replicas would ignore",
            Source::List(_) | Source::StatefulSet(_) => {
                "none with fixed addresses, which never show that a replica is gone"
            }
            Source::Dns(_) | Source::Custom(_) => return Ok(()),
        };
        Err(wrong(field, format!("{time:?}"), expected.to_owned()))
    }

    fn validate_source(&self, config: &Config) -> Result<(), ConfigError> {
        match &self.source {
            Source::Dns(address) | Source::StatefulSet(address) if !source::has_port(address) => {
                let expected = "name:port or http://name:port/quorate".to_owned();
                Err(wrong("replicas", format!("{address:?}"), expected))
            }
            Source::StatefulSet(_) => {
                let expected = || "that of a pod of a StatefulSet, like shop-0".to_owned();
                let found = source::set_and_ordinal(&source::host_name());
                found.map(drop).map_err(|found| wrong("replicas", found, expected()))
            }
            Source::List(addresses) => {
                let count = Listing::ordered(addresses).addresses().len();
                if count < self.wish.voters
                    && (count == 0 || self.archive.is_none() || !self.is_without_volumes)
                {
                    let expected = format!("one for each of the {} voters", self.wish.voters);
                    return Err(wrong("replicas", format!("{count} addresses"), expected));
                }
                addresses.iter().try_for_each(|address| config.validate_addresses(address))
            }
            _ => Ok(()),
        }
    }

    /// Refuses certificates and credentials that the replica would need only later.
    #[cfg(feature = "tls-no-provider")]
    pub(crate) fn check_credentials(&self, config: &Config) -> Result<(), crate::error::OpenError> {
        if !matches!(config.network, Network::Tcp(_)) {
            return Ok(());
        }
        config.check_certificates()?;
        let checked = self.credentials.iter().try_for_each(ClientCredentials::check);
        Ok(checked.map_err(|it| wrong("credentials", it.to_string(), "usable ones".to_owned()))?)
    }

    /// Completes both configurations with the defaults of replicas.
    pub(crate) fn complete(&mut self, config: &mut Config) {
        if config.kept_history.is_none() && config.auto_compaction == AutoCompaction::Off {
            let quota = config.space_quota.map_or(u64::MAX, ByteSize::bytes);
            let size = ByteSize::new(HISTORY_SIZE.bytes().min(quota / 4));
            *config = config.clone().keep_history(HISTORY_TIME, size);
            config.is_history_default = true;
        }
        if let Data::Memory(data) = &mut config.data
            && self.may_lose_data_after.is_some()
        {
            *data = data.clone().in_service();
        }
        config.voter_missing_after = self.wish.replace_after;
        config.former_heap = Some(Arc::default());
        if let Network::Tcp(security) = &config.network {
            config.remote_clients = config.remote_clients.take().or_else(|| match security {
                Security::Insecure => Some(RemoteClients::insecure()),
                #[cfg(feature = "tls-no-provider")]
                Security::SharedSecret(secret) => {
                    let accepted = secret.accepted().unwrap_or_else(|| secret.clone());
                    Some(RemoteClients::secrets(secret.for_replicas(), accepted.for_replicas()))
                }
                _ => None,
            });
        }
        let own = config.remote_clients.as_ref().map(RemoteClients::credentials);
        self.credentials = own.and_then(|own| self.credentials.take().or(own));
        config.replica_user = self.credentials.as_ref().and_then(user_of);
        if self.credentials.is_none() {
            self.wish.standbys = Limits::MEMBERS_MAX;
        }
    }
}

/// Returns the user as which a replica without data acts.
fn user_of(credentials: &ClientCredentials) -> Option<String> {
    if let Some(user) = credentials.login_user() {
        return Some(user.to_owned());
    }
    #[cfg(feature = "tls-no-provider")]
    if let Some(pem) = credentials.certificate_text() {
        let own = quorate_pki::read_bundle(&pem).into_iter().next()?;
        return quorate_pki::Certificate::parse(&own).ok()?.common_name().map(str::to_owned);
    }
    None
}

fn validate_archive(archive: &Archive) -> Result<(), ConfigError> {
    let second = Duration::from_secs(1);
    let day = second * 86_400;
    let (interval, count) = archive.schedule();
    within("archive (interval)", interval, second, day * 365)?;
    within("archive (keep)", count, 1, 10_000)?;
    if let Some(lease) = archive.lease() {
        // A shorter lease would end between a put and the report that shows it.
        within("archive (loss_max)", lease, second * 5, day)?;
        if lease.subsec_nanos() > 0 {
            return Err(wrong("archive (loss_max)", format!("{lease:?}"), "whole seconds".into()));
        }
    }
    Ok(())
}

pub(crate) fn unusable(error: ArchiveError) -> ConfigError {
    wrong("archive", error.to_string(), "a usable one".to_owned())
}

/// The history that replicas keep unless the configuration says otherwise.
const HISTORY_TIME: Duration = Duration::from_hours(1);
const HISTORY_SIZE: ByteSize = ByteSize::mib(128);
