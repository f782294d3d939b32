//! Archives in words, for the tables of the tests.

use quorate_archive::{BackupName, Catalog, Claim};
use quorate_kv_api::generation::{Generation, Phase};

/// The cluster that asks. It has made the first claim, too.
pub(crate) const OWN: u64 = 7;
/// A cluster that has continued the same data.
pub(crate) const OTHER: u64 = 8;

/// Returns the catalog that a text describes. `own N` and `other N` are the archive claim of
/// generation N by one of the two clusters; `foreign N` is one for other data, and `renamed N` one
/// of another service. With `forced N`, the other cluster has given up generation N - 1. `backup`
/// and `final` add a backup to that generation.
pub(crate) fn catalog(text: &str) -> Catalog {
    let mut catalog = Catalog::default();
    let mut words = text.split_whitespace();
    while let Some(word) = words.next() {
        if let "backup" | "final" = word {
            catalog.backups.push(BackupName {
                generation: catalog.generation(),
                is_final: word == "final",
                revision: 100,
                time: 0,
                cluster: catalog.claim.as_ref().map_or(OWN, |claim| claim.cluster),
                is_encrypted: false,
            });
            continue;
        }
        let (cluster, origin, service) = match word {
            "own" => (OWN, OWN, "shop"),
            "other" | "forced" => (OTHER, OWN, "shop"),
            "foreign" => (OTHER, OTHER, "shop"),
            "renamed" => (OWN, OWN, "store"),
            _ => panic!("{word} is no word of an archive"),
        };
        let generation: u64 = words.next().unwrap().parse().unwrap();
        let given_up = if word == "forced" { generation - 1 } else { 0 };
        let service = service.to_owned();
        catalog.claim = Some(Claim { generation, cluster, origin, given_up, service, revision: 0 });
    }
    catalog
}

/// Returns a generation of the data that [`OWN`] has begun. Number 0 is before the first claim.
pub(crate) fn generation(number: u64, phase: Phase) -> Generation {
    let origin = if number == 0 { 0 } else { OWN };
    Generation { number, phase: phase.into(), origin, given_up: 0 }
}
