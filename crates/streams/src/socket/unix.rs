//! A socket as a file descriptor.

use std::io;
use std::net::TcpStream;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;

use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};

use super::{Socket, UNKNOWN_ADDRESS};

/// Applications must not use these.
#[doc(hidden)]
impl Socket {
    /// Makes the socket non-blocking, and has its events reported with `token`.
    ///
    /// # Errors
    ///
    /// Those of the system.
    pub fn register(&self, registry: &Registry, token: Token) -> io::Result<()> {
        self.set_nonblocking(true)?;
        let interests = Interest::READABLE | Interest::WRITABLE;
        registry.register(&mut SourceFd(&self.as_raw_fd()), token, interests)
    }

    /// Ends the events before the socket is dropped. The application may hold a copy of it.
    pub fn deregister(&self, registry: &Registry) {
        let _unknown = registry.deregister(&mut SourceFd(&self.as_raw_fd()));
    }

    pub(super) fn transfer(
        &self,
        call: impl FnOnce(&TcpStream) -> io::Result<usize>,
    ) -> io::Result<usize> {
        call(&self.stream)
    }
}

impl From<UnixStream> for Socket {
    fn from(stream: UnixStream) -> Self {
        Self::new(OwnedFd::from(stream).into(), UNKNOWN_ADDRESS.to_owned())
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
