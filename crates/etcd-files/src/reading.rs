//! Reads a snapshot or database of etcd.

use std::fmt;
use std::io::{Read, Seek};
use std::path::Path;

use bytes::Bytes;
use prost::Message;
use quorate_kv_api::{Limits, Stored, StoredAuth};
use sha2::{Digest as _, Sha256};

use crate::bolt::reader::{BoltFile, BoltRow};
use crate::schema::{self, Summary, decode, decode_change, decode_revision};
use crate::{FileError, LogTail};

/// A snapshot of etcd, or the database `member/snap/db` of a stopped one.
pub struct EtcdFile<R> {
    database: BoltFile<R>,
    summary: Summary,
    /// The last log entry that the database includes.
    applied: u64,
    members: Vec<Bytes>,
    digest: [u8; SUM_SIZE],
    tail: Option<LogTail>,
}

impl<R: Read + Seek> EtcdFile<R> {
    /// Opens a file. It checks the header, and then reads all bytes to compute their SHA-256.
    ///
    /// # Errors
    ///
    /// - [`FileError::NotADatabase`] or [`FileError::Newer`] if it has another format.
    /// - [`FileError::Truncated`], [`FileError::Damaged`], [`FileError::Record`] or
    ///   [`FileError::Checksum`] if it is damaged.
    /// - [`FileError::Read`] if `file` fails.
    pub fn open(file: R) -> Result<Self, FileError> {
        let database = BoltFile::open(file)?;
        if !database.has_bucket(schema::KEYS) || !database.has_bucket(schema::META) {
            return Err(FileError::NotADatabase);
        }
        let mut file = Self {
            database,
            summary: Summary::default(),
            applied: 0,
            members: Vec::new(),
            digest: [0; SUM_SIZE],
            tail: None,
        };
        file.read_meta()?;
        file.read_summary()?;
        file.read_digest()?;
        Ok(file)
    }

    /// Adds the entries of the write-ahead log in `folder` that the database has not applied.
    ///
    /// # Errors
    ///
    /// [`FileError::LogRead`], [`FileError::LogDamaged`], [`FileError::LogGap`],
    /// [`FileError::LogTooLong`].
    pub fn with_log(self, folder: &Path) -> Result<Self, FileError> {
        Ok(Self { tail: Some(LogTail::read(folder, self.applied)?), ..self })
    }

    /// Returns the changes in the order of their revisions, then the leases, then Quorate's own
    /// rows. The iterator ends after an error.
    #[doc(hidden)]
    pub fn records(&mut self) -> impl Iterator<Item = Result<Stored, FileError>> {
        let rows = self.database.rows_of(&[schema::KEYS, schema::LEASES, schema::OWN_ROWS]);
        let mut has_failed = false;
        rows.map_while(move |row| {
            if has_failed {
                return None;
            }
            let record = row.and_then(|(bucket, BoltRow { key, value, .. })| match bucket {
                schema::KEYS => decode_change(&key, value).map(Stored::Change),
                schema::LEASES => decode(bucket, &key, value).map(Stored::Lease),
                _ => decode(bucket, &key, value).map(Stored::Row),
            });
            has_failed = record.is_err();
            Some(record)
        })
    }

    /// Returns the compact revision, the alarms, and the users.
    #[doc(hidden)]
    pub fn summary(&self) -> &Summary {
        &self.summary
    }

    /// Returns etcd's description of each member, in JSON. An export of Quorate has none.
    pub fn members(&self) -> &[Bytes] {
        &self.members
    }

    /// Returns what [`Self::with_log`] has read.
    #[doc(hidden)]
    pub fn log_tail(&self) -> Option<&LogTail> {
        self.tail.as_ref()
    }

    /// Returns the size of the file in bytes.
    pub fn size(&self) -> u64 {
        self.database.size()
    }

    /// Returns whether the file ends with a checksum. Snapshots do, and databases do not.
    pub fn has_checksum(&self) -> bool {
        self.size() % SECTOR_SIZE == SUM_SIZE as u64
    }

    /// Returns the SHA-256 of the database.
    pub fn digest(&self) -> [u8; 32] {
        self.digest
    }

    fn read_meta(&mut self) -> Result<(), FileError> {
        for BoltRow { key, value, .. } in self.small_bucket(schema::META)? {
            let malformed = |detail| FileError::record(schema::META, &key, detail);
            match &key[..] {
                schema::STORAGE_VERSION => check_version(&value)?,
                schema::APPLIED_INDEX => {
                    self.applied = number(&value).ok_or_else(|| malformed("not a number"))?;
                }
                // etcd refuses reads before a compaction from the moment that it is scheduled.
                schema::FINISHED_COMPACTION | schema::SCHEDULED_COMPACTION => {
                    let revision = decode_revision(&value);
                    let (main, ..) = revision.ok_or_else(|| malformed("not a revision"))?;
                    self.summary.compact_revision = self.summary.compact_revision.max(Some(main));
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn read_summary(&mut self) -> Result<(), FileError> {
        let users = self.messages(schema::USERS)?;
        let roles = self.messages(schema::ROLES)?;
        let mut auth = StoredAuth { is_enabled: false, revision: 1, users, roles };
        for BoltRow { key, value, .. } in self.small_bucket(schema::AUTH)? {
            let malformed = || FileError::record(schema::AUTH, &key, "unexpected value");
            match (&key[..], &value[..]) {
                (schema::AUTH_ENABLED, [flag @ (0 | 1)]) => auth.is_enabled = *flag == 1,
                (schema::AUTH_ENABLED, _) => return Err(malformed()),
                (schema::AUTH_REVISION, _) => {
                    auth.revision = number(&value).ok_or_else(malformed)?.max(1);
                }
                _ => {}
            }
        }
        self.summary.auth = auth;
        for BoltRow { key, .. } in self.small_bucket(schema::ALARMS)? {
            self.summary.alarms.push(decode(schema::ALARMS, &key, key.clone())?);
        }
        for BoltRow { key, value, .. } in self.small_bucket(schema::OWN_META)? {
            if key == schema::ORIGIN {
                self.summary.origin = Some(decode(schema::OWN_META, &key, value)?);
            }
        }
        let members = self.small_bucket(schema::MEMBERS)?;
        self.members = members.into_iter().map(|row| row.value).collect();
        Ok(())
    }

    fn messages<M: Message + Default>(&mut self, name: &'static str) -> Result<Vec<M>, FileError> {
        self.small_bucket(name)?.into_iter().map(|row| decode(name, &row.key, row.value)).collect()
    }

    /// Reads a bucket into memory.
    fn small_bucket(&mut self, name: &'static str) -> Result<Vec<BoltRow>, FileError> {
        let mut rows = Vec::new();
        let mut size = 0;
        for row in self.database.rows(name) {
            let row = row?;
            size += row.key.len() + row.value.len();
            if size > Limits::AUTH_SIZE_MAX || rows.len() == Limits::USERS_MAX {
                return Err(FileError::record(name, &row.key, "the bucket is too large"));
            }
            rows.push(row);
        }
        Ok(rows)
    }

    fn read_digest(&mut self) -> Result<(), FileError> {
        let end = self.size() - if self.has_checksum() { SUM_SIZE as u64 } else { 0 };
        if !end.is_multiple_of(SECTOR_SIZE) {
            let expected = end - end % SECTOR_SIZE + SUM_SIZE as u64;
            return Err(match end < expected {
                true => FileError::Truncated { size: end, expected },
                false => FileError::Damaged { offset: expected, detail: "it follows the end" },
            });
        }
        let mut sum = Sha256::new();
        let mut buffer = vec![0; end.min(READ_SIZE) as usize];
        for offset in (0..end).step_by(READ_SIZE as usize) {
            let part = &mut buffer[..(end - offset).min(READ_SIZE) as usize];
            self.database.read_at(offset, part)?;
            sum.update(part);
        }
        self.digest = sum.finalize().into();
        if self.has_checksum() {
            let mut stated = [0; SUM_SIZE];
            self.database.read_at(end, &mut stated)?;
            if stated != self.digest {
                // Damage to the structure has a place, which helps more.
                let located = self.records().find_map(Result::err);
                return Err(located.unwrap_or(FileError::Checksum { offset: end }));
            }
        }
        Ok(())
    }
}

impl<R> fmt::Debug for EtcdFile<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EtcdFile").field("applied", &self.applied).finish_non_exhaustive()
    }
}

fn number(bytes: &[u8]) -> Option<u64> {
    bytes.try_into().ok().map(u64::from_be_bytes)
}

/// Refuses a storage version, such as `3.6.0`, whose records may have another meaning.
fn check_version(version: &[u8]) -> Result<(), FileError> {
    let text = String::from_utf8_lossy(version);
    let mut numbers = text.split('.').map(|part| part.parse::<u32>().ok());
    match (numbers.next().flatten(), numbers.next().flatten()) {
        (Some(major), Some(minor)) if (major, minor) <= STORAGE_VERSION_MAX => Ok(()),
        (Some(major), Some(minor)) => Err(FileError::Newer {
            what: "etcd's storage version",
            found: format!("{major}.{minor}"),
            supported: format!("{}.{}", STORAGE_VERSION_MAX.0, STORAGE_VERSION_MAX.1),
        }),
        _ => Err(FileError::record(schema::META, schema::STORAGE_VERSION, "not a version")),
    }
}

const STORAGE_VERSION_MAX: (u32, u32) = (3, 7);

/// The size of a SHA-256.
const SUM_SIZE: usize = 32;

/// The size of a database is a multiple of this.
const SECTOR_SIZE: u64 = 512;

const READ_SIZE: u64 = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newer_storage_versions_are_refused() {
        assert!(check_version(b"3.7.0").is_ok());
        let refusal = check_version(b"3.10.0").unwrap_err().to_string();
        assert!(refusal.contains("version 3.10, but only versions up to 3.7"), "{refusal}");
        assert!(matches!(check_version(b"next"), Err(FileError::Record { .. })));
    }
}
