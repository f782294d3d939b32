//! Writes archives with two claims, a regular backup, and a later write at their end.

use std::fs;
use std::path::Path;
use std::time::Duration;

use quorate::Client;
use tempfile::TempDir;

use super::archives::{self, KINDS};
use super::{Outcome, of_recipes};

pub(super) fn write(stem: &str) -> Outcome {
    for (ending, key) in KINDS {
        let golden = format!("{stem}-{ending}");
        fs::create_dir(&golden)?;
        let archive = archives::archive(Path::new(&golden), key).keep(2);
        run(archive.clone(), of_recipes::build_indexes)?;
        // The interval leaves time to stop before a further regular backup.
        run(archive.clone().interval(Duration::from_secs(5)), |db| {
            of_recipes::leave_work(db)?;
            let revision = db.put("backup", "regular").wait()?.header.revision;
            let opened = archive.open()?;
            while opened.backups()?.last().is_none_or(|backup| backup.revision < revision) {
                db.after(Duration::from_millis(20)).wait()?;
            }
            db.put("backup", "final").wait()?;
            Ok(())
        })?;
    }
    Ok(())
}

/// Runs one generation of an archive.
fn run(archive: quorate::Archive, work: impl FnOnce(&Client) -> Outcome) -> Outcome {
    let folder = TempDir::new()?;
    let replica = archives::start(folder.path(), "127.0.0.1:9380", archive)?;
    replica.on_ready().wait()?;
    work(&replica.client())?;
    Ok(replica.shutdown().wait()?)
}
