//! One socket, and the registry of all sockets, which lets `stop` close them.
//!
//! Users of a [`Connection`] need not know whether it is encrypted: TLS is set up after `connect`
//! or `accept`, and before this transport's own handshake.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use crossbeam::channel;
use parking_lot::Mutex;
use quorate_streams::{Dialer, Socket};

use super::line::{RawSocket, TIMEOUT_MIN};
use super::pace::WaitBudget;
use super::security::{PeerClaim, Side};
use super::shortcut::DirectWriter;
use super::tls::{CertSource, Session};
use crate::TlsFault;
use crate::stop::StopFlag;

/// An open socket with Nagle's algorithm disabled. Dropping it closes it in both directions.
pub(super) struct Connection {
    stream: Arc<Socket>,
    registry: Arc<SocketSet>,
    id: u64,
    session: Option<Arc<Session>>,
    /// The other end's address, for messages to people.
    pub(super) address: String,
}

/// How long connecting may take.
#[derive(Clone, Copy)]
pub(super) enum DialTimeout {
    /// The timeout for each address of a name.
    Each(Duration),
    /// The deadline for everything, including name resolution; the addresses share the time.
    Until(Instant),
}

/// Open sockets that are closed together: all incoming ones, or all to one peer.
#[derive(Default)]
pub(super) struct SocketSet {
    open: Mutex<OpenSockets>,
}

#[derive(Default)]
struct OpenSockets {
    streams: HashMap<u64, Arc<Socket>>,
    id_last: u64,
    closed: bool,
}

impl SocketSet {
    /// Registers `stream`; refuses it after [`SocketSet::close_all`].
    pub(super) fn add(self: &Arc<Self>, stream: Socket) -> io::Result<Connection> {
        let address = stream.address().to_owned();
        let stream = Arc::new(stream);
        let mut open = self.open.lock();
        if open.closed {
            let text = "the peer was removed, or the transport is stopped";
            return Err(io::Error::new(io::ErrorKind::ConnectionAborted, text));
        }
        open.id_last += 1;
        let id = open.id_last;
        open.streams.insert(id, Arc::clone(&stream));
        Ok(Connection { stream, registry: Arc::clone(self), id, session: None, address })
    }

    /// Closes one socket, if it is still open. Threads that wait for it return with an error.
    pub(super) fn close(&self, id: u64) {
        if let Some(stream) = self.open.lock().streams.get(&id) {
            // The peer may have closed it first.
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    /// Closes every socket, including those that are added later. Threads that wait for one return
    /// with an error.
    pub(super) fn close_all(&self) {
        let mut open = self.open.lock();
        open.closed = true;
        for stream in open.streams.values() {
            // The peer may have closed it first.
            let _ = stream.shutdown(Shutdown::Both);
        }
    }
}

impl Connection {
    /// Returns the socket's id for [`SocketSet::close`]; later sockets have greater ids.
    pub(super) fn id(&self) -> u64 {
        self.id
    }

    /// Returns the socket if the connection is not encrypted.
    pub(super) fn plain_stream(&self) -> Option<Arc<Socket>> {
        self.session.is_none().then(|| Arc::clone(&self.stream))
    }

    pub(super) fn direct_writer(&self) -> DirectWriter {
        DirectWriter::to(Arc::clone(&self.stream), self.session.clone())
    }

    /// Returns the socket, which stays open. No byte of it may have passed through TLS.
    pub(super) fn into_socket(self) -> io::Result<Socket> {
        let socket = self.stream.try_clone()?;
        socket.set_read_timeout(None)?;
        self.registry.open.lock().streams.remove(&self.id);
        Ok(socket)
    }

    /// Waits for the first byte until `deadline`, and returns it without consuming it.
    pub(super) fn peek_by(&self, deadline: Instant) -> io::Result<u8> {
        let mut byte = [0];
        match RawSocket::new(&self.stream, Some(deadline)).peek(&mut byte)? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(byte[0]),
        }
    }

    /// Closes both directions; threads that wait for this socket return.
    pub(super) fn close(&self) {
        // The peer may have closed it first.
        let _ = self.stream.shutdown(Shutdown::Both);
    }

    /// Closes the writing direction; what the peer still sends can be read.
    pub(super) fn close_write(&self) {
        if let Some(session) = &self.session {
            session.take_leave(RawSocket::new(&self.stream, None));
        }
        let _ = self.stream.shutdown(Shutdown::Write);
    }

    /// Sets how long a single read waits for bytes; at least 1 ms.
    pub(super) fn set_read_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.stream.set_read_timeout(Some(timeout.max(TIMEOUT_MIN)))
    }

    /// Sets how long a single write waits for buffer space; at least 1 ms.
    pub(super) fn set_write_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.stream.set_write_timeout(Some(timeout.max(TIMEOUT_MIN)))
    }

    /// Fills `bytes` before `deadline`, also if the bytes arrive one at a time.
    pub(super) fn read_exact_by(&self, bytes: &mut [u8], deadline: Instant) -> io::Result<()> {
        TimedStream { connection: self, deadline }.read_exact(bytes)
    }

    /// Writes all of `bytes` before `deadline`, also if the peer reads slowly.
    pub(super) fn write_all_by(&self, bytes: &[u8], deadline: Instant) -> io::Result<()> {
        TimedStream { connection: self, deadline }.write_all(bytes)
    }

    /// Does the TLS handshake, if this member uses TLS, before `deadline`. Everything that follows
    /// is encrypted.
    pub(super) fn secure(
        &mut self,
        source: Option<&CertSource>,
        side: Side,
        pace: WaitBudget,
        deadline: Instant,
    ) -> io::Result<()> {
        let line = RawSocket::new(&self.stream, Some(deadline));
        self.session =
            source.map(|source| source.establish(side, pace, line)).transpose()?.map(Arc::new);
        Ok(())
    }

    /// Does the connecting side's part of [`Connection::secure`] and [`Connection::check`].
    pub(super) fn secure_call(
        &mut self,
        source: Option<&CertSource>,
        claim: &PeerClaim<'_>,
        pace: WaitBudget,
        deadline: Instant,
    ) -> io::Result<()> {
        self.secure(source, Side::Caller, pace, deadline)?;
        self.check(claim).map_err(io::Error::other)
    }

    /// Checks the peer's certificate against its claimed identity. Without TLS, every claim is
    /// accepted.
    pub(super) fn check(&self, claim: &PeerClaim<'_>) -> Result<(), TlsFault> {
        self.session.as_ref().map_or(Ok(()), |session| session.check(claim))
    }

    /// Reads some bytes from the peer.
    fn hear(&self, mut line: RawSocket<'_>, bytes: &mut [u8]) -> io::Result<usize> {
        if let Some(session) = &self.session {
            return session.read(line, bytes);
        }
        line.read(bytes)
    }

    /// Writes some of `bytes` to the peer.
    fn say(&self, mut line: RawSocket<'_>, bytes: &[u8]) -> io::Result<usize> {
        if let Some(session) = &self.session {
            return session.write(line, bytes);
        }
        line.write(bytes)
    }

    /// Reads and discards what the peer still sends, until it closes the connection, `deadline` has
    /// passed, or `size_max` bytes were read. Closing a socket with unread bytes would reset the
    /// connection and discard what was just written to the peer.
    pub(super) fn linger(&self, deadline: Instant, size_max: usize) {
        let mut buffer = [0; 16 * 1024];
        let mut size = 0;
        while size < size_max {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() || self.set_read_timeout(left).is_err() {
                return;
            }
            match (&*self.stream).read(&mut buffer) {
                Ok(0) | Err(_) => return,
                Ok(count) => size += count,
            }
        }
    }
}

/// A connection with one deadline for all its reads and writes.
struct TimedStream<'a> {
    connection: &'a Connection,
    deadline: Instant,
}

impl Read for TimedStream<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let line = RawSocket::new(&self.connection.stream, Some(self.deadline));
        self.connection.hear(line, bytes)
    }
}

impl Write for TimedStream<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let line = RawSocket::new(&self.connection.stream, Some(self.deadline));
        self.connection.say(line, bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Read for &Connection {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.hear(RawSocket::new(&self.stream, None), bytes)
    }
}

impl Write for &Connection {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.say(RawSocket::new(&self.stream, None), bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Write for Connection {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        (&*self).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let is_owned = self.registry.open.lock().streams.remove(&self.id).is_some();
        if is_owned {
            self.close();
        }
    }
}

/// Connects to the first address that accepts the connection, out of the comma-separated names in
/// `address`. Runs on a thread of its own, because neither name resolution nor connecting can be
/// interrupted. When `stop` is signalled or the time is up, that thread is abandoned and ends by
/// itself: it holds nothing but the socket.
pub(super) fn dial(
    dialer: &Dialer,
    address: String,
    timeout: DialTimeout,
    stop: &StopFlag,
) -> io::Result<Socket> {
    let dialer = dialer.clone();
    let (sender, receiver) = channel::bounded(1);
    thread::Builder::new().name("quorate-tcp-dial".to_owned()).spawn(move || {
        // This fails if the caller has given up, which is harmless.
        let _ = sender.send(connect(&dialer, &address, timeout));
    })?;
    let deadline = match timeout {
        DialTimeout::Each(_) => None,
        DialTimeout::Until(deadline) => Some(deadline),
    };
    stop.receive(&receiver, deadline)?
}

fn connect(dialer: &Dialer, addresses: &str, timeout: DialTimeout) -> io::Result<Socket> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the host name has no address");
    let mut names: Vec<&str> = addresses.split(',').take(NAME_COUNT_MAX).collect();
    names.reverse();
    while let Some(name) = names.pop() {
        let mut found: Vec<_> = match dialer.resolve(name) {
            Ok(found) => found.into_iter().take(ADDRESS_COUNT_MAX).collect(),
            Err(error) => {
                last = error;
                continue;
            }
        };
        found.reverse();
        while let Some(address) = found.pop() {
            let others = found.len() + names.len();
            match dialer.dial(&address, timeout.share(others)) {
                Ok(stream) => return Ok(stream),
                Err(error) => last = error,
            }
        }
    }
    Err(last)
}

impl DialTimeout {
    /// Returns the time for one address if `others` are left to try. Never zero, which sockets
    /// refuse as a timeout.
    fn share(self, others: usize) -> Duration {
        let share = match self {
            Self::Each(time) => time,
            Self::Until(deadline) => {
                let left = deadline.saturating_duration_since(Instant::now());
                left / u32::try_from(others + 1).expect("few are tried")
            }
        };
        share.max(TIMEOUT_MIN)
    }
}

/// How many names of one peer are tried.
const NAME_COUNT_MAX: usize = 8;

/// How many addresses of one name are tried.
const ADDRESS_COUNT_MAX: usize = 8;
