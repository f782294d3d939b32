//! The open requests of a connection, in memory and with wakers that serve one after the other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Wake, Waker};

use parking_lot::Mutex;

/// The position of a request. A late wake-up may name one that is empty, or has another request.
pub(super) type SlotNumber = usize;

pub(super) struct RequestSlots<R> {
    slots: Vec<RequestSlot<R>>,
    by_id: BTreeMap<u64, SlotNumber>,
    /// The last one is used next.
    free: Vec<SlotNumber>,
    woken: Arc<WokenSlots>,
}

struct RequestSlot<R> {
    waker: Waker,
    request: Option<(u64, R)>,
}

struct WokenSlots {
    numbers: Mutex<Vec<SlotNumber>>,
    connection: Waker,
}

struct SlotWaker(SlotNumber, Arc<WokenSlots>);

impl Wake for SlotWaker {
    fn wake(self: Arc<Self>) {
        let mut numbers = self.1.numbers.lock();
        numbers.push(self.0);
        if numbers.len() == 1 {
            drop(numbers);
            self.1.connection.wake_by_ref();
        }
    }
}

impl<R> RequestSlots<R> {
    pub(super) fn new(connection: Waker) -> Self {
        let woken = Arc::new(WokenSlots { numbers: Mutex::default(), connection });
        Self { slots: Vec::new(), by_id: BTreeMap::new(), free: Vec::new(), woken }
    }

    /// Returns the waker that a request gets if it is inserted before any other change.
    pub(super) fn next_waker(&mut self) -> &Waker {
        if self.free.is_empty() {
            let waker = Arc::new(SlotWaker(self.slots.len(), self.woken.clone())).into();
            self.free.push(self.slots.len());
            self.slots.push(RequestSlot { waker, request: None });
        }
        &self.slots[self.free[self.free.len() - 1]].waker
    }

    /// Adds a request whose id is absent.
    pub(super) fn insert(&mut self, id: u64, request: R) -> SlotNumber {
        self.next_waker();
        let number = self.free.pop().expect("the next waker has a slot");
        self.slots[number].request = Some((id, request));
        self.by_id.insert(id, number);
        number
    }

    /// Returns the id, the request and the waker of a slot.
    pub(super) fn get_mut(&mut self, number: SlotNumber) -> Option<(u64, &mut R, &Waker)> {
        let RequestSlot { waker, request } = self.slots.get_mut(number)?;
        request.as_mut().map(|(id, request)| (*id, request, &*waker))
    }

    pub(super) fn remove(&mut self, id: u64) -> Option<(SlotNumber, R)> {
        let number = self.by_id.remove(&id)?;
        self.free.push(number);
        self.slots[number].request.take().map(|(_, request)| (number, request))
    }

    pub(super) fn count(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn take_woken(&self) -> Vec<SlotNumber> {
        std::mem::take(&mut *self.woken.numbers.lock())
    }

    /// Frees the slots after the last request. The first free ones are used next, so that all
    /// memory of a burst is freed in the end.
    pub(super) fn shrink(&mut self) {
        while self.slots.pop_if(|slot| slot.request.is_none()).is_some() {}
        self.free.retain(|number| *number < self.slots.len());
        self.free.sort_unstable_by(|a, b| b.cmp(a));
        self.slots.shrink_to(2 * self.slots.len());
        self.free.shrink_to(self.slots.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_of_a_burst_is_freed_although_a_request_is_always_open() {
        let mut slots = RequestSlots::new(Waker::noop().clone());
        (0..100).for_each(|id| _ = slots.insert(id, ()));
        let late = slots.get_mut(99).unwrap().2.clone();
        assert!((0..99).all(|id| slots.remove(id).is_some()));
        slots.shrink();
        let next = slots.next_waker().clone();
        slots.insert(100, ());
        slots.remove(99);
        slots.shrink();
        assert_eq!((slots.count(), slots.slots.capacity()), (1, 2));

        late.wake();
        next.wake();
        let ids = slots.take_woken().into_iter().map(|it| slots.get_mut(it).map(|found| found.0));
        assert!(ids.eq([None, Some(100)]));
    }
}
