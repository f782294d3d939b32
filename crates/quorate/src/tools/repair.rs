//! Repair of a stopped member's data, for a cluster that has lost its quorum.
//!
//! A cluster works as long as a quorum of its members has its data. If the quorum is lost
//! permanently, continue with the data of one member: [`compare`] finds the member with the most
//! recent data, and [`force_new_cluster`] turns it into a cluster of one member, which others can
//! join. `docs/operations.md` describes the procedure.
//!
//! Calls that only read a folder never write to it. They copy it, except for RocksDB's table files,
//! to the temporary folder of the system. Calls that write keep the owner of the data if root makes
//! them.

mod comparing;
#[cfg(feature = "durable")]
pub(crate) mod converting;
mod forcing;
mod inspecting;
mod running;
#[cfg(feature = "durable")]
mod shadow;
mod survivor;

use quorate_mvcc::StoreError;
use quorate_raft_node::RecoveryError;
use quorate_storage::StorageError;
use thiserror::Error;

pub use comparing::{Comparison, Found, Holding, compare};
#[cfg(feature = "durable")]
pub use converting::convert_engine;
#[doc(hidden)]
pub use forcing::force_new_cluster_here;
pub use forcing::{ForcedCluster, Forcing, detach_copy, force_new_cluster, force_new_cluster_once};
#[doc(hidden)]
pub use inspecting::Inspection;
pub use running::RunningMember;

pub(crate) use survivor::Survivor;

use crate::error::OpenError;
use crate::tools::backup::BackupError;

/// The reason why data could not be inspected or repaired.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum RepairError {
    /// The data could not be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The log and the state do not match.
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
    /// The state could not be read or written.
    #[error("cannot read or write the state: {0}")]
    Store(StoreError),
    /// The log could not be read or written.
    #[error("cannot read or write the log: {0}")]
    Log(StorageError),
    /// The backup could not be written.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// Other members of the cluster are running. A new cluster would split them off.
    #[error(
        "{} is running{}: if the cluster has a quorum, open this member normally; otherwise stop \
         the other members permanently first",
        running.first().map(ToString::to_string).unwrap_or_default(),
        others(running)
    )]
    OthersRun {
        /// The members that responded; at least one.
        running: Vec<RunningMember>,
    },
    /// An entry of the log was never proposed by a member.
    #[error("the log is damaged: {detail}")]
    DamagedEntry {
        /// The entry, and what is wrong with it.
        detail: String,
    },
}

/// Lists the members after the first one.
fn others(running: &[RunningMember]) -> String {
    let others = running.iter().skip(1);
    others.map(|member| format!(", and so is {member}")).collect()
}

impl From<StoreError> for RepairError {
    fn from(cause: StoreError) -> Self {
        Self::Store(cause)
    }
}

impl From<StorageError> for RepairError {
    fn from(cause: StorageError) -> Self {
        Self::Log(cause)
    }
}

impl RepairError {
    /// Returns whether the same call may succeed later, for example because another process has
    /// released the data.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Open(cause) => cause.is_retryable(),
            Self::Backup(cause) => cause.is_retryable(),
            _ => false,
        }
    }

    /// Returns `false`: after an interruption, the data cannot be opened until the same call has
    /// repaired them.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}
