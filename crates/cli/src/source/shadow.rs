//! A copy of a data folder. Opening a store writes to it, so commands that only read open a copy.

use std::fs::{self, File, TryLockError};
use std::path::Path;

use super::in_use;
use crate::failure::Failure;

/// Copies the data folder `from` into the empty folder `to`. Table files never change, so they are
/// linked if both folders are in one file system.
pub(super) fn create(from: &Path, to: &Path) -> Result<(), Failure> {
    // No member starts while this is held. A copy of a folder may lack the file.
    let lock = File::open(from.join("LOCK")).ok();
    if let Some(Err(TryLockError::WouldBlock)) = lock.as_ref().map(File::try_lock_shared) {
        return Err(in_use(from));
    }
    for name in COPIED.into_iter().filter(|name| from.join(name).exists()) {
        copy(&from.join(name), &to.join(name), DEPTH_MAX)?;
    }
    Ok(())
}

fn copy(from: &Path, to: &Path, depth: usize) -> Result<(), Failure> {
    let failed = |error| Failure::io("copy", from, &error);
    if from.is_file() {
        let is_table = from.extension().is_some_and(|extension| extension == "sst");
        if !is_table || fs::hard_link(from, to).is_err() {
            // Unlike `fs::copy`, this makes the copy of a read-only file writable.
            let mut copy = File::create(to).map_err(failed)?;
            std::io::copy(&mut File::open(from).map_err(failed)?, &mut copy).map_err(failed)?;
        }
    } else if from.is_dir() && depth > 0 {
        fs::create_dir(to).map_err(failed)?;
        for entry in fs::read_dir(from).map_err(failed)? {
            let name = entry.map_err(failed)?.file_name();
            copy(&from.join(&name), &to.join(&name), depth - 1)?;
        }
    }
    Ok(())
}

const COPIED: [&str; 5] = ["IDENTITY", "WATERMARK", "UNFINISHED", "log", "state"];

/// The deepest files are those of `state/generation-N`. Links to folders may form a cycle.
const DEPTH_MAX: usize = 2;
