//! Background tasks in the order of their times.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::task::Waker;

use parking_lot::Mutex;
use quorate_types::{Instant, Task};

use crate::client::backend::TaskHandle;

/// The tasks of one thread. They are run and dropped outside the lock, because they start others.
#[derive(Default)]
pub(super) struct TaskQueue(Mutex<QueueState>);

#[derive(Default)]
struct QueueState {
    waiting: BTreeMap<(Instant, u64), Box<dyn Task>>,
    /// The time of each task that was not withdrawn, even while it runs.
    times: BTreeMap<u64, Instant>,
    id_last: u64,
    is_stopped: bool,
    thread: Option<Waker>,
}

impl TaskQueue {
    /// Sets what is woken when a task is added and when the queue stops.
    pub(super) fn run_by(&self, thread: Waker) {
        self.0.lock().thread = Some(thread);
    }

    pub(super) fn spawn(self: &Arc<Self>, task: Box<dyn Task>, now: Instant) -> TaskHandle {
        let mut state = self.0.lock();
        if state.is_stopped {
            drop(state);
            return TaskHandle::new(|| {});
        }
        state.id_last += 1;
        let id = state.id_last;
        state.times.insert(id, now);
        state.waiting.insert((now, id), task);
        state.thread.iter().for_each(Waker::wake_by_ref);
        let queue = self.clone();
        TaskHandle::new(move || drop(queue.withdraw(id)))
    }

    /// Steps each task that is due once. Returns the next time, or `None` after [`Self::stop`].
    pub(super) fn run_due(&self, now: impl Fn() -> Instant) -> Option<Instant> {
        let begun = now();
        let count = self.0.lock().waiting.len();
        for _ in 0..count {
            let mut state = self.0.lock();
            let Some(first) = state.waiting.first_entry().filter(|it| it.key().0 <= begun) else {
                break;
            };
            let ((_, id), mut task) = first.remove_entry();
            drop(state);
            let now = now();
            let next = catch_unwind(AssertUnwindSafe(|| task.step(now))).ok().flatten();
            let mut state = self.0.lock();
            if let Some(next) = state.times.remove(&id).and(next) {
                state.times.insert(id, next.max(now));
                state.waiting.insert((next.max(now), id), task);
            } else {
                drop(state);
                let _panicked = catch_unwind(AssertUnwindSafe(|| drop(task)));
            }
        }
        let state = self.0.lock();
        let next = state.waiting.first_key_value().map_or(Instant::MAX, |(key, _)| key.0);
        (!state.is_stopped).then_some(next)
    }

    /// Drops all tasks, and those that are added later.
    pub(super) fn stop(&self) {
        let stopped = QueueState { is_stopped: true, ..QueueState::default() };
        let before = std::mem::replace(&mut *self.0.lock(), stopped);
        before.thread.iter().for_each(Waker::wake_by_ref);
    }

    fn withdraw(&self, id: u64) -> Option<Box<dyn Task>> {
        let mut state = self.0.lock();
        let at = state.times.remove(&id)?;
        state.waiting.remove(&(at, id))
    }
}
