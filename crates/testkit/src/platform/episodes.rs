//! What a platform does to its replicas. After each episode they must reach their roles.

mod disks;
mod set_back;

use std::time::Duration;

use quorate_kv_api::PutRequest;
use quorate_kv_api::protocol::Command;
use quorate_storage::LogStore as _;
use quorate_types::LogPosition;

use super::host::VOTERS_KEY;
use super::{Checked, FORGET_AFTER, PODS_MAX, Platform, REPLACE_AFTER};
use crate::sim::secs;
use crate::violation::Violation;

type Episode = fn(&mut Platform) -> Checked;

pub(super) const EPISODES: [(&str, Episode); 17] = [
    ("scale", Platform::scale),
    ("scale", Platform::scale),
    ("roll", Platform::roll),
    ("roll onto new volumes", Platform::renew_volumes),
    ("change the voters", Platform::change_voters),
    ("interrupt a promotion", Platform::interrupt_promotion),
    ("cut a link", Platform::cut_link),
    ("impair a disk", Platform::impair_disk),
    ("slow all down", Platform::slow_all_down),
    ("lose a zone", Platform::lose_zone),
    ("restart all", Platform::restart_all),
    ("clone a volume", Platform::clone_volume),
    ("lose a quorum", Platform::lose_quorum),
    ("set a quorum back", Platform::set_quorum_back),
    ("damage a volume", Platform::damage_volume),
    ("mix faults", Platform::mix_faults),
    ("mix faults", Platform::mix_faults),
];

impl Platform {
    /// Plays random episodes, or `only` the one at that position.
    pub(super) fn play(&mut self, only: Option<usize>) -> Checked {
        self.begin()?;
        for _ in 0..self.plan.between(2, 5) {
            self.settle()?;
            let (name, episode) = EPISODES[only.unwrap_or(self.plan.index(EPISODES.len()))];
            self.world.line(|| format!("== {name}"));
            episode(self)?;
        }
        self.settle()?;
        let is_forgotten = |platform: &Self| {
            let members = platform.leader().map(|(_, leader)| leader.reader.members());
            let running = platform.pods.iter().filter(|pod| pod.member().is_some()).count();
            members.is_some_and(|members| members.list().count() == running)
        };
        let is_done = self.run_until(FORGET_AFTER * 2, is_forgotten)?;
        Violation::unless(is_done, "platform-roles", || "absent members remain".to_owned())
    }

    /// Starts the first pods at different times, some of them more than once.
    fn begin(&mut self) -> Checked {
        self.count = self.draw_count().max(if self.shape.states_count { 1 } else { self.voters });
        // A platform lists a pod from the moment at which it has an address.
        (0..self.count).for_each(|pod| self.start(pod));
        for _ in 0..self.plan.index(4) {
            self.pause(Duration::from_millis(400))?;
            let pod = self.plan.index(self.count);
            self.kill(pod);
            // No replica could know of a cluster whose only member is wiped at once.
            let holders = (0..self.count).filter(|it| self.pods[*it].volume.member.is_some());
            if pod > 0 && self.plan.chance(300_000) && holders.ne([pod]) {
                self.wipe(pod);
            }
            self.pause(secs(1))?;
            self.start(pod);
        }
        Ok(())
    }

    /// Ends all faults, and waits for the roles. If a quorum of the data is gone, it does what the
    /// replicas advise.
    fn settle(&mut self) -> Checked {
        self.world.network.cuts.clear();
        self.world.network.lost_ppm = 0;
        self.run_until(secs(20), |it| it.pods.iter().all(|pod| !is_stopping(pod)))?;
        (0..self.count).for_each(|pod| self.start(pod));
        let is_settled = |platform: &Self| platform.shortfall().is_none();
        if !self.run_until(secs(25), is_settled)? && self.is_quorum_lost() {
            self.continue_as_advised()?;
        }
        // The roles must also last.
        for _ in 0..2 {
            self.run_until(SETTLED_WITHIN, is_settled)?;
            self.shortfall().map_or(Ok(()), |it| Err(Violation::new("platform-roles", it)))?;
            self.run_for(secs(1))?;
        }
        self.check_writes()
    }

    fn continue_as_advised(&mut self) -> Checked {
        self.run_until(secs(20), |it| it.advised_pod().is_ok() || !it.is_quorum_lost())?;
        if !self.is_quorum_lost() {
            return Ok(());
        }
        let pod = self.advised_pod()?;
        self.continue_from(pod)
    }

    fn continue_from(&mut self, pod: usize) -> Checked {
        self.world.line(|| format!("the operator continues from pod {pod}"));
        let index = self.pods[pod].volume.log.state().last;
        let term =
            self.pods[pod].member().map(|it| it.core.probe().applied.term).unwrap_or_default();
        self.world.ledger.give_up(LogPosition::new(term, index));
        self.pods[pod].volume.has_order = true;
        self.run_for(secs(5))?;
        self.store_voters(self.voters)
    }

    fn scale(&mut self) -> Checked {
        let count = self.draw_count();
        if count < self.voters && !self.shape.states_count {
            self.store_voters((count - 1) | 1)?;
            self.settle()?;
        }
        let before = std::mem::replace(&mut self.count, count);
        let since = self.world.now;
        let is_parallel = self.plan.chance(500_000);
        self.world.line(|| format!("from {before} to {count} pods, in parallel: {is_parallel}"));
        (before..count).for_each(|pod| self.start(pod));
        for pod in (count..before).rev() {
            self.signal(pod);
            if !is_parallel {
                self.await_end(pod)?;
            }
        }
        (count..before).try_for_each(|pod| self.await_end(pod))?;
        if self.plan.chance(500_000) {
            (count..before).for_each(|pod| self.wipe(pod));
        }
        self.run_for(secs(2))?;
        self.check_served(since)
    }

    fn roll(&mut self) -> Checked {
        let since = self.world.now;
        let entries = self.world.ledger.entries;
        let members = self.leader().map_or(0, |(_, leader)| leader.reader.members().list().count());
        for pod in (0..self.count.min(ROLLED_MAX)).rev() {
            self.restart(pod, false)?;
        }
        // The only holder of the data needs a successor, and so does one of two voters.
        if members < 2 || self.voter_ids().len() < 3 && self.shape.standbys == 0 || self.count < 2 {
            return Ok(());
        }
        let moved = self.world.ledger.entries - entries;
        // A pod that gets the address of an absent member takes its role.
        let is_exact = !self.shape.has_changing_addresses && self.shape.zones == 1;
        Violation::unless(moved == 0 || !is_exact, "platform-moved", || format!("{moved} copies"))?;
        self.check_served(since)
    }

    fn renew_volumes(&mut self) -> Checked {
        if self.count < 3 {
            return Ok(());
        }
        let since = self.world.now;
        (0..self.count.min(ROLLED_MAX)).try_for_each(|pod| self.restart(pod, true))?;
        self.check_served(since)
    }

    fn change_voters(&mut self) -> Checked {
        let since = self.world.now;
        // A further wish may arrive before the roles have followed.
        for _ in 0..self.plan.between(1, 3) {
            let voters = [1, 3, 5, 7][self.plan.index(4)].min((self.count - 1) | 1);
            self.store_voters(voters)?;
            self.pause(secs(3))?;
        }
        self.settle()?;
        self.check_served(since)
    }

    /// Stops a voter, and kills its successor at the moment of the promotion.
    fn interrupt_promotion(&mut self) -> Checked {
        let voters = self.voter_ids();
        let voter = voters.get(self.plan.index(voters.len().max(1)));
        let Some(pod) = voter.and_then(|id| self.pod_of(*id)) else { return Ok(()) };
        self.world.ledger.promoted = None;
        self.signal(pod);
        let until = self.world.now + secs(5);
        while self.world.ledger.promoted.is_none() && self.world.now < until {
            self.run_for(Duration::from_millis(1))?;
        }
        match self.world.ledger.promoted.and_then(|id| self.pod_of(id)) {
            Some(successor) if successor > 0 && self.plan.chance(500_000) => self.wipe(successor),
            Some(successor) => self.kill(successor),
            None => {}
        }
        self.pause(secs(20))
    }

    fn cut_link(&mut self) -> Checked {
        let voters = self.voter_ids();
        let Some((leader, _)) = self.leader().filter(|_| voters.len() >= 3) else { return Ok(()) };
        let mut others = voters.iter().filter_map(|id| self.pod_of(*id));
        let Some(other) = others.find(|pod| *pod != leader) else { return Ok(()) };
        self.world.line(|| format!("the link between pods {leader} and {other} is cut"));
        self.world.network.cuts.extend([(leader, other), (other, leader)]);
        self.run_for(REPLACE_AFTER * 2)?;
        let after = self.voter_ids();
        Violation::unless(after == voters, "platform-moved", || format!("{after:x?}, {voters:x?}"))
    }

    fn lose_zone(&mut self) -> Checked {
        let zone = self.plan.index(self.shape.zones);
        (zone..self.count).step_by(self.shape.zones).for_each(|pod| self.kill(pod));
        self.pause(FORGET_AFTER * 2)
    }

    fn restart_all(&mut self) -> Checked {
        let stop = if self.plan.chance(500_000) { Self::kill } else { Self::signal };
        (0..self.count).for_each(|pod| stop(self, pod));
        (0..self.count).try_for_each(|pod| self.await_end(pod))?;
        self.pause(secs(3))
    }

    /// Gives a pod a copy of another one's volume, or an old copy of its own.
    fn clone_volume(&mut self) -> Checked {
        if self.voter_ids().len() < 3 {
            return Ok(());
        }
        let [from, to] = [(); 2].map(|()| self.plan.index(self.count.min(ROLLED_MAX)));
        let copy = self.pods[from].volume.copy();
        self.run_for(secs(2))?;
        self.kill(to);
        self.world.line(|| format!("pod {to} gets a copy of the volume of pod {from}"));
        self.pods[to].volume = copy;
        // The last change of roles may have been lost with the volume.
        self.pause(secs(3))
    }

    /// Wipes all voters but one, which is away when the others return.
    fn lose_quorum(&mut self) -> Checked {
        let mut pods: Vec<usize> =
            self.voter_ids().into_iter().filter_map(|id| self.pod_of(id)).collect();
        pods.sort_unstable();
        let Some((&survivor, lost)) = pods.split_first().filter(|_| pods.len() >= 3) else {
            return Ok(());
        };
        lost.iter().for_each(|pod| self.wipe(*pod));
        // Another pod must not take its address, or no replica could know that it exists.
        let is_away = !self.shape.has_changing_addresses && survivor < self.shape.voters;
        if is_away {
            self.kill(survivor);
        }
        lost.iter().for_each(|pod| self.start(*pod));
        self.pause(secs(15))
    }

    /// Starts a voter whose data are beyond repair, while all others have long been down.
    fn damage_volume(&mut self) -> Checked {
        let voters = self.voter_ids();
        let damaged = voters.first().and_then(|id| self.pod_of(*id));
        let Some(damaged) = damaged.filter(|_| voters.len() >= 3) else { return Ok(()) };
        (0..self.count).for_each(|pod| self.kill(pod));
        self.run_for(secs(11))?;
        self.pods[damaged].volume.is_rejected = true;
        self.start(damaged);
        self.pause(secs(3))
    }

    fn mix_faults(&mut self) -> Checked {
        self.world.network.lost_ppm = [0, 0, 20_000, 200_000][self.plan.index(4)];
        for _ in 0..self.plan.between(3, 20) {
            let [pod, other] = [(); 2].map(|()| self.plan.index(self.count.min(ROLLED_MAX)));
            match self.plan.index(10) {
                0 | 1 => self.kill(pod),
                // One pod keeps its volume, because replicas that all forget create a new cluster.
                2 if pod > 0 => self.wipe(pod),
                3 => self.signal(pod),
                4 => drop(self.world.network.cuts.insert((pod, other))),
                5 => self.world.network.isolate(pod),
                6 => self.world.network.cuts.clear(),
                7 => {
                    let until = self.world.now + self.plan.duration(secs(1), secs(8));
                    self.pods[pod].process.iter_mut().for_each(|it| it.paused_until = until);
                    self.paused_until = self.paused_until.max(until);
                    self.world.line(|| format!("pod {pod} is paused until {until:?}"));
                }
                _ => (0..self.count).for_each(|pod| self.start(pod)),
            }
            let cuts = self.world.network.cuts.len();
            self.world.line(|| format!("{cuts} directions are cut"));
            let longest = [1, 3, 12][self.plan.index(3)];
            self.pause(secs(longest))?;
        }
        Ok(())
    }

    /// Stops a pod in order, starts it again, and waits until it is ready.
    fn restart(&mut self, pod: usize, is_wiped: bool) -> Checked {
        self.signal(pod);
        self.await_end(pod)?;
        if is_wiped {
            self.wipe(pod);
        }
        // An order that was left behind must not harm a cluster that works.
        self.pods[pod].volume.has_order = self.count >= 3 && self.plan.chance(50_000);
        self.pause(secs(2))?;
        self.start(pod);
        let is_ready = self.run_until(SETTLED_WITHIN, |platform| platform.pods[pod].is_ready())?;
        self.run_until(SETTLED_WITHIN, |platform| !platform.pods[pod].volume.has_order)?;
        Violation::unless(is_ready, "platform-roles", || format!("pod {pod} is not ready again"))
    }

    fn await_end(&mut self, pod: usize) -> Checked {
        let has_ended =
            self.run_until(secs(20), |platform| platform.pods[pod].process.is_none())?;
        Violation::unless(has_ended, "platform-roles", || format!("pod {pod} does not stop"))
    }

    fn store_voters(&mut self, voters: usize) -> Checked {
        self.world.line(|| format!("{voters} voters are wanted"));
        self.voters = voters;
        let value = vec![voters as u8].into();
        let put = Command::from(PutRequest { key: VOTERS_KEY.into(), value, ..Default::default() });
        for _ in 0..3 {
            self.run_until(secs(10), |platform| platform.leader().is_some())?;
            let leader = self.leader().and_then(|(pod, _)| self.pods[pod].process.as_ref());
            if let Some(id) = leader.map(|process| process.id) {
                self.with_member(id, |member, world| member.propose(None, &put, world));
            }
            self.run_for(Duration::from_millis(300))?;
        }
        Ok(())
    }

    fn draw_count(&mut self) -> usize {
        let most = if self.plan.chance(30_000) { PODS_MAX } else { 8 };
        1 + self.plan.index(most)
    }

    fn pause(&mut self, longest: Duration) -> Checked {
        let time = self.plan.duration(Duration::ZERO, longest);
        self.run_for(time)
    }
}

fn is_stopping(pod: &super::pods::Pod) -> bool {
    pod.process.as_ref().is_some_and(|process| process.is_signalled)
}

/// The time within which the wanted roles are reached, beyond the 25 s in which absent members are
/// replaced.
const SETTLED_WITHIN: Duration = Duration::from_secs(30);

/// The pods beyond these are clients, which add little to a fault.
const ROLLED_MAX: usize = 9;
