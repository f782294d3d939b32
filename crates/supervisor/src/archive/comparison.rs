//! What the history in an archive is to that of a replica.
//!
//! A copy of the volumes has the id of its original, and so passes for the cluster of the claim.
//! Only the lineages show which of the two has written a segment.

use quorate_archive::{Catalog, SegmentHead, SegmentKind};
use quorate_types::lineage::{Lineage, Relation};

use super::ownership::Standing;

/// The committed entries of a replica.
#[derive(Clone, Copy)]
pub(crate) struct OwnHistory<'a> {
    pub(crate) standing: Standing,
    pub(crate) lineage: &'a Lineage,
    /// No later entry is a write.
    pub(crate) last_write: u64,
    pub(crate) revision: i64,
}

/// What the chain of a replica's generation is to its log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ChainRelation {
    /// The log has all entries of the chain, and may be shipped on.
    Prefix,
    /// The chain has entries that the replica has not committed yet.
    Ahead,
    /// Each has an entry that the other one can never get.
    Forked,
}

/// Whether an archive has the writes of a replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Coverage {
    /// It has all of them, so the replica's data may be replaced.
    Whole,
    /// It may lack some.
    Unproven,
    /// It lacks some, although a copy of the cluster has declared the generation complete.
    Contradicted,
}

/// Compares the chain that ends with `head` with a log.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M497))]
pub(crate) fn chain_relation(head: &SegmentHead, own: &Lineage) -> ChainRelation {
    let archived = Lineage::from(head.lineage.clone());
    // Only the longer one of two lineages may show their fork.
    let relations = [
        archived.tip().map(|tip| own.relation_of(&tip)),
        own.tip().map(|tip| archived.relation_of(&tip)),
    ];
    if relations.contains(&Some(Relation::Forked)) {
        ChainRelation::Forked
    } else if head.last() > own.end().index.get() {
        ChainRelation::Ahead
    } else {
        ChainRelation::Prefix
    }
}

impl OwnHistory<'_> {
    /// Compares the chain of its generation with its log.
    pub(crate) fn relation_to(&self, catalog: &Catalog) -> ChainRelation {
        self.own_head(catalog).map_or(ChainRelation::Prefix, |it| chain_relation(it, self.lineage))
    }

    /// Returns whether the archive has its writes.
    pub(crate) fn coverage_by(&self, catalog: &Catalog) -> Coverage {
        let Some(head) = self.own_head(catalog) else {
            return self.coverage_without_chain(catalog);
        };
        let archived = Lineage::from(head.lineage.clone());
        let written = self.lineage.tip_at(self.last_write);
        if written.is_none_or(|tip| archived.relation_of(&tip) == Relation::Prefix) {
            return Coverage::Whole;
        }
        match (head.kind(), chain_relation(head, self.lineage)) {
            // Its own log has the freeze, which no write follows.
            (SegmentKind::Final, ChainRelation::Prefix) => Coverage::Whole,
            (SegmentKind::Final, ChainRelation::Forked) => Coverage::Contradicted,
            _ => Coverage::Unproven,
        }
    }

    /// Judges by the final backup of an earlier cluster version, which names only its revision.
    fn coverage_without_chain(&self, catalog: &Catalog) -> Coverage {
        let Standing { cluster, generation } = self.standing;
        let own_final = catalog.backups.iter().rfind(|backup| {
            backup.is_final && backup.cluster == cluster && backup.generation == generation.number
        });
        match own_final {
            Some(backup) if backup.revision < self.revision => Coverage::Contradicted,
            // Its chain may have been deleted long ago.
            None if generation.is_open() && !catalog.heads.is_empty() => Coverage::Unproven,
            _ => Coverage::Whole,
        }
    }

    /// Returns the last head of its generation. A restored cluster has no chain of its own yet.
    fn own_head<'c>(&self, catalog: &'c Catalog) -> Option<&'c SegmentHead> {
        let head = catalog.heads.get(&self.standing.generation.number)?;
        (head.cluster == self.standing.cluster).then_some(head)
    }
}

#[cfg(test)]
mod tests {
    use ChainRelation::{Ahead, Forked, Prefix};
    use Coverage::{Contradicted, Unproven, Whole};
    use quorate_kv_api::generation::Phase;

    use super::super::cases::{OWN, catalog, generation, lineage};
    use super::*;

    /// In a lineage, each letter is an entry, and stands for its leader.
    #[test]
    fn the_lineages_say_whether_the_archive_has_the_writes_of_a_replica() {
        for (archive, own, last_write, relation, coverage) in [
            ("own 3 log=aaa", "aaab", 3, Prefix, Whole),
            ("own 3 log=aaa", "aaab", 4, Prefix, Unproven),
            ("own 3 log=aaab", "aa", 2, Ahead, Whole),
            // An old copy has elected a leader, and then taken a write.
            ("own 3 log=aaab", "aacc", 2, Forked, Whole),
            ("own 3 log=aaab", "aacc", 4, Forked, Unproven),
            // That copy has been stopped, and the original has gone on.
            ("own 3 log=aacc closed", "aaab", 4, Forked, Contradicted),
            ("own 3 log=aacc closed", "aaa", 3, Forked, Contradicted),
            ("own 3 log=aacc closed", "aaab", 2, Forked, Whole),
            // The member has been opened since the freeze.
            ("own 3 log=aaa closed", "aaabb", 5, Prefix, Whole),
            ("own 3 log=aaa sealed", "aaaa", 4, Prefix, Unproven),
            ("own 3 other 20 log=b", "aaa", 3, Prefix, Unproven),
        ] {
            let standing = Standing { cluster: OWN, generation: generation(3, Phase::Open) };
            let history = OwnHistory { standing, lineage: &lineage(own), last_write, revision: 9 };
            let catalog = catalog(archive);
            let found = (history.relation_to(&catalog), history.coverage_by(&catalog));
            assert_eq!(found, (relation, coverage), "{archive}; {own}, {last_write}");
        }
    }

    #[test]
    fn a_final_backup_with_an_earlier_revision_is_that_of_a_copy() {
        // The backup has the revision 100.
        for (revision, expected) in [(100, Whole), (101, Contradicted)] {
            let standing = Standing { cluster: OWN, generation: generation(3, Phase::Open) };
            let history = OwnHistory { standing, lineage: &lineage("a"), last_write: 1, revision };
            assert_eq!(history.coverage_by(&catalog("own 3 final")), expected);
        }
    }
}
