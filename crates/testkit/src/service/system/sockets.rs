//! Sockets of TCP, on the listeners and connections of the simulation.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use tokio::io::{AsyncRead as _, AsyncWrite as _, ReadBuf};

use super::addresses::{self, IP_V4, IP_V6};
use super::calls::{CallError, CallResult, DATA_SIZE, Errno, SystemCall};
use super::descriptors::{self, Description, SystemObject};
use super::polling::{FAILED, HUNG_UP, PEER_CLOSED, READABLE, WRITABLE};
use crate::service::connection::{self, Connection};
use crate::service::executor::{LocalFuture, current};
use crate::service::listener::{self, Listener};
use crate::service::names;

pub(super) struct SimulatedSocket {
    state: SocketState,
    local: SocketAddr,
    peer: SocketAddr,
    /// By level and name. Only the timeouts and the keepalive have an effect.
    options: BTreeMap<[i64; 2], Vec<u8>>,
    is_read_closed: bool,
}

enum SocketState {
    New,
    /// With the connection that has made it readable.
    Listening(Listener, Option<Connection>),
    Connecting(LocalFuture<'static, io::Result<Connection>>),
    Open(Connection),
    Refused,
}

pub(super) fn create(family: i64, kind: i64) -> CallResult {
    if ![IP_V4, IP_V6].contains(&(family as u16)) || kind & 0xf != STREAM {
        return Err(NOT_TCP.into());
    }
    Ok(SimulatedSocket::new(SocketState::New).open(kind))
}

pub(super) fn create_pair(flags: i64) -> [[u8; 4]; 2] {
    connection::pair([current(); 2], ANY).map(|end| {
        end.hide();
        (SimulatedSocket::new(SocketState::Open(end)).open(flags) as i32).to_ne_bytes()
    })
}

pub(super) fn serve(name: &[u8], description: &Description, call: &mut SystemCall) -> CallResult {
    let SystemObject::Socket(socket) = &description.object else {
        return Err(Errno::NotSocket.into());
    };
    let flags = call.arguments[1];
    let timeout = socket.borrow().timeout(if name == b"write" { SEND_TIME } else { RECEIVE_TIME });
    let timeout = if flags & DONT_WAIT == 0 { timeout } else { Some(Duration::ZERO) };
    match name {
        b"read" | b"write" => {
            let room = call.size;
            call.size = description.attempt(timeout, |context| match name {
                b"read" => socket.borrow_mut().read(call.bytes(), flags, context),
                _ => socket.borrow_mut().write(call.bytes(), context),
            })?;
            // After a short transfer, tokio waits for the next event.
            if call.size == DATA_SIZE || (name == b"write" && call.size < room) {
                description.waker().wake();
            }
            Ok(call.size as i64)
        }
        b"accept" => {
            let accepted = description.attempt(timeout, |it| socket.borrow_mut().accept(it))?;
            call.set_output(&addresses::encode(accepted.peer));
            description.waker().wake();
            Ok(accepted.open(flags))
        }
        b"connect" => {
            socket.borrow_mut().connect(addresses::decode(call.bytes())?)?;
            let result =
                description.attempt(None, |it| socket.borrow_mut().connection(it).map_ok(|_| 0));
            if description.is_blocking() { result } else { Err(Errno::InProgress.into()) }
        }
        _ => socket.borrow_mut().control(name, call, &description.waker()).map(|()| 0),
    }
}

impl SimulatedSocket {
    fn new(state: SocketState) -> Self {
        Self { state, local: ANY, peer: ANY, options: BTreeMap::new(), is_read_closed: false }
    }

    fn open(self, flags: i64) -> i64 {
        self.apply_options();
        descriptors::open(SystemObject::Socket(RefCell::new(self)), flags)
    }

    /// Carries out a call that never waits.
    fn control(&mut self, name: &[u8], call: &mut SystemCall, waker: &Waker) -> CallResult<()> {
        let [_, second, third] = call.arguments;
        let context = &mut Context::from_waker(waker);
        self.finish_connecting(context);
        match (name, &mut self.state) {
            (b"bind", SocketState::New) => self.local = claim(addresses::decode(call.bytes())?)?,
            (b"listen", SocketState::New) => {
                self.local = claim(self.local)?;
                self.state =
                    SocketState::Listening(Listener::of_socket(current(), self.local), None);
                waker.wake_by_ref();
            }
            (b"listen", SocketState::Listening(..)) => {}
            (b"getsockname", _) => call.set_output(&addresses::encode(self.local)),
            (b"getpeername", SocketState::Open(_)) => {
                call.set_output(&addresses::encode(self.peer))
            }
            (b"setsockopt", _) => {
                self.options.insert([second, third], call.bytes().to_vec());
                self.apply_options();
            }
            (b"getsockopt", SocketState::Refused) if [second, third] == ERROR => {
                call.set_output(&(Errno::Refused as i32).to_ne_bytes());
            }
            (b"getsockopt", _) => {
                self.options.get(&[second, third]).into_iter().for_each(|it| call.set_output(it));
            }
            (b"shutdown", SocketState::Open(connection)) => {
                self.is_read_closed |= second != SHUT_WRITE;
                if second != SHUT_READ {
                    let _ready = Pin::new(connection).poll_shutdown(context);
                }
                waker.wake_by_ref();
            }
            (b"getpeername" | b"shutdown", _) => return Err(Errno::NotConnected.into()),
            _ => return Err(Errno::Invalid.into()),
        }
        Ok(())
    }

    pub(super) fn events(&mut self, waker: &Waker) -> u32 {
        let context = &mut Context::from_waker(waker);
        self.finish_connecting(context);
        let broken = READABLE | WRITABLE | FAILED | HUNG_UP | PEER_CLOSED;
        match &mut self.state {
            SocketState::New | SocketState::Connecting(_) => 0,
            SocketState::Refused => broken,
            SocketState::Listening(listener, next) => {
                if next.is_none()
                    && let Poll::Ready(connection) = listener.poll_accept(context)
                {
                    *next = Some(connection);
                }
                if next.is_some() { READABLE } else { 0 }
            }
            SocketState::Open(connection) => {
                let found = connection.readiness(waker);
                let events = [
                    (found.has_input, READABLE),
                    (found.has_room, WRITABLE),
                    (found.has_ended || self.is_read_closed, READABLE | PEER_CLOSED),
                    (found.is_reset, broken),
                ];
                events.into_iter().filter(|it| it.0).fold(0, |all, it| all | it.1)
            }
        }
    }

    fn connect(&mut self, to: SocketAddr) -> CallResult<()> {
        if !matches!(self.state, SocketState::New) {
            return Err(Errno::Connected.into());
        }
        let target = names::route(current(), to).map_err(CallError::Refused)?;
        self.state = SocketState::Connecting(Box::pin(listener::connect_socket(current(), target)));
        self.peer = to;
        Ok(())
    }

    fn finish_connecting(&mut self, context: &mut Context<'_>) {
        if let SocketState::Connecting(dialing) = &mut self.state
            && let Poll::Ready(result) = dialing.as_mut().poll(context)
        {
            self.local = result.as_ref().map_or(self.local, Connection::caller_address);
            self.state = result.map_or(SocketState::Refused, SocketState::Open);
            self.apply_options();
        }
    }

    fn connection(&mut self, context: &mut Context<'_>) -> Poll<CallResult<&mut Connection>> {
        self.finish_connecting(context);
        Poll::Ready(match &mut self.state {
            SocketState::Connecting(_) => return Poll::Pending,
            SocketState::Open(connection) => Ok(connection),
            SocketState::Refused => Err(Errno::Refused.into()),
            _ => Err(Errno::NotConnected.into()),
        })
    }

    fn accept(&mut self, context: &mut Context<'_>) -> Poll<CallResult<Self>> {
        let SocketState::Listening(listener, next) = &mut self.state else {
            return Poll::Ready(Err(Errno::Invalid.into()));
        };
        let connection =
            ready!(next.take().map_or_else(|| listener.poll_accept(context), Poll::Ready));
        let peer = connection.caller_address();
        let own = if peer.ip().is_loopback() { peer.ip() } else { names::ip_of(current().machine) };
        let local = (own, self.local.port()).into();
        let options = self.options.clone();
        Poll::Ready(Ok(Self { local, peer, options, ..Self::new(SocketState::Open(connection)) }))
    }

    fn read(
        &mut self,
        room: &mut [u8],
        flags: i64,
        context: &mut Context<'_>,
    ) -> Poll<CallResult<usize>> {
        let never_waits = self.is_read_closed || room.is_empty();
        let connection = ready!(self.connection(context))?;
        if flags & PEEK != 0
            && let size @ 1.. = connection.peek(room)
        {
            return Poll::Ready(Ok(size));
        }
        let mut buffer = ReadBuf::new(room);
        match Pin::new(connection).poll_read(context, &mut buffer) {
            Poll::Pending if never_waits => Poll::Ready(Ok(0)),
            polled => polled.map_ok(|()| buffer.filled().len()).map_err(|_| Errno::Reset.into()),
        }
    }

    fn write(&mut self, bytes: &[u8], context: &mut Context<'_>) -> Poll<CallResult<usize>> {
        let connection = ready!(self.connection(context))?;
        Pin::new(connection).poll_write(context, bytes).map_err(|_| Errno::BrokenPipe.into())
    }

    fn apply_options(&self) {
        if let SocketState::Open(connection) = &self.state {
            let has_keepalive =
                self.options.get(&KEEPALIVE).into_iter().flatten().any(|it| *it != 0);
            connection.serve_as_socket(has_keepalive);
        }
    }

    /// Reads a `timeval`, in which zero means no timeout.
    fn timeout(&self, option: [i64; 2]) -> Option<Duration> {
        let value = self.options.get(&option)?;
        let [seconds, micros] =
            [value.first_chunk()?, value.last_chunk()?].map(|it| usize::from_ne_bytes(*it) as u64);
        let time = Duration::from_secs(seconds).saturating_add(Duration::from_micros(micros));
        Some(time).filter(|time| !time.is_zero())
    }
}

/// Returns the address with a port, if the present process may bind it.
fn claim(address: SocketAddr) -> CallResult<SocketAddr> {
    let ip = address.ip();
    if !ip.is_unspecified() && !ip.is_loopback() && ip != names::ip_of(current().machine) {
        return Err(Errno::AddressNotAvailable.into());
    }
    match address.port() {
        0 => Ok((ip, listener::free_port(current())).into()),
        port if Listener::is_bound(current(), port) => Err(Errno::AddressInUse.into()),
        _ => Ok(address),
    }
}

const ANY: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

// The numbers of Linux.
const STREAM: i64 = 1;
const PEEK: i64 = 0x2;
const DONT_WAIT: i64 = 0x40;
const SHUT_READ: i64 = 0;
const SHUT_WRITE: i64 = 1;
const ERROR: [i64; 2] = [1, 4];
const KEEPALIVE: [i64; 2] = [1, 9];
const RECEIVE_TIME: [i64; 2] = [1, 20];
const SEND_TIME: [i64; 2] = [1, 21];

const NOT_TCP: &str = "opens a socket that is not of TCP. Leave UDP and Unix sockets out of the \
    test, and look names up with the resolver of the system";
