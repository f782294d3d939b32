//! How empty replicas agree to create a cluster.
//!
//! Each of the first replicas records a *pact*: the nonces of all of them. A nonce enters one pact
//! only, and a replica opens its member only when all have recorded the same one. So two clusters
//! never share a replica, and a replica that was wiped cannot take its former vote again.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_types::{Instant, MemberId};
use tracing::info;

use super::directory::{FRESH, MEMORY};
use super::{Step, Supervisor};
use crate::config::identity::Identity;
use crate::replica::exchange::AskFailure;
use crate::replica::host::{MemberView, StoredMember};
use crate::replica::readiness::WaitCause;
use crate::replica::report::{DataState, KnownMember, Report, cluster_of};

impl Supervisor {
    /// Takes a step towards a new cluster. The replica is empty, and knows of none or has a pact.
    pub(super) fn bootstrap(&mut self, step: &mut Step<'_>) -> WaitCause {
        let mut cause = self.try_to_create(step);
        if cause == WaitCause::CreationForbidden
            && self.source_failure.is_none()
            && let Some(cause) = self.doubt(&self.first_addresses())
        {
            return WaitCause::Unreachable { cause };
        }
        if let WaitCause::Bootstrap { missing } = &mut cause {
            // A replica that refuses this one may well have a cluster.
            if let Some(refusal) = self.refusal() {
                return refusal;
            }
            let own = self.own.voters;
            let others = self.directory.fresh(step.now).filter(|report| report.voters != own);
            let describe =
                |it: &Report| format!("{} wants {} voters, not {own}", it.name, it.voters);
            missing.extend(others.take(1).map(describe));
        }
        cause
    }

    /// Describes the refusal of a listed replica, if there is one.
    pub(super) fn refusal(&self) -> Option<WaitCause> {
        self.listing.addresses.iter().find_map(|address| match self.directory.outcome(address)? {
            Err(AskFailure::Refused(cause)) => {
                Some(WaitCause::Unreachable { cause: cause.clone() })
            }
            _ => None,
        })
    }

    fn try_to_create(&mut self, step: &mut Step<'_>) -> WaitCause {
        if !self.note.pact.is_empty() {
            return self.complete_pact(step);
        }
        if !self.settings.may_create {
            return WaitCause::CreationForbidden;
        }
        match self.possible_pact(step.now) {
            Ok(pact) => {
                let mut note = self.note.clone();
                note.pact = pact;
                self.record(note, step);
                WaitCause::Joining
            }
            Err(missing) => {
                self.leave_foreign_pact(step);
                WaitCause::Bootstrap { missing }
            }
        }
    }

    /// Returns the addresses of the replicas that create the cluster, as far as they are listed.
    pub(super) fn first_addresses(&self) -> Vec<String> {
        self.listing.addresses.iter().take(self.wish(None).voters).cloned().collect()
    }

    /// Returns the pact that this replica may record, or what is missing.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M410))]
    fn possible_pact(&self, now: Instant) -> Result<Vec<KnownMember>, Vec<String>> {
        let first = self.first_addresses();
        let voters = self.wish(None).voters;
        let mut missing = Vec::new();
        if first.len() < voters {
            missing.push(format!("{} of {voters} replicas are listed", first.len()));
        }
        let mut reports = Vec::new();
        for address in &first {
            match (self.listed_report(address, now), self.directory.outcome(address)) {
                (Some(report), _) => reports.push(report),
                (None, Some(Err(cause))) => missing.push(cause.text()),
                (None, _) => missing.push(format!("{address} has not responded")),
            }
        }
        let seat = |report: &&Report| KnownMember {
            id: report.nonce,
            name: report.name.clone(),
            address: report.address.clone(),
            is_voter: true,
        };
        let mut pact: Vec<KnownMember> = reports.iter().map(seat).collect();
        pact.sort_by_key(|seat| seat.id);
        if missing.is_empty() {
            missing.extend(self.objection(&pact, now));
        }
        if missing.is_empty() { Ok(pact) } else { Err(missing) }
    }

    /// Returns why the first replicas, which all respond, may not create a cluster now.
    fn objection(&self, pact: &[KnownMember], now: Instant) -> Option<String> {
        if !pact.iter().any(|seat| seat.id == self.own.nonce) {
            return Some("the first replicas are about to create it".to_owned());
        }
        let names: BTreeSet<&str> = pact.iter().map(|seat| seat.name.as_str()).collect();
        if names.len() < pact.len() {
            return Some("two of the first replicas have the same name".to_owned());
        }
        let listed = &self.listing.addresses;
        for address in listed.iter().filter(|address| **address != self.own.address) {
            match self.directory.outcome(address) {
                None => return Some(format!("{address} has not responded")),
                Some(Err(cause @ AskFailure::OtherService(_))) => return Some(cause.text()),
                // Which replicas are the first ones changes with their addresses.
                Some(Err(cause)) if !self.listing.is_ordered => return Some(cause.text()),
                Some(_) => {}
            }
        }
        let is_listed = |report: &Report| {
            let mut heard = listed.iter().filter_map(|address| self.directory.at(address));
            self.listing.is_ordered || heard.any(|it| it.report.nonce == report.nonce)
        };
        for heard in self.directory.within(MEMORY, now) {
            let report = &heard.report;
            let is_fresh = now < heard.at + FRESH;
            if report.cluster != 0 && (is_fresh || report.proves_cluster()) {
                return Some(format!("{} knows a cluster", report.name));
            }
            if is_fresh && !report.pact.is_empty() && report.pact != pact {
                return Some(format!("{} has agreed to another cluster", report.name));
            }
            if is_fresh && !is_listed(report) {
                return Some(format!("{} is not listed yet", report.name));
            }
        }
        None
    }

    /// Returns the recent report of the replica that is listed as `address`, which may be this one.
    fn listed_report(&self, address: &str, now: Instant) -> Option<&Report> {
        let given = self.directory.outcome(address).and_then(|outcome| outcome.as_ref().ok());
        if given.map_or(address, String::as_str) == self.own.address {
            return Some(&self.own);
        }
        self.directory.at(address).filter(|it| now < it.at + FRESH).map(|heard| &heard.report)
    }

    /// Opens the member once all have recorded the pact, or gives up a pact that cannot be.
    fn complete_pact(&mut self, step: &mut Step<'_>) -> WaitCause {
        let pact = self.note.pact.clone();
        let cluster = cluster_of(&pact);
        let id = id_of(&pact);
        let is_begun = self.directory.fresh(step.now).any(|it| it.cluster == id && it.member != 0);
        let mut missing = Vec::new();
        let mut is_broken = false;
        let mut is_accounted = true;
        for seat in pact.iter().filter(|seat| seat.id != self.own.nonce) {
            let is_it = |it: &&Report| it.address == seat.address || it.name == seat.name;
            match self.directory.fresh(step.now).find(is_it) {
                Some(report) if report.nonce == seat.id && report.pact == pact => continue,
                Some(report) => is_broken |= report.nonce != seat.id || !report.pact.is_empty(),
                None if step.now >= self.pact_since + PACT_TIMEOUT => is_broken = true,
                None => is_accounted = false,
            }
            missing.push(format!("{} has not agreed", seat.name));
        }
        if is_begun || missing.is_empty() {
            let own = pact.iter().find(|seat| seat.id == self.own.nonce);
            if let Some(identity) = own.and_then(|own| Identity::bootstrap(&own.name, cluster)) {
                info!(cluster = %identity.cluster_id, "creating the cluster");
                self.has_created = true;
                self.enter(StoredMember(identity), step);
                return WaitCause::Joining;
            }
        }
        if is_broken && is_accounted {
            let mut note = self.note.clone();
            note.pact.clear();
            if self.record(note, step) {
                self.draw_nonce(step);
            }
        }
        WaitCause::Bootstrap { missing }
    }

    /// Draws another nonce if others have long waited for this replica with a pact that it does not
    /// share. That proves to them that their pact cannot be.
    fn leave_foreign_pact(&mut self, step: &mut Step<'_>) {
        let nonce = self.own.nonce;
        let is_awaited = |report: &Report| report.pact.iter().any(|seat| seat.id == nonce);
        if !self.directory.fresh(step.now).any(is_awaited) {
            self.pact_since = step.now;
        } else if step.now >= self.pact_since + FRESH {
            self.draw_nonce(step);
        }
    }

    /// Spares a new cluster its first election timeout, and a new member the wait for the health
    /// report which shows that it has caught up.
    pub(super) fn hasten_start(&self, view: &MemberView, step: &mut Step<'_>) {
        let Some((first, others)) = self.own.members.split_first() else { return };
        let runs = |member: &KnownMember| {
            let mut reports = self.directory.fresh(step.now);
            reports.any(|it| it.member == member.id && it.state() == DataState::Running)
        };
        let is_first = view.consensus.term.get() == 0 && first.id == self.own.member;
        if view.consensus.leader.is_some() && self.own.is_behind {
            step.host.request_health_report();
        } else if is_first && others.iter().all(runs) {
            MemberId::from_u64(first.id).into_iter().for_each(|own| step.host.transfer(own));
        }
    }

    /// Returns whether the member belongs to a new cluster that can never elect a leader, because
    /// most of its replicas are empty again. Its log is empty, so nothing is lost with it.
    pub(super) fn is_stillborn(&self, now: Instant) -> bool {
        let is_lost = |seat: &&KnownMember| self.directory.fresh(now).any(|it| it.supersedes(seat));
        let lost = self.own.members.iter().filter(is_lost).count();
        self.own.state() == DataState::Running
            && self.own.index == 0
            && self.note.cluster == 0
            && lost > 0
            && 2 * lost >= self.own.members.len()
            && !self.directory.within(MEMORY, now).any(|heard| heard.report.proves_cluster())
    }
}

/// Returns the id of the cluster that a pact creates; 0 without a pact.
pub(super) fn id_of(pact: &[KnownMember]) -> u64 {
    cluster_of(pact).id().map_or(0, |id| id.get())
}

/// A replica of a pact that is silent for so long counts as gone. No cluster is created while it is
/// still among the first that are listed.
const PACT_TIMEOUT: Duration = Duration::from_secs(20);
