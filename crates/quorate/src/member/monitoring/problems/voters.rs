//! Which voters do not respond, and how many more can fail. Each member finds that out from the
//! health reports of the leader.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_kv_api::Member as MemberRecord;
use quorate_types::{Instant, MemberId};

use super::Problem;
use crate::client::cluster::liveness::Liveness;
use crate::member::Member;

/// What a member has observed of the voters.
pub(crate) struct VoterWatch {
    /// A shorter absence is a restart, or ends with the transfer of the vote.
    missing_after: Duration,
    /// When each voter was first seen to be silent. It outlasts a change of the leader.
    silent_since: BTreeMap<MemberId, Instant>,
    /// The silent voters of a cluster that replaces them.
    pub(crate) to_be_replaced: Vec<Problem>,
}

/// The voters by a fresh health report.
struct VoterCensus {
    count: usize,
    silent: Vec<(MemberId, String)>,
    /// Those that respond, and have room on their disks.
    working_count: usize,
}

impl VoterWatch {
    pub(crate) fn new(missing_after: Duration) -> Self {
        Self { missing_after, silent_since: BTreeMap::new(), to_be_replaced: Vec::new() }
    }
}

impl VoterCensus {
    fn can_fail(&self) -> usize {
        self.working_count.saturating_sub(self.count / 2 + 1)
    }
}

impl Member {
    /// Notes which voters are silent now.
    pub(crate) fn watch_voters(&self, now: Instant) {
        let Some(census) = self.count_voters(now) else { return };
        let since = &mut self.voters.lock().silent_since;
        let silent = census.silent.into_iter();
        *since = silent.map(|(id, _)| (id, since.get(&id).copied().unwrap_or(now))).collect();
    }

    /// Returns how many more voters can fail; `None` without a leader.
    pub(crate) fn voters_that_can_fail(&self) -> Option<usize> {
        Some(self.count_voters(self.driver.now())?.can_fail())
    }

    pub(super) fn problems_of_voters(&self) -> Vec<Problem> {
        let now = self.driver.now();
        let census = self.count_voters(now);
        let watch = self.voters.lock();
        if !watch.to_be_replaced.is_empty() {
            return watch.to_be_replaced.clone();
        }
        let Some(census) = census else { return Vec::new() };
        let can_fail = census.can_fail();
        let missing = |(member, name): (MemberId, String)| {
            let silent = now.saturating_since(*watch.silent_since.get(&member)?);
            let problem = Problem::VoterMissing { member, name, silent, can_fail };
            (silent >= watch.missing_after).then_some(problem)
        };
        census.silent.into_iter().filter_map(missing).collect()
    }

    fn count_voters(&self, now: Instant) -> Option<VoterCensus> {
        let report = self.driver.probe().health_report?;
        let health = Some(Liveness::of(&report, now)).filter(Liveness::is_fresh)?;
        let members = self.reader().ok()?.members();
        let voters = || members.list().filter(|member| !member.is_learner);
        let if_silent = |voter: &MemberRecord| {
            let id = MemberId::from_u64(voter.id).filter(|id| !health.is_alive(*id))?;
            Some((id, voter.name.clone()))
        };
        let full = self.members_with_full_disks();
        let ids = voters().filter_map(|voter| MemberId::from_u64(voter.id));
        let census = VoterCensus {
            working_count: ids.filter(|id| health.is_alive(*id) && !full.contains(id)).count(),
            count: voters().count(),
            silent: voters().filter_map(if_silent).collect(),
        };
        (census.count > 0).then_some(census)
    }
}
