//! The background tasks and the timers of clients. Each poll of a task is an event.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_runtime::executor::{Executor, TaskFuture};
use quorate_types::Instant;

use super::World;
use super::parked::SHORTEST_STEP;
use super::queue::Event;
use crate::actors::executors::ProcessKey;
use crate::actors::remote::NO_MEMBER;
use crate::violation::Violation;

/// The executors that have had work, each with the times for which its timers have an event.
#[derive(Default)]
pub(super) struct TaskHost(BTreeMap<ProcessKey, (Arc<Executor>, BTreeSet<Instant>)>);

impl TaskHost {
    pub(super) fn stop(&mut self, slot: usize) {
        self.0.iter().filter(|(process, _)| process.0 == slot).for_each(|(_, it)| it.0.stop());
        self.0.retain(|process, _| process.0 != slot);
    }
}

/// Tasks hold clients, which hold their executor.
impl Drop for TaskHost {
    fn drop(&mut self) {
        self.0.values().for_each(|(executor, _)| executor.stop());
    }
}

impl World<'_> {
    /// Returns the executor of a process, or stops it if the process has ended.
    fn executor(&mut self, process: ProcessKey) -> Option<&mut (Arc<Executor>, BTreeSet<Instant>)> {
        let executor = self.stage.as_ref()?.executors.of(process);
        if process.0 != NO_MEMBER && self.members[process.0].process(process.1).is_none() {
            executor.stop();
            return None;
        }
        Some(self.parked.tasks.0.entry(process).or_insert((executor, BTreeSet::new())))
    }

    /// Adds a background task of a client to its member.
    pub(super) fn add_task(&mut self, process: ProcessKey, number: u64, task: TaskFuture) {
        if let Some((executor, _)) = self.executor(process) {
            executor.spawn_as(number, task);
            self.holders.add_task(number);
        }
    }

    /// Cancels a task, if it has not ended.
    pub(super) fn withdraw_task(&mut self, number: u64) {
        self.holders.withdraw_task(number);
        self.parked.tasks.0.values().for_each(|(executor, _)| executor.cancel(number));
    }

    /// Schedules the tasks that were woken, and new timers.
    pub(super) fn wake_tasks(&mut self) {
        while let Some(process) = self.stage.as_ref().and_then(|it| it.executors.next_woken()) {
            self.schedule_tasks(process);
        }
    }

    fn schedule_tasks(&mut self, (member, incarnation): ProcessKey) {
        let soon = self.now + SHORTEST_STEP;
        let Some((executor, planned)) = self.executor((member, incarnation)) else { return };
        let ready = executor.take_ready();
        let due = executor.next_due().filter(|due| *due < Instant::MAX && planned.insert(*due));
        if let Some(due) = due {
            self.queue.push(due.max(soon), Event::Task { member, incarnation, number: TIMERS });
        }
        for number in ready {
            self.queue.push(soon, Event::Task { member, incarnation, number });
        }
    }

    /// Polls a task of a member, or fires its timers.
    pub(super) fn step_task(&mut self, slot: usize, number: u64) -> Result<(), Violation> {
        let now = self.now;
        let incarnation = self.members.get(slot).map_or(0, |member| member.incarnation);
        let origin = self.holders.origin_of_task(number);
        let event = Event::Task { member: slot, incarnation, number };
        if origin.is_some_and(|origin| self.stalls.defers(origin.actor, event)) {
            return Ok(());
        }
        self.stage.iter().for_each(|stage| stage.set_time(now));
        let Some((executor, planned)) = self.executor((slot, incarnation)) else { return Ok(()) };
        if number == TIMERS {
            planned.retain(|due| *due > now);
            executor.fire_timers(now);
            self.schedule_tasks((slot, incarnation));
            return Ok(());
        }
        executor.poll(number);
        self.holders.running = origin;
        self.take_asks()?;
        self.holders.running = None;
        Ok(())
    }
}

/// No task has this number.
const TIMERS: u64 = 0;
