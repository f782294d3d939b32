//! Tasks of one process that wait for each other, or for a change.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};

use parking_lot::Mutex;
use quorate_types::{WaitQueue, WaitTicket};

use crate::client::base::backend::Runtime;

/// Waiting tasks in the order of their arrival. It reads no clock, so it runs in the simulator.
///
/// A waiter has no waker from when it is woken until it is polled.
#[derive(Clone, Default)]
pub(crate) struct WaitLine(Arc<Mutex<WaitQueue<Option<Waker>>>>);

/// A position in a [`WaitLine`]. Dropping it leaves the line.
pub(crate) struct LineTicket {
    line: WaitLine,
    ticket: WaitTicket,
    /// Whether the next waiter waits until this ticket is dropped.
    holds_up: bool,
}

impl WaitLine {
    /// Waits until `check` returns a value. Each further check follows a [`Self::wake_all`].
    pub(crate) async fn until<T>(&self, check: impl FnMut() -> Option<T>) -> T {
        self.listen().until(check).await
    }

    /// Joins a line in which all wait for [`Self::wake_all`], and none for its turn.
    pub(crate) fn listen(&self) -> LineTicket {
        let mut ticket = self.join();
        ticket.holds_up = false;
        ticket
    }

    /// Returns whether both are the same line.
    pub(crate) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    pub(crate) fn join(&self) -> LineTicket {
        let mut waiters = self.0.lock();
        let ticket = waiters.draw_ticket();
        waiters.insert(ticket, None);
        LineTicket { line: self.clone(), ticket, holds_up: true }
    }

    /// Passes over the first waiters if they were woken and not polled since, and wakes the next.
    pub(crate) fn skip_stalled(&self, runtime: &dyn Runtime) {
        let mut waiters = self.0.lock();
        while let (Some(stalled), Some(None)) = (waiters.first_ticket(), waiters.first()) {
            waiters.remove(stalled);
        }
        let first = take_first_waker(&mut waiters);
        drop(waiters);
        if let Some(waker) = first {
            runtime.wake(waker);
        }
    }

    /// Lets all waiters check their conditions again.
    pub(crate) fn wake_all(&self, runtime: &dyn Runtime) {
        let wakers: Vec<Waker> = self.0.lock().iter_mut().filter_map(Option::take).collect();
        wakers.into_iter().for_each(|waker| runtime.wake(waker));
    }
}

impl LineTicket {
    pub(crate) fn is_first(&self) -> bool {
        self.line.0.lock().first_ticket() == Some(self.ticket)
    }

    /// Notes that the task is still waiting. One that was passed over gets its position back.
    pub(crate) fn note_poll(&self, waker: &Waker) {
        let _earlier = self.line.0.lock().insert(self.ticket, Some(waker.clone()));
    }

    /// Waits until all earlier tickets are dropped.
    pub(crate) async fn first(&self) {
        self.until(|| if self.is_first() { Some(()) } else { None }).await;
    }

    /// Waits until `check` returns a value.
    pub(crate) async fn until<T>(&self, mut check: impl FnMut() -> Option<T>) -> T {
        poll_fn(|context| {
            self.note_poll(context.waker());
            check().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

impl Drop for LineTicket {
    fn drop(&mut self) {
        let mut waiters = self.line.0.lock();
        let _dropped_unlocked = waiters.remove(self.ticket);
        let frees_next = self.holds_up && !waiters.has_waiter_before(self.ticket);
        let next = if frees_next { take_first_waker(&mut waiters) } else { None };
        drop(waiters);
        if let Some(waker) = next {
            waker.wake();
        }
    }
}

fn take_first_waker(waiters: &mut WaitQueue<Option<Waker>>) -> Option<Waker> {
    waiters.iter_mut().next()?.take()
}
