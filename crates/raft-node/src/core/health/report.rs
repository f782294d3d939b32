//! Health reports: the leader's view of all members, sent to each of them.

use std::sync::Arc;
use std::time::Duration;

pub use quorate_types::status::{HealthReport, MemberReport};
use quorate_types::{Instant, LogIndex, MemberId};

use crate::core::Core;
use crate::core::membership::rivals::RivalClaim;
use crate::wire::{
    HealthReportRequest, PeerBody, WireHealthReport, WireMemberReport, WireResources,
};

impl<T, R> Core<T, R> {
    /// If this member leads, makes a health report every [`REPORT_INTERVAL`] and sends it to all
    /// members. Without a leader it only sends its contact list to silent peers, so that members
    /// with new addresses can find each other.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M151))]
    pub(in crate::core) fn report_health(&mut self, now: Instant) {
        let follows = !self.leads() && self.leader().is_some();
        if follows || now < self.next_health_report {
            return;
        }
        self.next_health_report = now + REPORT_INTERVAL;
        self.notify_silent_peers(now);
        if !self.leads() {
            return;
        }
        let last = LogIndex::new(self.raw.raft.raft_log.last_index());
        let membership = self.membership();
        let reported = membership.members().into_iter().filter_map(|member| {
            let (silent, version) = match member == self.member {
                true => (Duration::ZERO, self.peers.sender()?.version),
                false => self.peers.silence(member, now)?,
            };
            let matched = self.raw.raft.prs().get(member.get())?.matched;
            // A snapshot replaces the log, so such a member must not count as caught up.
            let matched = if self.needs_snapshot(member) { 0 } else { matched };
            Some(MemberReport { member, matched: LogIndex::new(matched), silent, version })
        });
        let known_change = Some(self.known_change.known());
        let report = HealthReport { taken: now, last, known_change, members: reported.collect() };
        self.copies.note_report(&report, self.raw.raft.raft_log.committed);
        let mut received = to_wire(&report, self.report_resources());
        received.clocks = self.report_clocks(now);
        received.lost = self.rivals.lost();
        for MemberReport { member, version, .. } in &report.members {
            if *member != self.member && *version > 0 {
                self.send(*member, PeerBody::HealthReport(received.clone()));
            }
        }
        self.health_report = Some(Arc::new(report));
    }

    /// Asks the leader to contact all members and to send a health report at once instead of within
    /// half a second. Call [`Self::poll`] afterwards, as for an input. Leaders of version 0.1.0
    /// ignore the request.
    pub fn request_health_report(&mut self, now: Instant) {
        if self.leads() {
            self.report_health_soon(now);
        } else if let Some(leader) = self.leader() {
            self.send(leader, PeerBody::HealthReportRequest(HealthReportRequest {}));
        }
    }

    /// Schedules a health report that a member has requested, unless the last one is too recent.
    pub(in crate::core) fn report_health_soon(&mut self, now: Instant) {
        let last = self.next_health_report - REPORT_INTERVAL;
        if self.leads() && now >= last + REQUESTED_INTERVAL {
            self.raw.raft.ping();
            self.next_health_report = now;
        }
    }

    /// Handles the leader's health report. That of a former leader is ignored.
    pub(in crate::core) fn on_health_report(
        &mut self,
        from: MemberId,
        reported: &WireHealthReport,
        now: Instant,
    ) {
        if self.leader() == Some(from) && !self.leads() {
            let report = from_wire(reported, now);
            report
                .known_change
                .into_iter()
                .for_each(|known| self.known_change.note_reported(known));
            self.on_reported_resources(from, &reported.resources);
            self.on_reported_clocks(from, &reported.clocks, now);
            self.copies.note_report(&report, self.raw.raft.raft_log.committed);
            for member in reported.lost.iter().filter_map(|id| MemberId::from_u64(*id)) {
                self.rivals.note(RivalClaim::LostData { member }, now);
            }
            self.health_report = Some(Arc::new(report));
        }
    }
}

fn to_wire(report: &HealthReport, resources: Vec<WireResources>) -> WireHealthReport {
    let members = report.members.iter().map(|reported| WireMemberReport {
        member: reported.member.get(),
        matched: reported.matched.get(),
        silent: u64::try_from(reported.silent.as_millis()).unwrap_or(u64::MAX),
        version: reported.version,
    });
    WireHealthReport {
        last: report.last.get(),
        known_change: report.known_change.map(LogIndex::get),
        members: members.collect(),
        resources,
        ..WireHealthReport::default()
    }
}

fn from_wire(received: &WireHealthReport, now: Instant) -> HealthReport {
    let members = received.members.iter().take(MEMBERS_MAX).filter_map(|reported| {
        Some(MemberReport {
            member: MemberId::from_u64(reported.member)?,
            matched: LogIndex::new(reported.matched),
            silent: Duration::from_millis(reported.silent),
            version: reported.version,
        })
    });
    HealthReport {
        taken: now,
        last: LogIndex::new(received.last),
        known_change: received.known_change.map(LogIndex::new),
        members: members.collect(),
    }
}

/// How often a leader makes a health report.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// The shortest interval between reports that members request.
const REQUESTED_INTERVAL: Duration = Duration::from_millis(5);

/// More than any cluster has.
pub(crate) const MEMBERS_MAX: usize = 64;
