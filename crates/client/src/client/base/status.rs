//! The status and the health of a member, which members produce and clients return.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use quorate_kv_api::{AlarmType, Member as MemberRecord};
use quorate_types::errors::{StopCause, StoreError};
use quorate_types::status::{Counters, HealthReport, Membership, Role, SnapshotProgress};
use quorate_types::{ByteSize, ClusterId, LogIndex, LogPosition, MemberId, Term};

/// A snapshot of a member's status; see [`Client::status`](crate::Client::status).
#[derive(Clone, Debug)]
pub struct Status {
    /// The member's name.
    pub name: String,
    /// The id of its cluster.
    pub cluster_id: ClusterId,
    /// The id of the member.
    pub member_id: MemberId,
    /// The newest revision that it has applied; 0 once it is closed.
    pub revision: i64,
    /// The cluster version, as known to this member: features of later versions are rejected until
    /// all members support them. 0 until the cluster has recorded its members.
    pub version: u32,
    /// The first damage on the member's disk that a read has found since the member was opened.
    /// Reads of undamaged data remain correct, but the member should be replaced by a new one.
    pub damage: Option<StoreError>,
    /// The state of consensus on this member, or the reason why it has stopped.
    pub consensus: Result<Consensus, StopCause>,
    /// Long-running background work and its progress.
    pub progress: Vec<Progress>,
}

/// The progress of long-running background work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Progress {
    /// The member applies log entries that were committed while it was offline or were not flushed
    /// when it stopped.
    CatchingUp {
        /// The last log entry applied.
        applied: LogIndex,
        /// The last log entry known to be committed.
        commit: LogIndex,
    },
    /// The member sends or receives a snapshot.
    Snapshot(SnapshotProgress),
    /// The member removes compacted data from its tables.
    Collecting {
        /// The revision up to which this is done.
        collected: i64,
        /// The revision up to which it has to be done.
        target: i64,
    },
    /// The member hashes its content to compare it with the other members.
    Hashing {
        /// The revision up to which this is done.
        hashed: i64,
        /// The revision up to which it has to be done.
        target: i64,
    },
}

/// The state of consensus on one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consensus {
    /// The latest term that the member has seen.
    pub term: Term,
    /// The role of the member in that term.
    pub role: Role,
    /// The leader, if the member knows it.
    pub leader: Option<MemberId>,
    /// The last log index known to be committed.
    pub commit: LogIndex,
    /// The last log entry applied.
    pub applied: LogPosition,
    /// The position before the first entry of its log.
    pub log_start: LogPosition,
    /// The last entry of its log, durable or not.
    pub log_last: LogIndex,
    /// The payload size of the entries in its log, accurate to a few kilobytes.
    pub log_size: ByteSize,
    /// The ids of all members of the cluster.
    pub members: Vec<MemberId>,
    /// The voters and learners, as of the last membership change that this member has applied.
    pub membership: Arc<Membership>,
    /// The latest health report of the leader, which sends one every half second.
    pub health_report: Option<Arc<HealthReport>>,
    /// The number of pending requests of this member's callers.
    pub requests_pending: usize,
    /// The duration of the oldest unfinished write to its log; `None` if there is none. Once it
    /// reaches an election timeout, a leader transfers its leadership.
    pub writing_for: Option<Duration>,
    /// Event counts since the member was opened.
    pub counters: Counters,
}

impl Status {
    /// Returns whether the member is the leader.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.on_ready().wait()?;
    /// assert!(node.status().wait()?.is_leader());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn is_leader(&self) -> bool {
        self.consensus.as_ref().is_ok_and(|consensus| consensus.role == Role::Leader)
    }

    /// Returns the leader, if the member runs and knows it.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("k", "v").wait()?;
    /// assert_eq!(node.status().wait()?.leader(), Some(node.member_id()));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn leader(&self) -> Option<MemberId> {
        self.consensus.as_ref().ok()?.leader
    }
}

impl Consensus {
    /// Returns the number of log entries that are known to be committed and not applied yet.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// println!("{} entries behind", node.status().wait()?.consensus.expect("it runs").behind());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn behind(&self) -> u64 {
        self.commit.get() - self.applied.index.get()
    }
}

/// The health of one member, as known to the member that returned it.
#[derive(Clone, PartialEq, Debug)]
pub struct MemberHealth {
    /// The record of the member.
    pub member: MemberRecord,
    /// Whether the leader has heard from it within the last three seconds.
    pub is_alive: bool,
    /// The time since the leader last heard from it; `None` if it never has.
    pub silent: Option<Duration>,
    /// The number of log entries that it lacks compared to the leader; `None` if unknown. A learner
    /// that needs a snapshot counts as lacking all entries.
    pub behind: Option<u64>,
    /// The active alarms of the member.
    pub alarms: Vec<AlarmType>,
}

impl fmt::Display for MemberHealth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let MemberRecord { id, name, is_learner, .. } = &self.member;
        let role = if *is_learner { "learner" } else { "voter" };
        write!(f, "{role} {id:016x} {name:?} is ")?;
        match (self.is_alive, self.silent, self.behind) {
            (true, _, Some(0)) => f.write_str("healthy")?,
            (true, _, behind) => write!(f, "alive, {} entries behind", behind.unwrap_or(0))?,
            (false, Some(silent), _) => write!(f, "silent for {} s", silent.as_secs())?,
            (false, None, _) => f.write_str("unknown to the leader")?,
        }
        self.alarms.iter().try_for_each(|alarm| write!(f, ", alarm {alarm:?}"))
    }
}
