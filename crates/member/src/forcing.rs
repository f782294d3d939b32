//! `--force-new-cluster`: makes a cluster of only this member, with its data.

use quorate::repair::{ForcedCluster, Forcing, RepairError, force_new_cluster_once};
use quorate::{Cluster, ClusterId, Config};
use tracing::warn;

use crate::given::{BadValue, FlagValues};

/// The request of the flag.
pub(crate) struct ForceRequest {
    config: Config,
    /// The old cluster; `None` if it must be one that was not forced itself.
    cluster: Option<ClusterId>,
}

impl ForceRequest {
    /// Returns the request of the flag, if it is set. `config` is that of the member.
    pub(crate) fn read(given: &FlagValues, config: &Config) -> Result<Option<Self>, BadValue> {
        let cluster = match given.text(FLAG) {
            "false" => return Ok(None),
            "true" => None,
            id => {
                let id = Some(id).filter(|id| id.len() == 16);
                let id = id.and_then(|id| u64::from_str_radix(id, 16).ok());
                let id = id.and_then(ClusterId::from_u64);
                let expected = "expected true, false, or the id of the old cluster";
                Some(id.ok_or_else(|| given.wrong(FLAG, expected))?)
            }
        };
        // The description may contain the present addresses of other members.
        let described = given.some_text("initial-cluster").map(Cluster::parse);
        let described = described.and_then(Result::ok);
        let config = described.map_or(config.clone(), |members| config.clone().cluster(members));
        Ok(Some(Self { config, cluster }))
    }

    /// Returns the change to make; `None` if it was made before.
    pub(crate) fn plan(&self) -> Result<Option<ForcedCluster>, RepairError> {
        match force_new_cluster_once(&self.config, self.cluster)? {
            Forcing::Planned(plan) => Ok(Some(plan)),
            Forcing::Done { cluster } => {
                warn!(
                    "--{FLAG} is ignored and should be removed: the data already belongs to \
                     cluster {cluster}, which was forced before; --{FLAG}={cluster} forces another \
                     one from it"
                );
                Ok(None)
            }
        }
    }
}

/// Creates the new cluster.
pub(crate) fn carry_out(plan: ForcedCluster) -> Result<(), RepairError> {
    warn!("{plan}");
    warn!("the new cluster is {}: remove --{FLAG} now", plan.carry_out()?);
    Ok(())
}

const FLAG: &str = "force-new-cluster";
