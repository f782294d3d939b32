//! How empty replicas without an archive agree to create a cluster.
//!
//! Each of the first replicas records a *pact*: the nonces of all of them. A nonce enters one pact
//! only, and a replica opens its member only when all have recorded the same one. So two clusters
//! never share a replica, and a replica that was wiped cannot take its former vote again.
//!
//! Replicas that may lose their data need no pact. Under the same conditions, the one with the
//! lowest address starts empty as after a loss, and the others join it.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_types::{Instant, MemberId};
use tracing::info;

use super::{Step, Supervisor};
use crate::archive::start::Continuation;
use crate::host::{MemberView, NewMember};
use crate::mailbox::AskFailure;
use crate::note::ReplicaNote;
use crate::readiness::WaitCause;
use crate::report::{KnownMember, Report};
use crate::timing::{FRESH, MEMORY};

/// What another replica of a pact has done.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PactStance {
    /// It has recorded the same pact.
    Agreed,
    /// It runs with the nonce of the pact, and may yet record that.
    Undecided,
    /// It has another nonce or another pact, or it is gone.
    Lost,
    /// It has not reported lately, and may have opened its member.
    Unknown,
}

impl Supervisor {
    /// Takes a step towards a new cluster. The replica is empty, and knows of none or has a pact.
    pub(super) fn bootstrap(&mut self, step: &mut Step<'_>) -> WaitCause {
        if self.note.pact.is_empty() && !self.settings.may_create {
            return match self.reason_to_doubt_absence(&self.first_addresses()) {
                Some(cause) if self.source_failure.is_none() => WaitCause::Unreachable { cause },
                _ => WaitCause::CreationForbidden,
            };
        }
        // Its advice is wrong while a replica with data may yet respond.
        if let Some(cause) = self.creation_objection.clone()
            && self.note.pact.is_empty()
            && self.possible_pact(step.now).is_ok()
        {
            self.leave_foreign_pact(step);
            return cause;
        }
        let progress = if self.note.pact.is_empty() {
            self.enter_pact(step)
        } else {
            self.complete_pact(step)
        };
        let Err(mut missing) = progress else { return WaitCause::Joining };
        // A replica that refuses this one may well have a cluster.
        if let Some(refusal) = self.refusal() {
            return refusal;
        }
        let voters = self.own.voters;
        if let Some(other) = self.directory.fresh(step.now).find(|other| other.voters != voters) {
            missing.push(format!("{} wants {} voters, not {voters}", other.name, other.voters));
        }
        WaitCause::Bootstrap { missing }
    }

    /// Describes the refusal of a listed replica, if there is one.
    pub(super) fn refusal(&self) -> Option<WaitCause> {
        self.listing.addresses.iter().find_map(|address| match self.directory.failure(address)? {
            AskFailure::Refused(cause) => Some(WaitCause::Unreachable { cause: cause.clone() }),
            _ => None,
        })
    }

    /// Returns the addresses of the replicas that create the cluster, as far as they are listed.
    pub(super) fn first_addresses(&self) -> Vec<String> {
        self.listing.addresses.iter().take(self.wish(None).voters).cloned().collect()
    }

    /// Returns the id of the cluster that the replica's pact creates; 0 without a pact.
    pub(super) fn cluster_of_pact(&self, step: &Step<'_>) -> u64 {
        let Some(party) = self.note.pact.first() else { return 0 };
        let member = NewMember::OfPact { name: party.name.clone(), pact: self.note.pact.clone() };
        step.host.identify(&member).map_or(0, |member| member.cluster.get())
    }

    /// Records a pact, or returns what is missing for one.
    fn enter_pact(&mut self, step: &mut Step<'_>) -> Result<(), Vec<String>> {
        match self.possible_pact(step.now) {
            Ok(pact) if self.creates_after_loss(step.now) => {
                let first = pact.iter().min_by_key(|party| &party.address);
                let is_first = first.is_some_and(|party| party.id == self.own.nonce);
                if is_first && self.continuer(step.now).is_none() {
                    info!("creating the cluster");
                    self.announce(Continuation::after_loss(), step);
                }
                Ok(())
            }
            Ok(pact) => {
                self.record(ReplicaNote { pact, ..self.note.clone() }, step);
                Ok(())
            }
            Err(missing) => {
                self.leave_foreign_pact(step);
                Err(missing)
            }
        }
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
        let mut pact = Vec::new();
        for address in &first {
            if let Some(report) = self.listed_report(address, now) {
                let Report { nonce, name, address, .. } = report.clone();
                pact.push(KnownMember { id: nonce, name, address, is_voter: true });
            } else if let Some(failure) = self.directory.failure(address) {
                missing.push(failure.text());
            } else {
                missing.push(format!("{address} has not responded"));
            }
        }
        pact.sort_by_key(|party| party.id);
        if missing.is_empty() {
            missing.extend(self.objection_to_pact(&pact, now));
        }
        if missing.is_empty() { Ok(pact) } else { Err(missing) }
    }

    /// Returns why the first replicas, which all respond, may not create a cluster now.
    fn objection_to_pact(&self, pact: &[KnownMember], now: Instant) -> Option<String> {
        if !pact.iter().any(|party| party.id == self.own.nonce) {
            return Some("the first replicas are about to create it".to_owned());
        }
        let names: BTreeSet<&str> = pact.iter().map(|party| party.name.as_str()).collect();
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
            self.listing.is_ordered || heard.any(|heard| heard.report.nonce == report.nonce)
        };
        for heard in self.directory.within(MEMORY, now) {
            let other = &heard.report;
            let is_fresh = now < heard.at + FRESH;
            if other.knows_cluster() && (is_fresh || other.proves_cluster()) {
                return Some(format!("{} knows a cluster", other.name));
            }
            if is_fresh && !other.pact.is_empty() && other.pact != pact {
                return Some(format!("{} has agreed to another cluster", other.name));
            }
            if is_fresh && !is_listed(other) {
                return Some(format!("{} is not listed yet", other.name));
            }
        }
        None
    }

    /// Returns the fresh report of the replica that is listed as `address`, which may be this one.
    fn listed_report(&self, address: &str, now: Instant) -> Option<&Report> {
        if self.directory.own_address_of(address) == self.own.address {
            return Some(&self.own);
        }
        let heard = self.directory.at(address)?;
        (now < heard.at + FRESH).then_some(&heard.report)
    }

    /// Opens the member once all have recorded the pact. Until then it returns what is missing, and
    /// gives up a pact that can no longer be completed.
    fn complete_pact(&mut self, step: &mut Step<'_>) -> Result<(), Vec<String>> {
        let now = step.now;
        let mut missing = Vec::new();
        let mut stances = Vec::new();
        for party in self.note.pact.iter().filter(|party| party.id != self.own.nonce) {
            let stance = self.stance_of(party, now);
            if stance != PactStance::Agreed {
                missing.push(format!("{} has not agreed", party.name));
            }
            stances.push(stance);
        }
        // A replica that has opened its member has seen all agree.
        let cluster = self.cluster_of_pact(step);
        let is_begun =
            self.directory.fresh(now).any(|other| other.cluster == cluster && other.has_member());
        if (is_begun || missing.is_empty()) && self.open_member_of_pact(step) {
            return Ok(());
        }
        if stances.contains(&PactStance::Lost)
            && !stances.contains(&PactStance::Unknown)
            && self.record(ReplicaNote { pact: Vec::new(), ..self.note.clone() }, step)
        {
            self.draw_nonce(step);
        }
        Err(missing)
    }

    fn stance_of(&self, party: &KnownMember, now: Instant) -> PactStance {
        let is_party = |other: &&Report| other.address == party.address || other.name == party.name;
        match self.directory.fresh(now).find(is_party) {
            Some(other) if other.nonce != party.id => PactStance::Lost,
            Some(other) if other.pact == self.note.pact => PactStance::Agreed,
            Some(other) if other.pact.is_empty() => PactStance::Undecided,
            Some(_) => PactStance::Lost,
            None if now >= self.pact_since + PACT_TIMEOUT => PactStance::Lost,
            None => PactStance::Unknown,
        }
    }

    /// Returns whether the pact names this replica, which has then tried to open its member.
    fn open_member_of_pact(&mut self, step: &mut Step<'_>) -> bool {
        let pact = &self.note.pact;
        let Some(own) = pact.iter().find(|party| party.id == self.own.nonce) else { return false };
        let new = NewMember::OfPact { name: own.name.clone(), pact: pact.clone() };
        let Some(member) = step.host.identify(&new) else { return false };
        info!(cluster = %member.cluster, "creating the cluster");
        self.open_member(member, Some(&new), step);
        true
    }

    /// Draws another nonce if others have long waited for this replica with a pact that it does not
    /// share. That proves to them that their pact cannot be completed.
    fn leave_foreign_pact(&mut self, step: &mut Step<'_>) {
        let nonce = self.own.nonce;
        let awaits_this_one = |other: &Report| other.pact.iter().any(|party| party.id == nonce);
        if !self.directory.fresh(step.now).any(awaits_this_one) {
            self.pact_since = step.now;
        } else if step.now >= self.pact_since + FRESH {
            self.draw_nonce(step);
        }
    }

    /// Spares a new cluster its first election timeout, and a new member the wait for the health
    /// report which shows that it has caught up.
    pub(super) fn hasten_start(&self, view: &MemberView, step: &mut Step<'_>) {
        let Some((first, others)) = self.own.members.split_first() else { return };
        if view.consensus.leader.is_some() && self.own.is_behind() {
            return step.host.request_health_report();
        }
        let runs = |member: &KnownMember| {
            let mut reports = self.directory.fresh(step.now);
            reports.any(|other| other.member == member.id && other.is_running())
        };
        if view.consensus.term.get() == 0
            && first.id == self.own.member
            && others.iter().all(runs)
            && let Some(own) = MemberId::from_u64(first.id)
        {
            step.host.transfer(own);
        }
    }

    /// Returns whether the member belongs to a new cluster that can never elect a leader, because
    /// half of its replicas are empty again. Its log is empty, so nothing is lost with it.
    pub(super) fn is_stillborn(&self, now: Instant) -> bool {
        let is_lost =
            |member: &&KnownMember| self.directory.fresh(now).any(|other| other.supersedes(member));
        let lost = self.own.members.iter().filter(is_lost).count();
        self.own.is_running()
            && self.own.index == 0
            && self.note.cluster == 0
            && lost > 0
            && 2 * lost >= self.own.members.len()
            && !self.directory.reports(MEMORY, now).any(Report::proves_cluster)
    }
}

/// A replica of a pact that is silent for so long counts as gone. No cluster is created while it is
/// still among the first that are listed.
const PACT_TIMEOUT: Duration = Duration::from_secs(20);
