//! Tasks of one process that wait for each other, or for a change.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};

use parking_lot::Mutex;

use crate::client::backend::Runtime;

/// Waiting tasks in the order of their arrival. It reads no clock, so it runs in the simulator.
#[derive(Clone, Default)]
pub(super) struct WaitLine(Arc<Mutex<LineState>>);

#[derive(Default)]
struct LineState {
    /// A waiter has no waker from when it is woken until it is polled.
    waiters: BTreeMap<u64, Option<Waker>>,
    number_last: u64,
}

/// A position in a [`WaitLine`]. Dropping it leaves the line.
pub(super) struct LineTicket {
    line: WaitLine,
    number: u64,
    /// Whether the next waiter waits for its end.
    holds_up: bool,
}

impl WaitLine {
    /// Waits until `check` returns a value. It is called again after each [`Self::wake_all`].
    pub(super) async fn until<T>(&self, check: impl FnMut() -> Option<T>) -> T {
        self.listen().until(check).await
    }

    /// Joins a line in which all wait for [`Self::wake_all`], and none for its turn.
    pub(super) fn listen(&self) -> LineTicket {
        let mut ticket = self.join();
        ticket.holds_up = false;
        ticket
    }

    pub(super) fn join(&self) -> LineTicket {
        let mut state = self.0.lock();
        state.number_last += 1;
        let number = state.number_last;
        state.waiters.insert(number, None);
        LineTicket { line: self.clone(), number, holds_up: true }
    }

    /// Passes over the first waiters if they were woken and not polled since, and wakes the next.
    pub(super) fn skip_stalled(&self, runtime: &dyn Runtime) {
        let mut state = self.0.lock();
        while let Some(first) = state.waiters.first_entry().filter(|first| first.get().is_none()) {
            first.remove();
        }
        let first = state.waiters.values_mut().next().and_then(Option::take);
        drop(state);
        first.into_iter().for_each(|waker| runtime.wake(waker));
    }

    /// Lets all waiters check their conditions again.
    pub(super) fn wake_all(&self, runtime: &dyn Runtime) {
        let wakers: Vec<Waker> =
            self.0.lock().waiters.values_mut().filter_map(Option::take).collect();
        wakers.into_iter().for_each(|waker| runtime.wake(waker));
    }
}

impl LineTicket {
    pub(super) fn is_first(&self) -> bool {
        self.line.0.lock().waiters.keys().next() == Some(&self.number)
    }

    /// Notes that the task is still waiting. One that was passed over gets its position back.
    pub(super) fn note_poll(&self, waker: &Waker) {
        let _earlier = self.line.0.lock().waiters.insert(self.number, Some(waker.clone()));
    }

    /// Waits until all earlier tickets are dropped.
    pub(super) async fn first(&self) {
        self.until(|| self.is_first().then_some(())).await;
    }

    /// Waits until `check` returns a value.
    pub(super) async fn until<T>(&self, mut check: impl FnMut() -> Option<T>) -> T {
        poll_fn(|context| {
            self.note_poll(context.waker());
            check().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

impl Drop for LineTicket {
    fn drop(&mut self) {
        let mut state = self.line.0.lock();
        let _own = state.waiters.remove(&self.number);
        let next =
            state.waiters.first_entry().filter(|next| self.holds_up && *next.key() > self.number);
        let next = next.and_then(|next| next.into_mut().take());
        drop(state);
        next.into_iter().for_each(Waker::wake);
    }
}
