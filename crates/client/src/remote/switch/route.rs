//! One of the clients behind a switch.

use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_types::ClusterId;

use crate::client::Client;

/// Where requests go at present.
pub struct Route {
    pub(super) cluster: ClusterId,
    /// An unrestricted handle.
    pub client: Client,
    has_writes: Box<dyn Fn() -> bool + Send + Sync>,
    /// The number of writes that have chosen this route, and have not reached its client yet.
    pub(super) entering: AtomicUsize,
}

impl Route {
    /// Creates a route. `has_writes` returns whether any write of `client` is in flight, also one
    /// that its caller does not await.
    pub fn new(
        cluster: ClusterId,
        client: Client,
        has_writes: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Self {
        Self { cluster, client, has_writes: Box::new(has_writes), entering: AtomicUsize::new(0) }
    }

    pub(super) fn has_writes(&self) -> bool {
        self.entering.load(Ordering::SeqCst) > 0 || (self.has_writes)()
    }
}

impl std::fmt::Debug for Route {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Route").field("cluster", &self.cluster).finish_non_exhaustive()
    }
}
