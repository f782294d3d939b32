//! Repair of a log when it is opened.

use std::path::Path;

use quorate_types::LogPosition;

use super::RaftEngineLog;
use crate::bit_flip::correct_small_file;
use crate::files::lock_file;
use crate::raft_engine_log::correction::correct;
use crate::raft_engine_log::rebuild::DraftFile;
use crate::raft_engine_log::salvage::{SalvagedLog, salvage};
use crate::raft_engine_log::tail_check::{CheckedLog, NumberedFile, check, missing_file};
use crate::raft_engine_log::{LogOwner, RaftEngineLogOptions};
use crate::{Remedy, Repair, StorageError};

impl RaftEngineLog {
    /// Does the same as [`Self::open`] for a log with an owner, and repairs damage if no vote and
    /// no entry after `applied` is lost by that. `applied` returns the durable position of the
    /// state, and is called only if there is damage. Returns the repairs, too.
    /// Applications must not use it.
    ///
    /// # Errors
    ///
    /// As [`Self::open`], but some bits may have been corrected.
    pub fn open_repairing(
        path: &Path,
        options: &RaftEngineLogOptions,
        applied: &dyn Fn() -> LogPosition,
    ) -> Result<(Self, Vec<Repair>), StorageError> {
        let Some(owner) = &options.owner else {
            return Ok((Self::open_with(path, options, None, None)?, Vec::new()));
        };
        let mut repairs = Vec::new();
        repairs.extend(correct_watermark(path, owner)?);
        loop {
            let error = match Self::open_with(path, options, None, Some(&mut repairs)) {
                Ok(log) => return Ok((log, repairs)),
                Err(error) => error,
            };
            let is_of_log = error.corruption().is_some_and(|(file, _)| file.starts_with(path));
            let is_rebuilt = repairs.iter().any(|repair| repair.remedy == Remedy::LogRebuilt);
            if !is_of_log || is_rebuilt || repairs.len() >= REPAIRS_MAX {
                return Err(error);
            }
            repairs.push(repair_closed(path, owner, applied(), error)?);
        }
    }
}

/// Corrects a watermark that the last record of the log confirms.
fn correct_watermark(path: &Path, owner: &LogOwner) -> Result<Option<Repair>, StorageError> {
    let last = owner.noted().err().and_then(|_| check(path, 0).ok()?.last);
    last.map_or(Ok(None), |last| {
        correct_small_file(&owner.watermark, owner.line(last.number).as_bytes())
    })
}

/// Repairs the `damage` that opening has found, or returns it.
fn repair_closed(
    path: &Path,
    owner: &LogOwner,
    applied: LogPosition,
    mut damage: StorageError,
) -> Result<Repair, StorageError> {
    let _lock = lock_file(&path.join(super::LOCK_NAME))?;
    if damage.corruption().is_some_and(|(file, _)| file == path) {
        damage = missing_file(path)?.unwrap_or(damage);
    }
    // Without a watermark, the last records could be missing, too.
    let Some(noted) = owner.noted()? else { return Err(damage) };
    if let Some(SalvagedLog { meta, entries }) = salvage(path, owner.data_id, noted, applied)? {
        let mut draft = DraftFile::create(path, meta)?;
        for some in entries.chunks(SALVAGED_ENTRIES_MAX) {
            draft.append(some)?;
        }
        draft.finish()?;
        draft.install()?;
        let StorageError::Corrupt { path, detail, .. } = damage else { return Err(damage) };
        return Ok(Repair::new(path, detail, Remedy::LogRebuilt));
    }
    Err(damage)
}

/// Checks the files, and corrects their headers. That includes the header of the last record before
/// a crash, which would pass for a torn one.
pub(super) fn check_correcting(
    path: &Path,
    noted: u64,
    repairs: &mut Vec<Repair>,
) -> Result<CheckedLog, StorageError> {
    loop {
        let checked = check(path, noted);
        let locations = match &checked {
            Ok(checked) => checked.torn(),
            Err(error) => {
                let location = error.corruption();
                Vec::from_iter(
                    location.and_then(|(file, offset)| Some((NumberedFile::at(file)?, offset))),
                )
            }
        };
        let before = repairs.len();
        for (file, offset) in locations {
            repairs.extend(correct(&file, offset)?);
        }
        if repairs.len() == before {
            return checked;
        }
        if repairs.len() > REPAIRS_MAX {
            let detail = format!("more than {REPAIRS_MAX} bits are flipped");
            return Err(StorageError::Corrupt { path: path.into(), offset: 0, detail });
        }
    }
}

/// All files are read again after each repair. A disk with more flipped bits is failing.
const REPAIRS_MAX: usize = 64;

/// Limits a record of the new file, which raft-engine reads as a whole.
const SALVAGED_ENTRIES_MAX: usize = 16;
