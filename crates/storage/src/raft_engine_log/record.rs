//! The record format of raft-engine's files, as far as needed to distinguish valid records from
//! invalid ones.
//!
//! From the source of raft-engine 0.4.2 (`file_pipe_log/format.rs`, `log_batch.rs`, `codec.rs`). A
//! file:
//!
//! ```text
//! magic, 53 bytes | version: u64 = 2 | alignment: u64 = 0 | records
//! ```
//!
//! A record, with big-endian numbers unless stated otherwise:
//!
//! ```text
//! size of the record: u56 | compression: u8 = 0 | offset of the items: u64
//! entries, and their CRC-32: u32 little-endian (nothing at all without entries)
//! items, and their CRC-32: u32 little-endian, XORed with the low 32 bits of the file's number
//! ```
//!
//! When a file is reused, it gets a new number, and the XOR makes its old records invalid.

use std::io::{self, BufRead};

use super::meta::{LogMeta, META_KEY, META_REGION, META_SIZE, META_SIZE_OLD};

/// A valid record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Record {
    /// The record's size in bytes.
    pub(super) size: u64,
    /// The meta, which the record of an append begins with.
    pub(super) meta: Option<LogMeta>,
}

/// Why bytes are not a valid record.
pub(super) type RecordFlaw = &'static str;

impl Record {
    /// Reads the record at the position of `source`, in pieces. `available` bytes are left in the
    /// file, which has the number `file_number`.
    ///
    /// # Errors
    ///
    /// The errors of `source`; the inner error describes what is wrong with the record.
    pub(super) fn read(
        source: &mut impl BufRead,
        available: u64,
        file_number: u64,
    ) -> io::Result<Result<Self, RecordFlaw>> {
        let mut header = [0; HEADER_SIZE];
        if available < header.len() as u64 {
            return Ok(Err("the header of a record is truncated"));
        }
        source.read_exact(&mut header)?;
        let frame = match RecordHeader::parse(&header, available) {
            Ok(frame) => frame,
            Err(flaw) => return Ok(Err(flaw)),
        };
        let entries = frame.items - HEADER_SIZE as u64;
        if entries > 0 && read_checked(source, entries, 0)?.is_none() {
            return Ok(Err("the checksum of the entries does not match"));
        }
        let signature = signature(file_number);
        let Some(start) = read_checked(source, frame.size - frame.items, signature)? else {
            return Ok(Err("the checksum of the items does not match"));
        };
        Ok(Ok(Self { size: frame.size, meta: meta_in(&start) }))
    }

    /// Returns the meta of the append record at the start of `bytes`, if there is a valid one. The
    /// checksums are verified last, so that this is cheap for most bytes that are not a record.
    pub(super) fn find_append(bytes: &[u8], file_number: u64) -> Option<LogMeta> {
        let frame = RecordHeader::parse(bytes.first_chunk()?, bytes.len() as u64).ok()?;
        let items = usize::try_from(frame.items).ok()?..usize::try_from(frame.size).ok()?;
        let meta = meta_in(&bytes[items])?;
        Self::is_at(bytes, file_number).then_some(meta)
    }

    /// Returns the size of the record at the start of `bytes`, and the offset of its items.
    pub(super) fn layout(bytes: &[u8]) -> Option<(usize, usize)> {
        let frame = RecordHeader::parse(bytes.first_chunk()?, bytes.len() as u64).ok()?;
        usize::try_from(frame.size).ok().zip(usize::try_from(frame.items).ok())
    }

    /// Returns whether `bytes` begin with a valid record.
    pub(super) fn is_at(mut bytes: &[u8], file_number: u64) -> bool {
        let available = bytes.len() as u64;
        matches!(Self::read(&mut bytes, available, file_number), Ok(Ok(_)))
    }
}

/// The decoded header of a record.
struct RecordHeader {
    /// The size of the whole record.
    size: u64,
    /// The offset of the items in the record.
    items: u64,
}

impl RecordHeader {
    fn parse(header: &[u8; HEADER_SIZE], available: u64) -> Result<Self, RecordFlaw> {
        let (first, second) = header.split_at(8);
        let first = be_u64(first);
        let items = be_u64(second);
        if first & 0xff != 0 {
            return Err("the record uses an unsupported compression");
        }
        let size = first >> 8;
        if items < HEADER_SIZE as u64 || items.saturating_add(CHECKSUM_SIZE as u64) >= size {
            return Err("the header of a record is inconsistent");
        }
        if size > available {
            return Err("a record is longer than the file");
        }
        Ok(Self { size, items })
    }
}

/// Reads `size` bytes that end with the CRC-32 of the preceding ones, XORed with `signature`.
/// Returns the first [`META_SPAN`] of them at most, or `None` if the checksum does not match.
fn read_checked(
    source: &mut impl BufRead,
    size: u64,
    signature: u32,
) -> io::Result<Option<Vec<u8>>> {
    let Some(mut left) = size.checked_sub(CHECKSUM_SIZE as u64).filter(|left| *left > 0) else {
        return Ok(None);
    };
    let mut start = Vec::new();
    let mut hasher = crc32fast::Hasher::new();
    while left > 0 {
        let buffer = source.fill_buf()?;
        if buffer.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let count = buffer.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        let taken = &buffer[..count];
        hasher.update(taken);
        start.extend_from_slice(&taken[..count.min(META_SPAN - start.len())]);
        source.consume(count);
        left -= count as u64;
    }
    let mut checksum = [0; CHECKSUM_SIZE];
    source.read_exact(&mut checksum)?;
    let holds = hasher.finalize() == u32::from_le_bytes(checksum) ^ signature;
    Ok(holds.then_some(start))
}

/// Returns the meta at the beginning of `items`.
fn meta_in(mut items: &[u8]) -> Option<LogMeta> {
    let _count = take_number(&mut items)?;
    if take_number(&mut items)? != META_REGION || take(&mut items, 2)? != [KEY_VALUE, PUT] {
        return None;
    }
    if take_number(&mut items)? != META_KEY.len() as u64 {
        return None;
    }
    if take(&mut items, META_KEY.len())? != META_KEY {
        return None;
    }
    let size = usize::try_from(take_number(&mut items)?).ok()?;
    if ![META_SIZE, META_SIZE_OLD].contains(&size) {
        return None;
    }
    LogMeta::decode(take(&mut items, size)?)
}

/// Returns whether a file starts with the header of raft-engine.
pub(super) fn file_header_is_good(start: &[u8; FILE_HEADER_SIZE]) -> bool {
    start[..] == file_header()
}

/// Returns the header of every file.
pub(super) fn file_header() -> Vec<u8> {
    [MAGIC, &2_u64.to_be_bytes()[..], &0_u64.to_be_bytes()[..]].concat()
}

/// Returns what the checksums of items are XORed with in a file.
pub(super) fn signature(file_number: u64) -> u32 {
    u32::try_from(file_number & u64::from(u32::MAX)).unwrap_or(0)
}

fn be_u64(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

pub(super) fn take<'a>(bytes: &mut &'a [u8], count: usize) -> Option<&'a [u8]> {
    let (taken, rest) = bytes.split_at_checked(count)?;
    *bytes = rest;
    Some(taken)
}

/// Decodes a number of variable length: seven bits per byte, lowest first, with the top bit set in
/// all but the last byte.
pub(super) fn take_number(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = take(bytes, 1)?[0];
        number |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(number);
        }
    }
    None
}

/// The offset of the first record in a file.
pub(super) const FILE_HEADER_SIZE: usize = MAGIC.len() + 8 + 8;

/// How many bytes of the items contain the meta, if they begin with one: a count, a region, a type,
/// the key and two sizes precede it.
const META_SPAN: usize = META_SIZE + 10 + 10 + 2 + 10 + META_KEY.len() + 10;

const MAGIC: &[u8] = b"RAFT-LOG-FILE-HEADER-9986AB3E47F320B394C8E84916EB0ED5";
pub(super) const HEADER_SIZE: usize = 16;
pub(super) const CHECKSUM_SIZE: usize = 4;
pub(super) const KEY_VALUE: u8 = 3;
pub(super) const PUT: u8 = 1;
