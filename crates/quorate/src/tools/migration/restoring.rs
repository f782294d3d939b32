//! Snapshots of etcd where a backup is expected.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::sync::Arc;

use quorate_etcd_files::{EtcdFile, START_SIZE, is_database};
use quorate_kv_api::Stored;
use quorate_mvcc::Loader;
use quorate_types::{ClusterId, LogIndex, LogPosition, Term};

use crate::tools::backup::file::Head;
use crate::tools::backup::{BackupError, BackupInfo};

/// Checks every record of a file of etcd, without writing anything.
///
/// # Errors
///
/// - [`BackupError::Etcd`] if the file is damaged or cannot be read.
/// - [`BackupError::Store`] if it has a record that Quorate cannot store.
pub fn verify<R: Read + Seek>(file: &mut EtcdFile<R>) -> Result<BackupInfo, BackupError> {
    let mut head = head(file)?;
    for record in file.records() {
        let record = record?;
        Loader::check(&record).map_err(BackupError::Store)?;
        if let Stored::Change(change) = record {
            head.revision = head.revision.max(change.event.revision());
        }
    }
    Ok(head.info(file.size()))
}

/// Returns what is known about a file before its changes are read.
pub(super) fn head<R: Read + Seek>(file: &EtcdFile<R>) -> Result<Head, BackupError> {
    let origin = file.summary().origin.unwrap_or_default();
    Loader::check_format(origin.format).map_err(BackupError::Store)?;
    // A database that has members was in use by an etcd since its export.
    let exported = if file.members().is_empty() { origin } else { Default::default() };
    let cluster_id = file.log_tail().map_or(exported.cluster_id, |tail| tail.cluster_id);
    Ok(Head {
        cluster_id: ClusterId::from_u64(cluster_id).unwrap_or(BackupInfo::UNKNOWN_CLUSTER),
        revision: file.summary().compact_revision.unwrap_or(1).max(1),
        // Rows of the v2 store refer to log entries of the origin.
        applied: LogPosition::new(
            Term::new(origin.term.max(1)),
            LogIndex::new(origin.index.max(1)),
        ),
        made_at: exported.made_at,
    })
}

/// A stream whose format is known.
pub(crate) enum DetectedStream<R> {
    /// A backup of Quorate, or no backup at all.
    Other(io::Chain<io::Cursor<Vec<u8>>, R>),
    /// A snapshot of etcd.
    Etcd(Box<EtcdFile<File>>),
}

/// Finds the format of a stream. A snapshot of etcd cannot be read from front to back, so it is
/// copied to a temporary file.
pub(crate) fn sniff<R: Read>(mut reader: R) -> Result<DetectedStream<R>, BackupError> {
    let mut start = Vec::new();
    let read = reader.by_ref().take(START_SIZE as u64).read_to_end(&mut start);
    read.map_err(|error| BackupError::Read { offset: start.len() as u64, cause: Arc::new(error) })?;
    let is_etcd = is_database(&start);
    let mut reader = io::Cursor::new(start).chain(reader);
    if !is_etcd {
        return Ok(DetectedStream::Other(reader));
    }
    let no_copy = |error| BackupError::TemporaryFile { cause: Arc::new(error) };
    let mut copy = tempfile::tempfile().map_err(no_copy)?;
    let mut offset = 0;
    let mut part = Vec::new();
    loop {
        part.clear();
        let read = reader.by_ref().take(PART_SIZE).read_to_end(&mut part);
        offset += part.len() as u64;
        if read.map_err(|error| BackupError::Read { offset, cause: Arc::new(error) })? == 0 {
            return Ok(DetectedStream::Etcd(Box::new(EtcdFile::open(copy)?)));
        }
        copy.write_all(&part).map_err(no_copy)?;
    }
}

const PART_SIZE: u64 = 1 << 20;
