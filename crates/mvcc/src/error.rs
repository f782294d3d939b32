//! Errors of the store and of requests to it.

use std::sync::Arc;

use bytes::Bytes;
use quorate_kv_api::KvError;
use quorate_storage::StorageError;
use thiserror::Error;

/// A failure of the store itself. After one of these from [`Store::apply`] or [`Store::install`],
/// the store refuses all writes until it is reopened, or a snapshot has repaired damage.
///
/// [`Store::apply`]: crate::Store::apply
/// [`Store::install`]: crate::Store::install
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The storage engine failed.
    #[error("the state engine failed: {0}")]
    Storage(StorageError),
    /// The tables were written by a newer version of this crate.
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
    /// A record has content that this crate never writes.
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
}

impl From<StorageError> for StoreError {
    fn from(cause: StorageError) -> Self {
        Self::Storage(cause)
    }
}

impl StoreError {
    pub(crate) fn corrupt(table: quorate_storage::Table, key: &[u8], detail: &'static str) -> Self {
        Self::Corrupt { table: table.0, key: Bytes::copy_from_slice(key), detail }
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
        )
    }

    /// Returns whether the data may have been written in spite of the error.
    pub fn is_outcome_unknown(&self) -> bool {
        matches!(self, Self::Storage(cause) if cause.is_outcome_unknown())
    }
}

/// The reason why a request got no response.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The request was refused.
    #[error("request refused: {0}")]
    Refused(KvError),
    /// The store failed.
    #[error(transparent)]
    Failed(StoreError),
}

impl RequestError {
    /// Returns whether the same request may succeed later.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Refused(cause) => cause.is_retryable(),
            Self::Failed(cause) => cause.is_retryable(),
        }
    }

    /// Returns whether the request may have taken effect in spite of the error.
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            Self::Refused(cause) => cause.is_outcome_unknown(),
            Self::Failed(cause) => cause.is_outcome_unknown(),
        }
    }
}

impl From<KvError> for RequestError {
    fn from(cause: KvError) -> Self {
        Self::Refused(cause)
    }
}

impl From<StoreError> for RequestError {
    fn from(cause: StoreError) -> Self {
        Self::Failed(cause)
    }
}

impl From<StorageError> for RequestError {
    fn from(cause: StorageError) -> Self {
        Self::Failed(cause.into())
    }
}
