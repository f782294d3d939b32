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

use self::member::{Done, Member, Response};
use crate::rng::{MILLION, Purpose, Stream};
use crate::violation::Violation;

/// Runs the first moments of the cluster of a seed.
pub(crate) fn run(seed: u64) -> Result<(), Violation> {
    let mut cluster = Cluster::new(seed);
    for place in 0..MEMBERS {
        // One member may start late.
        let late = if place == 0 && cluster.noise.chance(MILLION / 3) { LATE_MAX } else { MOMENT };
        cluster.begin(place, late);
        cluster.later(MOMENT, Event::Call(place));
    }
    while cluster.acknowledged.is_empty() && cluster.now < Instant::ZERO + PATIENCE {
        cluster.step()?;
    }
    cluster.run_for(Duration::ZERO, LATE_MAX)?;
    cluster.lose_power();
    let lost = 1 + cluster.noise.place(2);
    let kept = cluster.noise.place(MEMBERS);
    for place in (0..MEMBERS).filter(|place| *place != kept).take(lost) {
        cluster.members[place].lose_disk();
    }
    // Some members may not have begun yet.
    let without_data = cluster.members.iter().filter(|member| member.is_blank()).count();
    cluster.acknowledged.clear();
    for place in 0..MEMBERS {
        cluster.begin(place, LATE_MAX);
    }
    cluster.run_for(PATIENCE, PATIENCE)?;
    cluster.calls_until = cluster.now;
    cluster.run_for(PATIENCE, PATIENCE)?;
    cluster.check(without_data)
}

struct Cluster {
    now: Instant,
    members: Vec<Member>,
    /// Scheduled events, by their times and unique numbers.
    queue: BTreeMap<(Instant, u64), Event>,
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

enum Event {
    Open { place: usize },
    Message { from: usize, to: usize, message: Bytes },
    Wake { place: usize, life: u64 },
    Keep { place: usize, life: u64 },
    Call(usize),
}

impl Cluster {
    fn new(seed: u64) -> Self {
        let mut noise = Stream::new(seed, Purpose::EarlyLoss, 0, 0);
        let registers = noise.chance(MILLION / 2);
        Self {
            now: Instant::ZERO,
            members: (0..MEMBERS).map(|place| Member::new(place, registers)).collect(),
            queue: BTreeMap::new(),
            events: 0,
            ways: BTreeMap::new(),
            noise,
            calls: 0,
            calls_until: Instant::MAX,
            acknowledged: BTreeSet::new(),
        }
    }

    fn at(&mut self, at: Instant, event: Event) {
        self.events += 1;
        self.queue.insert((at, self.events), event);
    }

    /// Schedules an event at a random time within `most`.
    fn later(&mut self, most: Duration, event: Event) {
        let after = self.noise.duration(Duration::ZERO, most);
        self.at(self.now + after, event);
    }

    fn begin(&mut self, place: usize, within: Duration) {
        self.later(within, Event::Open { place });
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
            Event::Open { place } => {
                let seed = self.noise.draw();
                self.members[place].open(seed, self.now)?;
                let life = self.members[place].life;
                self.at(self.now, Event::Keep { place, life });
                self.wake(place)
            }
            Event::Message { from, to, message } => {
                let from = id_of(from);
                self.input(to, Input::Message { from, message })
            }
            Event::Wake { place, life } if self.members[place].life == life => {
                if self.members[place].wakes_at == at {
                    self.members[place].wakes_at = Instant::MAX;
                    return self.wake(place);
                }
                Ok(())
            }
            Event::Keep { place, life } if self.members[place].life == life => {
                for command in self.members[place].keep_house(self.now)? {
                    self.propose(place, None, command)?;
                }
                self.at(self.now + HOUSEKEEPING, Event::Keep { place, life });
                Ok(())
            }
            Event::Wake { .. } | Event::Keep { .. } => Ok(()),
            Event::Call(place) => self.call(place),
        }
    }

    fn call(&mut self, place: usize) -> Result<(), Violation> {
        self.later(CALLS_WITHIN, Event::Call(place));
        if self.now >= self.calls_until {
            return Ok(());
        }
        self.calls += 1;
        let deadline = self.now + PATIENCE;
        if self.calls.is_multiple_of(2) {
            return self.input(place, Input::Read { ticket: None, deadline, by_clock: false });
        }
        let key = format!("{:06}", self.calls);
        let command = Command::from(PutRequest::new(key.clone(), "v"));
        self.propose(place, Some(key), command)
    }

    fn propose(
        &mut self,
        place: usize,
        ticket: Option<String>,
        command: Command,
    ) -> Result<(), Violation> {
        let payload = command.to_payload();
        let deadline = self.now + PATIENCE;
        self.input(place, Input::Propose { ticket, payload, deadline })
    }

    fn input(
        &mut self,
        place: usize,
        input: Input<Option<String>, Response>,
    ) -> Result<(), Violation> {
        let handled = self.members[place].handle(input, self.now);
        self.unless_stopped(place, handled)?;
        self.wake(place)
    }

    /// Executes the output of a member until there is none left.
    fn wake(&mut self, place: usize) -> Result<(), Violation> {
        let worked = self.members[place].work(self.now);
        let done = match worked {
            Ok(done) => done?,
            Err(error) => return self.unless_stopped(place, Err(error)),
        };
        let Done { messages, answered, reads, deadline } = done;
        for (to, message) in messages {
            self.send(place, to, message);
        }
        self.acknowledged.extend(answered);
        if reads > 0 {
            self.check_read(place)?;
        }
        let deadline = deadline.unwrap_or(Instant::MAX).max(self.now + TICK);
        let member = &mut self.members[place];
        if deadline < member.wakes_at {
            member.wakes_at = deadline;
            let life = member.life;
            self.at(deadline, Event::Wake { place, life });
        }
        Ok(())
    }

    /// Checks that a member only stops because data was lost.
    fn unless_stopped(
        &mut self,
        place: usize,
        result: Result<(), CoreError>,
    ) -> Result<(), Violation> {
        let Err(error) = result else { return Ok(()) };
        let is_due = self.members.iter().any(|member| member.has_lost_disk);
        Violation::unless(is_due, "core-error", || format!("member {}: {error}", place + 1))?;
        self.members[place].stop();
        Ok(())
    }

    fn send(&mut self, from: usize, to: MemberId, message: Bytes) {
        let to = place_of(to);
        let delay = self.noise.long_tail(Duration::from_micros(50), Duration::from_millis(20));
        let way = self.ways.entry((from, to)).or_default();
        *way = (*way + TICK / 1_000).max(self.now + delay);
        let at = *way;
        self.at(at, Event::Message { from, to, message });
    }

    /// Turns off all members at once. Messages in flight are lost, too.
    fn lose_power(&mut self) {
        self.members.iter_mut().for_each(Member::lose_power);
        self.queue.retain(|_, event| matches!(event, Event::Call(_)));
    }

    /// Checks that a member that serves a read knows no higher commit index than the end of its
    /// leader's log. (If another history is longer, and was written in the same terms, no member
    /// can detect it.)
    fn check_read(&self, place: usize) -> Result<(), Violation> {
        let member = &self.members[place];
        let Some(leader) = member.leader().filter(|leader| *leader != id_of(place)) else {
            return Ok(());
        };
        let committed = member.committed;
        let last = self.members[place_of(leader)].last();
        Violation::unless(last.is_none_or(|last| committed <= last), "read-of-cluster", || {
            let place = place + 1;
            format!(
                "member {place} reads what it has committed up to {committed}, its leader {last:?}"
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

fn id_of(place: usize) -> MemberId {
    MemberId::new(place as u64 + 1)
}

fn place_of(id: MemberId) -> usize {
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
const PATIENCE: Duration = Duration::from_secs(5);

/// Longest time between two calls of the client of a member.
const CALLS_WITHIN: Duration = Duration::from_millis(60);

/// Interval of the background maintenance of members.
const HOUSEKEEPING: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acknowledgements_after_lost_disks_hold() {
        for seed in 0..200 {
            run(seed).unwrap_or_else(|violation| panic!("seed {seed}: {violation:?}"));
        }
    }
}
