//! How a new cluster continues an archive.

use quorate_archive::{Catalog, RestorePlan, SegmentKind};
use quorate_kv_api::generation::{Generation, LOST_REVISIONS_MAX, Phase};

use super::ownership::opened_by;

/// How a new cluster continues earlier data. By default it has all their writes, and no archive.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Continuation {
    /// The generation in which it begins.
    pub generation: Generation,
    /// If writes are given up: the highest revision that the archive knows of.
    lost_after: Option<i64>,
}

/// Whether empty replicas may start from an archive by themselves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ArchiveEnd {
    /// It is empty, or has all writes of its last generation.
    Complete,
    /// The writes that it lacks are given up.
    Sealed,
    /// Its cluster may still run, or a restore would not reach all that it has saved.
    Open,
}

impl ArchiveEnd {
    /// Judges an archive, in which `plan` is the best way past all known damage.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M473))]
    pub(crate) fn of(catalog: &Catalog, plan: Option<RestorePlan>) -> Self {
        let is_of_last = plan.is_some_and(|plan| plan.generation == catalog.generation());
        match catalog.last_head().map(|head| head.kind()) {
            _ if catalog.is_blank() => Self::Complete,
            _ if plan.is_some_and(|plan| catalog.ends_with(&plan.backup)) => Self::Complete,
            Some(SegmentKind::Final) if is_of_last => Self::Complete,
            Some(SegmentKind::Seal) if reaches_all_saved(catalog, plan) => Self::Sealed,
            _ => Self::Open,
        }
    }
}

/// Returns whether a restore by `plan` gets all that the archive has ever been said to have. Only
/// the operator may fall back to less.
pub(crate) fn reaches_all_saved(catalog: &Catalog, plan: Option<RestorePlan>) -> bool {
    let Some(plan) = plan else {
        // The first cluster has ended before its first backup, and before any write.
        return catalog.backups.is_empty() && catalog.revision() <= 1;
    };
    let saved = catalog.heads.values().map(|head| head.saved_revision);
    saved.chain(catalog.plan(|_| true).map(|best| best.revision)).all(|it| it <= plan.revision)
}

impl Continuation {
    /// Continues data that may lack writes, without an archive.
    pub fn after_loss() -> Self {
        Self::after_loss_of(0)
    }

    /// Does the same where the lost cluster is known to have reached a revision.
    pub(crate) fn after_loss_of(revision: i64) -> Self {
        Self { generation: Generation::default(), lost_after: Some(revision) }
    }

    /// Continues an archive that has all writes of its last generation.
    ///
    /// The cluster begins frozen, so it takes no write before it has claimed the next generation.
    pub(crate) fn without_loss(catalog: &Catalog) -> Self {
        let last = catalog.claim.as_ref().map(opened_by).unwrap_or_default();
        let generation = Generation { number: catalog.generation(), ..last.without_lease() };
        Self { generation: generation.in_phase(Phase::Frozen), lost_after: None }
    }

    /// Continues an archive whose last generation is given up, by a seal or by the operator.
    ///
    /// Each later archive claim names that generation, and replicas never delete data of it.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M475))]
    pub(crate) fn with_loss(catalog: &Catalog) -> Self {
        let generation = Self::without_loss(catalog).generation;
        Self {
            generation: Generation { given_up: generation.number, ..generation },
            lost_after: Some(catalog.revision()),
        }
    }

    /// Continues a sealed archive. The cluster remembers the seal, because that may be deleted.
    pub(crate) fn after_seal(catalog: &Catalog) -> Self {
        let mut how = Self::with_loss(catalog);
        let seal = catalog.last_head().filter(|seal| seal.last() > 0);
        how.generation.seal = seal.map_or(0, |seal| seal.number);
        how
    }

    /// Returns whether the former cluster may have acknowledged writes that the new one lacks.
    pub fn gives_up_writes(&self) -> bool {
        self.lost_after.is_some()
    }

    /// Returns whether a later catalog has writes that this decision did not know of.
    pub fn is_outdated_by(&self, catalog: &Catalog) -> bool {
        self.lost_after.is_some_and(|known| catalog.revision() > known)
    }

    /// Returns by how much the revision of the data is raised.
    ///
    /// The lost writes had revisions that no replica knows, and those may be fencing tokens in use.
    pub fn revision_gap(&self, revision: i64) -> u64 {
        let Some(known) = self.lost_after else { return 0 };
        known.max(revision).abs_diff(revision) + LOST_REVISIONS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::super::cases::{catalog, generation};
    use super::*;

    #[test]
    fn a_new_cluster_begins_frozen_in_the_last_generation() {
        for (archive, number) in [("", 0), ("own 3 final", 3)] {
            let how = Continuation::without_loss(&catalog(archive));
            assert_eq!(how.generation, generation(number, Phase::Frozen));
            assert_eq!(how.revision_gap(100), 0);
        }
    }

    #[test]
    fn replicas_start_only_from_an_archive_that_has_ended_and_is_intact() {
        use ArchiveEnd::{Complete, Open, Sealed};
        // The backups of one generation are damaged.
        for (archive, damaged, expected) in [
            ("", 0, Complete),
            ("own 3 final", 0, Complete),
            ("own 3 log=a closed", 0, Complete),
            ("own 2 log=a closed own 3 log=a closed", 3, Open),
            ("own 3 log=a", 0, Open),
            ("own 3 log=a closed own 4", 0, Open),
            ("own 3 log=a sealed", 0, Sealed),
            ("own 3 backup sealed", 0, Sealed),
            ("own 3 log=a closed own 4 sealed", 0, Sealed),
            ("own 3 log=a sealed", 3, Open),
            ("own 1 sealed", 0, Sealed),
        ] {
            let catalog = catalog(archive);
            let plan = catalog.plan(|backup| backup.generation != damaged);
            assert_eq!(ArchiveEnd::of(&catalog, plan), expected, "{archive}, {damaged}");
        }
    }

    #[test]
    fn after_a_loss_no_revision_repeats() {
        // The backup has the revision 100.
        let how = Continuation::with_loss(&catalog("own 3 backup"));
        assert_eq!(how.generation, Generation { given_up: 3, ..generation(3, Phase::Frozen) });
        for (own_revision, first) in [(40, 100), (100, 100), (150, 150)] {
            assert_eq!(own_revision + how.revision_gap(own_revision as i64), first + (1 << 32));
        }
    }
}
