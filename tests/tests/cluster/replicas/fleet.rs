//! Replicas with one configuration, as a platform runs them.

use std::fmt::Debug;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use quorate::replicas::{Readiness, ReplicaRole, WaitCause};
use quorate::{Client, Config, Replica, Replicas, Security};
use tempfile::TempDir;

use crate::ports::free_port;

pub(super) struct Fleet {
    replicas: [Option<Replica>; PODS],
    addresses: [String; PODS],
    tune: Box<dyn Fn(Replicas) -> Replicas>,
    folder: TempDir,
}

impl Fleet {
    pub(super) fn with(tune: impl Fn(Replicas) -> Replicas + 'static) -> Self {
        let folder = TempDir::new().expect("a temporary folder");
        Self { replicas: Default::default(), addresses: addresses(), tune: Box::new(tune), folder }
    }

    /// Returns a cluster of so many voters.
    pub(super) fn running(voters: usize) -> Self {
        let mut fleet = Self::with(move |replicas| replicas.voters(voters));
        (0..voters).for_each(|pod| fleet.start(pod));
        fleet.await_roles([voters, 0, 0]);
        fleet
    }

    pub(super) fn config(&self, pod: usize) -> Config {
        let config = Config::new(self.path(pod)).named(format!("shop-{pod}")).at(self.address(pod));
        config.request_timeout(WAIT_MAX).over_tcp(Security::shared_secret(SECRET))
    }

    pub(super) fn start(&mut self, pod: usize) {
        self.start_with(pod, |config, replicas| (config, replicas));
    }

    /// Starts a pod whose settings differ from those of the others.
    pub(super) fn start_with(
        &mut self,
        pod: usize,
        change: impl FnOnce(Config, Replicas) -> (Config, Replicas),
    ) {
        let (config, replicas) =
            change(self.config(pod), (self.tune)(Replicas::list(&self.addresses)));
        self.replicas[pod] = Some(Replica::start(config, replicas).expect("it starts"));
    }

    pub(super) fn stop(&mut self, pod: usize) {
        self.replicas[pod].take().expect("it runs").shutdown().wait().expect("it stops in order");
    }

    pub(super) fn kill(&mut self, pod: usize) {
        self.replicas[pod].take().expect("it runs").kill();
    }

    /// Gives all pods new addresses.
    pub(super) fn renumber(&mut self) {
        self.addresses = addresses();
    }

    pub(super) fn replica(&self, pod: usize) -> &Replica {
        self.replicas[pod].as_ref().expect("it runs")
    }

    pub(super) fn client(&self, pod: usize) -> Client {
        self.replica(pod).client()
    }

    pub(super) fn address(&self, pod: usize) -> &str {
        &self.addresses[pod]
    }

    pub(super) fn path(&self, pod: usize) -> PathBuf {
        self.folder.path().join(pod.to_string())
    }

    /// Waits until so many replicas are ready as voters, stand-bys and clients.
    pub(super) fn await_roles(&self, counts: [usize; 3]) {
        let all = || self.replicas.iter().flatten().map(Replica::readiness).collect::<Vec<_>>();
        eventually(all, |all| {
            let count = |role| all.iter().filter(|it| **it == Readiness::Ready(role)).count();
            [ReplicaRole::Voter, ReplicaRole::Standby, ReplicaRole::Client].map(count) == counts
        });
    }

    pub(super) fn await_cause(&self, pod: usize, is_wanted: impl Fn(&WaitCause) -> bool) {
        let is_it = |it: &Readiness| matches!(it, Readiness::Waiting(cause) if is_wanted(cause));
        eventually(|| self.replica(pod).readiness(), is_it);
    }
}

/// Looks until it sees what is wanted, and returns that.
pub(crate) fn eventually<T: Debug>(look: impl Fn() -> T, is_wanted: impl Fn(&T) -> bool) -> T {
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        let seen = look();
        if is_wanted(&seen) {
            return seen;
        }
        assert!(Instant::now() < deadline, "waited too long, with {seen:?}");
        std::thread::park_timeout(Duration::from_millis(10));
    }
}

fn addresses() -> [String; PODS] {
    [(); PODS].map(|()| format!("127.0.0.1:{}", free_port()))
}

const PODS: usize = 6;
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(90);
pub(super) const SECRET: &str = "5f1c9e07b3a84d26c0e7f95a1b3d8642";
