//! Which replicas to ask, and what their reports say about the cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::Instant;

use super::directory::{FRESH, MEMORY};
use super::leading::{PAUSE_PER_REPLICA, REPORT_INTERVAL};
use super::{Step, Supervisor};
use crate::config::cluster::Cluster;
use crate::replica::exchange::AskFailure;
use crate::replica::readiness::WaitCause;
use crate::replica::report::{DataState, KnownMember, NotedAddress, Report, Verdict, path_of};

/// When a replica asks others.
pub(super) struct SearchTimers {
    /// Since when it has been looking for a leader.
    since: Instant,
    /// Until when it reports often, so that the leader learns of the end of a wait.
    busy_until: Instant,
    /// The position of the merely listed replica that was asked last, and the time of the next.
    turn: usize,
    next_turn: Instant,
}

impl SearchTimers {
    pub(super) fn new(random: u64, now: Instant) -> Self {
        Self { since: now, busy_until: now, turn: random as usize, next_turn: now }
    }
}

impl Supervisor {
    /// Reports to the leader. A replica that reaches none asks the members and the listed replicas.
    pub(super) fn ask_others(&mut self, is_busy: bool, step: &mut Step<'_>) {
        let now = step.now;
        if is_busy {
            self.search.busy_until = now + EAGER_INTERVAL * 3;
        }
        let verdict = self.verdict(now);
        let pause = verdict.map(|verdict| Duration::from_millis(verdict.pause_ms.into()));
        let leader = self.leader_address(now).filter(|leader| *leader != self.own.address);
        let is_unreached = |leader: &String| matches!(self.directory.outcome(leader), Some(Err(_)));
        let is_cut_off = self.own.state() == DataState::Running && self.own.leader.is_empty();
        let searches = !self.own.leads()
            && (verdict.is_none() || is_cut_off || leader.as_ref().is_none_or(is_unreached));
        if !searches {
            self.search.since = now;
        }
        // Waiting may take hours, and hundreds of replicas may wait.
        let is_early = now < self.search.since + EAGER_TIME;
        let interval = if is_early { EAGER_INTERVAL } else { REPORT_INTERVAL };
        let interval = interval.max(self.crowd_interval());
        let mut due = Vec::new();
        if let Some(leader) = leader {
            let is_new = self.directory.at(&leader).is_none_or(|heard| !heard.report.leads());
            let pause = pause.filter(|_| now >= self.search.busy_until && !is_new);
            due.push((leader, pause.unwrap_or(interval)));
        }
        if searches {
            let members = self.known_members(now).into_iter().chain(self.note.pact.clone());
            let addresses = members.map(|member| member.address).chain(self.first_addresses());
            // Without a leader, the new addresses of members are in their own reports alone.
            let holders = self.of_cluster(MEMORY, now).filter(|report| report.member != 0);
            let addresses = addresses.chain(holders.map(|report| report.address.clone()));
            let noted = self.note.addresses.iter().filter(|_| self.known.led.is_none());
            let addresses = addresses.chain(noted.map(|it| it.address.clone()));
            due.extend(addresses.map(|address| (address, interval)));
        }
        if searches
            && self.own.cluster == 0
            && (self.has_archive() || self.first_addresses().len() == self.wish(None).voters)
        {
            let is_first = self.first_addresses().iter().any(|address| self.is_own(address));
            let listed = self.listing.addresses.iter().filter(|_| is_first);
            let has_responded = |it: &str| matches!(self.directory.outcome(it), Some(Ok(_)));
            let pause = |it: &str| if has_responded(it) { REPORT_INTERVAL } else { interval };
            due.extend(listed.map(|address| (address.clone(), pause(address))));
        }
        if searches || self.own.leads() {
            due.extend(self.next_unheard(now).map(|address| (address, REPORT_INTERVAL)));
        }
        let request = self.own.to_bytes();
        for (address, interval) in due {
            if !address.is_empty()
                && !self.is_own(&address)
                && self.directory.begin(&address, interval, now)
            {
                step.host.ask(&address, request.clone());
            }
        }
    }

    /// Returns the shortest interval for a replica that nothing waits for. A crowd would keep
    /// the members from electing a leader.
    fn crowd_interval(&self) -> Duration {
        let is_first = self.first_addresses().iter().any(|address| self.is_own(address));
        let crowd = self.listing.addresses.len().saturating_sub(FEW_REPLICAS);
        match self.own.member != 0 || is_first || self.own.is_leaving {
            true => Duration::ZERO,
            false => (PAUSE_PER_REPLICA * crowd as u32).min(CROWD_INTERVAL_MAX),
        }
    }

    pub(super) fn is_own(&self, address: &str) -> bool {
        let given = self.directory.outcome(address).and_then(|outcome| outcome.as_ref().ok());
        address == self.own.address || given == Some(&self.own.address)
    }

    /// Returns the listed replicas in turn that have not reported in this cluster lately.
    fn next_unheard(&mut self, now: Instant) -> Option<String> {
        if now < self.search.next_turn {
            return None;
        }
        self.search.next_turn = now + TURN_INTERVAL;
        let age = if self.own.leads() { MEMORY / 2 } else { REPORT_INTERVAL };
        let is_unheard = |address: &String| {
            let heard =
                self.directory.at(address).filter(|it| it.report.cluster == self.own.cluster);
            !self.is_own(address) && heard.is_none_or(|heard| now >= heard.at + age)
        };
        let listed = &self.listing.addresses;
        let mut turns =
            (1..=listed.len()).map(|step| (self.search.turn % listed.len() + step) % listed.len());
        self.search.turn = turns.find(|turn| is_unheard(&listed[*turn]))?;
        Some(listed[self.search.turn].clone())
    }

    /// Returns the verdict of the leader, unless the next one is overdue.
    pub(super) fn verdict(&self, now: Instant) -> Option<&Verdict> {
        self.directory.verdict(now)
    }

    /// Returns the reports of other replicas whose members hear a leader.
    pub(super) fn led(&self, now: Instant) -> impl Iterator<Item = &Report> {
        let pause = self.verdict(now).map_or(0, |verdict| verdict.pause_ms);
        let heard = self.directory.within(FRESH + Duration::from_millis(pause.into()), now);
        heard.map(|heard| &heard.report).filter(|report| !report.leader.is_empty())
    }

    /// Returns whether this replica's cluster has a leader.
    pub(super) fn is_led(&self, now: Instant) -> bool {
        !self.own.leader.is_empty() || self.led(now).any(|it| it.cluster == self.own.cluster)
    }

    fn leader_address(&self, now: Instant) -> Option<String> {
        let led = self.led(now).filter(|report| report.cluster == self.own.cluster);
        let newest = led.max_by_key(|report| (report.term, report.leads(), report.index));
        let own = Some(&self.own).filter(|own| !own.leader.is_empty());
        own.or(newest).map(|report| report.leader.clone())
    }

    /// Returns the reports of this replica's cluster, its own among them.
    pub(super) fn of_cluster(&self, age: Duration, now: Instant) -> impl Iterator<Item = &Report> {
        let heard = self.directory.within(age, now).map(|heard| &heard.report);
        heard.chain([&self.own]).filter(|report| report.cluster == self.own.cluster)
    }

    /// Returns the newest members that any replica has reported.
    pub(super) fn known_members(&self, now: Instant) -> Vec<KnownMember> {
        let knowing = self.of_cluster(MEMORY, now).filter(|report| !report.members.is_empty());
        let newest = knowing.max_by_key(|report| report.changed);
        newest.map_or_else(|| self.known.members.clone(), |report| report.members.clone())
    }

    /// Returns the addresses at which members have reported, by name, if the state has others.
    pub(super) fn moved_members(&self, now: Instant) -> Cluster {
        let mut moved = BTreeMap::new();
        for report in self.of_cluster(FRESH, now).filter(|it| it.state() == DataState::Running) {
            let is_moved =
                |it: &&KnownMember| it.id == report.member && it.address != report.address;
            let member =
                self.own.members.iter().find(is_moved).filter(|it| it.id != self.own.member);
            moved.extend(member.map(|member| (&member.name, &report.address)));
        }
        moved.into_iter().fold(Cluster::new(""), |all, (name, address)| all.member(name, address))
    }

    /// Returns the records that others report. What a replica says of itself counts first, and
    /// then what the leader says, which hears all.
    pub(crate) fn heard_records(&self, now: Instant) -> Vec<&NotedAddress> {
        let others = self.directory.fresh(now).filter(|it| it.cluster == self.own.cluster);
        let mut all =
            Vec::from_iter(others.flat_map(|from| from.records.iter().map(move |it| (from, it))));
        all.retain(|(_, it)| !it.records.is_empty());
        all.sort_by_key(|&(from, it)| (&it.address, from.address != it.address, !from.leads()));
        all.dedup_by(|one, other| one.1.address == other.1.address);
        all.into_iter().map(|(_, it)| it).collect()
    }

    /// Returns the name of the replica with the newest usable data.
    pub(super) fn survivor(&self, now: Instant) -> Option<&Report> {
        self.of_cluster(FRESH, now).filter(|it| it.has_usable_data()).max_by_key(|it| it.recency())
    }

    /// Returns a replica that is making a new cluster, which this one will join without data.
    pub(super) fn continuer(&self, now: Instant) -> Option<&Report> {
        let continues = |it: &&Report| {
            it.is_restoring || it.member != 0 && it.predecessors.contains(&self.own.cluster)
        };
        self.directory.fresh(now).find(continues).filter(|_| self.own.member == 0)
    }

    /// Describes a cluster without a leader.
    pub(super) fn no_quorum(&self, now: Instant) -> WaitCause {
        if self.continuer(now).is_some() {
            return WaitCause::Joining;
        }
        if let Some(other) = self.led(now).find(|it| it.cluster != self.own.cluster) {
            // It is about to follow a cluster that was restored from its own.
            if other.origin != 0 && other.origin == self.own.cluster && !self.is_stuck(now) {
                return WaitCause::Joining;
            }
            let cause = format!(
                "{} serves another cluster; wipe the replicas of the one that you give up",
                other.name
            );
            return WaitCause::Unreachable { cause };
        }
        let members = self.known_members(now);
        let voters = || members.iter().filter(|member| member.is_voter);
        let all = || self.directory.fresh(now).chain([&self.own]);
        let runs = |voter: &KnownMember| {
            all().any(|it| it.member == voter.id && it.state() == DataState::Running)
        };
        let missing = || voters().filter(|voter| !runs(voter));
        let lost = missing().filter(|voter| all().any(|report| report.supersedes(voter))).count();
        let survivor = self.survivor(now);
        // The voters of a new cluster have no data until their first election.
        if survivor.is_none() && !members.is_empty() && missing().next().is_none() {
            return WaitCause::Joining;
        }
        let is_lost = lost > 0 && 2 * lost >= voters().count();
        let sought = if members.is_empty() {
            self.first_addresses()
        } else {
            missing().map(|it| it.address.clone()).collect()
        };
        if !is_lost
            && !sought.is_empty()
            && let Some(cause) = self.doubt(&sought)
        {
            return WaitCause::Unreachable { cause: format!("no leader is reached: {cause}") };
        }
        if survivor.is_none() && self.has_archive() {
            return self.no_final_backup(now);
        }
        WaitCause::NoQuorum {
            missing: missing().map(|voter| voter.name.clone()).collect(),
            is_lost,
            survivor: survivor.map(|report| report.name.clone()),
            order: survivor
                .or(Some(&self.own).filter(|own| !own.is_half_fetched))
                .and_then(|it| path_of(&it.order)),
        }
    }

    /// Returns why the replicas at these addresses may run although they do not respond.
    pub(super) fn doubt(&self, sought: &[String]) -> Option<String> {
        let failure = |address: &String| self.directory.outcome(address)?.as_ref().err();
        // They may have moved to any listed address.
        let mut listed = self.listing.addresses.iter().filter_map(failure);
        let mut sought = sought.iter().filter_map(failure);
        let found = listed
            .find(|it| matches!(it, AskFailure::Refused(_) | AskFailure::OtherService(_)))
            .or_else(|| {
                sought.find(|it| matches!(it, AskFailure::Refused(_) | AskFailure::Blocked(_)))
            });
        found.map(AskFailure::text).or(self.source_failure.clone())
    }
}

/// For so long a replica that searches or waits for a change asks often.
const EAGER_TIME: Duration = Duration::from_secs(10);
const EAGER_INTERVAL: Duration = Duration::from_millis(100);

/// Beyond so many replicas, those without data ask less often, but so that reports stay fresh.
const FEW_REPLICAS: usize = 6;
const CROWD_INTERVAL_MAX: Duration = Duration::from_secs(2);

/// The time between two requests to replicas that are merely listed.
const TURN_INTERVAL: Duration = Duration::from_millis(250);
