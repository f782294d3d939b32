//! Limits the number of incoming connections in their handshake.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

use super::connection::{Connection, SocketSet};

/// Slots for incoming connections in their handshake. If all are taken, a new connection displaces
/// the oldest one: a real peer needs one round trip only, whereas an unknown caller may stay
/// silent.
pub(super) struct PendingHandshakes {
    registry: Arc<SocketSet>,
    /// The ids of the connections, oldest first.
    callers: Mutex<VecDeque<u64>>,
    count_max: usize,
}

/// A slot, released when dropped.
pub(super) struct HandshakeSlot {
    handshakes: Arc<PendingHandshakes>,
    id: u64,
}

impl PendingHandshakes {
    pub(super) fn new(registry: Arc<SocketSet>, count_max: u32) -> Self {
        let count_max = usize::try_from(count_max).unwrap_or(usize::MAX);
        Self { registry, callers: Mutex::default(), count_max }
    }

    /// Takes a slot. The second result is true if an older connection was closed for it.
    pub(super) fn enter(self: &Arc<Self>, connection: &Connection) -> (HandshakeSlot, bool) {
        let id = connection.id();
        let mut callers = self.callers.lock();
        let oldest = if callers.len() >= self.count_max { callers.pop_front() } else { None };
        callers.push_back(id);
        drop(callers);
        if let Some(oldest) = oldest {
            self.registry.close(oldest);
        }
        (HandshakeSlot { handshakes: Arc::clone(self), id }, oldest.is_some())
    }
}

impl Drop for HandshakeSlot {
    fn drop(&mut self) {
        self.handshakes.callers.lock().retain(|id| *id != self.id);
    }
}
