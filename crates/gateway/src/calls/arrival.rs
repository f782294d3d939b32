//! Keeps large requests at their senders until few others wait for consensus.
//!
//! With HTTP/2 that needs a small window for each call, and one for the connection that the
//! waiting calls cannot fill. So only the gateway's own server has this queue.

use std::sync::Arc;

use quorate::gateway::GatewayHost;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The queue of all connections. It is an extension of their requests.
#[derive(Clone)]
pub(crate) struct ArrivalQueue {
    /// One for each byte.
    permits: Arc<Semaphore>,
    waiting_size_max: u32,
}

impl ArrivalQueue {
    /// Returns `None` if memory is plentiful, because small windows cost round trips.
    pub(crate) fn of(host: &GatewayHost) -> Option<Self> {
        let size = host.request_account().received_size_max();
        let permits = Arc::new(Semaphore::new(size / PARTS as usize));
        (size < PLENTIFUL_SIZE).then_some(Self { permits, waiting_size_max: size as u32 })
    }

    /// Returns a window of which waiting calls leave half to renewals and other small ones.
    pub(crate) fn connection_window(&self) -> u32 {
        2 * self.waiting_size_max
    }

    /// Waits until a request may arrive. One that exceeds all permits arrives alone.
    pub(super) async fn enter(self, size: usize) -> OwnedSemaphorePermit {
        let count = size.min((self.waiting_size_max / PARTS) as usize) as u32;
        self.permits.acquire_many_owned(count).await.expect("the semaphore is never closed")
    }
}

/// What a client of HTTP/2 may send of each call before it has heard from the server.
pub(crate) const CALL_WINDOW: u32 = 65_535;

/// One part of the room of waiting requests is enough to keep consensus busy.
const PARTS: u32 = 8;

/// That room without a limit of the memory.
const PLENTIFUL_SIZE: usize = 256 << 20;
