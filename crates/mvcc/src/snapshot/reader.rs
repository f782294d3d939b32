//! Creation of snapshots.

#[cfg(feature = "mutants")]
mod mutations;

use std::sync::Arc;

use bytes::Bytes;
use quorate_kv_api::key_after;
use quorate_storage::{KeyRange, View};
use quorate_types::{ByteSize, LogPosition, SnapshotPart};

use crate::snapshot::block::{
    BLOCK_OVERHEAD_MAX, BlockBuilder, EndBlock, HeadBlock, ROW_OVERHEAD_MAX, extend_part,
};
use crate::snapshot::marks::{NextBlock, StreamMark, StreamMarks};
use crate::tables::meta::{FORMAT_KEY, Head, MEMBERSHIP_KEY, check_format};
use crate::{META, StoreError, TABLES};

/// A snapshot of the whole store, read as a stream of blocks. The engine keeps the data of the
/// snapshot until it is dropped.
pub struct SnapshotReader {
    view: Arc<dyn View>,
    /// The format of the tables, which may be older than [`FORMAT`](crate::tables::meta::FORMAT).
    format: u32,
    head: Head,
    membership: Bytes,
    /// The size at which a block of rows is closed.
    block_size: ByteSize,
    mark: StreamMark,
    marks: StreamMarks,
}

impl SnapshotReader {
    pub(crate) fn new(view: Arc<dyn View>, block_size: ByteSize) -> Result<Self, StoreError> {
        let head = Head::read(|key| view.get(META, key))?;
        let membership = view.get(META, MEMBERSHIP_KEY)?.unwrap_or_default();
        let format = check_format(view.get(META, FORMAT_KEY)?)?;
        let mark = StreamMark { part: SnapshotPart::default(), rows: 0, next: NextBlock::Head };
        let marks = StreamMarks::new(mark.clone());
        Ok(Self { view, format, head, membership, block_size, marks, mark })
    }

    /// Returns the last log entry included in the snapshot.
    pub fn position(&self) -> LogPosition {
        self.head.applied
    }

    /// Returns the newest revision in the snapshot.
    pub fn revision(&self) -> i64 {
        self.head.revision
    }

    /// Returns the consensus membership in the snapshot; empty if none was ever applied.
    pub fn membership(&self) -> Bytes {
        self.membership.clone()
    }

    /// Returns an upper bound for the total size of all blocks, including 16 bytes of framing for
    /// each.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`].
    pub fn size_max(&self) -> Result<u64, StoreError> {
        let content = self.view.content_bound()?;
        let rows = content.bytes + content.records * ROW_OVERHEAD_MAX;
        // All but the last block of each table are full and contain at least one row.
        let full_min = self.block_size.bytes().saturating_sub(BLOCK_OVERHEAD_MAX);
        let blocks = rows / full_min.max(ROW_OVERHEAD_MAX) + TABLES.len() as u64 + 2;
        Ok(rows + blocks * (BLOCK_OVERHEAD_MAX + BLOCK_BYTES_AROUND))
    }

    /// Returns the number, size and checksum of the blocks returned so far.
    pub fn part(&self) -> SnapshotPart {
        self.mark.part
    }

    /// Returns to a position with at most `blocks` blocks, close to that number. The following
    /// blocks are repeated unchanged.
    pub fn go_back(&mut self, blocks: u64) {
        if blocks < self.mark.part.blocks {
            self.mark = self.marks.before(blocks);
        }
    }

    /// Returns the next block, or `None` after the last one. A block has at most about 256 KiB (see
    /// [`ReadLimits`](crate::ReadLimits)) plus one row; a row consists of a key, its value and
    /// about 50 bytes.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`]. The next call tries the same block again.
    pub fn next_block(&mut self) -> Result<Option<Bytes>, StoreError> {
        let before = self.mark.clone();
        self.read_block().inspect_err(|_| self.mark = before)
    }

    fn read_block(&mut self) -> Result<Option<Bytes>, StoreError> {
        let number = self.mark.part.blocks;
        let block = match std::mem::replace(&mut self.mark.next, NextBlock::Nothing) {
            NextBlock::Nothing => return Ok(None),
            NextBlock::Head => {
                self.mark.next = NextBlock::Rows(0, Bytes::new());
                let head = HeadBlock { format: self.format, position: self.head.applied };
                BlockBuilder::head(number, &head)
            }
            NextBlock::Rows(table, start) => match self.rows_block(table, start)? {
                Some(block) => block,
                None => self.end_block(),
            },
            NextBlock::End => self.end_block(),
        };
        extend_part(&mut self.mark.part, &block);
        self.marks.pass(&self.mark);
        Ok(Some(block))
    }

    /// Returns the next rows, from `start` in `table` or from a later table; `None` if there are
    /// none.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M52, M16))]
    fn rows_block(&mut self, table: usize, start: Bytes) -> Result<Option<Bytes>, StoreError> {
        let mut range = KeyRange { start, end: None };
        for (number, &table) in TABLES.iter().enumerate().skip(table) {
            let mut builder = BlockBuilder::rows(self.mark.part.blocks, table.0.as_bytes());
            let mut last = None;
            for row in self.view.bulk_scan(table, &range) {
                let (key, value) = row?;
                builder.add(&key, &value);
                self.mark.rows += 1;
                last = Some(key);
                if self.is_full(&builder) {
                    break;
                }
            }
            if let Some(last) = last {
                self.mark.next = match self.is_full(&builder) {
                    true => NextBlock::Rows(number, key_after(&last)),
                    false => NextBlock::Rows(number + 1, Bytes::new()),
                };
                return Ok(Some(builder.finish()));
            }
            range = KeyRange::all();
        }
        self.mark.next = NextBlock::End;
        Ok(None)
    }

    fn is_full(&self, block: &BlockBuilder) -> bool {
        block.len() as u64 >= self.block_size.bytes()
    }

    fn end_block(&mut self) -> Bytes {
        self.mark.next = NextBlock::Nothing;
        let StreamMark { part, rows, .. } = self.mark;
        BlockBuilder::end(part.blocks, &EndBlock { rows, chain: part.digest })
    }
}

/// The framing that [`SnapshotReader::size_max`] assumes for each block.
const BLOCK_BYTES_AROUND: u64 = 16;
