//! A socket together with the time limit of one operation.

use std::io::{self, Read, Write};
use std::time::{Duration, Instant};

use quorate_streams::Socket;

use crate::stop::late;

/// A socket with a deadline for everything, or without one, in which case the socket's own timeouts
/// limit each read and write.
#[derive(Clone, Copy)]
pub(super) struct RawSocket<'a> {
    stream: &'a Socket,
    deadline: Option<Instant>,
}

impl<'a> RawSocket<'a> {
    pub(super) fn new(stream: &'a Socket, deadline: Option<Instant>) -> Self {
        Self { stream, deadline }
    }

    /// Returns whether a deadline is set, so that no other time limit is needed.
    #[cfg(feature = "tls-no-provider")]
    pub(super) fn is_timed(&self) -> bool {
        self.deadline.is_some()
    }

    /// Reads some bytes without consuming them.
    pub(super) fn peek(&self, bytes: &mut [u8]) -> io::Result<usize> {
        self.wait(Socket::set_read_timeout, |stream| stream.peek(bytes))
    }

    /// Repeats `one`, which waits for the socket once, until it completes or the deadline has
    /// passed.
    fn wait(
        &self,
        set_timeout: impl Fn(&Socket, Option<Duration>) -> io::Result<()>,
        mut one: impl FnMut(&Socket) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let Some(deadline) = self.deadline else { return one(self.stream) };
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(late());
            }
            set_timeout(self.stream, Some(left.max(TIMEOUT_MIN)))?;
            match one(self.stream) {
                Err(error) if is_timeout(&error) => {}
                done => return done,
            }
        }
    }
}

impl Read for RawSocket<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.wait(Socket::set_read_timeout, |mut stream| stream.read(bytes))
    }
}

impl Write for RawSocket<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.wait(Socket::set_write_timeout, |mut stream| stream.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns whether a read or write ended because of its timeout; the error kind depends on the
/// operating system.
pub(super) fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut)
}

/// The shortest timeout of a socket: zero is not allowed.
pub(super) const TIMEOUT_MIN: Duration = Duration::from_millis(1);
