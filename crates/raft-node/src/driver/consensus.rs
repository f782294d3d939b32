//! Runs the core and carries out its decisions.

use std::collections::VecDeque;
use std::iter;
use std::sync::Arc;

use quorate_runtime::clock::Deadline;
use quorate_runtime::relay::OpenRelay;
use quorate_storage::LogEntry;
use quorate_transport::Transport;
use quorate_types::Instant;

use super::Leadership;
use super::actor::{Actor, ActorWork};
use super::admission::Backlog;
use super::apply::{self, ApplyActor, ApplyJob, FlushJob};
use super::log::LogJob;
use super::mailbox::{CoreEvent, Ticket};
use super::monitor::Monitor;
use super::snapshot::SnapshotExchange;
use super::stop::{StopCause, StopSignal};
use super::sync::Mutex;
use super::sync::atomic::{AtomicU64, Ordering};
use super::sync::channel::Sender;
use crate::core::{
    Core, Fetch, Input, OutboundContact, Outputs, Probe, ProposeError, SnapshotOrder,
};

/// The core, with connections to all threads that work for it.
pub(super) struct ConsensusLoop<R> {
    pub(super) core: Core<Ticket<R>, R>,
    pub(super) backlog: Arc<Backlog>,
    pub(super) monitor: Monitor,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) snapshots: Arc<SnapshotExchange<R>>,
    pub(super) signal: StopSignal,
    /// Term and leadership, published for handles.
    pub(super) leadership: Arc<AtomicU64>,
    /// The full status, published for handles.
    pub(super) published: Arc<Mutex<Probe>>,
    pub(super) jobs: JobSenders,
    pub(super) is_quick: fn(&[u8]) -> bool,
    /// When the core asked to be polled again.
    pub(super) due: Option<Instant>,
}

/// Connections to the other threads, which end when these are dropped.
pub(super) struct JobSenders {
    pub(super) to_log: Sender<LogJob>,
    pub(super) to_apply: Arc<ApplyActor>,
    pub(super) to_flush: Sender<FlushJob>,
    pub(super) to_fetch: Sender<Fetch>,
    pub(super) to_lookahead: Option<Sender<Vec<LogEntry>>>,
    pub(super) _relay: OpenRelay,
}

impl Drop for JobSenders {
    fn drop(&mut self) {
        self.to_apply.send(ApplyJob::End);
    }
}

/// Another thread has ended; it has set the cause.
struct ThreadGone;

impl<R: Send + 'static> ActorWork<CoreEvent<R>> for ConsensusLoop<R> {
    fn work(&mut self, events: &mut VecDeque<CoreEvent<R>>) -> Result<Option<Deadline>, StopCause> {
        let _relayed = self.monitor.relay.take_over();
        loop {
            // All events have arrived before this time.
            let now = self.monitor.clock.now();
            // One by one: after a failure, the others must stay until the cause is set.
            for event in iter::from_fn(|| events.pop_front()).take(EVENTS_BATCH_MAX) {
                if matches!(event, CoreEvent::Stop) {
                    return Ok(None);
                }
                self.take(event, now)?;
            }
            let due = self.poll()?;
            if due.is_none() || events.is_empty() {
                return Ok(due);
            }
        }
    }

    fn can_defer(&self, event: &CoreEvent<R>) -> bool {
        let (is_collected, deadline) = match event {
            CoreEvent::Input(Input::Propose { ticket, deadline, .. }) => {
                (self.core.collects_commands(ticket.begun_at()), deadline)
            }
            CoreEvent::Input(Input::Read { ticket, deadline, by_clock }) => {
                (self.core.collects_reads(*by_clock, ticket.begun_at()), deadline)
            }
            CoreEvent::Requests(all) => return all.iter().all(|request| self.can_defer(request)),
            _ => return false,
        };
        is_collected && self.due.is_some_and(|due| due <= *deadline)
    }
}

impl<R: Send + 'static> ConsensusLoop<R> {
    /// Runs the body of the consensus thread, until it is asked to stop or fails.
    pub(super) fn run(self, actor: &Actor<Self, CoreEvent<R>>) -> Result<(), StopCause> {
        let ended = actor.run(Box::new(self));
        ended.signal.set(StopCause::Closed);
        ended.signal.cause().iter().for_each(|cause| ended.monitor.logger.stopped(cause));
        ended.snapshots.end_offers();
        ended.transport.stop();
        ended.snapshots.join_senders();
        // This drops the tickets that are still queued. Their callers can read the cause by now.
        actor.close();
        Ok(())
    }

    /// Polls the core and carries out its outputs. Returns when to poll again, or `None` if another
    /// thread has ended.
    fn poll(&mut self) -> Result<Option<Deadline>, StopCause> {
        let now = self.monitor.clock.now();
        self.monitor.sample(now);
        if self.due.is_some_and(|due| self.core.misses_heartbeat(now.saturating_since(due))) {
            self.monitor.metrics.heartbeats_late.fetch_add(1, Ordering::Relaxed);
        }
        let outputs = self.core.poll(now).map_err(StopCause::Core)?;
        self.due = outputs.deadline;
        let due = outputs.deadline.map_or(Deadline::NEVER, |due| self.monitor.clock.deadline(due));
        let leadership = Leadership { term: self.core.term(), leads: self.core.leads() };
        self.leadership.store(leadership.pack(), Ordering::Relaxed);
        self.monitor.decides_alone.store(self.core.decides_alone(), Ordering::Relaxed);
        // Published before any response is sent, so that a caller with a response sees a status
        // that includes it.
        let mut published = self.published.lock();
        let refused_before = published.counters.messages_refused;
        let cluster_before = cluster_version(&published);
        self.core.refresh(&mut published);
        let refused = published.counters.messages_refused > refused_before;
        let has_cluster_changed = cluster_version(&published) != cluster_before;
        drop(published);
        self.monitor.lineage.lock().clone_from(self.core.lineage());
        self.monitor.serves_reads_at_once.store(self.core.serves_reads_at_once(), Ordering::SeqCst);
        let lease_end = self.core.serves_lease_reads_until().unwrap_or(Instant::ZERO);
        self.monitor.lease_end.store(lease_end.as_nanos(), Ordering::SeqCst);
        if self.carry_out(outputs).is_err() {
            return Ok(None);
        }
        let late = self.core.take_late_entries(now);
        if let Some(to_lookahead) = self.jobs.to_lookahead.as_ref().filter(|_| !late.is_empty())
            && to_lookahead.send(late).is_err()
        {
            return Ok(None);
        }
        if has_cluster_changed {
            *self.monitor.resources.lock() = self.core.resources();
            self.monitor.cluster_waiters.fire();
        }
        if let Some(observations) = self.core.take_observations() {
            *self.monitor.observations.lock() = observations;
        }
        if refused {
            self.monitor.logger.refusal(self.core.counters(), now);
        }
        Ok(Some(due))
    }

    fn take(&mut self, event: CoreEvent<R>, now: Instant) -> Result<(), StopCause> {
        let core = &mut self.core;
        match event {
            CoreEvent::Message { from, message } => {
                self.backlog.leave(from, message.len());
                core.handle(Input::Message { from, message }, now).map_err(StopCause::Core)?;
            }
            CoreEvent::Contact { request, completer } => {
                completer.complete(core.on_contact_at(request, now))
            }
            CoreEvent::Input(input) => core.handle(input, now).map_err(StopCause::Core)?,
            CoreEvent::Requests(all) => {
                all.into_iter().try_for_each(|request| self.take(request, now))?
            }
            CoreEvent::RequestHealthReport => core.request_health_report(now),
            CoreEvent::Resources(state, memory) => core.set_resources(state, memory),
            CoreEvent::Room(room, log_bytes) => core.set_room(room, log_bytes),
            CoreEvent::TimeOfDay(time, at) => core.set_time_of_day(time, at),
            // If the flush thread has ended, the member stops, and dropping the job notifies its
            // caller.
            CoreEvent::Flush(done) => drop(self.jobs.to_flush.send(FlushJob::Asked(done))),
            CoreEvent::Archived(last) => core.note_archived(last),
            CoreEvent::Lineage(lineage) => core.learn_lineage(lineage),
            CoreEvent::Committed(tip) => core.note_committed(tip, now),
            CoreEvent::DamageFound => self.jobs.to_apply.send(ApplyJob::CheckDamage),
            CoreEvent::StateDamaged { is_usable } => {
                core.repair_state(now);
                if is_usable {
                    core.allow_stranding();
                }
            }
            CoreEvent::LogDamaged => core.drop_damaged_log(),
            CoreEvent::SnapshotFailed => core.back_off_from_snapshots(now),
            CoreEvent::EarlyResponses(responses) => core.respond_early(responses, now),
            CoreEvent::Stop => {}
        }
        Ok(())
    }

    fn respond(
        &self,
        results: &mut Vec<(Ticket<R>, Result<R, ProposeError>)>,
        reads: Vec<Ticket<R>>,
    ) {
        let monitor = &self.monitor;
        let now = monitor.clock.now();
        let mut wakers = Vec::with_capacity(results.len() + reads.len());
        let responded = results.drain(..).map(|(to, result)| to.respond(result, monitor, now));
        let permitted = reads.into_iter().map(|ticket| ticket.permit(monitor, now));
        // A caller that is woken finds all of its responses.
        wakers.extend(responded.chain(permitted).flatten());
        monitor.relay.wake_all(wakers);
    }

    fn carry_out(&mut self, mut outputs: Outputs<Ticket<R>, R>) -> Result<(), ThreadGone> {
        if let Some(peers) = outputs.peers {
            self.transport.set_peers(&peers);
        }
        for outbound in outputs.messages {
            self.transport.send(outbound.to, outbound.message);
        }
        for OutboundContact { to, address, request } in outputs.contact_requests {
            self.transport.introduce(to, &address, request);
        }
        let jobs = &self.jobs;
        for append in outputs.appends {
            let decides_alone = self.core.decides_alone();
            jobs.to_log.send(LogJob::Append { append, decides_alone }).map_err(|_| ThreadGone)?;
        }
        if let Some(order) = self.core.take_repair_order() {
            jobs.to_apply.send(ApplyJob::Repair(order));
        }
        if !outputs.apply.is_empty() {
            let is_short =
                self.core.decides_alone() && apply::is_short(&outputs.apply, self.is_quick);
            jobs.to_apply.send_as(ApplyJob::Apply(outputs.apply), !is_short);
        }
        if let Some(install) = outputs.install {
            jobs.to_apply.send_as(ApplyJob::Install(install), true);
        }
        outputs.offers.into_iter().for_each(|(id, reply)| self.snapshots.decide(id, reply));
        outputs.discard.into_iter().for_each(|id| self.snapshots.discard(id));
        for fetch in outputs.fetches {
            jobs.to_fetch.send(fetch).map_err(|_| ThreadGone)?;
        }
        for order in outputs.snapshots {
            match order {
                SnapshotOrder::Open { to } => jobs.to_apply.send(ApplyJob::OpenSnapshot(to)),
                SnapshotOrder::Send { to, head, after } => {
                    SnapshotExchange::send(
                        &self.snapshots,
                        to,
                        (head, after),
                        self.transport.clone(),
                        &self.signal,
                    );
                }
                SnapshotOrder::Close { to } => self.snapshots.close(to),
            }
        }
        if let Some(position) = outputs.flush {
            jobs.to_flush.send(FlushJob::Ordered(position)).map_err(|_| ThreadGone)?;
        }
        if let Some(through) = outputs.purge {
            jobs.to_log.send(LogJob::Purge(through)).map_err(|_| ThreadGone)?;
        }
        if !outputs.responses.is_empty() || !outputs.readable.is_empty() {
            self.respond(&mut outputs.responses, outputs.readable);
        }
        self.core.reuse_responses(outputs.responses);
        // Observers come last, so that a slow one does not delay other work.
        outputs.role_changes.iter().for_each(|change| self.monitor.role_changed(change));
        for (index, membership) in &outputs.memberships {
            self.monitor.logger.membership(*index, membership);
        }
        self.monitor.metrics.log_memory.store(self.core.log_memory(), Ordering::Relaxed);
        for (peer, took) in outputs.round_trips {
            self.monitor.metrics.traffic.round_trip(peer, took);
        }
        Ok(())
    }
}

/// Returns a value that changes with the leader, the membership and the health report. The core
/// replaces the latter two while the probe still holds the former ones, so addresses are enough.
fn cluster_version(probe: &Probe) -> impl PartialEq + use<> {
    (probe.leader, Arc::as_ptr(&probe.membership), probe.health_report.as_ref().map(Arc::as_ptr))
}

/// The name of the consensus thread.
pub(super) const THREAD: &str = "quorate-raft";

/// Events handled before outputs are carried out; limits how long a message waits behind others.
const EVENTS_BATCH_MAX: usize = 1_024;
