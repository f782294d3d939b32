//! Reads the end of etcd's write-ahead log.
//!
//! etcd acknowledges a write once it is in the log, and commits its database every 100 ms. So the
//! database of a killed etcd lacks the last writes.

mod frames;
pub(crate) mod request;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use bytes::Bytes;
use prost::Message;

use crate::{FileError, LoggedRequest};
use frames::{Record, WalReader};

/// The entries of a log that the database beside it has not applied.
///
/// It includes entries that are not known to be committed. etcd persists that knowledge late, so
/// their clients may have been notified that they succeeded.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct LogTail {
    /// The id of the cluster.
    pub cluster_id: u64,
    /// The requests that may change the database, in their order.
    pub requests: Vec<LoggedRequest>,
    /// The last entry that is known to be committed.
    pub commit: u64,
    /// The index of the last entry, or that of the database if it is higher.
    pub last: u64,
}

impl LogTail {
    /// Reads the entries after the index `applied` from the files in `folder`.
    pub(crate) fn read(folder: &Path, applied: u64) -> Result<Self, FileError> {
        let files = list(folder).map_err(|error| unreadable(folder, error))?;
        let gap = |missing| FileError::LogGap { path: folder.to_owned(), missing };
        let next = applied.saturating_add(1);
        let start = files.iter().rposition(|file| file.first_index <= next).ok_or(gap(next))?;
        let files = &files[start..];
        let mut reading =
            TailReader { tail: Self { last: applied, ..Self::default() }, applied, size: 0 };
        let mut sum = None;
        for (number, file) in files.iter().enumerate() {
            let mut frames = WalReader::open(&file.path, sum, number + 1 == files.len())?;
            while let Some(record) = frames.next_record()? {
                match reading.add(record) {
                    Ok(()) => {}
                    Err(WalFault::Malformed(detail)) => return Err(frames.damaged(detail)),
                    Err(WalFault::Missing(index)) => return Err(gap(index)),
                }
                if reading.size > SIZE_MAX {
                    return Err(FileError::LogTooLong { path: folder.to_owned(), limit: SIZE_MAX });
                }
            }
            sum = frames.sum();
        }
        let tail = reading.tail;
        // The member has received a snapshot, and was stopped before it replaced its database.
        if tail.commit > tail.last {
            return Err(gap(tail.last + 1));
        }
        Ok(tail)
    }
}

/// Calls `visit` with the data of each entry after an index, also of one that a later one replaces.
pub(crate) fn visit_entries(
    folder: &Path,
    after: u64,
    mut visit: impl FnMut(Bytes),
) -> Result<(), FileError> {
    let files = list(folder).map_err(|error| unreadable(folder, error))?;
    let start = files.iter().rposition(|file| file.first_index <= after).unwrap_or(0);
    let mut sum = None;
    for (number, file) in files.iter().enumerate().skip(start) {
        let mut frames = WalReader::open(&file.path, sum, number + 1 == files.len())?;
        while let Some(record) = frames.next_record()? {
            if record.kind == KIND_ENTRY
                && let Ok(Entry { kind: ENTRY_NORMAL, index, data }) = Entry::decode(record.data)
                && index > after
            {
                visit(data);
            }
        }
        sum = frames.sum();
    }
    Ok(())
}

/// A tail that is being read.
struct TailReader {
    tail: LogTail,
    applied: u64,
    /// The size of the entries of all requests.
    size: usize,
}

enum WalFault {
    Malformed(&'static str),
    Missing(u64),
}

impl TailReader {
    fn add(&mut self, record: Record) -> Result<(), WalFault> {
        let malformed = |_| WalFault::Malformed("the record cannot be decoded");
        match record.kind {
            KIND_METADATA => {
                self.tail.cluster_id = Metadata::decode(record.data).map_err(malformed)?.cluster_id;
            }
            KIND_STATE => {
                self.tail.commit = HardState::decode(record.data).map_err(malformed)?.commit;
            }
            KIND_ENTRY => self.add_entry(Entry::decode(record.data).map_err(malformed)?)?,
            frames::KIND_SUM | KIND_SNAPSHOT => {}
            _ => return Err(WalFault::Malformed("the record has an unknown type")),
        }
        Ok(())
    }

    /// Adds an entry, which replaces those with the same or a higher index.
    fn add_entry(&mut self, entry: Entry) -> Result<(), WalFault> {
        let Entry { kind, index, data } = entry;
        if index.saturating_sub(1) > self.tail.last {
            return Err(WalFault::Missing(self.tail.last + 1));
        }
        let requests = &mut self.tail.requests;
        requests.truncate(requests.partition_point(|request| request.index < index));
        self.tail.last = index.max(self.applied);
        if index > self.applied && kind == ENTRY_NORMAL {
            let request = LoggedRequest::decode(index, &data).map_err(WalFault::Malformed)?;
            self.size += request.as_ref().map_or(0, |_| data.len() + size_of::<LoggedRequest>());
            requests.extend(request);
        }
        Ok(())
    }
}

/// A file of the log, whose name is `SEQUENCE-INDEX.wal` with hexadecimal numbers.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct WalFile {
    sequence: u64,
    first_index: u64,
    path: PathBuf,
}

fn list(folder: &Path) -> io::Result<Vec<WalFile>> {
    let parse = |path: PathBuf| {
        let name = path.file_name()?.to_str()?.strip_suffix(".wal")?;
        let (sequence, first_index) = name.split_once('-')?;
        let sequence = u64::from_str_radix(sequence, 16).ok()?;
        let first_index = u64::from_str_radix(first_index, 16).ok()?;
        Some(WalFile { sequence, first_index, path })
    };
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        files.extend(parse(entry?.path()));
    }
    files.sort();
    Ok(files)
}

pub(crate) fn unreadable(path: &Path, error: io::Error) -> FileError {
    FileError::LogRead { path: path.to_owned(), cause: Arc::new(error) }
}

/// etcd's `Metadata`.
#[derive(Message)]
struct Metadata {
    #[prost(uint64, tag = "2")]
    cluster_id: u64,
}

/// Raft's `HardState`.
#[derive(Message)]
struct HardState {
    #[prost(uint64, tag = "3")]
    commit: u64,
}

/// Raft's `Entry`.
#[derive(Message)]
struct Entry {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    data: Bytes,
}

const KIND_METADATA: i64 = 1;
const KIND_ENTRY: i64 = 2;
const KIND_STATE: i64 = 3;
const KIND_SNAPSHOT: i64 = 5;

/// The kind of an entry that changes no membership.
const ENTRY_NORMAL: i32 = 0;

/// The requests stay in memory, because a later entry can replace them. Usually they are those of a
/// tenth of a second.
const SIZE_MAX: usize = 1 << 30;

#[cfg(test)]
mod tests;
