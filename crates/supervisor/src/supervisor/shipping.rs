//! Ships the log of a member, with the rules of `archive/shipping.rs`.

use std::time::Duration;

use quorate_archive::{Catalog, SegmentHead};
use quorate_kv_api::generation::{Generation, Phase};
use quorate_types::Instant;

use super::archiving::standing_of;
use super::{Step, Supervisor};
use crate::archive::comparison::ChainRelation;
use crate::archive::inheritance::Inheritance;
use crate::archive::lanes::{Failures, RunningShipment};
use crate::archive::lease::{Renewal, lease_of};
use crate::archive::ownership::Standing;
use crate::archive::shipping::{IDLE_INTERVAL, NewBackup, Shipment, ShippingFacts};
use crate::archive::state::shortened;
use crate::host::MemberView;
use crate::report::ArchiveAbility;

/// What a leader has seen of its own log in its term.
#[derive(Default)]
pub(super) struct ShippingNotes {
    /// The generation, and the applied entry at which the leader first saw this value of it.
    generation: Option<(Generation, u64)>,
    /// The last applied entry, and since when it has been the last.
    applied: Option<(u64, Instant)>,
    /// When the leader first renewed the lease.
    pub(super) first_renewal: Option<Instant>,
}

impl ShippingNotes {
    pub(super) fn observe(&mut self, view: &MemberView, now: Instant) {
        let applied = view.consensus.applied.index.get();
        match &mut self.generation {
            Some((known, _)) if *known == view.generation => {}
            // Only a change of the lease has to be shipped, and the first view shows none.
            None if !view.generation.is_lease_ending => {
                self.generation = Some((view.generation, 0))
            }
            other => *other = Some((view.generation, applied)),
        }
        if self.applied.is_none_or(|(known, _)| known != applied) {
            self.applied = Some((applied, now));
        }
    }

    /// Returns an entry from which on the generation has had its present value.
    pub(super) fn generation_changed(&self) -> u64 {
        self.generation.map_or(0, |(_, index)| index)
    }

    /// Returns whether the log has had no entry for nearly the time between two signs of life.
    pub(super) fn is_idle(&self, now: Instant) -> bool {
        self.applied.is_some_and(|(_, since)| now >= since + (IDLE_INTERVAL - ENTRY_LEAD))
    }
}

impl Supervisor {
    /// Takes the result of the shipment, if that has ended.
    pub(super) fn take_shipment_result(&mut self, step: &mut Step<'_>) {
        let now = step.now;
        let Some(result) = step.host.take_shipment_result() else { return };
        let lane = &mut self.archive.shipping;
        // The supervisor at a former address may have begun it.
        let Some(RunningShipment { begun, backup }) = lane.running.take() else { return };
        let shipped = match result {
            Ok(shipped) => shipped,
            Err(cause) => return Failures::note(&mut lane.failure, shortened(&cause), begun, now),
        };
        lane.failure = None;
        lane.took = now.saturating_since(begun);
        lane.new_backup.take_if(|new| Some(*new) == backup);
        let SegmentHead { cluster, generation, .. } = shipped.last;
        if shipped.is_current && shipped.last.is_whole() && shipped.last.is_open() {
            let renewal = Renewal { cluster, generation, known_at: begun, age: Duration::ZERO };
            self.directory.note_renewal(renewal, now);
            if let Some(leadership) = self.state.leadership_mut() {
                leadership.shipping.first_renewal.get_or_insert(now);
            }
        }
        self.archive.note_head(shipped.last, now);
    }

    /// Begins the leader's next shipment if that is due.
    pub(super) fn ship_as_leader(&mut self, view: &MemberView, step: &mut Step<'_>) {
        let now = step.now;
        if !self.may_ship(view, now) {
            return self.archive.shipping.failure = None;
        }
        let leadership = self.state.leadership().expect("its member leads");
        let lease = lease_of(view.generation.lease_seconds).or(lease_of(self.own.lease_seconds));
        let facts = ShippingFacts {
            last: self.own_head(),
            is_frozen: !view.generation.is_open(),
            has_new_backup: self.new_backup().is_some(),
            applied: view.consensus.applied.index.get(),
            last_write: view.last_write,
            last_mark: view.last_mark,
            unshipped_size: view.written_size.saturating_sub(self.archive.shipping.written_size),
            last_change: view.changed.max(leadership.shipping.generation_changed()),
            lease,
        };
        let Some(interval) = facts.interval() else { return };
        // A new leader may be that of a copy. While it has no writes, it leaves the original the
        // time for a sign of life.
        let lane = &self.archive.shipping;
        let is_due = match lane.begun.filter(|begun| *begun >= leadership.since) {
            Some(begun) => now >= begun + interval || lane.failure.is_some(),
            None => {
                interval < IDLE_INTERVAL || lease.is_some() || now >= leadership.since + interval
            }
        };
        if is_due && view.has_applied_in_term() {
            self.begin_shipment(view, view.generation.is_open(), step);
        }
    }

    /// Begins a shipment without a leader that could, if the chain lacks writes or its end.
    pub(super) fn ship_without_leader(&mut self, view: &MemberView, step: &mut Step<'_>) {
        let is_due = match self.own_head() {
            Some(head) if self.new_backup().is_none() => {
                head.is_whole() && (!view.generation.is_open() || head.last() < view.last_write)
            }
            _ => true,
        };
        if is_due && self.may_ship(view, step.now) {
            self.begin_shipment(view, false, step);
        }
    }

    /// Returns whether the member may add to the chain of its generation.
    pub(super) fn may_ship(&self, view: &MemberView, now: Instant) -> bool {
        let Some(catalog) = &self.archive.last_catalog else { return false };
        let standing = Standing { cluster: self.own.cluster, generation: view.generation };
        let has_ended = matches!(view.generation.phase(), Phase::Superseded | Phase::Forked);
        view.takes_writes()
            && !has_ended
            && standing.own_archive_claim(catalog, view.generation.number).is_some()
            && standing.conflict_with(catalog, &self.settings.services).is_none()
            && catalog.last_head().is_none_or(SegmentHead::is_open)
            && !catalog.backups.last().is_some_and(|backup| catalog.ends_with(backup))
            && self.own_history().relation_to(catalog) == ChainRelation::Prefix
            && !self.would_write_in_clear()
            && !self.knows_of_fork(now)
    }

    fn begin_shipment(&mut self, view: &MemberView, renews: bool, step: &mut Step<'_>) {
        let now = step.now;
        // Old segments are deleted, so the name after an old head may be free again.
        let shipped_at = self.archive.shipped.as_ref().map(|(_, ended)| *ended);
        let known_at = self.archive.listed_from.max(shipped_at.unwrap_or_default());
        if !self.archive.shipping.is_free(now) || now >= known_at + HEAD_AGE_MAX {
            return;
        }
        let backup = self.new_backup();
        step.host.begin_shipment(Shipment {
            cluster: self.own.cluster,
            generation: view.generation.number,
            last: self.own_head().cloned(),
            inheritance: self.inheritance().cloned(),
            saved_generation: self
                .archive
                .last_catalog
                .as_ref()
                .map_or(0, Catalog::saved_generation),
            backup,
            renews,
        });
        self.archive.shipping.running = Some(RunningShipment { begun: now, backup });
        self.archive.shipping.begun = Some(now);
        self.archive.shipping.written_size = view.written_size;
    }

    /// Returns whether a transfer of the leadership waits for a shipment. The next leader may be a
    /// new member, whose log begins after the end of the chain.
    pub(super) fn awaits_shipment(&self, view: &MemberView, now: Instant) -> bool {
        let lacks_entries = match self.own_head() {
            Some(head) => head.last() < view.changed,
            None => self.inheritance().is_some(),
        };
        let is_shipping = view.generation.is_open()
            && self.may_ship(view, now)
            && self.archive.shipping.delay(now) < TRANSFER_DELAY_MAX;
        let is_due = (lacks_entries && is_shipping) || self.is_about_to_inherit(view);
        is_due && self.archive.list_fault.is_none()
    }

    /// Returns whether the leader has restored its cluster, and is to claim the next generation.
    /// Only this replica could make the first segment of that lead on from the restore.
    fn is_about_to_inherit(&self, view: &MemberView) -> bool {
        let next = (self.own.cluster, view.generation.number + 1);
        self.archive.restored.as_ref().is_some_and(|way| (way.cluster, way.generation) == next)
            && !self.own.is_stopping()
            && self.archive.failed_at().is_none()
            && self.own.ability != ArchiveAbility::Unable
    }

    /// Returns what the replica's generation may lead on from, until its chain has begun.
    fn inheritance(&self) -> Option<&Inheritance> {
        let catalog = self.archive.last_catalog.as_ref().filter(|_| self.own_head().is_none())?;
        self.archive
            .restored
            .as_ref()
            .filter(|way| way.is_usable_by(standing_of(&self.own), catalog))
    }

    /// Gives the member what it needs of the archive: how much log to keep, and the lease.
    pub(super) fn inform_member_of_archive(&self, step: &mut Step<'_>) {
        if let Some(verdict) = self.verdict(step.now) {
            match &verdict.archive {
                None => step.host.note_archived(None),
                Some(health) if health.shipped_index.is_some() => {
                    step.host.note_archived(health.shipped_index)
                }
                // A new leader has yet to read the archive.
                Some(_) => {}
            }
        }
        if let Some(renewal) = self.directory.renewal(self.own.cluster) {
            step.host.note_renewal(renewal);
        }
    }

    /// Returns the last known head of the replica's generation, if its cluster has made that chain.
    pub(super) fn own_head(&self) -> Option<&SegmentHead> {
        let head = self.archive.last_catalog.as_ref()?.heads.get(&self.own.generation.number)?;
        (head.cluster == self.own.cluster).then_some(head)
    }

    /// Returns the backup that the next segment may name as its base.
    pub(super) fn new_backup(&self) -> Option<NewBackup> {
        self.archive.shipping.new_backup.filter(|backup| {
            (backup.name.cluster, backup.name.generation)
                == (self.own.cluster, self.own.generation.number)
        })
    }
}

/// An idle leader adds an entry so long before its sign of life.
const ENTRY_LEAD: Duration = Duration::from_secs(2);

/// Twice the time between two listings, and far less than any segment is kept.
const HEAD_AGE_MAX: Duration = Duration::from_mins(2);

/// It covers a put that is repeated once. After that, a hand-over matters more than the backup that
/// this wait saves.
const TRANSFER_DELAY_MAX: Duration = Duration::from_secs(3);
