//! Incoming connections.

use std::io::{self, Read, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_streams::{CLIENT_PREFACE, CLIENTS_NOT_SERVED, Socket};
use quorate_types::MemberId;
use tracing::{Level, debug};

use super::clients::SilentCallers;
use super::config::{HANDSHAKE_COUNT_MAX, PEER_COUNT_MAX};
use super::connection::Connection;
use super::endpoint::{Endpoint, malformed_from, unreachable};
use super::frames::{FrameError, FrameReader, FrameWriter};
use super::handshakes::HandshakeSlot;
use super::security::Side;
use super::tls::explain;
use super::wire::{
    FrameKind, HELLO_SIZE, Hello, HelloError, HelloReply, ReplyCode, StreamKind, WIRE_VERSION,
    contact_hello, frame_header, is_tls_hello,
};
use super::{bulk, contact, pages};
use crate::events::defer;
use crate::{Inbox, TlsFault, TransportError};

/// Runs the accepting thread.
pub(super) fn run(shared: &Arc<Endpoint>, listener: &TcpListener, inbox: &Arc<dyn Inbox>) {
    while !shared.stop.is_set() {
        match listener.accept() {
            Ok((stream, _)) => take(shared, stream.into(), inbox),
            Err(_) if shared.stop.is_set() => {}
            // Out of file descriptors, or the caller closed the connection already: an immediate
            // retry would not help.
            Err(error) => {
                shared.counters.note(listen_error(&shared.config.listen, error));
                shared.stop.wait(ACCEPT_PAUSE);
            }
        }
    }
}

/// Returns the error for a listener that cannot be used.
pub(super) fn listen_error(address: &str, error: io::Error) -> TransportError {
    TransportError::Listen { address: address.to_owned(), cause: Arc::new(error) }
}

/// Takes a new connection, without blocking.
pub(super) fn take(shared: &Arc<Endpoint>, socket: Socket, inbox: &Arc<dyn Inbox>) {
    if shared.clients.get().is_none() {
        return begin_handshake(shared, socket, inbox);
    }
    let added = silent_callers(shared, inbox).and_then(|silent| silent.add(shared, socket));
    if added.is_err() && !shared.stop.is_set() {
        shared.counters.refused_busy.add(1);
    }
}

/// Returns the connections that wait for their first bytes. The first call starts their thread.
fn silent_callers(
    shared: &Arc<Endpoint>,
    inbox: &Arc<dyn Inbox>,
) -> io::Result<Arc<SilentCallers>> {
    let mut slot = shared.silent.lock();
    if let Some(silent) = &*slot {
        return Ok(Arc::clone(silent));
    }
    let (silent, poll) = SilentCallers::new()?;
    let silent = Arc::new(silent);
    let silent_too = Arc::clone(&silent);
    let shared_too = Arc::clone(shared);
    let inbox = Arc::clone(inbox);
    let name = format!("quorate-tcp-{}-callers", shared.config.member);
    shared
        .readers
        .spawn(name, READER_COUNT_MAX, move || silent_too.run(poll, &shared_too, &inbox))?;
    Ok(Arc::clone(slot.insert(silent)))
}

/// Gives the connection a handshake slot and a thread. If there is none, the connection is dropped,
/// which the caller notices.
pub(super) fn begin_handshake(shared: &Arc<Endpoint>, stream: Socket, inbox: &Arc<dyn Inbox>) {
    // This fails only after `stop`.
    let Ok(connection) = shared.registry.add(stream) else { return };
    let (slot, displaced) = shared.handshakes.enter(&connection);
    let shared_too = Arc::clone(shared);
    let inbox = Arc::clone(inbox);
    let name = format!("quorate-tcp-{}-reader", shared.config.member);
    let spawned = shared.readers.spawn(name, READER_COUNT_MAX, move || {
        if let Err(error) = serve(&shared_too, connection, slot, inbox.as_ref())
            && !shared_too.stop.is_set()
        {
            shared_too.counters.note(error);
        }
    });
    if (displaced || spawned.is_err()) && !shared.stop.is_set() {
        shared.counters.refused_busy.add(1);
    }
}

fn serve(
    shared: &Endpoint,
    mut connection: Connection,
    slot: HandshakeSlot,
    inbox: &dyn Inbox,
) -> Result<(), TransportError> {
    let mut bytes = [0; HELLO_SIZE];
    let deadline = Instant::now() + shared.config.tuning.handshake_timeout;
    let (first, rest) = bytes.split_at_mut(pages::GET.len());
    // A client and a member without TLS begin with the same letter, and TLS with another byte.
    let is_plain = connection.peek_by(deadline).is_ok_and(|byte| byte == CLIENT_PREFACE[0]);
    let tls = shared.tls.as_ref().filter(|_| !is_plain);
    if let Err(error) = connection.secure(tls, Side::Listener, shared.config.pace(), deadline) {
        return not_secured(shared, &connection, error);
    }
    let begun = connection.read_exact_by(first, deadline);
    if is_plain && CLIENT_PREFACE.starts_with(first) {
        return serve_client(shared, connection, first.len(), deadline);
    }
    let connection = &connection;
    if is_plain && shared.tls.is_some() {
        return Err(untrusted(shared, connection, TlsFault::PlaintextCaller));
    }
    if connection.plain_stream().is_some_and(|socket| socket.needs_credentials()) {
        return Ok(());
    }
    if let Some(pages) = shared.pages.get().filter(|_| first == pages::GET) {
        if let Err(error) = pages::respond(connection, pages, deadline) {
            shared.counters.note_handshake(&error);
        }
        return Ok(());
    }
    if let Err(error) = begun.and_then(|()| connection.read_exact_by(rest, deadline)) {
        shared.counters.note_handshake(&error);
        return Ok(());
    }
    if bytes == contact_hello() {
        return contact::receive(shared, connection, slot, deadline, inbox);
    }
    if shared.is_vacant.load(Ordering::Relaxed) {
        return Ok(());
    }
    let greeted = greet(shared, connection, &bytes)?;
    let Some(Hello { from, kind, .. }) = greeted else { return Ok(()) };
    drop(slot);
    let caller = shared.peer(from).filter(|_| kind == StreamKind::Message);
    let _reading = caller.map(|peer| peer.note_caller(&shared.config));
    let registry = Arc::clone(&shared.registry);
    let id = connection.id();
    let turn = shared.turns.claim((from, kind), id, move || registry.close(id));
    // The peer may have been removed before its claim was registered.
    if turn.is_none() || !shared.is_peer(from) {
        return Ok(());
    }
    send_reply(shared, connection, ReplyCode::Welcome);
    shared.counters.connections_accepted.add(1);
    let member = shared.config.member;
    defer(Level::DEBUG, move || debug!(%member, peer = %from, ?kind, "a peer has connected"));
    match kind {
        StreamKind::Bulk => bulk::receive(shared, connection, from, inbox),
        StreamKind::Message => read_messages(shared, connection, from, inbox),
    }
}

/// Reads the rest of a client's preface after `size_read` bytes, and passes the connection on.
fn serve_client(
    shared: &Endpoint,
    connection: Connection,
    size_read: usize,
    deadline: Instant,
) -> Result<(), TransportError> {
    let mut preface = CLIENT_PREFACE;
    if let Err(error) = connection.read_exact_by(&mut preface[size_read..], deadline) {
        shared.counters.note_handshake(&error);
        return Ok(());
    }
    if preface != CLIENT_PREFACE {
        return Err(from_address(&connection, "unknown preface".to_owned()));
    }
    let Some(serve) = shared.clients.get() else {
        if !shared.expects_clients.load(Ordering::Relaxed) {
            // A client that has disconnected needs no refusal.
            let _ = connection.write_all_by(&[CLIENTS_NOT_SERVED], deadline);
            part(&connection);
        }
        return Ok(());
    };
    match connection.into_socket() {
        Ok(socket) => serve(socket),
        Err(_) => shared.counters.refused_busy.add(1),
    }
    Ok(())
}

/// Does the listener's part of the handshake with a peer, except for the welcome. Returns `None` if
/// the caller was refused.
fn greet(
    shared: &Endpoint,
    connection: &Connection,
    bytes: &[u8; HELLO_SIZE],
) -> Result<Option<Hello>, TransportError> {
    let config = &shared.config;
    let counters = &shared.counters;
    let hello = match Hello::decode(bytes) {
        Ok(hello) => hello,
        Err(HelloError::Version(version)) => {
            counters.refused_version.add(1);
            let detail = format!("version {version}, expected {WIRE_VERSION}");
            *counters.last_error.lock() = Some(from_address(connection, detail));
            send_reply(shared, connection, ReplyCode::UnsupportedVersion);
            return Ok(None);
        }
        Err(HelloError::Malformed(_)) if is_tls_hello(bytes) => {
            return Err(untrusted(shared, connection, TlsFault::PlaintextListener));
        }
        Err(HelloError::Malformed(what)) => return Err(from_address(connection, what.0)),
    };
    let (counter, code) = if hello.cluster != config.cluster {
        let expected = config.cluster;
        let found = Some(hello.cluster);
        let peer = connection.address.clone();
        counters.note(TransportError::ForeignCluster { peer, expected, found });
        (&counters.refused_foreign, ReplyCode::ForeignCluster)
    } else if hello.to != config.member {
        (&counters.refused_wrong_member, ReplyCode::WrongMember)
    } else if let Some(peer) = shared.peer(hello.from) {
        return match shared.check(connection, &peer) {
            Ok(()) => Ok(Some(hello)),
            Err(fault) => Err(untrusted(shared, connection, fault)),
        };
    } else {
        (&counters.refused_unknown, ReplyCode::UnknownCaller)
    };
    counter.add(1);
    send_reply(shared, connection, code);
    Ok(None)
}

/// Handles a failed TLS handshake. If the caller caused the failure, it is sent the reason.
fn not_secured(
    shared: &Endpoint,
    connection: &Connection,
    error: io::Error,
) -> Result<(), TransportError> {
    match explain(&connection.address, error) {
        Ok(TransportError::Untrusted { fault: fault @ TlsFault::PlaintextCaller, .. }) => {
            Err(untrusted(shared, connection, fault))
        }
        Ok(refusal) => {
            part(connection);
            Err(refusal)
        }
        Err(error) => {
            shared.counters.note_handshake(&error);
            Ok(())
        }
    }
}

/// Sends a caller the reply that it is refused for `fault`, and returns that as an error.
pub(super) fn untrusted(
    shared: &Endpoint,
    connection: &Connection,
    fault: TlsFault,
) -> TransportError {
    let code = match fault {
        TlsFault::PlaintextCaller | TlsFault::PlaintextListener => ReplyCode::OtherSecurity,
        TlsFault::NotAllowed => ReplyCode::NotAllowed,
        _ => ReplyCode::OtherCertificate,
    };
    send_reply(shared, connection, code);
    part(connection);
    TransportError::Untrusted { peer: connection.address.clone(), fault, cause: None }
}

/// Closes a refused connection so that the caller can still read the reply, even if it has sent
/// more than was read.
fn part(connection: &Connection) {
    connection.close_write();
    connection.linger(Instant::now() + PARTING_TIME_MAX, PARTING_SIZE_MAX);
}

/// Sends a reply. A failure means that the connection is broken, which the next read reports.
pub(super) fn send_reply(shared: &Endpoint, connection: &Connection, code: ReplyCode) {
    let bytes = HelloReply { code, version: WIRE_VERSION }.encode();
    let mut stream = connection;
    let _ = connection
        .set_write_timeout(shared.config.tuning.handshake_timeout)
        .and_then(|()| stream.write_all(&bytes));
}

fn read_messages(
    shared: &Endpoint,
    connection: &Connection,
    from: MemberId,
    inbox: &dyn Inbox,
) -> Result<(), TransportError> {
    let config = &shared.config;
    connection
        .set_read_timeout(config.tuning.idle_timeout)
        .and_then(|()| connection.set_write_timeout(config.tuning.write_timeout))
        .map_err(|error| unreachable(from, error))?;
    let interval = config.tuning.keep_alive_interval;
    let incoming = InboundStream { connection, interval, confirmed: Instant::now() };
    let mut reader = FrameReader::new(incoming, config);
    let mut writer = FrameWriter::new(connection);
    loop {
        let frame = match reader.wait(config.message_size_max.bytes()) {
            Ok(Some(frame)) => frame,
            Ok(None) => return Ok(()),
            Err(FrameError::Malformed(what)) => return Err(malformed_from(from, what.0)),
            Err(FrameError::Io(error)) => return Err(unreachable(from, error)),
        };
        if shared.stop.is_set() {
            return Ok(());
        }
        match frame.kind {
            FrameKind::Message => {
                shared.counters.delivered.add(1);
                inbox.message(from, frame.payload);
            }
            FrameKind::KeepAlive => writer
                .add(FrameKind::KeepAlive, &[])
                .and_then(|()| writer.flush())
                .map_err(|error| unreachable(from, error))?,
            kind => {
                let detail = format!("{kind:?} frame, expected Message or KeepAlive");
                return Err(malformed_from(from, detail));
            }
        }
    }
}

/// A connection that sends keep-alives while it receives much data. On a narrow link, those of the
/// caller wait behind that data, and it would give up the connection.
struct InboundStream<'a> {
    connection: &'a Connection,
    interval: Duration,
    /// When the last of these keep-alives was sent.
    confirmed: Instant,
}

impl Read for InboundStream<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let size = self.connection.read(bytes)?;
        if size >= SEGMENT_SIZE_MIN && self.confirmed.elapsed() >= self.interval {
            self.confirmed = Instant::now();
            self.connection.write_all(&frame_header(FrameKind::KeepAlive, &[]))?;
        }
        Ok(size)
    }
}

pub(super) fn from_address(connection: &Connection, detail: String) -> TransportError {
    TransportError::MalformedFrame { peer: connection.address.clone(), detail }
}

/// A full segment of TCP has more bytes than this.
const SEGMENT_SIZE_MIN: usize = 512;

/// How long accepting pauses after a failure.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// How long a refused caller may take to disconnect, and how many more bytes it may send: until
/// then it occupies a thread and a handshake slot.
const PARTING_TIME_MAX: Duration = Duration::from_secs(1);
const PARTING_SIZE_MAX: usize = 64 * 1024;

/// For every peer and kind of stream one reader and one thread that waits for its turn, plus the
/// connections in their handshake; twice that, for threads that were asked to stop and have not
/// ended yet.
const READER_COUNT_MAX: usize = 2 * (4 * PEER_COUNT_MAX + HANDSHAKE_COUNT_MAX as usize);
