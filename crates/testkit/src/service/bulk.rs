//! A snapshot on its way over a link.

use std::io::{self, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use quorate::transport::{BulkSink, BulkSource, TransportError};
use quorate_types::MemberId;
use tokio::sync::{mpsc, oneshot};

use super::executor::{self, current};
use super::{links, threads};

type Verdict = Result<(), TransportError>;

/// Returns whether the transports at both ends run.
type IsOpen = Arc<dyn Fn() -> bool + Send + Sync>;

pub(super) struct LinkSink {
    peer: MemberId,
    machine: usize,
    /// An empty chunk is the end.
    chunks: mpsc::UnboundedSender<Vec<u8>>,
    verdict: oneshot::Receiver<Verdict>,
    is_open: IsOpen,
}

pub(super) struct LinkSource {
    chunks: mpsc::UnboundedReceiver<Vec<u8>>,
    chunk: Option<io::Cursor<Vec<u8>>>,
    is_open: IsOpen,
}

pub(super) fn stream(
    peer: MemberId,
    machine: usize,
    is_open: IsOpen,
) -> (LinkSink, LinkSource, oneshot::Sender<Verdict>) {
    let (chunks, arriving) = mpsc::unbounded_channel();
    let (sender, verdict) = oneshot::channel();
    let source = LinkSource { chunks: arriving, chunk: None, is_open: is_open.clone() };
    (LinkSink { peer, machine, chunks, verdict, is_open }, source, sender)
}

pub(super) fn broken(peer: MemberId) -> TransportError {
    TransportError::Bulk { peer, detail: "the stream broke".to_owned() }
}

/// Blocks for one step of a stream.
fn step<T>(is_open: &IsOpen, future: impl Future<Output = Option<T>>) -> io::Result<T> {
    let result = threads::block_on(executor::timeout(SILENCE_MAX, future));
    result.flatten().filter(|_| is_open()).ok_or(io::ErrorKind::BrokenPipe.into())
}

impl LinkSink {
    fn send(&self, chunk: &[u8]) -> io::Result<usize> {
        let from = current().machine;
        let time = links::LINKS.with_borrow(|links| links.bulk_time) * chunk.len() as u32 / 1_024;
        step(&self.is_open, async {
            executor::until(|| links::delay(from, self.machine).is_some()).await;
            executor::sleep(time).await;
            (!links::breaks_connection(from, self.machine)).then_some(())?;
            self.chunks.send(chunk.to_vec()).ok().map(|()| chunk.len())
        })
    }
}

impl Write for LinkSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        bytes.chunks(CHUNK_SIZE).next().map_or(Ok(0), |chunk| self.send(chunk))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl BulkSink for LinkSink {
    fn finish(self: Box<Self>) -> Verdict {
        // A receiver that has read enough no longer listens.
        let _unheard = self.send(&[]);
        let Self { peer, verdict, is_open, .. } = *self;
        step(&is_open, async { verdict.await.ok() }).map_err(|_| broken(peer))?
    }
}

impl Read for LinkSource {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.chunk.take_if(|it| it.position() >= it.get_ref().len().max(1) as u64);
        match &mut self.chunk {
            Some(chunk) => chunk.read(buffer),
            none => {
                none.insert(io::Cursor::new(step(&self.is_open, self.chunks.recv())?)).read(buffer)
            }
        }
    }
}

impl BulkSource for LinkSource {}

const CHUNK_SIZE: usize = 64 << 10;

/// A shutdown waits for the stream, so this is short.
const SILENCE_MAX: Duration = Duration::from_secs(3);
