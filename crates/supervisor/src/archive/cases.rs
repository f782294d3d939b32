//! Archives in words, for the tables of the tests.

use quorate_archive::{BackupName, Catalog, Claim, SegmentHead, SegmentKind};
use quorate_kv_api::generation::{Generation, Phase};
use quorate_types::lineage::{Era, Lineage};
use quorate_types::{LogIndex, LogPosition, MemberId, Term};

/// The cluster that asks. It has made the first claim, too.
pub(crate) const OWN: u64 = 7;
/// A cluster that has continued the same data.
pub(crate) const OTHER: u64 = 8;

/// Returns the catalog that a text describes. `own N` and `other N` are the archive claim of
/// generation N by one of the two clusters; `foreign N` is one for other data, and `renamed N` one
/// of another service. With `forced N`, the other cluster has given up generation N - 1. `backup`
/// and `final` add a backup to that generation.
///
/// `log=…` adds a whole chain with this [`lineage`]. `broken` takes its base away, `leased` lets it
/// promise 10 s, `closed` makes it final, and `sealed` seals it.
pub(crate) fn catalog(text: &str) -> Catalog {
    let mut catalog = Catalog::default();
    let mut words = text.split_whitespace();
    while let Some(word) = words.next() {
        let generation = catalog.generation();
        let cluster = catalog.claim.as_ref().map_or(OWN, |claim| claim.cluster);
        let is_final = word == "final";
        match word.split_once('=').unwrap_or((word, "")) {
            ("backup" | "final", _) => {
                catalog.backups.push(BackupName { is_final, ..backup(generation, cluster) })
            }
            ("log", entries) => {
                catalog.backups.push(backup(generation, cluster));
                catalog.note_head(&whole_head(backup(generation, cluster), entries));
            }
            ("broken" | "leased" | "closed" | "sealed", _) => {
                let head = changed_head(catalog.chain_end().unwrap(), word);
                catalog.heads.insert(generation, head);
            }
            _ => catalog.claim = Some(claim(word, words.next().unwrap().parse().unwrap())),
        }
    }
    catalog
}

fn claim(word: &str, generation: u64) -> Claim {
    let (cluster, origin, service) = match word {
        "own" => (OWN, OWN, "shop"),
        "other" | "forced" => (OTHER, OWN, "shop"),
        "foreign" => (OTHER, OTHER, "shop"),
        "renamed" => (OWN, OWN, "store"),
        _ => panic!("{word} is no word of an archive"),
    };
    let given_up = if word == "forced" { generation - 1 } else { 0 };
    let service = service.to_owned();
    Claim { generation, cluster, origin, given_up, service, ..Claim::default() }
}

fn whole_head(base: BackupName, entries: &str) -> SegmentHead {
    SegmentHead {
        generation: base.generation,
        number: 2,
        cluster: base.cluster,
        lineage: lineage(entries).record(64),
        revision: base.revision,
        base: base.to_string(),
        saved_index: entries.len() as u64,
        saved_revision: base.revision,
        ..SegmentHead::default()
    }
}

fn changed_head(head: SegmentHead, word: &str) -> SegmentHead {
    match word {
        "broken" => SegmentHead {
            unbroken_after: head.last(),
            base: String::new(),
            saved_index: 0,
            saved_revision: 0,
            ..head
        },
        "leased" => SegmentHead { lease_seconds: 10, ..head },
        "closed" => SegmentHead { kind: SegmentKind::Final.into(), ..head },
        _ => head.sealed(false),
    }
}

/// Returns a backup at the revision 100.
pub(crate) fn backup(generation: u64, cluster: u64) -> BackupName {
    BackupName { generation, is_final: false, revision: 100, time: 0, cluster, is_encrypted: false }
}

/// Returns the lineage of a log. Each letter is an entry, and stands for the leader that made it.
pub(crate) fn lineage(entries: &str) -> Lineage {
    let mut lineage = Lineage::default();
    let mut term = 0;
    let mut leader = 0;
    for (letter, index) in entries.bytes().zip(1..) {
        let is_new = std::mem::replace(&mut leader, letter) != letter;
        term += u64::from(is_new);
        let position = LogPosition::new(Term::new(term), LogIndex::new(index));
        let command = Era::command(MemberId::new(1), letter.into());
        match Era::begun_by(position, command.id, &command.payload) {
            Some(era) if is_new => lineage.begin(era),
            _ => lineage.extend(position),
        }
    }
    lineage
}

/// Returns a generation of the data that [`OWN`] has begun. Number 0 is before the first claim.
pub(crate) fn generation(number: u64, phase: Phase) -> Generation {
    let origin = if number == 0 { 0 } else { OWN };
    Generation { number, phase: phase.into(), origin, ..Generation::default() }
}
