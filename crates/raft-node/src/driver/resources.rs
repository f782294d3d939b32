//! The exchange of what members use.

use quorate_types::ByteSize;

use super::Driver;
use super::mailbox::Event;
use crate::core::MemberResources;

impl<R: Send + 'static> Driver<R> {
    /// See [`Core::set_resources`](crate::core::Core::set_resources).
    pub fn set_resources(&self, state: ByteSize, memory: Option<ByteSize>) {
        self.mailbox.send(Event::Resources(state, memory));
    }

    /// See [`Core::resources`](crate::core::Core::resources). Never blocks.
    pub fn resources(&self) -> Vec<MemberResources> {
        self.monitor.resources.lock().clone()
    }
}
