//! The memory of the large writes that reach a member over the network.
//!
//! A write is copied several times on its way through consensus, so it waits for its turn before
//! that. It never waits for a response's memory, and holds none of the pool while it waits.

use std::sync::Arc;
use std::task::{Poll, Waker};

use parking_lot::Mutex;
use quorate_types::{ByteSize, WaitQueue, WaitTicket};

use crate::config::budget::MemoryBudget;

/// Decides which writes may go on. It reads no clock.
#[derive(Default)]
pub(crate) struct RequestPool(Mutex<RequestPoolState>);

#[derive(Default)]
struct RequestPoolState {
    active_size: usize,
    active_size_max: usize,
    /// What has arrived at a gateway before its turn.
    received_size: usize,
    received_size_max: usize,
    waiting: WaitQueue<Waker>,
}

/// The part of the pool that one request or connection has. Not for applications.
#[doc(hidden)]
pub struct RequestAccount {
    pool: Arc<RequestPool>,
    /// Its position, while it waits.
    ticket: Option<WaitTicket>,
    active_size: usize,
    received_size: usize,
}

impl RequestPool {
    pub(crate) fn new(budget: MemoryBudget) -> Arc<Self> {
        let pool = Self::default();
        pool.resize(budget);
        Arc::new(pool)
    }

    pub(crate) fn resize(&self, budget: MemoryBudget) {
        let size = |share: ByteSize| usize::try_from(share.bytes()).unwrap_or(usize::MAX);
        self.change(|state| {
            state.active_size_max = size(budget.for_requests());
            state.received_size_max = size(budget.for_waiting_requests());
        });
    }

    /// Returns the bytes that wait or are on their way, and the number of waiting senders.
    pub(crate) fn usage(&self) -> (u64, usize) {
        let state = self.0.lock();
        ((state.active_size + state.received_size) as u64, state.waiting.len())
    }

    /// Makes a change, and wakes the first account if it can go on then.
    fn change<T>(&self, change: impl FnOnce(&mut RequestPoolState) -> T) -> T {
        let mut state = self.0.lock();
        let before = state.ticket_in_turn();
        let result = change(&mut state);
        let after = state.ticket_in_turn();
        let has_new_turn = after.is_some() && after != before;
        let first = if has_new_turn { state.waiting.first().cloned() } else { None };
        drop(state);
        if let Some(waker) = first {
            waker.wake();
        }
        result
    }
}

impl RequestPoolState {
    /// Returns the ticket whose turn it is. One request may exceed the pool, so all sizes succeed.
    fn ticket_in_turn(&self) -> Option<WaitTicket> {
        if self.active_size < self.active_size_max { self.waiting.first_ticket() } else { None }
    }
}

impl RequestAccount {
    pub(crate) fn new(pool: Arc<RequestPool>) -> Self {
        Self { pool, ticket: None, active_size: 0, received_size: 0 }
    }

    /// Reserves the room for a request that arrives before its turn; returns whether there is any.
    pub fn receive(&mut self, size: usize) -> bool {
        self.receive_within(size, 4)
    }

    /// Does the same for a request whose rest waits at its sender. A quarter stays free.
    pub fn receive_beginning(&mut self, size: usize) -> bool {
        self.receive_within(size, 3)
    }

    fn receive_within(&mut self, size: usize, quarters: usize) -> bool {
        size <= self.received_size
            || self.pool.change(|state| {
                let total = state.received_size - self.received_size + size;
                let fits = total <= (state.received_size_max / 4 * quarters).max(size);
                if fits {
                    state.received_size = total;
                    self.received_size = size;
                }
                fits
            })
    }

    /// Returns that room for all requests together.
    pub fn received_size_max(&self) -> usize {
        self.pool.0.lock().received_size_max
    }

    /// Returns whether a sender that has stalled must give way to others.
    pub fn is_in_the_way(&self) -> bool {
        let state = self.pool.0.lock();
        state.received_size - self.received_size > state.received_size_max / 2
    }

    /// Waits until it is the turn of this account, which then has `size` bytes.
    pub fn poll_turn(&mut self, size: usize, waker: &Waker) -> Poll<()> {
        self.pool.change(|state| {
            let ticket = *self.ticket.get_or_insert_with(|| state.waiting.draw_ticket());
            state.waiting.insert(ticket, waker.clone());
            if state.ticket_in_turn() != Some(ticket) {
                return Poll::Pending;
            }
            state.waiting.remove(ticket);
            state.received_size -= std::mem::take(&mut self.received_size);
            state.active_size += size;
            self.active_size += size;
            self.ticket = None;
            Poll::Ready(())
        })
    }

    /// Sets the size of writes that are on their way already.
    pub(crate) fn set_size(&mut self, size: usize) {
        let before = std::mem::replace(&mut self.active_size, size);
        if size != before {
            self.pool.change(|state| state.active_size = state.active_size - before + size);
        }
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.ticket.is_some()
    }
}

impl Drop for RequestAccount {
    fn drop(&mut self) {
        // The waker is dropped outside of the lock.
        let _waker = self.pool.change(|state| {
            state.active_size -= self.active_size;
            state.received_size -= self.received_size;
            state.waiting.remove(self.ticket?)
        });
    }
}

impl std::fmt::Debug for RequestAccount {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RequestAccount").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct WakeCount(AtomicUsize);

    impl Wake for WakeCount {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn accounts<const COUNT: usize>() -> [RequestAccount; COUNT] {
        let pool = RequestPool::new(MemoryBudget::Stated(ByteSize::mib(32)));
        [(); COUNT].map(|()| RequestAccount::new(pool.clone()))
    }

    #[test]
    fn writes_take_turns_and_one_that_gives_up_wakes_the_next() {
        let [mut huge, mut first, mut second] = accounts();
        let count = Arc::new(WakeCount::default());
        let waker = Waker::from(count.clone());
        assert!(huge.poll_turn(1 << 30, Waker::noop()).is_ready());
        assert!(first.poll_turn(1, Waker::noop()).is_pending());
        drop(huge);
        assert!(second.poll_turn(1, &waker).is_pending());
        drop(first);
        assert_eq!(count.0.load(Ordering::Relaxed), 1);
        assert!(second.poll_turn(1, &waker).is_ready());
        assert_eq!(second.pool.usage(), (1, 0));
    }

    #[test]
    fn requests_that_wait_at_their_senders_leave_a_quarter_to_others() {
        let [mut waiting, mut late, mut whole] = accounts();
        let quarter = waiting.received_size_max() / 4;
        assert!(waiting.receive_beginning(3 * quarter) && !late.receive_beginning(1));
        assert!(whole.receive(quarter) && !late.receive(1));
    }

    #[test]
    fn received_bytes_are_limited_unless_they_are_of_one_request() {
        let [mut huge, mut other] = accounts();
        assert!(huge.receive(1 << 30) && !other.receive(1));
        assert!(other.is_in_the_way() && !huge.is_in_the_way());
        assert!(huge.poll_turn(1, Waker::noop()).is_ready() && other.receive(1));
    }
}
