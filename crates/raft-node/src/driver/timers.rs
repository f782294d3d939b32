//! Timers and background tasks of a member.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_types::Instant;
pub use quorate_types::Task;

use super::clock::{Clock, Deadline};
use super::signal::Signal;
use super::sync::{Condvar, Mutex, MutexGuard};
use super::threads::contain;

/// The timers and tasks of a member. One thread runs them, see [`Self::run_due`] and
/// [`Self::wait`]. Once they are stopped, no timer delays a wait any more.
pub struct Timers {
    clock: Clock,
    state: Mutex<TimerQueue>,
    changed: Condvar,
}

#[derive(Default)]
struct TimerQueue {
    agenda: BTreeMap<TimerKey, TimerAction>,
    /// When each task is due; `None` while it is being stepped.
    tasks: BTreeMap<u64, Option<Instant>>,
    /// The last number given to a timer or task.
    count: u64,
    /// Whether something was added that is due before `next_look`.
    is_earlier: bool,
    /// When the thread checks the agenda next.
    next_look: Instant,
    is_stopped: bool,
}

/// A time and a unique number.
type TimerKey = (Instant, u64);

enum TimerAction {
    Fire(Arc<Signal>),
    Step(Box<dyn Task>),
}

impl Timers {
    /// Creates an empty set of timers that uses `clock`.
    pub fn new(clock: Clock) -> Self {
        Self { clock, state: Mutex::default(), changed: Condvar::new() }
    }

    /// Creates another set of timers with the same clock.
    pub fn beside(&self) -> Self {
        Self::new(self.clock)
    }

    /// Runs everything when it is due, until stopped.
    pub fn run(&self) {
        while !self.wait(self.run_due(self.clock.now())) {}
    }

    /// Fires a signal at `at`, or when the timers are stopped, unless the returned timer is dropped
    /// before.
    pub fn set(timers: &Arc<Self>, at: Instant, signal: &Arc<Signal>) -> Timer {
        let mut state = timers.state.lock();
        let key = (at, state.next_number());
        if state.is_stopped {
            drop(state);
            signal.fire();
        } else {
            state.agenda.insert(key, TimerAction::Fire(signal.clone()));
            timers.look_at(at, state);
        }
        Timer { timers: timers.clone(), key }
    }

    /// Adds a task that starts at once. Returns its number.
    pub fn spawn(&self, task: Box<dyn Task>) -> u64 {
        let mut state = self.state.lock();
        let number = state.next_number();
        if state.is_stopped {
            drop(state);
            drop(task);
            return number;
        }
        state.tasks.insert(number, Some(Instant::ZERO));
        state.agenda.insert((Instant::ZERO, number), TimerAction::Step(task));
        self.look_at(Instant::ZERO, state);
        number
    }

    /// Removes a task if it has not ended. If it is being stepped now, that is its last step.
    pub fn withdraw(&self, number: u64) {
        let mut state = self.state.lock();
        let due = state.tasks.remove(&number).flatten();
        let task = due.and_then(|at| state.agenda.remove(&(at, number)));
        drop(state);
        drop(task);
    }

    /// Wakes the thread to check at once, for work that has no timer.
    pub fn nudge(&self) {
        self.look_at(Instant::ZERO, self.state.lock());
    }

    /// Stops all timers and tasks for good: fires all signals and drops all tasks.
    pub fn stop(&self) {
        let mut state = self.state.lock();
        state.is_stopped = true;
        state.tasks.clear();
        let agenda = std::mem::take(&mut state.agenda);
        drop(state);
        self.changed.notify_all();
        for due in agenda.into_values() {
            match due {
                TimerAction::Fire(signal) => signal.fire(),
                TimerAction::Step(task) => discard(task),
            }
        }
    }

    fn look_at(&self, at: Instant, mut state: MutexGuard<'_, TimerQueue>) {
        if at < state.next_look {
            state.is_earlier = true;
            drop(state);
            self.changed.notify_all();
        }
    }

    /// Fires the signals and steps the tasks that are due; returns when the next one is due.
    pub fn run_due(&self, now: Instant) -> Instant {
        let mut state = self.state.lock();
        // The thread must see anything added from here on before it waits.
        state.next_look = Instant::MAX;
        state.is_earlier = false;
        let later = state.agenda.split_off(&(now, u64::MAX));
        let due = std::mem::replace(&mut state.agenda, later);
        for (_, number) in due.keys() {
            state.tasks.entry(*number).and_modify(|due| *due = None);
        }
        drop(state);
        for ((_, number), due) in due {
            match due {
                TimerAction::Fire(signal) => signal.fire(),
                TimerAction::Step(task) => self.step(number, task, now),
            }
        }
        let state = self.state.lock();
        state.agenda.keys().next().map_or(Instant::MAX, |(at, _)| *at)
    }

    fn step(&self, number: u64, mut task: Box<dyn Task>, now: Instant) {
        let next = contain(|| task.step(now)).flatten();
        let mut state = self.state.lock();
        match (next, state.tasks.get_mut(&number)) {
            (Some(next), Some(due)) => {
                *due = Some(next);
                state.agenda.insert((next, number), TimerAction::Step(task));
            }
            // The task has ended, or was withdrawn meanwhile.
            _ => {
                state.tasks.remove(&number);
                drop(state);
                discard(task);
            }
        }
    }

    /// Blocks until `next`, until something is added that is due earlier, or until stopped; returns
    /// whether it was stopped.
    pub fn wait(&self, next: Instant) -> bool {
        let deadline = Deadline::after(next.saturating_since(self.clock.now()));
        let mut state = self.state.lock();
        state.next_look = next;
        while !state.is_earlier && !state.is_stopped {
            if deadline.wait(&self.changed, &mut state) {
                break;
            }
        }
        state.is_stopped
    }
}

impl TimerQueue {
    fn next_number(&mut self) -> u64 {
        self.count += 1;
        self.count
    }
}

/// Drops a task, which may contain values of the application.
fn discard(task: Box<dyn Task>) {
    let _panicked = contain(|| drop(task));
}

/// An active timer. Dropping it cancels it.
pub struct Timer {
    timers: Arc<Timers>,
    key: TimerKey,
}

impl Drop for Timer {
    fn drop(&mut self) {
        let due = self.timers.state.lock().agenda.remove(&self.key);
        drop(due);
    }
}
