//! New clusters with the content of another one: the common part of restoring a backup and of
//! forcing a new cluster.

use quorate_kv_api::COMMANDS_VERSION_MIN;
use quorate_mvcc::NewCluster;
use quorate_storage::{HardState, LogBatch, LogStore, StorageError};
use quorate_supervisor::internal::Continuation;
use quorate_types::{DataId, LogPosition};

use crate::config::Config;
use crate::config::cluster::Cluster;
use crate::config::identity::Identity;

/// Returns the identity of the member called `name` of a new cluster; `None` if the cluster has no
/// such member. `difference` distinguishes the cluster from all others with the same description,
/// so that their members do not accept each other.
pub(crate) fn identity(name: &str, cluster: Cluster, difference: &str) -> Option<Identity> {
    let token = format!("{} {difference}", cluster.token);
    Identity::bootstrap(name, Cluster { token, ..cluster })
}

/// How a new cluster differs from the data that it continues, apart from its members.
#[derive(Clone, Copy)]
pub(crate) struct Succession {
    pub(crate) how: Continuation,
    /// What is added to the revision, beside the gap after a loss.
    pub(crate) bump_revision: u64,
    /// Whether times to live go on from the moment of the data, as after a restore by hand.
    pub(crate) ignores_downtime: bool,
    /// The version that the cluster has at least if writes are given up.
    pub(crate) version_after_loss: u32,
}

impl Succession {
    /// Describes the work of a tool, which does not know whether the members hold their version.
    pub(crate) fn by_hand(how: Continuation) -> Self {
        let version_after_loss = COMMANDS_VERSION_MIN;
        Self { how, bump_revision: 0, ignores_downtime: false, version_after_loss }
    }

    /// Describes the work of a replica. Its member is the only one, and would raise the version at
    /// once. A state that release 0.1.4 may have to replay keeps the version that it has.
    pub(crate) fn by_replica(how: Continuation, config: &Config) -> Self {
        let version = config.cluster_version_max;
        let is_replayed = !how.generation.is_open() && version <= COMMANDS_VERSION_MIN;
        Self { version_after_loss: if is_replayed { 0 } else { version }, ..Self::by_hand(how) }
    }

    /// Returns the description of the new cluster for a state at `revision`.
    pub(crate) fn new_cluster(&self, identity: &Identity, revision: i64) -> NewCluster {
        let follows_loss = self.how.gives_up_writes();
        NewCluster {
            members: identity.bootstrap_members(),
            membership: identity.membership().encode(),
            revision_bump: self.how.revision_gap(revision).saturating_add(self.bump_revision),
            follows_loss,
            version_min: if follows_loss { self.version_after_loss } else { 0 },
            ignores_downtime: self.ignores_downtime,
        }
    }
}

/// Shows all options that affect the state of a restore by hand.
impl std::fmt::Display for Succession {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "bumped by {}", self.bump_revision)?;
        if !self.ignores_downtime {
            f.write_str(", with the elapsed time")?;
        }
        if self.how.gives_up_writes() {
            f.write_str(", after a loss")?;
        }
        Ok(())
    }
}

/// Durably starts the log after the state. At this point, nothing was acknowledged yet.
pub(crate) fn begin_log(
    log: &mut dyn LogStore,
    data: DataId,
    applied: LogPosition,
) -> Result<(), StorageError> {
    if log.state().incarnation == 0 {
        // Otherwise, the log would be taken for a lost one: it was never written, and there is a
        // state.
        quorate_raft_node::begin(log, data)?;
    }
    let term = log.state().hard_state.term.max(applied.term);
    let hard_state = Some(HardState { term, vote: 0, commit: applied.index });
    log.append(&LogBatch { hard_state, reset: Some(applied), entries: Vec::new() }, true)
}
