//! The format of backup files, which `docs/disk_format.md` describes.

use std::time::{Duration, SystemTime};

use quorate_types::{ByteSize, ClusterId, LogIndex, LogPosition, Term};

use super::BackupInfo;

/// The magic number of a backup. Its first byte is not ASCII, and its line endings reveal a file
/// that was converted as text.
pub(super) const MAGIC: [u8; 8] = *b"\x89QRB\r\n\x1a\n";

/// The newest format version.
pub(super) const VERSION: u32 = 1;

/// Magic number and version, which all versions have.
pub(super) const START_SIZE: usize = 12;

/// The rest of the header, with its checksum.
pub(super) const HEAD_SIZE: usize = 44;

/// The trailer, which follows the last block and a length of 0.
pub(super) const END_SIZE: usize = 20;

/// A block exceeds its target size by at most one row, and a row holds a value of at most one
/// request.
pub(super) const BLOCK_SIZE_MAX: ByteSize = ByteSize::mib(64);

/// The header of a backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Head {
    pub(crate) cluster_id: ClusterId,
    pub(crate) revision: i64,
    pub(crate) applied: LogPosition,
    /// Seconds since 1970.
    pub(crate) made_at: u64,
}

impl Head {
    /// Creates the header of a backup that is made now.
    pub(crate) fn now(cluster_id: ClusterId, revision: i64, applied: LogPosition) -> Self {
        let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Self { cluster_id, revision, applied, made_at: since.as_secs() }
    }

    /// Encodes the magic number, the version and the header.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(START_SIZE + HEAD_SIZE);
        out.extend_from_slice(&MAGIC);
        out.extend_from_slice(&VERSION.to_be_bytes());
        out.extend_from_slice(&self.cluster_id.get().to_be_bytes());
        out.extend_from_slice(&self.revision.to_be_bytes());
        out.extend_from_slice(&self.applied.term.get().to_be_bytes());
        out.extend_from_slice(&self.applied.index.get().to_be_bytes());
        out.extend_from_slice(&self.made_at.to_be_bytes());
        let sum = crc32c::crc32c(&out);
        out.extend_from_slice(&sum.to_be_bytes());
        out
    }

    /// Decodes the header. `sum` is the checksum of the magic number and the version.
    pub(super) fn decode(sum: u32, bytes: &[u8; HEAD_SIZE]) -> Result<Self, &'static str> {
        let (body, expected) = bytes.split_at(HEAD_SIZE - 4);
        if crc32c::crc32c_append(sum, body).to_be_bytes() != expected {
            return Err("header checksum mismatch");
        }
        let number = |index: usize| numbers(body).nth(index).unwrap_or_default();
        Ok(Self {
            cluster_id: ClusterId::from_u64(number(0)).ok_or("the cluster id is 0")?,
            revision: number(1) as i64,
            applied: LogPosition::new(Term::new(number(2)), LogIndex::new(number(3))),
            made_at: number(4),
        })
    }

    /// Describes a file of `size` bytes with this header.
    pub(crate) fn info(&self, size: u64) -> BackupInfo {
        let since = Duration::from_secs(self.made_at);
        let made_at = SystemTime::UNIX_EPOCH.checked_add(since);
        BackupInfo {
            cluster_id: self.cluster_id,
            revision: self.revision,
            applied: self.applied,
            made_at: made_at.unwrap_or(SystemTime::UNIX_EPOCH),
            size,
        }
    }
}

/// The trailer of a backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct End {
    /// The number of blocks.
    pub(super) blocks: u64,
    /// The number of bytes before the length of 0 that precedes the trailer.
    pub(super) size: u64,
}

impl End {
    /// Encodes the trailer. `sum` is the checksum of the file so far, including the length of 0.
    pub(super) fn encode(&self, sum: u32) -> [u8; END_SIZE] {
        let mut out = [0; END_SIZE];
        out[..8].copy_from_slice(&self.blocks.to_be_bytes());
        out[8..16].copy_from_slice(&self.size.to_be_bytes());
        let sum = crc32c::crc32c_append(sum, &out[..16]);
        out[16..].copy_from_slice(&sum.to_be_bytes());
        out
    }
}

fn numbers(bytes: &[u8]) -> impl Iterator<Item = u64> {
    bytes.as_chunks().0.iter().copied().map(u64::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_head_and_end() {
        let head = Head {
            cluster_id: ClusterId::new(0xc1),
            revision: 7,
            applied: LogPosition::new(Term::new(2), LogIndex::new(0x0102)),
            made_at: 1_700_000_000,
        };
        let bytes = head.encode();
        let expected = b"\x89QRB\r\n\x1a\n\0\0\0\x01\0\0\0\0\0\0\0\xc1\0\0\0\0\0\0\0\x07\
            \0\0\0\0\0\0\0\x02\0\0\0\0\0\0\x01\x02\0\0\0\0\x65\x53\xf1\x00";
        assert_eq!(bytes[..START_SIZE + HEAD_SIZE - 4], expected[..]);
        let sum = crc32c::crc32c(&bytes[..START_SIZE]);
        let body = bytes[START_SIZE..].try_into().expect("it has this size");
        assert_eq!(Head::decode(sum, body), Ok(head));
        assert!(Head::decode(sum + 1, body).is_err());
        let end = End { blocks: 3, size: 0x0400 }.encode(9);
        assert_eq!(end[..16], *b"\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\x04\0");
        assert_eq!(end[16..], crc32c::crc32c_append(9, &end[..16]).to_be_bytes());
    }
}
