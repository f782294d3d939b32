//! What the leader says to each replica, and what it shows to an operator.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_types::Instant;

use super::Supervisor;
use super::leading::Leadership;
use crate::directory::HeardReport;
use crate::host::MemberView;
use crate::outlook::ReplicaOutlook;
use crate::readiness::Readiness;
use crate::report::admission::{JoinContact, JoinResponse};
use crate::report::verdict::Verdict;
use crate::report::{KnownMember, Report};
use crate::roles::Situation;
use crate::roles::tenure::Tenure;
use crate::timing::{
    FRESH, MEMORY, PAUSE_PER_REPLICA, REPORT_INTERVAL, RIVAL_MEMORY, SIGNALS_WITHIN,
};

impl Supervisor {
    /// Returns the verdict for each replica that asks this one, and for itself, by address.
    pub(super) fn verdicts(
        &self,
        view: &MemberView,
        leadership: &mut Leadership,
        situation: &Situation<'_>,
        now: Instant,
    ) -> BTreeMap<String, Verdict> {
        let held = self.held_replicas(view, leadership, situation, now);
        let reports: Vec<&Report> = self.directory.askers(MEMORY, now).chain([&self.own]).collect();
        let crowd_pause = PAUSE_PER_REPLICA * reports.len() as u32;
        let diverged = self.diverged_replica(now);
        let common = Verdict {
            archive: self.archive_health(now),
            is_needed: situation.is_rebuilding(),
            rival: self.rival(now).unwrap_or_default(),
            diverged: diverged.map(|other| other.name.clone()).unwrap_or_default(),
            diverged_order: diverged.map(|other| other.order.clone()).unwrap_or_default(),
            ends_work: leadership.ends_work,
            ..Verdict::default()
        };
        let mut verdicts = BTreeMap::new();
        for report in reports {
            let id = report.member_or_nonce();
            let is_of_cluster = report.cluster == self.own.cluster;
            let pause = if report.has_member() {
                REPORT_INTERVAL
            } else {
                REPORT_INTERVAL.max(crowd_pause)
            };
            let has_lost_data = self.own.members.iter().any(|member| report.supersedes(member));
            let mut verdict = Verdict {
                nonce: report.nonce,
                admission: self.admission(report, view),
                is_removed: is_of_cluster && is_removed(report, view),
                must_detach: leadership.detaching == Some(id),
                may_stop: may_stop(report, view, leadership, now),
                is_needed: common.is_needed || has_lost_data,
                pause_ms: pause.min(MEMORY / 2).as_millis() as u32,
                is_bypassed: leadership.timers.is_impaired(id),
                is_held: held.contains(&report.nonce),
                ..common.clone()
            };
            if is_of_cluster {
                self.lineages.add_comparison(report, &mut verdict);
            }
            verdicts.insert(report.address.clone(), verdict);
        }
        verdicts
    }

    /// Returns the nonces of the starting replicas without volumes that must not get ready yet.
    ///
    /// The others are *cleared*. The leader learns only from its next report that one has got
    /// ready, so a cleared replica counts as being on probation until that report is overdue.
    fn held_replicas(
        &self,
        view: &MemberView,
        leadership: &mut Leadership,
        situation: &Situation<'_>,
        now: Instant,
    ) -> BTreeSet<u64> {
        let reports = self.directory.askers(MEMORY, now).chain([&self.own]);
        let starting =
            reports.filter(|report| report.is_without_volume && !report.has_been_ready());
        let starting: BTreeMap<u64, &Report> =
            starting.map(|report| (report.nonce, report)).collect();
        let cleared = &mut leadership.cleared_since;
        cleared.retain(|nonce, _| starting.contains_key(nonce));
        if starting.is_empty() {
            return BTreeSet::new();
        }
        // In a crowd, a replica learns late that it is cleared.
        let overdue_after = FRESH.max(self.crowd_pause(now) + REPORT_INTERVAL);
        let clients = self.staying_clients(view, overdue_after, now);
        // One that cannot get ready for another reason must not keep the others waiting. So those
        // come first that have not been cleared for the longest time.
        let mut starting: Vec<&Report> = starting.into_values().collect();
        starting.sort_by_key(|report| cleared.get(&report.nonce).copied());
        let mut held = BTreeSet::new();
        for report in starting {
            let tenure = self.tenure(report, now);
            let is_current = |since: &Instant| now < *since + overdue_after;
            let is_other_cleared =
                cleared.iter().any(|(nonce, since)| *nonce != report.nonce && is_current(since));
            if report.cluster != self.own.cluster
                || !view.is_settled()
                || situation.holds_back(report.member_or_nonce(), &tenure)
                || situation.waits_for_other_proof(&tenure, &clients, is_other_cleared)
            {
                held.insert(report.nonce);
            } else if tenure.unheard < overdue_after
                && !cleared.get(&report.nonce).is_some_and(is_current)
            {
                cleared.insert(report.nonce, now);
            }
        }
        held
    }

    /// Describes the replicas of the cluster that stay and are no members.
    fn staying_clients(&self, view: &MemberView, age: Duration, now: Instant) -> Vec<Tenure> {
        let clients = self.directory.askers(age, now).filter(|other| {
            !other.is_stopping()
                && other.cluster == self.own.cluster
                && !view.has_member(other.member)
        });
        clients.map(|other| self.tenure(other, now)).collect()
    }

    /// Returns the time in which each replica that asks this one has done so once.
    fn crowd_pause(&self, now: Instant) -> Duration {
        PAUSE_PER_REPLICA * self.directory.askers(MEMORY, now).count() as u32
    }

    /// Returns the member that an empty replica has to open, if one was added for it.
    fn admission(&self, report: &Report, view: &MemberView) -> Option<JoinResponse> {
        let is_for_it =
            |member: &KnownMember| member.id == report.nonce && member.address == report.address;
        if report.has_member() || !self.own.members.iter().any(is_for_it) {
            return None;
        }
        let contact = |member: &KnownMember| JoinContact::new(member.id, &member.address);
        Some(JoinResponse {
            cluster: self.own.cluster,
            member: report.nonce,
            bootstrap_ids: view.bootstrap_ids.clone(),
            contacts: self.own.members.iter().map(contact).collect(),
        })
    }

    /// Returns the name of a replica of a second cluster. Each of the two must have asked the
    /// other, because an outdated address may lead to the replicas of another service.
    fn rival(&self, now: Instant) -> Option<String> {
        let is_recent = |at: Option<Instant>| at.is_some_and(|at| now < at + RIVAL_MEMORY);
        let serves_other_cluster = |heard: &&HeardReport| {
            let other = &heard.report;
            other.cluster != self.own.cluster
                && other.hears_leader()
                && other.generation.is_open()
                && !self.is_replaced(other, now)
        };
        let others = || self.directory.within(RIVAL_MEMORY, now).filter(serves_other_cluster);
        let has_asked = |cluster: u64| {
            others().any(|heard| heard.report.cluster == cluster && is_recent(heard.asked))
        };
        let rival = others().find(|heard| {
            let cluster = heard.report.cluster;
            is_recent(heard.responded)
                && !self.note.predecessors.contains(&cluster)
                && has_asked(cluster)
        })?;
        Some(rival.report.name.clone())
    }

    /// Returns what an operator is shown of the replicas. Only the leader knows them all.
    pub fn outlook(&self, readiness: &Readiness, now: Instant) -> ReplicaOutlook {
        let mut outlook = ReplicaOutlook::default();
        if let Readiness::Waiting(cause) = readiness {
            outlook.waiting = Some(cause.to_string());
        }
        let Some(leadership) = self.state.leadership() else { return outlook };
        outlook.plans = leadership.plans.clone();
        let askers = self.directory.askers(FRESH + self.crowd_pause(now), now);
        for client in askers.filter(|other| !other.has_member() && !other.is_stopping()) {
            outlook.client_count += 1;
            if outlook.clients.len() < NAMED_CLIENTS_MAX {
                outlook.clients.insert(client.name.clone(), client.zone.clone());
            }
        }
        outlook
    }
}

/// Returns whether the member of a replica was removed, and a quorum knows that.
fn is_removed(report: &Report, view: &MemberView) -> bool {
    let id = report.member_or_nonce();
    // The list of removed members is pruned. But one that was a member earlier must have been on
    // it.
    let was_member =
        view.removed.contains(&id) || (report.changed != 0 && report.changed < view.changed);
    was_member && !view.has_member(id) && view.is_settled()
}

/// Returns whether a replica may complete its stop.
fn may_stop(report: &Report, view: &MemberView, leadership: &Leadership, now: Instant) -> bool {
    let id = report.member_or_nonce();
    // The leader stays until the others have heard that all may stop.
    let delay = if report.leads() { SIGNALS_WITHIN } else { Duration::ZERO };
    leadership.all_released_since.is_some_and(|since| now >= since + delay)
        || !view.has_member(id)
        || leadership.released.contains(&(id, report.nonce))
}

/// Keeps the response to an inquiry short.
const NAMED_CLIENTS_MAX: usize = 20;
