//! Locks with the production interface, built on `shuttle`. Time stands still: a timeout passes at
//! once or never.
//!
//! The tests of `quorate-raft-node` include this file, too.

use std::ops::{Deref, DerefMut};
use std::sync::LazyLock;
use std::time::Instant;

use shuttle::scheduler::{PctScheduler, RandomScheduler, Scheduler};
use shuttle::{Config, Runner, sync};

use super::Deadline;

/// Returns schedulers that try many interleavings, the same ones each time.
pub(crate) fn schedulers() -> [Box<dyn Scheduler + Send>; 2] {
    [
        Box::new(RandomScheduler::new_from_seed(SEED, ORDERS)),
        Box::new(PctScheduler::new_from_seed(SEED, SWITCHES, ORDERS)),
    ]
}

/// Runs `test` in each interleaving of `scheduler`. Fails on a deadlock.
pub(crate) fn run(scheduler: impl Scheduler + 'static, test: impl Fn() + Send + Sync + 'static) {
    let mut config = Config::new();
    config.silence_warnings = true;
    Runner::new(scheduler, config).run(test);
}

/// Returns the same time on every call.
pub(crate) fn now() -> Instant {
    static NOW: LazyLock<Instant> = LazyLock::new(Instant::now);
    *NOW
}

#[derive(Default)]
pub(crate) struct Mutex<T>(sync::Mutex<T>);

impl<T> Mutex<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(sync::Mutex::new(value))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        MutexGuard(Some(unpoisoned(self.0.lock())))
    }
}

/// A held lock. It is empty while a [`Condvar`] waits.
pub(crate) struct MutexGuard<'a, T>(Option<sync::MutexGuard<'a, T>>);

impl<T> Deref for MutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_ref().expect(HELD)
    }
}

impl<T> DerefMut for MutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.as_mut().expect(HELD)
    }
}

#[derive(Default)]
pub(crate) struct Condvar(sync::Condvar);

impl Condvar {
    pub(crate) fn new() -> Self {
        Self::default()
    }

    pub(crate) fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        let held = guard.0.take().expect(HELD);
        guard.0 = Some(unpoisoned(self.0.wait(held)));
    }

    pub(crate) fn wait_deadline<T>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        deadline: Deadline,
    ) -> bool {
        if deadline.is_over() {
            return true;
        }
        self.wait(guard);
        false
    }

    pub(crate) fn notify_one(&self) {
        self.0.notify_one();
    }

    pub(crate) fn notify_all(&self) {
        self.0.notify_all();
    }
}

/// Ignores poisoning: as in production, a panic under a lock does not affect the lock.
fn unpoisoned<T>(result: sync::LockResult<T>) -> T {
    result.unwrap_or_else(sync::PoisonError::into_inner)
}

const HELD: &str = "the lock is held";

const SEED: u64 = 7;

/// The number of interleavings from each scheduler.
const ORDERS: usize = 1_000;

/// How often the second scheduler preempts a thread that could continue.
const SWITCHES: usize = 3;
