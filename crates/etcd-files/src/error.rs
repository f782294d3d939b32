//! Errors of reading etcd's files.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use thiserror::Error;

/// The reason why a file of etcd cannot be read.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum FileError {
    /// The file is no bbolt database, or not that of an etcd.
    #[error("not a snapshot or database of etcd")]
    NotADatabase,
    /// A newer version of etcd wrote the file.
    #[error("the file has {what} {found}, but only versions up to {supported} are supported")]
    Newer {
        /// The kind of version.
        what: &'static str,
        /// The version of the file.
        found: String,
        /// The newest supported version.
        supported: String,
    },
    /// The end of the file is missing.
    #[error("the file is truncated at byte {size} of {expected}")]
    Truncated {
        /// The size of the file.
        size: u64,
        /// The size that its header states.
        expected: u64,
    },
    /// The structure of the database is damaged.
    #[error("the file is damaged in the page at byte {offset}: {detail}")]
    Damaged {
        /// The offset at which the page begins.
        offset: u64,
        /// What is wrong.
        detail: &'static str,
    },
    /// The structure is intact, but some bytes of a snapshot have changed.
    #[error("the file is damaged: the SHA-256 at byte {offset} does not match the bytes before it")]
    Checksum {
        /// The offset of the checksum.
        offset: u64,
    },
    /// A record is malformed.
    #[error("the file has a malformed record in bucket {bucket} at key {key:?}: {detail}")]
    Record {
        /// The bucket.
        bucket: &'static str,
        /// The start of the record's key.
        key: Bytes,
        /// What is wrong.
        detail: String,
    },
    /// The database could not be read.
    #[error("cannot read the file at byte {offset}: {cause}")]
    Read {
        /// The offset of the read.
        offset: u64,
        /// The error of the reader.
        cause: Arc<io::Error>,
    },
    /// A file or the folder of the write-ahead log could not be read.
    #[error("cannot read {path}: {cause}")]
    LogRead {
        /// The file or folder.
        path: PathBuf,
        /// The error of the operating system.
        cause: Arc<io::Error>,
    },
    /// A file of the write-ahead log is damaged.
    #[error("the log file {path} is damaged at byte {offset}: {detail}")]
    LogDamaged {
        /// The file.
        path: PathBuf,
        /// The offset of the record.
        offset: u64,
        /// What is wrong.
        detail: &'static str,
    },
    /// The write-ahead log lacks an entry that the database has not applied.
    #[error("the log in {path} does not continue the database: entry {missing} is missing")]
    LogGap {
        /// The folder of the log.
        path: PathBuf,
        /// The index of the first missing entry.
        missing: u64,
    },
    /// The entries that the database has not applied do not fit into memory.
    #[error("the log in {path} has more than {limit} bytes that the database has not applied")]
    LogTooLong {
        /// The folder of the log.
        path: PathBuf,
        /// The limit in bytes.
        limit: usize,
    },
}

impl FileError {
    pub(crate) fn record(bucket: &'static str, key: &[u8], detail: impl ToString) -> Self {
        let key = Bytes::copy_from_slice(&key[..key.len().min(KEY_SHOWN_MAX)]);
        Self::Record { bucket, key, detail: detail.to_string() }
    }

    /// Returns whether the same call may succeed later.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Read { .. } | Self::LogRead { .. })
    }

    /// Returns `false`, because reading changes nothing.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}

/// A damaged key can be as long as the file.
const KEY_SHOWN_MAX: usize = 64;
