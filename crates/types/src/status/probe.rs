//! The status of a member's consensus.

use std::sync::Arc;

use super::{Counters, HealthReport, Membership, Role};
use crate::{ByteSize, Instant, LogIndex, LogPosition, MemberId, Term};

/// The status of a member's consensus, for monitoring and checkers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe {
    /// The latest term seen.
    pub term: Term,
    /// Follower, candidate or leader.
    pub role: Role,
    /// The current leader, if known.
    pub leader: Option<MemberId>,
    /// The member that this one voted for in `term`.
    pub vote: Option<MemberId>,
    /// The highest index known to be committed.
    pub commit: LogIndex,
    /// The last entry applied.
    pub applied: LogPosition,
    /// The position before the first entry of the log.
    pub log_start: LogPosition,
    /// The last entry of the log, durable or not.
    pub log_last: LogIndex,
    /// Payload bytes of the entries in the log, overstated by a few kilobytes at most.
    pub log_size: ByteSize,
    /// All members in any role.
    pub members: Vec<MemberId>,
    /// Voters and learners.
    pub membership: Arc<Membership>,
    /// The leader's latest health report.
    pub health_report: Option<Arc<HealthReport>>,
    /// The number of callers' commands without a response.
    pub commands_pending: usize,
    /// The start of the oldest log write that is not finished.
    pub writing_since: Option<Instant>,
    /// Events counted since the member was opened.
    pub counters: Counters,
}
