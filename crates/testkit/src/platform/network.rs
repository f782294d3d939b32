//! The queue of events, and the links between pods.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use quorate_raft_node::core::{Input, SnapshotEnd};
use quorate_types::{ClusterId, Instant, MemberId};

use super::member::{CoreInput, SnapshotCopy};
use super::{Checked, ELECTION_TIMEOUT, PODS_MAX, Platform, Surroundings};

/// A pod and one of its starts.
pub(super) type ProcessId = (usize, u64);

pub(super) enum Event {
    Step(ProcessId),
    Wake(ProcessId),
    /// A client sends the next write.
    Write,
    /// A packet arrives at one of these addresses, which are separated by commas.
    Packet {
        from: ProcessId,
        addresses: String,
        packet: Packet,
    },
    /// An input arrives for a member, if it is still the one with this boot id.
    Input {
        to: ProcessId,
        boot_id: u64,
        input: CoreInput,
    },
    Reported {
        to: ProcessId,
        address: String,
        result: Result<Bytes, String>,
    },
}

pub(super) enum Packet {
    Report(Bytes),
    Message { route: MemberRoute, message: Bytes },
    Contact { boot_id: u64, to: Option<MemberId>, request: Bytes },
    Snapshot { route: MemberRoute, boot_id: u64, head: Bytes, snapshot: SnapshotCopy },
}

/// What the handshake of two members checks.
#[derive(Clone, Copy)]
pub(super) struct MemberRoute {
    pub(super) cluster: ClusterId,
    pub(super) from: MemberId,
    pub(super) to: MemberId,
}

pub(super) struct Network {
    events: BTreeMap<(Instant, u64), Event>,
    event_count: u64,
    pub(super) delay_max: Duration,
    /// Pairs of pods, in the direction that is cut.
    pub(super) cuts: BTreeSet<(usize, usize)>,
    pub(super) lost_ppm: u64,
    /// Until then only members reach each other.
    pub(super) reports_lost_until: Instant,
}

impl Network {
    pub(super) fn new(delay_max: Duration) -> Self {
        Self {
            events: BTreeMap::new(),
            event_count: 0,
            delay_max,
            cuts: BTreeSet::new(),
            lost_ppm: 0,
            reports_lost_until: Instant::ZERO,
        }
    }

    pub(super) fn schedule(&mut self, at: Instant, event: Event) {
        self.event_count += 1;
        self.events.insert((at, self.event_count), event);
    }

    pub(super) fn next_until(&mut self, until: Instant) -> Option<(Instant, Event)> {
        let first = self.events.first_entry().filter(|first| first.key().0 <= until)?;
        Some((first.key().0, first.remove()))
    }

    /// Cuts all links of a pod.
    pub(super) fn isolate(&mut self, pod: usize) {
        self.cuts.extend((0..PODS_MAX).flat_map(|other| [(pod, other), (other, pod)]));
    }

    pub(super) fn is_cut_either_way(&self, one: usize, other: usize) -> bool {
        self.cuts.contains(&(one, other)) || self.cuts.contains(&(other, one))
    }
}

impl Surroundings {
    /// Schedules an event after the delay of a link.
    pub(super) fn send(&mut self, event: Event) {
        let delay = self.noise.duration(self.network.delay_max / 2, self.network.delay_max);
        self.network.schedule(self.now + delay, event);
    }
}

impl Platform {
    pub(super) fn handle(&mut self, event: Event) -> Checked {
        match event {
            Event::Step(id) => self.step(id),
            Event::Write => self.write(),
            Event::Wake(id) => self.with_member(id, |member, world| member.wake(world)),
            Event::Input { to, boot_id, input } => self.with_member(to, |member, world| {
                if member.boot_id == boot_id {
                    member.handle(input, world);
                }
            }),
            Event::Reported { to, address, result } => {
                let process = self.pods[to.0].process.as_ref().filter(|it| it.id == to);
                if let Some(process) = process {
                    process.exchange.complete(address, result);
                }
            }
            Event::Packet { from, addresses, packet } => self.deliver(from, addresses, packet),
        }
        self.check_proposals()
    }

    fn deliver(&mut self, from: ProcessId, addresses: String, packet: Packet) {
        let route = match &packet {
            Packet::Message { route, .. } | Packet::Snapshot { route, .. } => Some(*route),
            _ => None,
        };
        let mut there = addresses.split(',').filter_map(|address| self.process_at(address));
        let to = there.find(|process| {
            route.is_none_or(|route| process.member.as_ref().is_some_and(|it| it.accepts(route)))
        });
        let to = to.map(|process| (process.id, process.paused_until > self.world.now));
        let world = &mut self.world;
        let is_lost = world.noise.chance(world.network.lost_ppm);
        let is_carried = |(to, is_paused): &(ProcessId, bool)| match packet {
            _ if is_lost || *is_paused => false,
            Packet::Report(_) if world.now < world.network.reports_lost_until => false,
            Packet::Message { .. } => !world.network.cuts.contains(&(from.0, to.0)),
            _ => !world.network.is_cut_either_way(from.0, to.0),
        };
        match (to.filter(is_carried), packet) {
            (Some((to, _)), packet) => self.receive(from, (to, addresses), packet),
            (None, Packet::Report(_)) => {
                let wait = if to.is_some() { ELECTION_TIMEOUT * 3 } else { Duration::ZERO };
                let result = Err(format!("cannot connect to {addresses}"));
                let event = Event::Reported { to: from, address: addresses, result };
                world.network.schedule(world.now + wait, event);
            }
            (None, Packet::Snapshot { route, boot_id, .. }) => {
                let input = Input::SnapshotSent { to: route.to, end: SnapshotEnd::Broken };
                world.send(Event::Input { to: from, boot_id, input });
            }
            (None, _) => {}
        }
    }

    fn receive(&mut self, from: ProcessId, (to, address): (ProcessId, String), packet: Packet) {
        match packet {
            Packet::Report(request) => {
                let process =
                    self.pods[to.0].process.as_ref().expect("it was found at the address");
                let result = process.exchange.respond(&request).expect("it is a report");
                self.world.send(Event::Reported { to: from, address, result });
            }
            Packet::Message { route, message } => self.with_member(to, |member, world| {
                member.handle(Input::Message { from: route.from, message }, world);
            }),
            Packet::Contact { boot_id, to: meant, request } => {
                self.with_member(to, |member, world| {
                    if let Some(response) = member.respond(request, world) {
                        let input = Input::Answered { to: meant, answer: response };
                        world.send(Event::Input { to: from, boot_id, input });
                    }
                })
            }
            Packet::Snapshot { route, boot_id, head, snapshot } => {
                let mut end = SnapshotEnd::Broken;
                self.with_member(to, |member, world| {
                    end = member.receive_snapshot(route.from, head, &snapshot, world);
                });
                let input = Input::SnapshotSent { to: route.to, end };
                self.world.send(Event::Input { to: from, boot_id, input });
            }
        }
    }
}
