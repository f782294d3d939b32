//! Reads through the layers and the engine below them.

use std::cmp::Ordering;
use std::iter::Peekable;
use std::sync::Arc;

use bytes::Bytes;

use super::copies::{RangeCopies, ScannedRange, ViewCopies};
use super::copying_scan::CopyingScan;
use super::filter::KeyFilter;
use super::layer::Layer;
use super::rows::BatchNumber;
use super::scan::ChangedRow;
use crate::skipped::note_skipped_rows;
use crate::{ContentBound, Counted, Direction, KeyRange, Scan, StorageError, Table, View, WriteOp};

/// The whole content at one moment.
#[derive(Clone)]
pub(super) struct Layers {
    /// The layer that takes new batches.
    pub(super) active: Layer,
    /// The layer that is being spilled.
    pub(super) frozen: Option<Layer>,
    /// The engine below, with all earlier layers and nothing of these two.
    pub(super) base: Arc<dyn View>,
    /// It has all keys of `base`.
    pub(super) filter: Option<Arc<KeyFilter>>,
    /// The number of `active`. That of `frozen` is one less.
    pub(super) active_number: u64,
    pub(super) copies: ViewCopies,
}

/// How a scan reads the engine below.
#[derive(Clone, Copy)]
enum ScanMode {
    Cached(Direction),
    Bulk,
}

impl Layers {
    /// Returns the layers, the newest first.
    pub(super) fn all(&self) -> impl Iterator<Item = &Layer> {
        std::iter::once(&self.active).chain(&self.frozen)
    }

    /// Returns `None` if no layer changes the key, and `Some(None)` if one deletes it.
    pub(super) fn buffered(&self, table: Table, key: &[u8]) -> Option<Option<Bytes>> {
        let index = self.active.index_of(table);
        self.all().find_map(|layer| layer.get(index, key))
    }

    /// Returns the number of the active layer, and its last batch.
    pub(super) fn position(&self) -> (u64, BatchNumber) {
        (self.active_number, self.active.last())
    }

    /// Returns the copies of this view, with what scans of earlier views have read.
    pub(super) fn newest_copies(&self) -> RangeCopies {
        let size_max = self.copies.inbox.size_max();
        let mut copies = self.copies.get();
        for scanned in self.copies.inbox.take() {
            let Some(changed) = self.changed_since(&scanned) else { continue };
            let table = scanned.table;
            copies.add(&scanned, size_max);
            for key in &changed {
                match &self.buffered(table, key).expect("a layer has changed the key") {
                    Some(value) => copies.apply(WriteOp::Put { table, key, value }, size_max),
                    None => copies.apply(WriteOp::Delete { table, key }, size_max),
                }
            }
        }
        copies
    }

    /// Returns the keys of a range that have changed since its scan; `None` if that is not known.
    fn changed_since(&self, scanned: &ScannedRange) -> Option<Vec<Bytes>> {
        let ScannedRange { table, range, layer, batch, .. } = scanned;
        let index = self.active.index_of(*table);
        if *layer == self.active_number {
            return self.active.changed_keys(index, range, *batch);
        }
        let frozen = self.frozen.as_ref().filter(|_| layer + 1 == self.active_number)?;
        let mut keys = frozen.changed_keys(index, range, *batch)?;
        keys.extend(self.active.changed_keys(index, range, 0)?);
        Some(keys)
    }

    /// Scans the layers and the engine below, without the copies.
    pub(super) fn scan_stored(
        &self,
        table: Table,
        range: &KeyRange,
        direction: Direction,
    ) -> Scan<'_> {
        self.scan_from(0, table, range, ScanMode::Cached(direction))
    }

    /// Returns whether a layer may change a key of `range`.
    fn touches(&self, table: Table, range: &KeyRange) -> bool {
        let index = self.active.index_of(table);
        self.all().any(|layer| {
            layer.deleted(index).overlapping(range).next().is_some()
                || !layer.cursor(index, range, Direction::Forward).is_empty()
        })
    }

    /// Scans the content without the newest `skipped` layers.
    fn scan_from(
        &self,
        skipped: usize,
        table: Table,
        range: &KeyRange,
        reading: ScanMode,
    ) -> Scan<'_> {
        let Some(layer) = self.all().nth(skipped) else {
            return match reading {
                ScanMode::Cached(direction) => self.base.scan(table, range, direction),
                ScanMode::Bulk => self.base.bulk_scan(table, range),
            };
        };
        let is_backward = matches!(reading, ScanMode::Cached(Direction::Backward));
        let direction = if is_backward { Direction::Backward } else { Direction::Forward };
        let index = layer.index_of(table);
        let cursor = layer.cursor(index, range, direction);
        if cursor.is_empty() && layer.deleted(index).overlapping(range).next().is_none() {
            return self.scan_from(skipped + 1, table, range, reading);
        }
        let above = layer.scan(index, cursor).peekable();
        let mut gaps = layer.deleted(index).gaps(range);
        if is_backward {
            gaps.reverse();
        }
        // The rows of deleted ranges are never read, because there may be millions.
        let scan_gap = move |gap| self.scan_from(skipped + 1, table, &gap, reading);
        let below = gaps.into_iter().flat_map(scan_gap).peekable();
        let rows = MergedScan { above, below, is_backward, has_failed: false };
        Box::new(rows.filter_map(|row| match row {
            Ok((key, Some(value))) => Some(Ok((key, value))),
            Ok((_, None)) => {
                note_skipped_rows(1);
                None
            }
            Err(error) => Some(Err(error)),
        }))
    }
}

impl View for Layers {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        match self.buffered(table, key) {
            Some(change) => Ok(change),
            None if self.filter.as_ref().is_some_and(|it| it.lacks(table, key)) => Ok(None),
            None => self.base.get(table, key),
        }
    }

    fn scan(&self, table: Table, range: &KeyRange, direction: Direction) -> Scan<'_> {
        let _is_known = self.active.index_of(table);
        Box::new(CopyingScan::new(self, table, range, direction))
    }

    fn bulk_scan(&self, table: Table, range: &KeyRange) -> Scan<'_> {
        self.scan_from(0, table, range, ScanMode::Bulk)
    }

    fn count(&self, table: Table, range: &KeyRange, max: usize) -> Result<Counted, StorageError> {
        if !self.copies.get().overlaps(table, range) && !self.touches(table, range) {
            return self.base.count(table, range, max);
        }
        Counted::of(self.scan(table, range, Direction::Forward), max)
    }

    fn bulk_count(
        &self,
        table: Table,
        range: &KeyRange,
        max: usize,
    ) -> Result<Counted, StorageError> {
        if !self.touches(table, range) {
            return self.base.bulk_count(table, range, max);
        }
        Counted::of(self.bulk_scan(table, range), max)
    }

    fn content_bound(&self) -> Result<ContentBound, StorageError> {
        let mut bound = self.base.content_bound()?;
        for layer in self.all().map(Layer::bound) {
            bound.records += layer.records;
            bound.bytes += layer.bytes;
        }
        Ok(bound)
    }
}

/// A key and its value, as a scan returns them.
type ScanRow = Result<(Bytes, Bytes), StorageError>;

/// Merges two sorted streams; a key in `above` replaces the same key in `below`, even if it is
/// deleted.
struct MergedScan<Above: Iterator, Below: Iterator> {
    above: Peekable<Above>,
    below: Peekable<Below>,
    is_backward: bool,
    has_failed: bool,
}

impl<Above, Below> Iterator for MergedScan<Above, Below>
where
    Above: Iterator<Item = ChangedRow>,
    Below: Iterator<Item = ScanRow>,
{
    type Item = Result<ChangedRow, StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.has_failed {
            return None;
        }
        let below_is = match (self.below.peek(), self.above.peek()) {
            (None, _) => Ordering::Greater,
            (Some(Ok((below, _))), Some((above, _))) if self.is_backward => above.cmp(below),
            (Some(Ok((below, _))), Some((above, _))) => below.cmp(above),
            (Some(below), _) => {
                self.has_failed = below.is_err();
                Ordering::Less
            }
        };
        match below_is {
            Ordering::Less => {
                return Some(self.below.next()?.map(|(key, value)| (key, Some(value))));
            }
            Ordering::Equal => drop(self.below.next()),
            Ordering::Greater => {}
        }
        self.above.next().map(Ok)
    }
}
