//! Values that version 0.1.1 has stored once. No new ones are written.
//!
//! The value of such a key's first version is only in `live`, and its record in `history` has a
//! digest instead. The change that supersedes this version completes that record.

use bytes::Bytes;

use crate::keys::record::{Revision, decode_live};
use crate::keys::source::Source;
use crate::{HISTORY, StoreError};

/// What a record of `history` has instead of a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ValueDigest {
    pub(crate) size: u32,
    /// The CRC-32C of the value.
    checksum: u32,
}

/// The size of an encoded digest.
pub(crate) const DIGEST_LEN: usize = 8;

/// Larger values are always in both tables.
pub(crate) const VALUE_SIZE_MAX: usize = 16 << 10;

impl ValueDigest {
    pub(crate) fn of(value: &[u8]) -> Self {
        let size = u32::try_from(value.len()).expect("a value is shorter than a log entry");
        Self { size, checksum: crc32c::crc32c(value) }
    }

    pub(crate) fn encode(self) -> [u8; DIGEST_LEN] {
        (u64::from(self.size) << 32 | u64::from(self.checksum)).to_be_bytes()
    }

    pub(crate) fn decode(bytes: [u8; DIGEST_LEN]) -> Self {
        let both = u64::from_be_bytes(bytes);
        Self { size: (both >> 32) as u32, checksum: both as u32 }
    }

    /// Returns the CRC-32C of some bytes and the value, given that of the bytes.
    pub(crate) fn append_to(self, checksum: u32) -> u32 {
        match ZEROS.get(..self.size as usize) {
            // A CRC is linear: the bytes followed by zeros, and the value, contribute separately.
            Some(zeros) => !crc32c::crc32c_append(!checksum, zeros) ^ self.checksum,
            None => crc32c::crc32c_combine(checksum, self.checksum, self.size as usize),
        }
    }

    /// Returns as many zeros as the value has bytes.
    pub(crate) fn placeholder(self) -> Option<Bytes> {
        ZEROS.get(..self.size as usize).map(Bytes::from_static)
    }

    /// Reads the value that `live` has for the put of `key` at the revision `at`.
    pub(crate) fn read_value(
        self,
        source: &dyn Source,
        at: Revision,
        key: &[u8],
    ) -> Result<Bytes, StoreError> {
        if let Some(record) = source.live(key)? {
            let header = decode_live(key, &record)?;
            let value = header.value(&record);
            if header.revision == at && Self::of(&value) == self {
                return Ok(value);
            }
        }
        Err(value_is_missing(at))
    }
}

/// Returns the error for a record of `history` whose value is in neither table.
pub(crate) fn value_is_missing(at: Revision) -> StoreError {
    StoreError::corrupt(HISTORY, &at.to_key(), "value is missing")
}

/// Hashing zeros is faster than `crc32c_combine`.
static ZEROS: [u8; VALUE_SIZE_MAX] = [0; VALUE_SIZE_MAX];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_continues_a_checksum_as_its_value_does() {
        let before = crc32c::crc32c(b"before");
        for size in [0, 1, 9, 16_384, 100_000_u32] {
            let value: Vec<u8> = (0..size).map(|number| (number * 7) as u8).collect();
            let expected = crc32c::crc32c_append(before, &value);
            assert_eq!(ValueDigest::of(&value).append_to(before), expected, "{size}");
        }
    }
}
