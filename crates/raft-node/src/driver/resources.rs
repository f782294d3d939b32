//! The exchange of what members use and observe.

use std::time::Duration;

use quorate_types::ByteSize;

use super::Driver;
use super::mailbox::Event;
use crate::core::{MemberResources, Observations};

impl<R: Send + 'static> Driver<R> {
    /// See [`Core::set_resources`](crate::core::Core::set_resources).
    pub fn set_resources(&self, state: ByteSize, memory: Option<ByteSize>) {
        self.mailbox.send(Event::Resources(state, memory));
    }

    /// See [`Core::resources`](crate::core::Core::resources). Never blocks.
    pub fn resources(&self) -> Vec<MemberResources> {
        self.monitor.resources.lock().clone()
    }

    /// Sets the time since 1970 that the member's clock shows now.
    #[doc(hidden)]
    pub fn set_time_of_day(&self, time: Duration) {
        self.mailbox.send(Event::TimeOfDay(time, self.clock.now()));
    }

    /// Returns what the member has seen of the others. Never blocks.
    #[doc(hidden)]
    pub fn observations(&self) -> Observations {
        self.monitor.observations.lock().clone()
    }
}
