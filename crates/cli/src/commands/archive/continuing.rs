//! The command `archive continue`: the order to go on after the loss of all replicas.

use quorate_archive::{OpenArchive, SegmentKind};

use super::{is_complete, is_sealed};
use crate::commands::backups::time_text;
use crate::failure::Failure;
use crate::report::{Output, Record};

/// Shows what would be given up, and seals the last generation if that is wanted.
pub(super) fn run(archive: &OpenArchive, is_wanted: bool, out: &mut Output) -> Result<(), Failure> {
    let catalog = archive.catalog()?;
    let generation = catalog.generation();
    let record = Record::default().with("generation", generation);
    if let Some(damage) = &catalog.damage {
        let advice = "Put it back, or accept the loss that the readiness of a replica names.";
        return Err(Failure::new(damage).advice(advice));
    }
    if is_complete(&catalog) || is_sealed(&catalog) {
        let text = format!(
            "Generation {generation} has ended. Replicas start without an order, unless they find \
             damage; `quorate archive verify` looks for that."
        );
        return out.say(&text, &record.with("done", false));
    }
    let (Some(plan), Some(last)) = (catalog.plan(|_| true), catalog.chain_end()) else {
        let failure =
            Failure::new("the archive lacks a claim or a backup, and so cannot be sealed");
        return Err(
            failure.advice("Create the file CONTINUE that the readiness of a replica names.")
        );
    };
    let alive = last.time.max(plan.time);
    let silent = catalog.time.saturating_sub(alive);
    let [alive_at, saved_at] = [alive, plan.time].map(|it| time_text(it).unwrap_or_default());
    let mut text = format!(
        "The last sign of life of generation {generation} is from {alive_at}, {silent} s ago.\n\
         Kept: revision {}, as of {saved_at}. Lost: all later writes.\n",
        plan.revision
    );
    if last.number == 0 {
        text += "WARNING: this generation has no segment, so its cluster may be newer, and \
                 still run.\n";
    } else if silent <= SILENT_SECONDS_MIN {
        text += "WARNING: an idle cluster gives a sign only once a minute, so it may still run.\n";
    }
    let record = record
        .with("last_sign_of_life", alive_at)
        .with("silent_seconds", silent)
        .with("revision", plan.revision)
        .with("saved_at", saved_at);
    if !is_wanted {
        text += "Nothing was changed. Use --yes to do it.";
        return out.say(&text, &record.with("done", false));
    }
    if archive.append(last.sealed(false), &[])?.kind() != SegmentKind::Seal {
        let failure = Failure::new("the cluster has just written to the archive, so it still runs");
        return Err(failure.advice("Nothing was changed. Stop its replicas first."));
    }
    text += "Done: replicas start from the archive unless they find damage";
    if last.lease_seconds > 0 {
        text +=
            &format!(", and serve after the former cluster's lease of {} s", last.lease_seconds);
    }
    out.say(&(text + "."), &record.with("done", true))
}

/// A new leader may give its first sign of life a minute after the last one was due.
const SILENT_SECONDS_MIN: u64 = 130;
