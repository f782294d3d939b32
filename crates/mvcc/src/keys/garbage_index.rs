//! The revisions that have left garbage.
//!
//! Most of a long history may only create keys. `versions` has a row for each version that was
//! superseded or deleted, so where that table is short, it says which revisions to read.

use std::collections::BTreeSet;

use quorate_storage::{KeyRange, View};

use crate::keys::record::OldVersion;
use crate::{StoreError, VERSIONS};

/// The main revisions, up to one compaction, at which a version ended.
#[derive(Debug, Default)]
pub(crate) struct GarbageIndex {
    revisions: BTreeSet<i64>,
    /// The rows of `versions` that are not read yet.
    unread: KeyRange,
    is_complete: bool,
}

impl GarbageIndex {
    /// Reads further rows, unless the index is complete or too large to be completed.
    pub(crate) fn extend(
        &mut self,
        view: &dyn View,
        target: i64,
        rows_max: usize,
    ) -> Result<(), StoreError> {
        if self.is_complete || self.revisions.len() >= REVISIONS_MAX {
            return Ok(());
        }
        for (count, row) in view.bulk_scan(VERSIONS, &self.unread).enumerate() {
            let (key, value) = row?;
            if count == rows_max {
                self.unread.start = key;
                return Ok(());
            }
            let row = OldVersion::decode(&key, &value);
            let ended = row.map_err(|detail| StoreError::corrupt(VERSIONS, &key, detail))?.ended;
            self.revisions.extend((ended <= target).then_some(ended));
        }
        self.is_complete = true;
        Ok(())
    }

    /// Returns the first main revision from `main` on that may have left garbage.
    pub(crate) fn next(&self, main: i64) -> i64 {
        if !self.is_complete {
            return main;
        }
        self.revisions.range(main..).next().copied().unwrap_or(i64::MAX)
    }
}

/// About 20 MiB. With more, the whole history since the last compaction is read.
const REVISIONS_MAX: usize = 1 << 20;
