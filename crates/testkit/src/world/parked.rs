//! Calls that wait at a member until its state has reached some condition.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use quorate_mvcc::{Milestone, WatchBatch, WatchPosition, WatchQuery};
use quorate_raft_node::core::ProposeError;
use quorate_types::Instant;

use super::World;
use super::steps::note_limits;
use super::v2_waits::V2Position;
use crate::member::Ticket;
use crate::oracle::history::{Call, CallEnd};
use crate::response::ReadData;
use crate::rng::{Purpose, Stream};
use crate::violation::Violation;
use crate::world::queue::Event;

/// Waiting calls and tasks of all members.
#[derive(Default)]
pub(super) struct ParkedWork {
    /// The registration of each call at its store; `None` while it is about to check again.
    pub(super) calls: BTreeMap<Ticket, ParkedCall>,
    /// Calls that were woken.
    pub(super) woken: Arc<Mutex<Vec<Ticket>>>,
    /// Counts wake-ups; selects the noise.
    wakes: u64,
    pub(super) tasks: super::tasks::TaskHost,
}

pub(super) struct ParkedCall {
    slot: usize,
    /// Deadline by the clock of its member.
    deadline: Instant,
    registered: Option<quorate_mvcc::Subscription>,
    /// Next check of its deadline, in true time.
    timer: Instant,
    /// Position that a watch has reached while it waited.
    reached: Option<WatchPosition>,
    /// The same for a wait on the v2 store.
    pub(super) v2: V2Position,
}

impl ParkedWork {
    /// Returns the calls that wait at a member.
    pub(super) fn tickets_of(&self, slot: usize) -> Vec<Ticket> {
        let calls = self.calls.iter().filter(|(_, parked)| parked.slot == slot);
        calls.map(|(ticket, _)| *ticket).collect()
    }
}

impl World<'_> {
    /// Begins the wait of a call.
    pub(super) fn park(
        &mut self,
        slot: usize,
        ticket: Ticket,
        timeout: Duration,
    ) -> Result<(), Violation> {
        let member = &self.members[slot];
        let deadline = member.local_time(self.now) + timeout;
        let timer = member.true_time(deadline).max(self.now);
        let parked = ParkedCall {
            slot,
            deadline,
            registered: None,
            timer,
            reached: None,
            v2: V2Position::default(),
        };
        self.parked.calls.insert(ticket, parked);
        let event = Event::Parked { member: slot, incarnation: member.incarnation, ticket };
        self.queue.push(timer, event);
        self.try_parked(slot, ticket)
    }

    /// Checks whether a waiting call can end.
    pub(super) fn try_parked(&mut self, slot: usize, ticket: Ticket) -> Result<(), Violation> {
        #[cfg(feature = "mutants")]
        crate::mutants::run_as(Some(slot));
        if self.awaits_repair(slot) {
            return Ok(());
        }
        let now = self.members[slot].local_time(self.now);
        let is_watch = matches!(self.history[ticket].call, Call::Watch(_) | Call::V2Wait(_));
        if is_watch && !self.admits(slot, ticket)? {
            self.parked.calls.remove(&ticket);
        }
        let Some(parked) = self.parked.calls.get_mut(&ticket) else { return Ok(()) };
        if let Some(registered) = parked.registered.take() {
            // While it waited it has advanced with the store.
            parked.reached = Some(registered.position());
        }
        let reached = parked.reached;
        let is_over = now >= parked.deadline;
        let woken = self.parked.woken.clone();
        let wake = Box::new(move || {
            woken.lock().unwrap_or_else(PoisonError::into_inner).push(ticket);
        });
        let Some(running) = self.members[slot].running.as_ref() else { return Ok(()) };
        let reader = running.machine.kv.store().reader();
        let milestone = match &self.history[ticket].call {
            Call::Watch(query) => {
                let from = reached.unwrap_or(query.from);
                let query = WatchQuery { from, ..query.clone() };
                return self.try_watch(slot, ticket, &query, (!is_over).then_some(wake));
            }
            Call::V2Wait(wait) => {
                let wait = wait.clone();
                return self.try_v2_wait(slot, ticket, wait, is_over);
            }
            Call::Range(read) => Milestone::Revision(read.at_least.unwrap_or(0)),
            Call::Collected(revision) => Milestone::Collected(*revision),
            _ => return Ok(()),
        };
        match reader.wait_for(milestone, wake) {
            None => {
                self.parked.calls.remove(&ticket);
                self.serve(slot, ticket)
            }
            Some(_) if is_over => {
                self.parked.calls.remove(&ticket);
                self.on_response(ticket, Err(ProposeError::TimedOut))
            }
            Some(registered) => {
                self.register(ticket, registered);
                Ok(())
            }
        }
    }

    /// Checks whether there are events for a watch; without a `wake` it does not wait for any.
    fn try_watch(
        &mut self,
        slot: usize,
        ticket: Ticket,
        query: &WatchQuery,
        wake: Option<Box<dyn FnOnce() + Send>>,
    ) -> Result<(), Violation> {
        let Some(running) = self.members[slot].running.as_ref() else { return Ok(()) };
        let reader = running.machine.kv.store().reader();
        let part = reader.watch_part(query);
        if let Ok(part) = &part {
            note_limits(&self.plan.limits, query.from, part, &mut self.counts);
        }
        if let (Ok(part), Some(wake)) = (&part, wake)
            && part.events.is_empty()
        {
            return self.wait_from(slot, ticket, query, part, wake);
        }
        self.parked.calls.remove(&ticket);
        self.found(slot, ticket, part.map(|part| ReadData::Watch(part.so_far())))
    }

    /// Continues a watch that found no events in a part of the history: it scans the next part
    /// soon, after other calls had their turn, or waits if that was all.
    fn wait_from(
        &mut self,
        slot: usize,
        ticket: Ticket,
        query: &WatchQuery,
        part: &WatchBatch,
        wake: Box<dyn FnOnce() + Send>,
    ) -> Result<(), Violation> {
        if let Some(parked) = self.parked.calls.get_mut(&ticket) {
            parked.reached = Some(part.next);
        }
        if !part.is_whole() {
            wake();
            return Ok(());
        }
        let Some(running) = self.members[slot].running.as_ref() else { return Ok(()) };
        let query = WatchQuery { from: part.next, ..query.clone() };
        let reader = running.machine.kv.store().reader();
        match reader.wait_for_events(&query, wake) {
            Ok(registered) => {
                self.register(ticket, registered.expect("nothing is written in between"));
                Ok(())
            }
            Err(error) => {
                self.parked.calls.remove(&ticket);
                self.found(slot, ticket, Err(error.into()))
            }
        }
    }

    fn register(&mut self, ticket: Ticket, registered: quorate_mvcc::Subscription) {
        let Some(parked) = self.parked.calls.get_mut(&ticket) else { return };
        parked.registered = Some(registered);
        self.look_at_deadline(ticket);
    }

    /// Makes a call wait until it is woken, or until its deadline.
    pub(super) fn look_at_deadline(&mut self, ticket: Ticket) {
        let Some(parked) = self.parked.calls.get_mut(&ticket) else { return };
        // The clock may have stood still, which moves the deadline.
        let member = &self.members[parked.slot];
        let timer = member.true_time(parked.deadline).max(self.now + SHORTEST_STEP);
        if timer > parked.timer {
            parked.timer = timer;
            let event =
                Event::Parked { member: parked.slot, incarnation: member.incarnation, ticket };
            self.queue.push(timer, event);
        }
    }

    /// Schedules the calls that were woken.
    pub(super) fn wake_parked(&mut self) {
        let woken =
            std::mem::take(&mut *self.parked.woken.lock().unwrap_or_else(PoisonError::into_inner));
        for ticket in woken {
            let Some(parked) = self.parked.calls.get(&ticket) else { continue };
            let slot = parked.slot;
            self.parked.wakes += 1;
            let mut noise =
                Stream::new(self.plan.seed, Purpose::Parked, slot as u64, self.parked.wakes);
            let delay = noise.duration(Duration::ZERO, WAKE_DELAY_MAX);
            let incarnation = self.members[slot].incarnation;
            self.queue.push(self.now + delay, Event::Parked { member: slot, incarnation, ticket });
        }
    }

    /// Drops all waiting calls and tasks of a member at the end of its incarnation.
    pub(super) fn drop_parked(&mut self, slot: usize) {
        for ticket in self.parked.tickets_of(slot) {
            self.parked.calls.remove(&ticket);
            self.end_call(ticket, CallEnd::Failed);
        }
        self.parked.tasks.stop(slot);
    }
}

/// Approximate time that an operating system needs to wake a thread.
const WAKE_DELAY_MAX: Duration = Duration::from_micros(50);

/// Time must pass between two steps of a task.
pub(super) const SHORTEST_STEP: Duration = Duration::from_micros(1);
