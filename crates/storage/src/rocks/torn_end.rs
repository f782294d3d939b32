//! Repair of a RocksDB manifest after a power failure.
//!
//! RocksDB appends each change of a database's files to `MANIFEST-N`, and syncs it before the
//! change takes effect. After a power failure during that sync, any sectors of the new records may
//! be missing; the file system returns zeros for them. RocksDB then treats the database as damaged.
//! Nothing depends on these records yet, so they are truncated. The part that was recorded as
//! durable is checked before ([`Manifest`](super::manifest::Manifest)), so no acknowledged flush is
//! lost.
//!
//! The file consists of blocks of 32 KiB with records, each with a checksum (4 bytes), a length
//! (2), a type (1) and data (`db/log_format.h`). Other kinds of damage are left for RocksDB to
//! report.

use std::fs;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use crate::StorageError;
use crate::files::options;

/// Truncates the end of the manifest of the database in `folder`, if it is torn.
pub(super) fn cut_torn_end(folder: &Path) -> Result<(), StorageError> {
    // RocksDB reports other problems with these files.
    let Ok(name) = fs::read_to_string(folder.join("CURRENT")) else { return Ok(()) };
    let path = folder.join(name.trim_end());
    let failed = |action, error| StorageError::io(action, &path, error);
    let mut file = match options().read(true).write(true).open(&path) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(failed("open", error)),
    };
    if let Some(size) = torn_at(&mut file).map_err(|error| failed("read", error))? {
        file.set_len(size).map_err(|error| failed("truncate", error))?;
        file.sync_all().map_err(|error| failed("sync", error))?;
    }
    Ok(())
}

/// Returns the end of the complete records, if a torn one follows.
fn torn_at(manifest: &mut impl Read) -> io::Result<Option<u64>> {
    let mut whole = 0;
    let mut offset = 0;
    loop {
        let mut block = Vec::new();
        manifest.take(BLOCK_SIZE as u64).read_to_end(&mut block)?;
        let mut at = 0;
        while at + HEADER_SIZE <= block.len() {
            let Some((size, is_last)) = record_size(&block[at..]) else {
                return Ok(has_empty_sector(&block, at).then_some(whole));
            };
            at += size;
            if is_last {
                whole = offset + at as u64;
            }
        }
        if block.len() < BLOCK_SIZE {
            return Ok(None);
        }
        offset += BLOCK_SIZE as u64;
    }
}

/// Returns the size of the record that `bytes` begin with, and whether it is the last part of a
/// change; `None` if there is no valid record.
fn record_size(bytes: &[u8]) -> Option<(usize, bool)> {
    let (checksum, rest) = bytes.split_first_chunk::<4>()?;
    let size = HEADER_SIZE + usize::from(u16::from_le_bytes([rest[0], rest[1]]));
    let kind = rest[2];
    let sum = crc32c::crc32c(bytes.get(HEADER_SIZE - 1..size)?);
    // LevelDB's masking, for checksums of data that contains checksums.
    let masked = sum.rotate_right(15).wrapping_add(0xa282_ead8);
    let is_good = u32::from_le_bytes(*checksum) == masked;
    is_good.then_some((size, !matches!(kind, FIRST | MIDDLE)))
}

/// Returns whether any sector from `offset` on, as far as it is in the block, contains only zeros.
fn has_empty_sector(block: &[u8], offset: usize) -> bool {
    let first_end = (offset / SECTOR_SIZE + 1) * SECTOR_SIZE;
    let (first, rest) = block[offset..].split_at(first_end.min(block.len()) - offset);
    let mut sectors = std::iter::once(first).chain(rest.chunks(SECTOR_SIZE));
    sectors.any(|sector| sector.iter().all(|byte| *byte == 0))
}

const BLOCK_SIZE: usize = 32 << 10;
const HEADER_SIZE: usize = 7;
/// The smallest unit that a disk writes atomically.
const SECTOR_SIZE: usize = 512;
/// Record types that others must follow.
const FIRST: u8 = 2;
const MIDDLE: u8 = 3;

#[cfg(test)]
mod tests {
    use super::*;

    fn record(kind: u8, data: &[u8]) -> Vec<u8> {
        let sum = crc32c::crc32c(&[&[kind], data].concat());
        let masked = sum.rotate_right(15).wrapping_add(0xa282_ead8);
        let size = u16::try_from(data.len()).expect("a record fits into a block");
        [&masked.to_le_bytes()[..], &size.to_le_bytes(), &[kind], data].concat()
    }

    /// Returns a manifest with a change in one record, and another one that crosses the end of the
    /// first block.
    fn manifest() -> (Vec<u8>, u64) {
        let mut bytes = record(1, &[7; 30_000]);
        let whole = bytes.len();
        let rest = BLOCK_SIZE - whole - HEADER_SIZE;
        bytes.extend(record(FIRST, &vec![8; rest]));
        bytes.extend(record(4, &[9; 1_000]));
        (bytes, whole as u64)
    }

    #[test]
    fn a_record_with_a_missing_sector_is_torn() {
        let (bytes, whole) = manifest();
        assert_eq!(torn_at(&mut &bytes[..]).expect("readable"), None);
        let first = whole as usize / SECTOR_SIZE;
        for sector in first..bytes.len().div_ceil(SECTOR_SIZE) {
            let mut torn = bytes.clone();
            let start = (whole as usize).max(sector * SECTOR_SIZE);
            let end = bytes.len().min((sector + 1) * SECTOR_SIZE);
            torn[start..end].fill(0);
            let found = torn_at(&mut &torn[..]).expect("readable");
            assert_eq!(found, Some(whole), "sector {sector}");
        }
    }

    #[test]
    fn other_damage_is_not_truncated() {
        let (bytes, whole) = manifest();
        for offset in [0, 100, whole as usize, whole as usize + 100, bytes.len() - 1] {
            let mut damaged = bytes.clone();
            damaged[offset] ^= 1;
            assert_eq!(torn_at(&mut &damaged[..]).expect("readable"), None, "byte {offset}");
        }
    }
}
