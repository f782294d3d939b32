//! The mailbox of the consensus thread.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::lineage::{Era, Lineage};
use quorate_types::{ByteSize, CommandId, Instant, MemberId};

use super::actor::Actor;
use super::admission::{Backlog, CallPermit};
use super::completion::Completer;
use super::consensus::{ConsensusLoop, THREAD};
use super::monitor::{CallStart, Monitor};
use super::stop::StopSignal;
use crate::core::{Input, ProposeError};

/// Everything that consensus receives.
pub(super) enum CoreEvent<R> {
    Message {
        from: MemberId,
        message: Bytes,
    },
    /// A contact request from a peer that waits for the response.
    Contact {
        request: Bytes,
        completer: Completer<Result<Bytes, &'static str>>,
    },
    /// Everything that goes to the core as it is.
    Input(Input<Ticket<R>, R>),
    /// Requests that are taken in one step.
    Requests(Vec<Self>),
    /// Asks the leader for a new health report.
    RequestHealthReport,
    /// The size of the state and the memory of the process.
    Resources(ByteSize, Option<ByteSize>),
    /// The room on the disk, and the bytes that the log may take.
    Room(crate::core::DiskRoom, u64),
    /// The time since 1970 at an instant.
    TimeOfDay(Duration, Instant),
    /// A caller wants the state to be durable now.
    Flush(Completer<()>),
    /// The last entry that the archive of the cluster has.
    Archived(Option<quorate_types::LogIndex>),
    /// The eras of the state.
    Lineage(Lineage),
    /// The tip of a member that this one may not hear.
    Committed(Era),
    /// A thread has found damage in the state.
    DamageFound,
    /// The state machine has stopped applying entries until its state is replaced.
    StateDamaged {
        /// Whether only reads have failed.
        is_usable: bool,
    },
    /// A thread has found damage in the log.
    LogDamaged,
    /// A snapshot from a peer could not be stored.
    SnapshotFailed,
    /// The results of the lookahead.
    EarlyResponses(Vec<(CommandId, Bytes)>),
    Stop,
}

/// A caller that waits for a response. Dropping the ticket notifies the caller that the member
/// stopped.
pub(super) struct Ticket<R> {
    /// Released before the response is sent, so that the caller can make its next request at once.
    permit: CallPermit,
    reply: Responder<R>,
    begun: CallStart,
}

enum Responder<R> {
    Command(Completer<Result<R, ProposeError>>),
    Read(Completer<Result<(), ProposeError>>),
}

impl<R> Ticket<R> {
    pub(super) fn command(
        completer: Completer<Result<R, ProposeError>>,
        permit: CallPermit,
        begun: CallStart,
    ) -> Self {
        Self { permit, reply: Responder::Command(completer), begun }
    }

    pub(super) fn read(
        completer: Completer<Result<(), ProposeError>>,
        permit: CallPermit,
        begun: CallStart,
    ) -> Self {
        Self { permit, reply: Responder::Read(completer), begun }
    }

    pub(super) fn begun_at(&self) -> Instant {
        self.begun.at
    }

    /// Sends the result of a command, or the error of a read. Returns the waker to call.
    pub(super) fn respond(
        self,
        result: Result<R, ProposeError>,
        monitor: &Monitor,
        now: Instant,
    ) -> Option<Waker> {
        monitor.command_ended(&self.begun, result.is_ok(), now);
        drop(self.permit);
        match self.reply {
            Responder::Command(completer) => completer.complete_without_waking(result),
            Responder::Read(completer) => completer.complete_without_waking(result.map(|_| ())),
        }
    }

    /// Notifies the caller that its read may be served. Returns the waker to call.
    pub(super) fn permit(self, monitor: &Monitor, now: Instant) -> Option<Waker> {
        monitor.read_permitted(&self.begun, now);
        drop(self.permit);
        let Responder::Read(completer) = self.reply else { return None };
        completer.complete_without_waking(Ok(()))
    }
}

/// The connection to consensus. Reports and requests of callers are always accepted, as their
/// number is limited elsewhere. Messages from a peer are dropped while too many of them are
/// waiting.
pub(super) struct Mailbox<R> {
    consensus: Arc<Actor<ConsensusLoop<R>, CoreEvent<R>>>,
    backlog: Arc<Backlog>,
}

impl<R> Clone for Mailbox<R> {
    fn clone(&self) -> Self {
        Self { consensus: self.consensus.clone(), backlog: self.backlog.clone() }
    }
}

impl<R> Mailbox<R> {
    /// Creates the connection. Events wait until consensus starts.
    pub(super) fn new(signal: StopSignal) -> Self {
        Self { consensus: Arc::new(Actor::new(THREAD, signal)), backlog: Arc::default() }
    }

    /// Queues an event for the consensus thread. If the member has stopped, the event is dropped,
    /// and with it any ticket, which notifies the caller.
    pub(super) fn send(&self, event: CoreEvent<R>) {
        self.consensus.send(event);
    }

    pub(super) fn report(&self, input: Input<Ticket<R>, R>) {
        self.send(CoreEvent::Input(input));
    }

    pub(super) fn stop(&self) {
        self.send(CoreEvent::Stop);
    }

    /// Returns the size of each peer's waiting messages.
    pub(super) fn backlog(&self) -> &Arc<Backlog> {
        &self.backlog
    }

    /// Returns the actor that processes the events.
    pub(super) fn consensus(&self) -> &Arc<Actor<ConsensusLoop<R>, CoreEvent<R>>> {
        &self.consensus
    }
}

impl<R: Send + 'static> Mailbox<R> {
    /// As [`Self::send`], for a thread that has nothing else to do: it processes the event itself
    /// if consensus is idle.
    pub(super) fn hand_over(&self, event: CoreEvent<R>) {
        self.consensus.hand_over(event);
    }

    pub(super) fn send_message(&self, from: MemberId, message: Bytes) {
        if self.backlog.enter(from, message.len()) {
            self.hand_over(CoreEvent::Message { from, message });
        }
    }
}
