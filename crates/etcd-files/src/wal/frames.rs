//! The records of one file of the log.
//!
//! A frame is a little-endian `u64`, a record, and padding. The number has the size of the record
//! in its low 56 bits, and that of the padding in the next three. Zeros follow the last frame.

use std::fs::File;
use std::io::{BufReader, Read};
use std::path::Path;

use bytes::Bytes;
use prost::Message;

use super::unreadable;
use crate::FileError;

/// etcd's `walpb.Record`.
#[derive(Message)]
pub(super) struct Record {
    #[prost(int64, tag = "1")]
    pub(super) kind: i64,
    /// The CRC-32C of the data of this record and all earlier ones.
    #[prost(uint32, tag = "2")]
    pub(super) sum: u32,
    #[prost(bytes = "bytes", tag = "3")]
    pub(super) data: Bytes,
}

/// The first record of a file, which has the checksum of the files before it.
pub(super) const KIND_SUM: i64 = 4;

pub(super) struct WalReader<'a> {
    path: &'a Path,
    file: BufReader<File>,
    /// Whether a crash may have torn the last record.
    is_last: bool,
    /// The checksum so far; `None` before the first record that is read of the log.
    sum: Option<u32>,
    /// The offset of the current frame.
    offset: u64,
    /// The offset of the next frame.
    end: u64,
}

impl<'a> WalReader<'a> {
    pub(super) fn open(path: &'a Path, sum: Option<u32>, is_last: bool) -> Result<Self, FileError> {
        let file = BufReader::new(File::open(path).map_err(|error| unreadable(path, error))?);
        Ok(Self { path, file, is_last, sum, offset: 0, end: 0 })
    }

    pub(super) fn sum(&self) -> Option<u32> {
        self.sum
    }

    pub(super) fn next_record(&mut self) -> Result<Option<Record>, FileError> {
        self.offset = self.end;
        let length = self.take(LENGTH_SIZE)?.try_into().map_or(0, u64::from_le_bytes);
        if length == 0 {
            return Ok(None);
        }
        let size = length & SIZE_MASK;
        let padded = size + (length >> 56 & 7);
        if size > RECORD_SIZE_MAX {
            return Err(self.damaged("the record is too long"));
        }
        let frame = Bytes::from(self.take(padded)?);
        let is_whole = frame.len() as u64 == padded;
        let record = is_whole.then(|| Record::decode(frame.slice(..size as usize)).ok());
        match record.flatten().filter(|record| self.has_right_sum(record)) {
            Some(record) => {
                self.sum = Some(record.sum);
                Ok(Some(record))
            }
            // Such a record was never fsynced, and so never acknowledged.
            None if self.is_last && (!is_whole || self.has_unwritten_sector(&frame)) => Ok(None),
            None => Err(self.damaged("the record does not match its checksum")),
        }
    }

    fn has_right_sum(&self, record: &Record) -> bool {
        match self.sum {
            None => record.kind == KIND_SUM,
            Some(sum) => crc32c::crc32c_append(sum, &record.data) == record.sum,
        }
    }

    fn has_unwritten_sector(&self, frame: &[u8]) -> bool {
        let start = self.offset + LENGTH_SIZE;
        let first = (SECTOR_SIZE - start % SECTOR_SIZE) as usize;
        let (first, rest) = frame.split_at(first.min(frame.len()));
        let mut sectors = std::iter::once(first).chain(rest.chunks(SECTOR_SIZE as usize));
        sectors.any(|sector| sector.iter().all(|byte| *byte == 0))
    }

    /// Reads `size` bytes, or fewer at the end of the file.
    fn take(&mut self, size: u64) -> Result<Vec<u8>, FileError> {
        let mut bytes = Vec::new();
        let read = self.file.by_ref().take(size).read_to_end(&mut bytes);
        self.end += read.map_err(|error| unreadable(self.path, error))? as u64;
        Ok(bytes)
    }

    pub(super) fn damaged(&self, detail: &'static str) -> FileError {
        FileError::LogDamaged { path: self.path.to_owned(), offset: self.offset, detail }
    }
}

const LENGTH_SIZE: u64 = 8;
const SIZE_MASK: u64 = (1 << 56) - 1;
const SECTOR_SIZE: u64 = 512;

/// Far above the largest request that etcd recommends, which has 10 MiB.
const RECORD_SIZE_MAX: u64 = 256 << 20;
