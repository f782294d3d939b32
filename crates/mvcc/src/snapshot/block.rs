//! The encoding of snapshot blocks.

use bytes::Bytes;
use quorate_types::{LogIndex, LogPosition, SnapshotPart, Term};

use crate::tables::codec::{Decoder, Malformed, put_varint};

/// The version of the stream format.
pub(crate) const STREAM_VERSION: u8 = 1;

/// The largest overhead of a row besides key and value: their lengths.
pub(crate) const ROW_OVERHEAD_MAX: u64 = 2 * 10;

/// The largest overhead of a block besides its rows: 14 bytes in every block, then the head or end
/// of the stream or the name of a table.
pub(crate) const BLOCK_OVERHEAD_MAX: u64 = 64;

const KIND_HEAD: u8 = 0;
const KIND_ROWS: u8 = 1;
const KIND_END: u8 = 2;

/// The first block.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct HeadBlock {
    /// The format of the tables.
    pub(crate) format: u32,
    /// The last log entry that the state includes.
    pub(crate) position: LogPosition,
}

/// The last block.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct EndBlock {
    /// The number of rows in the stream.
    pub(crate) rows: u64,
    /// CRC-32C over the checksums of all previous blocks, four bytes each.
    pub(crate) chain: u32,
}

/// A decoded block.
#[derive(Debug)]
pub(crate) enum Block<'a> {
    Head(HeadBlock),
    Rows(RowsBlock<'a>),
    End(EndBlock),
}

/// Rows of one table. They are decoded during iteration, because an empty row takes two bytes here
/// and many times as much in a list.
#[derive(Debug)]
pub(crate) struct RowsBlock<'a> {
    pub(crate) table: &'a [u8],
    rows: &'a [u8],
}

impl<'a> RowsBlock<'a> {
    /// Returns the keys and values. Iteration ends after an error.
    pub(crate) fn rows(&self) -> impl Iterator<Item = Result<(&'a [u8], &'a [u8]), Malformed>> {
        let mut decoder = Some(Decoder::new(self.rows));
        std::iter::from_fn(move || {
            let rows = decoder.as_mut().filter(|rows| !rows.is_at_end())?;
            let row = rows.sized().and_then(|key| Ok((key, rows.sized()?)));
            if row.is_err() {
                decoder = None;
            }
            Some(row)
        })
    }
}

/// The lengths before the key and the value of a row.
const LENGTHS_SIZE_MAX: usize = 20;

/// Builds one block.
pub(crate) struct BlockBuilder {
    bytes: Vec<u8>,
}

impl BlockBuilder {
    fn new(kind: u8, number: u64) -> Self {
        let mut bytes = vec![0; 4];
        bytes.extend_from_slice(&[STREAM_VERSION, kind]);
        bytes.extend_from_slice(&number.to_be_bytes());
        Self { bytes }
    }

    pub(crate) fn head(number: u64, head: &HeadBlock) -> Bytes {
        let mut builder = Self::new(KIND_HEAD, number);
        builder.bytes.extend_from_slice(&head.format.to_be_bytes());
        builder.bytes.extend_from_slice(&head.position.term.get().to_be_bytes());
        builder.bytes.extend_from_slice(&head.position.index.get().to_be_bytes());
        builder.finish()
    }

    pub(crate) fn end(number: u64, end: &EndBlock) -> Bytes {
        let mut builder = Self::new(KIND_END, number);
        builder.bytes.extend_from_slice(&end.rows.to_be_bytes());
        builder.bytes.extend_from_slice(&end.chain.to_be_bytes());
        builder.finish()
    }

    /// Starts a block of rows.
    pub(crate) fn rows(number: u64, table: &[u8]) -> Self {
        let mut builder = Self::new(KIND_ROWS, number);
        builder.put_sized(table);
        builder
    }

    pub(crate) fn add(&mut self, key: &[u8], value: &[u8]) {
        quorate_storage::reserve_in_own_heap(
            &mut self.bytes,
            key.len() + value.len() + LENGTHS_SIZE_MAX,
        );
        self.put_sized(key);
        self.put_sized(value);
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn finish(mut self) -> Bytes {
        let checksum = crc32c::crc32c(&self.bytes[4..]);
        self.bytes[..4].copy_from_slice(&checksum.to_be_bytes());
        self.bytes.into()
    }

    fn put_sized(&mut self, bytes: &[u8]) {
        put_varint(&mut self.bytes, bytes.len() as u64);
        self.bytes.extend_from_slice(bytes);
    }
}

/// Checks and decodes block `number` of a stream.
pub(crate) fn decode(block: &[u8], number: u64) -> Result<Block<'_>, Malformed> {
    let mut decoder = Decoder::new(block);
    if decoder.u32()? != crc32c::crc32c(&block[4..]) {
        return Err("wrong checksum");
    }
    decoder.version(STREAM_VERSION)?;
    let kind = decoder.byte()?;
    if decoder.u64()? != number {
        return Err("wrong block number");
    }
    let decoded = match kind {
        KIND_HEAD => {
            let format = decoder.u32()?;
            let term = decoder.u64()?;
            let index = decoder.u64()?;
            let position = LogPosition::new(Term::new(term), LogIndex::new(index));
            Block::Head(HeadBlock { format, position })
        }
        KIND_ROWS => {
            let table = decoder.sized()?;
            Block::Rows(RowsBlock { table, rows: decoder.rest() })
        }
        KIND_END => Block::End(EndBlock { rows: decoder.u64()?, chain: decoder.u32()? }),
        _ => return Err("unknown kind"),
    };
    decoder.end()?;
    Ok(decoded)
}

/// Adds a block to the previous ones. Its checksum extends the chained checksum.
pub(crate) fn extend_part(part: &mut SnapshotPart, block: &[u8]) {
    part.blocks += 1;
    part.size += block.len() as u64;
    part.digest = crc32c::crc32c_append(part.digest, &block[..4.min(block.len())]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_blocks() {
        let position = LogPosition::new(Term::new(3), LogIndex::new(9));
        let head = BlockBuilder::head(0, &HeadBlock { format: 1, position });
        let body = b"\x01\x00\0\0\0\0\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x09";
        assert_eq!(&head[4..], body);
        assert_eq!(head[..4], crc32c::crc32c(body).to_be_bytes());

        let mut rows = BlockBuilder::rows(1, b"live");
        rows.add(b"k", b"value");
        let rows = rows.finish();
        assert_eq!(&rows[4..], b"\x01\x01\0\0\0\0\0\0\0\x01\x04live\x01k\x05value");

        let end = BlockBuilder::end(2, &EndBlock { rows: 1, chain: 0x01020304 });
        assert_eq!(&end[4..], b"\x01\x02\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x01\x01\x02\x03\x04");
        for (number, block) in (0..).zip([head, rows, end]) {
            assert!(decode(&block, number).is_ok());
            assert!(decode(&block, number + 1).is_err());
            for length in 0..block.len() {
                assert!(decode(&block[..length], number).is_err());
            }
        }
    }

    #[test]
    fn truncated_rows_end_with_an_error() {
        let block = RowsBlock { table: b"live", rows: b"\x01k\x01v\x01l\x05v" };
        let rows: Vec<_> = block.rows().collect();
        assert_eq!(rows, [Ok((&b"k"[..], &b"v"[..])), Err("data is truncated")]);
    }
}
