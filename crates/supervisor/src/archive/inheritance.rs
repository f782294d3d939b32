//! How a new chain leads on from the last one, so that it saves writes before it has a backup.

use bytes::Bytes;
use quorate_archive::{BackupName, Catalog, ChainPart};

use super::ownership::Standing;

/// The way by which a restore has made a cluster. That restore has read all of it.
#[derive(Clone, PartialEq, Debug)]
pub struct Inheritance {
    /// That cluster.
    pub cluster: u64,
    /// The generation whose chain may begin with its first state.
    pub generation: u64,
    /// The backup.
    pub base: BackupName,
    /// What is replayed after it; at least one part.
    pub parts: Vec<ChainPart>,
    /// What a restore has then changed to make that cluster.
    pub succession: Bytes,
}

impl Inheritance {
    /// Returns whether the first segment of a cluster's generation may name it.
    pub(crate) fn is_usable_by(&self, own: Standing, catalog: &Catalog) -> bool {
        (self.cluster, self.generation) == (own.cluster, own.generation.number)
            && self.parts.len() <= PARTS_MAX
            && catalog.backups.contains(&self.base)
    }

    /// Returns the part with which it ends.
    pub fn end(&self) -> ChainPart {
        *self.parts.last().expect("it has a part")
    }
}

/// It bounds a head and a restore, if a version crashes again and again before its first backup.
pub(crate) const PARTS_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use quorate_kv_api::generation::Phase;

    use super::super::cases::{OTHER, OWN, backup, catalog, generation};
    use super::*;

    #[test]
    fn the_way_of_a_restore_counts_for_the_first_generation_of_its_cluster() {
        let restored = Inheritance {
            cluster: OWN,
            generation: 4,
            base: backup(3, OTHER),
            parts: vec![ChainPart::default(); PARTS_MAX],
            succession: "record".into(),
        };
        let own = Standing { cluster: OWN, generation: generation(4, Phase::Open) };
        let counts = |way: &Inheritance| way.is_usable_by(own, &catalog("other 3 backup own 4"));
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
