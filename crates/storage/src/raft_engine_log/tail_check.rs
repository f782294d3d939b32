//! Checks all files of the log before raft-engine opens them, and truncates incomplete records that
//! a crash left.
//!
//! A crash may leave anything after the last synced byte: zeros, old bytes, parts of records, even
//! complete records after a gap. None of that was acknowledged, and it must be removed. But if the
//! invalid bytes are damage, acknowledged records may follow them. The records themselves make the
//! difference: each contains the number of the newest record that was synced before it. If the
//! first invalid record is number n, and any valid record after it says that n was synced, then n
//! is damaged. The same holds if the log's watermark is n or higher. Otherwise nothing from n on
//! was synced before the last record was written, and the torn tail begins at n.
//!
//! One case cannot be detected: damage to the last records that were synced before a crash looks
//! like a torn tail if nothing written later refers to them.
//!
//! Files are read once, in pieces. Nothing is changed before all of them are checked.

use std::fs::{self, File};
use std::io::{BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::meta::LogMeta;
use super::record::{FILE_HEADER_SIZE, Record, RecordFlaw, file_header_is_good};
use crate::StorageError;
use crate::files::{options, sync_folder};

/// A log with checked files.
pub(super) struct CheckedLog {
    /// The meta of the last record, or `None` if the log has no records.
    pub(super) last: Option<LogMeta>,
    folder: PathBuf,
    repairs: Vec<TailRepair>,
}

/// Checks the log in `folder`, where record `noted` is known to have been durable.
///
/// # Errors
///
/// [`StorageError::Corrupt`] with the file and the offset of the first invalid record;
/// [`StorageError::Io`].
pub(super) fn check(folder: &Path, noted: u64) -> Result<CheckedLog, StorageError> {
    let mut repairs = Vec::new();
    check_rewritten(files(folder, REWRITE_SUFFIX)?, &mut repairs)?;
    let last = check_appended(files(folder, APPEND_SUFFIX)?, noted, &mut repairs)?;
    Ok(CheckedLog { last, folder: folder.into(), repairs })
}

impl CheckedLog {
    /// Returns the files with torn tails, and where these begin.
    pub(super) fn torn(&self) -> Vec<(NumberedFile, u64)> {
        let torn = self.repairs.iter().filter(|repair| !repair.end.is_whole());
        torn.map(|repair| (repair.file.clone(), repair.end.offset)).collect()
    }

    /// Truncates torn tails. Afterwards everything in the files is durable, even if earlier syncs
    /// failed.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`].
    pub(super) fn repair(self) -> Result<(), StorageError> {
        for repair in self.repairs {
            repair.run()?;
        }
        sync_folder(&self.folder)
    }
}

/// Checks the files with copies of records, oldest first.
fn check_rewritten(
    files: Vec<NumberedFile>,
    repairs: &mut Vec<TailRepair>,
) -> Result<(), StorageError> {
    let count = files.len();
    for (index, file) in files.into_iter().enumerate() {
        let end = file.good_end(|_, _| Ok(()))?;
        let is_newest = index + 1 == count;
        // These records are few, and are synced before the originals are removed: any valid record
        // after an invalid one means damage.
        let is_damage = !end.is_whole()
            && (!is_newest || file.any_behind(&end, |bytes| Record::is_at(bytes, file.number))?);
        if is_damage {
            return Err(file.corrupt(end.offset, end.flaw));
        }
        if is_newest {
            repairs.push(TailRepair { file, end, unsynced: 0 });
        }
    }
    Ok(())
}

/// Checks the files that appends wrote to, oldest first.
fn check_appended(
    files: Vec<NumberedFile>,
    noted: u64,
    repairs: &mut Vec<TailRepair>,
) -> Result<Option<LogMeta>, StorageError> {
    let count = files.len();
    let mut last: Option<LogMeta> = None;
    for (index, file) in files.into_iter().enumerate() {
        // The records in this file that are not known to be synced: number and offset, oldest
        // first.
        let mut unsynced: Vec<(u64, u64)> = Vec::new();
        let end = file.good_end(|record, offset| {
            let meta = record.meta.ok_or("a record without meta")?;
            if let Some(last) = last {
                follows(&last, &meta)?;
            }
            last = Some(meta);
            let synced = unsynced.partition_point(|(number, _)| *number <= meta.synced);
            unsynced.drain(..synced);
            unsynced.push((meta.number, offset));
            Ok(())
        })?;
        let is_newest = index + 1 == count;
        if !end.is_whole() {
            let last_number = last.map_or(0, |last| last.number);
            // Older files are removed only when this file contains a synced record.
            let lost_all = last.is_none() && file.number > FIRST_FILE_NUMBER;
            let was_synced = |bytes: &[u8]| {
                let found = Record::find_append(bytes, file.number);
                found.is_some_and(|meta| meta.number > last_number && meta.synced > last_number)
            };
            let is_known = !is_newest || lost_all || noted > last_number;
            if is_known || file.any_behind(&end, was_synced)? {
                return Err(file.corrupt(end.offset, end.flaw));
            }
        }
        if is_newest {
            let unsynced = unsynced.first().map_or(0, |(_, offset)| *offset);
            repairs.push(TailRepair { file, end, unsynced });
        }
    }
    Ok(last)
}

/// Checks that a record may follow another.
fn follows(last: &LogMeta, next: &LogMeta) -> Result<(), String> {
    if last.number + 1 != next.number {
        return Err(format!("record {} follows record {}", next.number, last.number));
    }
    if last.data_id.is_some() && last.data_id != next.data_id {
        return Err(format!("record {} belongs to another data folder", next.number));
    }
    Ok(())
}

#[derive(Clone)]
pub(super) struct NumberedFile {
    pub(super) path: PathBuf,
    pub(super) number: u64,
}

/// The end of the valid records in a file, and its reason.
struct GoodEnd {
    offset: u64,
    /// What is wrong with the bytes there; empty at the end of the file.
    flaw: RecordFlaw,
}

impl GoodEnd {
    fn is_whole(&self) -> bool {
        self.flaw.is_empty()
    }
}

impl NumberedFile {
    /// Returns the file of appends with `number`.
    pub(super) fn appended(folder: &Path, number: u64) -> Self {
        Self { path: folder.join(format!("{number:016}{APPEND_SUFFIX}")), number }
    }

    /// Returns the file `path`, if it is an existing file of records.
    pub(super) fn at(path: &Path) -> Option<Self> {
        let number = path.file_stem()?.to_str()?.parse().ok()?;
        path.is_file().then(|| Self { path: path.into(), number })
    }

    pub(super) fn open(&self) -> Result<File, StorageError> {
        // Opened for writing, too, so that a file that cannot be repaired is detected before any
        // change.
        let file = options().read(true).write(true).open(&self.path);
        file.map_err(|error| StorageError::io("open", &self.path, error))
    }

    fn read_error(&self, error: std::io::Error) -> StorageError {
        StorageError::io("read", &self.path, error)
    }

    /// Reads the records until the first invalid one; `accept` may refuse valid ones.
    fn good_end(
        &self,
        mut accept: impl FnMut(&Record, u64) -> Result<(), String>,
    ) -> Result<GoodEnd, StorageError> {
        let file = self.open()?;
        let size = file.metadata().map_err(|error| self.read_error(error))?.len();
        let mut source = BufReader::with_capacity(READ_SIZE, file);
        let mut start = [0; FILE_HEADER_SIZE];
        if size >= start.len() as u64 {
            source.read_exact(&mut start).map_err(|error| self.read_error(error))?;
        }
        if !file_header_is_good(&start) {
            return Ok(GoodEnd { offset: 0, flaw: "the header of the file is damaged" });
        }
        let mut offset = start.len() as u64;
        while offset < size {
            let record = Record::read(&mut source, size - offset, self.number);
            match record.map_err(|error| self.read_error(error))? {
                Err(flaw) => return Ok(GoodEnd { offset, flaw }),
                Ok(record) => {
                    accept(&record, offset).map_err(|detail| self.corrupt(offset, &detail))?;
                    offset += record.size;
                }
            }
        }
        Ok(GoodEnd { offset, flaw: "" })
    }

    /// Returns whether `test` holds for the remaining bytes at any offset after the first invalid
    /// byte. Reads them completely: they are at most one file, and only a crash leaves any.
    fn any_behind(
        &self,
        end: &GoodEnd,
        test: impl Fn(&[u8]) -> bool,
    ) -> Result<bool, StorageError> {
        let mut file = self.open()?;
        let mut rest = Vec::new();
        file.seek(SeekFrom::Start(end.offset + 1))
            .and_then(|_| file.read_to_end(&mut rest))
            .map_err(|error| self.read_error(error))?;
        Ok((0..rest.len()).any(|index| test(&rest[index..])))
    }

    fn corrupt(&self, offset: u64, detail: &str) -> StorageError {
        StorageError::Corrupt { path: self.path.clone(), offset, detail: detail.to_owned() }
    }
}

/// The repair of the newest file of its kind.
struct TailRepair {
    file: NumberedFile,
    /// The end of its valid records.
    end: GoodEnd,
    /// The offset of the first byte that may not be durable.
    unsynced: u64,
}

impl TailRepair {
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M165))]
    fn run(self) -> Result<(), StorageError> {
        let path = &self.file.path;
        if !self.end.is_whole() && self.end.offset == 0 {
            // A file is synced before anything is written to it, so its creation was interrupted.
            return fs::remove_file(path).map_err(|error| StorageError::io("remove", path, error));
        }
        let file = self.file.open()?;
        if !self.end.is_whole() {
            file.set_len(self.end.offset)
                .map_err(|error| StorageError::io("truncate", path, error))?;
        }
        self.write_again(&file).map_err(|error| StorageError::io("write", path, error))?;
        file.sync_all().map_err(|error| StorageError::io("sync", path, error))
    }

    /// Writes the bytes that may not be durable a second time. After a failed sync, the operating
    /// system may treat them as clean although they are not on disk; writing them makes them dirty
    /// again.
    fn write_again(&self, file: &File) -> std::io::Result<()> {
        let mut offset = self.unsynced;
        let mut piece = Vec::new();
        while offset < self.end.offset {
            let size = (self.end.offset - offset).min(READ_SIZE as u64);
            piece.resize(usize::try_from(size).unwrap_or(READ_SIZE), 0);
            file.read_exact_at(&mut piece, offset)?;
            file.write_all_at(&piece, offset)?;
            offset += size;
        }
        Ok(())
    }
}

/// Returns the files with names that end with `suffix`, oldest first, starting after the last gap
/// in their numbers: raft-engine ignores those before a gap, which are removed files that a crash
/// has restored.
fn files(folder: &Path, suffix: &str) -> Result<Vec<NumberedFile>, StorageError> {
    let mut files = all_files(folder, suffix)?;
    let gap = files.windows(2).rposition(|pair| pair[1].number != pair[0].number + 1);
    Ok(files.split_off(gap.map_or(0, |gap| gap + 1)))
}

/// Returns the error for the last gap between the files of appends, if there is one.
pub(super) fn missing_file(folder: &Path) -> Result<Option<StorageError>, StorageError> {
    let files = all_files(folder, APPEND_SUFFIX)?;
    let gap = files.windows(2).rfind(|pair| pair[1].number != pair[0].number + 1);
    let missing = gap.map(|pair| NumberedFile::appended(folder, pair[1].number - 1));
    Ok(missing.map(|file| file.corrupt(0, "the file is missing")))
}

/// Returns all files with names that end with `suffix`, oldest first.
pub(super) fn all_files(folder: &Path, suffix: &str) -> Result<Vec<NumberedFile>, StorageError> {
    let failed = |error| StorageError::io("list", folder, error);
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let name = entry.file_name();
        let number = name.to_str().and_then(|name| name.strip_suffix(suffix));
        let number = number.filter(|number| number.len() == FILE_NUMBER_WIDTH);
        if let Some(number) = number.and_then(|number| number.parse().ok()) {
            files.push(NumberedFile { path: entry.path(), number });
        }
    }
    files.sort_by_key(|file| file.number);
    Ok(files)
}

pub(super) const APPEND_SUFFIX: &str = ".raftlog";
pub(super) const REWRITE_SUFFIX: &str = ".rewrite";
const FILE_NUMBER_WIDTH: usize = 16;
const FIRST_FILE_NUMBER: u64 = 1;

/// How much of a file is in memory at once.
const READ_SIZE: usize = 256 << 10;
