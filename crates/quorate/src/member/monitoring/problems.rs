//! Problems that keep a member from serving normally.

mod room;

use std::fmt;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use quorate_kv_api::{AlarmMember, AlarmType};
use quorate_mvcc::StoreError;
use quorate_raft_node::core::RivalClaim;
use quorate_raft_node::driver::StopCause;
use quorate_storage::Repair;
use quorate_transport::events::defer;
use quorate_types::{ByteSize, ClusterId, MemberId};
use tracing::{Level, info, warn};

use crate::client::base::status::{Progress, Status};
use crate::client::base::work_report::{WorkProblem, WorkReport};
use crate::config::engine::Engine;
use crate::data::last_backup;
use crate::data::last_backup::BackupInfo;
use crate::member::Member;
use crate::member::monitoring::clocks;

/// A problem that keeps a member from serving normally. Its `Display` is a readable description.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Problem {
    /// The member has stopped.
    Stopped(StopCause),
    /// The member knows no leader: writes and linearizable reads wait.
    NoLeader,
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
    /// This replica has created an empty cluster, although its [backups](crate::Replicas::backups)
    /// have data or cannot be read. It lasts until those are moved, or the process ends.
    #[non_exhaustive]
    StartedEmpty {
        /// What was found, for people.
        detail: String,
    },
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
    pub(crate) problems: Vec<Problem>,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stopped(cause) => write!(f, "the member has stopped: {cause}"),
            Self::NoLeader => f.write_str("no leader is known; writes and linearizable reads wait"),
            Self::Alarm(alarm) => describe_alarm(alarm, f),
            Self::Damage(error @ StoreError::Repairing { .. }) => write!(f, "{error}"),
            Self::Damage(error) => write!(f, "the member's disk is damaged: {error}"),
            Self::NeedsBackup { newest } => {
                let advice = last_backup::advice(newest.as_ref());
                write!(f, "no running member has an intact state; start one, or {advice}")
            }
            Self::Work(problem) => problem.fmt(f),
            Self::Repaired(repair) => repair.fmt(f),
            Self::MemoryShort { .. }
            | Self::SpaceShort { .. }
            | Self::DiskFull
            | Self::NoRoomForSnapshot
            | Self::HistoryGrows { .. }
            | Self::HistoryShortened { .. }
            | Self::HoldsReleased { .. } => room::describe(self, f),
            Self::ArchiveBehind { cause, .. } => write!(f, "the archive needs attention: {cause}"),
            Self::Waiting { cause } => write!(f, "the replica is waiting: {cause}"),
            Self::EngineNotChanged { wanted, cause } => describe_kept_engine(*wanted, cause, f),
            Self::DataAsideFillsDisk { folders, size } => describe_data_aside(folders, *size, f),
            Self::StartedEmpty { detail } => {
                write!(f, "the cluster has started empty, although {detail}")
            }
            Self::Behind { entries } => write!(f, "the member is {entries} log entries behind"),
            Self::MemberDown { member, successor: Some(learner), replaced_in } => write!(
                f,
                "member {member} does not respond; learner {learner} replaces it in {} s",
                replaced_in.as_secs()
            ),
            Self::MemberDown { member, successor: None, .. } => write!(
                f,
                "member {member} does not respond, and no learner can replace it; start it, or \
                 add a learner"
            ),
            Self::MemberLostData { member } => write!(
                f,
                "member {member} was opened without its data; empty its folder, and let it rejoin"
            ),
            Self::MemberCopied { member } => write!(
                f,
                "a copy of the data folder of member {member} was opened and refused; detach \
                 copies before they start"
            ),
            Self::HistoryForked { member, first } => write!(
                f,
                "member {member} has other entries from index {first} on; keep the folders of \
                 both sides, and go on with one"
            ),
            Self::OtherCluster { cluster } => write!(
                f,
                "cluster {cluster} uses an address of this cluster's members; if both should be \
                 one, empty the folders of one, and let its members join the other"
            ),
            Self::ClockDiffers { member, by, is_ahead } => {
                describe_skew(*member, *by, *is_ahead, f)
            }
        }
    }
}

fn describe_kept_engine(wanted: Engine, cause: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    write!(
        f,
        "the state was not converted to the engine {wanted}: {cause}, and restart the replica"
    )
}

fn describe_data_aside(
    folders: &[PathBuf],
    size: ByteSize,
    f: &mut fmt::Formatter<'_>,
) -> fmt::Result {
    let folders: Vec<String> = folders.iter().map(|it| it.display().to_string()).collect();
    write!(
        f,
        "data that were put aside take {} MiB of the disk, in {}; move them elsewhere or delete \
         them, but mind that a folder kept-N may have writes that the cluster lacks",
        size.bytes().div_ceil(1 << 20),
        folders.join(", ")
    )
}

fn describe_skew(
    member: MemberId,
    by: Duration,
    is_ahead: bool,
    f: &mut fmt::Formatter<'_>,
) -> fmt::Result {
    let side = if is_ahead { "ahead of" } else { "behind" };
    write!(f, "the clock of member {member} is {} s {side} the others", by.as_secs())
}

fn describe_alarm(alarm: &AlarmMember, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let what = match AlarmType::try_from(alarm.alarm) {
        Ok(AlarmType::NoSpace) => "has no space left",
        Ok(AlarmType::Corrupt) => "has different data than the other members, or damage",
        _ => "has an unknown alarm",
    };
    match MemberId::from_u64(alarm.member_id) {
        Some(member) => write!(f, "member {member} {what}; writes are rejected"),
        None => write!(f, "an unknown member {what}; writes are rejected"),
    }
}

impl Member {
    /// Returns the problems of the member, the worst first.
    pub(crate) fn problems(&self) -> Vec<Problem> {
        let Status { consensus, damage, progress, .. } = self.status();
        let consensus = match consensus {
            Ok(consensus) => consensus,
            Err(cause) => return vec![Problem::Stopped(cause)],
        };
        let alarms = self.reader().map_or_else(|_| Vec::new(), |reader| reader.alarms());
        let is_catching_up = progress.iter().any(|it| matches!(it, Progress::CatchingUp { .. }));
        let no_leader = consensus.leader.is_none().then_some(Problem::NoLeader);
        let mut problems: Vec<Problem> = no_leader.into_iter().collect();
        let repairing = self.reader().ok().and_then(|reader| reader.check_intact().err());
        problems.extend(repairing.or(damage).map(Problem::Damage));
        problems.extend(self.repairs.need_of_backup());
        let lacks_room = self.room.lacks_for_snapshot.load(Ordering::Relaxed);
        problems.extend(lacks_room.then_some(Problem::NoRoomForSnapshot));
        problems.extend(alarms.into_iter().map(Problem::Alarm));
        problems.extend(self.is_disk_full().then_some(Problem::DiskFull));
        problems.extend(is_catching_up.then(|| Problem::Behind { entries: consensus.behind() }));
        problems.extend(self.shortage());
        problems.extend(self.fullness.losses.lock().problems(self.driver.now()));
        problems.extend(self.members_down.lock().iter().cloned());
        problems.extend(self.disagreements());
        problems.extend(self.inquiries.health.lock().problems.iter().cloned());
        self.settle_repairs();
        problems.extend(self.repairs.problems());
        problems.extend(
            self.room
                .key_history_share
                .lock()
                .percent
                .map(|percent| Problem::HistoryGrows { percent }),
        );
        problems.extend(self.work_report().problems().into_iter().map(Problem::Work));
        problems
    }

    pub(crate) fn work_report(&self) -> WorkReport {
        self.inquiries.work.lock().iter().map(|board| &**board).collect()
    }

    /// Returns the processes that claim the place of a member, and the clocks that differ.
    fn disagreements(&self) -> Vec<Problem> {
        let conflicts = self.driver.observations().conflicts.into_iter();
        let conflicts = conflicts.map(|conflict| match conflict {
            RivalClaim::LostData { member } => Problem::MemberLostData { member },
            RivalClaim::Fork { member, first } => Problem::HistoryForked { member, first },
            RivalClaim::Copy { member } => Problem::MemberCopied { member },
            RivalClaim::OtherCluster { cluster } => Problem::OtherCluster { cluster },
        });
        let own = (self.member_id, SystemTime::now());
        conflicts.chain(clocks::disagreements(own, &self.other_clocks())).collect()
    }

    /// Returns the times of day of the other members that have reported theirs lately.
    pub(crate) fn other_clocks(&self) -> Vec<(MemberId, SystemTime)> {
        let times = self.driver.observations().times_of_day(self.driver.now()).into_iter();
        let time = |(member, since)| Some((member, SystemTime::UNIX_EPOCH.checked_add(since)?));
        times.filter_map(time).collect()
    }
}

/// The disagreements with other members that were logged.
#[derive(Default)]
pub(crate) struct LoggedDisagreements(Vec<Problem>);

impl LoggedDisagreements {
    /// Logs those that are new since the last call.
    pub(crate) fn look(&mut self, member: &Member) {
        use Problem::ClockDiffers;
        let is_same = |one: &Problem, other: &Problem| match (one, other) {
            (ClockDiffers { member, .. }, ClockDiffers { member: other, .. }) => member == other,
            _ => one.to_string() == other.to_string(),
        };
        let before = std::mem::replace(&mut self.0, member.disagreements());
        for problem in self.0.iter().filter(|it| !before.iter().any(|known| is_same(it, known))) {
            let member = member.member_id;
            let problem = problem.to_string();
            defer(Level::WARN, move || warn!(%member, %problem, "members disagree"));
        }
    }
}

/// The alarms that were logged.
#[derive(Default)]
pub(crate) struct LoggedAlarms(Vec<AlarmMember>);

impl LoggedAlarms {
    /// Logs the alarms that were raised or cleared since the last call.
    pub(crate) fn look(&mut self, member: &Member) {
        let Ok(alarms) = member.reader().map(|reader| reader.alarms()) else { return };
        let before = std::mem::replace(&mut self.0, alarms);
        for raised in self.0.iter().filter(|alarm| !before.contains(alarm)) {
            let alarm = Problem::Alarm(*raised);
            let member = member.member_id;
            defer(Level::WARN, move || warn!(%member, %alarm, "alarm raised"));
        }
        for cleared in before.iter().filter(|alarm| !self.0.contains(alarm)) {
            let of = cleared.member_id;
            let member = member.member_id;
            defer(Level::INFO, move || info!(%member, "alarm of member {of:016x} cleared"));
        }
    }
}
