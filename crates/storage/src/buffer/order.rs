//! The order of the keys of one table in a layer, computed when it is needed.

use std::ops::Range;
use std::sync::Arc;

use parking_lot::RwLock;

use super::rows::{RowNumber, RowStore};
use crate::{Direction, KeyRange};

/// Sorted runs that together have the first `count` rows.
///
/// Each run is more than twice as long as the next. So there are few runs, and a key is sorted
/// again only a few times, even if a scan follows every write.
#[derive(Default)]
pub(super) struct KeyOrder {
    runs: Vec<Arc<SortedRun>>,
    count: RowNumber,
}

/// Copies of keys, so that they can be sorted and searched while the rows are being changed.
#[derive(Default)]
struct SortedRun {
    bytes: Vec<u8>,
    entries: Vec<Entry>,
}

#[derive(Clone, Copy)]
struct Entry {
    /// The first bytes of the key in which keys of the run differ. They decide most comparisons.
    head: u64,
    start: usize,
    len: u32,
    row: RowNumber,
}

/// The keys of a range that a scan has not reached yet.
pub(super) struct Cursor {
    /// The indexes that are left in each run; never none.
    rest: Vec<(Arc<SortedRun>, Range<usize>)>,
    direction: Direction,
}

impl KeyOrder {
    /// Returns a cursor over the keys in `range`, after sorting those that were added to `rows`.
    pub(super) fn cursor(
        &mut self,
        rows: &RwLock<RowStore>,
        range: &KeyRange,
        direction: Direction,
    ) -> Cursor {
        self.update(rows);
        let indexes = self.runs.iter().map(|run| (run, run.indexes(range)));
        let rest = indexes.filter(|(_, indexes)| !indexes.is_empty());
        Cursor { rest: rest.map(|(run, indexes)| (Arc::clone(run), indexes)).collect(), direction }
    }

    fn update(&mut self, rows: &RwLock<RowStore>) {
        let count = rows.read().len();
        if count == self.count {
            return;
        }
        let mut len = (count - self.count) as usize;
        let mut kept = self.runs.len();
        while kept > 0 && self.runs[kept - 1].entries.len() <= 2 * len {
            kept -= 1;
            len += self.runs[kept].entries.len();
        }
        let keys_size = rows.read().keys_size();
        let kept_size: usize = self.runs[..kept].iter().map(|run| run.bytes.len()).sum();
        let bytes = Vec::with_capacity(keys_size - kept_size);
        let mut run = SortedRun { bytes, entries: Vec::with_capacity(len) };
        for old in self.runs.drain(kept..) {
            old.entries.iter().for_each(|entry| run.push(entry.key(&old.bytes), entry.row));
        }
        for first in (self.count..count).step_by(COPIED_MAX as usize) {
            let rows = rows.read();
            (first..count.min(first + COPIED_MAX)).for_each(|row| run.push(rows.key(row), row));
        }
        run.sort();
        self.runs.push(Arc::new(run));
        self.count = count;
    }
}

impl SortedRun {
    fn push(&mut self, key: &[u8], row: RowNumber) {
        self.entries.push(Entry { head: 0, start: self.bytes.len(), len: key.len() as u32, row });
        self.bytes.extend_from_slice(key);
    }

    fn sort(&mut self) {
        let Self { bytes, entries } = self;
        let mut common = entries.first().map_or(&[][..], |first| first.key(bytes));
        for key in entries.iter().map(|entry| entry.key(bytes)) {
            if !key.starts_with(common) {
                common = &common[..common.iter().zip(key).take_while(|(a, b)| a == b).count()];
            }
        }
        for entry in entries.iter_mut() {
            let rest = &entry.key(bytes)[common.len()..];
            let padded = std::array::from_fn(|index| rest.get(index).copied().unwrap_or(0));
            entry.head = u64::from_be_bytes(padded);
        }
        // A stable sort merges the parts that are already sorted.
        entries.sort_by(|a, b| a.head.cmp(&b.head).then_with(|| a.key(bytes).cmp(b.key(bytes))));
    }

    fn indexes(&self, range: &KeyRange) -> Range<usize> {
        let before = |key: &[u8]| self.entries.partition_point(|it| it.key(&self.bytes) < key);
        before(&range.start)..range.end.as_deref().map_or(self.entries.len(), before)
    }
}

impl Entry {
    fn key<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        &bytes[self.start..][..self.len as usize]
    }
}

impl Cursor {
    pub(super) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }
}

impl Iterator for Cursor {
    type Item = RowNumber;

    fn next(&mut self) -> Option<RowNumber> {
        let is_forward = self.direction == Direction::Forward;
        if let [(run, indexes)] = &mut self.rest[..]
            && indexes.end - indexes.start > 1
        {
            let index = if is_forward { indexes.next() } else { indexes.next_back() };
            return index.map(|index| run.entries[index].row);
        }
        let heads = self.rest.iter().enumerate().map(|(number, (run, indexes))| {
            let entry = run.entries[if is_forward { indexes.start } else { indexes.end - 1 }];
            (entry.key(&run.bytes), entry.row, number)
        });
        let (_, row, number) = if is_forward { heads.min() } else { heads.max() }?;
        let indexes = &mut self.rest[number].1;
        let _taken = if is_forward { indexes.next() } else { indexes.next_back() };
        if indexes.start == indexes.end {
            self.rest.swap_remove(number);
        }
        Some(row)
    }
}

/// The writer waits while so many keys are copied.
const COPIED_MAX: RowNumber = 4_096;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_after_every_write_leaves_few_runs() {
        let rows = RwLock::new(RowStore::default());
        let mut order = KeyOrder::default();
        let key = |number: u32| number.wrapping_mul(2_654_435_761).to_be_bytes();
        for number in 0..5_000 {
            rows.write().set(&key(number), None, 1);
            order.cursor(&rows, &KeyRange::all(), Direction::Forward);
            assert!(order.runs.len() <= 13, "{} runs for {number} keys", order.runs.len());
        }
        let mut expected: Vec<RowNumber> = (0..5_000).collect();
        expected.sort_by_key(|number| key(*number));
        let mut scan = |direction| order.cursor(&rows, &KeyRange::all(), direction);
        assert!(scan(Direction::Forward).eq(expected.iter().copied()));
        assert!(scan(Direction::Backward).eq(expected.iter().rev().copied()));
    }
}
