//! Correction of the headers in the files of a closed log. The content of a record is never
//! changed: nothing but its own checksum could confirm the change.

use std::io::{Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;

use super::record::{FILE_HEADER_SIZE, HEADER_SIZE, Record, file_header};
use super::tail_check::NumberedFile;
use crate::bit_flip::{corrected, flips};
use crate::{Remedy, Repair, StorageError};

/// Corrects the file's header if `offset` is 0, and otherwise one bit of the sizes that precede the
/// record there. Returns `None` unless the record's unchanged content then matches its checksums.
pub(super) fn correct(file: &NumberedFile, offset: u64) -> Result<Option<Repair>, StorageError> {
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
        let flips = flips(header, &good);
        if flips == 0 || (flips > 1 && !Record::is_at(records, file.number)) {
            return Ok(None);
        }
        write(&good, 0)?;
        return Ok(Some(Repair::new(path, "an invalid header", Remedy::Rewritten)));
    }
    if Record::is_at(&bytes, file.number) {
        return Ok(None);
    }
    for bit in 0..HEADER_SIZE.min(bytes.len()) * 8 {
        bytes[bit / 8] ^= 1 << (bit % 8);
        if Record::is_at(&bytes, file.number) {
            let at = offset + (bit / 8) as u64;
            write(&[bytes[bit / 8]], at)?;
            return Ok(Some(corrected(path, at)));
        }
        bytes[bit / 8] ^= 1 << (bit % 8);
    }
    Ok(None)
}
