//! Errors of the consensus core.

use thiserror::Error;

use crate::{ClusterId, LogIndex, MemberId};

/// Why a core cannot be opened or cannot continue. Final for the member.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum CoreError {
    /// The membership stored by the state machine is damaged.
    #[error("damaged membership: {detail}")]
    CorruptMembership {
        /// What is wrong.
        detail: String,
    },
    /// This member was removed from its cluster, as reported by a majority of the other voters.
    #[error(
        "this member was removed from the cluster: it can only return as a new member with an \
         empty data folder"
    )]
    Removed,
    /// The cluster knows another data folder of this member, or a later incarnation on it: its data
    /// were lost or replaced by an older copy. Reported by a majority of the other voters, or found
    /// in the replicated state.
    #[error(
        "the cluster knows other data of this member: its data were lost or replaced by an older \
         copy; remove it and add it as a new member, or let it rejoin"
    )]
    DataLost,
    /// The log and the hard state contradict each other.
    #[error("damaged log: {detail}")]
    CorruptLog {
        /// What is wrong.
        detail: String,
    },
    /// The leader knows that this member once acknowledged more than its log holds now. It lost
    /// acknowledged data and must not vote under its old identity.
    #[error(
        "this member acknowledged log entry {acknowledged}, but its log ends at {last}: \
         data were lost; remove it and add it as a new member, or let it rejoin"
    )]
    LogLost {
        /// The last index that this member has acknowledged as durable.
        acknowledged: LogIndex,
        /// The last index of its log now.
        last: LogIndex,
    },
    /// The leader's log cannot contain what this member has committed. No election allows that: a
    /// quorum of members has lost its disks, one after the other, or got those of another cluster.
    /// Clients must not read this member's data beside that of the others.
    #[error(
        "this member has committed another log entry at index {index} than the leader: \
         a majority of the members lost its data; keep either this member's data or the leader's"
    )]
    HistoryContradicted {
        /// The first entry that differs, as far as the leader has reported.
        index: LogIndex,
    },
    /// This member has committed more than its leader. No election allows that: a quorum of members
    /// has lost its disks. Clients must not read this member's data beside that of the others.
    #[error(
        "this member has committed log entry {committed}, but the leader has none after {last}: \
         a majority of the members lost its data; keep either this member's data or the leader's"
    )]
    HistoryLost {
        /// This member's commit index.
        committed: LogIndex,
        /// The last index that the leader has, or has committed.
        last: LogIndex,
    },
    /// The leader has lost the data that the cluster knows it had. It was elected by a quorum that
    /// knows nothing of the data on this member.
    #[error(
        "member {leader} is the leader without the data that it had before: \
         a majority of the members lost its data; keep either this member's data or the leader's"
    )]
    LeaderLostData {
        /// The leader.
        leader: MemberId,
    },
    /// This member and the leader have committed different entries, because a quorum was set back
    /// to old copies of its folders. Each side may have acknowledged writes that the other lacks.
    #[error(
        "the history has forked at log entry {first}: this member's side ends at {own_last}, and \
         the leader's at {other_last}; keep either this member's data or the leader's"
    )]
    #[non_exhaustive]
    HistoryForked {
        /// The first entry that is not known to be on both sides.
        first: LogIndex,
        /// This member's commit index.
        own_last: LogIndex,
        /// The leader's commit index.
        other_last: LogIndex,
    },
    /// The cluster has had more than 4,096 leaders since this member's last entry, and no longer
    /// knows whether that is a part of its history.
    #[error(
        "this member's data end at log entry {own_last}, and are too old to be compared with the \
         leader's: move its folder away, and let it rejoin"
    )]
    #[non_exhaustive]
    HistoryUnproven {
        /// This member's commit index.
        own_last: LogIndex,
    },
    /// This process runs on a copy of a member's data folder, and the original has gone on.
    #[error(
        "the data folder is a copy, and its original is in use, as member {witness} has shown: \
         make the copy a cluster of its own with `quorate detach-copy`, or delete it"
    )]
    Copy {
        /// The member that has responded; the same id as this member's if it is the original.
        witness: MemberId,
    },
    /// This member has just created a cluster, but a member of its list belongs to an older one.
    #[error(
        "a member of this new cluster belongs to the older cluster {first}, which was created from \
         another list of members: empty the data folder, and join that cluster"
    )]
    SecondCluster {
        /// The older cluster.
        first: ClusterId,
    },
    /// The `raft` crate rejected its configuration.
    #[error("invalid raft configuration: {detail}")]
    Raft {
        /// The crate's message.
        detail: String,
    },
}

impl CoreError {
    /// Returns `false`: the member cannot continue with these data.
    pub fn is_retryable(&self) -> bool {
        false
    }

    /// Returns `true`: if it stops a running member, the others may still commit the writes that
    /// were in flight.
    pub fn is_outcome_unknown(&self) -> bool {
        true
    }
}

/// Why a command or a read got no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ProposeError {
    /// Too many commands of this member's callers are pending. The command was not proposed.
    #[error("too many pending requests on this member; retry later")]
    Overloaded,
    /// The deadline passed before the command was proposed or the read was confirmed. The request
    /// had no effect.
    #[error("request timed out")]
    TimedOut,
    /// The deadline passed after the command was proposed. It may have been applied, or may still
    /// be.
    #[error("request timed out, its outcome is unknown")]
    OutcomeUnknown,
    /// The command was applied, but this member received its effect in a snapshot, which does not
    /// contain the response.
    #[error("the request was applied, but its response is lost")]
    ResponseLost,
}
