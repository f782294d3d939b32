//! The replicas of the golden folders: three voters, and one without data.

use std::path::Path;
use std::time::Duration;

use quorate::settings::Engine;
use quorate::{ClientCredentials, Config, OpenError, RemoteClients, Replica, Replicas, Security};

/// The value that a worker has replaced, which only the receipt of its write can return.
pub(crate) const REPLACED: &str = "before the worker";

/// Starts the replica `pod` in its part of `folder`.
pub(crate) fn start(
    folder: &Path,
    pod: usize,
    address: &str,
    replicas: Replicas,
) -> Result<Replica, OpenError> {
    let name = format!("shop-{pod}");
    let config = Config::new(folder.join(&name)).named(name).at(address).ignore_downtime();
    let config = config.engine(Engine::Checkpoint).request_timeout(Duration::from_secs(90));
    let config = config.over_tcp(Security::Insecure).remote_clients(RemoteClients::insecure());
    Replica::start(config, replicas.standbys(0).credentials(ClientCredentials::insecure()))
}
