//! The threads of one member. They carry out what the core decides, and decide nothing themselves.
//!
//! ```text
//! callers, peers ─▶ consensus ─▶ log     append and sync; then the messages that waited for it
//!                       ▲      ─▶ apply   the state machine; opens snapshots
//!                       │      ─▶ flush   makes the state durable
//!                       │      ─▶ fetch   reads old log entries for slow followers
//!                       │      ─▶ ahead   responses renewals while the state machine is late
//!                       └──────────┴───── each reports back
//! ```
//!
//! A thread that brings an event to consensus, or an entry to the state machine, may process it
//! itself instead of waking the responsible thread; see `actor.rs`.
//!
//! If a thread fails or panics, the whole member stops, and nothing but this member. All its
//! handles then return the cause.

mod actor;
mod admission;
mod apply;
mod completion;
mod consensus;
mod damage;
mod durations;
mod gathering;
mod inbox;
mod leadership;
mod log;
mod logger;
mod lookahead;
mod mailbox;
mod metered;
mod metrics;
mod monitor;
mod pacer;
mod resources;
mod snapshot;
mod start;
mod stop;
mod sync;
#[cfg(test)]
mod tests;
mod threads;
mod traffic;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
pub use quorate_runtime::clock::{Clock, Deadline};
pub use quorate_runtime::duty::Duty;
pub use quorate_runtime::relay::wake;
pub use quorate_runtime::signal::{Signal, block_on};
pub use quorate_runtime::timers::{Timer, Timers};
pub use quorate_runtime::wakers::contain;
pub use quorate_types::Task;
use quorate_types::lineage::{Era, Lineage};
use quorate_types::{ByteSize, Instant, LogIndex, MemberId, Term};

pub use self::completion::{Abandoned, Completer, Completion, completion};
pub use self::durations::Durations;
pub use self::durations::Histogram;
pub use self::inbox::JoinHandler;
pub use self::leadership::Leadership;
pub use self::metrics::{DriverMetrics, SnapshotProgress};
pub use self::pacer::Pacer;
pub use self::start::DriverConfig;
pub use self::start::StartError;
pub use self::stop::StopCause;
pub use self::threads::spawn;
pub use self::threads::start_thread;
pub use self::traffic::{PeerMetrics, RoundTrips};

use self::admission::{CallPermit, CallerLimit};
use self::mailbox::{CoreEvent, Mailbox, Ticket};
use self::monitor::{CallStart, Monitor};
use self::stop::StopSignal;
use self::sync::atomic::{AtomicU64, Ordering};
use self::sync::{JoinHandle, Mutex};
use crate::core::{Input, IsUrgent, Probe, ProposeError};
use crate::machine::Flusher;

/// A running member. Dropping it stops the member.
pub struct Driver<R: Send + 'static> {
    mailbox: Mailbox<R>,
    /// The requests that wait for the end of [`Self::gather`]. The box keeps the driver `Unpin`.
    gathered: Box<Mutex<Vec<CoreEvent<R>>>>,
    signal: StopSignal,
    clock: Clock,
    callers: Arc<CallerLimit>,
    is_urgent: IsUrgent,
    /// Callers of urgent commands, which have a limit of their own.
    urgent_callers: Arc<CallerLimit>,
    /// Taken when the member stops, so that handles do not keep its store open.
    flusher: Mutex<Option<Arc<dyn Flusher>>>,
    leadership: Arc<AtomicU64>,
    /// The status of consensus, updated before each response to a caller.
    published: Arc<Mutex<Probe>>,
    timers: Arc<Timers>,
    monitor: Monitor,
    /// Handles join requests, once a handler is set.
    receptionist: Arc<OnceLock<JoinHandler>>,
    /// See [`Self::with_consensus_on_callers`].
    on_callers: Option<bool>,
    incarnation: u64,
    threads: Mutex<Vec<JoinHandle>>,
}

impl<R: Send + 'static> Driver<R> {
    /// Replicates and applies a command. The response arrives shortly after `timeout` at the
    /// latest, or when the member stops. `what` names the request in reports of slow requests.
    pub fn propose(
        &self,
        what: &'static str,
        payload: Bytes,
        timeout: Duration,
    ) -> Completion<Result<R, ProposeError>> {
        self.propose_since(CallStart::new(what, self.clock.now()), payload, timeout)
    }

    /// Proposes a command of the member itself. No caller waits for it, so it is not reported as
    /// slow. Applications must not use this.
    pub fn propose_own(
        &self,
        what: &'static str,
        payload: Bytes,
        timeout: Duration,
    ) -> Completion<Result<R, ProposeError>> {
        let begun = CallStart { has_caller: false, ..CallStart::new(what, self.clock.now()) };
        self.propose_since(begun, payload, timeout)
    }

    fn propose_since(
        &self,
        begun: CallStart,
        payload: Bytes,
        timeout: Duration,
    ) -> Completion<Result<R, ProposeError>> {
        let deadline = begun.at + timeout;
        let callers = match (self.is_urgent)(&payload) {
            true => &self.urgent_callers,
            false => &self.callers,
        };
        self.submit(
            begun,
            callers.enter(payload.len()),
            |ticket| CoreEvent::Input(Input::Propose { ticket, payload, deadline }),
            Ticket::command,
        )
    }

    /// Returns whether a proposed command has not ended. Applications must not use this.
    pub fn has_commands(&self) -> bool {
        // Reads have no payload.
        [&self.callers, &self.urgent_callers].iter().any(|callers| callers.read().1.bytes() > 0)
    }

    /// Requests a linearizable read. When the completion succeeds, this member's applied state
    /// contains everything that was reported to any caller before this call.
    pub fn read(&self, timeout: Duration) -> Completion<Result<(), ProposeError>> {
        self.ask_to_read(timeout, false).unwrap_or_else(|| Completion::ready(Ok(())))
    }

    /// As [`Self::read`], but a leader with a valid leader lease responds without asking the other
    /// members. The lease is valid for half an election timeout after a quorum confirmed the
    /// leader. This is correct as long as all members have the same election timeout, and no clock
    /// stops or runs twice as fast as another's.
    pub fn read_by_clock(&self, timeout: Duration) -> Completion<Result<(), ProposeError>> {
        self.ask_to_read(timeout, true).unwrap_or_else(|| Completion::ready(Ok(())))
    }

    /// Sets whether the thread of a single caller runs the consensus step of its request. With
    /// `None`, the default, it does while this member is the only voter.
    #[must_use]
    pub fn with_consensus_on_callers(mut self, on_callers: Option<bool>) -> Self {
        self.on_callers = on_callers;
        self
    }

    /// Returns a pacer for bulk work that begins now.
    pub fn pacer(&self) -> Pacer {
        Pacer::new(&self.monitor)
    }

    /// Requests a read, unless it may be served at once. Not for applications.
    pub fn ask_to_read(
        &self,
        timeout: Duration,
        by_clock: bool,
    ) -> Option<Completion<Result<(), ProposeError>>> {
        let lease_end = self.monitor.lease_end.load(Ordering::SeqCst);
        let begun = CallStart::new("read", self.clock.now());
        let has_lease = by_clock && begun.at.as_nanos() < lease_end;
        let is_current = has_lease || self.monitor.serves_reads_at_once.load(Ordering::SeqCst);
        if is_current && self.on_callers != Some(false) && self.signal.cause().is_none() {
            if has_lease {
                self.monitor.metrics.lease_reads.fetch_add(1, Ordering::Relaxed);
            }
            self.monitor.read_permitted(&begun, begun.at);
            return None;
        }
        let deadline = begun.at + timeout;
        let event = |ticket| CoreEvent::Input(Input::Read { ticket, deadline, by_clock });
        Some(self.submit(begun, self.callers.enter(0), event, Ticket::read))
    }

    fn submit<A>(
        &self,
        mut begun: CallStart,
        permit: Option<CallPermit>,
        event: impl FnOnce(Ticket<R>) -> CoreEvent<R>,
        ticket: impl FnOnce(Completer<Result<A, ProposeError>>, CallPermit, CallStart) -> Ticket<R>,
    ) -> Completion<Result<A, ProposeError>> {
        let (completer, completion) = completion();
        let mut completion = completion.with(self.callers.expect_response());
        begun.span = completion.keep_current_span();
        match permit {
            Some(permit) => {
                let event = event(ticket(completer, permit, begun));
                if let Some(event) = self.hold_back(event) {
                    self.pass_on(event, false);
                }
            }
            None => {
                self.monitor.metrics.requests_failed.fetch_add(1, Ordering::Relaxed);
                completer.complete(Err(ProposeError::Overloaded));
            }
        }
        completion
    }

    fn pass_on(&self, event: CoreEvent<R>, has_many_requests: bool) {
        // With many callers, each would run consensus for its own request only.
        let is_worthwhile = has_many_requests || self.callers.are_few();
        let is_alone = || self.monitor.decides_alone.load(Ordering::Relaxed);
        if is_worthwhile && self.on_callers.unwrap_or_else(is_alone) {
            self.mailbox.hand_over(event);
        } else {
            self.mailbox.consensus().send_or_defer(event);
        }
    }

    /// Returns the status of consensus. It includes everything that was reported to any caller.
    /// While consensus is delayed, the status is that before the delay. Never blocks.
    pub fn probe(&self) -> Probe {
        let mut probe = self.published.lock().clone();
        probe.counters.reads_by_clock += self.monitor.metrics.lease_reads.load(Ordering::Relaxed);
        probe
    }

    /// Returns the eras of the committed entries. They include all that any response has shown.
    pub fn lineage(&self) -> Lineage {
        self.monitor.lineage.lock().clone()
    }

    /// See [`Core::note_committed`](crate::core::Core::note_committed).
    pub fn note_committed(&self, tip: Era) {
        self.mailbox.send(CoreEvent::Committed(tip));
    }

    /// Keeps the entries after the last one that an archive has, within the bounds of the log.
    pub fn note_archived(&self, last: Option<LogIndex>) {
        self.mailbox.send(CoreEvent::Archived(last));
    }

    /// Returns how long the member has known no leader, counted from its start if it never knew
    /// one; `None` while it knows one.
    pub fn leaderless_for(&self) -> Option<Duration> {
        self.monitor.leaderless_for()
    }

    /// Whether the member has known a leader since it was opened.
    pub fn has_been_led(&self) -> bool {
        self.monitor.metrics.leader_changes.load(Ordering::Relaxed) > 0
    }

    /// Fires a signal at the next change of the member's role or leader. [`Self::probe`] then
    /// returns the new one.
    pub fn wake_on_role_change(&self, signal: &Arc<Signal>) {
        self.monitor.role_waiters.add(signal);
    }

    /// Fires a signal at the next change of the leader, the membership or the health report in
    /// [`Self::probe`].
    pub fn wake_on_cluster_change(&self, signal: &Arc<Signal>) {
        self.monitor.cluster_waiters.add(signal);
    }

    /// Returns the snapshots that are being sent to other members or received from them.
    pub fn snapshots(&self) -> Vec<SnapshotProgress> {
        self.monitor.metrics.snapshots()
    }

    /// Returns the metrics of the member's threads since it was opened.
    pub fn metrics(&self) -> DriverMetrics {
        let ordinary = self.callers.read();
        let urgent = self.urgent_callers.read();
        let callers = ordinary.0 + urgent.0;
        let callers_size = ByteSize::new(ordinary.1.bytes() + urgent.1.bytes());
        DriverMetrics { callers, callers_size, ..self.monitor.metrics.read() }
    }

    /// Returns the member's timers and tasks. They are stopped with the member. Until then, the
    /// code that opened the member must run them.
    pub fn timers(&self) -> &Arc<Timers> {
        &self.timers
    }

    /// Returns the body of a thread that runs [`Self::timers`] until the member stops.
    pub fn timers_body(&self) -> impl FnOnce() + Send + use<R> {
        let timers = self.timers.clone();
        let relay = self.monitor.relay.clone();
        move || {
            let _relayed = relay.take_over();
            timers.run();
        }
    }

    /// Returns the time on the member's clock, which starts with the member.
    pub fn now(&self) -> Instant {
        self.clock.now()
    }

    /// Sets the handler of join requests. Without it they are rejected. May be called only once;
    /// the handler must not keep the member alive.
    pub fn receive_strangers(&self, receptionist: JoinHandler) {
        let is_first = self.receptionist.set(receptionist).is_ok();
        debug_assert!(is_first, "a member has one receptionist");
    }

    /// Returns the latest term seen. It may be slightly outdated.
    pub fn term(&self) -> Term {
        self.leadership().term
    }

    /// Returns the latest term seen and whether this member is its leader. Both may be slightly
    /// outdated.
    pub fn leadership(&self) -> Leadership {
        Leadership::unpack(self.leadership.load(Ordering::Relaxed))
    }

    /// Returns the number of this incarnation of the member, which grows each time the member is
    /// opened.
    pub fn incarnation(&self) -> u64 {
        self.incarnation
    }

    /// Runs the body of a thread that the member cannot work without. If it fails or panics, the
    /// member stops, and all its handles return the cause.
    pub fn guard(&self, thread: &'static str, body: impl FnOnce() -> Result<(), StopCause>) {
        self.signal.guard(thread, body);
        if self.signal.cause().is_some() {
            self.mailbox.stop();
            self.timers.stop();
        }
    }

    /// Requests a leadership transfer to `to`. Nothing happens if that is impossible; the probe
    /// shows the result. A voter of a new cluster that names itself begins the first election.
    pub fn transfer_leader(&self, to: MemberId) {
        self.mailbox.report(Input::TransferLeader { to });
    }

    /// Asks the leader for a health report about all members at once; [`Probe::health_report`]
    /// shows it a moment later. Without this call there is one every half second.
    pub fn request_health_report(&self) {
        self.mailbox.send(CoreEvent::RequestHealthReport);
    }

    /// Makes the state durable now, in parallel to all other work. Completes when it is durable.
    pub fn flush(&self) -> Completion<()> {
        let (completer, completion) = completion();
        self.mailbox.send(CoreEvent::Flush(completer));
        completion
    }

    /// Returns why the member stopped, or `None` while it runs.
    pub fn stop_cause(&self) -> Option<StopCause> {
        self.signal.cause()
    }

    /// Asks the member to stop, without waiting for that.
    pub fn halt(&self) {
        self.signal.set(StopCause::Closed);
        self.mailbox.stop();
        self.timers.stop();
    }

    /// Stops the member, waits for its threads and makes its state durable. Callers that are still
    /// waiting get the cause of the stop. Idempotent. On one of the member's own threads, where a
    /// waker may call it, it only does what [`Self::halt`] does.
    ///
    /// # Errors
    ///
    /// The first cause of a stop, unless the member was closed.
    pub fn stop(&self) -> Result<(), StopCause> {
        let Some(flusher) = self.join() else { return Ok(()) };
        match self.signal.cause() {
            Some(StopCause::Closed) | None if !flusher.has_room() => Ok(()),
            Some(StopCause::Closed) | None => flusher.flush().map_err(StopCause::Flush),
            Some(cause) => Err(cause),
        }
    }

    /// Stops the member and waits for its threads, but does not flush its state: the rest is
    /// replayed from the log at the next start. Otherwise as [`Self::stop`].
    pub fn kill(&self) {
        self.join();
    }

    /// Ends the threads and releases the store; `None` if that was done before.
    fn join(&self) -> Option<Arc<dyn Flusher>> {
        self.halt();
        if Duty::of_this_thread() == Duty::Consensus {
            // The threads end by themselves, this one after it returns from here.
            return None;
        }
        // Held until all threads have ended, so that a concurrent call does not return before that.
        let mut threads = self.threads.lock();
        for thread in threads.drain(..) {
            // Panics were caught inside the threads; there is nothing left to report.
            let _joined = thread.join();
        }
        self.flusher.lock().take()
    }
}

impl<R: Send + 'static> Drop for Driver<R> {
    fn drop(&mut self) {
        // Callers that need the result call `stop` first.
        let _stopped = self.stop();
    }
}
