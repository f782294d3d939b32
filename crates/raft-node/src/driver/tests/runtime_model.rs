//! Lets `shuttle` control the waits, the time and the thread-local values of `quorate-runtime`.
//!
//! That crate has its production locks here. It blocks through its [`Scheduler`], as it does in a
//! simulation of services. All threads of `shuttle` share one real thread.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_runtime::duty::ThreadState;
use quorate_runtime::threads::{Scheduler, set_scheduler};
use shuttle::scheduler::{self, Schedule, Task, TaskId};

use crate::driver::sync::{Condvar, Mutex, shared_model, thread};

/// Runs `test` in each interleaving of `order`.
pub(super) fn run(
    order: Box<dyn scheduler::Scheduler + Send>,
    test: impl Fn() + Send + Sync + 'static,
) {
    set_scheduler(&ShuttleThreads);
    shared_model::run(StateSwitcher { order, running: None, suspended: BTreeMap::new() }, test);
}

/// Blocks and wakes the threads of `shuttle`.
struct ShuttleThreads;

#[derive(Default)]
struct BlockedThread {
    is_notified: Mutex<bool>,
    changed: Condvar,
}

std::thread_local! {
    /// The blocked threads, with their keys.
    static BLOCKED: RefCell<Vec<(usize, Arc<BlockedThread>)>> = const { RefCell::new(Vec::new()) };
}

impl Scheduler for ShuttleThreads {
    fn spawn(&self, _: &str, body: Box<dyn FnOnce() + Send>) {
        thread::spawn(body);
    }

    fn block(&self, key: usize, timeout: Duration) {
        if timeout.is_zero() {
            return;
        }
        // No other thread may run before this one is listed, or a notification could be lost.
        let blocked = Arc::<BlockedThread>::default();
        BLOCKED.with_borrow_mut(|all| all.push((key, blocked.clone())));
        let mut is_notified = blocked.is_notified.lock();
        while !*is_notified {
            blocked.changed.wait(&mut is_notified);
        }
    }

    fn notify(&self, key: usize) {
        // The locks of the runtime do not let another thread run, so this call does.
        thread::sleep(Duration::ZERO);
        let notified: Vec<_> =
            BLOCKED.with_borrow_mut(|all| all.extract_if(.., |(own, _)| *own == key).collect());
        for (_, blocked) in notified {
            *blocked.is_notified.lock() = true;
            blocked.changed.notify_one();
        }
    }

    fn now(&self) -> Instant {
        shared_model::now()
    }

    fn draw(&self) -> u64 {
        1
    }

    fn process(&self) -> u64 {
        1
    }

    fn refuse_handle(&self) {
        unreachable!("there is only one process")
    }
}

/// Gives each thread that `order` chooses its own thread-local values of the runtime.
struct StateSwitcher {
    order: Box<dyn scheduler::Scheduler + Send>,
    running: Option<TaskId>,
    suspended: BTreeMap<TaskId, ThreadState>,
}

impl scheduler::Scheduler for StateSwitcher {
    fn new_execution(&mut self) -> Option<Schedule> {
        ThreadState::default().swap();
        self.running = None;
        self.suspended.clear();
        self.order.new_execution()
    }

    fn next_task(
        &mut self,
        runnable: &[&Task],
        current: Option<TaskId>,
        is_yielding: bool,
    ) -> Option<TaskId> {
        let next = self.order.next_task(runnable, current, is_yielding)?;
        if self.running != Some(next) {
            let mut state = self.suspended.remove(&next).unwrap_or_default();
            state.swap();
            if let Some(former) = self.running.replace(next) {
                self.suspended.insert(former, state);
            }
        }
        Some(next)
    }

    fn next_u64(&mut self) -> u64 {
        self.order.next_u64()
    }
}
