//! Whose archive it is, and whether it has gone on without a cluster.

use quorate_archive::{Catalog, Claim, SegmentHead, SegmentKind};
use quorate_kv_api::generation::{Generation, Phase};

/// A cluster, and the generation in its state.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Standing {
    /// 0 for an empty replica, which knows no cluster.
    pub(crate) cluster: u64,
    pub(crate) generation: Generation,
}

impl Standing {
    /// Returns why the archive is not that of this cluster, whose service has these names.
    ///
    /// A prefix may be mistyped, and a test system may run on a clone of the volumes. Neither may
    /// write into the archive of another service.
    pub(crate) fn conflict_with(self, catalog: &Catalog, services: &[String]) -> Option<String> {
        if let Some(claim) = &catalog.claim {
            let name = &claim.service;
            let are_both_named = !name.is_empty() && !services[0].is_empty();
            if are_both_named && !services.iter().any(|service| catalog.has_name(service)) {
                return Some(format!(
                    "it belongs to the service {name:?}; use another prefix, or see former_name"
                ));
            }
        }
        let is_foreign = self.cluster != 0 && !self.has_data_of(catalog);
        is_foreign.then(|| "it is not that of these data; each cluster needs its own".to_owned())
    }

    /// Returns whether the archive has the data of this cluster, or is free for them.
    fn has_data_of(self, catalog: &Catalog) -> bool {
        if let Some(claim) = &catalog.claim {
            return self.has_origin(claim.origin);
        }
        let awaits_first_claim = !self.generation.is_open() && self.generation.origin == 0;
        if awaits_first_claim {
            return true;
        }
        match catalog.backups.last() {
            // A backup of generation 0 is from a cluster that makes no claims.
            Some(last) => last.generation == 0 || last.cluster == self.cluster,
            // Frozen data have had an archive, so an empty one is another one.
            None => self.generation.is_open(),
        }
    }

    /// Returns whether this cluster has the data that the cluster `origin` has begun, or competes
    /// with that to begin them.
    pub(crate) fn has_origin(self, origin: u64) -> bool {
        match self.generation.origin {
            0 => !self.generation.is_open() || self.cluster == origin,
            own => own == origin,
        }
    }

    /// Returns whether the archive is further than this cluster can have brought it.
    ///
    /// The cluster was cut off, and the operator has given it up; or it runs on old copies of its
    /// volumes. A replica's view of the generation may be outdated, so it acts on this only by a
    /// command that names that generation.
    pub(crate) fn is_outlasted_by(self, catalog: &Catalog) -> bool {
        let last = catalog.generation();
        let is_claimed_by_other = catalog
            .claim
            .as_ref()
            .is_some_and(|claim| claim.generation == last && claim.cluster != self.cluster);
        let newest = catalog.backups.last().filter(|backup| backup.generation == last);
        let head = catalog.last_head();
        let number = self.generation.number;
        match self.generation.phase() {
            _ if self.is_sealed_in(catalog) || self.has_lost_seal_in(catalog) => true,
            Phase::Open if last == number.max(1) => {
                is_claimed_by_other
                    || newest.is_some_and(|backup| backup.is_final)
                    || head.is_some_and(|head| !head.is_open())
            }
            // The next generation has backups and segments only after it was opened.
            Phase::Claiming if last == number + 1 => {
                is_claimed_by_other || newest.is_some() || head.is_some()
            }
            _ => last > number,
        }
    }

    /// Returns whether a seal has ended the life of this cluster. A cluster that has itself given
    /// the sealed generation up is its successor.
    pub(crate) fn is_sealed_in(self, catalog: &Catalog) -> bool {
        let Generation { number, given_up, .. } = self.generation;
        catalog.last_head().is_some_and(|head| {
            head.kind() == SegmentKind::Seal
                && number <= head.generation
                && given_up < head.generation
        })
    }

    /// Returns whether the chain from which this cluster has restored has gone on, because its seal
    /// was deleted. The former cluster may have reported those writes as archived.
    fn has_lost_seal_in(self, catalog: &Catalog) -> bool {
        let Generation { number, seal, .. } = self.generation;
        let has_gone_on = |head: &SegmentHead| {
            head.number > seal || (head.number == seal && head.kind() != SegmentKind::Seal)
        };
        seal > 0 && catalog.heads.get(&number).is_some_and(has_gone_on)
    }

    /// Returns the last archive claim, if this cluster has made it for the generation `number`.
    pub(crate) fn own_archive_claim(self, catalog: &Catalog, number: u64) -> Option<&Claim> {
        let claim = catalog.claim.as_ref()?;
        (claim.cluster == self.cluster && claim.generation == number).then_some(claim)
    }

    /// Returns the archive claim with which this cluster asks for the generation `number`.
    pub(crate) fn new_archive_claim(self, number: u64, service: &str, revision: i64) -> Claim {
        let Generation { origin, given_up, .. } = self.generation;
        Claim {
            generation: number,
            cluster: self.cluster,
            origin: if origin == 0 { self.cluster } else { origin },
            given_up,
            service: service.to_owned(),
            revision,
            lease_seconds: 0,
        }
    }
}

/// Returns the generation that an archive claim permits.
pub(crate) fn opened_by(claim: &Claim) -> Generation {
    let Claim { generation: number, origin, given_up, lease_seconds, .. } = *claim;
    let phase = Phase::Open.into();
    Generation { number, phase, origin, given_up, lease_seconds, is_lease_ending: false, seal: 0 }
}

#[cfg(test)]
mod tests {
    use Phase::{Claiming, Frozen, Open};

    use super::super::cases::{OWN, catalog, generation};
    use super::*;

    #[test]
    fn a_cluster_adopts_only_an_archive_that_is_empty_or_has_its_name_and_origin() {
        for (number, phase, archive, is_own) in [
            (0, Open, "", true),
            (3, Open, "", true),
            (3, Open, "own 3", true),
            (3, Open, "other 4", true),
            (3, Open, "foreign 3", false),
            (3, Open, "renamed 3", false),
            (0, Open, "foreign 1", false),
            // It competes with another new cluster for the first claim.
            (0, Frozen, "foreign 1", true),
            (3, Frozen, "", false),
        ] {
            let standing = Standing { cluster: OWN, generation: generation(number, phase) };
            let conflict = standing.conflict_with(&catalog(archive), &["shop".to_owned()]);
            assert_eq!(conflict.is_none(), is_own, "{number} {phase:?}, {archive}: {conflict:?}");
        }
    }

    #[test]
    fn a_former_name_opens_the_archive_of_a_renamed_service() {
        let services = ["shop".to_owned(), "store".to_owned()];
        assert_eq!(Standing::default().conflict_with(&catalog("renamed 3"), &services), None);
    }

    #[test]
    fn an_archive_outlasts_a_cluster_that_cannot_have_brought_it_so_far() {
        for (phase, archive, expected) in [
            (Open, "own 3 backup", false),
            (Open, "own 3 final", true),
            (Open, "own 3 log=a", false),
            (Open, "own 3 log=a closed", true),
            (Open, "own 3 log=a sealed", true),
            (Frozen, "own 3 log=a closed", false),
            (Frozen, "own 3 log=a sealed", true),
            (Claiming, "own 4 log=a", true),
            (Claiming, "own 4 sealed", true),
            (Open, "other 3", true),
            (Open, "other 4", true),
            (Frozen, "own 3 final", false),
            (Frozen, "own 4", true),
            (Claiming, "own 3 final", false),
            (Claiming, "own 4", false),
            (Claiming, "own 4 backup", true),
            (Claiming, "other 4", true),
        ] {
            let standing = Standing { cluster: OWN, generation: generation(3, phase) };
            assert_eq!(
                standing.is_outlasted_by(&catalog(archive)),
                expected,
                "{phase:?}, {archive}"
            );
        }
    }
}
