//! Staging of a received snapshot without changing the current state.

use std::sync::Arc;

use bytes::Bytes;
use quorate_storage::{Engine, Restore, StorageError, Table};
use quorate_types::{LogPosition, SnapshotPart};

use crate::lease::decode_lease;
use crate::members::sessions::SessionTable;
use crate::snapshot::block::{Block, EndBlock, HeadBlock, RowsBlock, decode, extend_part};
use crate::snapshot::meta_records::check_record;
use crate::snapshot::new_cluster::{ClusterRewrite, NewCluster};
use crate::tables::codec::Malformed;
use crate::tables::meta::{FORMAT, FORMAT_KEY, HEAD_KEY, Head};
use crate::v2::NodeTimer;
use crate::{LEASES, META, NODE_TTLS, SESSIONS, StoreError, TABLES};

/// A snapshot being received. Dropping it discards the received data.
pub struct StagedSnapshot {
    restore: Box<dyn Restore>,
    /// The new cluster that the state is converted for, if any.
    succession: Option<ClusterRewrite>,
    /// The received blocks.
    part: SnapshotPart,
    rows: u64,
    position: LogPosition,
    /// The last received row: the index of its table in [`TABLES`], and its key.
    last: Option<(usize, Bytes)>,
    seen: MetaRows,
    is_complete: bool,
}

impl StagedSnapshot {
    /// Starts to stage a snapshot for `engine`. The engine's current content does not change.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`].
    pub fn begin(engine: &Arc<dyn Engine>) -> Result<Self, StoreError> {
        Ok(Self::over(engine.restore()?, None))
    }

    /// Starts to stage a snapshot as in [`Self::begin`], for a new cluster that continues with its
    /// data.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`].
    pub fn begin_succession(
        engine: &Arc<dyn Engine>,
        cluster: NewCluster,
    ) -> Result<Self, StoreError> {
        Ok(Self::over(engine.restore()?, Some(ClusterRewrite::new(cluster))))
    }

    /// Creates a staged snapshot that checks all blocks and stores nothing.
    pub fn only_checking() -> Self {
        Self::over(Box::new(NullRestore), None)
    }

    /// Discards what was stored, and only checks the remaining blocks. The snapshot must not be
    /// installed then. Not for applications.
    pub fn stop_storing(&mut self) {
        self.restore = Box::new(NullRestore);
    }

    fn over(restore: Box<dyn Restore>, succession: Option<ClusterRewrite>) -> Self {
        Self {
            restore,
            succession,
            part: SnapshotPart::default(),
            rows: 0,
            position: LogPosition::default(),
            last: None,
            seen: MetaRows::default(),
            is_complete: false,
        }
    }

    /// Adds the next block of the stream. A malformed block is refused without any effect, so that
    /// the correct one can follow.
    ///
    /// # Errors
    ///
    /// [`StoreError::MalformedSnapshot`]; [`StoreError::NewerFormat`] if the sender has a newer
    /// version; [`StoreError::Storage`], after which the snapshot must be dropped.
    pub fn push_block(&mut self, block: &[u8]) -> Result<(), StoreError> {
        let decoded = decode(block, self.part.blocks).map_err(|detail| self.malformed(detail))?;
        match decoded {
            Block::Head(head) => self.push_head(&head)?,
            Block::Rows(rows) => self.push_rows(&rows)?,
            Block::End(end) => self.push_end(&end).map_err(|detail| self.malformed(detail))?,
        }
        extend_part(&mut self.part, block);
        Ok(())
    }

    /// Returns the last log entry included in the snapshot; index 0 before the first block.
    pub fn position(&self) -> LogPosition {
        self.position
    }

    /// Returns the newest revision in the snapshot, once the block that contains it was received.
    pub fn revision(&self) -> Option<i64> {
        self.seen.head.map(|head| head.revision)
    }

    /// Returns the number, size and checksum of the received blocks. The number is also that of the
    /// next block.
    pub fn part(&self) -> SnapshotPart {
        self.part
    }

    /// Succeeds if the last block was received.
    ///
    /// # Errors
    ///
    /// [`StoreError::IncompleteSnapshot`].
    pub fn finish(&self) -> Result<(), StoreError> {
        if self.is_complete {
            Ok(())
        } else {
            Err(StoreError::IncompleteSnapshot { blocks: self.part.blocks })
        }
    }

    pub(crate) fn into_restore(mut self) -> Result<Box<dyn Restore>, StoreError> {
        self.finish()?;
        if let Some(succession) = self.succession {
            succession.finish(&mut *self.restore)?;
        }
        Ok(self.restore)
    }

    fn malformed(&self, detail: Malformed) -> StoreError {
        StoreError::MalformedSnapshot { block: self.part.blocks, detail }
    }

    fn push_head(&mut self, head: &HeadBlock) -> Result<(), StoreError> {
        if self.part.blocks != 0 {
            return Err(self.malformed("duplicate head block"));
        }
        if head.format > FORMAT {
            return Err(StoreError::NewerFormat { found: head.format, supported: FORMAT });
        }
        self.position = head.position;
        Ok(())
    }

    fn push_rows(&mut self, block: &RowsBlock<'_>) -> Result<(), StoreError> {
        let (table, seen) = self.check_rows(block).map_err(|detail| self.malformed(detail))?;
        let mut last = None;
        // The rows were checked, so none of them is an error.
        for (key, value) in block.rows().flatten() {
            match &mut self.succession {
                Some(succession) => {
                    succession.put(&mut *self.restore, TABLES[table], key, value)?;
                }
                None => self.restore.put(TABLES[table], key, value)?,
            }
            self.rows += 1;
            last = Some(key);
        }
        self.seen = seen;
        if let Some(key) = last {
            self.last = Some((table, Bytes::copy_from_slice(key)));
        }
        Ok(())
    }

    /// Checks that the rows follow the last one and that a store can be opened with them. Returns
    /// the index of their table in [`TABLES`] and the updated [`MetaRows`].
    fn check_rows(&self, block: &RowsBlock<'_>) -> Result<(usize, MetaRows), Malformed> {
        if self.part.blocks == 0 {
            return Err("missing head block");
        }
        if self.is_complete {
            return Err("unexpected block after the end block");
        }
        let table = TABLES.iter().position(|table| table.0.as_bytes() == block.table);
        let table = table.ok_or("unknown table")?;
        let mut last: Option<&[u8]> = None;
        if let Some((last_table, last_key)) = &self.last {
            if *last_table > table {
                return Err("tables are out of order");
            }
            last = (*last_table == table).then_some(last_key);
        }
        let mut seen = self.seen;
        for row in block.rows() {
            let (key, value) = row?;
            if last.is_some_and(|last| key <= last) {
                return Err("keys are out of order");
            }
            last = Some(key);
            check_row(TABLES[table], key, value, &mut seen)?;
        }
        Ok((table, seen))
    }

    fn push_end(&mut self, end: &EndBlock) -> Result<(), Malformed> {
        if self.is_complete {
            return Err("unexpected block after the end block");
        }
        if *end != (EndBlock { rows: self.rows, chain: self.part.digest }) {
            return Err("rows or blocks are missing");
        }
        match self.seen {
            MetaRows { head: Some(head), has_format: true } if head.applied == self.position => {}
            _ => return Err("rows and head block have different positions"),
        }
        self.is_complete = true;
        Ok(())
    }
}

/// Discards all rows.
struct NullRestore;

impl Restore for NullRestore {
    fn put(&mut self, _table: Table, _key: &[u8], _value: &[u8]) -> Result<(), StorageError> {
        Ok(())
    }

    fn commit(self: Box<Self>) -> Result<(), StorageError> {
        Ok(())
    }
}

/// The records without which a store cannot be opened.
#[derive(Clone, Copy, Default)]
struct MetaRows {
    /// The head record of the received rows.
    head: Option<Head>,
    has_format: bool,
}

/// Refuses a row with which the store could not be opened. After the snapshot has replaced the
/// current state it would be too late.
fn check_row(table: Table, key: &[u8], value: &[u8], seen: &mut MetaRows) -> Result<(), Malformed> {
    let malformed = |error| match error {
        StoreError::Corrupt { detail, .. } => detail,
        _ => "record has a newer format",
    };
    match table {
        SESSIONS => SessionTable::check(key, value),
        LEASES => decode_lease(key, value).map(|_| ()).map_err(malformed),
        NODE_TTLS => NodeTimer::decode_row(key, value).map(|_| ()).map_err(malformed),
        META if key == HEAD_KEY => {
            seen.head = Some(Head::decode(value)?);
            Ok(())
        }
        META => {
            let value = Bytes::copy_from_slice(value);
            seen.has_format |= key == FORMAT_KEY;
            // The head precedes all records that depend on it.
            check_record(key, value, seen.head.as_ref()).map_err(malformed)
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::snapshot::block::BlockBuilder;
    use quorate_storage::memory::MemoryEngine;
    use quorate_types::{LogIndex, Term};

    fn staged() -> StagedSnapshot {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::new(TABLES));
        StagedSnapshot::begin(&engine).unwrap()
    }

    fn head(format: u32, index: u64) -> Bytes {
        let position = LogPosition::new(Term::new(1), LogIndex::new(index));
        BlockBuilder::head(0, &HeadBlock { format, position })
    }

    fn rows(number: u64, table: &str, rows: &[(&[u8], &[u8])]) -> Bytes {
        let mut builder = BlockBuilder::rows(number, table.as_bytes());
        for (key, value) in rows {
            builder.add(key, value);
        }
        builder.finish()
    }

    /// Checks that the blocks `taken` are accepted and `refused` is not.
    fn check(taken: &[Bytes], refused: &Bytes, detail: &str) {
        let mut staged = staged();
        for block in taken {
            staged.push_block(block).unwrap();
        }
        let error = staged.push_block(refused).unwrap_err();
        assert!(error.to_string().ends_with(detail), "{error}, {detail} was expected");
    }

    #[test]
    fn blocks_in_a_wrong_order_are_refused() {
        let start = [head(FORMAT, 7)];
        let with_k = [start[0].clone(), rows(1, "history", &[(b"k", b"")])];
        check(&[], &rows(0, "live", &[]), "missing head block");
        check(&[], &head(13, 7), "format 13, this version supports formats up to 12");
        check(&start, &rows(1, "others", &[]), "unknown table");
        check(&start, &rows(1, "live", &[(b"k", b""), (b"k", b"")]), "keys are out of order");
        check(&with_k, &rows(2, "history", &[(b"k", b"")]), "keys are out of order");
        check(&with_k, &rows(2, "live", &[(b"z", b"")]), "tables are out of order");
        check(&start, &rows(1, "meta", &[(HEAD_KEY, b"?")]), "unknown version");
    }

    #[test]
    fn end_blocks_that_do_not_match_are_refused() {
        let other = Head::FRESH.encode();
        let start =
            [head(FORMAT, 7), rows(1, "meta", &[(FORMAT_KEY, &[0, 0, 0, 1]), (HEAD_KEY, &other)])];
        let mut part = SnapshotPart::default();
        start.iter().for_each(|block| extend_part(&mut part, block));
        let chain = part.digest;
        let end = |rows, chain| BlockBuilder::end(2, &EndBlock { rows, chain });
        check(&start, &end(1, chain), "rows or blocks are missing");
        check(&start, &end(2, chain + 1), "rows or blocks are missing");
        check(&start, &end(2, chain), "rows and head block have different positions");
    }
}
