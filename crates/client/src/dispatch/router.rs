//! Which members a client is connected to, and which of them serves what.
//!
//! A link that serves badly is kept until another one serves better, so a slow network or a cluster
//! without a leader causes no reconnections.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::Instant;
use tracing::debug;

use super::addresses::{AddressBook, AddressRecord};
use super::link::{Link, LinkHealth};
use super::{LinkAction, LinkFailure, LinkId};

pub(super) struct Router {
    pub(super) links: BTreeMap<LinkId, Link>,
    pub(super) addresses: AddressBook,
    /// The link for writes, and for reads that need a quorum.
    pub(super) primary: Option<LinkId>,
    /// The link to the client's own zone, for local reads and watches.
    pub(super) nearby: Option<LinkId>,
    /// Whether requests may be on a link that no longer serves them.
    pub(super) has_changed: bool,
    /// The time over which clients spread their first attempt after a failure.
    pub(super) spread: Duration,
    /// When the client last wrote. Only then is the leader worth a connection.
    wrote: Option<Instant>,
    /// The writes after which it is. So clients that write seldom stay spread over the members.
    writes_left: u64,
    zone: Option<String>,
    link_last: u64,
    /// The leader that a leaving member has named. It stays, however many members leave.
    successor: Option<u64>,
    /// The attempts since the client was last served.
    attempts: u32,
    /// When to dial next, and whether that is because no link is good.
    next_dial: Option<(Instant, bool)>,
    actions: Vec<LinkAction>,
}

impl Router {
    pub(super) fn new(addresses: AddressBook, zone: Option<String>) -> Self {
        Self {
            links: BTreeMap::new(),
            addresses,
            primary: None,
            nearby: None,
            has_changed: false,
            spread: RECONNECTION_SPREAD,
            wrote: None,
            writes_left: 0,
            zone,
            link_last: 0,
            successor: None,
            attempts: 0,
            next_dial: None,
            actions: Vec::new(),
        }
    }

    /// Chooses, closes and opens links.
    pub(super) fn step(&mut self, now: Instant) {
        while let Some(id) = self.find(|_, link| link.silence(now) >= SILENCE_MAX) {
            let cause = format!("no response for {} s", SILENCE_MAX.as_secs());
            self.fail(id, LinkFailure::Broken(cause), now);
        }
        self.choose(now);
        let is_served = self.primary.is_some_and(|id| self.links[&id].is_good(now));
        let used = [self.primary, self.nearby];
        let is_surplus = |id, link: &Link| link.member.is_some() && !used.contains(&Some(id));
        while let Some(id) = self.find(is_surplus).filter(|_| is_served) {
            self.retire(id, now);
        }
        // Of several links that are all bad, the oldest one gives way to another attempt.
        if self.links.len() > LINKS_MAX
            && let Some(id) = self.find(|id, _| !used.contains(&Some(id)))
        {
            self.fail(id, LinkFailure::Broken("no response, or no leader".to_owned()), now);
        }
        if is_served {
            self.successor = None;
            self.attempts = 0;
            self.improve(now)
        } else {
            self.search(now)
        }
    }

    /// Appends the actions since the last call, and returns when time alone may change something.
    pub(super) fn flush(&mut self, now: Instant, actions: &mut Vec<LinkAction>) -> Instant {
        actions.append(&mut self.actions);
        let mut next = self.next_dial.map_or(Instant::MAX, |(at, _)| at);
        for (id, link) in &mut self.links {
            let bytes = link.output(now);
            if !bytes.is_empty() {
                actions.push(LinkAction::Send { link: *id, bytes: bytes.into() });
            }
            let suspected = link.awaited_since.map(|since| since + link.silence_max);
            let times = [suspected, Some(link.next_ping()), Some(now + LOOK_INTERVAL)];
            next = times.into_iter().flatten().filter(|at| *at > now).fold(next, Instant::min);
        }
        next.min(now + LOOK_INTERVAL)
    }

    pub(super) fn written(&mut self, id: LinkId, size: usize) {
        if let Some(link) = self.links.get_mut(&id) {
            link.unwritten = link.unwritten.saturating_sub(size);
        }
    }

    /// Notes that a write is sent.
    pub(super) fn count_write(&mut self, now: Instant) {
        self.wrote = Some(now);
        self.writes_left = self.writes_left.saturating_sub(1);
    }

    /// Closes a link, and lets its address rest.
    pub(super) fn fail(&mut self, id: LinkId, failure: LinkFailure, now: Instant) {
        if let Some(link) = self.close(id) {
            debug!(address = link.address, ?failure, "the connection to a member has failed");
            self.addresses.failed(&link.address, failure, now);
        }
    }

    pub(super) fn close_all(&mut self, actions: &mut Vec<LinkAction>) {
        while let Some(id) = self.find(|_, _| true) {
            self.close(id);
        }
        actions.append(&mut self.actions);
    }

    /// Returns the link that takes a new request, and its number.
    pub(super) fn route(&mut self, is_local: bool) -> Option<(LinkId, &mut Link)> {
        let id = self.target(is_local)?;
        Some((id, self.links.get_mut(&id).filter(|link| !link.state.is_leaving)?))
    }

    pub(super) fn target(&self, is_local: bool) -> Option<LinkId> {
        self.nearby.filter(|_| is_local).or(self.primary)
    }

    fn close(&mut self, id: LinkId) -> Option<Link> {
        let link = self.links.remove(&id)?;
        self.actions.push(LinkAction::Close { link: id });
        self.primary.take_if(|primary| *primary == id);
        self.nearby.take_if(|nearby| *nearby == id);
        self.has_changed |= link.member.is_some();
        self.successor = link.successor().or(self.successor);
        Some(link)
    }

    /// Closes a link that is not needed.
    fn retire(&mut self, id: LinkId, now: Instant) {
        match self.links[&id].health(now) {
            LinkHealth::Leader | LinkHealth::Follower => drop(self.close(id)),
            health => self.fail(id, LinkFailure::Broken(format!("{health:?}").to_lowercase()), now),
        }
    }

    fn find(&self, wanted: impl Fn(LinkId, &Link) -> bool) -> Option<LinkId> {
        self.links.iter().find(|(id, link)| wanted(**id, link)).map(|(id, _)| *id)
    }

    /// Selects the best links. Among equals the present ones stay.
    fn choose(&mut self, now: Instant) {
        let best = |present: Option<LinkId>, wanted: &dyn Fn(&Link) -> bool| {
            let links = self.links.iter().filter(|(_, link)| wanted(link));
            links.min_by_key(|(id, link)| (link.health(now), Some(**id) != present)).map(|it| *it.0)
        };
        let primary = best(self.primary, &|link| link.member.is_some());
        let is_near =
            |link: &Link| link.is_good(now) && link.zone.is_some() && link.zone == self.zone;
        let stays = |id: &LinkId| is_near(&self.links[id]);
        let nearby = self.nearby.filter(stays).or_else(|| best(primary, &is_near));
        self.has_changed |= (primary, nearby) != (self.primary, self.nearby);
        if primary != self.primary {
            self.writes_left = self.addresses.draw(WRITES_BEFORE_MOVE_MAX);
        }
        self.primary = primary;
        self.nearby = nearby;
    }

    /// Tries one address after the other, without giving up attempts that are slow.
    fn search(&mut self, now: Instant) {
        let at = match self.next_dial {
            Some((at, true)) => at,
            _ if self.link_last == 0 => now,
            // All clients of a member notice its failure at the same time.
            _ => now + self.addresses.spread(self.spread),
        };
        self.next_dial = Some((at, true));
        if now < at {
            return;
        }
        self.next_dial = Some((now + SEARCH_INTERVAL, true));
        let opening = self.links.values().filter(|link| link.member.is_none());
        let pause = SLOW_DIAL * opening.clone().count().pow(2) as u32;
        if opening.map(|link| link.silence(now)).min().is_none_or(|silence| silence >= pause) {
            let is_taken = |link: &Link, record: &AddressRecord| {
                let may_be_broken = link.silence(now) >= link.silence_max + SLOW_DIAL;
                let may_be_shared = record.member.is_none() && link.member.is_some();
                !may_be_broken && (!may_be_shared || now < link.begun + SHARED_ADDRESS_INTERVAL)
            };
            self.dial(now, is_taken, |_| true);
            self.attempts = self.attempts.saturating_add(1);
        }
    }

    /// Connects to the leader and to the client's own zone, at a random time.
    fn improve(&mut self, now: Instant) {
        let primary = &self.links[&self.primary.expect("the client is served")];
        let writes = self.writes_left == 0
            && self.wrote.is_some_and(|at| now.saturating_since(at) < IMPROVEMENT_SPREAD);
        let leader =
            primary.state.leader.filter(|leader| writes && Some(*leader) != primary.member);
        let zone = self.zone.clone().filter(|_| self.nearby.is_none());
        if leader.is_none() && zone.is_none() {
            self.next_dial = None;
            return;
        }
        let at = match self.next_dial {
            Some((at, false)) => at,
            _ => now + self.addresses.spread(IMPROVEMENT_SPREAD),
        };
        self.next_dial = Some((at, false));
        if now < at {
            return;
        }
        self.next_dial = Some((now + IMPROVEMENT_SPREAD, false));
        let may_be_near = |record: &AddressRecord| {
            zone.is_some() && record.zone.as_ref().is_none_or(|known| *known == zone)
        };
        let wanted =
            |it: &AddressRecord| it.member.is_some() && (it.member == leader || may_be_near(it));
        self.dial(now, |_, _| true, wanted);
    }

    /// Opens a link to a `wanted` address, except to those of links that are `taken`.
    fn dial(
        &mut self,
        now: Instant,
        is_taken: impl Fn(&Link, &AddressRecord) -> bool,
        wanted: impl Fn(&AddressRecord) -> bool,
    ) {
        let is_free = |address: &str, record: &AddressRecord| {
            let is_same = |link: &&Link| {
                let is_same_member = link.member.is_some() && link.member == record.member;
                link.address == address || is_same_member
            };
            wanted(record) && !self.links.values().filter(is_same).any(|it| is_taken(it, record))
        };
        // The first attempt is random, so that the clients stay spread over the members.
        let successor = self.links.values().find_map(Link::successor).or(self.successor);
        let preferred = successor.filter(|_| self.attempts > 0);
        let Some(address) = self.addresses.choose(now, preferred, is_free) else { return };
        self.link_last += 1;
        let link = LinkId(self.link_last);
        let silence_max = SUSPECTED_AFTER + self.addresses.spread(SUSPECTED_AFTER / 2);
        self.links.insert(link, Link::new(address.clone(), now, silence_max));
        self.actions.push(LinkAction::Open { link, address });
    }
}

/// After this silence, or up to half as much again, the client looks for another member.
const SUSPECTED_AFTER: Duration = Duration::from_millis(1_500);

/// After this silence a link is closed, even if there is no other one.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// More than the voters of a cluster, so that a client keeps a link to each while none leads.
const LINKS_MAX: usize = 8;

/// The default of [`Router::spread`].
const RECONNECTION_SPREAD: Duration = Duration::from_millis(500);

/// The time over which clients spread connections that can wait.
const IMPROVEMENT_SPREAD: Duration = Duration::from_secs(3);

/// A connection costs as much as forwarding dozens of writes to the leader.
const WRITES_BEFORE_MOVE_MAX: u64 = 64;

/// After this time a second attempt joins the first. Further ones wait much longer, because a crowd
/// of clients may be the cause.
const SLOW_DIAL: Duration = Duration::from_secs(1);

/// How often an address that no member publishes is dialed while its links serve badly. It may be a
/// balancer, and the only way to the other members.
const SHARED_ADDRESS_INTERVAL: Duration = Duration::from_secs(5);

const SEARCH_INTERVAL: Duration = Duration::from_millis(150);

const LOOK_INTERVAL: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::MemberContact;

    /// Returns a router that was given `address`, and knows members 1 and 2 by their names.
    fn router(address: &str, seed: u64) -> Router {
        let mut router = Router::new(AddressBook::new(vec![address.to_owned()], seed), None);
        router.step(Instant::ZERO);
        let contact = |id| MemberContact { id, data_id: id, address: format!("m{id}") };
        router.addresses.set_members(&[contact(1), contact(2)]);
        router
    }

    /// Runs for a minute, in which each link reaches member 1, which reports `leader`. Links to
    /// member 2 fail. Returns how often `address` was dialed.
    fn dials(router: &mut Router, leader: Option<u64>, writes: u64, address: &str) -> usize {
        let mut actions = Vec::new();
        for step in 0..600 {
            let now = Instant::ZERO + Duration::from_millis(100 * step);
            while let Some(id) = router.find(|_, link| link.address == "m2") {
                router.fail(id, LinkFailure::Broken("unreachable".to_owned()), now);
            }
            for link in router.links.values_mut() {
                link.member = Some(1);
                link.state.leader = leader;
                link.awaited_since = None;
            }
            router.step(now);
            if step < writes {
                router.count_write(now);
            }
            router.flush(now, &mut actions);
        }
        let is_dial =
            |it: &&LinkAction| matches!(it, LinkAction::Open { address: to, .. } if to == address);
        actions.iter().filter(is_dial).count()
    }

    #[test]
    fn a_balancer_is_dialed_again_only_while_its_member_has_no_leader() {
        assert_eq!(dials(&mut router("balancer", 1), Some(1), 0, "balancer"), 1);
        let count = dials(&mut router("balancer", 1), None, 0, "balancer");
        assert!((8..=13).contains(&count), "{count}");
        assert_eq!(dials(&mut router("m1", 1), None, 0, "m1"), 1);
    }

    #[test]
    fn the_second_attempt_goes_to_the_leader_that_a_leaving_member_has_named() {
        let attempts = |seed: u64| {
            let mut router = router("m1", seed);
            let contact = |id| MemberContact { id, data_id: id, address: format!("m{id}") };
            router.addresses.set_members(&Vec::from_iter((1..=7).map(contact)));
            let state = &mut router.links.get_mut(&LinkId(1)).unwrap().state;
            (state.leader, state.is_leaving) = (Some(7), true);
            // It has been served.
            router.attempts = 0;
            let mut now = Instant::ZERO;
            while router.find(|_, link| link.address == "m7").is_none() {
                if let Some(id) = router.find(|_, _| true) {
                    router.fail(id, LinkFailure::Broken("closed".to_owned()), now);
                }
                now += SEARCH_INTERVAL;
                router.step(now);
            }
            router.link_last - 1
        };
        assert_eq!((0..20).map(attempts).max(), Some(2));
    }

    #[test]
    fn only_frequent_writers_crowd_at_the_leader() {
        let moves = |writes| {
            (0..100)
                .filter(|seed| dials(&mut router("m1", *seed), Some(2), writes, "m2") > 0)
                .count()
        };
        assert_eq!((moves(0), moves(200)), (0, 100));
        assert!(moves(3) < 20, "{}", moves(3));
    }
}
