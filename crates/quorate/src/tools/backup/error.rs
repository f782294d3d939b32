//! Errors of backups.

use std::io;
use std::sync::Arc;

use quorate_etcd_files::FileError;
use quorate_mvcc::StoreError;
use quorate_raft_node::driver::StopCause;
use quorate_storage::StorageError;
use quorate_types::ByteSize;
use thiserror::Error;

use crate::error::OpenError;

/// The reason why a backup could not be written, read or restored.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The file is not a backup.
    #[error("not a backup of Quorate")]
    NoBackup,
    /// The file was written by a newer version of Quorate.
    #[error(
        "the backup has format version {found}, but only versions up to {supported} are supported: \
         use a newer Quorate"
    )]
    NewerFormat {
        /// The version of the file.
        found: u32,
        /// The newest supported version.
        supported: u32,
    },
    /// The file is truncated.
    #[error("the backup is truncated at byte {offset}, in block {block}")]
    CutOff {
        /// The size of the file.
        offset: u64,
        /// The incomplete block, counted from 0.
        block: u64,
    },
    /// The content of the file does not match its checksums.
    #[error("the backup is damaged in block {block} at byte {offset}: {detail}")]
    Damaged {
        /// The offset at which the block begins.
        offset: u64,
        /// The damaged block, counted from 0.
        block: u64,
        /// What is wrong.
        detail: String,
    },
    /// The file could not be read.
    #[error("cannot read the backup at byte {offset}: {cause}")]
    Read {
        /// The number of bytes read before.
        offset: u64,
        /// The error of the reader.
        cause: Arc<io::Error>,
    },
    /// The file could not be written. It is not a valid backup.
    #[error("cannot write the backup at byte {offset}: {cause}")]
    Write {
        /// The number of bytes written before.
        offset: u64,
        /// The error of the writer.
        cause: Arc<io::Error>,
    },
    /// The member stopped while the backup was being written. The file is not a valid backup.
    #[error("the member has stopped: {0}")]
    Stopped(StopCause),
    /// The state could not be read, or could not be created from the backup.
    #[error("cannot read or write the state: {0}")]
    Store(StoreError),
    /// The data of the new member could not be created.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The log of the new member could not be written.
    #[error("cannot write the log: {0}")]
    Log(StorageError),
    /// A file in etcd's format is damaged, too new, or cannot be read.
    #[error(transparent)]
    Etcd(#[from] FileError),
    /// A snapshot of etcd could not be copied to the folder for temporary files.
    #[error("cannot copy the snapshot to a temporary file: {cause}")]
    TemporaryFile {
        /// The error of the operating system.
        cause: Arc<io::Error>,
    },
    /// The imported data exceed the space quota of the checkpoint engine, which keeps them in
    /// memory.
    #[error("the data exceed the {quota} of the checkpoint engine: use RocksDB or a higher quota")]
    TooLarge {
        /// The space quota.
        quota: ByteSize,
    },
}

impl BackupError {
    /// Returns whether the same call may succeed later. It then writes or reads the whole backup
    /// again.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Read { .. } | Self::Write { .. } | Self::TemporaryFile { .. } => true,
            Self::Etcd(cause) => cause.is_retryable(),
            Self::Open(cause) => cause.is_retryable(),
            _ => false,
        }
    }

    /// Returns `false`: an incomplete result is detected when it is read or opened.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}
