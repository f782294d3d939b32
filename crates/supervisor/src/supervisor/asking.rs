//! Which replicas a replica asks, and how often. Each request carries its own report.

use std::time::Duration;

use quorate_types::Instant;

use super::{Step, Supervisor};
use crate::timing::{MEMORY, PAUSE_PER_REPLICA, REPORT_INTERVAL};

/// When a replica asks others.
pub(super) struct AskTimers {
    /// Since when it has been looking for a leader.
    searching_since: Instant,
    /// Until when it reports often, so that the leader learns of the end of a wait.
    busy_until: Instant,
    /// The position of the merely listed replica that was asked last.
    listed_position: usize,
    /// When it asks the next of those.
    next_listed: Instant,
}

/// An address, and the shortest time between two requests to it.
type AskPlan = (String, Duration);

impl AskTimers {
    pub(super) fn new(random: u64, now: Instant) -> Self {
        let listed_position = random as usize;
        Self { searching_since: now, busy_until: now, listed_position, next_listed: now }
    }
}

impl Supervisor {
    /// Reports to the leader. A replica that reaches none asks the members and the listed replicas.
    pub(super) fn ask_others(&mut self, is_ready: bool, step: &mut Step<'_>) {
        let now = step.now;
        let is_catching_up = self.own.is_behind() && !self.own.disk.is_impaired();
        let is_detaching = self.verdict(now).is_some_and(|verdict| verdict.must_detach);
        if !is_ready || is_catching_up || is_detaching {
            self.hurry(now);
        }
        let leader = self.leader_address(now).filter(|leader| *leader != self.own.address);
        let is_searching = self.is_searching(leader.as_deref(), now);
        if !is_searching {
            self.asking.searching_since = now;
        }
        // Waiting may take hours, and hundreds of replicas may wait.
        let is_eager = now < self.asking.searching_since + EAGER_TIME;
        let interval = if is_eager { EAGER_INTERVAL } else { REPORT_INTERVAL };
        let interval = interval.max(self.crowd_interval());

        let mut plans = Vec::new();
        if let Some(leader) = leader {
            let pause = self.pause_for_leader(&leader, now);
            plans.push((leader, pause.unwrap_or(interval)));
        }
        if is_searching {
            plans.extend(self.likely_members(now).into_iter().map(|address| (address, interval)));
            plans.extend(self.plans_before_creation(interval));
        }
        // A leader asks, too, because it might otherwise never learn of a second cluster.
        if is_searching || self.own.leads() {
            plans.extend(self.next_unheard(now).map(|address| (address, REPORT_INTERVAL)));
        }
        for (address, interval) in plans {
            if !address.is_empty()
                && !self.is_own(&address)
                && self.directory.begin_asking(&address, interval, now)
            {
                step.host.ask(&address, self.own.to_bytes(None));
            }
        }
    }

    /// Lets the replica report often for a moment, so that it learns soon of the end of a wait.
    pub fn hurry(&mut self, now: Instant) {
        self.asking.busy_until = now + EAGER_INTERVAL * 3;
    }

    /// Returns whether the replica lacks a leader that both it and its member reach.
    fn is_searching(&self, leader: Option<&str>, now: Instant) -> bool {
        if self.own.leads() {
            return false;
        }
        let is_member_cut_off = self.own.is_running() && !self.own.hears_leader();
        let is_unreached = leader.is_none_or(|leader| self.directory.failure(leader).is_some());
        self.verdict(now).is_none() || is_member_cut_off || is_unreached
    }

    /// Returns the pause that the leader has asked for; `None` while the replica reports often.
    fn pause_for_leader(&self, leader: &str, now: Instant) -> Option<Duration> {
        let has_heard_it_lead = self.directory.at(leader).is_some_and(|heard| heard.report.leads());
        let verdict = self.verdict(now)?;
        (has_heard_it_lead && now >= self.asking.busy_until).then(|| verdict.pause())
    }

    /// Returns the addresses at which a leader is most likely to be found.
    fn likely_members(&self, now: Instant) -> Vec<String> {
        let members = self.newest_members(now).into_iter().chain(self.note.pact.clone());
        let mut addresses: Vec<String> = members.map(|member| member.address).collect();
        addresses.extend(self.first_addresses());
        // Without a leader, the new addresses of members are in their own reports alone.
        let holders = self.of_cluster(MEMORY, now).filter(|report| report.has_member());
        addresses.extend(holders.map(|report| report.address.clone()));
        if self.known.led.is_none() {
            addresses.extend(self.note.addresses.iter().map(|noted| noted.address.clone()));
        }
        addresses
    }

    /// Returns all listed replicas if this one may create a cluster, because any may know of one.
    fn plans_before_creation(&self, interval: Duration) -> Vec<AskPlan> {
        let are_enough_listed =
            self.has_archive() || self.first_addresses().len() == self.wish(None).voters;
        if self.own.knows_cluster() || !are_enough_listed || !self.is_among_first() {
            return Vec::new();
        }
        let plan = |address: &String| {
            let has_responded = matches!(self.directory.outcome(address), Some(Ok(_)));
            (address.clone(), if has_responded { REPORT_INTERVAL } else { interval })
        };
        self.listing.addresses.iter().map(plan).collect()
    }

    /// Returns the shortest interval for a replica that nothing waits for. A crowd would keep the
    /// members from electing a leader.
    fn crowd_interval(&self) -> Duration {
        if self.own.has_member() || self.own.is_stopping() || self.is_among_first() {
            return Duration::ZERO;
        }
        let crowd = self.listing.addresses.len().saturating_sub(FEW_REPLICAS);
        (PAUSE_PER_REPLICA * crowd as u32).min(CROWD_INTERVAL_MAX)
    }

    fn is_among_first(&self) -> bool {
        self.first_addresses().iter().any(|address| self.is_own(address))
    }

    /// Returns whether an address leads to this replica.
    pub(super) fn is_own(&self, address: &str) -> bool {
        address == self.own.address || self.directory.own_address_of(address) == self.own.address
    }

    /// Returns, one after the other, the listed replicas that have not reported in this cluster
    /// lately.
    fn next_unheard(&mut self, now: Instant) -> Option<String> {
        if now < self.asking.next_listed {
            return None;
        }
        self.asking.next_listed = now + LISTED_INTERVAL;
        let age = if self.own.leads() { MEMORY / 2 } else { REPORT_INTERVAL };
        let has_reported = |address: &str| {
            let heard = self.directory.at(address);
            heard.is_some_and(|heard| {
                heard.report.cluster == self.own.cluster && now < heard.at + age
            })
        };
        let listed = &self.listing.addresses;
        for offset in 1..=listed.len() {
            let position = (self.asking.listed_position % listed.len() + offset) % listed.len();
            let address = &listed[position];
            if !self.is_own(address) && !has_reported(address) {
                self.asking.listed_position = position;
                return Some(address.clone());
            }
        }
        None
    }
}

/// For so long a replica that searches asks often.
const EAGER_TIME: Duration = Duration::from_secs(10);
const EAGER_INTERVAL: Duration = Duration::from_millis(100);

/// Beyond so many replicas, those without data ask less often, but so that reports stay fresh.
const FEW_REPLICAS: usize = 6;
const CROWD_INTERVAL_MAX: Duration = Duration::from_secs(2);
const _: () = assert!(CROWD_INTERVAL_MAX.as_millis() < crate::timing::FRESH.as_millis());

/// The time between two requests to replicas that are merely listed.
const LISTED_INTERVAL: Duration = Duration::from_millis(250);
