//! Errors of a store.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use thiserror::Error;

use crate::{DataId, LogIndex, LogPosition};

/// A failure of the disk, or invalid data on it. Cloneable, so that every caller of a stopped
/// member can get the same cause.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum StorageError {
    /// The operating system refused an operation: disk full, permission, a failed sync.
    #[error("cannot {action} {path}: {cause}")]
    Io {
        /// The attempted operation, as a verb: "open", "write", "sync".
        action: &'static str,
        /// The file or folder.
        path: PathBuf,
        /// The error of the operating system.
        cause: Arc<io::Error>,
    },
    /// The bytes on disk are not what was written.
    #[error("corrupt data in {path} at byte {offset}: {detail}")]
    Corrupt {
        /// The file or folder.
        path: PathBuf,
        /// The offset of the damage in the file; 0 if unknown.
        offset: u64,
        /// The expected and the found value.
        detail: String,
    },
    /// A store was lost or replaced by an older copy of itself. A member that used it would violate
    /// Raft's guarantees: it does not know its votes, nor the entries that it has acknowledged.
    #[error(
        "{path} is outdated, it ends at record {found}, expected at least {expected}: restore its \
         newest copy"
    )]
    Outdated {
        /// The folder of the store.
        path: PathBuf,
        /// The number of its last record; 0 for none.
        found: u64,
        /// The number of a record that the store contained before.
        expected: u64,
    },
    /// A store or a file belongs to another data folder.
    #[error(
        "{path} does not belong to this data folder, which has the id {expected}: restore the \
         original"
    )]
    Foreign {
        /// The folder or file.
        path: PathBuf,
        /// The id of the data folder that it belongs to, if any.
        found: Option<DataId>,
        /// The id of the data folder in which it was found.
        expected: DataId,
    },
    /// The folder holds the state of another engine.
    #[error(
        "{path} was written by the engine {found}, not {expected}: set that engine, or convert the \
         data folder with `quorate convert-engine` or `repair::convert_engine`"
    )]
    OtherEngine {
        /// The folder of the state.
        path: PathBuf,
        /// The engine that wrote it.
        found: &'static str,
        /// The engine that was to open it.
        expected: &'static str,
    },
    /// An earlier write or sync failed; the store refuses all work until it is reopened.
    #[error("the store stopped after an earlier failure: {cause}")]
    Stopped {
        /// The first failure.
        cause: Arc<StorageError>,
    },
    /// Another process, or another member in this process, has locked the folder.
    #[error("data folder {path} is in use by another member")]
    Locked {
        /// The folder.
        path: PathBuf,
    },
    /// An option of a store is outside its range.
    #[error("invalid {field}: found {found}, expected {min} to {max}")]
    InvalidOption {
        /// The name of the option.
        field: &'static str,
        /// Its value, in the unit of the option.
        found: u64,
        /// The smallest allowed value.
        min: u64,
        /// The largest allowed value.
        max: u64,
    },
    /// The log does not contain the entry: it was purged or never written.
    #[error("log entry {index} not found, the log contains the entries after {start} up to {last}")]
    NoSuchEntry {
        /// The requested entry.
        index: LogIndex,
        /// The position before the first entry.
        start: LogPosition,
        /// The last entry.
        last: LogIndex,
    },
}

impl StorageError {
    /// Creates a [`StorageError::Io`].
    #[doc(hidden)]
    pub fn io(action: &'static str, path: impl Into<PathBuf>, source: io::Error) -> Self {
        // For a member, an exhausted disk quota is a full disk.
        let source = match source.kind() {
            io::ErrorKind::QuotaExceeded if source.raw_os_error().is_some() => {
                io::Error::new(io::ErrorKind::StorageFull, source)
            }
            _ => source,
        };
        Self::Io { action, path: path.into(), cause: Arc::new(source) }
    }

    /// Returns [`StorageError::InvalidOption`] if `found` is not in `range`. Not for applications.
    #[doc(hidden)]
    pub fn check_option(
        field: &'static str,
        found: u64,
        range: std::ops::RangeInclusive<u64>,
    ) -> Result<(), Self> {
        if range.contains(&found) {
            return Ok(());
        }
        Err(Self::InvalidOption { field, found, min: *range.start(), max: *range.end() })
    }

    /// Returns the file and the offset of damage, if that is the cause. A member reports them to
    /// the others.
    pub fn corruption(&self) -> Option<(&Path, u64)> {
        match self {
            Self::Corrupt { path, offset, .. } => Some((path, *offset)),
            Self::Stopped { cause } => cause.corruption(),
            _ => None,
        }
    }

    /// Returns whether the same call may succeed later without reopening the store. Always false: a
    /// failed disk operation is final.
    pub fn is_retryable(&self) -> bool {
        false
    }

    /// Returns whether the write may have reached the disk in spite of the error.
    pub fn is_outcome_unknown(&self) -> bool {
        matches!(self, Self::Io { .. })
    }
}
