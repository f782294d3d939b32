//! One remote client at a member.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use quorate_client::protocol::{
    BACKLOG_SIZE_MAX, ClientMessage, FrameError, FrameQueue, Lane, MemberContact, MemberMessage,
    MessageReader, Refusal, Welcome,
};
use quorate_kv_api::Limits;
use quorate_types::Instant;

use super::greeting::{for_now, greet};
use super::history::LogHistoryCheck;
use super::in_flight::InFlight;
use super::intake::WriteIntake;
use super::{ClientHost, ClientIdentity};
use crate::client::Client;
use crate::member::memory::pool::UnsentResponses;

/// The protocol state of one connection.
pub struct ClientConnection {
    host: Arc<ClientHost>,
    waker: Waker,
    phase: ConnectionPhase,
    reader: MessageReader,
    queue: FrameQueue,
    pub(super) unsent: UnsentResponses,
    intake: WriteIntake,
    /// The members that the client knows.
    members: Arc<Vec<MemberContact>>,
    history: LogHistoryCheck,
    has_received: bool,
    /// When bytes last arrived.
    heard: Instant,
    /// When a heartbeat is due, because bytes have arrived since the last message.
    heartbeat_due: Option<Instant>,
    /// When the last heartbeat was sent.
    reported: Instant,
    has_announced_leaving: bool,
    has_announced_drain: bool,
}

type Greeting = Pin<Box<dyn Future<Output = Result<(Client, Welcome), Refusal>> + Send>>;

enum ConnectionPhase {
    AwaitingHello(ClientIdentity),
    Greeting(Greeting, u128),
    Serving(InFlight),
    Closed,
}

impl std::fmt::Debug for ClientConnection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClientConnection").finish_non_exhaustive()
    }
}

impl ClientConnection {
    pub(super) fn new(host: Arc<ClientHost>, identity: ClientIdentity, waker: Waker) -> Self {
        let limit = host.options.limits.connections_max;
        let is_full = host.connections.fetch_add(1, Ordering::Relaxed) >= limit;
        let now = host.client.now();
        let mut connection = Self {
            intake: WriteIntake::new(&host.memory.requests, waker.clone()),
            unsent: UnsentResponses::new(host.memory.responses.clone()),
            host,
            waker,
            phase: ConnectionPhase::AwaitingHello(identity),
            reader: MessageReader::default(),
            queue: FrameQueue::default(),
            members: Arc::default(),
            history: LogHistoryCheck::default(),
            has_received: false,
            heard: now,
            heartbeat_due: None,
            reported: now,
            has_announced_leaving: false,
            has_announced_drain: false,
        };
        if is_full {
            connection.refuse(for_now(format!("the member has its limit of {limit} clients")));
        }
        connection
    }

    /// Passes bytes that have arrived.
    pub fn receive(&mut self, bytes: &[u8]) {
        if !matches!(self.phase, ConnectionPhase::Closed) {
            self.reader.receive(bytes);
            self.has_received = true;
        }
    }

    /// Returns whether to read further bytes from the socket.
    pub fn wants_input(&self) -> bool {
        !self.reader.is_full()
    }

    /// Returns whether the client has been welcomed.
    pub fn is_welcomed(&self) -> bool {
        matches!(self.phase, ConnectionPhase::Serving(_))
    }

    /// Starts and completes requests, and appends frames to `output` while that is short. Returns
    /// the latest time of the next call, or `None` if the connection ends with `output`.
    pub fn advance(&mut self, output: &mut Vec<u8>) -> Option<Instant> {
        let now = self.host.client.now();
        if std::mem::take(&mut self.has_received) {
            self.heard = now;
            self.heartbeat_due.get_or_insert((self.reported + HEARTBEAT_INTERVAL).max(now));
        }
        // Drained first, so that requests which have waited for room go on.
        self.send(output, now);
        self.host.clone().writes.gather(&mut || {
            if let Err(refusal) = self.work(now) {
                self.refuse(refusal);
            }
        });
        self.queue.follow(&mut self.reader);
        let turn_end = match &self.phase {
            ConnectionPhase::Serving(open) => {
                self.intake.regulate(open.writes_size, &self.reader, &mut self.queue, now)
            }
            _ => None,
        };
        self.send(output, now);
        if self.unsent.is_in_the_way(now) {
            self.refuse(for_now(
                "the client does not read its responses, and others need the memory",
            ));
            self.send(output, now);
        }
        if matches!(self.phase, ConnectionPhase::Closed) {
            return None;
        }
        let heartbeat = self.heartbeat_due.filter(|_| self.is_welcomed());
        let check = (!self.unsent.is_empty()).then(|| now + UnsentResponses::CHECK_INTERVAL);
        [Some(self.heard + SILENCE_MAX), heartbeat, check, turn_end].into_iter().flatten().min()
    }

    fn send(&mut self, output: &mut Vec<u8>, now: Instant) {
        let before = self.queue.size();
        self.queue.drain(output, OUTPUT_SIZE_MAX);
        if before - self.queue.size() >= PROGRESS_SIZE_MIN {
            self.unsent.note_progress(now);
        }
        self.unsent.set_size(self.queue.memory(), now);
    }

    fn work(&mut self, now: Instant) -> Result<(), Refusal> {
        if matches!(self.phase, ConnectionPhase::Closed) {
            return Ok(());
        }
        if now >= self.heard + SILENCE_MAX {
            return Err(for_now(format!("the client was silent for {} s", SILENCE_MAX.as_secs())));
        }
        self.greet()?;
        let ConnectionPhase::Serving(in_flight) = &mut self.phase else { return Ok(()) };
        let limits = self.host.client.backend().limits();
        let size_max = limits.request_bytes_max as usize + ENVELOPE_SIZE_MAX;
        let mut is_pinged = false;
        let mut budget = MESSAGES_PER_TURN_MAX;
        let queued = self.queue.size();
        while budget > 0
            && self.queue.backlog() < BACKLOG_SIZE_MAX
            && let Some(message) = self.reader.read(size_max).map_err(for_now)?
        {
            budget -= 1;
            if let ClientMessage::Seen(tip) = message {
                self.history.unproven = Some(tip);
                if self.history.objection(&self.host).is_some() {
                    break;
                }
                continue;
            }
            is_pinged |= matches!(message, ClientMessage::Ping);
            in_flight
                .accept((message, self.reader.last_size()), &mut self.queue)
                .map_err(for_now)?;
        }
        if budget == 0 {
            self.waker.wake_by_ref();
        }
        in_flight.poll(&mut self.queue);
        if let Some(objection) = self.history.objection(&self.host) {
            self.close_with(&objection);
            return Ok(());
        }
        if self.queue.size() > queued {
            self.history.send_tip(&self.host, &mut self.queue);
        }
        let is_leaving = self.host.is_leaving();
        let is_due = self.heartbeat_due.is_some_and(|at| at <= now);
        let has_news = is_leaving != self.has_announced_leaving
            || (self.host.is_draining() && !std::mem::replace(&mut self.has_announced_drain, true));
        if is_pinged || is_due || has_news {
            in_flight.shrink();
            let heartbeat = self.host.heartbeat(&mut self.members, now);
            self.queue.push(Lane::Quick, &MemberMessage::Heartbeat(heartbeat));
            self.heartbeat_due = None;
            self.reported = now;
            self.has_announced_leaving = is_leaving;
        }
        Ok(())
    }

    /// Advances a connection that is not served yet.
    fn greet(&mut self) -> Result<(), Refusal> {
        if !self.is_welcomed() && self.host.is_leaving() {
            return Err(for_now("the member is shutting down, or cannot serve at present"));
        }
        if let ConnectionPhase::AwaitingHello(identity) = &self.phase {
            let hello = match self.reader.read(0).map_err(for_now)? {
                Some(ClientMessage::Hello(hello)) => hello,
                Some(_) => return Err(for_now(FrameError::Malformed)),
                None => return Ok(()),
            };
            let id = u128::from(hello.client.0) << 64 | u128::from(hello.client.1);
            let greeting = greet(self.host.clone(), identity.clone(), hello);
            self.phase = ConnectionPhase::Greeting(Box::pin(greeting), id);
        }
        if let ConnectionPhase::Greeting(greeting, id) = &mut self.phase
            && let Poll::Ready(result) =
                greeting.as_mut().poll(&mut Context::from_waker(&self.waker))
        {
            let (client, welcome) = result?;
            let in_flight = InFlight::new(self.host.clone(), client, *id, self.waker.clone());
            self.history = LogHistoryCheck::after(&welcome);
            self.queue.push(Lane::Quick, &MemberMessage::Welcome(Box::new(welcome)));
            self.phase = ConnectionPhase::Serving(in_flight);
        }
        Ok(())
    }

    fn refuse(&mut self, refusal: Refusal) {
        self.close_with(&MemberMessage::Refusal(refusal));
    }

    /// Drops the replies that wait.
    fn close_with(&mut self, last: &MemberMessage) {
        self.queue = FrameQueue::default();
        self.queue.push(Lane::Quick, last);
        self.phase = ConnectionPhase::Closed;
        // The socket may stay open for a while, and must not keep its turn.
        self.intake = WriteIntake::new(&self.host.memory.requests, self.waker.clone());
    }
}

impl Drop for ClientConnection {
    fn drop(&mut self) {
        self.host.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

/// What waits in the socket's buffer cannot be overtaken by a short reply.
const OUTPUT_SIZE_MAX: usize = 128 * 1024;

/// Heartbeats leave even if the client takes no responses.
const PROGRESS_SIZE_MIN: usize = 4 * 1024;

/// The size of a message besides its request: the constraints, and a change of users.
const ENVELOPE_SIZE_MAX: usize = 4 * Limits::AUTH_CHANGE_SIZE_MAX as usize;

/// After so many messages, other connections have their turn, and the next stage can begin.
const MESSAGES_PER_TURN_MAX: usize = 64;

/// A client that sends hears from the member this often, whatever its requests wait for.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(250);

/// Clients send something every second.
const SILENCE_MAX: Duration = Duration::from_secs(30);
