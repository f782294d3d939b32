//! One small service, compiled with the latest release and with the present version.

use std::path::Path;
use std::time::Duration;

use crate::Outcome;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Version {
    Released,
    /// The present one, which holds the cluster version of the release.
    Holding,
    Present,
}

/// A replica of either version.
pub(crate) trait Pod {
    fn shop(&self) -> Box<dyn Shop>;
    /// Returns its readiness as `Debug` prints it.
    fn state(&self) -> String;
    fn cluster_version(&self) -> Outcome<u32>;
    fn stop(&self) -> Outcome;
    fn crash(&self);
}

/// The calls of the service, on a client of either version.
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

impl Version {
    pub(crate) fn start(self, folder: &Path, pod: usize, all: &[String]) -> Outcome<Box<dyn Pod>> {
        match self {
            Self::Released => released::start(folder, pod, all, |config| config),
            Self::Holding => present::start(folder, pod, all, |it| it.hold_cluster_version(6)),
            Self::Present => present::start(folder, pod, all, |config| config),
        }
    }

    pub(crate) fn connect(self, addresses: &[String]) -> Outcome<Box<dyn Shop>> {
        match self {
            Self::Released => released::connect(addresses),
            Self::Holding | Self::Present => present::connect(addresses),
        }
    }
}

/// Adds jobs that run in order, as only the present version can.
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

mod released {
    use v0_1_2 as quorate;
    include!("service/calls.rs");
}

mod present {
    include!("service/calls.rs");
}

/// Longer than any step takes, even on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(100);
const MEMBER_SECRET: &str = "5f1c9e07b3a84d26c0e7f95a1b3d8642";
const CLIENT_SECRET: &str = "4f9c2f9e6d0e4c399a5b0f0a86d0f6c7";
