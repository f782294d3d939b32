//! The wakers of a batch of responses.
//!
//! The thread that a waker wakes often preempts the calling one, runs its one task, and sleeps
//! again. So each response of a batch would cost two switches of threads. Instead, a task that
//! takes its response wakes the remaining ones. No thread waits for that help.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Waker;

use crate::duty::Duty;
use crate::sync::Mutex;
use crate::wakers::call;

/// The wakers that are about to be called.
#[derive(Default)]
pub struct WakeQueue {
    wakers: Mutex<VecDeque<Waker>>,
    /// Set by a batch, and cleared at its end or by the first task that helps.
    wants_help: AtomicBool,
}

impl WakeQueue {
    /// Empties `wakers` and calls them, except those that a task takes meanwhile.
    pub(crate) fn call_all(&self, wakers: &mut Vec<Waker>) {
        if wakers.len() <= 1 {
            return wakers.drain(..).for_each(call);
        }
        self.wakers.lock().extend(wakers.drain(..));
        self.wants_help.store(true, Ordering::Relaxed);
        std::iter::from_fn(|| self.wakers.lock().pop_front()).for_each(call);
        self.wants_help.store(false, Ordering::Relaxed);
    }

    /// Calls waiting wakers from the task with the waker `own`, but only those of other tasks of
    /// the same kind of executor. Foreign ones may block.
    pub fn help(&self, own: &Waker) {
        if !self.wants_help.load(Ordering::Relaxed) || Duty::of_this_thread() == Duty::Consensus {
            return;
        }
        self.wants_help.store(false, Ordering::Relaxed);
        let is_sibling = |other: &&Waker| {
            std::ptr::eq(other.vtable(), own.vtable()) && other.data() != own.data()
        };
        let mut wakers = self.wakers.lock();
        let count = wakers.iter().take_while(is_sibling).count();
        let taken: Vec<Waker> = wakers.drain(..count).collect();
        drop(wakers);
        taken.into_iter().for_each(call);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::task::Wake;

    use super::*;
    use crate::sync::check;
    use crate::sync::thread::{self, ThreadId};

    /// The threads that have called a waker.
    #[derive(Default)]
    struct Callers(Mutex<Vec<ThreadId>>);

    impl Wake for Callers {
        fn wake(self: Arc<Self>) {
            self.0.lock().push(thread::current().id());
        }
    }

    #[test]
    fn each_waker_is_called_once_and_never_by_its_own_task_or_a_foreign_one() {
        static HAS_HELPED: AtomicBool = AtomicBool::new(false);
        check(|| {
            let queue = Arc::new(WakeQueue::default());
            let tasks: [Arc<Callers>; 4] = Default::default();
            let mut wakers = tasks.clone().map(Waker::from).to_vec();
            let [sibling, foreign] = [wakers[2].clone(), Waker::noop().clone()].map(|own| {
                let queue = queue.clone();
                thread::spawn(move || {
                    queue.help(&own);
                    thread::current().id()
                })
            });
            queue.call_all(&mut wakers);
            let [sibling, foreign] =
                [sibling, foreign].map(|helper| helper.join().expect("no panic"));
            let callers = tasks.map(|task| task.0.lock().clone());
            assert!(callers.iter().all(|threads| threads.len() == 1 && threads[0] != foreign));
            assert_ne!(callers[2], [sibling]);
            HAS_HELPED.fetch_or(callers.concat().contains(&sibling), Ordering::Relaxed);
        });
        assert!(HAS_HELPED.load(Ordering::Relaxed));
    }
}
