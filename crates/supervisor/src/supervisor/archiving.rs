//! When a replica reads its archive, and what it concludes about its own cluster and others.

use std::time::Duration;

use quorate_archive::Catalog;
use quorate_kv_api::generation::{Generation, Phase};
use quorate_types::Instant;

use super::{Step, Supervisor};
use crate::archive::comparison::{Coverage, OwnHistory};
use crate::archive::ownership::{Standing, opened_by};
use crate::archive::shipping::NewBackup;
use crate::archive::state::OwnBackup;
use crate::host::{ArchiveTask, MemberView};
use crate::note::ReplicaNote;
use crate::report::Report;
use crate::timing::FRESH;

impl Supervisor {
    /// Takes the result of the task on the archive, if that has ended.
    pub(super) fn take_archive_outcome(&mut self, step: &mut Step<'_>) {
        let now = step.now;
        self.archive.forget_old_damage(now);
        let Some(outcome) = step.host.take_archive_outcome() else { return };
        let Some((task, begun)) = self.archive.task.take() else { return };
        self.archive.note_listing(&outcome, begun, now);
        if let Some((name, index)) = outcome.backup {
            let took = now.saturating_since(begun);
            self.archive.note_backup(OwnBackup { name, index, took }, now);
            let segment = self.archive.segment_before_backup;
            self.archive.shipping.new_backup =
                segment.map(|segment| NewBackup { name, index, segment });
        }
        if matches!(task, ArchiveTask::Restore(..)) {
            self.archive.restored.clone_from(&outcome.restored);
            self.end_restore(outcome.result.is_ok(), step);
        }
        self.archive.note_result((task, begun), &outcome, now);
    }

    /// Learns the generation of its cluster from its member, its note and the other replicas.
    pub(super) fn learn_generation(&mut self, view: Option<&MemberView>, step: &mut Step<'_>) {
        let has_ended = |it: &Generation| matches!(it.phase(), Phase::Superseded | Phase::Forked);
        // Copies of volumes have ended, and have the id of the cluster.
        let counts = |other: &&Report| match other.generation.phase() {
            Phase::Superseded => false,
            Phase::Forked => other.leads() && !self.own.has_member(),
            Phase::Open | Phase::Frozen | Phase::Claiming => true,
        };
        let others =
            self.directory.fresh(step.now).filter(|other| other.cluster == self.own.cluster);
        let heard = others.filter(counts).map(|other| other.generation);
        let noted = self.own.is_witness.then_some(self.note.generation);
        let all = heard.chain(noted).chain(view.map(|view| view.generation));
        let latest = all.max_by_key(|each| (has_ended(each), each.number, each.phase));
        let generation = latest.filter(|_| self.own.knows_cluster()).unwrap_or_default();
        self.own.generation = generation;
        self.archive.own_generation = generation.number;
        if let Some(view) = view {
            self.archive.applied_generation = view.generation;
            self.archive.revision = view.revision;
            self.archive.last_write = view.last_write;
        }
        if noted.is_some_and(|noted| noted != generation) && self.fault.is_none() {
            self.record(ReplicaNote { generation, ..self.note.clone() }, step);
        }
    }

    /// Begins what is due. While a cluster runs, only its leader writes data to the store.
    pub(super) fn tend_archive(&mut self, view: Option<&MemberView>, step: &mut Step<'_>) {
        let Some(settings) = self.settings.archive else { return };
        let now = step.now;
        let leads_since = self.state.leadership().map(|leadership| leadership.since);
        match view {
            Some(view) if leads_since.is_some_and(|since| since <= self.archive.listed_from) => {
                if view.takes_writes() {
                    self.ship_as_leader(view, step);
                    self.lead_generation(view, settings.interval, step);
                } else {
                    self.save_without_leader(view, step);
                }
            }
            Some(view) if !self.own.hears_leader() || self.saves_for_leader(now) => {
                self.save_without_leader(view, step);
            }
            Some(_) => {}
            None => self.seal_after_lease(step),
        }
        let pause = if let Some(since) = leads_since {
            Some(self.listing_pause_of_leader(since, settings.interval, now))
        } else if self.is_cut_off(now) {
            Some(self.listing_pause_without_leader(now))
        } else if self.archive.catalog().is_some_and(Catalog::is_blank) {
            self.reserve_archive(step);
            Some(FRESH)
        } else {
            self.archive.forget_failures();
            self.listing_pause_of_follower(now)
        };
        // A new leader reads before it writes anything.
        if leads_since.is_none_or(|since| since <= self.archive.listed_from) {
            self.probe_if_due(step);
        }
        if pause.is_some_and(|pause| now >= self.archive.task_ended + pause) {
            self.archive.offer(ArchiveTask::List, step.host, now);
        }
    }

    /// Offers a task that may write data. A backup remembers how far its chain had come before.
    pub(super) fn offer_task(&mut self, task: ArchiveTask, step: &mut Step<'_>) {
        let is_backup = matches!(task, ArchiveTask::Backup { .. });
        if is_backup && self.would_write_in_clear() {
            return;
        }
        let segment = self.own_head().map(|head| head.number);
        if self.archive.offer(task, step.host, step.now) && is_backup {
            self.archive.segment_before_backup = segment;
        }
    }

    /// Returns whether the replica is stopping, and its leader cannot save its writes.
    fn saves_for_leader(&self, now: Instant) -> bool {
        self.own.is_stopping()
            && self.archive_at_other_leader(now).is_some_and(|health| !health.is_usable())
    }

    /// Returns whether the replica cannot leave the archive to a leader.
    fn is_cut_off(&self, now: Instant) -> bool {
        let stops_without_leader =
            self.own.is_running() && !self.own.hears_leader() && self.own.is_stopping();
        !self.is_led(now) || stops_without_leader || self.saves_for_leader(now)
    }

    /// Returns the time between two listings of a leader, which has led `since` then.
    fn listing_pause_of_leader(
        &self,
        since: Instant,
        interval: Duration,
        now: Instant,
    ) -> Duration {
        if self.archive.list_fault.is_some() {
            return self.listing_pause_after_fault();
        }
        if self.archive.last_catalog.is_none() || since > self.archive.listed_from {
            return Duration::ZERO;
        }
        // A failed shipment may have met a later claim.
        if self
            .archive
            .shipping
            .failure
            .as_ref()
            .is_some_and(|it| it.ended > self.archive.listed_from)
        {
            return Duration::ZERO;
        }
        if self.waits_for_archive() {
            return EAGER_INTERVAL;
        }
        // A new replica that cannot read the archive must learn whether that is down for all.
        if self.directory.fresh(now).any(|other| !other.has_been_ready()) {
            return FRESH;
        }
        interval.min(LIST_INTERVAL_MAX)
    }

    /// Returns the time between two listings of a replica that has a leader; `None` once it has
    /// seen that its settings work.
    fn listing_pause_of_follower(&self, now: Instant) -> Option<Duration> {
        if self.archive.list_fault.is_some() {
            return Some(self.listing_pause_after_fault());
        }
        if self.archive.last_catalog.is_none() {
            return Some(Duration::ZERO);
        }
        self.read_fault(now).map(|_| FRESH)
    }

    /// Returns the time between two listings of a replica that waits for a leader or a backup.
    fn listing_pause_without_leader(&self, now: Instant) -> Duration {
        if self.is_stalled_by_key() {
            return FRESH;
        }
        if self.archive.list_fault.is_some() {
            return self.listing_pause_after_fault();
        }
        if self.archive.last_catalog.is_none() {
            return Duration::ZERO;
        }
        let has_waited_long = now >= self.leaderless_since() + LIST_INTERVAL_MAX;
        if has_waited_long { FRESH } else { EAGER_INTERVAL }
    }

    fn listing_pause_after_fault(&self) -> Duration {
        if self.waits_for_archive() { EAGER_INTERVAL } else { EAGER_INTERVAL * 3 }
    }

    fn waits_for_archive(&self) -> bool {
        let has_returned = self.own.is_restarted && !self.own.has_been_ready();
        self.own.is_stopping() || !self.own.generation.is_open() || has_returned
    }

    fn is_stalled_by_key(&self) -> bool {
        self.archive.key_fault.is_some() && !self.own.has_been_ready()
    }

    /// Returns why the archive is not that of a cluster.
    pub(super) fn archive_conflict(&self, standing: Standing) -> Option<String> {
        standing.conflict_with(self.archive.catalog()?, &self.settings.services)
    }

    /// Returns why the archive is not that of the replica's cluster.
    pub(super) fn own_archive_conflict(&self) -> Option<String> {
        self.archive_conflict(standing_of(&self.own))
    }

    /// Returns whether its data are frozen for an archive that its settings do not lead to.
    pub(super) fn has_lost_archive(&self) -> bool {
        let lacks_archive = !self.has_archive() || self.own_archive_conflict().is_some();
        !self.own.generation.is_open() && self.own.has_usable_data() && lacks_archive
    }

    /// Returns the committed entries of its member, as of when that last ran.
    pub(super) fn own_history(&self) -> OwnHistory<'_> {
        OwnHistory {
            standing: standing_of(&self.own),
            lineage: &self.lineages.own,
            last_write: self.archive.last_write,
            revision: self.archive.revision,
        }
    }

    /// Returns whether the archive has the replica's writes.
    pub(super) fn own_coverage(&self) -> Coverage {
        match self.archive.catalog() {
            _ if !self.own.has_usable_data() => Coverage::Whole,
            Some(catalog) => self.own_history().coverage_by(catalog),
            // The cluster has been frozen since these data were made or last written.
            None if !self.own.generation.is_open() => Coverage::Whole,
            None => Coverage::Unproven,
        }
    }

    /// Returns whether a copy has written another history into the archive. The replica then keeps
    /// its data until the operator has chosen.
    pub(super) fn is_forked_from_archive(&self) -> bool {
        let is_outlasted = |catalog| standing_of(&self.own).is_outlasted_by(catalog);
        self.own.generation.phase() == Phase::Forked
            || (self.own_coverage() == Coverage::Contradicted
                && self.archive.catalog().is_some_and(is_outlasted))
    }

    /// Returns the generation in which another cluster has continued the data of `report`. The last
    /// archive claim shows that, or a cluster that runs.
    pub(super) fn successor_generation(&self, report: &Report, now: Instant) -> Option<Generation> {
        let standing = standing_of(report);
        let is_forked = if report.address == self.own.address {
            self.is_forked_from_archive()
        } else {
            report.generation.phase() == Phase::Forked
        };
        // In a fork, the claim is that of the other side.
        let claim = self.archive.catalog().and_then(|catalog| catalog.claim.as_ref());
        let claimed = claim
            .filter(|_| !is_forked && self.archive_conflict(standing).is_none())
            .map(|claim| Standing { cluster: claim.cluster, generation: opened_by(claim) });
        let running = self.led_reports(now).filter(|other| other.generation.is_open());
        let successor = claimed.into_iter().chain(running.map(standing_of)).find(|other| {
            other.cluster != standing.cluster
                && other.generation.number > standing.generation.number
                && standing.has_origin(other.generation.origin)
        })?;
        Some(successor.generation)
    }

    /// Returns whether the cluster of `report` will never take a write again, and has to give way.
    pub(super) fn is_replaced(&self, report: &Report, now: Instant) -> bool {
        report.generation.phase() == Phase::Superseded
            || self.successor_generation(report, now).is_some()
            || self.is_sealed(report)
    }

    fn is_sealed(&self, report: &Report) -> bool {
        let standing = standing_of(report);
        report.knows_cluster()
            && report.generation.phase() != Phase::Forked
            && self.archive.catalog().is_some_and(|catalog| standing.is_sealed_in(catalog))
            && self.archive_conflict(standing).is_none()
    }

    /// Returns whether all writes of the cluster of `report` are known to be elsewhere: in a
    /// cluster that has continued without giving them up, or else in a complete archive. Of its own
    /// data, the replica demands that the lineages prove it.
    ///
    /// The end of a later generation says nothing about writes that were given up before.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M493))]
    pub(super) fn is_in_archive(&self, report: &Report, now: Instant) -> bool {
        let is_own = report.address == self.own.address;
        if report.generation.phase() == Phase::Forked
            || (is_own && self.own_coverage() != Coverage::Whole)
        {
            return false;
        }
        match self.successor_generation(report, now) {
            Some(later) => later.given_up < report.generation.number.max(1),
            None => self.is_complete_for(standing_of(report)),
        }
    }

    fn is_complete_for(&self, standing: Standing) -> bool {
        let Some(catalog) = self.archive.catalog() else { return false };
        // An empty archive has all data only of a cluster that has never taken a write.
        let covers_generation = catalog.generation() >= standing.generation.number
            && !(catalog.is_blank() && standing.generation.is_open());
        // After an older listing, the last leader may have claimed the next generation.
        let last_led = self.state.running().map(|member| member.led).or(self.known.led);
        let is_listing_current = last_led.is_none_or(|led| led < self.archive.listed_from);
        self.archive.is_complete()
            && covers_generation
            && is_listing_current
            && self.archive_conflict(standing).is_none()
    }
}

pub(super) fn standing_of(report: &Report) -> Standing {
    Standing { cluster: report.cluster, generation: report.generation }
}

/// The time between two listings while a replica waits for the archive.
const EAGER_INTERVAL: Duration = Duration::from_secs(1);

/// A leader notices within this time that its archive has lost objects. Without segments, it also
/// notices only then that the archive has gone on without its cluster.
const LIST_INTERVAL_MAX: Duration = Duration::from_secs(60);
