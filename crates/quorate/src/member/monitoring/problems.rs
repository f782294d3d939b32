//! Problems that keep a member from serving normally. Each belongs to a row of one table, which is
//! in `quorate_client::monitoring`. `facts` derives them from the present state.

mod facts;
pub(crate) mod log;
mod room;
mod texts;
pub(crate) mod voters;

use std::path::PathBuf;
use std::time::Duration;

use quorate_client::monitoring::{ProblemKind, Severity};
use quorate_kv_api::{AlarmMember, AlarmType};
use quorate_mvcc::StoreError;
use quorate_raft_node::driver::StopCause;
use quorate_storage::Repair;
use quorate_supervisor::WaitCause;
use quorate_types::{ByteSize, ClusterId, MemberId};

use crate::client::base::work_report::WorkProblem;
use crate::config::engine::Engine;
use crate::data::last_backup::BackupInfo;

/// A problem that keeps a member from serving normally. Its `Display` has the cause and a
/// remedy.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Problem {
    /// The member has stopped.
    Stopped(StopCause),
    /// The member knows no leader: writes and linearizable reads wait.
    NoLeader,
    /// The cluster has the version of a release before 0.1.4, so this member takes no writes.
    #[non_exhaustive]
    OldVersion {
        /// The cluster version.
        version: u32,
        /// The name of a member that holds it down, or else its id, if one is known.
        member: Option<String>,
    },
    /// An alarm is active, which rejects writes on all members.
    Alarm(AlarmMember),
    /// The member's state is damaged. With [`StoreError::Repairing`] it waits for a snapshot from
    /// another member; otherwise it serves what it can read.
    Damage(StoreError),
    /// The disk of this or another member is full. Writes that need space are refused until there
    /// is room.
    DiskFull,
    /// The member has to apply many committed log entries. Local reads are stale.
    Behind {
        /// The number of entries.
        entries: u64,
    },
    /// A voter does not respond. This is reported only with
    /// [`Config::replace_dead_members`](crate::Config::replace_dead_members).
    MemberDown {
        /// The voter.
        member: MemberId,
        /// The learner that will take its place; `None` if there is none that safely can.
        successor: Option<MemberId>,
        /// The time until the replacement.
        replaced_in: Duration,
    },
    /// A voter has not responded for [`replace_after`](crate::Replicas::replace_after), or for 30 s
    /// among fixed members, and still has its vote.
    #[non_exhaustive]
    VoterMissing {
        /// The voter.
        member: MemberId,
        /// Its name.
        name: String,
        /// For how long this member has known that.
        silent: Duration,
        /// The number of further voters that can fail.
        can_fail: usize,
    },
    /// A write to the member's log has not ended for so long, which is more than ten seconds.
    #[non_exhaustive]
    DiskStuck {
        /// The time since the write began.
        time: Duration,
    },
    /// The last of the [regular backups](crate::Replicas::backups) has failed, or is late. Only the
    /// leader reports this.
    #[non_exhaustive]
    BackupOverdue {
        /// The age of the newest one, if there is one.
        age: Option<Duration>,
        /// The cause, for people.
        cause: String,
    },
    /// A member was opened without the data that the cluster knows, and may have created a second
    /// cluster. This lasts until it is removed or replaced.
    MemberLostData {
        /// The member.
        member: MemberId,
    },
    /// A copy of a member's data folder has tried to take part within the last minute.
    MemberCopied {
        /// The member.
        member: MemberId,
    },
    /// Within the last minute, another cluster has responded at the address of a member, or has
    /// looked for one of its members here.
    OtherCluster {
        /// The other cluster.
        cluster: ClusterId,
    },
    /// A member's time of day differs by more than 10 s from that of most members. Of two members,
    /// each reports the other.
    ClockDiffers {
        /// The member.
        member: MemberId,
        /// The difference.
        by: Duration,
        /// Whether its time is the later one.
        is_ahead: bool,
    },
    /// The member has repaired damage on its disk within the last ten minutes. The disk may be
    /// failing.
    Repaired(Repair),
    /// The store has used half of its quota or disk, and its history may fill the rest.
    HistoryGrows {
        /// The share of the history in the store.
        percent: u8,
    },
    /// The member's state is damaged or lost, and no other member has sent an intact one.
    NeedsBackup {
        /// The newest backup that this member has written, if any.
        newest: Option<BackupInfo>,
    },
    /// The member needs a snapshot, which does not fit on its disk even without its own state.
    NoRoomForSnapshot,
    /// Another member has committed other entries, because a quorum has run on old copies.
    HistoryForked {
        /// The other member.
        member: MemberId,
        /// The first index that may differ.
        first: quorate_types::LogIndex,
    },
    /// The [archive](crate::Replicas::archive) cannot be used, or is overdue, or is too slow for a
    /// last stop.
    #[non_exhaustive]
    ArchiveBehind {
        /// The time since it was last brought up to date, if that is known.
        age: Option<Duration>,
        /// The cause, for people.
        cause: String,
    },
    /// The [archive](crate::Replicas::archive) gets the writes, but its old objects were not
    /// deleted after the last backup. The next backup tries again.
    #[non_exhaustive]
    ArchiveGrows {
        /// The cause, for people.
        cause: String,
    },
    /// The replica cannot use its data folder, so it holds no data and has no vote.
    #[non_exhaustive]
    FolderFailed {
        /// The cause, for people.
        cause: String,
    },
    /// Data that the replica has put aside may have acknowledged writes that the cluster lacks. It
    /// lasts until they are moved away.
    #[non_exhaustive]
    UniqueDataAside {
        /// Their folders, such as `kept-1` in the data folder.
        folders: Vec<PathBuf>,
    },
    /// The replicas of the program `member` admit every process, and no flag has chosen that.
    PlainText,
    /// Authentication is enabled, but a gateway serves the v2 API to clients without a user.
    V2Open,
    /// The replica could not convert its state to the [engine](crate::Config::engine) of its
    /// settings, and goes on with the one that it has. It tries again at its next start.
    #[non_exhaustive]
    EngineNotChanged {
        /// The engine of the settings.
        wanted: Engine,
        /// The cause and its remedy, for people.
        cause: String,
    },
    /// Data that the replica has put aside take more than a quarter of its disk, or more than is
    /// left of it. No member uses them.
    #[non_exhaustive]
    DataAsideFillsDisk {
        /// Their folders, such as `kept-1` in the data folder.
        folders: Vec<PathBuf>,
        /// The size of all of them.
        size: ByteSize,
    },
    /// The replica is not [ready](crate::Replica::readiness). Only the replica reports this, not
    /// its member.
    #[non_exhaustive]
    Waiting {
        /// The cause, for people.
        cause: String,
        #[doc(hidden)]
        kind: ProblemKind,
    },
    /// The state of the checkpoint engine nearly fills the [memory](crate::Config::memory).
    #[non_exhaustive]
    MemoryShort {
        /// The memory of the state.
        size: ByteSize,
        /// What it may take.
        limit: ByteSize,
        /// What the container uses besides the state, if that sets the limit.
        others: Option<ByteSize>,
        /// What the allocator keeps of deleted rows. Only a restart gives that to the application.
        kept: ByteSize,
        /// The time until growth is refused, at the rate of the last hour; zero if it is.
        time_left: Option<Duration>,
    },
    /// The state has three quarters of its [quota](crate::Config::space_quota) or of a disk.
    #[non_exhaustive]
    SpaceShort {
        /// The size of the state.
        size: ByteSize,
        /// What it may take.
        limit: ByteSize,
        /// The time until growth is refused, at the rate of the last hour; zero if it is.
        time_left: Option<Duration>,
        /// Whether the limit is that of a disk, and not the quota.
        is_of_disk: bool,
    },
    /// Within the last ten minutes, the member has given up history for room that
    /// [`Config::keep_history`](crate::Config::keep_history) would have kept.
    #[non_exhaustive]
    HistoryShortened {
        /// The oldest revision that it has kept.
        revision: i64,
    },
    /// Within the last ten minutes, the member has let compactions pass
    /// [deliveries](crate::recipes::Delivery) that were too far behind.
    #[non_exhaustive]
    HoldsReleased {
        /// The revision up to which they may miss changes.
        revision: i64,
    },
    /// A queue, schedule, delivery or assignment of this process needs a person. The member itself
    /// is sound, so this should not fail a probe.
    Work(WorkProblem),
}

/// What a replica adds to the problems and metrics of its member.
#[derive(Default)]
pub(crate) struct ReplicaHealth {
    pub(crate) archive_age: Option<Duration>,
    pub(crate) backup_age: Option<Duration>,
    pub(crate) problems: Vec<Problem>,
}

impl Problem {
    /// Returns a name that never changes, such as `store_full`. It is the label `problem` of the
    /// metric `quorate_problem`, and the page `problems.md` of the manual lists all of them.
    pub fn name(&self) -> &'static str {
        self.kind().row().name
    }

    /// Returns how urgently it needs a person, if it lasts.
    ///
    /// ```
    /// use quorate::monitoring::{Problem, Severity};
    /// let problem = Problem::DiskFull;
    /// assert_eq!((problem.name(), problem.severity()), ("disk_full", Severity::Critical));
    /// ```
    pub fn severity(&self) -> Severity {
        self.kind().row().severity
    }

    /// Returns its row in the table of problems. Not for applications.
    #[doc(hidden)]
    pub fn kind(&self) -> ProblemKind {
        use ProblemKind as Kind;
        match self {
            Self::Stopped(_) => Kind::Stopped,
            Self::NoLeader => Kind::NoLeader,
            Self::OldVersion { .. } => Kind::OldVersion,
            Self::Waiting { kind, .. } => *kind,
            Self::VoterMissing { .. } | Self::MemberDown { successor: None, .. } => {
                Kind::VoterMissing
            }
            Self::MemberDown { .. } => Kind::VoterReplaced,
            Self::Behind { .. } => Kind::Behind,
            Self::ClockDiffers { .. } => Kind::ClockDiffers,
            Self::MemberLostData { .. } => Kind::MemberLostData,
            Self::MemberCopied { .. } => Kind::MemberCopied,
            Self::OtherCluster { .. } => Kind::OtherCluster,
            Self::HistoryForked { .. } => Kind::HistoryForked,
            Self::Alarm(alarm) if alarm.alarm == i32::from(AlarmType::NoSpace) => Kind::StoreFull,
            Self::Alarm(_) => Kind::DataDiffer,
            Self::MemoryShort { time_left: Some(Duration::ZERO), .. }
            | Self::SpaceShort { time_left: Some(Duration::ZERO), .. } => Kind::StoreFull,
            Self::MemoryShort { .. } => Kind::MemoryShort,
            Self::SpaceShort { .. } => Kind::SpaceShort,
            Self::DiskFull => Kind::DiskFull,
            Self::NoRoomForSnapshot => Kind::NoRoomForSnapshot,
            Self::HistoryGrows { .. } => Kind::HistoryGrows,
            Self::HistoryShortened { .. } => Kind::HistoryShortened,
            Self::HoldsReleased { .. } => Kind::ChangesReleased,
            Self::DataAsideFillsDisk { .. } => Kind::DataAside,
            Self::EngineNotChanged { .. } => Kind::EngineNotChanged,
            Self::DiskStuck { .. } => Kind::DiskStuck,
            Self::Damage(_) => Kind::Damaged,
            Self::Repaired(_) => Kind::Repaired,
            Self::NeedsBackup { .. } => Kind::NeedsBackup,
            Self::ArchiveBehind { .. } => Kind::ArchiveBehind,
            Self::ArchiveGrows { .. } => Kind::ArchiveGrows,
            Self::BackupOverdue { .. } => Kind::BackupOverdue,
            Self::FolderFailed { .. } => Kind::FolderFailed,
            Self::UniqueDataAside { .. } => Kind::WritesAside,
            Self::PlainText => Kind::PlainText,
            Self::V2Open => Kind::V2Open,
            Self::Work(problem) => problem.cause.kind(),
        }
    }

    /// Returns the problem of a replica that is not ready.
    pub(crate) fn of_wait(cause: &WaitCause) -> Self {
        use ProblemKind as Kind;
        let kind = match cause {
            WaitCause::NoQuorum { is_lost: false, .. } | WaitCause::Recovering { .. } => {
                Kind::NoLeader
            }
            WaitCause::NoQuorum { .. }
            | WaitCause::NoFinalBackup { .. }
            | WaitCause::Backups { .. }
            | WaitCause::TwoClusters { .. }
            | WaitCause::Diverged { .. } => Kind::NeedsOrder,
            WaitCause::Source { .. }
            | WaitCause::Bootstrap { .. }
            | WaitCause::Unreachable { .. } => Kind::CannotReach,
            WaitCause::Archive { .. } => Kind::AwaitsArchive,
            WaitCause::OldVersion { .. } => Kind::OldVersion,
            WaitCause::Joining | WaitCause::Cache { .. } => Kind::Joining,
            _ => Kind::CannotStart,
        };
        Self::Waiting { cause: cause.to_string(), kind }
    }
}
