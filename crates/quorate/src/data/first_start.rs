//! How a member without data enters its cluster: it discovers the others, joins, or bootstraps.

use std::time::Duration;

use quorate_transport::tcp::{Presence, runs_other_cluster_with};

use crate::address::{self, are_same_addresses};
use crate::config::identity::Identity;
use crate::config::{Config, Network, wrong};
use crate::data::contact::Contactor;
use crate::data::{HeldData, join};
use crate::error::{ConfigError, OpenError};

impl Config {
    /// Checks that the described cluster can reach a quorum, as far as its other members run. Call
    /// it before the first opening, to find a member that should join instead. It contacts the
    /// other members, except on a hub, blocks for up to five seconds, and writes nothing.
    ///
    /// ```
    /// quorate::Config::new("data").check_bootstrap()?;
    /// # Ok::<(), quorate::error::ConfigError>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if the configuration is invalid, or if at least half of the members belong
    /// to another cluster.
    pub fn check_bootstrap(&self) -> Result<(), ConfigError> {
        self.validate()?;
        let Some(cluster) = &self.cluster else { return Ok(()) };
        let identity = self.bootstrap_identity();
        let ids = (identity.cluster_id, identity.member_id);
        let is_foreign: Box<dyn Fn(&str) -> bool + Sync> = match &self.network {
            Network::Tcp(security) => Box::new(move |address| {
                runs_other_cluster_with(&self.dialer, address, ids, security, PROBE_TIMEOUT)
            }),
            Network::Custom(make) => {
                let contactor = Contactor::new(make, ids);
                Box::new(move |address| {
                    let found = contactor.probe(address, ids.0, PROBE_TIMEOUT);
                    matches!(found, Ok(Some(Presence::Absent)))
                })
            }
            Network::None | Network::Hub(_) => return Ok(()),
        };
        let is_foreign = &is_foreign;
        let foreign: Vec<&str> = std::thread::scope(|scope| {
            let mut probes = Vec::new();
            for (name, address) in cluster.members.iter().filter(|(name, _)| **name != self.name) {
                let address = address::for_tcp(if address.is_empty() { name } else { address });
                let probe = move || is_foreign(&address).then_some(&name[..]);
                probes.extend(std::thread::Builder::new().spawn_scoped(scope, probe));
            }
            probes.into_iter().filter_map(|probe| probe.join().ok()?).collect()
        });
        if 2 * foreign.len() < cluster.members.len() {
            return Ok(());
        }
        let found = format!("members of another cluster ({})", foreign.join(", "));
        let expected = "the same members and token everywhere, or a member that joins";
        Err(wrong("cluster", found, expected.to_owned()))
    }

    /// Returns the identity of a member that is opened for the first time with this valid
    /// configuration: of a bootstrap member, or of a member that has just joined an existing
    /// cluster.
    pub(crate) fn new_identity(&self, folder: &HeldData) -> Result<Identity, OpenError> {
        if let Some(replica) = &self.replica {
            return Ok(replica.identity.clone());
        }
        if let Some(identity) = folder.discover(self)? {
            return Ok(identity);
        }
        if let Some(via) = &self.join {
            return join::ask(self, via);
        }
        self.check_advertised()?;
        Ok(self.bootstrap_identity())
    }

    fn bootstrap_identity(&self) -> Identity {
        let cluster = self.described_cluster();
        Identity::bootstrap(&self.name, cluster).expect("a valid cluster has this member")
    }

    /// Rejects a cluster in which the other members would look for this one at a wrong address.
    fn check_advertised(&self) -> Result<(), ConfigError> {
        match (&self.address, self.described_address()) {
            (Some(own), Some(described)) if !are_same_addresses(own, described) => {
                let expected = format!("{described:?} as in `cluster`");
                Err(wrong("address", format!("{own:?}"), expected))
            }
            _ => Ok(()),
        }
    }
}

/// How long [`Config::check_bootstrap`] waits for a member that neither responds nor refuses.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
