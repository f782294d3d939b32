//! How a new chain leads on from the last one, so that it saves writes before it has a backup.

use bytes::Bytes;
use quorate_archive::{BackupName, Catalog, ChainPart, SegmentKind};

use super::comparison::{ChainRelation, OwnHistory, chain_relation};
use super::ownership::Standing;

/// The way from a backup of an earlier generation to a state that a cluster has had.
#[derive(Clone, PartialEq, Debug)]
pub struct Inheritance {
    /// That cluster.
    pub cluster: u64,
    /// The generation whose chain may begin with that state.
    pub generation: u64,
    /// The backup.
    pub base: BackupName,
    /// What is replayed after it; at least one part.
    pub parts: Vec<ChainPart>,
    /// What a restore has then changed to make that cluster; empty if the last part is its own.
    pub succession: Bytes,
}

impl Inheritance {
    /// Returns what the first segment of a cluster's generation may name. `restored` is the way by
    /// which this replica has last restored a cluster.
    pub(crate) fn of(
        own: OwnHistory<'_>,
        restored: Option<&Self>,
        catalog: &Catalog,
    ) -> Option<Self> {
        let Standing { cluster, generation } = own.standing;
        let restored =
            restored.filter(|way| (way.cluster, way.generation) == (cluster, generation.number));
        let found = restored.cloned().or_else(|| Self::of_own_chain(own, catalog))?;
        let is_usable = found.parts.len() <= PARTS_MAX && catalog.backups.contains(&found.base);
        is_usable.then_some(found)
    }

    /// Continues the chain that the same cluster has ended in the generation before.
    fn of_own_chain(own: OwnHistory<'_>, catalog: &Catalog) -> Option<Self> {
        let Standing { cluster, generation } = own.standing;
        let head = catalog.heads.get(&generation.number.checked_sub(1)?)?;
        let is_continued = head.cluster == cluster
            && head.kind() == SegmentKind::Final
            && chain_relation(head, own.lineage) == ChainRelation::Prefix;
        let base = head.base().filter(|_| is_continued)?;
        let (generation, succession) = (generation.number, Bytes::new());
        Some(Self { cluster, generation, base, parts: head.parts(), succession })
    }

    /// Returns the part with which it ends.
    pub fn end(&self) -> ChainPart {
        *self.parts.last().expect("it has a part")
    }
}

/// It bounds a head and a restore, if a version crashes again and again before its first backup.
const PARTS_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use quorate_kv_api::generation::Phase;

    use super::super::cases::{OTHER, OWN, backup, catalog, generation, lineage};
    use super::*;

    /// The cluster is in generation 4, and its log is `aaaaaa`.
    fn inherited(archive: &str, restored: Option<&Inheritance>) -> Option<Inheritance> {
        let standing = Standing { cluster: OWN, generation: generation(4, Phase::Open) };
        let own = OwnHistory { standing, lineage: &lineage("aaaaaa"), last_write: 0, revision: 0 };
        Inheritance::of(own, restored, &catalog(archive))
    }

    #[test]
    fn a_cluster_leads_on_from_its_own_chain_only_if_that_is_final_and_a_prefix_of_its_log() {
        for (archive, expected) in [
            ("own 3 log=aaa closed own 4", Some(3)),
            ("own 3 log=aaa own 4", None),
            ("own 3 log=aaa sealed own 4", None),
            ("own 3 log=aaa broken closed own 4", None),
            ("own 3 log=aab closed own 4", None),
            ("other 3 log=aaa closed own 4", None),
            ("own 2 log=aaa closed own 4", None),
        ] {
            assert_eq!(inherited(archive, None).map(|it| it.end().index), expected, "{archive}");
        }
    }

    #[test]
    fn the_way_of_a_restore_counts_for_the_first_generation_of_its_cluster() {
        let restored = Inheritance {
            cluster: OWN,
            generation: 4,
            base: backup(3, OTHER),
            parts: vec![ChainPart::default(); PARTS_MAX],
            succession: "record".into(),
        };
        let counts = |it: &Inheritance| inherited("other 3 backup own 4", Some(it)).is_some();
        assert!(counts(&restored));
        for other in [
            Inheritance { cluster: OTHER, ..restored.clone() },
            Inheritance { generation: 3, ..restored.clone() },
            Inheritance { base: backup(2, OTHER), ..restored.clone() },
            Inheritance { parts: vec![ChainPart::default(); PARTS_MAX + 1], ..restored.clone() },
        ] {
            assert!(!counts(&other), "{other:?}");
        }
    }
}
