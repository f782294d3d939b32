//! Damage that is found while the log is open, by a read or by scrubbing.
//!
//! The member has all entries in memory that it has not applied. After a flush of the state, it
//! can do without everything that was written before the damage was found. The damaged record stays
//! in its file until that is removed, or until the next opening corrects or drops it.

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::atomic::Ordering;

use super::record::{FILE_HEADER_SIZE, Record, file_header};
use super::store::OpenLog;
use super::tail_check::{APPEND_SUFFIX, NumberedFile, REWRITE_SUFFIX, all_files};
use crate::files::options;
use crate::scrub::reading::{decode, encode, evict, unreadable};
use crate::{Remedy, Repair, ScrubStep, StorageError};

/// The damage that was found since the log was opened.
#[derive(Default)]
pub(super) struct DamageList {
    /// The newest record at the time of the last finding; 0 if there was none.
    pub(super) dropped: u64,
    /// The files and offsets.
    locations: BTreeSet<(PathBuf, u64)>,
    pub(super) unreported: Vec<Repair>,
}

impl OpenLog {
    /// Records a failure if it is damage. Returns whether it is.
    pub(super) fn note_damage(&self, failure: &StorageError) -> bool {
        let StorageError::Corrupt { path, offset, detail } = failure else { return false };
        let mut findings = self.findings.lock();
        findings.locations.retain(|(path, _)| path.exists());
        if findings.locations.insert((path.clone(), *offset)) {
            findings.dropped = self.written.load(Ordering::SeqCst);
            let damage = format!("at byte {offset}: {detail}");
            findings.unreported.push(Repair::new(path, damage, Remedy::EntriesDropped));
        }
        true
    }

    /// Verifies one file of appends. A position is the number of the next file, and that of the
    /// last record that was read. The first step also verifies all other files.
    pub(super) fn scrub(&self, from: &[u8]) -> Result<ScrubStep, StorageError> {
        self.latch.check()?;
        let [first, mut last] = decode(from);
        let mut size = 0;
        if first == 0 {
            self.scrub_watermark()?;
            for file in all_files(&self.path, REWRITE_SUFFIX)? {
                size += self.scrub_copies(&file)?;
            }
        }
        // The files that are listed afterwards contain all of this record.
        let written = self.written.load(Ordering::SeqCst);
        let files = all_files(&self.path, APPEND_SUFFIX)?;
        let Some(file) = files.iter().find(|file| file.number >= first) else {
            return Ok(ScrubStep { size, next: None });
        };
        let is_newest = files.last().is_some_and(|newest| newest.number == file.number);
        let dropped = self.findings.lock().dropped;
        let checked = content_of(file).and_then(|bytes| {
            size += bytes.len() as u64;
            let needed = NeededRange { dropped, written, is_newest };
            let flaw = needed.first_flaw(&bytes, file.number, &mut last);
            flaw.map_or(Ok(()), |offset| Err(invalid(file, offset)))
        });
        // A purged file is renamed before it is used again.
        if let Err(failure) = checked
            && file.path.exists()
            && !self.note_damage(&failure)
        {
            return Err(failure);
        }
        let next = (!is_newest && last < written).then(|| encode([file.number + 1, last]));
        Ok(ScrubStep { size, next })
    }

    /// Verifies a file with copies of records, and returns its size.
    fn scrub_copies(&self, file: &NumberedFile) -> Result<u64, StorageError> {
        if self.findings.lock().locations.iter().any(|(path, _)| *path == file.path) {
            return Ok(0);
        }
        // The lock would delay the replacement of entries, so it is taken only to be sure.
        let checked = check_copies(file).or_else(|_| {
            let _unchanged = self.changes.read();
            if file.path.exists() { check_copies(file) } else { Ok(0) }
        });
        checked.or_else(|failure| if self.note_damage(&failure) { Ok(0) } else { Err(failure) })
    }

    /// Writes the watermark again if it is damaged or missing.
    fn scrub_watermark(&self) -> Result<(), StorageError> {
        let watermark = self.watermark.lock();
        let Some((owner, record)) = &*watermark else { return Ok(()) };
        evict(&owner.watermark);
        match owner.noted() {
            Ok(Some(_)) => return Ok(()),
            Err(error @ StorageError::Io { .. }) => return Err(error),
            _ => owner.note(*record)?,
        }
        let repair = Repair::new(&owner.watermark, "invalid content", Remedy::Rewritten);
        self.findings.lock().unreported.push(repair);
        Ok(())
    }
}

/// The records that must be valid: those after `dropped`, up to `written`.
struct NeededRange {
    dropped: u64,
    written: u64,
    /// Whether the file must contain `written`, unless an earlier one does.
    is_newest: bool,
}

impl NeededRange {
    /// Returns the offset of the first damage of such a record in a file of appends. `last` is the
    /// number of the last valid record. Bytes after `written` may be changing, and are ignored.
    fn first_flaw(&self, bytes: &[u8], file_number: u64, last: &mut u64) -> Option<usize> {
        let mut flaw = (!bytes.starts_with(&file_header())).then_some(0);
        let mut offset = FILE_HEADER_SIZE;
        while *last < self.written && offset < bytes.len() {
            let rest = &bytes[offset..];
            let Some((meta, (size, _))) =
                Record::find_append(rest, file_number).zip(Record::layout(rest))
            else {
                flaw.get_or_insert(offset);
                if *last >= self.dropped {
                    return flaw;
                }
                offset += 1;
                continue;
            };
            let is_known = self.dropped > 0 && meta.number <= self.dropped + 1;
            if flaw.is_some() && !is_known {
                return flaw;
            }
            flaw = None;
            *last = meta.number;
            offset += size;
        }
        let is_incomplete = self.is_newest && self.written > self.dropped.max(*last);
        is_incomplete.then(|| flaw.unwrap_or(offset))
    }
}

/// Returns the size of a valid file of copies. Its end may be preallocated.
fn check_copies(file: &NumberedFile) -> Result<u64, StorageError> {
    let bytes = content_of(file)?;
    let mut rest = bytes.strip_prefix(&file_header()[..]).ok_or_else(|| invalid(file, 0))?;
    while let Some((size, _)) = Record::layout(rest).filter(|_| Record::is_at(rest, file.number)) {
        rest = &rest[size..];
    }
    match rest.iter().all(|byte| *byte == 0) {
        true => Ok(bytes.len() as u64),
        false => Err(invalid(file, bytes.len() - rest.len())),
    }
}

fn content_of(file: &NumberedFile) -> Result<Vec<u8>, StorageError> {
    evict(&file.path);
    let mut bytes = Vec::new();
    let opened = options().read(true).open(&file.path);
    let read: io::Result<_> = opened.and_then(|mut opened| opened.read_to_end(&mut bytes));
    read.map_err(|error| unreadable(&file.path, bytes.len() as u64, error))?;
    Ok(bytes)
}

fn invalid(file: &NumberedFile, offset: usize) -> StorageError {
    let detail = "no valid record".to_owned();
    StorageError::Corrupt { path: file.path.clone(), offset: offset as u64, detail }
}
