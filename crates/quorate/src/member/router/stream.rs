//! The stream of a connection of HTTP, which tells that connection what passes.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;

use super::connection::{HttpConnection, READ_SIZE_MAX};

/// A stream whose reads fail once its connection has had to give way. Applications must not use
/// it.
#[derive(Debug)]
pub struct WatchedStream<S> {
    pub(super) stream: S,
    pub(super) connection: Arc<HttpConnection>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl<S> WatchedStream<S> {
    /// Wraps the stream of a connection, which keeps its permit.
    pub fn new(
        stream: S,
        connection: Arc<HttpConnection>,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Self {
        Self { stream, connection, _permit: permit }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WatchedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // The server's buffer grows with the largest read, and stays while the connection is idle.
        let size_max = buffer.remaining().min(READ_SIZE_MAX);
        let mut part = ReadBuf::new(buffer.initialize_unfilled_to(size_max));
        if Pin::new(&mut self.stream).poll_read(context, &mut part)?.is_ready() {
            let size = part.filled().len();
            return Poll::Ready(self.connection.note_read(size).map(|()| buffer.advance(size)));
        }
        self.connection.await_bytes(context)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WatchedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.connection.note_write(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.connection.note_write(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
