//! A bulk stream inside one process.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use parking_lot::{Condvar, Mutex};
use quorate_types::MemberId;

use crate::bulk::SizeGuard;
use crate::{BULK_CHUNK_SIZE_MAX, BulkSink, BulkSource, TransportError};

/// The state that sender and receiver share. It needs no timeout: whatever ends one side notifies
/// the other.
pub(super) struct Pipe {
    pub(super) from: MemberId,
    pub(super) to: MemberId,
    state: Mutex<PipeState>,
    changed: Condvar,
}

#[derive(Default)]
struct PipeState {
    /// At most [`CHUNK_COUNT_MAX`], none empty.
    chunks: VecDeque<Bytes>,
    /// The sender has written everything.
    ended: bool,
    /// Why the stream broke. Never changes once set.
    broken: Option<&'static str>,
    /// The receiver's result; `Err` contains the reason of a refusal.
    response: Option<Result<(), String>>,
}

impl Pipe {
    pub(super) fn new(from: MemberId, to: MemberId) -> Self {
        Self { from, to, state: Mutex::default(), changed: Condvar::new() }
    }

    /// Makes all current and later calls of both ends fail, unless the receiver has already
    /// responded.
    pub(super) fn break_off(&self, why: &'static str) {
        let mut state = self.state.lock();
        if state.response.is_none() && state.broken.is_none() {
            state.broken = Some(why);
            state.chunks.clear();
        }
        drop(state);
        self.changed.notify_all();
    }

    /// Sets the receiver's result and notifies the sender.
    pub(super) fn respond(&self, response: Result<(), String>) {
        let mut state = self.state.lock();
        state.response = Some(response);
        state.chunks.clear();
        drop(state);
        self.changed.notify_all();
    }

    fn push(&self, chunk: Bytes) -> Result<(), String> {
        let mut state = self.state.lock();
        loop {
            state.check()?;
            if let Some(response) = &state.response {
                let early = Err("the receiver stopped reading before the end".to_owned());
                return response.clone().and(early);
            }
            if state.chunks.len() < CHUNK_COUNT_MAX {
                break;
            }
            self.changed.wait(&mut state);
        }
        state.chunks.push_back(chunk);
        drop(state);
        self.changed.notify_all();
        Ok(())
    }

    /// Returns the next chunk; `None` at the end.
    fn pop(&self) -> Result<Option<Bytes>, String> {
        let mut state = self.state.lock();
        loop {
            state.check()?;
            if let Some(chunk) = state.chunks.pop_front() {
                drop(state);
                self.changed.notify_all();
                return Ok(Some(chunk));
            }
            if state.ended {
                return Ok(None);
            }
            self.changed.wait(&mut state);
        }
    }

    fn finish(&self) -> Result<(), String> {
        let mut state = self.state.lock();
        state.ended = true;
        self.changed.notify_all();
        loop {
            state.check()?;
            if let Some(response) = &state.response {
                return response.clone();
            }
            self.changed.wait(&mut state);
        }
    }
}

impl PipeState {
    fn check(&self) -> Result<(), String> {
        self.broken.map_or(Ok(()), |why| Err(why.to_owned()))
    }
}

/// The writing end.
pub(super) struct PipeSink {
    pipe: Arc<Pipe>,
    allowance: SizeGuard,
    chunk: BytesMut,
}

impl PipeSink {
    pub(super) fn new(pipe: Arc<Pipe>, size_max: u64) -> Self {
        Self { pipe, allowance: SizeGuard::new(size_max), chunk: BytesMut::new() }
    }
}

impl Write for PipeSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(BULK_CHUNK_SIZE_MAX - self.chunk.len());
        self.allowance.take(taken).map_err(broken_pipe)?;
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
        let chunk = self.chunk.split().freeze();
        self.pipe.push(chunk).map_err(broken_pipe)
    }
}

impl BulkSink for PipeSink {
    fn finish(mut self: Box<Self>) -> Result<(), TransportError> {
        let peer = self.pipe.to;
        let bulk = |detail| TransportError::Bulk { peer, detail };
        self.flush().map_err(|error| bulk(error.to_string()))?;
        self.pipe.finish().map_err(bulk)
    }
}

impl Drop for PipeSink {
    fn drop(&mut self) {
        self.pipe.break_off("the sender closed the stream");
    }
}

/// The reading end. Dropping it before [`Pipe::respond`] breaks the stream.
pub(super) struct PipeSource {
    pipe: Arc<Pipe>,
    chunk: Bytes,
}

impl PipeSource {
    pub(super) fn new(pipe: Arc<Pipe>) -> Self {
        Self { pipe, chunk: Bytes::new() }
    }
}

impl Read for PipeSource {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if buffer.is_empty() {
            return Ok(0);
        }
        if self.chunk.is_empty() {
            match self.pipe.pop().map_err(broken_pipe)? {
                Some(chunk) => self.chunk = chunk,
                None => return Ok(0),
            }
        }
        let taken = buffer.len().min(self.chunk.len());
        self.chunk.copy_to_slice(&mut buffer[..taken]);
        Ok(taken)
    }
}

impl BulkSource for PipeSource {}

impl Drop for PipeSource {
    fn drop(&mut self) {
        self.pipe.break_off("the receiver closed the stream");
    }
}

fn broken_pipe(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::BrokenPipe, why)
}

/// Enough for both ends to work concurrently, and few enough for many streams: 1 MiB each.
const CHUNK_COUNT_MAX: usize = 4;
