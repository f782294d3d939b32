//! When a segment is due, and what its head says.

use std::time::Duration;

use quorate_archive::{BackupName, SegmentHead, SegmentKind};
use quorate_kv_api::generation::{LogPoint, Phase};
use quorate_types::lineage::Lineage;
use quorate_types::{ByteSize, LogIndex, LogPosition, Term};

use super::comparison::{ChainRelation, chain_relation};
use super::inheritance::Inheritance;

/// The order to bring a chain up to the present state of the member, in one segment or more.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Shipment {
    /// The cluster, which has the claim.
    pub cluster: u64,
    /// The generation of the chain.
    pub generation: u64,
    /// The last head that the replica knows.
    pub last: Option<SegmentHead>,
    /// What the first segment may lead on from.
    pub inheritance: Option<Inheritance>,
    /// The generation with the newest saved data, which the first segment names, too.
    pub saved_generation: u64,
    /// A backup that may become the base.
    pub backup: Option<NewBackup>,
    /// Whether a quorum has to confirm first that the state has all acknowledged writes.
    pub renews: bool,
}

/// A backup that no segment names yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NewBackup {
    pub(crate) name: BackupName,
    /// The last entry that it has.
    pub index: u64,
    /// The last segment before it was begun.
    pub(crate) segment: u64,
}

/// How a shipment has ended, if its cluster still had the last claim afterwards.
#[derive(Clone, PartialEq, Debug)]
pub struct ShipmentResult {
    /// The last head of the chain. It may be that of another replica, or a seal.
    pub last: SegmentHead,
    /// Whether the shipment has made that segment, and a quorum had confirmed its state.
    pub is_current: bool,
}

/// All that the time of the next shipment depends on. The chain is open, and a prefix of the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ShippingFacts<'a> {
    pub(crate) last: Option<&'a SegmentHead>,
    pub(crate) is_frozen: bool,
    pub(crate) has_new_backup: bool,
    /// The last entry that the member has applied.
    pub(crate) applied: u64,
    pub(crate) last_write: u64,
    /// Without this entry, a restore to a time cannot place the last writes.
    pub(crate) last_mark: u64,
    /// The bytes of the writes since the last shipment began.
    pub(crate) unshipped_size: u64,
    /// The last entry that has changed the members or the generation.
    pub(crate) last_change: u64,
    /// The lease that the cluster has, or wants.
    pub(crate) lease: Option<Duration>,
}

impl ShippingFacts<'_> {
    /// Returns the time from the start of one shipment to that of the next; `None` for never.
    pub(crate) fn interval(&self) -> Option<Duration> {
        let Some(last) = self.last.filter(|_| !self.has_new_backup) else {
            return Some(Duration::ZERO);
        };
        if self.is_frozen {
            // The final segment needs a base.
            return last.is_whole().then_some(Duration::ZERO);
        }
        // A new member has no earlier entries, and may be the next leader.
        if last.last() < self.last_change {
            return Some(Duration::ZERO);
        }
        // A burst must not outgrow the log that waits for the archive.
        if last.last() < self.last_write && self.unshipped_size >= SEGMENT_SIZE.bytes() {
            return Some(Duration::ZERO);
        }
        let last_wanted = self.last_write.max(self.last_mark);
        if last.last() < last_wanted || last.last() + UPKEEP_ENTRIES_MAX < self.applied {
            return Some(WRITES_INTERVAL);
        }
        let for_lease = self.lease.map_or(Duration::MAX, |lease| lease / RENEWALS_PER_LEASE);
        Some(for_lease.min(IDLE_INTERVAL))
    }
}

impl Shipment {
    /// Returns whether the state at `point` may add a segment after `last`.
    pub fn may_follow(&self, last: Option<&SegmentHead>, point: &LogPoint) -> bool {
        let has_ended = matches!(point.generation.phase(), Phase::Superseded | Phase::Forked);
        let is_continued = |last: &SegmentHead| {
            last.is_open() && chain_relation(last, &point.lineage) == ChainRelation::Prefix
        };
        point.generation.number == self.generation && !has_ended && last.is_none_or(is_continued)
    }

    /// Returns the head of the segment after `previous`, with the entries from `after` to `last`.
    ///
    /// If they do not follow those of `previous`, the chain is broken there. It is whole again with
    /// a backup from after the break.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M499))]
    pub fn next_head(
        &self,
        previous: Option<&SegmentHead>,
        (after, last): (u64, LogPosition),
        point: &LogPoint,
        time: u64,
    ) -> SegmentHead {
        assert!(self.may_follow(previous, point), "{point:?} is shipped after {previous:?}");
        let previous = previous.cloned().unwrap_or_else(|| self.head_before_chain(after));
        let follows = previous.last() == after;
        let mut is_whole = follows && previous.is_whole();
        let reaches_point = last == point.lineage.end();
        let mut head = SegmentHead {
            generation: self.generation,
            cluster: self.cluster,
            after,
            lineage: point.lineage.up_to(last).record(ERAS_PER_HEAD),
            time,
            lease_seconds: point.generation.promised_lease_seconds(),
            ..previous
        };
        head.number += 1;
        if reaches_point {
            head.revision = point.revision;
        }
        if !follows {
            head.unbroken_after = after;
        }
        let unbroken = head.unbroken_after..=head.last();
        if let Some(backup) = self.backup.filter(|backup| unbroken.contains(&backup.index)) {
            head.base = backup.name.to_string();
            head.base_segment = backup.segment;
            head.revision = head.revision.max(backup.name.revision);
            is_whole = true;
        }
        if is_whole {
            head.saved_index = head.last();
            head.saved_revision = head.revision;
        }
        if is_whole && reaches_point && !point.generation.is_open() {
            head.set_kind(SegmentKind::Final);
        }
        head
    }

    /// Returns what a chain has before its first segment, whose entries follow the index `after`.
    fn head_before_chain(&self, after: u64) -> SegmentHead {
        let head = SegmentHead { saved_generation: self.saved_generation, ..Default::default() };
        let Some(inheritance) = self.inheritance.as_ref().filter(|way| way.end().index == after)
        else {
            return head;
        };
        let start = LogPosition::new(Term::new(0), LogIndex::new(after));
        SegmentHead {
            lineage: Lineage::after(start).record(0),
            revision: inheritance.end().revision,
            unbroken_after: after,
            base: inheritance.base.to_string(),
            saved_index: after,
            earlier: inheritance.parts.clone(),
            ..head
        }
    }
}

/// A shipment and a restore hold some copies of a segment in memory.
pub const SEGMENT_SIZE: ByteSize = ByteSize::mib(2);

/// The time between two segments while there are writes.
const WRITES_INTERVAL: Duration = Duration::from_secs(1);

/// The time between two signs of life.
pub(crate) const IDLE_INTERVAL: Duration = Duration::from_secs(60);

/// The rest of a lease covers an election, and a slow put.
const RENEWALS_PER_LEASE: u32 = 5;

/// Renewals alone must not fill the log that waits for the archive.
const UPKEEP_ENTRIES_MAX: u64 = 10_000;

/// They take about 2 kB. A folder from before so many elections is kept, and not compared.
const ERAS_PER_HEAD: usize = 64;

#[cfg(test)]
mod tests {
    use quorate_archive::ChainPart;

    use super::super::cases::{OWN, backup, catalog, generation, lineage};
    use super::*;

    #[test]
    fn segments_follow_the_writes_and_an_idle_cluster_ships_once_a_minute() {
        for (archive, words, expected_secs) in [
            ("own 3", "", Some(0)),
            ("own 3 log=aaa", "", Some(60)),
            ("own 3 log=aaa", "write", Some(1)),
            ("own 3 log=aaa", "write burst", Some(0)),
            ("own 3 log=aaa", "mark", Some(1)),
            ("own 3 log=aaa", "renewals", Some(1)),
            ("own 3 log=aaa", "member", Some(0)),
            ("own 3 log=aaa", "backup", Some(0)),
            ("own 3 log=aaa", "lease", Some(6)),
            ("own 3 log=aaa", "frozen", Some(0)),
            ("own 3 log=aaa broken", "frozen", None),
            ("own 3 log=aaa broken", "frozen backup", Some(0)),
        ] {
            let catalog = catalog(archive);
            let index_if = |word: &str, index: u64| if words.contains(word) { index } else { 3 };
            let facts = ShippingFacts {
                last: catalog.last_head(),
                is_frozen: words.contains("frozen"),
                has_new_backup: words.contains("backup"),
                applied: index_if("renewals", 20_000),
                last_write: index_if("write", 4),
                last_mark: index_if("mark", 4),
                unshipped_size: index_if("burst", 2 << 20),
                last_change: index_if("member", 4),
                lease: words.contains("lease").then_some(Duration::from_secs(30)),
            };
            let found = facts.interval().map(|time| time.as_secs());
            assert_eq!(found, expected_secs, "{archive}; {words}");
        }
    }

    /// The member has six entries, and the segment ends with entry `last`.
    #[test]
    fn a_chain_is_whole_from_a_backup_to_its_first_break() {
        use Phase::{Frozen, Open};
        use SegmentKind::{Final, Log};
        for (archive, backup_index, (after, last), phase, expected) in [
            ("own 3", None, (6, 6), Open, (0, Log)),
            ("own 3 log=aaa", None, (3, 6), Open, (6, Log)),
            ("own 3 log=aaa", None, (3, 6), Frozen, (6, Final)),
            ("own 3 log=aaa", None, (3, 5), Frozen, (5, Log)),
            // The log no longer has the fourth entry.
            ("own 3 log=aaa", None, (6, 6), Frozen, (3, Log)),
            ("own 3 log=aaa", Some(4), (6, 6), Frozen, (3, Log)),
            ("own 3 log=aaa", Some(4), (4, 6), Frozen, (6, Final)),
            ("own 3 log=aaa broken", None, (3, 6), Open, (0, Log)),
            ("own 3 log=aaa broken", Some(2), (3, 6), Open, (0, Log)),
            ("own 3 log=aaa broken", Some(6), (3, 5), Open, (0, Log)),
            ("own 3 log=aaa broken", Some(4), (3, 6), Open, (6, Log)),
        ] {
            let previous = catalog(archive).last_head().cloned();
            let backup =
                backup_index.map(|index| NewBackup { name: backup(3, OWN), index, segment: 1 });
            let shipment = Shipment { cluster: OWN, generation: 3, backup, ..Shipment::default() };
            let point = LogPoint {
                lineage: lineage("aaaaaa"),
                revision: 200,
                generation: generation(3, phase),
            };
            let last = lineage(&"a".repeat(last)).end();
            let head = shipment.next_head(previous.as_ref(), (after, last), &point, 9);
            assert_eq!((head.saved_index, head.kind()), expected, "{archive}, {backup:?}, {after}");
        }
    }

    /// The inheritance ends with the third entry, at the revision 100.
    #[test]
    fn a_first_segment_is_whole_if_it_begins_where_its_inheritance_ends() {
        let part = ChainPart { generation: 2, index: 3, revision: 100, ..ChainPart::default() };
        let inheritance = Some(Inheritance {
            cluster: OWN,
            generation: 3,
            base: backup(2, OWN),
            parts: vec![part],
            succession: Default::default(),
        });
        let shipment = Shipment { cluster: OWN, generation: 3, inheritance, ..Shipment::default() };
        let generation = generation(3, Phase::Open);
        let point = LogPoint { lineage: lineage("aaaaaa"), revision: 200, generation };
        for (after, last, expected) in [(3, 6, (6, 200, 1)), (3, 5, (5, 100, 1)), (6, 6, (0, 0, 0))]
        {
            let head =
                shipment.next_head(None, (after, lineage(&"a".repeat(last)).end()), &point, 9);
            assert_eq!((head.saved_index, head.saved_revision, head.earlier.len()), expected);
        }
    }
}
