//! The sending side of a connection, which shows whether its client reads.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use futures_util::task::AtomicWaker;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// What the requests of a connection know of its writes.
#[derive(Default)]
pub(crate) struct Outlet {
    has_progressed: AtomicBool,
    is_cut: AtomicBool,
    writer: AtomicWaker,
}

/// A connection with its outlet.
pub(crate) struct OutletIo<Io> {
    pub(crate) io: Io,
    pub(crate) outlet: Arc<Outlet>,
}

impl Outlet {
    /// Returns whether bytes were sent since the last call.
    pub(super) fn take_progress(&self) -> bool {
        self.has_progressed.swap(false, Ordering::Relaxed)
    }

    /// Fails the write that waits for the client, which ends the connection.
    pub(super) fn cut(&self) {
        self.is_cut.store(true, Ordering::SeqCst);
        self.writer.wake();
    }

    fn unless_cut<T>(
        &self,
        poll: Poll<io::Result<T>>,
        context: &Context<'_>,
    ) -> Poll<io::Result<T>> {
        if poll.is_pending() {
            self.writer.register(context.waker());
        }
        match self.is_cut.load(Ordering::SeqCst) {
            true => Poll::Ready(Err(io::Error::other(UNREAD))),
            false => poll,
        }
    }
}

impl<Io: AsyncRead + Unpin> AsyncRead for OutletIo<Io> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(context, buffer)
    }
}

impl<Io: AsyncWrite + Unpin> AsyncWrite for OutletIo<Io> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.io).poll_write(context, bytes);
        if written.is_ready() {
            self.outlet.has_progressed.store(true, Ordering::Relaxed);
        }
        self.outlet.unless_cut(written, context)
    }

    /// Joins short slices, so that a short response stays one packet.
    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if let Some(first) =
            slices.first().filter(|it| slices.len() == 1 || it.len() >= JOINED_SIZE_MAX)
        {
            return self.poll_write(context, first);
        }
        let size = slices.iter().map(|it| it.len()).sum::<usize>().min(JOINED_SIZE_MAX);
        let mut joined = Vec::with_capacity(size);
        for slice in slices {
            joined.extend_from_slice(&slice[..slice.len().min(size - joined.len())]);
        }
        self.poll_write(context, &joined)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.io).poll_flush(context);
        self.outlet.unless_cut(flushed, context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}

pub(super) const UNREAD: &str =
    "the client has not read its response, and others needed the memory";

const JOINED_SIZE_MAX: usize = 64 << 10;
