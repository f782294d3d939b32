//! Separates the connections of remote clients from those of members.
//!
//! A member that serves clients waits for the first bytes of all new connections on one thread. So
//! a client takes neither a thread nor a handshake slot, and many of them displace no member.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::Instant;

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Registry, Token, Waker};
use parking_lot::Mutex;
use quorate_streams::{CLIENT_PREFACE, Socket};
use rustix::process::{Resource, getrlimit};

use super::accept;
use super::endpoint::Endpoint;
use crate::Inbox;

/// Takes the connection of a remote client, after its preface.
pub(super) type ClientHandler = Box<dyn Fn(Socket) + Send + Sync>;

/// The connections that have not sent anything yet.
pub(super) struct SilentCallers {
    registry: Registry,
    waker: Waker,
    count_max: usize,
    waiting: Mutex<WaitingSockets>,
}

#[derive(Default)]
struct WaitingSockets {
    /// Each socket with its deadline, oldest first.
    sockets: BTreeMap<Token, (Socket, Instant)>,
    token_last: usize,
    is_closed: bool,
}

impl SilentCallers {
    /// Returns an empty set, and the argument of [`SilentCallers::run`].
    pub(super) fn new() -> io::Result<(Self, Poll)> {
        let poll = Poll::new()?;
        let registry = poll.registry().try_clone()?;
        let waker = Waker::new(&registry, Token(0))?;
        // Callers that have proved nothing must leave most descriptors to the stores.
        let limit = getrlimit(Resource::Nofile).current.and_then(|it| usize::try_from(it).ok());
        let count_max = limit.map_or(SILENT_COUNT_MAX, |limit| SILENT_COUNT_MAX.min(limit / 4));
        Ok((Self { registry, waker, count_max, waiting: Mutex::default() }, poll))
    }

    /// Adds a new connection. If there are too many, the oldest one is closed.
    pub(super) fn add(&self, shared: &Endpoint, socket: Socket) -> io::Result<()> {
        socket.set_nonblocking(true)?;
        let mut waiting = self.waiting.lock();
        if waiting.is_closed {
            return Ok(());
        }
        waiting.token_last += 1;
        let token = Token(waiting.token_last);
        self.registry.register(&mut SourceFd(&socket.as_raw_fd()), token, Interest::READABLE)?;
        let deadline = Instant::now() + shared.config.tuning.handshake_timeout;
        waiting.sockets.insert(token, (socket, deadline));
        if waiting.sockets.len() > self.count_max {
            waiting.sockets.pop_first();
            shared.counters.refused_busy.add(1);
        }
        // Without a socket, the thread waits without a deadline.
        if waiting.sockets.len() == 1 { self.waker.wake() } else { Ok(()) }
    }

    /// Closes all connections, and ends the thread.
    pub(super) fn close(&self) {
        *self.waiting.lock() = WaitingSockets { is_closed: true, ..WaitingSockets::default() };
        // Writing to an event counter does not fail.
        let _ = self.waker.wake();
    }

    /// Passes on each connection when its first bytes arrive, until the transport stops.
    pub(super) fn run(&self, mut poll: Poll, shared: &Arc<Endpoint>, inbox: &Arc<dyn Inbox>) {
        let mut events = Events::with_capacity(EVENT_COUNT_MAX);
        while !shared.stop.is_set() {
            let deadline = self.expire(shared);
            let timeout = deadline.map(|it| it.saturating_duration_since(Instant::now()));
            // Only a signal makes this fail, and then there are no events.
            let _ = poll.poll(&mut events, timeout);
            for event in &events {
                let removed = self.waiting.lock().sockets.remove(&event.token());
                let Some((socket, _)) = removed else { continue };
                // A caller that has disconnected already is not an error.
                let _ = self.pass_on(socket, shared, inbox);
            }
        }
    }

    /// Closes the connections that were silent for too long, and returns the next deadline.
    fn expire(&self, shared: &Endpoint) -> Option<Instant> {
        let mut waiting = self.waiting.lock();
        loop {
            let oldest = waiting.sockets.first_entry()?;
            if oldest.get().1 > Instant::now() {
                return Some(oldest.get().1);
            }
            oldest.remove();
            shared.counters.handshakes_timed_out.add(1);
        }
    }

    fn pass_on(
        &self,
        mut socket: Socket,
        shared: &Arc<Endpoint>,
        inbox: &Arc<dyn Inbox>,
    ) -> io::Result<()> {
        self.registry.deregister(&mut SourceFd(&socket.as_raw_fd()))?;
        let mut first = [0; CLIENT_PREFACE.len()];
        let is_client = socket.peek(&mut first).is_ok() && first == CLIENT_PREFACE;
        socket.set_nonblocking(false)?;
        match shared.clients.get().filter(|_| is_client) {
            Some(serve) => {
                socket.read_exact(&mut first)?;
                serve(socket);
            }
            // This also serves a client whose preface arrives in parts.
            None => accept::begin_handshake(shared, socket, inbox),
        }
        Ok(())
    }
}

/// How many connections may wait for their first bytes. Each takes a file descriptor, and a
/// thousand clients may connect at once.
const SILENT_COUNT_MAX: usize = 2_048;

/// How many connections are passed on after one system call.
const EVENT_COUNT_MAX: usize = 256;
