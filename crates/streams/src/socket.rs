//! One connection.

use std::io::{self, IoSlice, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;

/// A connection to a member or from a caller. Create it from a [`TcpStream`] or a [`UnixStream`],
/// or [relay](Socket::relay) any other stream.
#[derive(Debug)]
pub struct Socket {
    /// Also holds a Unix socket: the calls that are used here are the same for both, and
    /// `UnixStream` cannot peek.
    stream: TcpStream,
    address: String,
}

impl From<TcpStream> for Socket {
    /// Takes the stream, and disables Nagle's algorithm.
    fn from(stream: TcpStream) -> Self {
        // Both calls fail only for a broken connection, which the first read reports.
        let _ = stream.set_nodelay(true);
        let address = stream.peer_addr().map(|mut address| {
            // A listener at `[::]` reports callers over IPv4 in the form of IPv6.
            address.set_ip(address.ip().to_canonical());
            address.to_string()
        });
        Self { stream, address: address.unwrap_or_else(|_| UNKNOWN_ADDRESS.to_owned()) }
    }
}

impl From<UnixStream> for Socket {
    fn from(stream: UnixStream) -> Self {
        Self { stream: OwnedFd::from(stream).into(), address: UNKNOWN_ADDRESS.to_owned() }
    }
}

impl Socket {
    /// Returns the other end's address, as logs and errors show it.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Sets the text that logs and errors show for the other end. No decision depends on it.
    #[must_use]
    pub fn with_address(mut self, address: impl Into<String>) -> Self {
        self.address = address.into();
        self
    }
}

/// The calls of [`TcpStream`] with the same names. Applications must not use them.
#[doc(hidden)]
impl Socket {
    pub fn set_nonblocking(&self, is_nonblocking: bool) -> io::Result<()> {
        self.stream.set_nonblocking(is_nonblocking)
    }

    pub fn set_read_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        self.stream.set_read_timeout(timeout)
    }

    pub fn set_write_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        self.stream.set_write_timeout(timeout)
    }

    pub fn shutdown(&self, how: Shutdown) -> io::Result<()> {
        self.stream.shutdown(how)
    }

    pub fn peek(&self, bytes: &mut [u8]) -> io::Result<usize> {
        self.stream.peek(bytes)
    }

    pub fn try_clone(&self) -> io::Result<Self> {
        Ok(Self { stream: self.stream.try_clone()?, address: self.address.clone() })
    }
}

impl Read for &Socket {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        (&self.stream).read(bytes)
    }
}

impl Write for &Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        (&self.stream).write(bytes)
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        (&self.stream).write_vectored(parts)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Read for Socket {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.stream.read(bytes)
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.write(bytes)
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        self.stream.write_vectored(parts)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }
}

impl AsRawFd for Socket {
    fn as_raw_fd(&self) -> RawFd {
        self.stream.as_raw_fd()
    }
}

const UNKNOWN_ADDRESS: &str = "an unnamed stream";
