//! Join requests: members send them to members that may not know them yet. Transports carry them
//! between any two members.

use std::time::Duration;

use bytes::Bytes;
use quorate::transport::PeerAddress;
use quorate_raft_node::core::OutboundContact;
use quorate_types::{Instant, MemberId};

use super::World;
use crate::rng::{Purpose, Stream};
use crate::world::queue::Event;

impl World<'_> {
    /// Returns the members that a member knows when it is opened, while its own state contains
    /// none.
    pub(super) fn contacts(&self, slot: usize) -> Vec<PeerAddress> {
        let contact = |(slot, address): (&usize, &String)| PeerAddress {
            member: MemberId::new(*slot as u64 + 1),
            address: address.clone(),
        };
        let enrollment = &self.members[slot].enrollment;
        match enrollment.moved_to {
            Some(_) => {
                let peers = self.first_peers(slot);
                peers.iter().filter(|(peer, _)| **peer != slot).map(contact).collect()
            }
            None => enrollment.contacts.iter().map(contact).collect(),
        }
    }

    /// Gives a new member the address of a present member, if possible of one that knows the
    /// cluster, and that it can reach.
    pub(super) fn note_via(&mut self, slot: usize) {
        if slot >= self.plan.members {
            let others = self.present().into_iter().filter(|other| *other != slot);
            let is_new = |other: usize| {
                other >= self.plan.members && self.holdings[other].issued.last() == 0
            };
            let via = others.min_by_key(|other| (is_new(*other), self.links.is_cut(slot, *other)));
            self.members[slot].enrollment.via =
                via.map(|via| self.members[via].enrollment.address().to_owned());
        }
    }

    /// Sends a member's join request to the member at an address.
    pub(super) fn contact(&mut self, from: usize, outbound: OutboundContact) {
        let OutboundContact { to, address, request } = outbound;
        let is_there = |slot: &usize| self.members[*slot].enrollment.is_at(&address);
        let receiver = (0..self.members.len()).find(is_there).filter(|slot| *slot != from);
        // Without new members all members know each other.
        let Some(receiver) = receiver.filter(|_| self.plan.joining_members > 0) else { return };
        let incarnation = self.members[from].incarnation;
        if let Some(at) = self.arrival(from, receiver) {
            self.queue.push(at, Event::Contact { from, incarnation, to, slot: receiver, request });
        }
    }

    /// Handles a join request. The receiver responds at once.
    pub(super) fn on_contact(
        &mut self,
        (from, incarnation): (usize, u64),
        to: Option<MemberId>,
        receiver: usize,
        request: Bytes,
    ) {
        let Some(running) = self.running(receiver) else { return };
        let reply = running.core.on_contact(request);
        self.wake_soon(receiver);
        if let (Ok(reply), Some(at)) = (reply, self.arrival(receiver, from)) {
            self.counts.contact_responses += 1;
            self.queue.push(at, Event::Response { member: from, incarnation, to, reply });
        }
    }

    /// Returns the arrival time of a message outside of the Raft link between two members; `None`
    /// if the link is cut or the message is lost.
    fn arrival(&mut self, from: usize, to: usize) -> Option<Instant> {
        self.contact_requests += 1;
        let mut noise = Stream::new(
            self.plan.seed,
            Purpose::ContactRequests,
            from as u64,
            self.contact_requests,
        );
        let network = &self.plan.network;
        let is_lost = self.recovery.is_none() && noise.chance(network.lost_ppm);
        let delay = noise.duration(network.delay_min, network.delay_max.min(DELAY_MAX));
        let is_carried = !is_lost && !self.links.is_cut(from, to);
        is_carried.then(|| self.now + delay)
    }

    /// Returns whether a member has the address of a present member, even if its own state contains
    /// none.
    pub(super) fn has_somebody_to_ask(&self, slot: usize) -> bool {
        let via = self.members[slot].enrollment.via.as_ref();
        let is_via =
            |other: usize| via.is_some_and(|via| self.members[other].enrollment.is_at(via));
        self.present().into_iter().any(|other| other != slot && is_via(other))
    }
}

/// Slower connections time out.
const DELAY_MAX: Duration = Duration::from_secs(1);
