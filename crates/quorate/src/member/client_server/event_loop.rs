//! The rounds of the thread: a turn for each connection with work, and then a few handshakes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use mio::{Events, Poll, Token};
use quorate_client::remote::channel::Channel;
use quorate_streams::Socket;
use quorate_types::Instant;
use tracing::debug;

use super::Phase;
use super::handshake::{Acceptor, Handshake, HandshakeStep};
use super::mailbox::{ConnectionWaker, HANDSHAKES_MAX, Mailbox};
use super::served::{NextConnectionTurn, ServedClient};
use crate::client::Client;
use crate::member::remote::{ClientHost, ClientIdentity};

pub(super) struct EventLoop {
    poll: Poll,
    mailbox: Arc<Mailbox>,
    acceptor: Acceptor,
    host: Arc<ClientHost>,
    /// Gives the time.
    client: Client,
    /// Tokens only grow, so the first handshake is the oldest.
    token_last: usize,
    handshakes: BTreeMap<usize, Handshake>,
    handshakes_ready: VecDeque<usize>,
    served: BTreeMap<usize, ServedClient>,
    ready: Vec<usize>,
    timers: BTreeSet<(Instant, usize)>,
}

impl EventLoop {
    pub(super) fn new(
        poll: Poll,
        mailbox: Arc<Mailbox>,
        acceptor: Acceptor,
        host: Arc<ClientHost>,
        client: Client,
    ) -> Self {
        Self {
            poll,
            mailbox,
            acceptor,
            host,
            client,
            token_last: 0,
            handshakes: BTreeMap::new(),
            handshakes_ready: VecDeque::new(),
            served: BTreeMap::new(),
            ready: Vec::new(),
            timers: BTreeSet::new(),
        }
    }

    pub(super) fn run(mut self) {
        let mut events = Events::with_capacity(1_024);
        let mut buffer = vec![0; TURN_SIZE];
        let mut drain_end = None;
        loop {
            self.mailbox.waker.set_awake(false);
            let mail = self.mailbox.take();
            let now = self.client.now();
            if mail.phase == Phase::Stopped {
                return;
            }
            if mail.phase == Phase::Draining && drain_end.is_none() {
                drain_end = Some(now + DRAIN_TIMEOUT);
                self.host.drain();
                self.ready.extend(self.served.keys());
                self.handshakes.clear();
            }
            if self.host.set_leaving(mail.turns_away || drain_end.is_some()) {
                self.ready.extend(self.served.keys());
            }
            self.ready.extend(mail.woken);
            self.serve(&mut buffer, now);
            for socket in mail.sockets.into_iter().filter(|_| drain_end.is_none()) {
                self.admit(socket, now);
            }
            self.shake_hands(now);
            if drain_end.is_some_and(|end| now >= end || self.is_drained()) {
                return;
            }
            let due = self.due(now).min(drain_end.unwrap_or(Instant::MAX));
            // A signal may interrupt the wait.
            let _interrupted =
                self.poll.poll(&mut events, Some(due.saturating_since(self.client.now())));
            self.mailbox.waker.set_awake(true);
            self.note(&events);
        }
    }

    fn is_drained(&self) -> bool {
        self.ready.is_empty()
            && self.host.is_drained()
            && self.served.values().all(ServedClient::is_written)
    }

    fn due(&self, now: Instant) -> Instant {
        if !self.ready.is_empty() || !self.handshakes_ready.is_empty() {
            return now;
        }
        let timer = self.timers.first().map_or(Instant::MAX, |timer| timer.0);
        let oldest = self.handshakes.values().next();
        oldest.map_or(timer, |oldest| timer.min(oldest.begun + HANDSHAKE_TIMEOUT))
    }

    fn note(&mut self, events: &Events) {
        for event in events {
            let token = event.token().0;
            if let Some(served) = self.served.get_mut(&token) {
                served.is_readable |=
                    event.is_readable() || event.is_read_closed() || event.is_error();
                self.ready.push(token);
            } else if let Some(handshake) = self.handshakes.get_mut(&token)
                && !std::mem::replace(&mut handshake.is_queued, true)
            {
                self.handshakes_ready.push_back(token);
            }
        }
    }

    fn serve(&mut self, buffer: &mut [u8], now: Instant) {
        let mut ready = std::mem::take(&mut self.ready);
        ready.extend(self.timers.range(..=(now, usize::MAX)).map(|timer| timer.1));
        ready.sort_unstable();
        ready.dedup();
        for token in ready {
            let Some(served) = self.served.get_mut(&token) else { continue };
            match served.turn(buffer, now) {
                Ok(NextConnectionTurn::Now) => self.ready.push(token),
                // A timer that is too early does no harm, and saves moving it with each request.
                Ok(NextConnectionTurn::At(due)) if now < served.due && served.due <= due => {}
                Ok(NextConnectionTurn::At(due)) => {
                    self.timers.remove(&(served.due, token));
                    self.timers.insert((due, token));
                    served.due = due;
                }
                Ok(NextConnectionTurn::Never) | Err(_) => {
                    self.timers.remove(&(served.due, token));
                    served.channel.socket.deregister(self.poll.registry());
                    self.served.remove(&token);
                }
            }
        }
    }

    fn admit(&mut self, socket: Socket, now: Instant) {
        if self.handshakes.len() >= HANDSHAKES_MAX && !self.close_oldest(STALE_AFTER, now) {
            return;
        }
        self.token_last += 1;
        let channel = Channel::plain(socket);
        // The first event says that the socket is writable.
        if channel.socket.register(self.poll.registry(), Token(self.token_last)).is_ok() {
            self.handshakes.insert(self.token_last, Handshake::new(channel, now));
        }
    }

    /// Closes the oldest handshake if it has lasted for `age`; returns whether it has.
    fn close_oldest(&mut self, age: Duration, now: Instant) -> bool {
        let oldest = self.handshakes.first_entry().filter(|it| it.get().begun + age <= now);
        oldest
            .map(|oldest| oldest.remove().channel.socket.deregister(self.poll.registry()))
            .is_some()
    }

    fn shake_hands(&mut self, now: Instant) {
        while self.close_oldest(HANDSHAKE_TIMEOUT, now) {}
        for _ in 0..HANDSHAKE_STEPS_MAX {
            let Some(token) = self.handshakes_ready.pop_front() else { return };
            let Some(mut handshake) = self.handshakes.remove(&token) else { continue };
            match handshake.step(&self.acceptor) {
                Ok(HandshakeStep::Complete(identity)) => {
                    self.adopt(token, handshake.channel, identity)
                }
                Ok(step) => {
                    handshake.is_queued = matches!(step, HandshakeStep::Advanced);
                    self.handshakes_ready.extend(handshake.is_queued.then_some(token));
                    self.handshakes.insert(token, handshake);
                }
                Err(error) => {
                    debug!(from = handshake.channel.socket.address(), %error, "refused a client");
                    handshake.channel.socket.deregister(self.poll.registry());
                }
            }
        }
    }

    fn adopt(&mut self, token: usize, channel: Channel, identity: ClientIdentity) {
        let mailbox = self.mailbox.clone();
        let waker = Arc::new(ConnectionWaker { mailbox, token, is_woken: false.into() });
        let connection = self.host.connection(identity, waker.clone().into());
        self.served.insert(token, ServedClient::new(channel, connection, waker));
        self.ready.push(token);
    }
}

/// How long a shutdown waits for the requests of clients. They find later results elsewhere.
pub(super) const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// The bytes that are read from one connection before the others have their turn.
const TURN_SIZE: usize = 64 << 10;

/// A step of TLS takes up to a millisecond, for which established connections wait.
const HANDSHAKE_STEPS_MAX: usize = 16;

/// Long enough for the last one of a crowd on a busy machine.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The age at which a handshake gives way to a new one, if there are too many.
const STALE_AFTER: Duration = Duration::from_secs(3);
