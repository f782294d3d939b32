//! Waiters in the order of their arrival.

use std::collections::BTreeMap;

/// A position in a [`WaitQueue`]. An earlier ticket is less than a later one. Applications must not
/// use it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WaitTicket(u64);

/// Waiters in the order of their tickets. A waiter that leaves and returns with its ticket gets its
/// position back. Applications must not use it.
///
/// `W` is what wakes a waiter. The owner of the queue holds the lock, decides when it is the turn
/// of the first waiter, and wakes that waiter outside the lock.
#[derive(Debug)]
pub struct WaitQueue<W> {
    waiters: BTreeMap<WaitTicket, W>,
    tickets_drawn: u64,
}

impl<W> Default for WaitQueue<W> {
    fn default() -> Self {
        Self { waiters: BTreeMap::new(), tickets_drawn: 0 }
    }
}

impl<W> WaitQueue<W> {
    /// Returns a ticket behind all earlier ones. Its holder waits only after [`Self::insert`].
    pub fn draw_ticket(&mut self) -> WaitTicket {
        self.tickets_drawn += 1;
        WaitTicket(self.tickets_drawn)
    }

    /// Puts a waiter at the position of its ticket, and returns the one that it replaces.
    pub fn insert(&mut self, ticket: WaitTicket, waiter: W) -> Option<W> {
        self.waiters.insert(ticket, waiter)
    }

    /// Removes and returns the waiter with this ticket.
    pub fn remove(&mut self, ticket: WaitTicket) -> Option<W> {
        self.waiters.remove(&ticket)
    }

    /// Returns the ticket of the first waiter.
    pub fn first_ticket(&self) -> Option<WaitTicket> {
        self.waiters.keys().next().copied()
    }

    /// Returns the first waiter.
    pub fn first(&self) -> Option<&W> {
        self.waiters.values().next()
    }

    /// Returns whether a waiter has an earlier ticket than this one.
    pub fn has_waiter_before(&self, ticket: WaitTicket) -> bool {
        self.first_ticket().is_some_and(|first| first < ticket)
    }

    /// Returns the waiters, beginning with the first.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut W> {
        self.waiters.values_mut()
    }

    /// Returns the number of waiters.
    pub fn len(&self) -> usize {
        self.waiters.len()
    }

    /// Returns whether there is no waiter.
    pub fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiters_keep_the_order_of_their_tickets_even_if_they_return() {
        let mut queue = WaitQueue::default();
        let [early, middle, late] = [(); 3].map(|()| queue.draw_ticket());
        assert!(queue.is_empty() && !queue.has_waiter_before(late));
        queue.insert(late, "late");
        queue.insert(early, "early");
        assert_eq!(queue.first(), Some(&"early"));
        assert!(queue.has_waiter_before(middle) && !queue.has_waiter_before(early));

        assert_eq!(queue.remove(early), Some("early"));
        assert_eq!(queue.first_ticket(), Some(late));
        assert!(!queue.has_waiter_before(middle));

        queue.insert(early, "returned");
        assert_eq!(queue.insert(late, "replaced"), Some("late"));
        assert_eq!(queue.iter_mut().collect::<Vec<_>>(), [&"returned", &"replaced"]);
    }
}
