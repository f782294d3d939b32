//! Sorts the failures of a member by what they mean for its data.

use quorate_mvcc::StoreError;
use quorate_raft_node::RecoveryError;
use quorate_raft_node::core::CoreError;
use quorate_raft_node::driver::{StartError, StopCause};
use quorate_storage::StorageError;
use quorate_supervisor::internal::DataFault;

use crate::error::OpenError;

/// Returns what the stop of a member says about its data.
pub(super) fn fault_of_stop(cause: StopCause) -> DataFault {
    use CoreError::{
        CorruptLog, CorruptMembership, HistoryContradicted, HistoryForked, HistoryLost,
        HistoryUnproven, LeaderLostData, Removed,
    };
    let text = cause.to_string();
    match cause {
        StopCause::Core(Removed) => DataFault::Removed,
        StopCause::Core(
            HistoryForked { .. }
            | HistoryContradicted { .. }
            | HistoryLost { .. }
            | LeaderLostData { .. },
        ) => DataFault::Diverged(text),
        StopCause::Core(CorruptLog { .. } | CorruptMembership { .. } | HistoryUnproven { .. })
        | StopCause::CorruptEntry { .. } => DataFault::Rejected(text),
        StopCause::Log(cause) if is_damage(&cause) => DataFault::Rejected(text),
        cause if cause.is_data_lost() => DataFault::Rejected(text),
        _ => DataFault::Other(text),
    }
}

/// Returns what a failed opening says about the data.
pub(super) fn fault_of_opening(error: OpenError) -> DataFault {
    let text = error.to_string();
    let is_rejected = match error {
        OpenError::Start(StartError::Core(cause)) => return fault_of_stop(StopCause::Core(cause)),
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
    if is_rejected { DataFault::Rejected(text) } else { DataFault::Other(text) }
}

fn is_damage(error: &StorageError) -> bool {
    use StorageError::{Corrupt, Foreign, Outdated};
    matches!(error, Corrupt { .. } | Outdated { .. } | Foreign { .. })
}
