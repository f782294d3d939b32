//! The errors for a point that an archive does not have. Each names the newest one that it has.

use quorate::archive::RestoreError;
use quorate_archive::{Catalog, OpenArchive};
use serde_json::json;

use crate::commands::backups::time_text;
use crate::failure::Failure;

/// Returns the error for a point before all backups.
pub(super) fn too_early(archive: &OpenArchive) -> Failure {
    let catalog = match archive.catalog() {
        Ok(catalog) => catalog,
        Err(error) => return error.into(),
    };
    let oldest = catalog.backups.iter().map(|backup| backup.revision).min().unwrap_or(0);
    let newest = newest_revision(&catalog);
    let text = "the archive has no backup from before that point";
    let failure = Failure::new(format!("{text}; it reaches from revision {oldest} to {newest}"));
    failure
        .advice(NAME_A_POINT)
        .details(json!({ "oldest_revision": oldest, "newest_revision": newest }))
}

/// Returns the error of a restore to a point.
pub(super) fn explain(archive: &OpenArchive, error: RestoreError) -> Failure {
    let RestoreError::NotReached { revision, time, obstacle } = error else { return error.into() };
    let saved_at = time_text(time);
    let mut text =
        format!("the archive does not reach that point, and ends before it at revision {revision}");
    text.extend(saved_at.iter().map(|time| format!(", as of {time}")));
    let mut newest = revision;
    if let Some(cause) = obstacle {
        text += &format!(": {cause}");
    } else if let Ok(catalog) = archive.catalog() {
        newest = newest.max(newest_revision(&catalog));
    }
    if newest > revision {
        text += &format!("; after a gap it goes on to revision {newest}");
    }
    let details =
        json!({ "newest_revision": newest, "revision_before": revision, "saved_at": saved_at });
    Failure::new(text).advice(NAME_A_POINT).details(details)
}

fn newest_revision(catalog: &Catalog) -> i64 {
    catalog.plan(|_| true).map_or(0, |plan| plan.revision)
}

const NAME_A_POINT: &str = "Give a revision that it has. A plain number is a revision; \
    `date -Ins -d @SECONDS` writes a time.";
