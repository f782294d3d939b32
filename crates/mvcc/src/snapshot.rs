//! Snapshots: the whole state as a stream of blocks, independent of the engine.
//!
//! `docs/disk_format.md` describes the blocks byte by byte. The stream starts with a head block,
//! continues with the rows of all tables, and ends with a block that contains the number of rows
//! and a checksum over the previous blocks.

mod block;
mod marks;
pub(crate) mod meta_records;
pub(crate) mod new_cluster;
mod reader;
mod staged;

pub use reader::SnapshotReader;
pub use staged::StagedSnapshot;

/// Decodes a block and returns the number of its rows.
#[cfg(test)]
pub(crate) fn decode_block(
    block: &[u8],
    number: u64,
) -> Result<usize, crate::tables::codec::Malformed> {
    Ok(match block::decode(block, number)? {
        block::Block::Rows(rows) => rows.rows().count(),
        block::Block::Head(_) | block::Block::End(_) => 0,
    })
}
