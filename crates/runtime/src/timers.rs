//! An executor with its clock and the wait of its thread.

#[cfg(test)]
mod tests;

use std::future::pending;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Waker};

use quorate_types::{Instant, Task};

use crate::clock::Clock;
use crate::executor::{Executor, Sleep};
use crate::relay;
use crate::signal::Signal;

/// The timers and tasks of a member or a remote client. One thread runs them, see
/// [`Self::run_due`] and [`Self::wait`]. Once they are stopped, no timer delays a wait any more.
pub struct Timers {
    clock: Clock,
    executor: Arc<Executor>,
    thread: Arc<Signal>,
    /// The time of the last [`Self::run_due`], which a [`Task`] gets.
    now_nanos: Arc<AtomicU64>,
}

impl Timers {
    /// Creates an empty set of timers that uses `clock`.
    pub fn new(clock: Clock) -> Self {
        Self::waking_with(clock, relay::wake)
    }

    /// Creates timers that pass their wakers to `wake`. Applications must not use it.
    pub fn waking_with(clock: Clock, wake: impl Fn(Waker) + Send + Sync + 'static) -> Self {
        let executor = Executor::new(wake);
        let thread = Arc::<Signal>::default();
        executor.set_host(thread.clone().into());
        Self { clock, executor, thread, now_nanos: Arc::default() }
    }

    /// Creates another set of timers with the same clock.
    pub fn beside(&self) -> Self {
        Self::new(self.clock)
    }

    /// Creates another set of timers with the same clock, which stops with this one. Applications
    /// must not use it.
    pub fn dependent(&self) -> Arc<Self> {
        let timers = Arc::new(self.beside());
        let guard = StopGuard(timers.clone());
        self.executor.spawn(Box::pin(async { drop((guard, pending::<()>().await)) }));
        timers
    }

    /// Returns the executor. Applications must not use it.
    pub fn executor(&self) -> &Arc<Executor> {
        &self.executor
    }

    /// Runs everything when it is due, until stopped.
    pub fn run(&self) {
        while !self.wait(self.run_due(self.clock.now())) {}
    }

    /// Fires a signal at `at`, or when the timers are stopped, unless the returned timer is dropped
    /// before.
    pub fn set(timers: &Arc<Self>, at: Instant, signal: &Arc<Signal>) -> Timer {
        let mut sleep = timers.executor.sleep_until(at);
        if Pin::new(&mut sleep).poll(&mut Context::from_waker(&signal.waker())).is_ready() {
            signal.fire();
        }
        Timer { sleep: Some(sleep) }
    }

    /// Adds a task that starts at once. Returns its number.
    pub fn spawn(&self, mut task: Box<dyn Task>) -> u64 {
        let executor = self.executor.clone();
        let now_nanos = self.now_nanos.clone();
        self.executor.spawn(Box::pin(async move {
            while let Some(next) = task.step(Instant::from_nanos(now_nanos.load(Ordering::Relaxed)))
                && executor.sleep_until(next).await
            {}
        }))
    }

    /// Removes a task if it has not ended. If it is being stepped now, that is its last step.
    pub fn withdraw(&self, number: u64) {
        self.executor.cancel(number);
    }

    /// Wakes the thread to check at once, for work that has no timer.
    pub fn nudge(&self) {
        self.thread.fire();
    }

    /// Stops all timers and tasks for good: fires all signals and drops all tasks.
    pub fn stop(&self) {
        self.executor.stop();
    }

    /// Fires the signals and steps the tasks that are due; returns when the next one is due.
    pub fn run_due(&self, now: Instant) -> Instant {
        self.now_nanos.store(now.as_nanos(), Ordering::Relaxed);
        self.executor.run_due(now).unwrap_or(Instant::MAX)
    }

    /// Blocks until `next`, until something is added that is due earlier, or until stopped; returns
    /// whether it was stopped.
    pub fn wait(&self, next: Instant) -> bool {
        if !self.executor.is_stopped() {
            self.thread.wait(self.clock.deadline(next));
        }
        self.executor.is_stopped()
    }
}

/// The timers of tasks would keep the executor alive.
impl Drop for Timers {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Stops timers when it is dropped.
struct StopGuard(Arc<Timers>);

impl Drop for StopGuard {
    fn drop(&mut self) {
        self.0.stop();
    }
}

/// An active timer. Dropping it cancels it.
pub struct Timer {
    sleep: Option<Sleep>,
}

impl Drop for Timer {
    fn drop(&mut self) {
        drop(self.sleep.take());
    }
}
