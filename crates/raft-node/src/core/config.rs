//! Configuration of a consensus core.

use std::sync::Arc;
use std::time::Duration;

use quorate_transport::PeerAddress;
use quorate_types::{ByteSize, ClusterId, DataId, MemberId};

use crate::membership::Membership;
use crate::membership::target::TargetMembership;
use crate::wire::Sender;

/// Identity and settings of one consensus core.
#[derive(Clone, Debug)]
pub struct CoreConfig {
    /// The member's cluster.
    pub cluster: ClusterId,
    /// This member.
    pub member: MemberId,
    /// The number of this incarnation of the member; it grows each time the member is opened, see
    /// `LogStore::begin`.
    pub incarnation: u64,
    /// The voters as long as the state machine holds no membership: the bootstrap members, also for
    /// a member that joined later.
    pub initial_membership: Membership,
    /// The members and their addresses when this member joined the cluster. It exchanges messages
    /// with them as long as its state machine records no members. An entry for this member itself
    /// is an address that they may not know.
    pub contacts: Vec<PeerAddress>,
    /// An address of some member of the cluster. This member contacts it while there is no leader.
    pub via: Option<String>,
    /// The members recorded by the state machine; `None` if it records none.
    pub target: Option<Arc<TargetMembership>>,
    /// The member's data folder. `None` simulates a member of the first version of Quorate, which
    /// reports nothing about itself.
    pub data: Option<DataId>,
    /// The newest command version that the state machine supports; reported to the other members.
    pub version: u32,
    /// The seed of the election timeouts, which is also the boot id of this incarnation; see
    /// [`Origin::boot_id`](crate::Origin::boot_id).
    pub seed: u64,
    /// Timing and limits.
    pub tuning: Tuning,
    /// Receives the log output of the `raft` crate; with `None` it is discarded.
    pub logger: Option<slog::Logger>,
}

impl CoreConfig {
    /// Returns what the member reports about itself in each message, if it has a data folder.
    pub(super) fn sender(&self) -> Option<Sender> {
        self.data.map(|data| Sender {
            data: data.get(),
            incarnation: self.incarnation,
            boot_id: self.seed,
            version: self.version,
            ..Sender::default()
        })
    }
}

/// Timing and limits of consensus. Times should be equal on all members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tuning {
    /// How often a leader sends heartbeats to its followers. Default 100 ms.
    pub heartbeat_interval: Duration,
    /// How long a follower waits for its leader before it starts an election; each wait is drawn
    /// between this and twice this. Default 1 s; at least five heartbeat intervals.
    pub election_timeout: Duration,
    /// The largest log entry made of several commands. A single larger command still gets an entry
    /// of its own. Default 1 MiB.
    pub entry_size_max: ByteSize,
    /// The largest append message, by payload. Default 1 MiB.
    pub message_size_max: ByteSize,
    /// Append messages in flight to one follower; fewer if they could exceed 16 times
    /// `message_size_max`. Default 256.
    pub messages_in_flight_max: usize,
    /// Commands of this member's callers that wait for a response. Default 65,536.
    pub commands_pending_max: usize,
    /// Payload bytes of those commands. Default 64 MiB.
    pub commands_pending_size_max: ByteSize,
    /// Bytes of applied log entries kept in memory, for followers slightly behind. Default 32 MiB.
    pub log_cache_size: ByteSize,
    /// Applied entries kept in the log store for followers further behind; fewer if `log_keep_size`
    /// is reached first. Default 10,000.
    pub log_keep_entries: u64,
    /// Bytes of those entries. A follower that needs older ones gets a snapshot. Default 64 MiB.
    pub log_keep_size: ByteSize,
    /// Bytes of entries kept for a follower while it receives a snapshot, and until it has caught
    /// up after that. Beyond this limit the follower needs another snapshot. Default 1 GiB.
    pub log_hold_size: ByteSize,
    /// How long a broken snapshot stream can be resumed before its sender and its receiver give it
    /// up. Meanwhile the sender keeps the snapshot open, which delays the reclamation of at most
    /// that whole state and of `log_hold_size` written since. The receiver keeps one part of at
    /// most the size of that state. Default 5 min; with 0 every stream starts from the beginning.
    pub snapshot_pause_max: Duration,
    /// Bytes a second of all snapshots together that this member sends. Default `None`: limited by
    /// disk and network only.
    pub snapshot_rate_max: Option<ByteSize>,
    /// Bytes of log entries that wait to be applied. Above this limit a leader proposes urgent
    /// commands only, so that other callers eventually get
    /// [`ProposeError::Overloaded`](super::ProposeError::Overloaded), and a follower accepts no
    /// further entries. Default 128 MiB.
    pub unapplied_size_max: ByteSize,
    /// Log bytes after which the state is flushed, so that the log can be purged. Default 32 MiB.
    pub flush_after_size: ByteSize,
    /// Log entries after which the state is flushed. Default 100,000.
    pub flush_after_entries: u64,
    /// Payload bytes read from the log at once while a member is opened. Default 8 MiB; at least 0,
    /// with which entries are read one by one.
    pub log_read_size: ByteSize,
    /// Reads of old log entries for followers that a leader has in flight. Default 16, one for each
    /// follower of any cluster; at least 1. It limits memory: each read loads at most one message
    /// of entries. A follower beyond the limit is served after its next message.
    pub fetches_max: usize,
    /// Followers' requests for linearizable reads that wait at a leader. Default 1,024, more than
    /// the followers of any cluster times their requests in flight; 0 counts as 1. It limits the
    /// memory that a faulty peer can take. Above the limit the oldest request is dropped, and its
    /// sender retries.
    pub read_requests_max: usize,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            heartbeat_interval: Duration::from_millis(100),
            election_timeout: Duration::from_secs(1),
            entry_size_max: ByteSize::mib(1),
            message_size_max: ByteSize::mib(1),
            messages_in_flight_max: 256,
            commands_pending_max: 65_536,
            commands_pending_size_max: ByteSize::mib(64),
            log_cache_size: ByteSize::mib(32),
            log_keep_entries: 10_000,
            log_keep_size: ByteSize::mib(64),
            log_hold_size: ByteSize::gib(1),
            snapshot_pause_max: Duration::from_mins(5),
            snapshot_rate_max: None,
            unapplied_size_max: ByteSize::mib(128),
            flush_after_size: ByteSize::mib(32),
            flush_after_entries: 100_000,
            log_read_size: ByteSize::mib(8),
            fetches_max: 16,
            read_requests_max: 1_024,
        }
    }
}

impl Tuning {
    /// Returns the length of one tick of Raft's logical clock.
    pub(super) fn tick(&self) -> Duration {
        self.heartbeat_interval / TICKS_PER_HEARTBEAT
    }

    /// Returns the election timeout in ticks.
    pub(super) fn election_ticks(&self) -> usize {
        let ticks = self.election_timeout.as_nanos() / self.tick().as_nanos().max(1);
        usize::try_from(ticks).unwrap_or(usize::MAX).clamp(ELECTION_TICKS_MIN, ELECTION_TICKS_MAX)
    }
}

/// With several ticks a heartbeat, the election timeouts of members differ more often.
pub(super) const TICKS_PER_HEARTBEAT: u32 = 5;

/// More than one heartbeat; otherwise the `raft` crate rejects the configuration.
const ELECTION_TICKS_MIN: usize = 2 * TICKS_PER_HEARTBEAT as usize;

/// Far below `max_election_tick`, so that timeouts drawn by the `raft` crate are detected.
const ELECTION_TICKS_MAX: usize = 1 << 30;
