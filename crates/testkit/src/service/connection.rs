//! Connections: ordered streams of bytes over the links, with a window, resets and half-closing.

mod carrier;

use std::cell::RefCell;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::BytesMut;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::executor::{self, ProcessId, SIMULATION};
use super::http_calls::HttpCalls;
use super::journal;
use super::local::run_local;
use super::machines::EndCause;
use crate::oracle::consensus::hash_bytes;
use crate::sim::secs;

/// One end of a simulated TCP connection. It implements the I/O traits of tokio.
pub struct Connection {
    wire: Arc<Mutex<Wire>>,
    side: usize,
}

struct Wire {
    /// The end that has connected, and the one that has accepted.
    ends: [WireEnd; 2],
    caller_address: SocketAddr,
    calls: HttpCalls,
    /// Whether a request goes on without its caller, as behind a proxy.
    is_detached: bool,
}

/// What an end can do without waiting.
pub(super) struct EndReadiness {
    pub(super) has_input: bool,
    pub(super) has_room: bool,
    pub(super) has_ended: bool,
    pub(super) is_reset: bool,
}

#[derive(Default)]
struct WireEnd {
    process: ProcessId,
    /// The bytes that it has written and that have not arrived.
    outbound: BytesMut,
    inbound: BytesMut,
    has_shut_down: bool,
    has_received_all: bool,
    is_closed: bool,
    is_reset: bool,
    is_sending: bool,
    is_encrypted: bool,
    /// Its machine has lost power, and responds to nothing.
    is_silent: bool,
    /// For a socket, whether it has a keepalive. Only sockets wait for ever as real ones do.
    keepalive: Option<bool>,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

run_local! {
    static WIRES: RefCell<Vec<Weak<Mutex<Wire>>>>;
}

/// Returns the ends of a new connection.
pub(super) fn pair(processes: [ProcessId; 2], caller_address: SocketAddr) -> [Connection; 2] {
    let ends = processes.map(|process| WireEnd { process, ..WireEnd::default() });
    let wire = Arc::new(Mutex::new(Wire {
        ends,
        caller_address,
        calls: HttpCalls::new(processes),
        is_detached: false,
    }));
    WIRES.with_borrow_mut(|wires| {
        if wires.len() == wires.capacity() {
            wires.retain(|wire| wire.strong_count() > 0);
            wires.reserve(wires.len());
        }
        wires.push(Arc::downgrade(&wire));
    });
    [CALLER, 1].map(|side| Connection { wire: wire.clone(), side })
}

/// Closes the connections of a process that has ended.
pub(super) fn close_all(process: ProcessId, cause: EndCause) {
    let wires: Vec<_> = WIRES.with_borrow(|wires| wires.iter().filter_map(Weak::upgrade).collect());
    for (shared, side) in wires.iter().flat_map(|wire| [(wire, 0), (wire, 1)]) {
        let mut wire = shared.lock();
        if wire.ends[side].process != process {
            continue;
        }
        if cause == EndCause::Shutdown && side != CALLER && !wire.ends[side].is_reset {
            wire.calls.on_shutdown();
        }
        wire.ends[side].is_silent = cause == EndCause::PowerLoss;
        wire.close(shared, side);
    }
}

/// Resets the ends that notice a silence between two machines: those with a keepalive, and after
/// the last retransmission also those with bytes to send.
pub(super) fn give_up_across(is_silent: fn(usize, usize) -> bool, is_last_retransmission: bool) {
    let wires: Vec<_> = WIRES.with_borrow(|wires| wires.iter().filter_map(Weak::upgrade).collect());
    for shared in wires {
        let mut wire = shared.lock();
        if !is_silent(wire.ends[0].process.machine, wire.ends[1].process.machine) {
            continue;
        }
        for end in &mut wire.ends {
            let has_keepalive = end.keepalive != Some(false);
            if has_keepalive || (is_last_retransmission && !end.outbound.is_empty()) {
                end.reset();
            }
        }
    }
}

impl Connection {
    /// Leaves its HTTP calls out of the timeline.
    pub(super) fn hide(&self) {
        self.wire.lock().calls.hide();
    }

    pub(super) fn caller_address(&self) -> SocketAddr {
        self.wire.lock().caller_address
    }

    pub(super) fn serve_as_socket(&self, has_keepalive: bool) {
        self.wire.lock().ends[self.side].keepalive = Some(has_keepalive);
    }

    /// Copies input without taking it, and returns its size.
    pub(super) fn peek(&self, mut room: &mut [u8]) -> usize {
        io::Write::write(&mut room, &self.wire.lock().ends[self.side].inbound).unwrap_or(0)
    }

    /// Returns the readiness, and wakes `waker` at its next change.
    pub(super) fn readiness(&self, waker: &Waker) -> EndReadiness {
        let mut wire = self.wire.lock();
        let [own, peer] = wire.split(self.side);
        let has_room = own.outbound.len() + peer.inbound.len() < WINDOW_SIZE;
        own.reader = Some(waker.clone());
        own.writer = (!has_room).then(|| waker.clone());
        EndReadiness {
            has_input: !own.inbound.is_empty(),
            has_room,
            has_ended: own.has_received_all,
            is_reset: own.is_reset || own.is_closed,
        }
    }
}

impl Wire {
    fn close(&mut self, shared: &Arc<Mutex<Self>>, side: usize) {
        if !std::mem::replace(&mut self.ends[side].is_closed, true) {
            if side == CALLER {
                self.calls.on_close();
            }
            self.ends[side].has_shut_down = true;
            self.send(shared, side);
        }
    }

    fn send(&mut self, shared: &Arc<Mutex<Self>>, side: usize) {
        let is_over = self.ends[1 - side].is_closed && self.ends[side].is_closed;
        if !is_over && !std::mem::replace(&mut self.ends[side].is_sending, true) {
            executor::spawn(SIMULATION, carrier::carry(shared.clone(), side));
        }
    }

    fn split(&mut self, side: usize) -> [&mut WireEnd; 2] {
        self.ends.get_disjoint_mut([side, 1 - side]).expect("there are two sides")
    }
}

impl WireEnd {
    fn reset(&mut self) {
        self.is_reset = true;
        self.reader.take().into_iter().chain(self.writer.take()).for_each(Waker::wake);
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut wire = self.wire.lock();
        let [own, peer] = wire.split(self.side);
        let is_empty = own.inbound.is_empty() && !own.has_received_all;
        if own.is_closed || (is_empty && own.is_reset) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        if is_empty {
            own.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        let bytes = own.inbound.split_to(own.inbound.len().min(buffer.remaining()));
        buffer.put_slice(&bytes);
        peer.writer.take().into_iter().for_each(Waker::wake);
        wire.calls.on_read(self.side == CALLER, &bytes);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut wire = self.wire.lock();
        let [own, peer] = wire.split(self.side);
        if own.is_reset || own.has_shut_down {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let room = WINDOW_SIZE - own.outbound.len() - peer.inbound.len();
        if room == 0 {
            own.writer = Some(context.waker().clone());
            return Poll::Pending;
        }
        let bytes = &bytes[..bytes.len().min(room)];
        own.outbound.extend_from_slice(bytes);
        // Some libraries of TLS have random numbers that no seed decides.
        own.is_encrypted |= bytes.starts_with(TLS_HANDSHAKE);
        journal::trace(own.process.machine, || {
            if own.is_encrypted {
                return "sends records of TLS".to_owned();
            }
            let shown = bytes[..bytes.len().min(TRACED_SIZE)].escape_ascii();
            format!("sends \"{shown}\" ({} bytes, hash {:x})", bytes.len(), hash_bytes(0, bytes))
        });
        wire.calls.on_write(self.side == CALLER, bytes);
        wire.send(&self.wire, self.side);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut wire = self.wire.lock();
        if !std::mem::replace(&mut wire.ends[self.side].has_shut_down, true) {
            wire.send(&self.wire, self.side);
        }
        Poll::Ready(Ok(()))
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.wire.lock().close(&self.wire, self.side);
    }
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection").finish_non_exhaustive()
    }
}

const CALLER: usize = 0;

/// A keepalive notices after this time that its peer is gone.
pub(super) const KEEPALIVE_TIME: Duration = secs(10);

const TLS_HANDSHAKE: &[u8] = &[0x16, 0x03];

/// The bytes of one direction that are written and not read.
const WINDOW_SIZE: usize = 1 << 20;

/// Enough for the head of an HTTP message and a small body.
const TRACED_SIZE: usize = 300;
