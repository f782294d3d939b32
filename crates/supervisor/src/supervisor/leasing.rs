//! Keeps the lease on the archive, and continues by itself after that of a lost cluster.

use quorate_archive::SegmentHead;
use quorate_types::Instant;

use super::{Step, Supervisor};
use crate::archive::lease::{LeaseFacts, Renewal, lease_of};
use crate::archive::start::{ArchiveEnd, reaches_all_saved};
use crate::host::{ArchiveTask, MemberView};
use crate::readiness::WaitCause;
use crate::report::{ArchiveAbility, Report};
use crate::timing::{FRESH, REPORTS_WITHIN};

impl Supervisor {
    /// Returns the last renewal in the replica's generation.
    pub(super) fn own_renewal(&self) -> Option<Renewal> {
        let renewal = self.directory.renewal(self.own.cluster);
        renewal.filter(|renewal| renewal.generation == self.own.generation.number)
    }

    /// Returns whether the replica's requests are refused because the lease is not renewed.
    pub(super) fn lacks_lease(&self, now: Instant) -> bool {
        let own = self.own.generation;
        if !own.is_open() {
            return false;
        }
        // In a crowd, a replica without data hears of renewals only seldom.
        if !self.own.is_running() {
            return self.archive_at_other_leader(now).is_some_and(|health| health.lacks_lease);
        }
        lease_of(own.lease_seconds).is_some_and(|lease| {
            !self.own_renewal().is_some_and(|renewal| renewal.holds(own.number, lease, now))
        })
    }

    /// Returns whether a new generation waits for its first renewal. Requests then wait, too.
    pub(super) fn awaits_first_lease(&self, now: Instant) -> bool {
        self.lacks_lease(now) && self.own_renewal().is_none()
    }

    /// Returns whether the chain that its cluster has given up has a lease that may still hold.
    pub(super) fn awaits_former_lease(&self, now: Instant) -> bool {
        let own = self.own.generation;
        let chain = self.archive.catalog().and_then(|catalog| catalog.heads.get(&own.number));
        own.given_up == own.number && chain.is_some_and(|it| !self.archive.has_outwaited(it, now))
    }

    /// Describes a cluster that refuses requests for the lack of its lease.
    pub(super) fn lease_obstacle(&self, now: Instant) -> Option<WaitCause> {
        if !self.lacks_lease(now) {
            return None;
        }
        let cause = match self.archive_fault_at_leader(now).or(self.own_archive_fault(now)) {
            Some(fault) => {
                format!("loss_max forbids writes until the archive has the log: {fault}")
            }
            None => "loss_max forbids writes until the archive has the data".to_owned(),
        };
        Some(WaitCause::Archive { cause })
    }

    /// Gathers what the leader's change of the lease depends on.
    pub(super) fn lease_facts(&self, view: &MemberView, now: Instant) -> LeaseFacts {
        let leadership = self.state.leadership().expect("its member leads");
        let own = view.generation;
        // Wrong settings of one new replica stall an update, and change nothing.
        let counts = |report: &&Report| {
            report.ability != ArchiveAbility::Unable
                || (report.archive_id == 0 && report.is_running())
        };
        let replicas = || self.of_cluster(FRESH, now).filter(counts);
        let is_informed = !own.is_open() || now >= leadership.since + REPORTS_WITHIN;
        let is_agreed = replicas().all(|report| report.lease_seconds == self.own.lease_seconds);
        // The next leader could not take back what this archive has been promised.
        let wanted = if replicas().any(|report| report.archive_id != self.own.archive_id) {
            Some(0)
        } else {
            (is_informed && is_agreed).then_some(self.own.lease_seconds)
        };
        let is_recent = |renewal: Renewal| {
            lease_of(self.own.lease_seconds).is_some_and(|lease| renewal.age_at(now) < lease / 2)
        };
        let is_shipped = |head: &SegmentHead| {
            head.last() >= leadership.shipping.generation_changed()
                && head.lease_seconds == own.promised_lease_seconds()
        };
        LeaseFacts {
            wanted,
            is_renewed: self.own_renewal().is_some_and(is_recent)
                && leadership.shipping.first_renewal.is_some_and(|first| now >= first + FRESH),
            is_generation_shipped: self.own_head().is_some_and(is_shipped),
        }
    }

    /// Seals the chain of a lost cluster once its lease has passed. The replicas then start from
    /// the archive. A sign of life since the last listing has taken the name of the seal.
    pub(super) fn seal_after_lease(&mut self, step: &mut Step<'_>) {
        let now = step.now;
        let Some(last) = self.chain_to_outwait(now) else { return };
        if self.archive.has_outwaited(&last, now) && self.objection_to_seal(&last, now).is_none() {
            self.archive.offer(ArchiveTask::Seal(last.sealed(true)), step.host, now);
        }
    }

    /// Returns the end of a chain that this empty replica may seal without an order.
    pub(super) fn chain_to_outwait(&self, now: Instant) -> Option<SegmentHead> {
        let is_waiting = self.own.is_empty() && !self.own.is_stopping() && !self.is_led(now);
        is_waiting.then(|| self.leased_chain())?
    }

    /// Returns the end of an open chain that promises a lease, if a restore would reach that end.
    pub(super) fn leased_chain(&self) -> Option<SegmentHead> {
        if self.own.lease_seconds == 0 || self.archive.end() != ArchiveEnd::Open {
            return None;
        }
        let catalog = self.usable_catalog().ok()?;
        let last = catalog.chain_end().filter(|last| last.is_open() && last.lease_seconds > 0)?;
        reaches_all_saved(catalog, self.archive.plan()).then_some(last)
    }

    /// Returns why some replica may have writes that the archive lacks.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M503))]
    pub(super) fn objection_to_seal(&self, last: &SegmentHead, now: Instant) -> Option<String> {
        if let Some(failure) = &self.source_failure {
            return Some(failure.clone());
        }
        if !self.is_listed() {
            return Some("this replica is not listed yet".to_owned());
        }
        let may_have_data = |report: &Report| {
            // Such a member has counted for no quorum.
            let is_fetching = report.is_running() && report.is_half_fetched;
            !(report.is_empty() || is_fetching) || report.is_restoring()
        };
        let listed = || self.listing.addresses.iter().filter(|address| !self.is_own(address));
        let last_reports = listed().filter_map(|it| Some(&self.directory.at(it)?.report));
        if let Some(holder) =
            last_reports.chain(self.directory.fresh(now)).find(|it| may_have_data(it))
        {
            return Some(format!("{} has data", holder.name));
        }
        let quiet_since = self.archive.quiet_since(last).unwrap_or(now);
        let has_responded = |address: &&String| {
            self.directory.failure(address).is_none()
                && self.directory.at(address).is_some_and(|heard| heard.at >= quiet_since)
        };
        let silent = listed().find(|address| !has_responded(address))?;
        Some(format!("{silent} is listed, and does not respond"))
    }
}

#[cfg(test)]
mod tests {
    use super::super::cases::TestReplica;

    #[test]
    fn an_empty_replica_continues_by_itself_only_after_a_promised_lease() {
        for (archive, is_alone, seconds, actions, readiness) in [
            ("own 3 log=a leased", true, 10, "", "lease of 10 s"),
            ("own 3 log=a leased", true, 15, "seal, restore", "starting from the archive"),
            ("own 3 log=a leased", false, 60, "", "b is listed, and does not respond"),
            ("own 3 log=a", true, 60, "", "give up all writes after revision 100"),
            ("own 3 log=a closed other 4", true, 60, "", "give up all writes after revision 100"),
        ] {
            let replica = TestReplica::empty().archive(archive).leased();
            let mut replica = if is_alone { replica.alone() } else { replica };
            let found = replica.run_for(seconds).readiness.to_string();
            assert!(found.contains(readiness), "{archive}, {seconds} s: {found}");
            assert_eq!(replica.actions(), actions, "{archive}, {seconds} s");
        }
    }

    #[test]
    fn a_replica_without_the_setting_waits_for_an_order() {
        let mut replica = TestReplica::empty().alone().archive("own 3 log=a leased");
        replica.run_for(60);
        assert_eq!(replica.actions(), "");
    }
}
