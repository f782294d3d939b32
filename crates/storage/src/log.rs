//! The trait for the Raft log.

use std::sync::Arc;

use bytes::Bytes;
use quorate_types::{LogIndex, LogPosition, Term};

use crate::{Repair, ScrubStep, StorageError};

/// What a log entry carries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EntryKind {
    /// Commands for the state machine, or no data (the first entry of a new leader).
    Normal,
    /// A change of the cluster's members.
    Membership,
}

/// One entry of the Raft log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogEntry {
    /// The entry's index and term.
    pub position: LogPosition,
    /// The type of the data.
    pub kind: EntryKind,
    /// The payload, opaque to the store; may be empty.
    pub data: Bytes,
}

/// The state that a member must persist besides the entries (Raft thesis, figure 3.1).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct HardState {
    /// The latest term seen.
    pub term: Term,
    /// The member that got this member's vote in that term; 0 for none, which is why this is not a
    /// `MemberId`.
    pub vote: u64,
    /// The last index known to be committed; a hint that may lag behind.
    pub commit: LogIndex,
}

/// The state of a log store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LogState {
    /// The hard state written last.
    pub hard_state: HardState,
    /// The position before the first entry: the last purged entry, or a snapshot; zero initially.
    pub start: LogPosition,
    /// The index of the last entry; equals `start.index` for an empty log.
    pub last: LogIndex,
    /// The number that [`LogStore::begin`] or [`LogStore::begin_at`] returned last; 0 if the log
    /// was never opened for writing.
    pub incarnation: u64,
}

/// Changes of a log that become durable together.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LogBatch {
    /// A new hard state, if it changed.
    pub hard_state: Option<HardState>,
    /// If set, the log first removes all its entries and then starts after this position. Used when
    /// a snapshot replaces the log.
    pub reset: Option<LogPosition>,
    /// Entries with consecutive indexes. If the first index is not after the current last one, the
    /// log is first truncated from there.
    pub entries: Vec<LogEntry>,
}

impl LogBatch {
    /// Returns whether the batch changes nothing.
    pub fn is_empty(&self) -> bool {
        self.hard_state.is_none() && self.reset.is_none() && self.entries.is_empty()
    }
}

/// The Raft log of one member, written by one thread.
///
/// Everything in a store is durable when it is opened, even if it was not synced before: a member
/// may rely on the vote that it finds.
///
/// After the first failed write or sync, every later one must fail with the same cause, until the
/// store is reopened: the state on disk after a failed sync is unknown.
pub trait LogStore: Send {
    /// Returns the current state of the store.
    fn state(&self) -> LogState;

    /// Starts a new incarnation: counts the opening for writing, persists the number, and returns
    /// it. No number is returned twice, so it distinguishes the runs of a member.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`].
    fn begin(&mut self) -> Result<u64, StorageError>;

    /// Does the same as [`Self::begin`], with a number of at least `least`. A log that was never
    /// opened can begin at a random number, so that its numbers differ from those of a lost log.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`].
    fn begin_at(&mut self, least: u64) -> Result<u64, StorageError> {
        // By default, the store chooses the number itself.
        let _ = least;
        self.begin()
    }

    /// Writes `batch`; with `sync`, it and all earlier batches are durable when this returns. A
    /// crash may lose the newest batches that were not synced, but never part of one.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`]; the store then refuses all later work.
    ///
    /// # Panics
    ///
    /// If the entries are not consecutive, or leave a gap after the last index.
    fn append(&mut self, batch: &LogBatch, sync: bool) -> Result<(), StorageError>;

    /// Removes the entries up to `through` (included), which must be an entry of the log or its
    /// start. Need not be durable when this returns; the space is reclaimed later.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`]; the store then refuses all later work.
    fn purge(&mut self, through: LogPosition) -> Result<(), StorageError>;

    /// Returns a handle to read entries from other threads.
    fn reader(&self) -> Arc<dyn LogReader>;
}

/// Reads entries of a log while its owner writes.
pub trait LogReader: Send + Sync {
    /// Returns the entries from `first` (included) to `end` (excluded): as many as fit into
    /// `bytes_max` bytes of data, but at least one. Returns none if `end` is not after `first`.
    ///
    /// # Errors
    ///
    /// [`StorageError::NoSuchEntry`] if `first` is not in the log or `end` is beyond its last entry
    /// plus one; [`StorageError::Io`] or [`StorageError::Corrupt`].
    fn entries(
        &self,
        first: LogIndex,
        end: LogIndex,
        bytes_max: u64,
    ) -> Result<Vec<LogEntry>, StorageError>;

    /// Verifies a part of the log on the disk. `from` is empty, or the result of the previous step.
    /// [`Self::take_repairs`] returns the damage. Not for applications.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`], which does not stop the log.
    fn scrub(&self, _from: &[u8]) -> Result<ScrubStep, StorageError> {
        Ok(ScrubStep::default())
    }

    /// Returns the damage that was found since the last call. The caller must carry out
    /// [`Remedy::EntriesDropped`](crate::Remedy::EntriesDropped). Not for applications.
    fn take_repairs(&self) -> Vec<Repair> {
        Vec::new()
    }
}

/// Panics if `batch` does not fit a log in `state`: that would be a bug of the caller.
pub(crate) fn check_batch(state: &LogState, batch: &LogBatch) {
    let start = batch.reset.unwrap_or(state.start).index;
    let last = if batch.reset.is_some() { start } else { state.last };
    let Some(first) = batch.entries.first() else { return };
    let first = first.position.index;
    assert!(first > start, "entry {first} lies before the log, which starts after {start}");
    assert!(first <= last.next(), "entry {first} leaves a gap after the last entry {last}");
    let mut expected = first;
    for entry in &batch.entries {
        let found = entry.position.index;
        assert!(found == expected, "entry {found} follows where {expected} should");
        expected = expected.next();
    }
}

/// Checks that a log in `state` contains the entries `first..end`; returns false if that range is
/// empty.
pub(crate) fn check_range(
    state: &LogState,
    first: LogIndex,
    end: LogIndex,
) -> Result<bool, StorageError> {
    if first >= end {
        return Ok(false);
    }
    let missing = if first <= state.start.index || first > state.last {
        first
    } else if end > state.last.next() {
        state.last.next()
    } else {
        return Ok(true);
    };
    Err(StorageError::NoSuchEntry { index: missing, start: state.start, last: state.last })
}

/// Returns how many of the entries with these data sizes fit into `bytes_max`; at least one.
pub(crate) fn limit_bytes(sizes: impl Iterator<Item = u64>, bytes_max: u64) -> usize {
    let mut total: u64 = 0;
    let fitting = sizes.take_while(|size| {
        total = total.saturating_add(*size);
        total <= bytes_max
    });
    fitting.count().max(1)
}
