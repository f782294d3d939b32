//! The trait for the state store: ordered tables with atomic batches.

use std::sync::Arc;

use bytes::Bytes;
use quorate_types::ByteSize;

use crate::space::SpaceNeeds;
use crate::{Repair, ScrubStep, StorageError, WriteBatch, WriteOp};

/// One ordered table of an engine, by name. Names are ASCII letters, digits and `_`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Table(pub &'static str);

impl From<Table> for &'static str {
    fn from(table: Table) -> Self {
        table.0
    }
}

/// Keys from `start` (included) to `end` (excluded); without `end`, to the last key of the table.
///
/// A range is empty if its end is not after its start.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeyRange {
    /// The first key of the range.
    pub start: Bytes,
    /// The first key after the range.
    pub end: Option<Bytes>,
}

impl KeyRange {
    /// Returns the range of all keys of a table.
    pub fn all() -> Self {
        Self::default()
    }

    /// Returns the range from `start` (included) to `end` (excluded).
    pub fn new(start: impl Into<Bytes>, end: impl Into<Bytes>) -> Self {
        Self { start: start.into(), end: Some(end.into()) }
    }

    /// Returns whether `key` is in the range.
    pub fn contains(&self, key: &[u8]) -> bool {
        key >= &self.start[..] && self.end.as_ref().is_none_or(|end| key < &end[..])
    }
}

/// The direction of a scan.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Direction {
    /// Smallest key first.
    Forward,
    /// Largest key first.
    Backward,
}

/// An upper bound of the amount of content: never too low, but too high where exact counting would
/// cost too much.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ContentBound {
    /// The number of key-value pairs.
    pub records: u64,
    /// The size of all keys and values in bytes.
    pub bytes: u64,
}

/// The result of [`View::count`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Counted {
    /// The number of keys.
    pub count: usize,
    /// The last counted key, if there may be more.
    pub last: Option<Bytes>,
}

impl Counted {
    /// Counts the first rows of a scan, at most `max`.
    ///
    /// # Errors
    ///
    /// The error of the scan.
    pub fn of(rows: Scan<'_>, max: usize) -> Result<Self, StorageError> {
        let mut counted = Self::default();
        for row in rows.take(max) {
            let (key, _) = row?;
            counted.count += 1;
            counted.last = (counted.count == max).then_some(key);
        }
        Ok(counted)
    }
}

/// A consistent snapshot of all tables, unaffected by later writes.
pub trait View: Send + Sync {
    /// Returns the value of `key`, or `None` if it is absent.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`] or [`StorageError::Corrupt`].
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError>;

    /// Returns the keys and values of `range` in key order, or in reverse for
    /// [`Direction::Backward`].
    ///
    /// An `Err` is the last item of the iterator.
    fn scan(&self, table: Table, range: &KeyRange, direction: Direction) -> Scan<'_>;

    /// Counts the keys of `range` from its start, at most `max` of them. Cheaper than a scan.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`] or [`StorageError::Corrupt`].
    fn count(&self, table: Table, range: &KeyRange, max: usize) -> Result<Counted, StorageError> {
        Counted::of(self.scan(table, range, Direction::Forward), max)
    }

    /// Does the same as a forward [`Self::scan`], for data that will not be read again soon. It
    /// leaves the caches of the engine to other reads.
    fn bulk_scan(&self, table: Table, range: &KeyRange) -> Scan<'_> {
        self.scan(table, range, Direction::Forward)
    }

    /// Does the same for [`Self::count`].
    ///
    /// # Errors
    ///
    /// As [`Self::count`].
    fn bulk_count(
        &self,
        table: Table,
        range: &KeyRange,
        max: usize,
    ) -> Result<Counted, StorageError> {
        self.count(table, range, max)
    }

    /// Returns an upper bound of the content of all tables, without reading it. An engine on disk
    /// may count removed and overwritten records that it still stores; in memory the bound is
    /// exact.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`] or [`StorageError::Corrupt`].
    fn content_bound(&self) -> Result<ContentBound, StorageError>;
}

/// The iterator that [`View::scan`] returns: keys and values.
pub type Scan<'a> = Box<dyn Iterator<Item = Result<(Bytes, Bytes), StorageError>> + Send + 'a>;

/// The state store: ordered tables, atomic batches, consistent views, explicit durability.
///
/// Everything in an engine is durable when it is opened. Any number of threads may read. Several
/// may write if their batches touch different keys; each batch is atomic. After the first failed
/// write or flush, every later write and flush must fail with the same cause, until the store is
/// reopened.
pub trait Engine: Send + Sync {
    /// Applies all changes of `batch` atomically. They are durable only after a later `flush`.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`]; the store then refuses all later writes.
    fn write(&self, batch: &WriteBatch) -> Result<(), StorageError>;

    /// Applies many changes like [`Self::write`], but possibly faster. The changes of each table
    /// must be together: deleted ranges first, then keys in strictly ascending order.
    ///
    /// A crash keeps all of them or none, but reads during the call may see some, unless they use
    /// an earlier view. No other write may run at the same time.
    ///
    /// # Errors
    ///
    /// As [`Self::write`].
    fn write_sorted(&self, ops: &[WriteOp<'_>]) -> Result<(), StorageError> {
        let mut batch = WriteBatch::new();
        batch.append(ops.iter().copied());
        self.write(&batch)
    }

    /// Returns the newest value of `key`.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`] or [`StorageError::Corrupt`].
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError>;

    /// Returns a consistent snapshot of the current content. Cheap, but disk space of removed data
    /// is not reclaimed while it exists.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`].
    fn view(&self) -> Result<Arc<dyn View>, StorageError>;

    /// Returns when every batch written before the call is durable. May run concurrently with
    /// `write` on another thread. After a crash the store contains a prefix of the written batches,
    /// never part of one, and at least those that the last successful flush covered.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`]; the store then refuses all later writes.
    fn flush(&self) -> Result<(), StorageError>;

    /// How many bytes a flush writes, however little changed since the last one. A caller that can
    /// write its changes elsewhere, as to a log, should flush when those have more bytes than this.
    /// Zero, the default, if a flush writes what changed.
    fn flush_size(&self) -> u64 {
        0
    }

    /// Starts to collect a complete new content beside the current one. This also works after a
    /// write or flush has failed with [`StorageError::Corrupt`], and the commit ends that failure.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`].
    fn restore(&self) -> Result<Box<dyn Restore>, StorageError>;

    /// Returns the approximate size in bytes on disk, or in memory if there is no disk. Removed
    /// data may still count for a while: see [`Self::is_reclaiming`].
    fn size_bytes(&self) -> u64;

    /// Returns the approximate memory use in bytes: data that is not written to disk yet, and
    /// caches of the disk's content.
    fn memory_bytes(&self) -> u64;

    /// Returns whether disk space of removed and flushed data is being reclaimed now.
    fn is_reclaiming(&self) -> bool;

    /// Returns the free disk space that the engine needs. Not for applications.
    fn space_needs(&self) -> SpaceNeeds {
        SpaceNeeds::default()
    }

    /// Returns when the disk space of removed and flushed data is free, which an engine may
    /// otherwise put off. Not for applications.
    fn reclaim(&self) {}

    /// Changes the sizes of the cache and of the write buffer, if it has any. Not for applications.
    fn resize(&self, _cache: ByteSize, _write_buffer: ByteSize) {}

    /// Returns the number of a table's keys and their bytes, if the engine keeps all rows in
    /// memory that can run out. Not for applications.
    fn keys_in_memory(&self, _table: Table) -> Option<ContentBound> {
        None
    }

    /// Returns the largest size that such an engine has had since the last call, apart from its
    /// present one. Not for applications.
    fn take_size_peak(&self) -> u64 {
        0
    }

    /// Tells such an engine how much memory its rows may take. Not for applications.
    fn limit_memory(&self, _room: ByteSize) {}

    /// Verifies about `size_max` bytes on the disk, concurrently with all other calls. `from` is
    /// empty, or the result of the previous step. Not for applications.
    ///
    /// # Errors
    ///
    /// [`StorageError::Corrupt`] for damage that the engine cannot repair; [`StorageError::Io`].
    /// Neither stops the engine.
    fn scrub(&self, _from: &[u8], _size_max: u64) -> Result<ScrubStep, StorageError> {
        Ok(ScrubStep::default())
    }

    /// Returns the repairs since the last call. The next flush completes them. Not for
    /// applications.
    fn take_repairs(&self) -> Vec<Repair> {
        Vec::new()
    }
}

/// New content for an engine, collected beside the current one. Dropping it discards it.
pub trait Restore: Send {
    /// Adds one pair. Tables must come one after another, and the keys within a table in strictly
    /// ascending order.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`], or [`StorageError::Corrupt`] if the order is broken or the table
    /// unknown.
    fn put(&mut self, table: Table, key: &[u8], value: &[u8]) -> Result<(), StorageError>;

    /// Replaces the engine's complete content with the collected one. It is durable when this
    /// returns; a crash leaves either the old content or the new. Existing views keep the old
    /// content.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`]; the old content then stays, and if the store cannot determine which
    /// content is in place, it refuses later writes.
    fn commit(self: Box<Self>) -> Result<(), StorageError>;

    /// Returns whether the commit needs the memory of the old content, which a view would keep.
    /// Not for applications.
    fn needs_old_memory(&self) -> bool {
        false
    }
}
