//! Health of a member and of its cluster.

use std::fmt;
use std::time::Duration;

use quorate_kv_api::{AlarmMember, AlarmType, Member as MemberRecord};
use quorate_mvcc::StoreError;
use quorate_raft_node::driver::StopCause;
use quorate_types::MemberId;
use tracing::{info, warn};

use crate::client::Client;
use crate::error::Error;
use crate::member::Member;
use crate::safety::{ALIVE_WITHIN, Health};
use crate::sequence::LazyRequest;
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
        problems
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
    /// The number of log entries that it lacks compared to the leader; `None` if unknown.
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

impl Client {
    /// Returns the health of all members of the cluster, from the report that the leader sends
    /// every half second. The `Display` of each item is a readable summary. Empty until the cluster
    /// has recorded its members.
    ///
    /// Without a leader, the last report is used, and [`MemberHealth::silent`] grows for all
    /// members except the one that responds. [`Self::known_members`] says whether there is a
    /// quorum.
    ///
    /// ```
    /// let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.member_changes().find(|members| !members.is_empty());
    /// for member in node.health().wait()? { println!("{member}"); }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn health(&self) -> LazyRequest<Vec<MemberHealth>> {
        let client = self.clone();
        LazyRequest::new(self.seam(), async move {
            let (alarms, members) = (client.alarms(), client.members());
            let (alarms, members) = (alarms.await?.alarms, members.await?.members);
            let status = client.status().await?;
            let own = status.member_id;
            let survey = status.consensus.map_err(Error::Stopped)?.survey;
            let now = client.now();
            let verdict = |member: MemberRecord| {
                let raised = alarms.iter().filter(|alarm| alarm.member_id == member.id);
                let alarms = raised.filter_map(|it| AlarmType::try_from(it.alarm).ok()).collect();
                let id = MemberId::from_u64(member.id);
                let health = survey.as_ref().map(|survey| Health::of(survey, now));
                let known = health.as_ref().zip(id);
                let silent = match id == Some(own) {
                    true => Some(Duration::ZERO),
                    false => known.and_then(|(health, id)| health.silent(id)),
                };
                MemberHealth {
                    is_alive: silent.is_some_and(|silent| silent < ALIVE_WITHIN),
                    silent,
                    behind: known.and_then(|(health, id)| health.behind(id)),
                    alarms,
                    member,
                }
            };
            Ok(members.into_iter().map(verdict).collect())
        })
    }
}

/// The alarms that were logged.
#[derive(Default)]
pub(crate) struct ToldAlarms(Vec<AlarmMember>);

impl ToldAlarms {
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
