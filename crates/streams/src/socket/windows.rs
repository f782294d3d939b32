//! The events of a socket on Windows.

use std::io;
use std::net::TcpStream;

use mio::{Interest, Registry, Token};

use super::Socket;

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
        let copy = self.stream.try_clone()?;
        copy.set_nonblocking(true)?;
        let mut polled = mio::net::TcpStream::from_std(copy);
        registry.register(&mut polled, token, Interest::READABLE | Interest::WRITABLE)?;
        self.polled.set(polled).map_err(|_| io::ErrorKind::AlreadyExists.into())
    }

    /// Does nothing: the events end when the socket is dropped.
    pub fn deregister(&self, _registry: &Registry) {}

    /// Reads or writes. `mio` reports the next event only after it has seen a call that would
    /// block.
    pub(super) fn transfer(
        &self,
        call: impl FnOnce(&TcpStream) -> io::Result<usize>,
    ) -> io::Result<usize> {
        match self.polled.get() {
            Some(polled) => polled.try_io(|| call(&self.stream)),
            None => call(&self.stream),
        }
    }
}
