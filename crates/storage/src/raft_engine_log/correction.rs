//! Correction of flipped bits in the files of a closed log.

use std::io::{Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;

use super::record::{FILE_HEADER_SIZE, Record, file_header};
use super::tail_check::NumberedFile;
use crate::bit_flip::{corrected, try_bits};
use crate::{Remedy, Repair, StorageError};

/// Up to this size of a record, CRC-32 never mistakes two flipped bits for one, and other damage
/// once in 47,000 cases. That is also rare enough for records that a crash may have torn.
pub(super) const CERTAIN_SIZE_MAX: usize = 11 << 10;

/// Up to this size, it mistakes other damage for a flipped bit at most once in 1,000 cases. Such
/// records are corrected only if they are known to be damaged, and cannot be dropped.
pub(super) const LIKELY_SIZE_MAX: usize = 512 << 10;

/// Corrects the file's header if `offset` is 0, and otherwise one bit of the record there, in a
/// part of at most `size_max` bytes. Returns `None` if that does not make it valid.
pub(super) fn correct(
    file: &NumberedFile,
    offset: u64,
    size_max: usize,
) -> Result<Option<Repair>, StorageError> {
    let path = &file.path;
    let mut open = file.open()?;
    let mut bytes = Vec::new();
    let read = open.seek(SeekFrom::Start(offset)).and_then(|_| open.read_to_end(&mut bytes));
    read.map_err(|error| StorageError::io("read", path, error))?;
    let write = |bytes: &[u8], offset| {
        let written = open.write_all_at(bytes, offset).and_then(|()| open.sync_data());
        written.map_err(|error| StorageError::io("write", path, error))
    };
    if offset == 0 {
        // All headers are equal. A file without a record may be one whose creation was interrupted.
        let Some((header, records)) = bytes.split_at_checked(FILE_HEADER_SIZE) else {
            return Ok(None);
        };
        let good = file_header();
        let flips: u32 = header.iter().zip(&good).map(|(a, b)| (a ^ b).count_ones()).sum();
        if flips == 0 || flips > 1 && !Record::is_at(records, file.number) {
            return Ok(None);
        }
        write(&good, 0)?;
        return Ok(Some(Repair::new(path, "an invalid header", Remedy::Rewritten)));
    }
    if Record::is_at(&bytes, file.number) {
        return Ok(None);
    }
    let suspects = Record::suspect_bits(&bytes, file.number, size_max);
    let Some(bit) = try_bits(&mut bytes, suspects, |bytes| Record::is_at(bytes, file.number))
    else {
        return Ok(None);
    };
    let at = offset + (bit / 8) as u64;
    write(&[bytes[bit / 8]], at)?;
    Ok(Some(corrected(path, at)))
}
