//! A socket with or without TLS, for both sides of a client's connection.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Wake;

use mio::{Registry, Token};
use quorate_streams::Socket;

/// The byte that each side sends after the preface.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[doc(hidden)]
pub enum Protection {
    /// Plain text.
    None = 0,
    /// TLS with a key that is derived from the client secret.
    Secret = 1,
    /// TLS with certificates.
    Certificate = 2,
}

/// The first byte of a member within TLS: it has accepted the handshake of the client.
pub const ACCEPTED: u8 = 1;

/// The bytes of a connection in plain text.
#[derive(Debug)]
pub struct Channel {
    /// The connection.
    pub socket: Socket,
    /// Its encryption.
    #[cfg(feature = "tls-no-provider")]
    pub tls: Option<Box<rustls::Connection>>,
}

impl Channel {
    /// Creates a channel without TLS.
    pub fn plain(socket: Socket) -> Self {
        Self {
            socket,
            #[cfg(feature = "tls-no-provider")]
            tls: None,
        }
    }

    /// Reads some bytes; returns 0 if none are available now.
    ///
    /// # Errors
    ///
    /// Those of the socket and of TLS; `UnexpectedEof` if the other side has closed.
    pub fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        #[cfg(feature = "tls-no-provider")]
        if let Some(tls) = &mut self.tls {
            loop {
                let size = progress(|| tls.reader().read(bytes))?;
                if size > 0 || progress(|| tls.read_tls(&mut &self.socket))? == 0 {
                    return Ok(size);
                }
                tls.process_new_packets().map_err(io::Error::other)?;
            }
        }
        progress(|| (&self.socket).read(bytes))
    }

    /// Writes until the socket is full, and returns how many bytes were taken. TLS may keep some of
    /// them for the next call, which may be without bytes.
    ///
    /// # Errors
    ///
    /// Those of the socket and of TLS.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut taken = 0;
        while self.flush()? && taken < bytes.len() {
            match self.write_some(&bytes[taken..])? {
                0 => break,
                size => taken += size,
            }
        }
        Ok(taken)
    }

    /// Writes what TLS has kept, and returns whether that was all.
    ///
    /// # Errors
    ///
    /// Those of the socket.
    pub fn flush(&mut self) -> io::Result<bool> {
        #[cfg(feature = "tls-no-provider")]
        if let Some(tls) = &mut self.tls {
            while tls.wants_write() {
                if progress(|| tls.write_tls(&mut &self.socket))? == 0 {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Reads once for the handshake of TLS and responds. Returns whether the handshake is complete,
    /// or `None` if nothing was available.
    ///
    /// # Errors
    ///
    /// As [`Self::read`]. The other side was notified, if possible.
    pub fn shake_hands(&mut self) -> io::Result<Option<bool>> {
        self.flush()?;
        #[cfg(feature = "tls-no-provider")]
        if let Some(tls) = self.tls.as_mut().filter(|tls| tls.is_handshaking()) {
            if progress(|| tls.read_tls(&mut &self.socket))? == 0 {
                return Ok(None);
            }
            let processed = tls.process_new_packets().map(drop);
            let is_complete = !tls.is_handshaking();
            let flushed = self.flush();
            processed.map_err(io::Error::other)?;
            return flushed.map(|_| Some(is_complete));
        }
        Ok(Some(true))
    }

    fn write_some(&mut self, bytes: &[u8]) -> io::Result<usize> {
        #[cfg(feature = "tls-no-provider")]
        if let Some(tls) = &mut self.tls {
            return tls.writer().write(bytes);
        }
        progress(|| (&self.socket).write(bytes))
    }
}

/// Wakes an event loop, with a system call only if the loop may be asleep.
#[derive(Debug)]
pub struct LoopWaker {
    waker: mio::Waker,
    is_awake: AtomicBool,
}

impl LoopWaker {
    /// Creates the waker of a loop. Its token is the largest one.
    ///
    /// # Errors
    ///
    /// Those of the system.
    pub fn new(registry: &Registry) -> io::Result<Self> {
        let waker = mio::Waker::new(registry, Token(usize::MAX))?;
        Ok(Self { waker, is_awake: AtomicBool::new(false) })
    }

    /// Sets whether the loop is certain to look for work before it sleeps.
    pub fn set_awake(&self, is_awake: bool) {
        self.is_awake.swap(is_awake, Ordering::AcqRel);
    }

    /// Makes the loop look for work.
    pub fn notify(&self) {
        if !self.is_awake.swap(true, Ordering::AcqRel) {
            let _ended = self.waker.wake();
        }
    }
}

impl Wake for LoopWaker {
    fn wake(self: Arc<Self>) {
        self.notify();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.notify();
    }
}

/// Returns the size of a read or write: 0 if it would block, and an error at the end of the stream.
fn progress(mut call: impl FnMut() -> io::Result<usize>) -> io::Result<usize> {
    loop {
        return match call() {
            Ok(0) => Err(io::Error::new(ErrorKind::UnexpectedEof, "the connection was closed")),
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(0),
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            result => result,
        };
    }
}
