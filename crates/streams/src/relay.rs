//! Streams that are no sockets, such as the application's TLS.
//!
//! Quorate gets one end of a pair of Unix sockets, and a relay copies between the other end and the
//! stream. It ends when both sides have closed, or some time after one of them has.

use std::io::{self, ErrorKind, Read, Write};
use std::net::Shutdown;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::thread;
use std::time::{Duration, Instant};

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};

use crate::Socket;

impl Socket {
    /// Returns a socket whose bytes pass through `stream`, such as a `rustls::StreamOwned`. One
    /// thread copies them until the connection ends.
    ///
    /// `beneath` is a clone of the socket that `stream` reads and writes. It is made non-blocking,
    /// and `stream` must pass on [`ErrorKind::WouldBlock`].
    ///
    /// # Errors
    ///
    /// Those of the operating system, if it has no descriptors or threads left.
    pub fn relay(
        stream: impl Read + Write + Send + 'static,
        beneath: impl Into<Self>,
    ) -> io::Result<Self> {
        let beneath = beneath.into();
        let (socket, local) = UnixStream::pair()?;
        beneath.set_nonblocking(true)?;
        local.set_nonblocking(true)?;
        let poll = Poll::new()?;
        for descriptor in [beneath.as_raw_fd(), local.as_raw_fd()] {
            let interest = Interest::READABLE | Interest::WRITABLE;
            poll.registry().register(&mut SourceFd(&descriptor), Token(0), interest)?;
        }
        let socket = Self::from(socket).with_address(beneath.address());
        thread::Builder::new().name("quorate-relay".to_owned()).spawn(move || {
            // Both sides learn of an error by the end of their connection.
            let _ = copy(poll, stream, &beneath, &local);
        })?;
        Ok(socket)
    }

    /// Returns a socket whose bytes pass through `stream`, such as a `tokio_rustls::TlsStream`. One
    /// task copies them until the connection ends, so a blocked runtime delays them. Needs the
    /// feature `tokio`.
    ///
    /// # Errors
    ///
    /// Those of the operating system, if it has no descriptors left.
    ///
    /// # Panics
    ///
    /// Outside a tokio runtime with I/O and timers.
    #[cfg(feature = "tokio")]
    pub fn relay_tokio(
        stream: impl tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + 'static,
    ) -> io::Result<Self> {
        let (socket, local) = UnixStream::pair()?;
        local.set_nonblocking(true)?;
        let probe = local.try_clone()?;
        let local = tokio::net::UnixStream::from_std(local)?;
        let checks = tokio::time::interval(LINGER_TIME);
        tokio::spawn(copy_on_tokio(Box::pin(stream), local, probe, checks));
        Ok(socket.into())
    }
}

fn copy(
    mut poll: Poll,
    mut stream: impl Read + Write,
    beneath: &Socket,
    mut local: &UnixStream,
) -> io::Result<()> {
    let mut events = Events::with_capacity(2);
    let mut inbound = Direction::new();
    let mut outbound = Direction::new();
    let mut closed_at = None;
    while !(inbound.is_done && outbound.is_done) {
        let sent = outbound.step(&mut local, &mut stream, || beneath.shutdown(Shutdown::Write))?;
        // Reading comes last, because TLS may take bytes off the socket while it writes.
        let received =
            inbound.step(&mut stream, &mut { local }, || local.shutdown(Shutdown::Write))?;
        if received || sent {
            continue;
        }
        if is_closed(local) && closed_at.get_or_insert_with(Instant::now).elapsed() >= LINGER_TIME {
            break;
        }
        ready(poll.poll(&mut events, closed_at.map(|_| LINGER_TIME)))?;
    }
    Ok(())
}

/// Returns whether Quorate can receive nothing more: one side has closed the connection.
fn is_closed(mut local: &UnixStream) -> bool {
    ready(local.write(&[])).is_err()
}

/// The bytes in flight in one direction.
struct Direction {
    buffer: Vec<u8>,
    unwritten: std::ops::Range<usize>,
    /// Whether the source has ended, and the sink was told so.
    is_done: bool,
}

impl Direction {
    fn new() -> Self {
        Self { buffer: vec![0; BUFFER_SIZE], unwritten: 0..0, is_done: false }
    }

    /// Reads or writes once, and calls `end` after the last byte. Returns false if it has to wait.
    fn step(
        &mut self,
        source: &mut impl Read,
        sink: &mut impl Write,
        end: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<bool> {
        if !self.unwritten.is_empty() {
            let written = ready(sink.write(&self.buffer[self.unwritten.clone()]))?;
            self.unwritten.start += written.unwrap_or(0);
            return match written {
                Some(0) => Err(ErrorKind::WriteZero.into()),
                written => Ok(written.is_some()),
            };
        }
        // TLS keeps what the socket did not take.
        if self.is_done || ready(sink.flush())?.is_none() {
            return Ok(false);
        }
        let Some(size) = ready(source.read(&mut self.buffer))? else { return Ok(false) };
        self.unwritten = 0..size;
        if size == 0 {
            self.is_done = true;
            end()?;
        }
        Ok(true)
    }
}

/// Returns `None` for a call that has to wait. Only waiting calls are interrupted by signals.
fn ready<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
            Ok(None)
        }
        other => other.map(Some),
    }
}

#[cfg(feature = "tokio")]
async fn copy_on_tokio(
    stream: impl tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin,
    local: tokio::net::UnixStream,
    probe: UnixStream,
    mut checks: tokio::time::Interval,
) {
    use tokio::io::{AsyncWriteExt as _, copy, split};

    let (mut from_stream, mut to_stream) = split(stream);
    let (mut from_local, mut to_local) = local.into_split();
    let inbound = async {
        copy(&mut from_stream, &mut to_local).await?;
        to_local.shutdown().await
    };
    let outbound = async {
        copy(&mut from_local, &mut to_stream).await?;
        to_stream.shutdown().await
    };
    let abandoned = async {
        while !is_closed(&probe) {
            checks.tick().await;
        }
        tokio::time::sleep(LINGER_TIME).await;
    };
    // Both sides learn of an error by the end of their connection.
    tokio::select! {
        _ = async { tokio::try_join!(inbound, outbound) } => {}
        () = abandoned => {}
    }
}

/// How long the last bytes may take after one side has closed the connection. Without a limit, a
/// dead peer would hold the relay for ever.
const LINGER_TIME: Duration = Duration::from_secs(5);

/// The content of one TLS record.
const BUFFER_SIZE: usize = 16 << 10;
