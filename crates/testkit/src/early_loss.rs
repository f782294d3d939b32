//! Lost disks in the first moments of a cluster.
//!
//! The checkers of a normal run know only one history, but members without data can begin another
//! one. So this is a separate small cluster: three members begin, accept writes, lose power
//! together, and restart, one or two of them with empty disks. The guarantees that remain for such
//! a cluster are checked here. In half of the runs no leader registers the members when it begins
//! the log, as earlier versions did; then the cluster does not know which disks are lost.

mod member;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::PutRequest;
use quorate_kv_api::protocol::Command;
use quorate_raft_node::core::{CoreError, Input};
use quorate_types::{Instant, MemberId};

use self::member::{LossMember, LossResponse, StepOutput};
use crate::rng::{MILLION, Purpose, Stream};
use crate::violation::Violation;

/// Runs the first moments of the cluster of a seed.
pub(crate) fn run(seed: u64) -> Result<(), Violation> {
    let mut cluster = LossCluster::new(seed);
    for slot in 0..MEMBERS {
        // One member may start late.
        let late = if slot == 0 && cluster.noise.chance(MILLION / 3) { LATE_MAX } else { MOMENT };
        cluster.begin(slot, late);
        cluster.later(MOMENT, LossEvent::Call(slot));
    }
    while cluster.acknowledged.is_empty() && cluster.now < Instant::ZERO + TIMEOUT {
        cluster.step()?;
    }
    cluster.run_for(Duration::ZERO, LATE_MAX)?;
    cluster.lose_power();
    let lost = 1 + cluster.noise.index(2);
    let kept = cluster.noise.index(MEMBERS);
    for slot in (0..MEMBERS).filter(|slot| *slot != kept).take(lost) {
        cluster.members[slot].lose_disk();
    }
    // Some members may not have begun yet.
    let without_data = cluster.members.iter().filter(|member| member.is_blank()).count();
    cluster.acknowledged.clear();
    for slot in 0..MEMBERS {
        cluster.begin(slot, LATE_MAX);
    }
    cluster.run_for(TIMEOUT, TIMEOUT)?;
    cluster.calls_until = cluster.now;
    cluster.run_for(TIMEOUT, TIMEOUT)?;
    cluster.check(without_data)
}

struct LossCluster {
    now: Instant,
    members: Vec<LossMember>,
    /// Scheduled events, by their times and unique numbers.
    queue: BTreeMap<(Instant, u64), LossEvent>,
    events: u64,
    /// Arrival time of the last message on each link.
    ways: BTreeMap<(usize, usize), Instant>,
    noise: Stream,
    /// Number of calls; each write has its own key.
    calls: u64,
    calls_until: Instant,
    /// Keys of the writes that were acknowledged since the members were last opened.
    acknowledged: BTreeSet<String>,
}

enum LossEvent {
    Open { slot: usize },
    Message { from: usize, to: usize, message: Bytes },
    Wake { slot: usize, incarnation: u64 },
    Keep { slot: usize, incarnation: u64 },
    Call(usize),
}

impl LossCluster {
    fn new(seed: u64) -> Self {
        let mut noise = Stream::new(seed, Purpose::EarlyLoss, 0, 0);
        let registers = noise.chance(MILLION / 2);
        Self {
            now: Instant::ZERO,
            members: (0..MEMBERS).map(|slot| LossMember::new(slot, registers)).collect(),
            queue: BTreeMap::new(),
            events: 0,
            ways: BTreeMap::new(),
            noise,
            calls: 0,
            calls_until: Instant::MAX,
            acknowledged: BTreeSet::new(),
        }
    }

    fn at(&mut self, at: Instant, event: LossEvent) {
        self.events += 1;
        self.queue.insert((at, self.events), event);
    }

    /// Schedules an event at a random time within `most`.
    fn later(&mut self, most: Duration, event: LossEvent) {
        let after = self.noise.duration(Duration::ZERO, most);
        self.at(self.now + after, event);
    }

    fn begin(&mut self, slot: usize, within: Duration) {
        self.later(within, LossEvent::Open { slot });
    }

    fn run_for(&mut self, least: Duration, most: Duration) -> Result<(), Violation> {
        let end = self.now + self.noise.duration(least, most);
        while self.now < end {
            self.step()?;
        }
        Ok(())
    }

    fn step(&mut self) -> Result<(), Violation> {
        let Some(((at, _), event)) = self.queue.pop_first() else {
            return Err(Violation::new("early-loss-run", "there are no more events".to_owned()));
        };
        self.now = at;
        match event {
            LossEvent::Open { slot } => {
                let seed = self.noise.draw();
                self.members[slot].open(seed, self.now)?;
                let incarnation = self.members[slot].incarnation;
                self.at(self.now, LossEvent::Keep { slot, incarnation });
                self.wake(slot)
            }
            LossEvent::Message { from, to, message } => {
                let from = id_of(from);
                self.input(to, Input::Message { from, message })
            }
            LossEvent::Wake { slot, incarnation }
                if self.members[slot].incarnation == incarnation =>
            {
                if self.members[slot].wakes_at == at {
                    self.members[slot].wakes_at = Instant::MAX;
                    return self.wake(slot);
                }
                Ok(())
            }
            LossEvent::Keep { slot, incarnation }
                if self.members[slot].incarnation == incarnation =>
            {
                for command in self.members[slot].keep_house(self.now)? {
                    self.propose(slot, None, command)?;
                }
                self.at(self.now + HOUSEKEEPING, LossEvent::Keep { slot, incarnation });
                Ok(())
            }
            LossEvent::Wake { .. } | LossEvent::Keep { .. } => Ok(()),
            LossEvent::Call(slot) => self.call(slot),
        }
    }

    fn call(&mut self, slot: usize) -> Result<(), Violation> {
        self.later(CALLS_WITHIN, LossEvent::Call(slot));
        if self.now >= self.calls_until {
            return Ok(());
        }
        self.calls += 1;
        let deadline = self.now + TIMEOUT;
        if self.calls.is_multiple_of(2) {
            return self.input(slot, Input::Read { ticket: None, deadline, by_clock: false });
        }
        let key = format!("{:06}", self.calls);
        let command = Command::from(PutRequest::new(key.clone(), "v"));
        self.propose(slot, Some(key), command)
    }

    fn propose(
        &mut self,
        slot: usize,
        ticket: Option<String>,
        command: Command,
    ) -> Result<(), Violation> {
        let payload = command.to_payload();
        let deadline = self.now + TIMEOUT;
        self.input(slot, Input::Propose { ticket, payload, deadline })
    }

    fn input(
        &mut self,
        slot: usize,
        input: Input<Option<String>, LossResponse>,
    ) -> Result<(), Violation> {
        let handled = self.members[slot].handle(input, self.now);
        self.unless_stopped(slot, handled)?;
        self.wake(slot)
    }

    /// Executes the output of a member until there is none left.
    fn wake(&mut self, slot: usize) -> Result<(), Violation> {
        let worked = self.members[slot].work(self.now);
        let done = match worked {
            Ok(done) => done?,
            Err(error) => return self.unless_stopped(slot, Err(error)),
        };
        let StepOutput { messages, acknowledged, reads, deadline } = done;
        for (to, message) in messages {
            self.send(slot, to, message);
        }
        self.acknowledged.extend(acknowledged);
        if reads > 0 {
            self.check_read(slot)?;
        }
        let deadline = deadline.unwrap_or(Instant::MAX).max(self.now + TICK);
        let member = &mut self.members[slot];
        if deadline < member.wakes_at {
            member.wakes_at = deadline;
            let incarnation = member.incarnation;
            self.at(deadline, LossEvent::Wake { slot, incarnation });
        }
        Ok(())
    }

    /// Checks that a member only stops because data was lost.
    fn unless_stopped(
        &mut self,
        slot: usize,
        result: Result<(), CoreError>,
    ) -> Result<(), Violation> {
        let Err(error) = result else { return Ok(()) };
        let is_due = self.members.iter().any(|member| member.has_lost_disk);
        Violation::unless(is_due, "core-error", || format!("member {}: {error}", slot + 1))?;
        self.members[slot].stop();
        Ok(())
    }

    fn send(&mut self, from: usize, to: MemberId, message: Bytes) {
        let to = slot_of(to);
        let delay = self.noise.long_tail(Duration::from_micros(50), Duration::from_millis(20));
        let way = self.ways.entry((from, to)).or_default();
        *way = (*way + TICK / 1_000).max(self.now + delay);
        let at = *way;
        self.at(at, LossEvent::Message { from, to, message });
    }

    /// Turns off all members at once. Messages in flight are lost, too.
    fn lose_power(&mut self) {
        self.members.iter_mut().for_each(LossMember::lose_power);
        self.queue.retain(|_, event| matches!(event, LossEvent::Call(_)));
    }

    /// Checks that a member that serves a read knows no higher commit index than the end of its
    /// leader's log. (If another history is longer, and was written in the same terms, no member
    /// can detect it.)
    fn check_read(&self, slot: usize) -> Result<(), Violation> {
        let member = &self.members[slot];
        let Some(leader) = member.leader().filter(|leader| *leader != id_of(slot)) else {
            return Ok(());
        };
        let committed = member.committed;
        let last = self.members[slot_of(leader)].last();
        Violation::unless(last.is_none_or(|last| committed <= last), "read-of-cluster", || {
            let slot = slot + 1;
            format!(
                "member {slot} reads what it has committed up to {committed}, its leader {last:?}"
            )
        })
    }

    /// Checks that writes acknowledged since the disks were lost exist, if there is a leader. If a
    /// quorum began without data, it may outvote the members that kept theirs.
    fn check(&self, without_data: usize) -> Result<(), Violation> {
        let leaders = self.members.iter().filter(|member| member.leads());
        let Some(leader) = leaders.max_by_key(|member| member.term()) else { return Ok(()) };
        let held = leader.keys()?;
        let missing = self.acknowledged.difference(&held).next();
        let is_there = missing.is_none() || without_data > MEMBERS / 2;
        Violation::unless(is_there, "acknowledged-exists", || {
            format!("{missing:?} was written after a member lost its disk, and is missing")
        })
    }
}

fn id_of(slot: usize) -> MemberId {
    MemberId::new(slot as u64 + 1)
}

fn slot_of(id: MemberId) -> usize {
    usize::try_from(id.get() - 1).unwrap_or(usize::MAX)
}

const MEMBERS: usize = 3;

/// Shortest time until a member is woken again.
const TICK: Duration = Duration::from_millis(1);

/// Largest difference between the start times of members that are started together.
const MOMENT: Duration = Duration::from_millis(50);

/// Latest start of a member, and latest loss of disks after the first write.
const LATE_MAX: Duration = Duration::from_millis(1_500);

/// Time limit that is longer than any election.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Longest time between two calls of the client of a member.
const CALLS_WITHIN: Duration = Duration::from_millis(60);

/// Interval of the background maintenance of members.
const HOUSEKEEPING: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acknowledgements_after_lost_disks_hold() {
        for seed in crate::sampling::seeds(0..200) {
            run(seed).unwrap_or_else(|violation| panic!("seed {seed}: {violation:?}"));
        }
    }
}
