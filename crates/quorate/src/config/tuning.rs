//! Numeric and time settings of a member, with their ranges and defaults.

use std::time::Duration;

use quorate_kv_api::{COMMANDS_VERSION, COMMANDS_VERSION_MIN, Limits};
use quorate_mvcc::V2History;
use quorate_transport::tcp::TcpTuning;
use quorate_types::ByteSize;

use super::{Config, ConfigError, within, wrong};
use crate::config::engine::Engine;
use crate::config::maintenance::AutoCompaction;

impl Config {
    /// Sets the URLs at which clients reach the member. [`Client::members`](crate::Client::members)
    /// returns them; they are announced each time the member is opened. At most 8 URLs of up to 300
    /// bytes. Default: none, as only its own process uses the member.
    ///
    /// ```
    /// let config = quorate::Config::new("data").client_urls(["http://10.0.0.1:2379"]);
    /// assert!(config.validate().is_ok());
    /// ```
    #[must_use]
    pub fn client_urls(mut self, client_urls: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.client_urls = client_urls.into_iter().map(Into::into).collect();
        self
    }

    /// Sets how often a leader sends heartbeats to its followers. 1 ms to 10 s. A shorter interval
    /// detects a failed member sooner and costs more messages. Must be equal on all members.
    /// Default: 100 ms.
    ///
    /// ```
    /// use std::time::Duration;
    /// let config = quorate::Config::new("data").heartbeat_interval(Duration::from_millis(50));
    /// assert!(config.validate().is_ok());
    /// ```
    #[must_use]
    pub fn heartbeat_interval(mut self, heartbeat_interval: Duration) -> Self {
        self.heartbeat_interval = heartbeat_interval;
        self
    }

    /// Sets how long a follower waits for its leader before it starts an election; each wait is
    /// drawn at random between this and twice this. 5 heartbeat intervals to 50 s. If it is too
    /// short, a busy leader is taken for a failed one. Must be equal on all members. Default: 1 s.
    ///
    /// ```
    /// use std::time::Duration;
    /// let config = quorate::Config::new("data").election_timeout(Duration::from_secs(2));
    /// assert!(config.validate().is_ok());
    /// ```
    #[must_use]
    pub fn election_timeout(mut self, election_timeout: Duration) -> Self {
        self.election_timeout = election_timeout;
        self
    }

    /// Sets how long a request waits for a quorum before it fails. 1 ms to 1 h. Default: 7 s, as in
    /// etcd.
    ///
    /// ```
    /// use std::time::Duration;
    /// let config = quorate::Config::new("data").request_timeout(Duration::from_secs(60));
    /// assert!(config.validate().is_ok());
    /// ```
    #[must_use]
    pub fn request_timeout(mut self, request_timeout: Duration) -> Self {
        self.request_timeout = request_timeout;
        self
    }

    /// Sets the duration from which on a request is logged as slow, as an event of `tracing` that
    /// says where the time was spent. 1 ms to 1 h. Default: 300 ms, as in etcd.
    ///
    /// ```
    /// use std::time::Duration;
    /// let config = quorate::Config::new("data").slow_request(Duration::from_secs(1));
    /// assert!(config.validate().is_ok());
    /// ```
    #[must_use]
    pub fn slow_request(mut self, slow_request: Duration) -> Self {
        self.slow_request = slow_request;
        self
    }

    /// Keeps the cluster version from rising above `version`, so that the application can be rolled
    /// back to a release of Quorate with that version. Default: none. The range is from 8, which is
    /// that of 0.1.4, to the version of this release.
    ///
    /// The version rises once no member has the setting. It never falls.
    ///
    /// ```
    /// let config = quorate::Config::new("data").hold_cluster_version(8);
    /// ```
    #[must_use]
    pub fn hold_cluster_version(mut self, version: u32) -> Self {
        self.cluster_version_max = version;
        self
    }

    /// Lets the member announce the version of an old release, so that it holds its cluster there.
    /// For the tests of this workspace; applications must not use it.
    #[doc(hidden)]
    #[must_use]
    pub fn pretend_version(mut self, version: u32) -> Self {
        self.pretended_version = Some(version);
        self
    }

    /// Lets times to live go on from where the stored data have left them. For the tests of this
    /// workspace; applications must not use it.
    #[doc(hidden)]
    #[must_use]
    pub fn ignore_downtime(mut self) -> Self {
        self.counts_downtime = false;
        self
    }

    pub(super) fn validate_held_version(&self) -> Result<(), ConfigError> {
        const FIELD: &str = "hold_cluster_version";
        let version = self.cluster_version_max;
        if version < COMMANDS_VERSION_MIN {
            let expected = format!(
                "at least {COMMANDS_VERSION_MIN}: let all members run release 0.1.4 without this \
                 setting first"
            );
            return Err(wrong(FIELD, version.to_string(), expected));
        }
        within(FIELD, version, COMMANDS_VERSION_MIN, COMMANDS_VERSION)
    }

    /// Returns the newest cluster version that the member says it supports.
    pub(crate) fn announced_version(&self) -> u32 {
        self.pretended_version.unwrap_or(self.cluster_version_max)
    }

    /// Sets whether the thread that makes a write or a linearizable read may run the step of
    /// consensus for it, while no other request is in flight.
    ///
    /// That saves the wake-up of a thread. But the call then does work of the member before it
    /// returns, and no heartbeat is sent while that thread is preempted. A thread of low priority
    /// can so cost the member its leadership. With `false`, calls only queue their request.
    ///
    /// Default: `true` while the member is the only voter, which cannot lose its leadership, and
    /// otherwise `false`.
    ///
    /// ```
    /// let config = quorate::Config::new("data").consensus_on_callers(false);
    /// assert!(config.validate().is_ok());
    /// ```
    #[must_use]
    pub fn consensus_on_callers(mut self, on_callers: bool) -> Self {
        self.consensus_on_callers = Some(on_callers);
        self
    }

    /// Sets the limits of a single request.
    ///
    /// ```
    /// use quorate::settings::Limits;
    /// let limits = Limits { txn_ops_max: 500, ..Limits::default() };
    /// assert!(quorate::Config::new("data").limits(limits).validate().is_ok());
    /// ```
    #[must_use]
    pub fn limits(mut self, limits: Limits) -> Self {
        self.limits = limits;
        self
    }

    /// Sets how many requests may be pending on this member; further ones fail with
    /// [`Error::Overloaded`](crate::Error::Overloaded). 1 to 1,000,000. Default: 65,536.
    ///
    /// ```
    /// let config = quorate::Config::new("data").requests_pending_max(1_000);
    /// assert!(config.validate().is_ok());
    /// ```
    #[must_use]
    pub fn requests_pending_max(mut self, requests_pending_max: usize) -> Self {
        self.requests_pending_max = requests_pending_max;
        self
    }

    /// Sets the memory of the block cache of the state store. 1 MiB to 1 TiB.
    /// Default: an eighth of [`Self::memory`], up to 64 MiB; less of a budget below 128 MiB.
    ///
    /// ```
    /// let config = quorate::Config::new("data").cache_size(quorate::ByteSize::mib(256));
    /// assert!(config.validate().is_ok());
    /// ```
    #[must_use]
    pub fn cache_size(mut self, cache_size: ByteSize) -> Self {
        self.cache_size = Some(cache_size);
        self
    }

    /// Sets how much changed state is kept in memory before it is written to table files. While
    /// they are written, there may be up to twice as much. 1 MiB to 16 GiB.
    /// Default: an eighth of [`Self::memory`], up to 64 MiB; less of a budget below 128 MiB.
    ///
    /// ```
    /// let config = quorate::Config::new("data").write_buffer_size(quorate::ByteSize::mib(16));
    /// assert!(config.validate().is_ok());
    /// ```
    #[must_use]
    pub fn write_buffer_size(mut self, write_buffer_size: ByteSize) -> Self {
        self.write_buffer_size = Some(write_buffer_size);
        self
    }

    /// Sets after how many bytes of log the state is flushed, so that the log can be purged. 64 KiB
    /// to 16 GiB. A larger value means fewer flushes, but a longer recovery that takes more memory.
    /// Default: an eighth of [`Self::memory`], up to 32 MiB.
    ///
    /// ```
    /// let config = quorate::Config::new("data").flush_after_size(quorate::ByteSize::mib(8));
    /// assert!(config.validate().is_ok());
    /// ```
    #[must_use]
    pub fn flush_after_size(mut self, flush_after_size: ByteSize) -> Self {
        self.flush_after_size = Some(flush_after_size);
        self
    }

    /// Sets how many applied log entries are kept for slow members; a member that is further behind
    /// receives a snapshot. 0 to 10,000,000. Default: 10,000.
    ///
    /// ```
    /// let config = quorate::Config::new("data").log_keep_entries(50_000);
    /// assert!(config.validate().is_ok());
    /// ```
    #[must_use]
    pub fn log_keep_entries(mut self, log_keep_entries: u64) -> Self {
        self.log_keep_entries = log_keep_entries;
        self
    }

    /// Sets the maximum size of the entries that [`Self::log_keep_entries`] keeps. While a member
    /// receives a snapshot, and until it has caught up afterwards, up to 1 GiB is kept for it. 0 to
    /// 16 GiB. Default: 64 MiB.
    ///
    /// ```
    /// let config = quorate::Config::new("data").log_keep_size(quorate::ByteSize::mib(256));
    /// assert!(config.validate().is_ok());
    /// ```
    #[must_use]
    pub fn log_keep_size(mut self, log_keep_size: ByteSize) -> Self {
        self.log_keep_size = log_keep_size;
        self
    }

    /// Limits the bytes per second that this member sends in snapshots, to all receivers together.
    /// A limit keeps disk and network free for requests; if it is below the write rate of the
    /// cluster, a slow member never catches up. At least 128 KiB, so that no receiver takes the
    /// stream for a stalled one. Default: no limit.
    ///
    /// ```
    /// let config = quorate::Config::new("data").snapshot_rate_max(quorate::ByteSize::mib(20));
    /// assert!(config.validate().is_ok());
    /// ```
    #[must_use]
    pub fn snapshot_rate_max(mut self, snapshot_rate_max: impl Into<Option<ByteSize>>) -> Self {
        self.snapshot_rate_max = snapshot_rate_max.into();
        self
    }

    /// Sets whether the cluster compacts its history automatically while this member leads.
    /// Default: off, as in etcd.
    ///
    /// ```
    /// use quorate::{Config, settings::AutoCompaction};
    /// let config = Config::new("data").auto_compaction(AutoCompaction::Revisions(10_000));
    /// assert!(config.validate().is_ok());
    /// ```
    #[must_use]
    pub fn auto_compaction(mut self, auto_compaction: AutoCompaction) -> Self {
        self.auto_compaction = auto_compaction;
        self
    }

    /// Sets the engine that stores the state in the data folder. Default: that of the folder; for a
    /// new one [`Engine::RocksDb`] if the feature `rocksdb` is enabled, otherwise
    /// [`Engine::Checkpoint`].
    ///
    /// A [`Replica`](crate::Replica) converts a folder of the other engine before it gets ready, so
    /// one rolling update changes the engine of a cluster. Both directions need the feature
    /// `rocksdb`, and room on the disk for both copies. After a crash, the next start completes or
    /// discards the conversion. If the data do not fit on the disk or into memory, the replica
    /// keeps its engine and reports
    /// [`Problem::EngineNotChanged`](crate::monitoring::Problem::EngineNotChanged).
    ///
    /// A [`Node`](crate::Node) does not open such a folder until
    /// [`convert_engine`](crate::repair::convert_engine) has converted it.
    ///
    /// ```
    /// use quorate::settings::Engine;
    /// let config = quorate::Config::new("data").engine(Engine::Checkpoint);
    /// assert!(config.validate().is_ok());
    /// ```
    #[must_use]
    pub fn engine(mut self, engine: impl Into<Option<Engine>>) -> Self {
        self.engine = engine.into();
        self
    }

    /// Sets how much disk space the state may take. Beyond that, puts fail with
    /// [`KvError::NoSpace`](crate::error::KvError::NoSpace) on all members until the alarm is
    /// cleared. At least 1 MiB. Default: 1 GiB for [`Engine::Checkpoint`], which keeps the state in
    /// memory, or less if [`Self::memory`] is short; none for [`Engine::RocksDb`].
    ///
    /// ```
    /// let config = quorate::Config::new("data").space_quota(quorate::ByteSize::gib(8));
    /// assert!(config.validate().is_ok());
    /// ```
    #[must_use]
    pub fn space_quota(mut self, space_quota: impl Into<Option<ByteSize>>) -> Self {
        self.space_quota = space_quota.into();
        self
    }

    /// Sets how often a leader replicates the remaining time to live of leases longer than five
    /// minutes, so that restarts of members do not prolong them. 1 s to 1 day. Default: 5 minutes.
    ///
    /// ```
    /// use std::time::Duration;
    /// let interval = Duration::from_secs(60);
    /// let config = quorate::Config::new("data").lease_checkpoint_interval(interval);
    /// assert!(config.validate().is_ok());
    /// ```
    #[must_use]
    pub fn lease_checkpoint_interval(mut self, lease_checkpoint_interval: Duration) -> Self {
        self.lease_checkpoint_interval = lease_checkpoint_interval;
        self
    }

    /// Sets how often the members compare hashes of their content while this member leads. 1 s to
    /// 10 years, or `None` for never. Default: 1 day. Each comparison reads the whole history on
    /// every member, in small steps.
    ///
    /// A member that differs from a majority replaces its state. Without a majority, a difference
    /// raises the alarm [`AlarmType::Corrupt`](crate::api::AlarmType::Corrupt) for the member id 0,
    /// which rejects writes on all members.
    ///
    /// ```
    /// use std::time::Duration;
    /// let config = quorate::Config::new("data").hash_check_interval(Duration::from_hours(1));
    /// assert!(config.hash_check_interval(None).validate().is_ok());
    /// ```
    #[must_use]
    pub fn hash_check_interval(mut self, hash_check_interval: impl Into<Option<Duration>>) -> Self {
        self.hash_check_interval = hash_check_interval.into();
        self
    }

    /// Sets how much event history of the [v2 store](crate::Client::v2) is kept for its watchers.
    /// Must be equal on all members.
    ///
    /// ```
    /// use quorate::settings::V2History;
    /// let history = V2History { events_max: 10_000, ..V2History::default() };
    /// assert!(quorate::Config::new("data").v2_history(history).validate().is_ok());
    /// ```
    #[must_use]
    pub fn v2_history(mut self, v2_history: V2History) -> Self {
        self.v2_history = v2_history;
        self
    }

    /// Sets the limits and timeouts of TCP connections.
    ///
    /// ```
    /// use std::time::Duration;
    /// use quorate::{Config, settings::TcpTuning};
    /// let far_away = TcpTuning { connect_timeout: Duration::from_secs(10), ..Default::default() };
    /// let config = Config::new("data").tcp(far_away);
    /// # let _ = config;
    /// ```
    #[must_use]
    pub fn tcp(mut self, tcp: TcpTuning) -> Self {
        self.tcp = tcp;
        self
    }
}
