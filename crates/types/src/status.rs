//! The parts of a member's status that consensus produces. Its crate exports them.

mod membership;
mod probe;

use std::time::Duration;

pub use self::membership::Membership;
pub use self::probe::Probe;
use crate::{ByteSize, Instant, LogIndex, MemberId};

/// The role of a member in its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Follows a leader, or waits for one.
    Follower,
    /// Requests votes or pre-votes.
    Candidate,
    /// Leads.
    Leader,
}

/// Events counted since the core was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Messages rejected because their bytes or fields are invalid.
    pub messages_refused: u64,
    /// The reason for the last rejection.
    pub last_refusal: Option<&'static str>,
    /// Messages dropped while a snapshot was being installed.
    pub messages_dropped: u64,
    /// How often a peer's progress was repaired because its next index was not above its matched
    /// index.
    pub progress_repaired: u64,
    /// Snapshots that replaced this member's state.
    pub snapshots_installed: u64,
    /// Append messages that this member accepted without their entries, because too many wait to
    /// be applied.
    pub appends_postponed: u64,
    /// Reads of old log entries that were postponed because too many were in flight.
    pub fetches_postponed: u64,
    /// Read requests of followers that were dropped because too many were waiting.
    pub read_requests_dropped: u64,
    /// How often this member gave up leadership because its disk did not finish a write.
    pub stalled_leaderships: u64,
    /// Membership changes that this member has applied.
    pub memberships_applied: u64,
    /// How often this member became leader.
    pub elections_won: u64,
    /// Reads served under the leader lease.
    pub reads_by_clock: u64,
}

/// The leader's health report about all members.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HealthReport {
    /// When this member made or received the report, by its own clock.
    pub taken: Instant,
    /// The last index of the leader's log.
    pub last: LogIndex,
    /// The last membership change that a quorum knows, and that therefore survives the loss of any
    /// minority. `None` if the leader runs an earlier version, which does not report it.
    pub known_change: Option<LogIndex>,
    /// All members except those from which the leader has received nothing since it was elected.
    pub members: Vec<MemberReport>,
}

/// A member in a [`HealthReport`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemberReport {
    /// The member.
    pub member: MemberId,
    /// The last index up to which it has the leader's log durably; 0 for a learner that needs a
    /// snapshot.
    pub matched: LogIndex,
    /// How long the leader had received nothing from it.
    pub silent: Duration,
    /// The newest command version that it supports.
    pub version: u32,
}

impl HealthReport {
    /// Returns the report about one member.
    pub fn get(&self, member: MemberId) -> Option<&MemberReport> {
        self.members.iter().find(|reported| reported.member == member)
    }
}

/// The progress of a snapshot transfer. It also exists while the stream is broken and may be
/// resumed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotProgress {
    /// The other member.
    pub peer: MemberId,
    /// Whether the snapshot is sent to the peer; otherwise it is received from there.
    pub is_outgoing: bool,
    /// The bytes transferred that need not be sent again.
    pub done: ByteSize,
    /// An upper bound for the size, if known.
    pub size_max: Option<ByteSize>,
    /// How often the transfer was resumed after its stream broke.
    pub resumptions: u32,
}
