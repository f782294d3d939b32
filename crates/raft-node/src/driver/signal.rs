//! A signal that wakes a thread or future waiting for a member.

use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use quorate_runtime::wakers::direct;

use super::clock::Deadline;
use super::relay::wake;
use super::sync::{Condvar, Mutex};
use super::threads::assert_may_wait;

/// Wakes one waiting thread or task. It may be fired before the wait. Only one may wait at a time.
#[derive(Default)]
pub struct Signal {
    state: Mutex<SignalState>,
    changed: Condvar,
}

#[derive(Default)]
struct SignalState {
    fired: bool,
    waker: Option<Waker>,
}

impl Signal {
    /// Wakes the thread or task that is waiting, or the next one that waits.
    pub fn fire(&self) {
        let mut state = self.state.lock();
        state.fired = true;
        let waker = state.waker.take();
        drop(state);
        self.changed.notify_one();
        waker.into_iter().for_each(wake);
    }

    /// Returns a waker that fires it without a switch of threads.
    pub(super) fn waker(self: &Arc<Self>) -> Waker {
        let signal = self.clone();
        direct(Box::new(move || signal.fire()))
    }

    /// Blocks until the signal has fired or `deadline` has passed; returns whether it has fired.
    ///
    /// # Panics
    ///
    /// On a thread that the member cannot work without, see [`Completion`](super::Completion).
    pub fn wait(&self, deadline: Deadline) -> bool {
        assert_may_wait();
        let mut state = self.state.lock();
        while !state.fired {
            if deadline.wait(&self.changed, &mut state) {
                break;
            }
        }
        std::mem::take(&mut state.fired)
    }

    /// Returns `Ready` if the signal has fired; otherwise the context is woken when it fires.
    pub fn poll(&self, context: &Context<'_>) -> Poll<()> {
        let mut state = self.state.lock();
        if std::mem::take(&mut state.fired) {
            return Poll::Ready(());
        }
        let former = state.waker.replace(context.waker().clone());
        drop(state);
        drop(former);
        Poll::Pending
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.fire();
    }
}

/// Blocks the thread until `poll` returns `Ready` or `deadline` has passed; returns whether it was
/// ready.
///
/// # Panics
///
/// As [`Signal::wait`].
pub fn block_on(deadline: Deadline, poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>) -> bool {
    let signal = Arc::new(Signal::default());
    let waker = signal.waker();
    let mut context = Context::from_waker(&waker);
    loop {
        if poll(&mut context).is_ready() {
            return true;
        }
        // A future that works in steps wakes itself each time.
        if deadline.is_over() || !signal.wait(deadline) {
            return false;
        }
    }
}
