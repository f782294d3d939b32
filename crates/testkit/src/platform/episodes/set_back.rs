//! The episode in which a quorum gets old copies of its volumes.

use std::time::Duration;

use crate::platform::{Checked, FORGET_AFTER, Platform};
use crate::sim::secs;
use crate::violation::Violation;

impl Platform {
    /// Gives a quorum the volumes that it had earlier, while it ran or before its last start.
    pub(super) fn set_quorum_back(&mut self) -> Checked {
        let voters = self.voter_ids();
        let pods = voters.iter().filter_map(|id| self.pod_of(*id)).take(voters.len() / 2 + 1);
        let pods: Vec<usize> = pods.collect();
        if voters.len() < 3 {
            return Ok(());
        }
        let is_restarted = self.plan.chance(600_000);
        if is_restarted {
            pods.iter().for_each(|pod| self.kill(*pod));
        }
        let copies: Vec<_> = pods.iter().map(|pod| (*pod, self.pods[*pod].volume.copy())).collect();
        let copied = self.world.ledger.acknowledged.clone();
        if !is_restarted && self.plan.chance(500_000) {
            self.depose_leader()?;
        }
        self.settle()?;
        if self.voter_ids() != voters {
            return Ok(());
        }
        pods.iter().for_each(|pod| self.kill(*pod));
        self.run_for(secs(3))?;
        let mut acknowledged = self.world.ledger.acknowledged.clone();
        self.world.ledger.removed.clear();
        let is_unobserved = self.plan.chance(400_000);
        if is_unobserved {
            (0..self.count).for_each(|pod| self.kill(pod));
        }
        for (pod, copy) in copies {
            self.world.line(|| format!("pod {pod} gets an old copy of its volume"));
            self.pods[pod].volume = copy;
            self.start_repeatedly(pod)?;
        }
        if is_unobserved {
            // Without a missed start, only a log that is not purged yet shows the set-back.
            self.pause(secs(if is_restarted { 9 } else { 6 }))?;
            if self.world.noise.chance(500_000) {
                self.world.network.reports_lost_until = self.world.now + secs(1);
            }
            (0..self.count).for_each(|pod| self.start(pod));
        }
        self.run_for(secs(12))?;
        self.run_until(secs(10), |it| it.diverged_pod().is_some())?;
        let has_served = self.world.ledger.acknowledged != acknowledged;
        if is_unobserved && self.has_removed_newer_data(&pods, is_restarted)? {
            acknowledged.clone_from(&copied);
            self.world.ledger.acknowledged.clone_from(&copied);
        }
        let pod = match self.diverged_pod() {
            Some(_) if has_served && !is_unobserved => return Err(served()),
            Some(_) if self.plan.chance(300_000) => {
                self.world.ledger.acknowledged = copied;
                return self.keep_old_data(&pods);
            }
            Some(pod) => self.restart_diverged(pod)?,
            // The members have rejected the copies.
            None if self.leader().is_none() => self.advised_pod()?,
            // A newer voter has won the election.
            None => return self.check_writes(),
        };
        // The operator gives up what the old copies have written since, and nothing else.
        self.world.ledger.acknowledged.clear();
        self.continue_from(pod)?;
        self.world.ledger.acknowledged.extend(acknowledged);
        Ok(())
    }

    /// Returns whether the `old` pods have removed a member before they heard it, because another
    /// pod had its address. Checks that it keeps its data if they have missed a start.
    fn has_removed_newer_data(&self, old: &[usize], is_restarted: bool) -> Result<bool, Violation> {
        let newer = || self.world.ledger.removed.iter().filter(|(pod, _)| !old.contains(pod));
        let is_kept = !is_restarted || newer().all(|(_, is_kept)| *is_kept);
        Violation::unless(is_kept, "platform-aside", || "the newer data are not kept".to_owned())?;
        Ok(newer().next().is_some())
    }

    fn depose_leader(&mut self) -> Checked {
        self.leader().map(|(pod, _)| pod).into_iter().for_each(|it| self.world.network.isolate(it));
        self.run_for(secs(3))
    }

    /// Starts a pod, at times after further starts during which it reaches no other one.
    fn start_repeatedly(&mut self, pod: usize) -> Checked {
        self.world.network.isolate(pod);
        for _ in 0..[0, 0, 1, 3][self.plan.index(4)] {
            self.start(pod);
            self.run_for(Duration::from_millis(50))?;
            self.kill(pod);
        }
        self.world.network.cuts.clear();
        self.start(pod);
        Ok(())
    }

    /// Checks that the others do not serve while that pod is away. Returns the pod that they name.
    fn restart_diverged(&mut self, pod: usize) -> Result<usize, Violation> {
        self.kill(pod);
        if self.run_until(secs(16), |it| it.pods.iter().any(|pod| pod.is_ready()))? {
            return Err(served());
        }
        self.start(pod);
        self.run_for(secs(5))?;
        self.diverged_pod().ok_or_else(|| Violation::new("platform-advice", "they disagree"))
    }

    /// Wipes all newer data. The `old` pods go on, even if the others stay away.
    fn keep_old_data(&mut self, old: &[usize]) -> Checked {
        let has_newer = |it: &usize| !old.contains(it) && self.pods[*it].volume.member.is_some();
        let newer: Vec<usize> = (0..self.pods.len()).filter(has_newer).collect();
        newer.iter().for_each(|pod| self.wipe(*pod));
        if self.plan.chance(500_000) {
            (0..self.count).for_each(|pod| self.start(pod));
        }
        let goes_on = self.run_until(FORGET_AFTER * 2, |it| it.leader().is_some())?;
        Violation::unless(goes_on, "platform-roles", || "the old data stay closed".to_owned())
    }
}

fn served() -> Violation {
    Violation::new("platform-advice", "the old data are served")
}
