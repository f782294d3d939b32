//! Requests that one thread passes to consensus together.

use std::cell::Cell;

use super::Driver;
use super::mailbox::CoreEvent;
use super::sync::thread_local;

thread_local! {
    /// The address of the driver for which this thread gathers requests; 0 for none.
    static GATHERS_FOR: Cell<usize> = const { Cell::new(0) };
}

/// Passes the gathered requests on when it is dropped.
struct GatheringGuard<'a, R: Send + 'static> {
    driver: &'a Driver<R>,
    former: usize,
}

impl<R: Send + 'static> Driver<R> {
    /// Runs `work`, whose requests reach consensus together at its end. They then share a log entry
    /// or a round of heartbeats. `work` must not wait for them. Not for applications.
    pub fn gather(&self, work: impl FnOnce()) {
        let former = GATHERS_FOR.with(|driver| driver.replace(self.address()));
        let _passes_on = GatheringGuard { driver: self, former };
        work();
    }

    /// Keeps a request if this thread gathers them, and returns it otherwise.
    pub(super) fn hold_back(&self, event: CoreEvent<R>) -> Option<CoreEvent<R>> {
        if GATHERS_FOR.try_with(Cell::get).ok() != Some(self.address()) {
            return Some(event);
        }
        self.gathered.lock().push(event);
        None
    }

    fn address(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }
}

impl<R: Send + 'static> Drop for GatheringGuard<'_, R> {
    fn drop(&mut self) {
        GATHERS_FOR.with(|driver| driver.set(self.former));
        let driver = self.driver;
        let events = std::mem::take(&mut *driver.gathered.lock());
        match events.len() {
            0 => {}
            count => driver.pass_on(CoreEvent::Requests(events), count >= OWN_STEP_COUNT_MIN),
        }
    }
}

/// So many requests are worth a step of consensus without those of other callers.
const OWN_STEP_COUNT_MIN: usize = 16;
