//! The thread that calls the application's wakers, so that one that blocks stops no other thread.
//!
//! A lone voter calls them directly: no peer waits for it, and the switch of threads would be a
//! large part of its latency.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Waker;

use quorate_runtime::wakers::is_direct;

use super::sync::channel::{self, Receiver, Sender};
use super::sync::{Mutex, thread_local};
use super::wake_queue::{WakeQueue, call};

thread_local! {
    /// The relay of the member that this thread works for.
    static RELAY: RefCell<Option<Arc<WakeRelay>>> = const { RefCell::new(None) };
}

/// The queue of a member's wakers. It holds at most one for each wait.
pub(super) struct WakeRelay {
    /// `None` while the thread does not run.
    sender: Mutex<Option<Sender<Vec<Waker>>>>,
    decides_alone: Arc<AtomicBool>,
    pub(super) calling: Arc<WakeQueue>,
}

/// Restores the former relay of a thread when dropped.
pub(super) struct RelayGuard(Option<Arc<WakeRelay>>);

/// Ends the thread of a relay when dropped.
pub(super) struct OpenRelay(Arc<WakeRelay>);

impl WakeRelay {
    pub(super) fn new(decides_alone: Arc<AtomicBool>) -> Arc<Self> {
        Arc::new(Self { sender: Mutex::default(), decides_alone, calling: Arc::default() })
    }

    /// Returns the wakers for [`run`], which arrive until the first result is dropped.
    pub(super) fn open(self: &Arc<Self>) -> (OpenRelay, Receiver<Vec<Waker>>) {
        let (sender, wakers) = channel::unbounded();
        *self.sender.lock() = Some(sender);
        (OpenRelay(self.clone()), wakers)
    }

    /// Takes the wakers of the calling thread until the result is dropped.
    pub(super) fn take_over(self: &Arc<Self>) -> RelayGuard {
        RelayGuard(replace(Some(self.clone())))
    }

    /// Wakes tasks with at most one switch of threads.
    pub(super) fn wake_all(&self, wakers: Vec<Waker>) {
        self.calling.call_all(self.queue(wakers));
    }

    /// Queues wakers, or returns them if they must be called directly.
    fn queue(&self, mut wakers: Vec<Waker>) -> Vec<Waker> {
        wakers.extract_if(.., |waker| is_direct(waker)).for_each(Waker::wake);
        if wakers.is_empty() || self.is_direct() {
            return wakers;
        }
        match &*self.sender.lock() {
            Some(sender) => sender.send(wakers).err().map(|refused| refused.0).unwrap_or_default(),
            None => wakers,
        }
    }

    fn is_direct(&self) -> bool {
        self.decides_alone.load(Ordering::Relaxed)
    }
}

impl Drop for RelayGuard {
    fn drop(&mut self) {
        replace(self.0.take());
    }
}

impl Drop for OpenRelay {
    fn drop(&mut self) {
        *self.0.sender.lock() = None;
    }
}

/// Wakes a task of the application, on the thread for wakers if the calling thread has one. Panics
/// are caught.
pub fn wake(waker: Waker) {
    // Destructors of other thread-local values may get here after this one is gone.
    match RELAY.try_with(|relay| relay.borrow().clone()).ok().flatten() {
        Some(relay) if !relay.is_direct() && !is_direct(&waker) => relay.wake_all(vec![waker]),
        _ => call(waker),
    }
}

/// Sets the relay of the calling thread, and returns its former one.
pub(super) fn replace(relay: Option<Arc<WakeRelay>>) -> Option<Arc<WakeRelay>> {
    RELAY.with(|own| own.replace(relay))
}

/// Calls wakers until the relay is closed.
pub(super) fn run(wakers: &Receiver<Vec<Waker>>, calling: &WakeQueue) {
    while let Ok(batch) = wakers.recv() {
        calling.call_all(batch);
    }
}
