//! The network between members: delay, loss, duplicates, cuts, and delayed messages.

pub(crate) mod raft_fields;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::Instant;

use crate::counts::{Counts, FaultKind};
use crate::plan::{CutMode, DelayShape, Network, Plan};
use crate::rng::{Purpose, Stream, nanos};

/// The links of a run.
#[derive(Debug)]
pub(crate) struct Links {
    members: usize,
    links: Vec<Link>,
}

#[derive(Debug, Default)]
struct Link {
    /// Counts messages, so that the noise of each depends on nothing else.
    sent: u64,
    /// Number of faults that cut the link.
    cuts: u32,
    /// Number of faults that hold back its messages.
    holds: u32,
    held: Vec<Bytes>,
    /// Arrival time of the last message in order.
    last: Instant,
    /// Latest arrival time of all messages so far.
    latest: Instant,
    /// Time when the link has transmitted its queue.
    busy: Instant,
    /// Time until which the connection is closed because of a damaged frame.
    closed: Instant,
    /// Copies that arrive after one end of the link has restarted.
    stale: VecDeque<Bytes>,
    /// Recent messages with their send times.
    recent: VecDeque<(Instant, Bytes)>,
    /// Whether its faults are over.
    healed: bool,
}

/// The fate of a message.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct MessageFate {
    /// Arrival times of the message and of its copy.
    pub(crate) arrivals: [Option<Instant>; 2],
    /// Whether the sender is notified that it was lost.
    pub(crate) noticed: bool,
}

impl MessageFate {
    fn lost(noticed: bool) -> Self {
        Self { arrivals: [None, None], noticed }
    }
}

impl Links {
    pub(crate) fn new(members: usize) -> Self {
        let links = (0..members * members).map(|_| Link::default()).collect();
        Self { members, links }
    }

    fn link(&mut self, from: usize, to: usize) -> &mut Link {
        &mut self.links[from * self.members + to]
    }

    /// Determines the fate of the next message of a link.
    pub(crate) fn route(
        &mut self,
        plan: &Plan,
        (from, to): (usize, usize),
        bytes: &Bytes,
        now: Instant,
        counts: &mut Counts,
    ) -> MessageFate {
        let entity = (from * self.members + to) as u64;
        let network = &plan.network;
        let link = self.link(from, to);
        link.sent += 1;
        let mut noise = Stream::new(plan.seed, Purpose::Link, entity, link.sent);
        if link.holds > 0 {
            counts.note(FaultKind::MessageHeld);
            link.held.push(bytes.clone());
            return MessageFate::default();
        }
        if link.cuts > 0 {
            counts.note(FaultKind::MessageCut);
            return MessageFate::lost(noise.chance(network.noticed_ppm));
        }
        if link.healed {
            let delay = noise.duration(network.delay_min, network.delay_min * 4);
            return MessageFate { arrivals: [Some(now + delay), None], noticed: false };
        }
        link.keep_recent(now, bytes);
        link.disturb(network, noise, bytes, now, counts)
    }

    /// Returns the messages sent to a member since then, link by link and in order: sender and
    /// message.
    pub(crate) fn recent(&self, to: usize, since: Instant) -> Vec<(usize, Bytes)> {
        let mut recent = Vec::new();
        for from in 0..self.members {
            let link = &self.links[from * self.members + to];
            let late = link.recent.iter().filter(|(sent, _)| *sent >= since);
            recent.extend(late.map(|(_, bytes)| (from, bytes.clone())));
        }
        recent
    }

    /// Returns whether a link is cut.
    pub(crate) fn is_cut(&mut self, from: usize, to: usize) -> bool {
        let link = self.link(from, to);
        link.cuts + link.holds > 0
    }

    /// Cuts a link, or holds back its messages.
    pub(crate) fn cut(&mut self, from: usize, to: usize, mode: CutMode) {
        let link = self.link(from, to);
        match mode {
            CutMode::Drop => link.cuts += 1,
            CutMode::Hold | CutMode::Shuffle => link.holds += 1,
        }
    }

    /// Removes one cut. Returns the held messages once no fault holds them back.
    pub(crate) fn mend(&mut self, from: usize, to: usize, mode: CutMode) -> Vec<Bytes> {
        let link = self.link(from, to);
        match mode {
            CutMode::Drop => link.cuts = link.cuts.saturating_sub(1),
            CutMode::Hold | CutMode::Shuffle => link.holds = link.holds.saturating_sub(1),
        }
        if link.holds == 0 { std::mem::take(&mut link.held) } else { Vec::new() }
    }

    /// Turns off all faults of all links, or turns them on again.
    pub(crate) fn set_calm(&mut self, calm: bool) {
        self.links.iter_mut().for_each(|link| link.healed = calm);
    }

    /// Returns copies of messages that a restarted member sent or should have received in earlier
    /// incarnations: sender, receiver and message.
    pub(crate) fn take_stale(&mut self, slot: usize) -> Vec<(usize, usize, Bytes)> {
        let mut taken = Vec::new();
        for other in 0..self.members {
            for (from, to) in [(slot, other), (other, slot)] {
                let stale = std::mem::take(&mut self.link(from, to).stale);
                taken.extend(stale.into_iter().map(|bytes| (from, to, bytes)));
            }
        }
        taken
    }

    /// Ends all noise and all cuts of a link. Held messages are lost, like those of a closed
    /// connection.
    pub(crate) fn heal(&mut self, from: usize, to: usize) {
        let link = self.link(from, to);
        let sent = link.sent;
        let latest = link.latest;
        *link = Link { sent, latest, healed: true, ..Link::default() };
    }
}

impl Link {
    /// Returns the fate of a message on a link with faults. The random draws for one fault never
    /// depend on another, so that each can be turned off alone.
    fn disturb(
        &mut self,
        network: &Network,
        mut noise: Stream,
        bytes: &Bytes,
        now: Instant,
        counts: &mut Counts,
    ) -> MessageFate {
        let lost = noise.chance(network.lost_ppm);
        let slow = noise.chance(network.slow_ppm);
        let delay = delay(network, slow, &mut noise);
        let doubled = noise.chance(network.doubled_ppm);
        let late = noise.chance(network.late_copy_ppm);
        let copy_max = if late { SLOW_MAX } else { network.delay_max };
        let copy = now + noise.duration(network.delay_min, copy_max);
        let damaged = noise.chance(network.damaged_ppm);
        let misreported = noise.chance(network.misreported_ppm);
        let stale = noise.chance(network.stale_ppm);
        let down = noise.duration(Duration::ZERO, RECONNECT_MAX);
        if lost {
            counts.note(FaultKind::MessageLost);
            return MessageFate::lost(false);
        }
        if damaged {
            counts.note(FaultKind::FrameDamaged);
            self.closed = self.closed.max(now + down);
            return MessageFate::lost(true);
        }
        if now < self.closed {
            return MessageFate::lost(false);
        }
        let Some(queued) = self.queue(network, bytes.len(), now) else {
            counts.note(FaultKind::QueueOverflow);
            return MessageFate::lost(false);
        };
        if queued > Duration::ZERO {
            counts.note(FaultKind::MessageQueued);
        }
        if stale {
            self.keep_stale(bytes);
        }
        let mut arrival = now + queued + delay;
        if slow {
            counts.note(FaultKind::MessageSlow);
        } else if network.in_order {
            arrival = self.last.max(arrival) + Duration::from_nanos(1);
            self.last = arrival;
        }
        if arrival < self.latest {
            counts.note(FaultKind::MessageOvertaken);
        }
        self.latest = self.latest.max(arrival);
        if doubled {
            counts.note(FaultKind::MessageDoubled);
            if late {
                counts.note(FaultKind::CopyLate);
            }
        }
        if misreported {
            counts.note(FaultKind::Misreport);
        }
        MessageFate { arrivals: [Some(arrival), doubled.then_some(copy)], noticed: misreported }
    }

    /// Returns how long a message waits for those before it; `None` if it is dropped because the
    /// queue is full.
    fn queue(&mut self, network: &Network, size: usize, now: Instant) -> Option<Duration> {
        if network.bandwidth == 0 {
            return Some(Duration::ZERO);
        }
        let begins = self.busy.max(now);
        let waiting = u128::from(nanos(begins - now)) * u128::from(network.bandwidth) / SECOND;
        if waiting > u128::from(network.queue_size) {
            return None;
        }
        let took = size as u128 * SECOND / u128::from(network.bandwidth);
        self.busy = begins + Duration::from_nanos(u64::try_from(took).unwrap_or(u64::MAX));
        Some(begins - now)
    }

    fn keep_recent(&mut self, now: Instant, bytes: &Bytes) {
        if self.recent.len() >= RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back((now, bytes.clone()));
    }

    fn keep_stale(&mut self, bytes: &Bytes) {
        if self.stale.len() >= STALE_MAX {
            self.stale.pop_front();
        }
        self.stale.push_back(bytes.clone());
    }
}

fn delay(network: &Network, slow: bool, noise: &mut Stream) -> Duration {
    let first = network.delay_min;
    let last = network.delay_max;
    if slow {
        return noise.duration(last, SLOW_MAX.max(last));
    }
    match network.delay_shape {
        DelayShape::Uniform => noise.duration(first, last),
        DelayShape::Exponential => first + noise.exponential((last - first) / 8).min(last),
    }
}

/// Largest number of messages of a link that can be repeated at a time.
const RECENT_MAX: usize = 64;

/// Much longer than every election timeout.
pub(crate) const SLOW_MAX: Duration = Duration::from_secs(6);

/// Longest time for a new connection.
const RECONNECT_MAX: Duration = Duration::from_millis(50);

/// Number of copies that a link keeps for later incarnations of its ends: the newest ones.
const STALE_MAX: usize = 16;

const SECOND: u128 = 1_000_000_000;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runner::Options;

    fn plan() -> Plan {
        let mut plan = Plan::from_seed(3, &Options { members: Some(3), ..Options::default() });
        plan.network.lost_ppm = 100_000;
        plan.network.doubled_ppm = 100_000;
        plan
    }

    fn routes(links: &mut Links, plan: &Plan, count: usize) -> (Vec<MessageFate>, Counts) {
        let bytes = Bytes::from_static(b"message");
        let mut counts = Counts::default();
        let mut route = |_| links.route(plan, (0, 1), &bytes, Instant::ZERO, &mut counts);
        ((0..count).map(&mut route).collect(), counts)
    }

    #[test]
    fn the_noise_of_a_message_depends_only_on_its_number() {
        let plan = plan();
        let fates = |cut: bool| {
            let mut links = Links::new(3);
            if cut {
                links.cut(0, 2, CutMode::Drop);
            }
            let bytes = Bytes::from_static(b"m");
            links.route(&plan, (0, 2), &bytes, Instant::ZERO, &mut Counts::default());
            routes(&mut links, &plan, 50).0
        };
        assert_eq!(fates(true), fates(false));
    }

    #[test]
    fn turning_off_one_fault_does_not_change_the_others() {
        let whole = plan();
        let mut part = plan();
        part.network.lost_ppm = 0;
        let (whole, _) = routes(&mut Links::new(3), &whole, 200);
        let (part, _) = routes(&mut Links::new(3), &part, 200);
        let both = whole.iter().zip(&part).filter(|(whole, _)| whole.arrivals[0].is_some());
        let copies = |fate: &MessageFate| fate.arrivals[1].is_some();
        assert!(both.clone().all(|(whole, part)| copies(whole) == copies(part)));
        assert!(both.count() < 200);
    }

    #[test]
    fn held_messages_are_released_when_the_last_hold_ends() {
        let plan = plan();
        let mut links = Links::new(3);
        links.cut(0, 1, CutMode::Hold);
        links.cut(0, 1, CutMode::Shuffle);
        let (fates, counts) = routes(&mut links, &plan, 1);
        assert_eq!(
            (fates, counts.fault(FaultKind::MessageHeld)),
            (vec![MessageFate::default()], 1)
        );
        assert!(links.is_cut(0, 1) && !links.is_cut(1, 0));
        assert!(links.mend(0, 1, CutMode::Hold).is_empty());
        assert_eq!(links.mend(0, 1, CutMode::Shuffle), [Bytes::from_static(b"message")]);
    }

    #[test]
    fn a_link_with_a_bandwidth_queues_and_then_loses() {
        let mut plan = plan();
        (plan.network.bandwidth, plan.network.queue_size) = (1_000, 70);
        (plan.network.lost_ppm, plan.network.damaged_ppm) = (0, 0);
        let (fates, counts) = routes(&mut Links::new(3), &plan, 20);
        // Seven bytes each: ten of them fit into the queue behind the one in transmission.
        assert_eq!(counts.fault(FaultKind::QueueOverflow), 9);
        assert_eq!(counts.fault(FaultKind::MessageQueued), 10);
        let last = fates[10].arrivals[0].expect("it fits");
        assert!(last >= Instant::ZERO + Duration::from_millis(70), "{last:?}");
    }

    #[test]
    fn a_damaged_frame_closes_the_connection() {
        let mut plan = plan();
        plan.network = Network { lost_ppm: 0, damaged_ppm: 200_000, ..plan.network };
        let (fates, counts) = routes(&mut Links::new(3), &plan, 50);
        assert!(counts.fault(FaultKind::FrameDamaged) > 0);
        let damaged = fates.iter().position(|fate| fate.arrivals[0].is_none()).expect("one is");
        assert!(fates[damaged].noticed);
        assert_eq!(fates[damaged + 1].arrivals, [None, None]);
    }

    #[test]
    fn stale_copies_arrive_after_a_restart_of_either_end() {
        let mut plan = plan();
        (plan.network.stale_ppm, plan.network.lost_ppm) = (crate::rng::MILLION, 0);
        (plan.network.damaged_ppm, plan.network.bandwidth) = (0, 0);
        let mut links = Links::new(3);
        routes(&mut links, &plan, 20);
        assert_eq!(links.take_stale(2), []);
        assert_eq!(links.take_stale(1).len(), STALE_MAX);
        assert_eq!(links.take_stale(0), []);
    }

    #[test]
    fn a_healed_link_delivers_all_messages_quickly() {
        let plan = plan();
        let mut links = Links::new(3);
        links.cut(0, 1, CutMode::Drop);
        links.heal(0, 1);
        let (fates, _) = routes(&mut links, &plan, 50);
        let soon = Instant::ZERO + plan.network.delay_min * 4;
        assert!(fates.iter().all(|fate| fate.arrivals[0].is_some_and(|at| at <= soon)));
    }
}
