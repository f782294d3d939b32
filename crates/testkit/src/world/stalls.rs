//! Faults that are aimed at the application: an actor stands still while it holds a lock, until its
//! lease has expired and other actors have had time to use the lock. Its member keeps running.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::World;
use super::holders::{ResponseKind, contends};
use crate::actors::stage::{ActorOp, CallKind};
use crate::counts::FaultKind;
use crate::exemptions::Exemption;
use crate::plan::{Fault, Target};
use crate::rng::{MILLION, Purpose, Stream};
use crate::violation::Violation;
use crate::world::queue::Event;

/// The stalls of a run. Actors are given by their positions among the parts.
#[derive(Default)]
pub(super) struct Stalls {
    /// Faults that wait for their moment: the position of each in the plan, and its member.
    armed: Vec<(usize, usize)>,
    /// The actors that stand still.
    present: BTreeMap<usize, Stall>,
    /// The actors that have read under a lock, and have not written since.
    readers: BTreeSet<usize>,
    /// Counts the moments at which each actor could have been stalled; selects the noise.
    moments: BTreeMap<usize, u64>,
}

struct Stall {
    /// Position of the fault in the plan.
    fault: usize,
    /// How long the stall goes on after the locks are gone; `None` once they are.
    linger: Option<Duration>,
    /// The requests that the actor has made and that were not sent yet.
    asks: Vec<ActorOp>,
    /// The turns of the actor and the steps of its tasks that are overdue.
    events: Vec<Event>,
}

/// A moment at which an application relies on a lock.
#[derive(Clone, Copy)]
enum StallPoint {
    Locked,
    Read,
    /// After every check that the application can make before a write.
    Writing,
}

impl Stalls {
    pub(super) fn is_any(&self) -> bool {
        !self.present.is_empty()
    }

    /// Keeps an event of an actor until the end of its stall; returns whether it is stalled.
    pub(super) fn defers(&mut self, actor: usize, event: Event) -> bool {
        self.present.get_mut(&actor).map(|stall| stall.events.push(event)).is_some()
    }

    /// Keeps a request of a stalled actor; returns every other ask.
    pub(super) fn pass(&mut self, actor: usize, ask: ActorOp) -> Option<ActorOp> {
        match self.present.get_mut(&actor) {
            Some(stall) if matches!(ask, ActorOp::Request { .. }) => {
                stall.asks.push(ask);
                None
            }
            _ => Some(ask),
        }
    }
}

impl World<'_> {
    /// Lets the fault at `index` of the plan wait for an actor of a member that holds a lock.
    pub(super) fn arm_stall(&mut self, index: usize, target: Target) {
        let member = self.target(target);
        self.stalls.armed.extend(member.map(|member| (index, member)));
    }

    /// Returns whether an actor of a member is stalled.
    pub(super) fn has_stalled_actor(&self, member: usize) -> bool {
        let Some(players) = &self.players else { return false };
        self.stalls.present.keys().any(|actor| players.cast.node(*actor) == member)
    }

    /// Returns whether a fault would end the process of a stalled actor. It is left out then: few
    /// members survive a whole lease, and an actor whose member has crashed can do no more harm.
    pub(super) fn would_end_stall(&self, fault: &Fault) -> bool {
        Exemption::StalledActor.applies(match fault {
            Fault::CrashAll { .. } => self.stalls.is_any(),
            Fault::Crash { target, .. }
            | Fault::CrashAt { target, .. }
            | Fault::CrashLoop { target, .. }
            | Fault::Reopen { target, .. }
            | Fault::DiskFailure { target, .. }
            | Fault::LoseDisk { target, .. } => {
                self.target(*target).is_some_and(|member| self.has_stalled_actor(member))
            }
            _ => false,
        })
    }

    /// Follows an actor's turn, which has made `asks`, and stalls the actor if a fault waits for
    /// that.
    pub(super) fn aim_at(&mut self, actor: usize, asks: &[ActorOp]) {
        let Some(players) = &self.players else { return };
        let member = players.cast.node(actor);
        let is_playing = players.cast.unfinished().contains(&actor);
        let Some(moment) = self.moment_of(actor, asks).filter(|_| is_playing) else { return };
        let armed = self.stalls.armed.iter().position(|(_, armed)| *armed == member);
        let (Some(armed), Some(ttl), None) = (armed, self.longest_ttl(actor), &self.recovery)
        else {
            return;
        };
        let counter = self.stalls.moments.entry(actor).or_default();
        *counter += 1;
        let mut noise = Stream::new(self.plan.seed, Purpose::Turn, NOISE + actor as u64, *counter);
        // Not always the first moment, or an actor that takes its lock once would only stall there.
        let (chance, when) = match moment {
            StallPoint::Locked => (MILLION / 4, "after it took a lock"),
            StallPoint::Read => (MILLION * 2 / 3, "after a read"),
            StallPoint::Writing => (MILLION * 2 / 3, "before a write"),
        };
        if !noise.chance(chance) {
            return;
        }
        let (fault, _) = self.stalls.armed.remove(armed);
        let linger = Some(noise.long_tail(LINGER_MIN, LINGER_MAX));
        let stall = Stall { fault, linger, asks: Vec::new(), events: Vec::new() };
        self.stalls.present.insert(actor, stall);
        self.members[member].crash_at.clear();
        self.counts.note(FaultKind::ActorStalled);
        let name = self.players.as_ref().map_or("", |players| players.cast.name(actor));
        let text = format!("{name} of member {} stalls {when}", member + 1);
        self.trace.line(self.now, || text.clone());
        self.recorder.fault_as(self.now, fault, text);
        self.queue.push(self.now + ttl * 2 + OVERDUE_MAX, Event::StallEnd { member, actor, fault });
    }

    /// Records the locks that an actor holds after its turn, and returns how it relies on them.
    fn moment_of(&mut self, actor: usize, asks: &[ActorOp]) -> Option<StallPoint> {
        let requests = asks.iter().filter_map(|ask| match ask {
            ActorOp::Request { request, .. } if !request.needs_users() => Some(request),
            _ => None,
        });
        let requests: Vec<&CallKind> = requests.collect();
        let received = self.holders.take_response(actor);
        let model = self.applied.model();
        let new = received.map_or(0, |_| self.holders.note_locks(actor, model, &requests));
        self.counts.locks_held += new;
        let is_in_use = |key: &[u8]| !requests.iter().any(|request| contends(request, key));
        let holds = self.holders.locks_of(actor).any(|(key, _)| is_in_use(key));
        let writes = requests.iter().any(|request| matches!(request, CallKind::Command(_)));
        let reads = received == Some(ResponseKind::Read);
        let had_read = self.stalls.readers.remove(&actor);
        if holds && !writes && (reads || had_read) {
            self.stalls.readers.insert(actor);
        }
        match (holds, new > 0, reads, writes && had_read) {
            (true, true, _, _) => Some(StallPoint::Locked),
            (true, _, true, _) => Some(StallPoint::Read),
            (true, _, _, true) => Some(StallPoint::Writing),
            _ => None,
        }
    }

    /// Returns the longest time to live of an actor's locks that a stall can outlast.
    fn longest_ttl(&self, actor: usize) -> Option<Duration> {
        self.holders.locks_of(actor).map(|(_, ttl)| ttl).filter(|ttl| *ttl <= TTL_MAX).max()
    }

    /// Counts the locks that were lost, and schedules the end of stalls that have outlasted theirs.
    pub(super) fn note_lost_locks(&mut self) {
        let Some(players) = &self.players else { return };
        for (actor, key) in self.holders.take_lost(self.applied.model()) {
            self.counts.locks_lost += u64::from(players.cast.stage.waiting(actor).is_some());
            if let Some(stall) = self.stalls.present.get(&actor) {
                self.recorder.lock_lost(self.now, stall.fault, &key);
            }
        }
        let stalled = self.stalls.present.keys().copied();
        let done: Vec<usize> = stalled.filter(|actor| self.longest_ttl(*actor).is_none()).collect();
        for actor in done {
            let Some(stall) = self.stalls.present.get_mut(&actor) else { continue };
            let Some(linger) = stall.linger.take() else { continue };
            let member = players.cast.node(actor);
            self.queue
                .push(self.now + linger, Event::StallEnd { member, actor, fault: stall.fault });
        }
    }

    /// Lets an actor continue, unless the stall of this fault has ended already.
    pub(super) fn end_stall(&mut self, actor: usize, fault: usize) -> Result<(), Violation> {
        if self.stalls.present.get(&actor).is_none_or(|stall| stall.fault != fault) {
            return Ok(());
        }
        let Some(stall) = self.stalls.present.remove(&actor) else { return Ok(()) };
        self.recorder.fault_end(self.now, fault);
        stall.events.into_iter().for_each(|event| self.queue.push(self.now, event));
        self.execute_asks_of(actor, stall.asks)
    }
}

/// First entity of the noise of stalls; lower ones are the wake-up times of actors.
const NOISE: u64 = 1 << 32;

/// Shortest time that other actors get with a lost lock before its former holder continues.
const LINGER_MIN: Duration = Duration::from_millis(250);

/// The longest such time.
const LINGER_MAX: Duration = Duration::from_secs(8);

/// Longest lease that a stall outlasts: each second of it costs the simulation of a second.
const TTL_MAX: Duration = Duration::from_mins(10);

/// Time after twice the time to live at which a stall ends in any case: every new leader extends a
/// lease, and another actor may renew it.
const OVERDUE_MAX: Duration = Duration::from_secs(20);
