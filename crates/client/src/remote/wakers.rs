//! Starts and stops the thread on which a remote client calls the wakers of the application.

use std::cell::Cell;
use std::sync::Arc;
use std::task::Waker;
use std::{io, thread};

use parking_lot::Mutex;
use quorate_runtime::relay::{OpenRelay, WakeRelay};
use quorate_runtime::threads::is_simulated;
use quorate_runtime::wakers::is_direct;

/// A relay whose thread is started with the first waker of the application. A simulation has no
/// such thread.
#[derive(Default)]
pub(super) struct LazyRelay {
    relay: Arc<WakeRelay>,
    phase: Mutex<RelayPhase>,
}

#[derive(Default)]
enum RelayPhase {
    #[default]
    Unstarted,
    Running {
        _open: OpenRelay,
    },
    Stopped,
}

thread_local! {
    static CALLS_WAKERS: Cell<bool> = const { Cell::new(false) };
}

impl LazyRelay {
    pub(super) fn wake(&self, waker: Waker) {
        if !is_direct(&waker) && !is_simulated() {
            self.start_if_unstarted(spawn_thread);
        }
        self.relay.wake(waker);
    }

    /// Runs `work`, and passes on its wakers with one switch of threads.
    pub(super) fn batch<T>(&self, work: impl FnOnce() -> T) -> T {
        self.relay.batch(work)
    }

    pub(super) fn stop(&self) {
        *self.phase.lock() = RelayPhase::Stopped;
    }

    /// Starts the thread. If that fails, the relay is closed until the next waker tries again.
    fn start_if_unstarted(&self, spawn: impl FnOnce(Arc<WakeRelay>) -> io::Result<()>) {
        let mut phase = self.phase.lock();
        if !matches!(*phase, RelayPhase::Unstarted) {
            return;
        }
        let open = self.relay.open();
        if spawn(self.relay.clone()).is_ok() {
            *phase = RelayPhase::Running { _open: open };
            return;
        }
        // Another thread may have queued a waker while the relay was open.
        drop(open);
        drop(phase);
        self.relay.call_queued();
    }
}

fn spawn_thread(relay: Arc<WakeRelay>) -> io::Result<()> {
    let body = move || {
        CALLS_WAKERS.set(true);
        relay.run();
    };
    thread::Builder::new().name("quorate-wakers".to_owned()).spawn(body).map(drop)
}

/// Panics in a waker, where a wait might never end.
pub(super) fn assert_may_block() {
    assert!(!CALLS_WAKERS.get(), "a waker must not wait for a request");
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct WakeFlag(AtomicBool);

    impl Wake for WakeFlag {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    #[test]
    fn a_waker_that_arrives_during_a_failed_start_is_called() {
        let flag = Arc::new(WakeFlag::default());
        LazyRelay::default().start_if_unstarted(|relay| {
            relay.wake(flag.clone().into());
            assert!(!flag.0.load(Ordering::Relaxed), "the relay is open");
            Err(io::Error::other("no thread is left"))
        });
        assert!(flag.0.load(Ordering::Relaxed));
    }
}
