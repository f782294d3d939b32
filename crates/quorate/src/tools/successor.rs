//! New clusters with the content of another one: the common part of restoring a backup and of
//! forcing a new cluster.

use bytes::Bytes;
use quorate_mvcc::NewCluster;
use quorate_storage::{HardState, LogBatch, LogStore, StorageError};
use quorate_types::{DataId, LogPosition};

use crate::config::cluster::Cluster;
use crate::config::identity::Identity;

/// Returns the identity of the member called `name` of a new cluster; `None` if the cluster has no
/// such member. `difference` distinguishes the cluster from all others with the same description,
/// so that their members do not accept each other.
pub(crate) fn identity(name: &str, cluster: Cluster, difference: &str) -> Option<Identity> {
    let token = format!("{} {difference}", cluster.token);
    Identity::bootstrap(name, Cluster { token, ..cluster })
}

/// Returns the description of the new cluster for the state. It counts its downtime.
pub(crate) fn new_cluster(identity: &Identity, revision_bump: u64) -> NewCluster {
    let membership: Bytes = identity.membership().encode();
    let members = identity.bootstrap_members();
    NewCluster { members, membership, revision_bump, ignores_downtime: false }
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
