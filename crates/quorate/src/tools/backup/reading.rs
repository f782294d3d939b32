//! Reading of backups, with a check of every byte.

use std::io::Read;
use std::sync::Arc;

use quorate_mvcc::{StagedSnapshot, StoreError};

use super::file::{BLOCK_SIZE_MAX, END_SIZE, End, HEAD_SIZE, Head, MAGIC, START_SIZE, VERSION};
use super::{BackupError, BackupInfo};
use crate::tools::migration::restoring::{self, DetectedStream, sniff};

/// Reads a whole backup and checks every byte, as [`restore`](super::restore) does, without writing
/// anything. It needs memory for one block.
///
/// A snapshot of etcd is copied to a temporary file first. To check a file in place, use
/// [`migration::verify`](crate::migration::verify).
///
/// ```
/// # use quorate::backup;
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let mut file = Vec::new();
/// let info = node.backup(&mut file)?;
/// assert_eq!(backup::verify(&file[..])?, info);
/// assert!(backup::verify(&file[..file.len() - 1]).is_err());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
///
/// - [`BackupError::NoBackup`] or [`BackupError::NewerFormat`] if the file is not a backup, or a
///   newer one.
/// - [`BackupError::CutOff`] or [`BackupError::Damaged`] if it is incomplete or damaged.
/// - [`BackupError::Read`] if `reader` fails.
/// - [`BackupError::Store`] if the content was written by a newer version of Quorate.
/// - [`BackupError::Etcd`] or [`BackupError::TemporaryFile`] for a snapshot of etcd.
pub fn verify(reader: impl Read) -> Result<BackupInfo, BackupError> {
    match sniff(reader)? {
        DetectedStream::Other(reader) => {
            BackupReader::begin(reader)?.read_into(&mut StagedSnapshot::only_checking())
        }
        DetectedStream::Etcd(mut file) => restoring::verify(&mut file),
    }
}

/// A backup file that is being read.
pub(crate) struct BackupReader<R> {
    source: CheckedInput<R>,
    head: Head,
}

/// The bytes of the file, with their count and checksum.
struct CheckedInput<R> {
    reader: R,
    blocks: u64,
    size: u64,
    /// The CRC-32C of all bytes so far.
    sum: u32,
}

impl<R: Read> BackupReader<R> {
    pub(crate) fn begin(reader: R) -> Result<Self, BackupError> {
        let mut source = CheckedInput { reader, blocks: 0, size: 0, sum: 0 };
        let start = source.take(START_SIZE as u64)?;
        let magic = &start[..start.len().min(MAGIC.len())];
        if magic.is_empty() || !MAGIC.starts_with(magic) {
            return Err(BackupError::NoBackup);
        }
        let [.., a, b, c, d] = source.whole::<START_SIZE>(start)?;
        let found = u32::from_be_bytes([a, b, c, d]);
        if found > VERSION {
            return Err(BackupError::NewerFormat { found, supported: VERSION });
        }
        let sum = source.sum;
        let head = source.take(HEAD_SIZE as u64)?;
        let head = Head::decode(sum, &source.whole(head)?);
        let head = head.map_err(|detail| source.damaged(0, detail))?;
        Ok(Self { source, head })
    }

    pub(crate) fn head(&self) -> &Head {
        &self.head
    }

    /// Passes all blocks to `staged`. Succeeds if the file is complete and correct.
    pub(crate) fn read_into(self, staged: &mut StagedSnapshot) -> Result<BackupInfo, BackupError> {
        let Self { mut source, head } = self;
        let mut offset = source.size;
        while let Some(block) = source.block()? {
            staged.push_block(&block).map_err(|refused| match refused {
                StoreError::MalformedSnapshot { detail, .. } => source.damaged(offset, detail),
                StoreError::Corrupt { .. } => source.damaged(offset, &refused.to_string()),
                other => BackupError::Store(other),
            })?;
            source.blocks += 1;
            offset = source.size;
        }
        let is_reported =
            (staged.position(), staged.revision()) == (head.applied, Some(head.revision));
        if staged.finish().is_err() || !is_reported {
            return Err(source.damaged(offset, "the content does not match the header"));
        }
        Ok(head.info(source.size))
    }
}

impl<R: Read> CheckedInput<R> {
    /// Reads the next block; `None` after a valid trailer.
    fn block(&mut self) -> Result<Option<Vec<u8>>, BackupError> {
        let offset = self.size;
        let length = self.take(4)?;
        let length = u32::from_be_bytes(self.whole(length)?);
        if length == 0 {
            return self.end(offset).map(|()| None);
        }
        if u64::from(length) > BLOCK_SIZE_MAX.bytes() {
            return Err(self.damaged(offset, "the block is too long"));
        }
        let block = self.take(length.into())?;
        if block.len() < length as usize {
            return Err(self.cut_off());
        }
        Ok(Some(block))
    }

    /// Reads the trailer after its length field, which began at `offset`, and checks that nothing
    /// follows.
    fn end(&mut self, offset: u64) -> Result<(), BackupError> {
        let expected = End { blocks: self.blocks, size: offset }.encode(self.sum);
        let end = self.take(END_SIZE as u64)?;
        if self.whole::<END_SIZE>(end)? != expected {
            return Err(self.damaged(offset, "the trailer does not match the content"));
        }
        match self.is_well_closed()? {
            true => Ok(()),
            false => Err(self.damaged(offset, "unexpected data after the trailer")),
        }
    }

    /// Returns whether the file ends here, or continues with what etcd's clients append to a
    /// snapshot that they save: zeros up to the next sector boundary, and a SHA-256, which adds
    /// nothing to the checks made here.
    fn is_well_closed(&mut self) -> Result<bool, BackupError> {
        let size = self.size;
        let padding = size.next_multiple_of(SECTOR_SIZE) - size;
        // One byte more than allowed, to detect that something follows.
        let rest = self.take(padding + SUM_SIZE + 1)?;
        self.size = size;
        let is_sum_there = rest.len() as u64 == padding + SUM_SIZE;
        let is_padded = rest.iter().take(padding as usize).all(|byte| *byte == 0);
        Ok(rest.is_empty() || (is_sum_there && is_padded))
    }

    /// Reads the next `size` bytes, or fewer at the end of the file. Memory grows with the bytes
    /// that arrive, not with the announced size.
    fn take(&mut self, size: u64) -> Result<Vec<u8>, BackupError> {
        let mut bytes = Vec::new();
        let read = self.reader.by_ref().take(size).read_to_end(&mut bytes);
        self.size += bytes.len() as u64;
        self.sum = crc32c::crc32c_append(self.sum, &bytes);
        match read {
            Ok(_) => Ok(bytes),
            Err(error) => Err(BackupError::Read { offset: self.size, cause: Arc::new(error) }),
        }
    }

    fn whole<const N: usize>(&self, bytes: Vec<u8>) -> Result<[u8; N], BackupError> {
        bytes.try_into().map_err(|_| self.cut_off())
    }

    fn cut_off(&self) -> BackupError {
        BackupError::CutOff { offset: self.size, block: self.blocks }
    }

    fn damaged(&self, offset: u64, detail: &str) -> BackupError {
        BackupError::Damaged { offset, block: self.blocks, detail: detail.to_owned() }
    }
}

/// The sector size that etcd's clients assume.
const SECTOR_SIZE: u64 = 512;

/// The size of a SHA-256 in bytes.
const SUM_SIZE: u64 = 32;
