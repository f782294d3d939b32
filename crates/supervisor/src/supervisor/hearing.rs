//! What the reports of the others say about a replica's cluster.

use std::time::Duration;

use quorate_types::{Instant, addresses};

use super::Supervisor;
use crate::host::MovedMembers;
use crate::note::NotedAddress;
use crate::report::verdict::Verdict;
use crate::report::{KnownMember, Report};
use crate::timing::{FRESH, MEMORY};

impl Supervisor {
    /// Returns the verdict of the leader, unless the next one is overdue.
    pub(super) fn verdict(&self, now: Instant) -> Option<&Verdict> {
        self.directory.verdict(now)
    }

    /// Returns the reports of other replicas whose members hear a leader, of any cluster.
    pub(super) fn led_reports(&self, now: Instant) -> impl Iterator<Item = &Report> {
        let pause = self.verdict(now).map_or(Duration::ZERO, Verdict::pause);
        self.directory.reports(FRESH + pause, now).filter(|other| other.hears_leader())
    }

    /// Returns whether this replica's cluster has a leader.
    pub(super) fn is_led(&self, now: Instant) -> bool {
        self.own.hears_leader()
            || self.led_reports(now).any(|other| other.cluster == self.own.cluster)
    }

    /// Returns whether its cluster has a leader, or may merely be electing the next one.
    pub(super) fn was_led_lately(&self, now: Instant) -> bool {
        self.known.led.is_some_and(|led| now < led + self.election_time())
    }

    /// Returns when its cluster last had a leader; without one, when the replica woke up.
    pub(super) fn leaderless_since(&self) -> Instant {
        self.known.led.unwrap_or(self.awake_since)
    }

    /// Returns whether the replica has seen its cluster lack a leader for longer than an election
    /// takes.
    pub(super) fn is_stuck(&self, now: Instant) -> bool {
        let since = self.leaderless_since().max(self.awake_since);
        self.own.knows_cluster() && now >= since + self.election_time() * 2
    }

    /// Returns the address of the leader that its member hears, or else the newest one heard of.
    pub(super) fn leader_address(&self, now: Instant) -> Option<String> {
        if let Some(leader) = self.own.leader() {
            return Some(leader.to_owned());
        }
        let led = self.led_reports(now).filter(|other| other.cluster == self.own.cluster);
        let newest = led.max_by_key(|other| (other.term, other.leads(), other.index))?;
        newest.leader().map(str::to_owned)
    }

    /// Returns the reports of this replica's cluster within `age`, with its own.
    pub(super) fn of_cluster(&self, age: Duration, now: Instant) -> impl Iterator<Item = &Report> {
        let all = self.directory.reports(age, now).chain([&self.own]);
        all.filter(|report| report.cluster == self.own.cluster)
    }

    /// Returns the newest members that any replica has reported.
    pub(super) fn newest_members(&self, now: Instant) -> Vec<KnownMember> {
        let knowing = self.of_cluster(MEMORY, now).filter(|report| !report.members.is_empty());
        match knowing.max_by_key(|report| report.changed) {
            Some(newest) => newest.members.clone(),
            None => self.known.members.clone(),
        }
    }

    /// Returns the other members that report from addresses which its state does not have.
    pub(super) fn moved_members(&self, now: Instant) -> MovedMembers {
        let mut moved = MovedMembers::new();
        for report in self.of_cluster(FRESH, now) {
            if report.is_running()
                && report.member != self.own.member
                && let Some(member) =
                    self.own.members.iter().find(|known| known.id == report.member)
                && member.address != report.address
            {
                moved.insert(member.name.clone(), addresses::joined([report.address.as_str()]));
            }
        }
        moved
    }

    /// Returns the IP addresses that others report during an outage of the DNS. What a replica says
    /// of itself counts first, and then what the leader says, which hears all.
    pub fn heard_records(&self, now: Instant) -> Vec<&NotedAddress> {
        let mut all = Vec::new();
        for other in self.directory.fresh(now).filter(|other| other.cluster == self.own.cluster) {
            let known = other.records.iter().filter(|noted| !noted.records.is_empty());
            all.extend(known.map(|noted| (noted, other)));
        }
        all.sort_by_key(|&(noted, from)| {
            (&noted.address, from.address != noted.address, !from.leads())
        });
        let mut records: Vec<&NotedAddress> = all.into_iter().map(|(noted, _)| noted).collect();
        records.dedup_by(|later, first| later.address == first.address);
        records
    }

    /// Returns the addresses that a restart needs; none until the replica knows another member.
    pub fn needed_addresses(&self) -> Vec<String> {
        let mut addresses = self.other_member_addresses();
        // The replica finds itself in a list of names by their records.
        if !addresses.is_empty() {
            addresses.push(self.own.address.clone());
        }
        addresses
    }

    pub(super) fn other_member_addresses(&self) -> Vec<String> {
        let addresses = self.known.members.iter().map(|member| member.address.clone());
        addresses.filter(|address| !address.is_empty() && *address != self.own.address).collect()
    }

    /// Returns the replica with the newest usable data, which may be this one.
    pub(super) fn survivor(&self, now: Instant) -> Option<&Report> {
        let usable = self.of_cluster(FRESH, now).filter(|report| report.has_usable_data());
        usable.max_by_key(|report| report.recency())
    }

    /// Returns a replica that is making a new cluster, which this one will join without data.
    pub(super) fn continuer(&self, now: Instant) -> Option<&Report> {
        if self.own.has_member() {
            return None;
        }
        self.directory.fresh(now).find(|other| {
            let has_continued =
                other.has_member() && other.predecessors.contains(&self.own.cluster);
            other.is_restoring() || has_continued
        })
    }
}
