//! What a supervisor needs of its process.

use std::sync::Arc;

use bytes::Bytes;
use quorate_archive::{BackupName, Catalog, Claim};
use quorate_kv_api::protocol::Command;
use quorate_mvcc::{Members, StoreError};
use quorate_raft_node::RecoveryError;
use quorate_raft_node::core::CoreError;
use quorate_raft_node::driver::{StartError, StopCause};
use quorate_storage::StorageError;
use quorate_types::lineage::{Era, Lineage};
use quorate_types::{ClusterId, Instant, MemberId};

use crate::client::status::Consensus;
use crate::config::cluster::Cluster;
use crate::config::identity::{Identity, MemberOrigin, Predecessor};
use crate::error::{Error, OpenError};
use crate::replica::report::ReplicaNote;
use crate::tools::successor::Continuation;

/// The folder, the member and the network of a replica. Errors in text are for people.
pub(crate) trait ReplicaHost {
    /// Returns the member whose data the folder holds.
    fn stored(&mut self) -> Result<Option<StoredMember>, DataFault>;

    /// Opens `member`, and creates its data if the folder has none. `others` has the present
    /// addresses of members.
    fn open(&mut self, member: &StoredMember, others: &Cluster) -> Result<(), DataFault>;

    /// Returns the state of the open member, or why it has stopped.
    fn view(&mut self) -> Result<MemberView, DataFault>;

    /// Returns the history of the open member, even if that has stopped.
    fn lineage(&self) -> Lineage;
    /// Keeps the open member from electing a log without this entry, for some seconds.
    fn note_committed(&mut self, tip: Era);
    /// Checks that the remote client, if there is one, reaches a member with a leader.
    fn check_remote(&self) -> Option<Result<(), Error>>;
    /// Closes the open member.
    fn close(&mut self);

    /// Leaves the folder without data. Those that are `kept` must never be deleted.
    fn put_aside(&mut self, is_kept: bool) -> Result<(), String>;

    /// Records the note durably.
    fn store_note(&mut self, note: &ReplicaNote) -> Result<(), String>;

    /// Returns once that the operator has asked to continue from this replica.
    fn take_order(&mut self) -> bool;

    /// Makes the data of the closed member a cluster of their own.
    fn force_new_cluster(&mut self, how: Continuation) -> Result<(), String>;

    /// Begins a task, and abandons the one that runs. A backup needs the open member.
    fn begin_archive_task(&mut self, task: ArchiveTask);

    /// Makes the task fail at its next read or write.
    fn cancel_archive_task(&mut self);

    /// Returns once how the task has ended.
    fn take_archive_outcome(&mut self) -> Option<ArchiveOutcome>;

    /// Sends a contact request. Its result must reach `Exchange::complete`.
    fn ask(&mut self, address: &str, request: Bytes);

    /// Proposes a command through the open member.
    fn propose(&mut self, command: Command);

    /// Transfers the leadership of the open member, or begins the first election if it is `to`.
    fn transfer(&mut self, to: MemberId);

    /// Asks the leader for a health report.
    fn request_health_report(&mut self);

    /// Returns a random number.
    fn draw(&mut self) -> u64;
}

/// Work on the archive. A listing follows each.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum ArchiveTask {
    List,
    Claim(Claim),
    Backup {
        generation: u64,
        is_final: bool,
    },
    Verify(BackupName),
    /// Fills the empty folder with a cluster of this replica, which is empty without a backup.
    Restore(Option<BackupName>, Continuation),
}

/// The result of a task, and of the listing after it.
pub(crate) struct ArchiveOutcome {
    pub(crate) result: Result<(), ArchiveFault>,
    pub(crate) catalog: Result<Catalog, String>,
    /// Why no key opens the newest backup of the catalog.
    pub(crate) key_fault: Option<String>,
}

/// Why a task has failed.
pub(crate) struct ArchiveFault {
    pub(crate) cause: String,
    /// Whether the store has delivered a backup, and its content is wrong.
    pub(crate) is_damage: bool,
}

/// The identity of a member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct StoredMember(pub(crate) Identity);

impl StoredMember {
    /// Returns the only member of a new cluster.
    pub(crate) fn alone(name: &str, address: &str, token: u64) -> Self {
        let cluster = Cluster::new(format!("{token:016x}")).member(name, address);
        Self(Identity::bootstrap(name, cluster).expect("it is a member"))
    }

    /// Returns its name.
    pub(crate) fn name(&self) -> &str {
        &self.0.name
    }

    /// Returns the ids of its cluster and of itself.
    pub(crate) fn ids(&self) -> (ClusterId, MemberId) {
        (self.0.cluster_id, self.0.member_id)
    }

    /// Returns the cluster from whose data or backup its own was made.
    pub(crate) fn predecessor(&self) -> Option<u64> {
        match self.0.beginning {
            MemberOrigin::Joined {
                predecessor: Some(Predecessor::Forced(cluster) | Predecessor::Restored(cluster)),
                ..
            } => Some(cluster.get()),
            _ => None,
        }
    }
}

/// The state of a running member.
#[derive(Clone, Debug)]
pub(crate) struct MemberView {
    /// The members in its state.
    pub(crate) members: Arc<Members>,
    /// The revision of its state.
    pub(crate) revision: i64,
    /// Its consensus.
    pub(crate) consensus: Consensus,
    /// The time by its clock.
    pub(crate) now: Instant,
    /// The number of voters that was set at run time.
    pub(crate) voters: Option<usize>,
    /// Whether none of the replica's requests goes through it.
    pub(crate) is_detached: bool,
    /// Whether its own disk has no room for further writes.
    pub(crate) lacks_room: bool,
}

/// Why a member does not run, with the cause for people.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum DataFault {
    /// The cluster has removed it.
    Removed,
    /// Its data are damaged, or the cluster refuses them.
    Rejected(String),
    /// It has committed entries that the leader lacks.
    Diverged(String),
    /// Another attempt may succeed.
    Other(String),
}

impl From<StopCause> for DataFault {
    fn from(cause: StopCause) -> Self {
        use CoreError::{
            CorruptLog, CorruptMembership, HistoryContradicted, HistoryForked, HistoryLost,
            HistoryUnproven, LeaderLostData, Removed,
        };
        let text = cause.to_string();
        match cause {
            StopCause::Core(Removed) => Self::Removed,
            StopCause::Core(
                HistoryForked { .. }
                | HistoryContradicted { .. }
                | HistoryLost { .. }
                | LeaderLostData { .. },
            ) => Self::Diverged(text),
            StopCause::Core(
                CorruptLog { .. } | CorruptMembership { .. } | HistoryUnproven { .. },
            )
            | StopCause::CorruptEntry { .. } => Self::Rejected(text),
            StopCause::Log(cause) if is_damage(&cause) => Self::Rejected(text),
            cause if cause.is_data_lost() => Self::Rejected(text),
            _ => Self::Other(text),
        }
    }
}

impl From<OpenError> for DataFault {
    fn from(error: OpenError) -> Self {
        let text = error.to_string();
        let is_rejected = match error {
            OpenError::Start(StartError::Core(cause)) => return StopCause::Core(cause).into(),
            OpenError::Storage(cause)
            | OpenError::Store(StoreError::Storage(cause))
            | OpenError::Start(
                StartError::Log(cause) | StartError::Recovery(RecoveryError::Log(cause)),
            ) => is_damage(&cause),
            OpenError::Refused { .. }
            | OpenError::Store(StoreError::Corrupt { .. })
            | OpenError::Start(StartError::Recovery(_)) => true,
            _ => false,
        };
        if is_rejected { Self::Rejected(text) } else { Self::Other(text) }
    }
}

fn is_damage(error: &StorageError) -> bool {
    use StorageError::{Corrupt, Foreign, Outdated};
    matches!(error, Corrupt { .. } | Outdated { .. } | Foreign { .. })
}
