//! The exchange of what members use and observe.

use std::time::Duration;

use quorate_types::ByteSize;

use super::Driver;
use super::mailbox::CoreEvent;
use crate::core::{DiskRoom, MemberResources, Observations};

impl<R: Send + 'static> Driver<R> {
    /// Returns how long the last log sync took.
    pub fn last_sync(&self) -> std::time::Duration {
        *self.monitor.last_sync.lock()
    }

    /// See [`Core::set_resources`](crate::core::Core::set_resources).
    pub fn set_resources(&self, state: ByteSize, memory: Option<ByteSize>) {
        self.mailbox.send(CoreEvent::Resources(state, memory));
    }

    /// See [`Core::resources`](crate::core::Core::resources). Never blocks.
    pub fn resources(&self) -> Vec<MemberResources> {
        self.monitor.resources.lock().clone()
    }

    /// Sets the room on the disk, which health reports pass on. As a follower, the member accepts
    /// `log_bytes` of further entries.
    pub fn set_room(&self, room: DiskRoom, log_bytes: u64) {
        self.mailbox.send(CoreEvent::Room(room, log_bytes));
    }

    /// Returns the bytes of the commands of this member's callers that have no response yet.
    pub fn pending_size(&self) -> u64 {
        self.callers.read().1.bytes()
    }

    /// Sets the time since 1970 that the member's clock shows now.
    pub fn set_time_of_day(&self, time: Duration) {
        self.mailbox.send(CoreEvent::TimeOfDay(time, self.clock.now()));
    }

    /// Returns what the member has seen of the others. Never blocks.
    pub fn observations(&self) -> Observations {
        self.monitor.observations.lock().clone()
    }
}
