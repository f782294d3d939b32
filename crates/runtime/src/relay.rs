//! The thread that calls the application's wakers, so that one that blocks stops no other thread.
//!
//! The owner of a relay opens it, and starts a thread that runs it. While a relay is closed or
//! bypassed, each waker is called at once. Our own wakers always are.

use std::cell::RefCell;
use std::mem;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Waker;

use crate::sync::{Condvar, Mutex, thread_local};
use crate::wake_queue::WakeQueue;
use crate::wakers::{call, is_direct};

thread_local! {
    /// The relay of the member that this thread works for.
    static RELAY: RefCell<Option<Arc<WakeRelay>>> = const { RefCell::new(None) };
}

/// The wakers of a member or a remote client on their way to the thread that calls them.
#[derive(Default)]
pub struct WakeRelay {
    state: Mutex<RelayState>,
    changed: Condvar,
    is_bypassed: Arc<AtomicBool>,
    calling: Arc<WakeQueue>,
}

#[derive(Default)]
struct RelayState {
    /// At most one for each wait.
    wakers: Vec<Waker>,
    is_open: bool,
    /// Whether new wakers wait for the end of a [`WakeRelay::batch`].
    is_held: bool,
}

/// Restores the former relay of a thread when dropped.
pub struct RelayGuard(Option<Arc<WakeRelay>>);

/// Closes a relay when dropped. Its thread calls the remaining wakers, and ends.
pub struct OpenRelay(Arc<WakeRelay>);

impl WakeRelay {
    /// Creates a closed relay that is bypassed while `is_bypassed` is set.
    pub fn bypassed_while(is_bypassed: Arc<AtomicBool>) -> Arc<Self> {
        Arc::new(Self { is_bypassed, ..Self::default() })
    }

    /// Queues wakers for [`Self::run`] until the result is dropped.
    pub fn open(self: &Arc<Self>) -> OpenRelay {
        self.state.lock().is_open = true;
        OpenRelay(self.clone())
    }

    /// Calls the queued wakers on this thread, until the relay is closed.
    pub fn run(&self) {
        let mut batch = Vec::new();
        loop {
            let mut state = self.state.lock();
            while state.wakers.is_empty() {
                if !state.is_open {
                    return;
                }
                self.changed.wait(&mut state);
            }
            mem::swap(&mut batch, &mut state.wakers);
            drop(state);
            self.calling.call_all(&mut batch);
        }
    }

    /// Calls the queued wakers on this thread, for a relay whose own thread could not be started.
    pub fn call_queued(&self) {
        let mut queued = mem::take(&mut self.state.lock().wakers);
        self.calling.call_all(&mut queued);
    }

    /// Returns the wakers that are about to be called, with which a woken task may help.
    pub fn calling(&self) -> &Arc<WakeQueue> {
        &self.calling
    }

    /// Receives the calls of [`wake`] on this thread until the result is dropped.
    pub fn take_over(self: &Arc<Self>) -> RelayGuard {
        RelayGuard(replace(Some(self.clone())))
    }

    /// Wakes a task.
    pub fn wake(&self, waker: Waker) {
        if is_direct(&waker) || self.is_bypassed() {
            return call(waker);
        }
        let mut waker = Some(waker);
        self.if_open(|queued| queued.extend(waker.take()));
        if let Some(refused) = waker {
            call(refused);
        }
    }

    /// Wakes tasks with at most one switch of threads.
    pub fn wake_all(&self, mut wakers: Vec<Waker>) {
        wakers.extract_if(.., |waker| is_direct(waker)).for_each(Waker::wake);
        if !wakers.is_empty() && !self.is_bypassed() {
            self.if_open(|queued| queued.append(&mut wakers));
        }
        self.calling.call_all(&mut wakers);
    }

    /// Runs `work`, and passes on the wakers that arrive meanwhile with one switch of threads.
    pub fn batch<T>(&self, work: impl FnOnce() -> T) -> T {
        self.state.lock().is_held = true;
        let result = work();
        let mut state = self.state.lock();
        state.is_held = false;
        if !state.wakers.is_empty() {
            drop(state);
            self.changed.notify_one();
        }
        result
    }

    /// Lets `add` queue wakers, and notifies the thread. Does nothing if the relay is closed.
    fn if_open(&self, add: impl FnOnce(&mut Vec<Waker>)) {
        let mut state = self.state.lock();
        if !state.is_open {
            return;
        }
        add(&mut state.wakers);
        if !state.is_held {
            drop(state);
            self.changed.notify_one();
        }
    }

    fn is_bypassed(&self) -> bool {
        self.is_bypassed.load(Ordering::Relaxed)
    }
}

impl Drop for RelayGuard {
    fn drop(&mut self) {
        replace(self.0.take());
    }
}

impl Drop for OpenRelay {
    fn drop(&mut self) {
        self.0.state.lock().is_open = false;
        self.0.changed.notify_one();
    }
}

/// Wakes a task of the application, on the thread for wakers if the calling thread has one. Panics
/// are caught.
pub fn wake(waker: Waker) {
    // Destructors of other thread-local values may get here after this one is gone.
    match RELAY.try_with(|relay| relay.borrow().clone()).ok().flatten() {
        Some(relay) => relay.wake(waker),
        None => call(waker),
    }
}

/// Sets the relay of the calling thread, and returns its former one.
pub(crate) fn replace(relay: Option<Arc<WakeRelay>>) -> Option<Arc<WakeRelay>> {
    RELAY.with(|own| own.replace(relay))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;
    use std::task::Wake;

    use super::*;
    use crate::clock::Deadline;
    use crate::signal::Signal;
    use crate::sync::{check, thread};

    #[derive(Default)]
    struct WakeCount(AtomicUsize);

    impl Wake for WakeCount {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn start() -> (Arc<WakeRelay>, OpenRelay, thread::JoinHandle<()>) {
        let relay = Arc::<WakeRelay>::default();
        let open = relay.open();
        let served = relay.clone();
        (relay, open, thread::spawn(move || served.run()))
    }

    #[test]
    fn each_waker_is_called_once_while_the_relay_closes() {
        check(|| {
            let (relay, open, serving) = start();
            let closing = thread::spawn(move || drop(open));
            let count = Arc::<WakeCount>::default();
            relay.wake(count.clone().into());
            relay.batch(|| relay.wake_all(vec![count.clone().into(); 2]));
            closing.join().unwrap();
            serving.join().unwrap();
            assert_eq!(count.0.load(Ordering::Relaxed), 3);
        });
    }

    #[test]
    fn the_wakers_of_a_batch_are_called_after_it() {
        check(|| {
            let (relay, open, serving) = start();
            let signal = Arc::<Signal>::default();
            relay.batch(|| relay.wake(signal.clone().into()));
            assert!(signal.wait(Deadline::NEVER));
            drop(open);
            serving.join().unwrap();
        });
    }
}
