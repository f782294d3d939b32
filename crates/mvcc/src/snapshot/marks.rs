//! Positions in a snapshot stream to which the reader can return.

use bytes::Bytes;
use quorate_types::SnapshotPart;

/// A position in a stream: the blocks returned so far, and the content of the next one.
#[derive(Clone)]
pub(super) struct StreamMark {
    pub(super) part: SnapshotPart,
    /// The number of rows returned so far.
    pub(super) rows: u64,
    pub(super) next: NextBlock,
}

/// The content of the next block.
#[derive(Clone)]
pub(super) enum NextBlock {
    Head,
    /// Rows of the table with this index in [`TABLES`](crate::TABLES), starting from this key.
    Rows(usize, Bytes),
    End,
    Nothing,
}

/// Evenly spaced positions of a stream. There are at most [`COUNT_MAX`] of them, whatever its
/// length, so returning to an earlier block repeats only a small part of the stream.
pub(super) struct StreamMarks {
    /// In ascending order, starting with the beginning of the stream.
    marks: Vec<StreamMark>,
    /// The distance between positions in blocks.
    every: u64,
}

impl StreamMarks {
    pub(super) fn new(beginning: StreamMark) -> Self {
        Self { marks: vec![beginning], every: 1 }
    }

    /// Records that the stream has reached `mark`, for the first time or again.
    pub(super) fn pass(&mut self, mark: &StreamMark) {
        let blocks = mark.part.blocks;
        let last = self.marks.last();
        if last.is_some_and(|last| blocks <= last.part.blocks) || !mark.is_small() {
            return;
        }
        if self.marks.len() == COUNT_MAX {
            self.every *= 2;
            self.marks.retain(|mark| mark.part.blocks.is_multiple_of(self.every));
        }
        if blocks.is_multiple_of(self.every) {
            self.marks.push(mark.clone());
        }
    }

    /// Returns the last recorded position with at most `blocks` blocks.
    pub(super) fn before(&self, blocks: u64) -> StreamMark {
        let after = self.marks.partition_point(|mark| mark.part.blocks <= blocks);
        self.marks[after.max(1) - 1].clone()
    }
}

impl StreamMark {
    /// Returns whether the position may be kept: keys can be as long as requests.
    fn is_small(&self) -> bool {
        !matches!(&self.next, NextBlock::Rows(_, key) if key.len() > KEY_SIZE_MAX)
    }
}

/// For a stream of 100 GiB, at most 200 MiB are repeated.
const COUNT_MAX: usize = 1_024;

/// Limits the memory of all positions to a few megabytes.
const KEY_SIZE_MAX: usize = 4_096;

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(blocks: u64, key_size: usize) -> StreamMark {
        let part = SnapshotPart { blocks, ..SnapshotPart::default() };
        StreamMark { part, rows: 0, next: NextBlock::Rows(0, vec![0; key_size].into()) }
    }

    #[test]
    fn returning_repeats_a_small_part_of_any_stream() {
        let mut marks = StreamMarks::new(mark(0, 0));
        for blocks in 1..100_000 {
            marks.pass(&mark(blocks, 1));
            assert!(marks.marks.len() <= COUNT_MAX);
            let way = blocks - marks.before(blocks).part.blocks;
            assert!(way <= blocks / (COUNT_MAX as u64 / 2 - 1), "{way} of {blocks}");
        }
        assert_eq!(marks.before(0).part.blocks, 0);
        assert!(marks.before(50_000).part.blocks <= 50_000);
    }

    #[test]
    fn positions_are_kept_once_and_without_long_keys() {
        let mut marks = StreamMarks::new(mark(0, 0));
        for mark in [mark(1, 1), mark(2, KEY_SIZE_MAX + 1), mark(3, 1), mark(1, 1)] {
            marks.pass(&mark);
        }
        let known: Vec<u64> = marks.marks.iter().map(|mark| mark.part.blocks).collect();
        assert_eq!(known, [0, 1, 3]);
        assert_eq!(marks.before(2).part.blocks, 1);
    }
}
