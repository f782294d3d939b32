//! Failures of the state machine.

use std::sync::Arc;

use bytes::Bytes;
use thiserror::Error;

use super::StorageError;

/// A failure of the store itself. After one of these while it applies entries or installs a
/// snapshot, the store refuses all writes until it is reopened, or a snapshot has repaired damage.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The storage engine failed.
    #[error("the state engine failed: {0}")]
    Storage(StorageError),
    /// The tables were written by a newer version of Quorate.
    #[error("state has format {found}, this version supports formats up to {supported}")]
    NewerFormat {
        /// The format of the tables.
        found: u32,
        /// The newest supported format.
        supported: u32,
    },
    /// The cluster version requires commands that this build does not support, so it cannot apply
    /// what the other members apply.
    #[error(
        "cluster requires command version {needed}, this program supports versions up to {known}: \
         update it"
    )]
    NewerVersion {
        /// The cluster version.
        needed: u32,
        /// The newest supported version.
        known: u32,
    },
    /// A record has content that Quorate never writes.
    #[error("corrupt record in table {table} at key {key:?}: {detail}")]
    Corrupt {
        /// The table.
        table: &'static str,
        /// The key of the record.
        key: Bytes,
        /// The reason why it is invalid.
        detail: &'static str,
    },
    /// A snapshot block is damaged, out of order or not from this snapshot.
    #[error("malformed snapshot block {block}: {detail}")]
    MalformedSnapshot {
        /// The expected number of the block, counted from 0.
        block: u64,
        /// The reason why it is invalid.
        detail: &'static str,
    },
    /// A snapshot was finished or installed before its last block was received.
    #[error("snapshot is incomplete after {blocks} blocks")]
    IncompleteSnapshot {
        /// The number of received blocks.
        blocks: u64,
    },
    /// The revision cannot be increased by the requested amount.
    #[error("revision {revision} cannot be bumped by {by}: the largest is 2^62")]
    RevisionTooLarge {
        /// The revision.
        revision: i64,
        /// The requested increase.
        by: u64,
    },
    /// An earlier write failed; the store must be reopened.
    #[error("the state machine stopped after an earlier failure: {cause}")]
    Stopped {
        /// The first failure.
        cause: Arc<StoreError>,
    },
    /// The store was dropped or stopped after a failure, so waiting is pointless.
    #[error("the state machine was closed")]
    Closed,
    /// A record of another store cannot be imported.
    #[error("cannot import {what}: {detail}")]
    InvalidImport {
        /// The record.
        what: String,
        /// The reason why it is invalid.
        detail: &'static str,
    },
    /// The hash of the content differs from the one that a majority of the members has.
    #[error("the state at revision {revision} differs from that of most members")]
    Diverged {
        /// The revision at which the members were compared.
        revision: i64,
    },
    /// The state is damaged or lost, and waits for a snapshot from another member.
    #[error("the state is being replaced by a copy from another member: {cause}")]
    Repairing {
        /// The damage.
        cause: Arc<StoreError>,
    },
    /// A failure that only a later release knows. Applications must not match on it.
    #[doc(hidden)]
    #[error(transparent)]
    Unrecognized(Box<crate::codec::ErrorRecord>),
}

impl From<StorageError> for StoreError {
    fn from(cause: StorageError) -> Self {
        Self::Storage(cause)
    }
}

impl StoreError {
    /// Creates a [`StoreError::Corrupt`]. Not for applications.
    #[doc(hidden)]
    pub fn corrupt(table: impl Into<&'static str>, key: &[u8], detail: &'static str) -> Self {
        Self::Corrupt { table: table.into(), key: Bytes::copy_from_slice(key), detail }
    }

    /// Returns whether the data on this member's disk is damaged.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Corrupt { .. } | Self::Diverged { .. } => true,
            Self::Storage(cause) => cause.corruption().is_some(),
            _ => false,
        }
    }

    /// Returns whether the same call may succeed later without reopening the store. This is the
    /// case after a repair, and for a snapshot, which can be staged again from its first block.
    pub fn is_retryable(&self) -> bool {
        matches!(
            self,
            Self::MalformedSnapshot { .. }
                | Self::IncompleteSnapshot { .. }
                | Self::Repairing { .. }
        ) || matches!(self, Self::Unrecognized(it) if it.flags.is_retryable)
    }

    /// Returns whether the data may have been written in spite of the error.
    pub fn is_outcome_unknown(&self) -> bool {
        matches!(self, Self::Storage(cause) if cause.is_outcome_unknown())
            || matches!(self, Self::Unrecognized(it) if it.flags.is_outcome_unknown)
    }
}
