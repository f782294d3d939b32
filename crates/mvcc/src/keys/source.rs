//! Sources of records: a view of the engine, or the engine with uncommitted changes.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use quorate_storage::{Counted, Direction, KeyRange, Scan, StorageError, View};

use crate::keys::counts::KeyCounts;
use crate::keys::record::{LiveHeader, Revision, decode_live};
use crate::lease::lease_key;
use crate::{HISTORY, LEASES, LIVE, StoreError, VERSIONS};

/// A scan, unless its view could not be taken.
pub(crate) type OpenedScan<'a> = Result<Scan<'a>, StorageError>;

/// Reads the records of one consistent state.
pub(crate) trait Source {
    /// Returns the record of a key in `live`.
    fn live(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError>;

    /// Returns the record of a key in `live` without its value.
    fn live_header(&self, key: &[u8]) -> Result<Option<LiveHeader>, StoreError> {
        match self.live(key)? {
            Some(record) => decode_live(key, &record).map(Some),
            None => Ok(None),
        }
    }

    /// Returns whether a key exists.
    fn is_live(&self, key: &[u8]) -> Result<bool, StoreError> {
        Ok(self.live_header(key)?.is_some())
    }

    /// Returns the value of a key.
    fn live_value(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        // Headers may be cached, also those of missing keys.
        if !self.is_live(key)? {
            return Ok(None);
        }
        let Some(record) = self.live(key)? else { return Ok(None) };
        Ok(Some(decode_live(key, &record)?.value(&record)))
    }

    /// Returns the records of a range of `live` in key order.
    fn live_scan(&self, range: &KeyRange) -> Result<Scan<'_>, StorageError> {
        self.live_scan_in(range, Direction::Forward)
    }

    /// Does the same in either direction.
    fn live_scan_in(&self, range: &KeyRange, direction: Direction) -> OpenedScan<'_>;

    /// Counts the keys in a range of `live`, from its start up to `max` keys.
    fn live_count(&self, range: &KeyRange, max: usize) -> Result<Counted, StorageError>;

    /// Does the same for keys whose count will be remembered.
    fn live_count_once(&self, range: &KeyRange, max: usize) -> Result<Counted, StorageError> {
        self.live_count(range, max)
    }

    /// Returns the cache of key counts.
    fn key_counts(&self) -> &KeyCounts;

    /// Returns a record of `history`.
    fn history(&self, revision: Revision) -> Result<Option<Bytes>, StorageError>;

    /// Returns the records of a range of `history` in order.
    fn history_scan(&self, range: Range<Revision>) -> Result<Scan<'_>, StorageError>;

    /// Returns the records of a range of `versions`.
    fn versions_scan(&self, range: &KeyRange, direction: Direction) -> OpenedScan<'_>;

    /// Returns whether the lease exists.
    fn has_lease(&self, id: i64) -> Result<bool, StorageError>;
}

/// Returns the keys of some revisions in `history`.
pub(crate) fn history_range(range: &Range<Revision>) -> KeyRange {
    KeyRange::new(range.start.to_key().to_vec(), range.end.to_key().to_vec())
}

/// Reads from a view.
pub(crate) struct ViewSource {
    pub(crate) view: Arc<dyn View>,
    pub(crate) key_counts: Arc<KeyCounts>,
}

impl Source for ViewSource {
    fn live(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.view.get(LIVE, key)
    }

    fn live_scan_in(&self, range: &KeyRange, direction: Direction) -> OpenedScan<'_> {
        Ok(self.view.scan(LIVE, range, direction))
    }

    fn live_count(&self, range: &KeyRange, max: usize) -> Result<Counted, StorageError> {
        self.view.count(LIVE, range, max)
    }

    fn live_count_once(&self, range: &KeyRange, max: usize) -> Result<Counted, StorageError> {
        self.view.bulk_count(LIVE, range, max)
    }

    fn key_counts(&self) -> &KeyCounts {
        &self.key_counts
    }

    fn history(&self, revision: Revision) -> Result<Option<Bytes>, StorageError> {
        self.view.get(HISTORY, &revision.to_key())
    }

    fn history_scan(&self, range: Range<Revision>) -> Result<Scan<'_>, StorageError> {
        Ok(self.view.scan(HISTORY, &history_range(&range), Direction::Forward))
    }

    fn versions_scan(&self, range: &KeyRange, direction: Direction) -> OpenedScan<'_> {
        Ok(self.view.scan(VERSIONS, range, direction))
    }

    fn has_lease(&self, id: i64) -> Result<bool, StorageError> {
        Ok(self.view.get(LEASES, &lease_key(id))?.is_some())
    }
}
