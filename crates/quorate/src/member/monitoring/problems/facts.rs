//! Derives the problems of a member from its present state.

use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use quorate_raft_node::core::RivalClaim;
use quorate_types::MemberId;

use super::Problem;
use crate::client::base::status::{Consensus, Progress, Status};
use crate::client::base::work_report::WorkReport;
use crate::member::Member;
use crate::member::monitoring::clocks;
use crate::member::monitoring::clocks::MajorityTime;

impl Member {
    /// Returns the problems of the member, the worst first.
    pub(crate) fn problems(&self) -> Vec<Problem> {
        let Status { consensus, damage, progress, .. } = self.status();
        let consensus = match consensus {
            Ok(consensus) => consensus,
            Err(cause) => return vec![Problem::Stopped(cause)],
        };
        let mut problems = Vec::new();
        if consensus.leader.is_none() {
            problems.push(Problem::NoLeader);
        }
        problems.extend(self.old_version());
        let repairing = self.reader().ok().and_then(|reader| reader.check_intact().err());
        problems.extend(repairing.or(damage).map(Problem::Damage));
        problems.extend(self.repairs.need_of_backup());
        problems.extend(stuck_disk(&consensus));
        problems.extend(self.problems_of_room());
        if progress.iter().any(|work| matches!(work, Progress::CatchingUp { .. })) {
            problems.push(Problem::Behind { entries: consensus.behind() });
        }
        problems.extend(self.problems_of_voters());
        problems.extend(self.disagreements());
        problems.extend(self.inquiries.health.lock().problems.iter().cloned());
        let serves_v2 = self.inquiries.serves_v2.load(Ordering::Relaxed);
        if serves_v2 && self.reader().is_ok_and(|reader| reader.auth().is_v2_left_open()) {
            problems.push(Problem::V2Open);
        }
        self.settle_repairs();
        problems.extend(self.repairs.problems());
        problems.extend(self.work_report().problems().into_iter().map(Problem::Work));
        problems.sort_by_key(|problem| std::cmp::Reverse(problem.severity()));
        problems
    }

    /// Also returns the alarms about damage, because they refuse writes in the same way.
    fn problems_of_room(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        if self.room.lacks_for_snapshot.load(Ordering::Relaxed) {
            problems.push(Problem::NoRoomForSnapshot);
        }
        let alarms = self.reader().map_or_else(|_| Vec::new(), |reader| reader.alarms());
        problems.extend(alarms.into_iter().map(Problem::Alarm));
        if self.is_disk_full() {
            problems.push(Problem::DiskFull);
        }
        problems.extend(self.shortage());
        problems.extend(self.fullness.losses.lock().problems(self.driver.now()));
        if let Some(percent) = self.room.key_history_share.lock().percent {
            problems.push(Problem::HistoryGrows { percent });
        }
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

    /// Returns the time of day of the voters, if this member knows the clocks of a majority.
    pub(crate) fn majority_time(&self) -> Option<MajorityTime> {
        let membership = self.driver.probe().membership;
        let own = self.time_of_day();
        let mut clocks = self.other_clocks();
        clocks.push((self.member_id, own));
        clocks.retain(|(member, _)| membership.voters().any(|voter| voter == *member));
        let known = clocks.into_iter().map(|(_, time)| time).collect();
        MajorityTime::of(own, known, membership.voters().count())
    }
}

fn stuck_disk(consensus: &Consensus) -> Option<Problem> {
    let time = consensus.writing_for.filter(|time| *time > WRITE_TIME_MAX)?;
    Some(Problem::DiskStuck { time })
}

/// Requests have timed out by then.
const WRITE_TIME_MAX: Duration = Duration::from_secs(10);
