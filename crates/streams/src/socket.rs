//! One connection.

use std::io::{self, IoSlice, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

/// A connection to a member or from a caller. Create it from a [`TcpStream`]. On Unix it can also
/// be a `UnixStream`, or [relay](Socket::relay) any other stream.
#[derive(Debug)]
pub struct Socket {
    /// Also holds a Unix socket: the calls that are used here are the same for both, and
    /// `UnixStream` cannot peek.
    stream: TcpStream,
    address: String,
    needs_credentials: bool,
    /// A copy of the stream, once it is registered.
    #[cfg(windows)]
    polled: std::sync::OnceLock<mio::net::TcpStream>,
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
        Self::new(stream, address.unwrap_or_else(|_| UNKNOWN_ADDRESS.to_owned()))
    }
}

impl Socket {
    fn new(stream: TcpStream, address: String) -> Self {
        Self {
            stream,
            address,
            needs_credentials: false,
            #[cfg(windows)]
            polled: std::sync::OnceLock::new(),
        }
    }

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

    /// Sets whether a member refuses this connection where it asks for no credentials. Applications
    /// must not use it.
    #[doc(hidden)]
    #[must_use]
    pub fn with_need_of_credentials(self, needs_credentials: bool) -> Self {
        Self { needs_credentials, ..self }
    }

    /// Returns that setting. Applications must not use it.
    #[doc(hidden)]
    pub fn needs_credentials(&self) -> bool {
        self.needs_credentials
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
        self.transfer(|stream| stream.peek(bytes))
    }

    pub fn try_clone(&self) -> io::Result<Self> {
        let copy = Self::new(self.stream.try_clone()?, self.address.clone());
        Ok(copy.with_need_of_credentials(self.needs_credentials))
    }
}

impl Read for &Socket {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.transfer(|mut stream| stream.read(bytes))
    }
}

impl Write for &Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.transfer(|mut stream| stream.write(bytes))
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        self.transfer(|mut stream| stream.write_vectored(parts))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Read for Socket {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        (&*self).read(bytes)
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        (&*self).write(bytes)
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        (&*self).write_vectored(parts)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

const UNKNOWN_ADDRESS: &str = "an unnamed stream";
