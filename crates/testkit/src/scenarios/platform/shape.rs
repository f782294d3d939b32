//! The one configuration of all replicas, and the kind of their platform.

use std::cell::Cell;
use std::time::Duration;

use quorate::{Archive, ByteSize, Config, Replicas};

use super::rooms::RoomShape;
use crate::rng::{Purpose, Stream};
use crate::service::Env;
use crate::sim::{millis, secs};

#[derive(Clone, Copy, Debug)]
pub(super) struct PlatformShape {
    pub(super) seed: u64,
    pub(super) voters: usize,
    pub(super) standbys: usize,
    pub(super) zones: usize,
    pub(super) has_leader_zone: bool,
    /// Whether addresses are drawn from a small pool at each start.
    pub(super) has_changing_addresses: bool,
    /// Whether that pool stays the same, so that a pod often gets the address of another one.
    pub(super) reuses_addresses: bool,
    /// Whether the source states the wanted count.
    pub(super) states_count: bool,
    /// Whether all times and sizes are the defaults. Else members are replaced, and logs purged,
    /// early.
    pub(super) has_defaults: bool,
    pub(super) may_create: bool,
    /// The name of the service, and its former one.
    pub(super) names: (&'static str, Option<&'static str>),
    /// By how much the stand-bys are behind the voters.
    pub(super) lag: Duration,
    /// `None` if the pods have volumes.
    pub(super) stateless: Option<StatelessShape>,
    /// `None` unless the store fills.
    pub(super) rooms: Option<RoomShape>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct StatelessShape {
    pub(super) grace_period: Duration,
    pub(super) has_archive: bool,
    /// Whether the name of a pod shows its version, as in Kubernetes.
    pub(super) has_templates: bool,
    /// Whether the log that waits for the archive has room for only a few seconds.
    pub(super) has_short_log: bool,
    /// Whether the settings lack `without_volumes` for now.
    pub(super) has_volumes: bool,
    /// The lease on the archive.
    pub(super) loss_max: Option<Duration>,
}

thread_local! {
    pub(super) static SHAPE: Cell<PlatformShape> = Cell::new(PlatformShape::of(0));
}

impl PlatformShape {
    pub(super) fn of(seed: u64) -> Self {
        let mut random = Stream::new(seed, Purpose::Shape, 1, 0);
        let zones = [1, 1, 2, 3, 4][random.index(5)];
        Self {
            seed,
            voters: [1, 3, 3, 3, 3, 5][random.index(6)],
            standbys: [0, 1, 1, 2][random.index(4)],
            zones,
            has_leader_zone: zones > 1 && random.chance(400_000),
            has_changing_addresses: random.chance(500_000),
            states_count: random.chance(400_000),
            has_defaults: random.chance(250_000),
            may_create: true,
            names: ("shop", None),
            stateless: None,
            rooms: None,
            lag: millis(
                [0, 40, 100]
                    [random.index(if seed.is_multiple_of(WORKLOADS_EVERY) { 2 } else { 3 })],
            ),
            reuses_addresses: random.chance(600_000),
        }
    }

    /// Returns whether the processes use recipes. Without them, a run has time for more episodes.
    pub(super) fn has_workloads(self) -> bool {
        let every =
            if self.stateless.is_some() { STATELESS_WORKLOADS_EVERY } else { WORKLOADS_EVERY };
        self.seed.is_multiple_of(every) && self.rooms.is_none()
    }

    pub(super) fn replace_after(self) -> Duration {
        secs(if self.has_defaults { 30 } else { 10 })
    }

    pub(super) fn forget_after(self) -> Duration {
        secs(if self.has_defaults { 600 } else { 20 })
    }

    pub(super) fn settings(self, env: Env) -> (Config, Replicas) {
        let mut config = env.replica_config();
        let mut replicas =
            env.replicas().name(self.names.0).voters(self.voters).standbys(self.standbys);
        replicas = self.names.1.into_iter().fold(replicas, Replicas::former_name);
        if self.zones > 1 {
            config = config.zone(format!("zone{}", env.number() % self.zones));
        }
        if self.has_leader_zone {
            replicas = replicas.leader_zone(format!("zone{LEADER_ZONE}"));
        }
        if !self.has_defaults {
            config = config.log_keep_entries(50).flush_after_size(ByteSize::kib(64));
            replicas =
                replicas.replace_after(self.replace_after()).forget_after(self.forget_after());
        }
        if let Some(rooms) = self.rooms {
            config = rooms.configure(config, env.number());
        }
        if let Some(stateless) = self.stateless {
            replicas = if stateless.has_volumes { replicas } else { replicas.without_volumes() };
            replicas = replicas.grace_period(stateless.grace_period);
            if stateless.has_short_log {
                config =
                    config.log_keep_size(ByteSize::kib(16)).flush_after_size(ByteSize::kib(64));
            }
            let archive = Archive::folder("archive");
            let archive =
                if self.has_defaults { archive } else { archive.interval(SHORT_INTERVAL).keep(2) };
            let archive = match stateless.loss_max {
                Some(time) => archive.loss_max(time),
                None => archive,
            };
            replicas = stateless
                .has_archive
                .then_some(archive)
                .into_iter()
                .fold(replicas, Replicas::archive);
        }
        (config, replicas.may_create(self.may_create))
    }
}

pub(super) fn draw_count(random: &mut Stream) -> usize {
    let most = if random.chance(30_000) { PODS_MAX } else { 8 };
    1 + random.index(most)
}

pub(super) const PODS_MAX: usize = 50;
/// The time between two backups, unless the run has the defaults.
pub(super) const SHORT_INTERVAL: Duration = secs(15);
pub(super) const LEADER_ZONE: usize = 1;
/// A seed with workloads takes as long as the others until the next one.
pub(super) const WORKLOADS_EVERY: u64 = 4;
const STATELESS_WORKLOADS_EVERY: u64 = 47;
