//! Views, and scans that step over a stretch of tombstones only once.
//!
//! RocksDB keeps a tombstone for each deleted key until it has merged all files with that key, and
//! a scan steps over each of them. It merges a file early only if most of it is tombstones. A view
//! therefore remembers the long stretches without rows that its forward scans have found. Its
//! content never changes, and a write buffer uses one view for all reads between two spills.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};
use rocksdb::{DBRawIterator, ErrorKind, Snapshot};
use self_cell::self_cell;

use super::ends::TableEnds;
use super::generation::{RocksGeneration, range_options};
use super::row_cache::RowCache;
use super::scan_cache::ScanCache;
use crate::copier::RowCopier;
use crate::ranges::{Ranges, following, is_empty};
use crate::skipped::note_skipped_rows;
use crate::{ContentBound, Counted, Direction, KeyRange, Scan, StorageError, Table, View};

self_cell!(
    /// A snapshot together with its database.
    struct OwnedSnapshot {
        owner: Arc<RocksGeneration>,
        #[covariant]
        dependent: Snapshot,
    }
);

pub(super) struct RocksView {
    snapshot: OwnedSnapshot,
    /// The snapshot may show later rows beyond these.
    ends: Arc<TableEnds>,
    /// Ranges of each table that are known to have no rows.
    empty: RwLock<BTreeMap<Table, Ranges>>,
    found: RowCache,
    scanned: ScanCache,
}

/// Returns how many lookups and seeks of this thread's views have reached RocksDB. Not for
/// applications.
pub fn reads() -> u64 {
    READS.get()
}

thread_local! {
    static READS: Cell<u64> = const { Cell::new(0) };
    static COUNTERS: PerfContext = {
        set_perf_stats(PerfStatsLevel::EnableCount);
        PerfContext::default()
    };
}

/// Returns how many tombstones RocksDB has stepped over in this thread; 0 while that ends.
fn tombstones_passed() -> u64 {
    let count = |counters: &PerfContext| counters.metric(PerfMetric::InternalDeleteSkippedCount);
    COUNTERS.try_with(count).unwrap_or(0)
}

impl RocksView {
    pub(super) fn new(generation: Arc<RocksGeneration>) -> Self {
        let snapshot = OwnedSnapshot::new(generation, |it| it.database().snapshot());
        let ends = snapshot.borrow_owner().ends();
        let memory = &snapshot.borrow_owner().memory;
        let found = RowCache::new(memory.room());
        let scanned = ScanCache::new(memory.room());
        Self { snapshot, ends, empty: RwLock::default(), found, scanned }
    }

    fn generation(&self) -> &RocksGeneration {
        self.snapshot.borrow_owner()
    }

    fn cursor(&self, table: Table, range: &KeyRange, direction: Direction) -> RocksCursor<'_> {
        let _is_known = self.generation().family(table);
        RocksCursor {
            view: self,
            table,
            direction,
            fills_cache: true,
            rest: self.ends.limit(table.0, range),
            copier: RowCopier::default(),
            part: None,
            last: Vec::new(),
        }
    }

    fn bulk_cursor(&self, table: Table, range: &KeyRange) -> RocksCursor<'_> {
        RocksCursor { fills_cache: false, ..self.cursor(table, range, Direction::Forward) }
    }
}

impl View for RocksView {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        if let Some(value) = self.found.get(table, key) {
            return Ok(Some(value));
        }
        let generation = self.generation();
        let family = generation.family(table);
        if !self.ends.covers(table.0, key) {
            return Ok(None);
        }
        READS.set(READS.get() + 1);
        let snapshot = self.snapshot.borrow_dependent();
        let value = generation.read(|| snapshot.get_pinned_cf(family, key))?;
        let value = value.inspect(|value| self.found.offer(table, key, value));
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn scan(&self, table: Table, range: &KeyRange, direction: Direction) -> Scan<'_> {
        let _is_known = self.generation().family(table);
        let open = move |range: &KeyRange| self.cursor(table, range, direction);
        match direction {
            Direction::Forward => Box::new(self.scanned.scan(table, range, open)),
            Direction::Backward => Box::new(open(range)),
        }
    }

    fn bulk_scan(&self, table: Table, range: &KeyRange) -> Scan<'_> {
        Box::new(self.bulk_cursor(table, range))
    }

    fn count(&self, table: Table, range: &KeyRange, max: usize) -> Result<Counted, StorageError> {
        self.cursor(table, range, Direction::Forward).count_up_to(max)
    }

    fn bulk_count(
        &self,
        table: Table,
        range: &KeyRange,
        max: usize,
    ) -> Result<Counted, StorageError> {
        self.bulk_cursor(table, range).count_up_to(max)
    }

    fn content_bound(&self) -> Result<ContentBound, StorageError> {
        // Everything that the snapshot shows stays in the database as long as the snapshot exists.
        self.generation().content_bound()
    }
}

/// A scan. It reads a row only when it is asked for it.
struct RocksCursor<'a> {
    view: &'a RocksView,
    table: Table,
    direction: Direction,
    fills_cache: bool,
    /// The keys that were not passed when `part` was opened; `None` after the end or an error.
    rest: Option<KeyRange>,
    /// It stands on the row that was returned last.
    part: Option<ScanPart<'a>>,
    /// The key of that row. RocksDB's iterator ends at an error, so a new one continues there.
    last: Vec<u8>,
    copier: RowCopier,
}

/// The rows up to the next range that is known to be empty.
struct ScanPart<'a> {
    rows: DBRawIterator<'a>,
    range: KeyRange,
    /// Whether it was opened to cross one stretch of tombstones. It would not notice the next.
    is_for_one_row: bool,
}

impl<'a> RocksCursor<'a> {
    /// Moves to the next row, and returns the iterator that stands on it.
    fn advance(&mut self) -> Result<Option<&DBRawIterator<'a>>, StorageError> {
        let view = self.view;
        let before = tombstones_passed();
        view.generation().read(|| self.try_advance()).inspect_err(|_| self.rest = None)?;
        note_skipped_rows(tombstones_passed().saturating_sub(before));
        Ok(self.part.as_ref().map(|part| &part.rows))
    }

    /// Moves to the next row. May be repeated after an error.
    fn try_advance(&mut self) -> Result<(), rocksdb::Error> {
        if let Some(part) = &mut self.part {
            part.rows.key().unwrap_or_default().clone_into(&mut self.last);
            if !part.is_for_one_row {
                match self.direction {
                    Direction::Forward => part.rows.next(),
                    Direction::Backward => part.rows.prev(),
                }
                if part.rows.valid() {
                    return Ok(());
                }
            }
        }
        if let Some(part) = self.part.take() {
            self.pass_last();
            if !gave_up(&part.rows)? && !part.is_for_one_row {
                self.pass(&part.range);
            }
        }
        self.seek()
    }

    /// Opens the part that has the first row of the remaining keys, if there is one.
    fn seek(&mut self) -> Result<(), rocksdb::Error> {
        while let Some(range) = self.next_range() {
            let mut part = self.open(range, false);
            if gave_up(&part.rows)? {
                part = self.open(part.range, true);
                part.rows.status()?;
                let end = part.rows.key().or(part.range.end.as_deref()).map(Bytes::copy_from_slice);
                // Copied, so that the key does not keep the buffer of its request in memory.
                let empty = KeyRange { start: Bytes::copy_from_slice(&part.range.start), end };
                self.view.empty.write().entry(self.table).or_default().remember(&empty);
            }
            if part.rows.valid() {
                self.part = Some(part);
                return Ok(());
            }
            self.pass(&part.range);
        }
        Ok(())
    }

    /// Returns the first remaining keys that may have rows.
    fn next_range(&self) -> Option<KeyRange> {
        let rest = self.rest.as_ref().filter(|rest| !is_empty(rest))?;
        match self.view.empty.read().get(&self.table) {
            Some(empty) if self.direction == Direction::Forward => empty.first_gap(rest),
            _ => Some(rest.clone()),
        }
    }

    /// Removes the keys up to the last returned one from the remaining ones.
    fn pass_last(&mut self) {
        let Some(rest) = &mut self.rest else { return };
        match self.direction {
            Direction::Forward => rest.start = following(&self.last),
            Direction::Backward => rest.end = Some(Bytes::copy_from_slice(&self.last)),
        }
    }

    /// Removes the keys up to the end of a range that [`Self::next_range`] has returned.
    fn pass(&mut self, range: &KeyRange) {
        let rest = self.rest.take().filter(|_| self.direction == Direction::Forward);
        self.rest = rest.zip(range.end.clone()).map(|(rest, start)| KeyRange { start, ..rest });
    }

    /// Seeks the first row of a range that is not empty.
    fn open(&self, range: KeyRange, is_for_one_row: bool) -> ScanPart<'a> {
        READS.set(READS.get() + 1);
        let mut options = range_options(&range);
        options.fill_cache(self.fills_cache);
        if self.direction == Direction::Forward && !is_for_one_row {
            options.set_max_skippable_internal_keys(TOMBSTONES_MAX);
        }
        let family = self.view.generation().family(self.table);
        let mut rows = self.view.snapshot.borrow_dependent().raw_iterator_cf_opt(family, options);
        match self.direction {
            Direction::Forward => rows.seek_to_first(),
            Direction::Backward => rows.seek_to_last(),
        }
        ScanPart { rows, range, is_for_one_row }
    }

    fn count_up_to(mut self, max: usize) -> Result<Counted, StorageError> {
        let mut counted = Counted::default();
        while counted.count < max
            && let Some(rows) = self.advance()?
        {
            counted.count += 1;
            if counted.count == max {
                counted.last = rows.key().map(Bytes::copy_from_slice);
            }
        }
        Ok(counted)
    }
}

impl Iterator for RocksCursor<'_> {
    type Item = Result<(Bytes, Bytes), StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Err(error) = self.advance() {
            return Some(Err(error));
        }
        let (key, value) = self.part.as_ref()?.rows.item()?;
        Some(Ok((self.copier.keys.copy(key), self.copier.values.copy(value))))
    }
}

/// Returns whether an iterator has stopped after [`TOMBSTONES_MAX`].
fn gave_up(rows: &DBRawIterator<'_>) -> Result<bool, rocksdb::Error> {
    match rows.status() {
        Err(error) if error.kind() == ErrorKind::Incomplete => Ok(true),
        status => status.map(|()| false),
    }
}

/// A stretch with more tombstones is remembered. Stepping over so many takes as long as two seeks.
const TOMBSTONES_MAX: u64 = 128;
