//! A signal that wakes one thread or task, and the way in which a thread blocks on a future.

use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use crate::clock::Deadline;
use crate::duty::assert_may_wait;
use crate::relay::wake;
use crate::sync::{Condvar, Mutex};
use crate::wakers::direct;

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
        if let Some(waker) = waker {
            wake(waker);
        }
    }

    /// Returns a waker that fires the signal without a switch of threads.
    pub(crate) fn waker(self: &Arc<Self>) -> Waker {
        let signal = self.clone();
        direct(Box::new(move || signal.fire()))
    }

    /// Blocks until the signal has fired or `deadline` has passed; returns whether it has fired.
    ///
    /// # Panics
    ///
    /// On a thread that the member cannot work without, such as one that calls a waker.
    pub fn wait(&self, deadline: Deadline) -> bool {
        assert_may_wait();
        self.block(deadline)
    }

    fn block(&self, deadline: Deadline) -> bool {
        let mut state = self.state.lock();
        while !state.fired {
            if self.changed.wait_deadline(&mut state, deadline) {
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
    block_on_guarded(deadline, assert_may_wait, poll)
}

/// Blocks as [`block_on`] does, but `guard` decides which threads may block. It is called before
/// each wait, and panics on a thread that must not block.
pub fn block_on_guarded(
    deadline: Deadline,
    guard: fn(),
    poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>,
) -> bool {
    let signal = Arc::new(Signal::default());
    let waker = signal.waker();
    let mut context = Context::from_waker(&waker);
    loop {
        if poll(&mut context).is_ready() {
            return true;
        }
        // A future that works in steps wakes itself each time.
        if deadline.is_over() {
            return false;
        }
        guard();
        // A future may be ready without having woken the thread, so it is polled at the deadline,
        // too.
        signal.block(deadline);
    }
}
