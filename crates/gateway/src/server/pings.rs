//! Disconnects clients that ping too often, by the rules of gRPC's proposal A8.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::frames::{DATA, FrameScanner, HEADERS, PING, PREFACE};

/// A connection whose pings are counted.
pub(super) struct PingLimit<Io> {
    io: Io,
    /// 0 if there is no limit, or the connection is not HTTP/2.
    interval_min: Duration,
    preface_left: &'static [u8],
    received: FrameScanner,
    sent: FrameScanner,
    last_ping: Option<Instant>,
    /// The early pings since the last response.
    strikes: u32,
}

impl<Io> PingLimit<Io> {
    pub(super) fn new(io: Io, interval_min: Duration) -> Self {
        Self {
            io,
            interval_min,
            preface_left: PREFACE,
            received: FrameScanner::default(),
            sent: FrameScanner::default(),
            last_ping: None,
            strikes: 0,
        }
    }

    fn count_pings(&mut self, bytes: &[u8]) {
        let (preface, frames) = bytes.split_at(bytes.len().min(self.preface_left.len()));
        let Some(preface_left) = self.preface_left.strip_prefix(preface) else {
            self.interval_min = Duration::ZERO;
            return;
        };
        self.preface_left = preface_left;
        self.received.scan(frames, |head| {
            if head.kind == PING && head.flags & ACK == 0 {
                let last = self.last_ping.replace(Instant::now());
                self.strikes += u32::from(last.is_some_and(|at| at.elapsed() < self.interval_min));
            }
        });
    }
}

impl<Io: AsyncRead + AsyncWrite + Unpin> AsyncRead for PingLimit<Io> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buffer.filled().len();
        if buffer.remaining() <= READ_SIZE_MAX {
            ready!(Pin::new(&mut self.io).poll_read(context, buffer))?;
        } else {
            let mut part = ReadBuf::new(buffer.initialize_unfilled_to(READ_SIZE_MAX));
            ready!(Pin::new(&mut self.io).poll_read(context, &mut part))?;
            let size = part.filled().len();
            buffer.advance(size);
        }
        if !self.interval_min.is_zero() {
            self.count_pings(&buffer.filled()[start..]);
        }
        if self.strikes <= STRIKES_MAX {
            return Poll::Ready(Ok(()));
        }
        // Clients double their interval when they get this. The connection ends in any case.
        if self.sent.is_between_frames() {
            let _written = Pin::new(&mut self.io).poll_write(context, TOO_MANY_PINGS);
            let _flushed = Pin::new(&mut self.io).poll_flush(context);
        }
        buffer.set_filled(start);
        Poll::Ready(Err(io::Error::other("the client sent too many pings")))
    }
}

impl<Io: AsyncWrite + Unpin> AsyncWrite for PingLimit<Io> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let size = ready!(Pin::new(&mut this.io).poll_write(context, bytes))?;
        if !this.interval_min.is_zero() {
            this.sent.scan(&bytes[..size], |head| {
                if [DATA, HEADERS].contains(&head.kind) {
                    this.last_ping = None;
                    this.strikes = 0;
                }
            });
        }
        Poll::Ready(Ok(size))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}

/// The flag of the response to a ping.
const ACK: u8 = 1;
const STRIKES_MAX: u32 = 2;

/// After longer reads, each connection of HTTP/1 would keep a buffer of up to 400 KiB.
const READ_SIZE_MAX: usize = 30 << 10;

/// `GOAWAY` with `ENHANCE_YOUR_CALM`. It says that any request may have been processed.
const TOO_MANY_PINGS: &[u8] = b"\0\0\x16\x07\0\0\0\0\0\x7f\xff\xff\xff\0\0\0\x0btoo_many_pings";
