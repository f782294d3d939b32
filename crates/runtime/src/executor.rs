//! The tasks and timers of members, workers, replicas and the simulator. Applications must not use
//! this module.
//!
//! An executor has no thread and no clock. Its *host* has both, and is woken when there is
//! earlier work.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::{Mutex, MutexGuard};
use quorate_types::Instant;

use crate::time_slice;
use crate::wakers::{contain, direct};

/// The work of a task. It is dropped when it ends, panics or is cancelled, and at the stop.
pub type TaskFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Tasks and timers. Futures and wakers are called and dropped outside its lock.
pub struct Executor {
    state: Mutex<ExecutorState>,
    /// Calls the waker of a timer, which may be that of the application.
    wake: Box<dyn Fn(Waker) + Send + Sync>,
}

#[derive(Default)]
struct ExecutorState {
    /// `None` while a task is polled.
    tasks: BTreeMap<u64, Option<(TaskFuture, Waker)>>,
    ready: BTreeSet<u64>,
    /// The timers that have not fired, by their time and number.
    timers: BTreeMap<(Instant, u64), Option<Waker>>,
    number_last: u64,
    host: Option<Waker>,
    /// When the host comes back unless it is woken.
    next_look: Instant,
    is_stopped: bool,
}

/// A timer. Its result is whether it has fired before the executor stopped.
pub struct Sleep {
    executor: Arc<Executor>,
    key: (Instant, u64),
}

impl Executor {
    /// Creates an executor that passes the wakers of its timers to `wake`.
    pub fn new(wake: impl Fn(Waker) + Send + Sync + 'static) -> Arc<Self> {
        let state = ExecutorState { next_look: Instant::MAX, ..ExecutorState::default() };
        Arc::new(Self { state: Mutex::new(state), wake: Box::new(wake) })
    }

    /// Sets what is woken for work before [`Self::next_due`], and at the stop.
    pub fn set_host(&self, host: Waker) {
        self.state.lock().host = Some(host);
    }

    /// Adds a task, and returns its number.
    pub fn spawn(self: &Arc<Self>, future: TaskFuture) -> u64 {
        let number = self.state.lock().next_number();
        self.spawn_as(number, future);
        number
    }

    /// Adds a task for a host that numbers all its tasks itself.
    pub fn spawn_as(self: &Arc<Self>, number: u64, future: TaskFuture) {
        let executor = Arc::downgrade(self);
        let waker = direct(Box::new(move || {
            if let Some(executor) = executor.upgrade() {
                executor.schedule(number);
            }
        }));
        let mut state = self.state.lock();
        if !state.is_stopped {
            state.tasks.insert(number, Some((future, waker)));
        }
        drop(state);
        self.schedule(number);
    }

    /// Drops a task: at once, or after its present poll.
    pub fn cancel(&self, number: u64) {
        let _dropped_unlocked = self.state.lock().tasks.remove(&number);
    }

    /// Starts a timer. Dropping it cancels it.
    pub fn sleep_until(self: &Arc<Self>, at: Instant) -> Sleep {
        let mut state = self.state.lock();
        let key = (at, state.next_number());
        state.timers.insert(key, None);
        wake_host_for(state, at);
        Sleep { executor: self.clone(), key }
    }

    /// Fires the due timers, and polls each woken task once. Returns [`Self::next_due`].
    pub fn run_due(&self, now: Instant) -> Option<Instant> {
        self.fire_timers(now);
        for number in self.take_ready() {
            if contain(|| self.poll(number)).is_none() {
                self.cancel(number);
            }
        }
        self.next_due()
    }

    /// Fires the due timers. The host is not woken again before it calls [`Self::next_due`].
    pub fn fire_timers(&self, now: Instant) {
        let mut state = self.state.lock();
        state.next_look = Instant::ZERO;
        let mut wakers = Vec::new();
        while !state.is_stopped
            && let Some(due) = state.timers.first_entry().filter(|first| first.key().0 <= now)
        {
            wakers.extend(due.remove());
        }
        drop(state);
        wakers.into_iter().for_each(&self.wake);
    }

    /// Returns the tasks that were woken since the last call.
    pub fn take_ready(&self) -> BTreeSet<u64> {
        mem::take(&mut self.state.lock().ready)
    }

    /// Polls a task, unless it has ended. Its panic reaches the caller.
    pub fn poll(&self, number: u64) {
        let task = self.state.lock().tasks.get_mut(&number).and_then(Option::take);
        let Some((mut future, waker)) = task else { return };
        time_slice::restart();
        let polled = future.as_mut().poll(&mut Context::from_waker(&waker));
        let mut state = self.state.lock();
        if let (Poll::Pending, Some(task)) = (polled, state.tasks.get_mut(&number)) {
            *task = Some((future, waker));
        } else {
            state.tasks.remove(&number);
        }
    }

    /// Returns when the host must come back, or `None` after the stop.
    pub fn next_due(&self) -> Option<Instant> {
        let mut state = self.state.lock();
        let timer = state.timers.keys().next().map_or(Instant::MAX, |key| key.0);
        state.next_look = if state.ready.is_empty() { timer } else { Instant::ZERO };
        (!state.is_stopped).then_some(state.next_look)
    }

    /// Drops all tasks and ends all timers, also those that are added later.
    pub fn stop(&self) {
        let mut state = self.state.lock();
        state.is_stopped = true;
        let tasks = mem::take(&mut state.tasks);
        let wakers: Vec<Waker> = state.timers.values_mut().filter_map(Option::take).collect();
        let host = state.host.take();
        drop(state);
        if let Some(host) = host {
            host.wake();
        }
        tasks.into_values().for_each(|task| _ = contain(|| drop(task)));
        wakers.into_iter().for_each(&self.wake);
    }

    /// Returns whether the executor has stopped.
    pub fn is_stopped(&self) -> bool {
        self.state.lock().is_stopped
    }

    fn schedule(&self, number: u64) {
        let mut state = self.state.lock();
        if state.tasks.contains_key(&number) {
            state.ready.insert(number);
            wake_host_for(state, Instant::ZERO);
        }
    }
}

impl ExecutorState {
    fn next_number(&mut self) -> u64 {
        self.number_last += 1;
        self.number_last
    }
}

/// Wakes the host if it would come back after `at`.
fn wake_host_for(mut state: MutexGuard<'_, ExecutorState>, at: Instant) {
    if at < state.next_look {
        state.next_look = Instant::ZERO;
        let host = state.host.clone();
        drop(state);
        if let Some(host) = host {
            host.wake();
        }
    }
}

impl Future for Sleep {
    type Output = bool;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<bool> {
        let mut waker = Some(context.waker().clone());
        let state = &mut *self.executor.state.lock();
        match state.timers.get_mut(&self.key) {
            Some(known) if !state.is_stopped => mem::swap(known, &mut waker),
            unfired => return Poll::Ready(unfired.is_none()),
        }
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        let _dropped_unlocked = self.executor.state.lock().timers.remove(&self.key);
    }
}
