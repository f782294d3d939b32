//! The thread that calls the wakers of the application, so that a slow one delays no renewal.

use std::cell::Cell;
use std::sync::Arc;
use std::task::Waker;

use parking_lot::{Condvar, Mutex};
use quorate_runtime::threads::is_simulated;
use quorate_runtime::wakers::{contain, is_direct};

/// Wakers to be called. Their thread is started with the first one.
#[derive(Default)]
pub(super) struct WakerQueue {
    state: Mutex<QueueState>,
    filled: Condvar,
}

#[derive(Default)]
struct QueueState {
    /// At most one for each request in flight.
    wakers: Vec<Waker>,
    is_started: bool,
    is_stopped: bool,
    /// Whether the event loop is in a round, whose wakers are passed on together.
    is_held: bool,
}

thread_local! {
    static CALLS_WAKERS: Cell<bool> = const { Cell::new(false) };
}

impl WakerQueue {
    pub(super) fn push(self: &Arc<Self>, waker: Waker) {
        if is_direct(&waker) {
            return waker.wake();
        }
        let mut state = self.state.lock();
        if !state.is_started && !state.is_stopped && !is_simulated() {
            let queue = self.clone();
            let thread = std::thread::Builder::new().name("quorate-wakers".to_owned());
            state.is_started = thread.spawn(move || queue.run()).is_ok();
        }
        if state.is_stopped || !state.is_started {
            drop(state);
            return call(waker);
        }
        state.wakers.push(waker);
        if !state.is_held {
            self.filled.notify_one();
        }
    }

    /// Runs `work`, and passes on its wakers with one switch of threads.
    pub(super) fn batch<T>(&self, work: impl FnOnce() -> T) -> T {
        self.state.lock().is_held = true;
        let result = work();
        let mut state = self.state.lock();
        state.is_held = false;
        if !state.wakers.is_empty() {
            drop(state);
            self.filled.notify_one();
        }
        result
    }

    pub(super) fn stop(&self) {
        self.state.lock().is_stopped = true;
        self.filled.notify_one();
    }

    fn run(&self) {
        CALLS_WAKERS.set(true);
        let mut batch = Vec::new();
        loop {
            let mut state = self.state.lock();
            while state.wakers.is_empty() {
                if state.is_stopped {
                    return;
                }
                self.filled.wait(&mut state);
            }
            std::mem::swap(&mut batch, &mut state.wakers);
            drop(state);
            batch.drain(..).for_each(call);
        }
    }
}

/// Panics in a waker, where a wait might never end.
pub(super) fn assert_may_block() {
    assert!(!CALLS_WAKERS.get(), "a waker must not wait for a request");
}

fn call(waker: Waker) {
    let _panicked = contain(|| waker.wake());
}
