//! When replicas without volumes go on after the loss of their quorum, without an operator.
//!
//! Two settings allow that. With a lease on the archive, a cluster that has been silent for that
//! time acknowledges nothing more, so the listing only decides whether newer data may exist.
//! Without an archive the listing is the only proof. If it is wrong, there are two clusters until
//! they meet, and one then gives way.

use std::time::Duration;

use quorate_types::Instant;
use tracing::warn;

use super::folder_state::Disposal;
use super::{Step, Supervisor};
use crate::mailbox::AskFailure;
use crate::readiness::WaitCause;
use crate::report::{DataState, KnownMember, Report};
use crate::timing::FRESH;

impl Supervisor {
    /// Notes since when no quorum can return.
    pub(super) fn note_gone_voters(&mut self, now: Instant) {
        let may_order = self.own.may_lose_data || self.own.lease_seconds > 0;
        let is_gone = may_order && !self.is_led(now) && self.doubt_about_voters(now).is_none();
        let since = self.quorum_gone_since.unwrap_or(now).max(self.awake_since);
        self.quorum_gone_since = is_gone.then_some(since);
    }

    /// Returns whether this replica has to continue now. It has then put aside useless data.
    pub(super) fn gives_own_order(&mut self, step: &mut Step<'_>) -> bool {
        let now = step.now;
        if !self.may_recover(now) || self.wait_before_order(now).is_some() {
            return false;
        }
        let chosen = self.survivor(now).or_else(|| self.first_staying(now));
        if chosen.is_none_or(|chosen| chosen.address != self.own.address) {
            return false;
        }
        warn!("a quorum of the voters is gone, so the replicas go on without what only they had");
        // A refusal is not repeated at each step.
        self.quorum_gone_since = None;
        self.own.has_usable_data() || self.own.is_empty() || self.put_aside(Disposal::Keep, step)
    }

    /// Describes a cluster without a leader that needs no operator.
    pub(super) fn recovery_wait(&self, now: Instant) -> Option<WaitCause> {
        if !self.may_recover(now) {
            return None;
        }
        // With an archive, an order is safe, and remains the way past a lasting objection.
        let has_objection = self.quorum_gone_since.is_none() || self.silent_replica(now).is_some();
        if self.has_archive() && has_objection {
            return None;
        }
        let cause = self.wait_before_order(now);
        Some(cause.map_or(WaitCause::Joining, |cause| WaitCause::Recovering { cause }))
    }

    /// Returns whether the settings, and the archive, let the replicas go on without an order.
    fn may_recover(&self, now: Instant) -> bool {
        if !self.own.knows_cluster() || self.is_led(now) || !self.settings.is_without_volume {
            return false;
        }
        if self.has_archive() {
            // Without a survivor, the replicas seal the archive and start from it.
            return self.leased_chain().is_some() && self.survivor(now).is_some();
        }
        self.own.may_lose_data && self.directory.fresh(now).all(|other| other.may_lose_data)
    }

    /// Returns what has to happen before the order.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M531))]
    fn wait_before_order(&self, now: Instant) -> Option<String> {
        let Some(since) = self.quorum_gone_since else {
            let doubt = self.doubt_about_voters(now).unwrap_or("it is checked again".to_owned());
            return Some(format!("a quorum is known to be gone, but {doubt}"));
        };
        let time = self.settings.may_lose_data_after.unwrap_or_default().max(self.election_time());
        if now < since + time {
            return Some(format!("the missing voters have been gone for {} s", time.as_secs()));
        }
        if let Some(last) = self.leased_chain().filter(|it| !self.archive.has_outwaited(it, now)) {
            return Some(format!("the lease of {} s has passed", last.lease_seconds));
        }
        if let Some(address) = self.silent_replica(now) {
            return Some(format!("{address} responds, or is no longer listed"));
        }
        self.directory.fresh(now).find_map(|other| self.objection_of(other))
    }

    /// Returns why a quorum of the voters may still exist.
    fn doubt_about_voters(&self, now: Instant) -> Option<String> {
        if let Some(failure) = &self.source_failure {
            return Some(failure.clone());
        }
        if self.listing.is_sample || !self.is_listed() || now >= self.listed + LISTING_AGE_MAX {
            return Some("the listing may lack replicas".to_owned());
        }
        let voters = Vec::from_iter(self.newest_members(now).into_iter().filter(|it| it.is_voter));
        let left = Vec::from_iter(voters.iter().filter(|voter| !self.is_gone(voter, now)));
        let is_heard =
            |it: &KnownMember| self.of_cluster(FRESH, now).any(|other| other.address == it.address);
        let silent = left.iter().filter(|voter| !is_heard(voter));
        let names = Vec::from_iter(silent.map(|voter| voter.name.as_str())).join(", ");
        (2 * left.len() > voters.len()).then(|| match names.is_empty() {
            true => "the voters still run".to_owned(),
            false => format!("these are listed, or may still run: {names}"),
        })
    }

    /// Returns whether a voter is neither listed nor responding, or has lost its data.
    fn is_gone(&self, voter: &KnownMember, now: Instant) -> bool {
        let is_voter =
            |report: &Report| report.member_or_nonce() == voter.id && !report.supersedes(voter);
        if self.directory.fresh(now).chain([&self.own]).any(is_voter) {
            return false;
        }
        let is_listed = self.listing.addresses.contains(&voter.address);
        match self.directory.outcome(&voter.address) {
            _ if self.is_own(&voter.address) => true,
            // Another process has its address.
            Some(Ok(_)) => true,
            Some(Err(AskFailure::Absent(_) | AskFailure::OtherService(_))) => !is_listed,
            Some(Err(AskFailure::Refused(_) | AskFailure::Blocked(_))) | None => false,
        }
    }

    /// Returns a listed replica that does not respond, and so may have newer data.
    fn silent_replica(&self, now: Instant) -> Option<&String> {
        // One that keeps reporting is not asked again, so an old failure says nothing.
        let has_responded = |address: &String| {
            self.directory.at(address).is_some_and(|heard| now < heard.at + 2 * FRESH)
        };
        self.listing.addresses.iter().find(|it| !self.is_own(it) && !has_responded(it))
    }

    /// Returns what another replica has to do before the order.
    fn objection_of(&self, other: &Report) -> Option<String> {
        let is_other = |address: &String| self.directory.own_address_of(address) == other.address;
        let is_busy = other.is_restoring() || other.state == DataState::Closed;
        if !other.is_stopping() && !self.listing.addresses.iter().any(is_other) {
            return Some(format!("{} is listed", other.name));
        }
        (is_busy || (other.hears_leader() && (self.has_archive() || self.gives_way_to(other))))
            .then(|| format!("the data of {} are settled", other.name))
    }

    /// Returns the replica that starts empty if there is no survivor.
    fn first_staying(&self, now: Instant) -> Option<&Report> {
        let staying = self.of_cluster(FRESH, now).filter(|report| !report.is_stopping());
        staying.min_by_key(|report| &report.address)
    }

    /// Returns whether this replica's cluster gives way to that of `other`, which has a leader.
    ///
    /// Each new cluster begins at the time of day. So the later one has the higher revision, and no
    /// token falls for those who have seen both.
    pub(super) fn gives_way_to(&self, other: &Report) -> bool {
        let is_other = |address: &String| self.directory.own_address_of(address) == other.address;
        self.own.may_lose_data
            && other.may_lose_data
            && self.own.knows_cluster()
            && other.cluster != self.own.cluster
            && !self.note.predecessors.contains(&other.cluster)
            && (other.revision, other.cluster) > (self.own.revision, self.own.cluster)
            // An address that is not listed may lead to a test system.
            && self.listing.addresses.iter().any(is_other)
    }

    /// Returns whether a new cluster may follow one that has ended with all its replicas. It is
    /// then created as after a loss, so that its tokens are higher.
    pub(super) fn creates_after_loss(&self, now: Instant) -> bool {
        self.own.may_lose_data && self.directory.fresh(now).all(|other| other.may_lose_data)
    }
}

/// A source that has not returned for so long has failed.
const LISTING_AGE_MAX: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use quorate_kv_api::generation::Phase::Open;

    use super::super::cases::TestReplica;
    use crate::listing::Listing;

    #[test]
    fn a_survivor_goes_on_only_when_the_listing_proves_the_others_gone() {
        let alone = || Listing::unordered(["a"]);
        for (listing, failure, seconds, actions, readiness) in [
            (alone(), None, 19, "", "have been gone for 20 s"),
            (alone(), None, 24, "continue", ""),
            (Listing::unordered(["a", "b"]), None, 90, "", "may still run: b"),
            (Listing::unordered(["a", "d"]), None, 90, "", "d responds, or is no longer listed"),
            (Listing::unordered(["d"]), None, 90, "", "may lack replicas"),
            (alone().sample(), None, 90, "", "may lack replicas"),
            (alone(), Some("the DNS is down"), 90, "", "the DNS is down"),
        ] {
            let mut replica = TestReplica::voter(Open).archive("none").losing_data();
            replica.supervisor.set_listing(listing);
            replica.supervisor.set_source_failure(failure.map(str::to_owned));
            let found = replica.run_for(seconds).readiness.to_string();
            assert!(found.contains(readiness), "{found}");
            assert_eq!(replica.actions(), actions, "{found}");
        }
    }

    #[test]
    fn the_time_counts_from_the_last_listing_of_a_voter() {
        let mut replica = TestReplica::voter(Open).archive("none").losing_data().alone();
        replica.run_for(15);
        replica.supervisor.set_listing(Listing::unordered(["a", "b"]));
        replica.run_for(1);
        let mut replica = replica.alone();
        replica.run_for(19);
        assert_eq!(replica.actions(), "");
    }

    #[test]
    fn with_an_archive_a_survivor_needs_a_lease_and_no_volume() {
        let survivor = |archive| TestReplica::voter(Open).archive(archive).leased().alone();
        let leased = "own 3 log=aaa leased";
        for (mut replica, seconds, actions) in [
            (survivor(leased), 9, ""),
            (survivor(leased), 18, "continue"),
            (survivor(leased).with_volume(), 60, ""),
            (survivor("own 3 log=aaa"), 60, ""),
            (TestReplica::voter(Open).archive(leased).leased(), 60, ""),
            (TestReplica::voter(Open).archive(leased).alone(), 60, ""),
            (TestReplica::voter(Open).archive("none").alone(), 60, ""),
        ] {
            replica.host.is_converting = true;
            replica.run_for(seconds);
            assert_eq!(replica.actions(), actions, "{seconds} s");
        }
    }
}
