//! Carries a cluster through the phases of its generations, with and without a leader.

use std::time::Duration;

use quorate_kv_api::generation::{Generation, GenerationRequest, Phase};
use quorate_types::Instant;
use tracing::{error, info};

use super::archiving::standing_of;
use super::{Step, Supervisor};
use crate::archive::comparison::{ChainRelation, Coverage};
use crate::archive::ownership::Standing;
use crate::archive::phases::{PhaseFacts, PhaseStep, backup_while_frozen};
use crate::archive::start::ArchiveEnd;
use crate::deadlines::{Milestone, StopProgress};
use crate::host::{ArchiveTask, BackupKind, MemberView};
use crate::report::{Report, Work};
use crate::timing::{FRESH, REPORTS_WITHIN};

impl Supervisor {
    /// Takes the leader's next step. It has read the archive in its term.
    pub(super) fn lead_generation(
        &mut self,
        view: &MemberView,
        interval: Duration,
        step: &mut Step<'_>,
    ) {
        let now = step.now;
        let next = self.phase_facts(view, interval, now).and_then(|facts| facts.next_step());
        let leadership = self.state.leadership_mut().expect("its member leads");
        leadership.ends_work = next == Some(PhaseStep::EndWork);
        if next == Some(PhaseStep::ReleaseAll) {
            leadership.all_released_since.get_or_insert(now);
        } else {
            // A restarted replica has kept the quorum.
            leadership.all_released_since.take_if(|since| now >= *since + FRESH);
        }
        match next {
            Some(PhaseStep::Run(task)) => self.offer_task(task, step),
            Some(PhaseStep::Enter(generation)) => self.propose_generation(generation, view, step),
            Some(PhaseStep::EndWork | PhaseStep::ReleaseAll) | None => {}
        }
    }

    fn propose_generation(&mut self, to: Generation, view: &MemberView, step: &mut Step<'_>) {
        let timeout = self.settings.election_timeout;
        let is_in_flight =
            self.archive.proposed.is_some_and(|(last, at)| last == to && step.now < at + timeout);
        if is_in_flight {
            return;
        }
        let from = view.generation;
        match to.phase() {
            _ if to == from => {}
            _ if (to.number, to.phase) == (from.number, from.phase) => {
                info!(seconds = to.promised_lease_seconds(), "changing the lease on the archive")
            }
            Phase::Forked => error!("a copy of this cluster has written to the archive"),
            Phase::Superseded if from.is_open() => {
                error!("the archive has gone on without this cluster")
            }
            phase => info!(generation = to.number, ?phase, "entering a phase"),
        }
        self.archive.proposed = Some((to, step.now));
        step.host.propose(GenerationRequest { from, to }.into());
    }

    /// Gathers what the leader's step depends on; `None` while it must take none.
    fn phase_facts(
        &self,
        view: &MemberView,
        interval: Duration,
        now: Instant,
    ) -> Option<PhaseFacts<'_>> {
        let leadership = self.state.leadership()?;
        let standing = Standing { cluster: self.own.cluster, generation: view.generation };
        // A cluster that has lost the archive claim does nothing more, and its replicas leave.
        let has_lost_claim = !view.generation.is_open() && self.is_replaced(&self.own, now);
        if !view.has_applied_in_term()
            || has_lost_claim
            || self.archive_conflict(standing).is_some()
        {
            return None;
        }
        let claiming = view.generation.in_phase(Phase::Claiming);
        let replicas = || self.of_cluster(FRESH, now);
        let catalog = self.archive.catalog()?;
        let coverage = self.own_coverage();
        let chain = catalog.heads.get(&view.generation.number);
        Some(PhaseFacts {
            standing,
            service: self.service(),
            revision: self.archive.revision,
            knows_of_fork: self.knows_of_fork(now),
            catalog,
            relation: self.own_history().relation_to(catalog),
            coverage,
            is_archive_complete: self.archive.is_complete() && coverage != Coverage::Contradicted,
            is_backup_due: self.is_backup_due(view, interval, now),
            has_new_backup: self.new_backup().is_some(),
            is_idle: leadership.shipping.is_idle(now),
            lease: self.lease_facts(view, now),
            has_outwaited_chain: chain.is_some_and(|head| self.archive.has_outwaited(head, now)),
            is_claim_backing_off: self.archive.is_claim_backing_off(now),
            has_proposed_claiming: self
                .archive
                .proposed
                .is_some_and(|(proposed, at)| proposed == claiming && at >= leadership.since),
            has_released_all: leadership.all_released_since.is_some(),
            remainder: leadership.remainder?,
            own_stop: self.own.stop,
            furthest_stop: self.furthest_stop_of_voters(now),
            is_work_finishing: replicas().any(|report| report.work == Work::Finishing)
                && !replicas().any(|report| report.has_reached(Milestone::DropWork)),
            expects_successor: self.expects_successor(now),
            expects_reports: self.expects_reports(leadership.since, now),
            expects_voters: self.expects_voters(view, leadership.since, now),
        })
    }

    /// Returns whether the newest backup is too old, or of no use to this replica.
    fn is_backup_due(&self, view: &MemberView, interval: Duration, now: Instant) -> bool {
        let is_old = self.archive.backup_age(now).is_none_or(|age| age >= interval);
        let Some(head) = self.own_head() else {
            let newest = self.archive.plan().map(|plan| plan.backup);
            return is_old || newest.is_none_or(|it| it.generation <= view.generation.given_up);
        };
        let is_unchanged = self
            .archive
            .own_backup
            .is_some_and(|own| head.base() == Some(own.name) && own.index >= view.last_write);
        let has_other_key = self.archive.key_fault.is_some() && self.archive.own_backup.is_none();
        (is_old && !is_unchanged)
            || has_other_key
            || head.base().is_some_and(|base| base.generation < head.generation)
            || head.number >= head.base_segment + REPLAYED_MAX
    }

    fn furthest_stop_of_voters(&self, now: Instant) -> StopProgress {
        let is_voter =
            |report: &&Report| self.own.known_voters().any(|voter| voter.id == report.member);
        let stops = self.of_cluster(FRESH, now).filter(is_voter).filter_map(|report| report.stop);
        stops.max_by_key(|stop| stop.0).unwrap_or_default()
    }

    /// Returns whether a new member has reported lately. A platform restarts or replaces a
    /// successor that has crashed.
    fn expects_successor(&self, now: Instant) -> bool {
        let deadlines = self.settings.deadlines;
        self.directory.askers(deadlines.crashed_successor_awaited(), now).any(|other| {
            let is_new = other.tenure(Duration::ZERO).age < deadlines.grace_period();
            is_new && other.has_member() && !other.is_stopping()
        })
    }

    /// Returns whether a listed replica may stay, and has not yet found this new leader.
    fn expects_reports(&self, leads_since: Instant, now: Instant) -> bool {
        let may_stay = |address: &String| {
            !self.is_own(address)
                && !self.directory.has_failed_since(address, leads_since)
                && self.directory.at(address).is_none_or(|heard| !heard.report.is_stopping())
        };
        now < leads_since + REPORTS_WITHIN && self.listing.addresses.iter().any(may_stay)
    }

    /// Returns whether further replicas are about to vote. Until they do, the loss of one machine
    /// would lose writes.
    fn expects_voters(&self, view: &MemberView, leads_since: Instant, now: Instant) -> bool {
        let is_unasked = |address: &&String| {
            !self.is_own(address)
                && self.directory.outcome(address).is_none()
                && self.directory.at(address).is_none()
        };
        let unasked = self.listing.addresses.iter().filter(is_unasked).count();
        let may_vote =
            |other: &&Report| !other.is_stopping() && !self.is_barred(other, leads_since, now);
        let staying = self.directory.fresh(now).filter(may_vote).count();
        let possible = super::largest_odd_up_to(1 + staying + unasked);
        let wanted = self.leader_wish(view, now).voters.min(possible);
        let lacks_voters = self.own.known_voters().count() < wanted;
        let wait =
            if lacks_voters { self.settings.wish.replace_after } else { OTHERS_HEARD_WITHIN };
        now < leads_since + wait || !view.is_settled()
    }

    /// Returns whether the replica leads a restored cluster alone, and another one that was
    /// restored from the same backup is further. Giving way saves both a race for the claim.
    pub(super) fn gives_way_to_other_restore(&self, now: Instant) -> bool {
        let own = self.own.generation;
        let progress = |report: &Report| {
            (report.generation.phase, report.known_voters().count(), report.cluster)
        };
        let is_further = |other: &Report| {
            other.leads()
                && !other.is_stopping()
                && other.generation.in_phase(Phase::Frozen) == own
                && other.generation.phase() != Phase::Superseded
                && progress(other) > progress(&self.own)
        };
        own.phase() == Phase::Frozen
            && self.own.leads()
            && self.own.known_voters().count() == 1
            && self.archive.proposed.is_none()
            && self.archive.end() != ArchiveEnd::Open
            && self.archive.is_plan_verified()
            && self.own_archive_conflict().is_none()
            && self.directory.fresh(now).any(is_further)
    }

    /// Claims an empty archive for a leader whose settings may not name it yet.
    ///
    /// If the update that changes the archive is interrupted, the next replicas then cannot take it
    /// for that of a new service, and start empty.
    pub(super) fn reserve_archive(&mut self, step: &mut Step<'_>) {
        let mut others = self.led_reports(step.now);
        let leader = others.find(|other| other.cluster == self.own.cluster && other.leads());
        drop(others);
        let Some(standing) = leader.map(standing_of) else { return };
        // A leader that names it has claimed it, and this replica then sees something else.
        if standing.generation.is_open() && !self.shares_archive_with_leader(step.now) {
            let number = standing.generation.number.max(1);
            let claim = standing.new_archive_claim(number, self.service(), self.archive.revision);
            self.archive.offer(ArchiveTask::Claim(claim), step.host, step.now);
        }
    }

    /// Returns whether the replica's requests may go to its cluster.
    pub(super) fn is_generation_open(&self, now: Instant) -> bool {
        self.own.generation.is_open() && !self.may_be_old_copy(now)
    }

    /// Returns whether a folder that has returned may belong to a generation that has ended.
    ///
    /// Its cluster would acknowledge writes that no later one has. So the replica reads the archive
    /// before it serves. It waits only for a moment, because no request may depend on the archive.
    pub(super) fn may_be_old_copy(&self, now: Instant) -> bool {
        if !self.has_archive() || !self.own.is_restarted || self.own.has_been_ready() {
            return false;
        }
        let Some(catalog) = self.archive.catalog() else {
            return now < self.launched + FRESH;
        };
        // A member that merely lags is no longer behind the chain once it has caught up.
        let lacks_entries = self.own.has_usable_data()
            && self.own_history().relation_to(catalog) != ChainRelation::Prefix;
        self.own.knows_cluster()
            && (lacks_entries || standing_of(&self.own).is_outlasted_by(catalog))
            && self.own_archive_conflict().is_none()
    }

    /// Saves the data without a leader, if the cluster has the archive claim of its generation.
    ///
    /// Any member with the frozen state has all writes, so it ends the generation. In an open one,
    /// a stopping member saves what the archive lacks, and only the newest writes a backup.
    ///
    /// Below the version of segments, only the old release can end a generation. A member of this
    /// one saves its data in an ordinary backup, also as the leader.
    pub(super) fn save_without_leader(&mut self, view: &MemberView, step: &mut Step<'_>) {
        let now = step.now;
        let own = view.generation;
        let standing = Standing { cluster: self.own.cluster, generation: own };
        let led = self.state.running().expect("a member with a view runs").led;
        let Some(catalog) = self.archive.catalog() else { return };
        // The last leader may have written more after an older listing, or be replaced soon.
        let is_early = self.archive.listed_from <= led || now < led + self.election_time() / 2;
        let is_needed = match own.phase() {
            Phase::Open => self.own.is_stopping(),
            Phase::Frozen | Phase::Claiming => true,
            Phase::Superseded | Phase::Forked => false,
        };
        let may_save = !self.archive.is_complete()
            && standing.own_archive_claim(catalog, own.number).is_some()
            && self.archive_conflict(standing).is_none()
            && (!view.takes_writes() || self.may_ship(view, now));
        if (is_early && !self.own.hears_leader()) || !is_needed || !may_save {
            return;
        }
        let has_new_backup = self.new_backup().is_some();
        let backup = if own.is_open() || !view.takes_writes() {
            let is_newest = self.own.leads()
                || self.survivor(now).is_some_and(|best| best.address == self.own.address);
            let lacks_base =
                !view.takes_writes() || self.own_head().is_some_and(|it| !it.is_whole());
            let is_saved = self.archive.plan().is_some_and(|plan| plan.revision >= view.revision);
            let backup = ArchiveTask::Backup { generation: own.number, kind: BackupKind::Awaited };
            (is_newest && lacks_base && !is_saved && !has_new_backup).then_some(backup)
        } else {
            backup_while_frozen(own.number, self.own_head(), has_new_backup)
        };
        if let Some(backup) = backup {
            self.offer_task(backup, step);
        }
        self.ship_without_leader(view, step);
    }
}

/// After so many segments a backup is due, however long the interval is, to bound a restore.
const REPLAYED_MAX: u64 = 2_000;

/// The time within which the leader of a restored cluster hears of the other replicas that run.
const OTHERS_HEARD_WITHIN: Duration = Duration::from_millis(300);

#[cfg(test)]
mod tests {
    use Phase::{Claiming, Frozen, Open, Superseded};

    use super::super::RouteChoice;
    use super::super::cases::TestReplica;
    use super::*;

    #[test]
    fn a_frozen_member_of_an_old_cluster_with_the_claim_writes_an_ordinary_backup() {
        for (phase, archive, actions) in [
            (Frozen, "own 3", "backup"),
            (Claiming, "own 3", "backup"),
            (Frozen, "own 3 final", ""),
            // Only the cluster of the claim writes backups.
            (Frozen, "other 3 backup", ""),
            (Open, "own 3", ""),
            (Superseded, "own 3", "keep aside"),
        ] {
            let mut replica = TestReplica::voter(phase).in_old_cluster().archive(archive);
            replica.run_for(3);
            assert_eq!(replica.actions(), actions, "{phase:?}, {archive}");
        }
    }

    /// The log of the member is `aaaaaaaaa`.
    #[test]
    fn a_frozen_member_ends_a_chain_that_its_log_continues() {
        for (archive, actions) in [
            ("own 3 log=aaa", "final segment"),
            ("own 3", "segment, backup, final segment"),
            ("own 3 log=aaa broken", "backup, final segment"),
            ("own 3 log=aab", ""),
            ("own 3 log=aaaaaaaaaa", ""),
            ("other 3 log=aaa", ""),
        ] {
            let mut replica = TestReplica::voter(Frozen).archive(archive);
            replica.run_for(3);
            assert_eq!(replica.actions(), actions, "{archive}");
        }
    }

    #[test]
    fn a_returning_folder_serves_once_it_has_read_the_archive_or_has_tried() {
        for (archive, seconds, serves) in [
            ("own 3", 2, true),
            ("own 3 final", 2, false),
            ("own 3 log=aaa", 2, true),
            ("own 3 log=aab", 2, false),
            ("own 3 log=aaaaaaaaaa", 2, false),
            ("fails", 2, false),
            ("fails", 4, true),
            ("hangs", 2, false),
            ("hangs", 4, true),
        ] {
            let route = TestReplica::voter(Open).led().archive(archive).run_for(seconds).route;
            assert_eq!(route == RouteChoice::Local, serves, "{archive}, {seconds} s");
        }
    }

    #[test]
    fn any_replica_claims_an_empty_archive_for_its_running_cluster() {
        for (archive, actions) in [("", "claim 3"), ("own 3", ""), ("foreign 1", "")] {
            let mut replica = TestReplica::voter(Open).led().archive(archive);
            replica.host.leader_archive_id = 0;
            replica.run_for(5);
            assert_eq!(replica.actions(), actions, "{archive}");
        }
    }

    #[test]
    fn an_archive_that_the_leader_names_is_not_claimed_where_it_looks_empty() {
        let mut replica = TestReplica::voter(Open).led().archive("");
        replica.run_for(5);
        assert_eq!(replica.actions(), "");
    }
}
