//! Bulk streams. Each uses a connection of its own.

use std::io::{self, Read, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use quorate_types::MemberId;

use super::connection::Connection;
use super::endpoint::{Endpoint, malformed_from, unreachable};
use super::frames::{FrameError, FrameReader, FrameWriter};
use super::pace::PacedStream;
use super::peer::Peer;
use super::wire::{
    BULK_HEAD_SIZE_MIN, BulkEnd, BulkHead, Frame, FrameKind, StreamKind, VERDICT_SIZE_MAX,
    WireError, decode_verdict, encode_verdict,
};
use crate::bulk::{SizeGuard, check_announced, verdict_of};
use crate::{BULK_CHUNK_SIZE_MAX, BulkSink, BulkSource, Inbox, TransportError};

/// The writing end. Dropping it closes the connection: a receiver that has read no end frame by
/// then knows that the stream is broken.
struct TcpSink {
    shared: Arc<Endpoint>,
    writer: FrameWriter<PacedStream<Connection>>,
    peer: MemberId,
    allowance: SizeGuard,
    chunk: Vec<u8>,
    end: BulkEnd,
}

/// The reading end.
struct TcpSource<'a> {
    shared: &'a Endpoint,
    reader: FrameReader<&'a Connection>,
    peer: MemberId,
    allowance: SizeGuard,
    chunk: Bytes,
    found: BulkEnd,
    state: SourceState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SourceState {
    Open,
    Ended,
    Broken,
}

/// Connects to `peer` and sends the stream's head.
pub(super) fn open(
    shared: &Arc<Endpoint>,
    peer: &Peer,
    header: &[u8],
    size_max: u64,
) -> Result<Box<dyn BulkSink>, TransportError> {
    let opened = shared.open(peer, StreamKind::Bulk);
    let connection = opened.inspect_err(|error| shared.counters.note(error.clone()))?;
    let peer = peer.member;
    connection
        .set_write_timeout(shared.config.tuning.bulk_idle_timeout)
        .map_err(|error| unreachable(peer, error))?;
    let mut sink = TcpSink {
        shared: Arc::clone(shared),
        writer: FrameWriter::new(PacedStream::new(connection, shared.config.pace())),
        peer,
        allowance: SizeGuard::new(size_max),
        chunk: Vec::new(),
        end: BulkEnd::default(),
    };
    sink.write_frame(FrameKind::BulkHead, &BulkHead::encode(size_max, header))
        .map_err(|error| unreachable(peer, error))?;
    Ok(Box::new(sink))
}

/// Receives a bulk stream after the handshake.
pub(super) fn receive(
    shared: &Endpoint,
    connection: &Connection,
    from: MemberId,
    inbox: &dyn Inbox,
) -> Result<(), TransportError> {
    let config = &shared.config;
    connection
        .set_read_timeout(config.tuning.bulk_idle_timeout)
        .and_then(|()| connection.set_write_timeout(config.tuning.write_timeout))
        .map_err(|error| unreachable(from, error))?;
    let mut reader = FrameReader::new(connection, config);
    let head = match read_head(&mut reader, config.message_size_max.bytes()) {
        Ok(Some(head)) => head,
        Ok(None) => return Ok(()),
        Err(FrameError::Malformed(what)) => return Err(malformed_from(from, what.0)),
        Err(FrameError::Io(error)) => return Err(unreachable(from, error)),
    };
    if shared.stop.is_set() {
        return Ok(());
    }
    let verdict = check_announced(head.size_max, config.bulk_size_max).and_then(|()| {
        let mut source = TcpSource {
            shared,
            reader,
            peer: from,
            allowance: SizeGuard::new(head.size_max),
            chunk: Bytes::new(),
            found: BulkEnd::default(),
            state: SourceState::Open,
        };
        let verdict = inbox.bulk(from, head.header, &mut source);
        verdict_of(verdict, &mut source)
    });
    let mut writer = FrameWriter::new(connection);
    writer
        .add(FrameKind::BulkReply, &encode_verdict(&verdict))
        .and_then(|()| writer.flush())
        .map_err(|error| unreachable(from, error))?;
    connection.close_write();
    connection.linger(Instant::now() + LINGER_TIME_MAX, LINGER_SIZE_MAX);
    Ok(())
}

/// Returns the first frame of a stream; `None` if the sender disconnected before it.
fn read_head(
    reader: &mut FrameReader<&Connection>,
    header_size_max: u64,
) -> Result<Option<BulkHead>, FrameError> {
    let size_max = header_size_max + BULK_HEAD_SIZE_MIN as u64;
    match reader.read(size_max)? {
        Some(Frame { kind: FrameKind::BulkHead, payload }) => Ok(Some(BulkHead::decode(payload)?)),
        Some(frame) => {
            let detail = format!("{:?} frame, expected BulkHead", frame.kind);
            Err(FrameError::Malformed(WireError(detail)))
        }
        None => Ok(None),
    }
}

impl TcpSink {
    fn connection(&self) -> &Connection {
        self.writer.get_ref().get_ref()
    }

    fn write_frame(&mut self, kind: FrameKind, payload: &[u8]) -> io::Result<()> {
        self.writer.add(kind, payload).and_then(|()| self.writer.flush())
    }

    fn read_verdict(&self) -> Result<Result<(), String>, FrameError> {
        let connection = self.connection();
        let config = &self.shared.config;
        connection.set_read_timeout(config.tuning.bulk_answer_timeout)?;
        match FrameReader::new(connection, config).wait(VERDICT_SIZE_MAX)? {
            Some(Frame { kind: FrameKind::BulkReply, payload }) => Ok(decode_verdict(&payload)?),
            Some(frame) => {
                let detail = format!("{:?} frame, expected BulkReply", frame.kind);
                Err(FrameError::Malformed(WireError(detail)))
            }
            None => Err(FrameError::Io(io::ErrorKind::UnexpectedEof.into())),
        }
    }

    fn complete(&mut self) -> Result<(), String> {
        self.flush()
            .and_then(|()| self.write_frame(FrameKind::BulkEnd, &self.end.encode()))
            .map_err(|error| error.to_string())?;
        match self.read_verdict() {
            Ok(verdict) => verdict,
            Err(FrameError::Io(error)) => Err(format!("no answer: {error}")),
            Err(FrameError::Malformed(what)) => {
                self.shared.counters.note(malformed_from(self.peer, what.0.clone()));
                Err(what.0)
            }
        }
    }
}

impl Write for TcpSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(BULK_CHUNK_SIZE_MAX - self.chunk.len());
        self.allowance.take(taken).map_err(io::Error::other)?;
        self.chunk.extend_from_slice(&bytes[..taken]);
        if self.chunk.len() == BULK_CHUNK_SIZE_MAX {
            self.flush()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.chunk.is_empty() {
            return Ok(());
        }
        let mut chunk = std::mem::take(&mut self.chunk);
        self.end.add(&chunk);
        let written = self.write_frame(FrameKind::BulkChunk, &chunk);
        if written.is_err() {
            // Part of the chunk may have been sent; nothing may follow it.
            self.connection().close();
        }
        chunk.clear();
        self.chunk = chunk;
        written
    }
}

impl BulkSink for TcpSink {
    fn finish(mut self: Box<Self>) -> Result<(), TransportError> {
        let peer = self.peer;
        self.complete().map_err(|detail| TransportError::Bulk { peer, detail })
    }
}

impl TcpSource<'_> {
    /// Reads the next chunk or the end frame, and checks it.
    fn advance(&mut self) -> io::Result<()> {
        let frame = match self.reader.read(BULK_CHUNK_SIZE_LIMIT) {
            Ok(Some(frame)) => frame,
            Ok(None) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Err(FrameError::Io(error)) => return Err(error),
            Err(FrameError::Malformed(what)) => return Err(self.malformed(what.0)),
        };
        match frame.kind {
            FrameKind::BulkChunk if !frame.payload.is_empty() => {
                let allowed = self.allowance.take(frame.payload.len());
                allowed.map_err(|detail| self.malformed(detail))?;
                self.found.add(&frame.payload);
                self.chunk = frame.payload;
                Ok(())
            }
            FrameKind::BulkEnd => self.check_end(&frame.payload),
            kind => Err(self.malformed(format!("{kind:?} frame in a bulk stream"))),
        }
    }

    fn check_end(&mut self, payload: &[u8]) -> io::Result<()> {
        let expected = BulkEnd::decode(payload).map_err(|what| self.malformed(what.0))?;
        if expected != self.found {
            return Err(self.malformed(format!("stream {:?}, expected {expected:?}", self.found)));
        }
        self.state = SourceState::Ended;
        Ok(())
    }

    fn malformed(&self, detail: String) -> io::Error {
        self.shared.counters.note(malformed_from(self.peer, detail.clone()));
        io::Error::new(io::ErrorKind::InvalidData, detail)
    }
}

impl Read for TcpSource<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if buffer.is_empty() {
            return Ok(0);
        }
        if self.chunk.is_empty() && self.state == SourceState::Open {
            self.advance().inspect_err(|_| self.state = SourceState::Broken)?;
        }
        if self.state == SourceState::Broken {
            return Err(io::Error::new(io::ErrorKind::BrokenPipe, "the stream is already broken"));
        }
        let taken = buffer.len().min(self.chunk.len());
        self.chunk.copy_to_slice(&mut buffer[..taken]);
        Ok(taken)
    }
}

impl BulkSource for TcpSource<'_> {}

const BULK_CHUNK_SIZE_LIMIT: u64 = BULK_CHUNK_SIZE_MAX as u64;

/// How long a receiver that has responded waits for the sender to close. Closing a socket with
/// unread bytes would reset the connection and discard the reply.
const LINGER_TIME_MAX: Duration = Duration::from_secs(1);

/// How many bytes the receiver reads meanwhile: those that were in flight. A sender that keeps
/// writing notices the closed connection.
const LINGER_SIZE_MAX: usize = 8 << 20;
