//! Problems that keep a member from serving normally.

use std::fmt;
use std::time::Duration;

use quorate_kv_api::{AlarmMember, AlarmType};
use quorate_mvcc::StoreError;
use quorate_raft_node::driver::StopCause;
use quorate_types::MemberId;
use tracing::{info, warn};

use crate::member::Member;
use crate::status::{Progress, Status};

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
    /// A read found damage on the member's disk.
    Damage(StoreError),
    /// The disk was full when the member was opened, so it accepts no writes.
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
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stopped(cause) => write!(f, "the member has stopped: {cause}"),
            Self::NoLeader => f.write_str("no leader is known; writes and linearizable reads wait"),
            Self::Alarm(AlarmMember { member_id, alarm }) => {
                let what = match AlarmType::try_from(*alarm) {
                    Ok(AlarmType::NoSpace) => "has no space left",
                    Ok(AlarmType::Corrupt) => "has different data than the other members",
                    _ => "has an unknown alarm",
                };
                match MemberId::from_u64(*member_id) {
                    Some(member) => write!(f, "member {member} {what}; writes are rejected"),
                    None => write!(f, "an unknown member {what}; writes are rejected"),
                }
            }
            Self::Damage(error) => write!(f, "the member's disk is damaged: {error}"),
            Self::DiskFull => f.write_str(
                "the disk was full when the member was opened; free space and reopen it",
            ),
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
        }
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
        problems.extend(damage.map(Problem::Damage));
        problems.extend(alarms.into_iter().map(Problem::Alarm));
        problems.extend(self.is_disk_full.then_some(Problem::DiskFull));
        problems.extend(is_catching_up.then(|| Problem::Behind { entries: consensus.behind() }));
        problems.extend(self.members_down.lock().iter().cloned());
        problems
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
            warn!(member = %member.member_id, %alarm, "alarm raised");
        }
        for cleared in before.iter().filter(|alarm| !self.0.contains(alarm)) {
            let of = cleared.member_id;
            info!(member = %member.member_id, "alarm of member {of:016x} cleared");
        }
    }
}
