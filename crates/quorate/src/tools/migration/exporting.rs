//! Writes the state as a snapshot of etcd.

use std::io::{self, BufWriter, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_etcd_files::{Origin, SnapshotWriter, Summary};
use quorate_kv_api::Stored;
use quorate_mvcc::{Exporter, StoreError};
use quorate_types::ClusterId;

use crate::tools::backup::file::Head;
use crate::tools::backup::{BackupError, BackupInfo};

/// A state that is being exported, running or not.
pub(crate) trait ExportSource {
    /// Calls `read` with the exporter.
    fn read<T>(
        &mut self,
        read: impl FnOnce(&mut Exporter) -> Result<T, StoreError>,
    ) -> Result<T, BackupError>;

    /// Is called after each step with the bytes written, and the size of the file once it is known.
    fn stepped(&mut self, written: u64, size: Option<u64>) -> Result<(), BackupError>;
}

/// Reads the state twice: to compute the layout of the file, and to write it.
pub(crate) fn export(
    state: &mut impl ExportSource,
    cluster_id: ClusterId,
    writer: impl Write,
) -> Result<BackupInfo, BackupError> {
    let (head, summary) = state.read(|exporter| describe(exporter, cluster_id))?;
    let written = AtomicU64::new(0);
    let offset = || written.load(Ordering::Relaxed);
    let failed = |error| BackupError::Write { offset: offset(), cause: Arc::new(error) };

    let mut measuring = SnapshotWriter::measuring();
    restart(state, false)?;
    while let Some(records) = state.read(Exporter::step)? {
        add_all(&mut measuring, &records).map_err(failed)?;
        state.stepped(0, None)?;
    }
    let layout = measuring.finish(&summary).map_err(failed)?;
    let size = layout.database_size() + CHECKSUM_SIZE;

    restart(state, true)?;
    state.stepped(0, Some(size))?;
    let counting = ByteCounter { writer, written: &written, has_failed: false };
    let file = SnapshotWriter::new(BufWriter::with_capacity(BUFFER_SIZE, counting), layout);
    let mut file = file.map_err(failed)?;
    while let Some(records) = state.read(Exporter::step)? {
        add_all(&mut file, &records).map_err(failed)?;
        state.stepped(offset(), Some(size))?;
    }
    file.finish(&summary).map_err(failed)?;
    Ok(head.info(size))
}

fn restart(state: &mut impl ExportSource, reads_values: bool) -> Result<(), BackupError> {
    state.read(|exporter| {
        exporter.restart(reads_values);
        Ok(())
    })
}

fn add_all(file: &mut SnapshotWriter<impl Write>, records: &[Stored]) -> io::Result<()> {
    records.iter().try_for_each(|record| file.add(record))
}

fn describe(exporter: &Exporter, cluster_id: ClusterId) -> Result<(Head, Summary), StoreError> {
    let head = Head::now(cluster_id, exporter.revision(), exporter.applied());
    let origin = Origin {
        cluster_id: cluster_id.get(),
        term: head.applied.term.get(),
        index: head.applied.index.get(),
        made_at: head.made_at,
        format: exporter.format()?,
    };
    let summary = Summary {
        compact_revision: Some(exporter.compact_revision()).filter(|revision| *revision >= 0),
        alarms: exporter.alarms()?,
        auth: exporter.auth()?,
        origin: Some(origin),
    };
    Ok((head, summary))
}

/// Counts the bytes that a writer has taken.
struct ByteCounter<'a, W> {
    writer: W,
    written: &'a AtomicU64,
    /// A buffer that is dropped after an error would wait for the writer once more.
    has_failed: bool,
}

impl<W: Write> Write for ByteCounter<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.has_failed {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        self.writer.write_all(bytes).inspect_err(|_| self.has_failed = true)?;
        self.written.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer.flush()
    }
}

/// The size of a SHA-256.
const CHECKSUM_SIZE: u64 = 32;

const BUFFER_SIZE: usize = 256 << 10;
