//! A backup of the member as a stream, in the format of etcd's snapshots.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use quorate::Client;
use quorate::backup::{BackupError, Format, Options, Source};
use quorate_kv_api::{AuthQuery, Query};
use tokio::runtime::Handle;
use tokio::sync::mpsc::{self, Sender};
use tonic::Status;

use crate::proto::etcdserverpb::SnapshotResponse;
use crate::{refusal, version};

type SnapshotChunk = Result<SnapshotResponse, Status>;

/// Streams a backup of the current state: a bbolt database and its SHA-256. Both etcd and
/// `quorate::backup` can restore the resulting file.
pub(crate) fn stream_for(source: Source, client: Client) -> BoxStream<'static, SnapshotChunk> {
    let (sender, receiver) = mpsc::channel(PARTS_WAITING_MAX);
    let runtime = Handle::current();
    tokio::task::spawn_blocking(move || write(&source, ChunkWriter::new(sender, runtime)));
    let parts = stream::unfold(receiver, |mut receiver| async move {
        receiver.recv().await.map(|part| (part, receiver))
    });
    // The member may have enabled authentication before it took its view.
    let checked = parts.then(move |part| {
        let permitted =
            client.backend().query(Query::Auth(AuthQuery::MayAdminister), client.timeout());
        async move { permitted.await.map_err(refusal::status).and(part) }
    });
    checked.boxed()
}

fn write(source: &Source, mut parts: ChunkWriter) {
    let size = parts.expected.clone();
    let options = Options::new().format(Format::Etcd);
    let options = options.progress(move |_, of| size.store(of, Ordering::Relaxed));
    let written = match source.write(&mut parts, options) {
        Ok(_) => parts.finish(),
        // The client has disconnected.
        Err(BackupError::Write { .. }) => return,
        Err(BackupError::Stopped(_)) => Err(refusal::stopped()),
        Err(other) => Err(Status::unknown(other.to_string())),
    };
    if let Err(cause) = written {
        // If the client has disconnected, the error can be ignored.
        let _ = parts.send(Err(cause));
    }
}

/// Splits the written data into messages.
struct ChunkWriter {
    sender: Sender<SnapshotChunk>,
    runtime: Handle,
    /// The data of the next message.
    begun: Vec<u8>,
    sent: u64,
    /// The total size in bytes, which is known before the first one is written.
    expected: Arc<AtomicU64>,
}

impl ChunkWriter {
    fn new(sender: Sender<SnapshotChunk>, runtime: Handle) -> Self {
        let begun = Vec::with_capacity(PART_SIZE);
        let expected = Arc::default();
        Self { sender, runtime, begun, sent: 0, expected }
    }

    fn finish(&mut self) -> Result<(), Status> {
        // As in etcd, the checksum has a message of its own.
        let sum = self.begun.split_off(self.begun.len().saturating_sub(SUM_SIZE));
        let disconnected = |_| Status::cancelled("client disconnected");
        if !self.begun.is_empty() {
            self.send_begun(0).map_err(disconnected)?;
        }
        self.begun = sum;
        self.send_begun(0).map_err(disconnected)
    }

    fn send_begun(&mut self, remaining_bytes: u64) -> io::Result<()> {
        let blob = Bytes::from(std::mem::replace(&mut self.begun, Vec::with_capacity(PART_SIZE)));
        self.sent += blob.len() as u64;
        let version = version::CLUSTER.to_owned();
        self.send(Ok(SnapshotResponse { header: None, remaining_bytes, blob, version }))
    }

    /// Waits for a slow reader and fails if it reads nothing for too long, because the member keeps
    /// a snapshot of its state for it.
    fn send(&self, part: SnapshotChunk) -> io::Result<()> {
        let sent = self.runtime.block_on(self.sender.send_timeout(part, READER_TIMEOUT));
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(PART_SIZE - self.begun.len());
        self.begun.extend_from_slice(&bytes[..taken]);
        if self.begun.len() == PART_SIZE {
            // etcd does not count the checksum, but some clients interpret 0 as the end.
            let size = self.sent + (PART_SIZE + SUM_SIZE) as u64;
            let remaining = self.expected.load(Ordering::Relaxed).saturating_sub(size).max(1);
            self.send_begun(remaining)?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The size of a message, as in etcd.
const PART_SIZE: usize = 32 << 10;

/// The size of the SHA-256 after the database.
const SUM_SIZE: usize = 32;

const PARTS_WAITING_MAX: usize = 4;

/// The time that a reader has for one message.
const READER_TIMEOUT: Duration = Duration::from_secs(60);
