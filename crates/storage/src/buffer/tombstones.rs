//! Stretches of deleted rows in a layer, which scans jump over.
//!
//! A scan that has stepped over many deleted rows records that there are no rows between them, in
//! this layer or below. The writer only lists the rows that it changes. A scan that wants to jump
//! removes from the ranges the keys that were changed between its own batch and theirs.

use std::cell::Cell;

use bytes::Bytes;
use parking_lot::RwLock;

use super::layer::Layer;
use super::rows::{BatchNumber, RowStore};
use crate::KeyRange;
use crate::ranges::{Ranges, following};

/// The ranges of one table that have no rows after one batch.
#[derive(Default)]
pub(super) struct EmptyRanges {
    ranges: Ranges,
    at: LayerState,
}

/// The state of a layer after one of its batches.
#[derive(Clone, Copy, Default)]
pub(super) struct LayerState {
    pub(super) batch: BatchNumber,
    /// The last batch up to it that deleted a range. That hides rows without naming them.
    pub(super) range_deletion: BatchNumber,
}

impl EmptyRanges {
    /// Returns the end of the stretch after `key` that has no rows at `now`, if one is known.
    pub(super) fn end_after(
        &mut self,
        rows: &RwLock<RowStore>,
        now: LayerState,
        key: &[u8],
    ) -> Option<Bytes> {
        self.advance(rows, now);
        let end = self.ranges.around(key)?.end.as_ref()?;
        let rows = rows.read();
        let later = rows.changes_between(now.batch, self.at.batch);
        if now.batch < self.at.range_deletion || later.len() > CHANGES_MAX {
            return None;
        }
        let changed = later.map(|change| rows.changed_key(change));
        let first = changed.filter(|changed| key < *changed && *changed < &end[..]).min();
        Some(first.map_or_else(|| end.clone(), Bytes::copy_from_slice))
    }

    /// Records that `range` has no rows at `now`.
    pub(super) fn add(&mut self, rows: &RwLock<RowStore>, now: LayerState, range: &KeyRange) {
        self.advance(rows, now);
        let mut found = Ranges::default();
        found.add(range);
        remove_changed(&mut found, rows, now.batch, self.at.batch);
        found.list().iter().for_each(|range| self.ranges.remember(range));
    }

    /// Updates the ranges to a later batch.
    fn advance(&mut self, rows: &RwLock<RowStore>, now: LayerState) {
        if now.batch > self.at.batch {
            remove_changed(&mut self.ranges, rows, self.at.batch, now.batch);
            self.at = now;
        }
    }
}

/// Removes the keys that the batches after `after` up to `last` have changed.
fn remove_changed(
    ranges: &mut Ranges,
    rows: &RwLock<RowStore>,
    after: BatchNumber,
    last: BatchNumber,
) {
    let mut changes = rows.read().changes_between(after, last);
    while !changes.is_empty() && !ranges.list().is_empty() {
        let rows = rows.read();
        for change in changes.by_ref().take(CHANGES_MAX) {
            ranges.forget(rows.changed_key(change));
        }
    }
}

/// The deleted rows that a scan has met since it last returned a row.
#[derive(Default)]
pub(super) struct DeletedRun {
    /// The first of their keys, and the last one.
    keys: Option<(Bytes, Bytes)>,
    steps: usize,
    jumps: usize,
}

impl DeletedRun {
    /// Adds a deleted row of a forward scan. Returns the key to jump to, if there is one.
    pub(super) fn step(&mut self, layer: &Layer, index: usize, key: Bytes) -> Option<Bytes> {
        self.steps += 1;
        let may_jump = self.steps.is_multiple_of(STEPS_BEFORE_JUMP);
        let next = may_jump.then(|| layer.empty_until(index, &key)).flatten();
        self.jumps += usize::from(next.is_some());
        let first = self.keys.take().map_or_else(|| key.clone(), |(first, _)| first);
        self.keys = Some((first, key));
        next
    }

    /// Records the stretch in the layer, if that makes the next scan faster. `end` is the end of
    /// the scan, if no row follows.
    pub(super) fn finish(self, layer: &Layer, index: usize, end: Option<&Bytes>) {
        let Some((first, last)) = self.keys else { return };
        SKIPPED.set(SKIPPED.get() + self.steps as u64);
        if self.steps >= STEPS_MIN || self.jumps > 1 {
            // Copied, so that the key does not keep the buffer of its request in memory.
            let end = end.map_or_else(|| following(&last), |end| Bytes::copy_from_slice(end));
            layer.note_empty(index, &KeyRange::new(first, end));
        }
    }
}

/// Returns how many deleted rows of write buffers the forward scans of this thread have stepped
/// over. Not for applications.
pub fn skipped_rows() -> u64 {
    SKIPPED.get()
}

thread_local! {
    static SKIPPED: Cell<u64> = const { Cell::new(0) };
}

/// The most changes that are examined while the writer waits.
const CHANGES_MAX: usize = 1_024;

/// A jump needs a seek in the engine below, so single deleted rows are stepped over.
const STEPS_BEFORE_JUMP: usize = 8;

/// A stretch with fewer deleted rows is not worth recording.
const STEPS_MIN: usize = 32;
