//! One response on its way from one thread to another thread or to a task.
//!
//! Members and remote clients wrap the two halves. The wrappers decide which thread calls the
//! waker, which threads may block, and what a sender that is dropped sends.

use std::mem;
use std::sync::Arc;
use std::task::{Poll, Waker};

use crate::clock::Deadline;
use crate::sync::{Condvar, Mutex};

/// The sending half. Its owner must send a response, or the receiver waits forever.
pub struct ResponseSender<T>(Arc<ResponseCell<T>>);

/// The receiving half. Its methods that return the response panic if it was already taken.
pub struct ResponseReceiver<T>(Arc<ResponseCell<T>>);

/// Wakers are cloned, called and dropped outside the lock, because that is the application's code.
struct ResponseCell<T> {
    state: Mutex<ResponseState<T>>,
    sent: Condvar,
}

enum ResponseState<T> {
    Waiting(Option<Waker>),
    Sent(T),
    Taken,
}

/// Creates a connected pair.
pub fn channel<T>() -> (ResponseSender<T>, ResponseReceiver<T>) {
    let state = Mutex::new(ResponseState::Waiting(None));
    let cell = Arc::new(ResponseCell { state, sent: Condvar::new() });
    (ResponseSender(cell.clone()), ResponseReceiver(cell))
}

impl<T> ResponseSender<T> {
    /// Sends the response, and returns the waker of the task that waits for it.
    #[must_use = "the task waits until its waker is called"]
    pub fn send(self, response: T) -> Option<Waker> {
        let mut state = self.0.state.lock();
        let waker = state.replace_waker(None);
        *state = ResponseState::Sent(response);
        drop(state);
        self.0.sent.notify_one();
        waker
    }
}

impl<T> ResponseReceiver<T> {
    /// Returns the response if it has arrived.
    pub fn try_take(&self) -> Option<T> {
        self.0.state.lock().take_response()
    }

    /// Blocks until the response arrives; returns `None` if the deadline passes first.
    pub fn wait(&self, deadline: Deadline) -> Option<T> {
        let mut state = self.0.state.lock();
        loop {
            if let Some(response) = state.take_response() {
                return Some(response);
            }
            if self.0.sent.wait_deadline(&mut state, deadline) {
                return state.take_response();
            }
        }
    }

    /// Returns the response if it has arrived. Otherwise the sender gets `waker`.
    pub fn poll(&self, waker: &Waker) -> Poll<T> {
        let mut state = self.0.state.lock();
        if let Some(response) = state.take_response() {
            return Poll::Ready(response);
        }
        if matches!(&*state, ResponseState::Waiting(Some(known)) if known.will_wake(waker)) {
            return Poll::Pending;
        }
        drop(state);
        let waker = waker.clone();
        let mut state = self.0.state.lock();
        let _dropped_unlocked = state.replace_waker(Some(waker));
        let response = state.take_response();
        drop(state);
        response.map_or(Poll::Pending, Poll::Ready)
    }

    /// Drops the waker of the last poll, so that its task is not woken.
    pub fn release_waker(&self) {
        let _dropped_unlocked = self.0.state.lock().replace_waker(None);
    }
}

impl<T> ResponseState<T> {
    fn take_response(&mut self) -> Option<T> {
        if matches!(self, Self::Waiting(_)) {
            return None;
        }
        match mem::replace(self, Self::Taken) {
            Self::Sent(response) => Some(response),
            Self::Waiting(_) | Self::Taken => panic!("the response was already taken"),
        }
    }

    /// Stores `waker` while the response is missing. Returns the waker that is not kept.
    fn replace_waker(&mut self, waker: Option<Waker>) -> Option<Waker> {
        match self {
            Self::Waiting(known) => mem::replace(known, waker),
            Self::Sent(_) | Self::Taken => waker,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Context;
    use std::time::Duration;

    use super::*;
    use crate::signal::block_on;
    use crate::sync::{check, thread};

    #[test]
    fn a_response_reaches_a_waiting_thread_with_any_timeout() {
        check(|| {
            for timeout in [Duration::from_secs(1), Duration::from_secs(1 << 62), Duration::MAX] {
                let (sender, receiver) = channel();
                let waiting = thread::spawn(move || receiver.wait(Deadline::after(timeout)));
                assert!(sender.send(7).is_none());
                assert_eq!(waiting.join().unwrap(), Some(7));
            }
        });
    }

    #[test]
    fn a_future_is_woken() {
        check(|| {
            let (sender, receiver) = channel();
            let responder = thread::spawn(move || sender.send(1).map(Waker::wake));
            let mut response = None;
            let poll = &mut |context: &mut Context<'_>| {
                receiver.poll(context.waker()).map(|given| response = Some(given))
            };
            assert!(block_on(Deadline::NEVER, poll));
            assert_eq!(response, Some(1));
            responder.join().unwrap();
        });
    }
}
