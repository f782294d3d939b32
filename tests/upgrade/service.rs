//! One small service, compiled with the releases that have replicas, and with the present version.

use std::path::Path;
use std::time::Duration;

use crate::Outcome;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Release {
    /// 0.1.2.
    Third,
    /// 0.1.3.
    Fourth,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Version {
    Released(Release),
    /// The present one, which holds the cluster version of a release.
    Holding(Release),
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

impl Release {
    pub(crate) fn cluster_version(self) -> u32 {
        match self {
            Self::Third => 6,
            Self::Fourth => 7,
        }
    }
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
            Self::Released(Release::Third) => {
                third::start(folder, pod, all, |config, replicas| (config, replicas))
            }
            Self::Released(Release::Fourth) => {
                fourth::start(folder, pod, all, |config, replicas| (config, replicas))
            }
            Self::Holding(_) | Self::Present => {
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
            Self::Released(Release::Third) => Err("0.1.2 needs volumes".into()),
            Self::Released(Release::Fourth) => {
                fourth::start(folder, pod, all, |config, replicas| {
                    (config, without_volumes!(v0_1_3, replicas, archive))
                })
            }
            Self::Holding(_) | Self::Present => {
                present::start(folder, pod, all, |config, replicas| {
                    (self.hold(config), without_volumes!(quorate, replicas, archive))
                })
            }
        }
    }

    pub(crate) fn connect(self, addresses: &[String]) -> Outcome<Box<dyn Shop>> {
        match self {
            Self::Released(Release::Third) => third::connect(addresses),
            Self::Released(Release::Fourth) => fourth::connect(addresses),
            Self::Holding(_) | Self::Present => present::connect(addresses),
        }
    }

    /// Returns the version that a cluster of such replicas reaches.
    pub(crate) fn cluster_version(self) -> u32 {
        match self {
            Self::Released(release) | Self::Holding(release) => release.cluster_version(),
            Self::Present => quorate::COMMANDS_VERSION,
        }
    }

    fn hold(self, config: quorate::Config) -> quorate::Config {
        match self {
            Self::Holding(release) => config.hold_cluster_version(release.cluster_version()),
            _ => config,
        }
    }
}

/// Adds jobs that run in order, which 0.1.2 cannot.
pub(crate) fn enqueue_in_group(addresses: &[String], names: &[&'static str]) -> Outcome {
    use quorate::recipes::{JobOptions, Jobs};
    let connector =
        quorate::Connector::new(addresses, quorate::ClientCredentials::secret(CLIENT_SECRET));
    let jobs = Jobs::new(&connector.timeout(TIMEOUT).connect().wait()?, "jobs");
    for name in names {
        let options = JobOptions::default().group("group", 1).unique(*name);
        jobs.enqueue_with(&(*name).into(), &options).wait()?;
    }
    Ok(())
}

mod third {
    use v0_1_2 as quorate;
    include!("service/calls.rs");
}

mod fourth {
    use v0_1_3 as quorate;
    include!("service/calls.rs");
}

mod present {
    include!("service/calls.rs");
}

/// Longer than any step takes, even on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(100);
const MEMBER_SECRET: &str = "5f1c9e07b3a84d26c0e7f95a1b3d8642";
const CLIENT_SECRET: &str = "4f9c2f9e6d0e4c399a5b0f0a86d0f6c7";
const ARCHIVE_KEY: &str =
    "AGE-SECRET-KEY-1HET8CEEAYYX42ULNNKSPGUYFNAZ45LJCL03YR08RQHVJTDHFNW6QC0XWGN";
