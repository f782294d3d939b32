//! How a new cluster continues an archive.

use quorate_archive::Catalog;
use quorate_kv_api::generation::{Generation, Phase};

use super::ownership::opened_by;

/// How a new cluster continues an archive. The default is for one without.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Continuation {
    /// The generation in which it begins.
    pub generation: Generation,
    /// If writes are given up: the highest revision that the archive knows of.
    lost_after: Option<i64>,
}

impl Continuation {
    /// Continues an archive that has all writes of its last generation.
    ///
    /// The cluster begins frozen, so it takes no write before it has claimed the next generation.
    pub(crate) fn without_loss(catalog: &Catalog) -> Self {
        let last = catalog.claim.as_ref().map(opened_by).unwrap_or_default();
        let generation = Generation { number: catalog.generation(), ..last };
        Self { generation: generation.in_phase(Phase::Frozen), lost_after: None }
    }

    /// Continues an archive whose last generation the operator has given up.
    ///
    /// Each later archive claim names that generation, and replicas never delete data of it.
    pub(crate) fn with_loss(catalog: &Catalog) -> Self {
        let generation = Self::without_loss(catalog).generation;
        Self {
            generation: Generation { given_up: generation.number, ..generation },
            lost_after: Some(catalog.revision()),
        }
    }

    /// Returns by how much the revision of the data is raised.
    ///
    /// The lost writes had revisions that no replica knows, and those may be fencing tokens in use.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M475))]
    pub fn revision_gap(&self, revision: i64) -> u64 {
        let Some(known) = self.lost_after else { return 0 };
        known.max(revision).abs_diff(revision) + LOST_REVISIONS_MAX
    }
}

/// Five days of 10,000 writes a second.
const LOST_REVISIONS_MAX: u64 = 1 << 32;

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
    fn after_a_loss_no_revision_repeats() {
        // The backup has the revision 100.
        let how = Continuation::with_loss(&catalog("own 3 backup"));
        assert_eq!(how.generation, Generation { given_up: 3, ..generation(3, Phase::Frozen) });
        for (own_revision, first) in [(40, 100), (100, 100), (150, 150)] {
            assert_eq!(own_revision + how.revision_gap(own_revision as i64), first + (1 << 32));
        }
    }
}
