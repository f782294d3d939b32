//! Replicas with default settings and without a gateway, in this process.

use quorate::{Client, Config, MemoryData, Replica, Replicas, Security};

use crate::ports::free_port;
use crate::program::{Site, WORKS};

pub(crate) struct Service {
    /// Its file `secret` has the secret of the replicas.
    pub(crate) site: Site,
    pub(crate) replicas: Vec<Replica>,
    pub(crate) addresses: Vec<String>,
}

impl Service {
    /// Starts one replica.
    pub(crate) fn new() -> Self {
        Self::with(1, |_, config, replicas| (config, replicas.voters(1)))
    }

    /// Starts so many replicas with changed settings, and waits until all are ready.
    pub(crate) fn with(
        count: usize,
        change: impl Fn(&Site, Config, Replicas) -> (Config, Replicas),
    ) -> Self {
        let service = Self::unready(count, change);
        for replica in &service.replicas {
            replica.on_ready().wait().expect(WORKS);
        }
        service
    }

    /// Starts the replicas, and does not wait for them.
    pub(crate) fn unready(
        count: usize,
        change: impl Fn(&Site, Config, Replicas) -> (Config, Replicas),
    ) -> Self {
        let site = Site::new();
        std::fs::write(site.path("secret"), format!("{SECRET}\n")).expect(WORKS);
        let addresses = Vec::from_iter((0..count).map(|_| format!("127.0.0.1:{}", free_port())));
        let mut replicas = Vec::new();
        for (number, address) in addresses.iter().enumerate() {
            let config = Config::in_memory(&MemoryData::new()).named(format!("shop-{number}"));
            let config = config.at(address).over_tcp(Security::shared_secret(SECRET));
            let (config, list) = change(&site, config, Replicas::list(&addresses));
            replicas.push(Replica::start(config, list).expect(WORKS));
        }
        Self { site, replicas, addresses }
    }

    pub(crate) fn client(&self) -> Client {
        self.replicas[0].client().with_timeout(WAIT_MAX)
    }

    /// Returns the arguments that lead to the first replica.
    pub(crate) fn access(&self) -> String {
        format!("{} --secret-file secret", self.addresses[0])
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        self.replicas.iter().for_each(Replica::kill);
    }
}

pub(crate) const SECRET: &str = "5f1c9e07b3a84d26c0e7f95a1b3d8642";
const WAIT_MAX: std::time::Duration = std::time::Duration::from_secs(90);
