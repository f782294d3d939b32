//! The manifest: RocksDB's list of the files that make up a database.
//!
//! If the end of a manifest is missing or unreadable, RocksDB assumes that a crash truncated it. It
//! then opens an older state of the database, possibly without some of its tables, and deletes the
//! files that are not listed. So the durable part of the manifest is recorded, and checked before
//! RocksDB reads it.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use crate::files::{options, read_file, replace_file};
use crate::{Remedy, Repair, StorageError};

/// The durable part of a manifest.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Manifest {
    /// The number in the file's name.
    pub(super) number: u64,
    /// The number of durable bytes.
    pub(super) size: u64,
    /// Their CRC-32.
    pub(super) checksum: u32,
}

impl Manifest {
    /// Makes the current manifest of the open database in `folder` durable, and returns its extent.
    pub(super) fn read(folder: &Path) -> Result<Self, StorageError> {
        loop {
            let number = current(folder)?;
            let path = path(folder, number);
            let failed = |error| StorageError::io("sync", &path, error);
            let file = match options().read(true).open(&path) {
                // RocksDB started a new manifest meanwhile.
                Err(error)
                    if error.kind() == io::ErrorKind::NotFound && current(folder)? != number =>
                {
                    continue;
                }
                result => result.map_err(failed)?,
            };
            // Data that RocksDB appends from now on is ignored.
            let size = file.metadata().map_err(failed)?.len();
            file.sync_data().map_err(failed)?;
            let (size, checksum) = checksum(file, size).map_err(failed)?;
            return Ok(Self { number, size, checksum });
        }
    }

    /// Makes `CURRENT` name the recorded manifest, if it names a lost one. RocksDB renames that
    /// file before the name of a new manifest is durable, and removes the old one only afterwards.
    pub(super) fn repair_current(&self, folder: &Path) -> Result<Option<Repair>, StorageError> {
        let is_lost = match current(folder) {
            Ok(number) => !path(folder, number).exists(),
            Err(StorageError::Corrupt { .. }) => folder.join(CURRENT).exists(),
            Err(error) => return Err(error),
        };
        if !is_lost || !path(folder, self.number).exists() {
            return Ok(None);
        }
        replace_file(folder, CURRENT, format!("{PREFIX}{:06}\n", self.number).as_bytes())?;
        Ok(Some(Repair::new(folder.join(CURRENT), "it named no manifest", Remedy::Rewritten)))
    }

    /// Returns whether `CURRENT` names a manifest that exists.
    pub(super) fn exists(folder: &Path) -> bool {
        current(folder).is_ok_and(|number| path(folder, number).exists())
    }

    /// Refuses the closed database in `folder` if its manifest does not begin with the recorded
    /// part.
    pub(super) fn check(&self, folder: &Path) -> Result<(), StorageError> {
        let corrupt = |path: PathBuf, offset: u64, detail: &str| {
            Err(StorageError::Corrupt { path, offset, detail: detail.to_owned() })
        };
        let number = current(folder)?;
        let path = path(folder, number);
        if number > self.number && path.exists() {
            // RocksDB starts a new manifest when it opens a database, and when the old one is long.
            // A crash happened before that was recorded.
            return Ok(());
        }
        if number != self.number {
            let detail = "the file does not name the recorded manifest";
            return corrupt(folder.join(CURRENT), 0, detail);
        }
        let failed = |error| StorageError::io("read", &path, error);
        let file = match options().read(true).open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return corrupt(path, 0, "the file is missing");
            }
            result => result.map_err(failed)?,
        };
        match checksum(file, self.size).map_err(failed)? {
            (size, _) if size < self.size => corrupt(path, size, "the end of the file is missing"),
            (_, checksum) if checksum != self.checksum => {
                corrupt(path, 0, "the checksum of the file does not match")
            }
            _ => Ok(()),
        }
    }
}

/// Returns the size and the CRC-32 of the first `size` bytes, or of all if there are fewer.
fn checksum(file: File, size: u64) -> io::Result<(u64, u32)> {
    let mut content = Vec::new();
    file.take(size).read_to_end(&mut content)?;
    Ok((content.len() as u64, crc32fast::hash(&content)))
}

/// Returns the number of the current manifest.
fn current(folder: &Path) -> Result<u64, StorageError> {
    let path = folder.join(CURRENT);
    let content = read_file(&path)?.unwrap_or_default();
    let text = std::str::from_utf8(&content).ok();
    let name = text.and_then(|text| text.strip_suffix('\n')?.strip_prefix(PREFIX));
    name.and_then(|number| number.parse().ok()).ok_or_else(|| StorageError::Corrupt {
        path,
        offset: 0,
        detail: format!("invalid name of a manifest: {}", String::from_utf8_lossy(&content)),
    })
}

fn path(folder: &Path, number: u64) -> PathBuf {
    folder.join(format!("{PREFIX}{number:06}"))
}

const CURRENT: &str = "CURRENT";
const PREFIX: &str = "MANIFEST-";
