//! The threads of members and clients, and the ways in which they block. On a thread that has a
//! [`Scheduler`] they are coroutines of a simulation. Applications must not use this module.

use std::cell::Cell;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Wake;
use std::time::{Duration, Instant, SystemTime};
use std::{io, ptr, thread};

use parking_lot::MutexGuard;

use crate::clock::Deadline;

/// Runs threads in turns on the calling thread.
pub trait Scheduler {
    /// Adds a thread.
    fn spawn(&self, name: &str, body: Box<dyn FnOnce() + Send>);

    /// Lets other threads run until `key` is notified or `timeout` is over. It may return earlier.
    fn block(&self, key: usize, timeout: Duration);

    /// Wakes all threads that block on `key`.
    fn notify(&self, key: usize);

    /// Returns the time of the monotonic clock.
    fn now(&self) -> Instant;

    /// Returns a number that depends only on the seed of the simulation.
    fn draw(&self) -> u64;

    /// Returns a number for the simulated process that runs, which differs in every run.
    fn process(&self) -> u64;

    /// Fails the run, because it uses a handle of another process.
    fn refuse_handle(&self);
}

/// The payload of the panic with which a simulation unwinds the thread of an actor after its run.
/// Code that catches the panics of an application passes this one on.
#[derive(Debug)]
pub struct RunOver;

/// The simulated process that has created a handle, if any.
#[derive(Debug)]
pub struct HandleOwner(Option<u64>);

impl Default for HandleOwner {
    fn default() -> Self {
        Self(scheduler().map(Scheduler::process))
    }
}

impl HandleOwner {
    /// Fails a simulation unless the present process is the owner.
    #[inline]
    pub fn check(&self) {
        if let Some(scheduler) = scheduler()
            && Some(scheduler.process()) != self.0
        {
            scheduler.refuse_handle();
        }
    }
}

thread_local! {
    static SCHEDULER: Cell<Option<&'static dyn Scheduler>> = const { Cell::new(None) };
}

/// Gives the calling thread a scheduler, for the rest of its life.
pub fn set_scheduler(scheduler: &'static dyn Scheduler) {
    SCHEDULER.set(Some(scheduler));
}

/// Returns the scheduler of the calling thread; `None` in production.
#[inline]
pub fn scheduler() -> Option<&'static dyn Scheduler> {
    SCHEDULER.get()
}

/// Returns whether the calling thread has a scheduler.
#[inline]
pub fn is_simulated() -> bool {
    scheduler().is_some()
}

/// Returns the time of the monotonic clock, which a scheduler may replace.
#[inline]
pub(crate) fn now() -> Instant {
    scheduler().map_or_else(Instant::now, Scheduler::now)
}

/// Returns a number that no process is likely to have drawn before. It may be predictable.
pub fn draw_number() -> u64 {
    match scheduler() {
        Some(scheduler) => scheduler.draw(),
        // The keys of the hasher come from the operating system.
        None => RandomState::new().hash_one((SystemTime::now(), std::process::id())),
    }
}

/// Starts a thread.
///
/// # Errors
///
/// That of the operating system.
pub fn spawn(name: &str, body: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle> {
    let Some(scheduler) = scheduler() else {
        return thread::Builder::new().name(name.to_owned()).spawn(body).map(JoinHandle::Real);
    };
    let ended = Parker::new();
    let handle = JoinHandle::Simulated(ended.clone());
    scheduler.spawn(
        name,
        Box::new(move || {
            body();
            ended.wake();
        }),
    );
    Ok(handle)
}

/// Blocks for at least `duration`.
pub fn sleep(duration: Duration) {
    match is_simulated() {
        true => Parker::new().park(duration),
        false => thread::sleep(duration),
    }
}

/// The handle of a thread.
#[derive(Debug)]
pub enum JoinHandle {
    /// A thread of the operating system.
    Real(thread::JoinHandle<()>),
    /// A coroutine, which wakes this parker at its end.
    Simulated(Arc<Parker>),
}

impl JoinHandle {
    /// Waits until the thread has ended.
    ///
    /// # Errors
    ///
    /// The panic of a real thread.
    pub fn join(self) -> thread::Result<()> {
        match self {
            Self::Real(thread) => thread.join()?,
            Self::Simulated(ended) => ended.park(Duration::MAX),
        }
        Ok(())
    }
}

/// A waker for the thread that has created it.
#[derive(Debug)]
pub struct Parker {
    thread: thread::Thread,
    is_woken: AtomicBool,
}

impl Parker {
    /// Creates a parker for the calling thread.
    pub fn new() -> Arc<Self> {
        Arc::new(Self { thread: thread::current(), is_woken: AtomicBool::new(false) })
    }

    /// Blocks until the parker is woken or `timeout` is over. A real thread may return earlier.
    pub fn park(&self, timeout: Duration) {
        let Some(scheduler) = scheduler() else { return thread::park_timeout(timeout) };
        let begun = now();
        while !self.is_woken.swap(false, Ordering::Relaxed) {
            scheduler.block(ptr::from_ref(self).addr(), timeout.saturating_sub(now() - begun));
            if now() - begun >= timeout {
                return;
            }
        }
    }
}

impl Wake for Parker {
    fn wake(self: Arc<Self>) {
        let Some(scheduler) = scheduler() else { return self.thread.unpark() };
        self.is_woken.store(true, Ordering::Relaxed);
        scheduler.notify(Arc::as_ptr(&self).addr());
    }
}

/// A condition variable. A wait may end without a notification.
#[derive(Default, Debug)]
pub struct Condvar(parking_lot::Condvar);

impl Condvar {
    /// Creates a condition variable.
    pub const fn new() -> Self {
        Self(parking_lot::Condvar::new())
    }

    /// Wakes at least one waiting thread.
    #[inline]
    pub fn notify_one(&self) {
        match scheduler() {
            Some(scheduler) => scheduler.notify(self.key()),
            None => _ = self.0.notify_one(),
        }
    }

    /// Wakes all waiting threads.
    #[inline]
    pub fn notify_all(&self) {
        match scheduler() {
            Some(scheduler) => scheduler.notify(self.key()),
            None => _ = self.0.notify_all(),
        }
    }

    /// Releases the lock until a notification.
    pub fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        let Some(scheduler) = scheduler() else { return self.0.wait(guard) };
        MutexGuard::unlocked(guard, || scheduler.block(self.key(), Duration::MAX));
    }

    /// Releases the lock until a notification or the deadline. Returns whether that has passed.
    pub fn wait_until<T>(&self, guard: &mut MutexGuard<'_, T>, deadline: Instant) -> bool {
        let Some(scheduler) = scheduler() else {
            return self.0.wait_until(guard, deadline).timed_out();
        };
        let timeout = deadline.saturating_duration_since(now());
        MutexGuard::unlocked(guard, || scheduler.block(self.key(), timeout));
        now() >= deadline
    }

    /// Does the same with a deadline that may never pass.
    pub fn wait_deadline<T>(&self, guard: &mut MutexGuard<'_, T>, deadline: Deadline) -> bool {
        match deadline.instant() {
            Some(instant) => self.wait_until(guard, instant),
            None => {
                self.wait(guard);
                false
            }
        }
    }

    fn key(&self) -> usize {
        ptr::from_ref(self).addr()
    }
}
