//! Replaces all files of a log by a single new one.
//!
//! The new file gets its name when it is complete and durable. Its number leaves a gap, so from
//! then on the older files of appends are ignored. Its entries are in a new region, so those in
//! files of copies are ignored, too.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use quorate_types::LogIndex;

use super::items::{StoredEntry, encode_record};
use super::meta::LogMeta;
use super::record::file_header;
use super::tail_check::{APPEND_SUFFIX, NumberedFile, REWRITE_SUFFIX, all_files};
use crate::StorageError;
use crate::files::{options, sync_folder};

/// The new file. Dropping it removes it.
pub(super) struct DraftFile {
    folder: PathBuf,
    file: File,
    number: u64,
    /// The meta of its last record.
    meta: LogMeta,
}

impl DraftFile {
    /// Begins a log without entries that continues `old`, the meta of the last record.
    pub(super) fn create(folder: &Path, old: LogMeta) -> Result<Self, StorageError> {
        let newest = all_files(folder, APPEND_SUFFIX)?.last().map_or(0, |file| file.number);
        let path = folder.join(DRAFT_NAME);
        let file = options().create(true).write(true).truncate(true).open(&path);
        let file = file.map_err(|error| StorageError::io("create", &path, error))?;
        let meta = LogMeta { last: old.start.index, region: old.region + 1, ..old };
        let mut draft = Self { folder: folder.into(), file, number: newest + 2, meta };
        draft.write(&file_header())?;
        Ok(draft)
    }

    /// Adds a record with the next entries.
    pub(super) fn append(&mut self, entries: &[StoredEntry]) -> Result<(), StorageError> {
        let last = entries.last().map_or(self.meta.last, |entry| LogIndex::new(entry.index));
        // No record of the file can be torn once it has its name.
        self.meta =
            LogMeta { number: self.meta.number + 1, synced: self.meta.number, last, ..self.meta };
        self.write(&encode_record(&self.meta, entries, self.number))
    }

    /// Ends the file, and makes its content durable.
    pub(super) fn finish(&mut self) -> Result<(), StorageError> {
        // This record shows that all entries were synced.
        self.append(&[])?;
        let synced = self.file.sync_all();
        synced.map_err(|error| StorageError::io("sync", self.folder.join(DRAFT_NAME), error))
    }

    /// Makes the finished file the log, and removes the others.
    pub(super) fn install(self) -> Result<(), StorageError> {
        let folder = &self.folder;
        let mut old = all_files(folder, REWRITE_SUFFIX)?;
        old.extend(all_files(folder, APPEND_SUFFIX)?);
        let path = NumberedFile::appended(folder, self.number).path;
        let renamed = fs::rename(folder.join(DRAFT_NAME), &path);
        renamed.map_err(|error| StorageError::io("rename", path, error))?;
        sync_folder(folder)?;
        for NumberedFile { path, .. } in old {
            fs::remove_file(&path).map_err(|error| StorageError::io("remove", path, error))?;
        }
        sync_folder(folder)
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), StorageError> {
        let written = self.file.write_all(bytes);
        written.map_err(|error| StorageError::io("write", self.folder.join(DRAFT_NAME), error))
    }
}

impl Drop for DraftFile {
    fn drop(&mut self) {
        // If the file stays, the next rebuild replaces it.
        let _ = fs::remove_file(self.folder.join(DRAFT_NAME));
    }
}

const DRAFT_NAME: &str = "REBUILT.new";
