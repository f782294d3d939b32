//! A backup of the member as a stream, in the same format as etcd's snapshots: `etcdctl` checks
//! their size.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use quorate::api::ResponseHeader;
use quorate::backup::{BackupError, Options, Source};
use sha2::{Digest as _, Sha256};
use tokio::runtime::Handle;
use tokio::sync::mpsc::{self, Sender};
use tonic::Status;

use crate::proto::etcdserverpb::SnapshotResponse;
use crate::{refusal, version};

type Part = Result<SnapshotResponse, Status>;

/// Streams a backup of the current state: its data, zeros up to a full sector, and a SHA-256 hash
/// of both. `quorate::backup` can read the resulting file.
pub(crate) fn stream(source: Source, header: ResponseHeader) -> BoxStream<'static, Part> {
    let (sender, receiver) = mpsc::channel(PARTS_WAITING_MAX);
    let runtime = Handle::current();
    tokio::task::spawn_blocking(move || write(&source, Parts::new(header, sender, runtime)));
    let parts = stream::unfold(receiver, |mut receiver| async move {
        receiver.recv().await.map(|part| (part, receiver))
    });
    parts.boxed()
}

fn write(source: &Source, mut parts: Parts) {
    let size = parts.expected.clone();
    let options = Options::new().progress(move |_, of| size.store(of, Ordering::Relaxed));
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
struct Parts {
    header: ResponseHeader,
    sender: Sender<Part>,
    runtime: Handle,
    /// The data of the next message.
    begun: Vec<u8>,
    sum: Sha256,
    sent: u64,
    /// The approximate total size in bytes.
    expected: Arc<AtomicU64>,
}

impl Parts {
    fn new(header: ResponseHeader, sender: Sender<Part>, runtime: Handle) -> Self {
        let begun = Vec::with_capacity(PART_SIZE);
        let sum = Sha256::new();
        let expected = Arc::default();
        Self { header, sender, runtime, begun, sum, sent: 0, expected }
    }

    fn finish(&mut self) -> Result<(), Status> {
        let is_sent =
            |sent: io::Result<()>| sent.map_err(|_| Status::cancelled("client disconnected"));
        self.begun.resize(self.begun.len().next_multiple_of(SECTOR_SIZE), 0);
        is_sent(self.send_begun(0))?;
        let sum = std::mem::take(&mut self.sum).finalize();
        self.begun.extend(sum);
        is_sent(self.send_begun(0))
    }

    fn send_begun(&mut self, remaining_bytes: u64) -> io::Result<()> {
        let blob = Bytes::from(std::mem::replace(&mut self.begun, Vec::with_capacity(PART_SIZE)));
        self.sum.update(&blob);
        self.sent += blob.len() as u64;
        let header = Some(self.header);
        let version = version::CLUSTER.to_owned();
        self.send(Ok(SnapshotResponse { header, remaining_bytes, blob, version }))
    }

    /// Waits for a slow reader and fails if it reads nothing for too long, because the member keeps
    /// a snapshot of its state for it.
    fn send(&self, part: Part) -> io::Result<()> {
        let sent = self.runtime.block_on(self.sender.send_timeout(part, READER_TIMEOUT));
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

impl Write for Parts {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(PART_SIZE - self.begun.len());
        self.begun.extend_from_slice(&bytes[..taken]);
        if self.begun.len() == PART_SIZE {
            // Some clients interpret 0 as the end.
            let size = self.sent + PART_SIZE as u64;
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

/// `etcdctl snapshot save` refuses a file unless its size without the hash is a multiple of this.
const SECTOR_SIZE: usize = 512;

const PARTS_WAITING_MAX: usize = 4;

/// The time that a reader has for one message.
const READER_TIMEOUT: Duration = Duration::from_secs(60);

const _: () = assert!(PART_SIZE.is_multiple_of(SECTOR_SIZE), "all parts but the last are whole");
