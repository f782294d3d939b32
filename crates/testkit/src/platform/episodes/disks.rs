//! Episodes with disks and links that are full, stuck or slow.

use std::time::Duration;

use quorate::replicas::{Readiness, ReplicaRole};
use quorate::simulation::replica::RouteChoice;

use super::SETTLED_WITHIN;
use crate::platform::member::DiskFault;
use crate::platform::{Checked, Platform, REPLACE_AFTER};
use crate::sim::secs;
use crate::violation::Violation;

impl Platform {
    /// Fills or stalls the disk of a voter. Its requests, and its vote if possible, go elsewhere.
    pub(super) fn impair_disk(&mut self) -> Checked {
        let voters = self.voter_ids();
        let Some(&id) = voters.get(self.plan.index(voters.len().max(1))) else { return Ok(()) };
        let Some(pod) = self.pod_of(id).filter(|_| voters.len() >= 3) else { return Ok(()) };
        let fault = [DiskFault::Full, DiskFault::Stuck][self.plan.index(2)];
        self.world.line(|| format!("the disk of pod {pod} is {fault:?}"));
        self.set_disk_fault(pod, Some(fault));
        let is_relieved = |it: &Self| {
            let Some(output) = it.pods[pod].process.as_ref().map(|process| &process.output) else {
                return false;
            };
            let has_vote = it.leader().is_none() || it.voter_ids().contains(&id);
            matches!(output.route, RouteChoice::Remote(..))
                && has_vote == (output.readiness == Readiness::Ready(ReplicaRole::Voter))
                && (!has_vote || it.count == voters.len())
        };
        let limit = SETTLED_WITHIN + self.slow_until.saturating_since(self.world.now);
        let is_done = self.run_until(limit, is_relieved)?;
        Violation::unless(is_done, "platform-roles", || format!("pod {pod} is not relieved"))?;
        self.pause(REPLACE_AFTER * 2)?;
        self.set_disk_fault(pod, None);
        Ok(())
    }

    fn set_disk_fault(&mut self, pod: usize, fault: Option<DiskFault>) {
        if let Some(id) = self.pods[pod].process.as_ref().map(|process| process.id) {
            self.with_member(id, |member, _| member.disk_fault = fault);
        }
    }

    /// Makes all disks and links slow. No role may change for that, and a wiped voter is replaced.
    pub(super) fn slow_all_down(&mut self) -> Checked {
        // A pause from the last episode may not have ended.
        let pauses = self.pods.iter().filter_map(|pod| Some(pod.process.as_ref()?.paused_until));
        let resumed = pauses.max().unwrap_or_default() + secs(2);
        if self.world.now < resumed {
            self.run_for(resumed - self.world.now)?;
            self.settle()?;
        }
        let write = Duration::from_millis([0, 300, 1_200, 3_000][self.plan.index(4)]);
        let link = Duration::from_millis([10, 100, 300][self.plan.index(3)]);
        self.world.line(|| format!("writes take up to {write:?}, and links {link:?}"));
        self.world.write_time_max = write;
        let usual = std::mem::replace(&mut self.world.network.delay_max, link);
        let roles = |it: &Self| (it.voter_ids(), it.world.ledger.entries);
        let before = roles(self);
        let is_upset = |it: &Self| roles(it) != before || it.shortfall().is_some();
        if self.run_until(REPLACE_AFTER + secs(5), is_upset)? {
            let detail = format!("{:x?} after {before:x?}: {:?}", roles(self), self.shortfall());
            return Err(Violation::new("platform-moved", detail));
        }
        let voters = self.voter_ids();
        let voter =
            voters.get(self.plan.index(voters.len().max(1))).and_then(|id| self.pod_of(*id));
        if let Some(pod) = voter.filter(|pod| *pod > 0 && voters.len() >= 3) {
            self.wipe(pod);
            self.start(pod);
            let limit = SETTLED_WITHIN + (write + link * 2) * REPLACEMENT_ROUNDS;
            self.run_until(limit, |it| it.shortfall().is_none())?;
            self.shortfall().map_or(Ok(()), |it| Err(Violation::new("platform-roles", it)))?;
        }
        self.world.write_time_max = Duration::ZERO;
        self.world.network.delay_max = usual;
        self.slow_until = self.world.now + write + SLOW_FOR;
        self.run_for(write + link * 2)
    }
}

/// The writes and round trips of an election and of the changes that replace a voter.
const REPLACEMENT_ROUNDS: u32 = 60;

/// For so long after a slow write, a disk does not count as better than a stuck one.
const SLOW_FOR: Duration = Duration::from_secs(30);
