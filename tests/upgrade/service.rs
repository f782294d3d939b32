//! One small service, compiled with the last two releases, and with the present version.

use std::path::Path;
use std::time::Duration;

use crate::Outcome;

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Version {
    /// 0.1.3, beside which the present version takes no writes.
    Older,
    /// 0.1.4.
    Last,
    /// The present one, which holds the cluster version of the last release.
    Holding,
    Present,
}

/// A replica of any version.
pub(crate) trait Pod: Sync {
    fn shop(&self) -> Box<dyn Shop>;
    /// Returns its readiness as `Debug` prints it.
    fn state(&self) -> String;
    fn cluster_version(&self) -> Outcome<u32>;
    fn stop(&self) -> Outcome;
    fn crash(&self);
}

/// The calls of the service, on a client of any version.
pub(crate) trait Shop: Send + Sync {
    /// Increments a counter. Only a receipt prevents a repetition.
    fn count(&self, counter: &str) -> Outcome<i64>;
    /// Returns the values of a counter from now on.
    fn follow(&self, counter: &str) -> Outcome<Box<dyn Iterator<Item = Outcome<i64>>>>;
    /// Takes a lock, and returns a function that says whether a write passes its fence.
    fn hold(&self, lock: &str) -> Outcome<Box<dyn Fn() -> Outcome<bool>>>;
    /// Enqueues a job once for each name. Returns the numbers of the order and of its invoice.
    fn order(&self, name: &str) -> Outcome<[i64; 2]>;
    /// Completes the next job, and returns the name of its order.
    fn ship(&self) -> Outcome<String>;
    /// Returns whether a refusal arrives as its own variant.
    fn sees_refusals(&self) -> bool;
}

/// Adds the settings of replicas without volumes, with one of the crates.
macro_rules! without_volumes {
    ($version:ident, $replicas:expr, $archive:expr) => {{
        let archive = $version::Archive::folder($archive).key(ARCHIVE_KEY);
        $replicas.name("shop").without_volumes().grace_period(TIMEOUT).archive(archive)
    }};
}

impl Version {
    pub(crate) fn start(self, folder: &Path, pod: usize, all: &[String]) -> Outcome<Box<dyn Pod>> {
        match self {
            Self::Older => older::start(folder, pod, all, |config, replicas| (config, replicas)),
            Self::Last => last::start(folder, pod, all, |config, replicas| (config, replicas)),
            Self::Holding | Self::Present => {
                present::start(folder, pod, all, |config, replicas| (self.hold(config), replicas))
            }
        }
    }

    pub(crate) fn start_without_volume(
        self,
        folder: &Path,
        pod: usize,
        all: &[String],
        archive: &Path,
    ) -> Outcome<Box<dyn Pod>> {
        match self {
            Self::Older => older::start(folder, pod, all, |config, replicas| {
                (config, without_volumes!(v0_1_3, replicas, archive))
            }),
            Self::Last => last::start(folder, pod, all, |config, replicas| {
                (config, without_volumes!(v0_1_4, replicas, archive))
            }),
            Self::Holding | Self::Present => {
                present::start(folder, pod, all, |config, replicas| {
                    (self.hold(config), without_volumes!(quorate, replicas, archive))
                })
            }
        }
    }

    pub(crate) fn connect(self, addresses: &[String]) -> Outcome<Box<dyn Shop>> {
        match self {
            Self::Older => older::connect(addresses),
            Self::Last => last::connect(addresses),
            Self::Holding | Self::Present => present::connect(addresses),
        }
    }

    /// Returns the version that a cluster of such members reaches.
    pub(crate) fn cluster_version(self) -> u32 {
        match self {
            Self::Older => 7,
            Self::Last | Self::Holding => 8,
            Self::Present => quorate::COMMANDS_VERSION,
        }
    }

    pub(crate) fn hold(self, config: quorate::Config) -> quorate::Config {
        match self {
            Self::Holding => config.hold_cluster_version(self.cluster_version()),
            _ => config,
        }
    }
}

mod older {
    use v0_1_3 as quorate;
    include!("service/calls.rs");
    include!("service/former_fence.rs");
    include!("service/older_names.rs");
}

mod last {
    use v0_1_4 as quorate;
    include!("service/calls.rs");
    include!("service/former_fence.rs");
}

mod present {
    use quorate::recipes::{Guard, RecipeError};
    include!("service/calls.rs");

    fn passes_fence(db: &Client, guard: &Guard) -> Outcome<bool> {
        match db.txn().fenced(guard).then(put("fenced", "")).commit().wait() {
            Err(Error::Recipe(RecipeError::RequirementFailed { .. })) => Ok(false),
            other => Ok(other.map(|_| true)?),
        }
    }
}

/// Longer than any step takes, even on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(100);
const MEMBER_SECRET: &str = "5f1c9e07b3a84d26c0e7f95a1b3d8642";
const CLIENT_SECRET: &str = "4f9c2f9e6d0e4c399a5b0f0a86d0f6c7";
const ARCHIVE_KEY: &str =
    "AGE-SECRET-KEY-1HET8CEEAYYX42ULNNKSPGUYFNAZ45LJCL03YR08RQHVJTDHFNW6QC0XWGN";
