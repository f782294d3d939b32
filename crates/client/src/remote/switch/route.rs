//! One of the clients behind a switch.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use quorate_types::{ClusterId, Instant};

use crate::client::Client;

/// Where requests go at present.
pub struct Route {
    pub(super) cluster: ClusterId,
    /// An unrestricted handle.
    pub client: Client,
    has_writes: Box<dyn Fn() -> bool + Send + Sync>,
    /// The number of writes that have chosen this route, and have not reached its client yet.
    pub(super) entering: AtomicUsize,
    /// The number of [`OpenWrite`]s.
    open: AtomicUsize,
    /// The last deadline of the writes whose callers have not got a response.
    in_doubt_until: Mutex<Instant>,
}

/// A write whose caller has not got its result yet.
pub(super) struct OpenWrite {
    route: Arc<Route>,
    deadline: Option<Instant>,
}

impl Route {
    /// Creates a route. `has_writes` returns whether any write of `client` is in flight, also one
    /// that its caller does not await.
    pub fn new(
        cluster: ClusterId,
        client: Client,
        has_writes: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Self {
        Self {
            cluster,
            client,
            has_writes: Box::new(has_writes),
            entering: AtomicUsize::new(0),
            open: AtomicUsize::new(0),
            in_doubt_until: Mutex::new(Instant::ZERO),
        }
    }

    /// Returns whether a write of the switch may be in flight. Its callers may take their results
    /// late, and a member may always have writes of others, so each of the two can deny it.
    pub(super) fn has_writes(&self, now: Instant) -> bool {
        let has_own = || self.open.load(Ordering::SeqCst) > 0 || now < *self.in_doubt_until.lock();
        self.entering.load(Ordering::SeqCst) > 0 || (has_own() && (self.has_writes)())
    }
}

impl OpenWrite {
    pub(super) fn new(route: &Arc<Route>, deadline: Instant) -> Self {
        route.open.fetch_add(1, Ordering::SeqCst);
        Self { route: route.clone(), deadline: Some(deadline) }
    }

    pub(super) fn note_response(mut self) {
        self.deadline = None;
    }
}

impl Drop for OpenWrite {
    fn drop(&mut self) {
        if let Some(deadline) = self.deadline {
            let mut until = self.route.in_doubt_until.lock();
            *until = deadline.max(*until);
        }
        self.route.open.fetch_sub(1, Ordering::SeqCst);
    }
}

impl std::fmt::Debug for Route {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Route").field("cluster", &self.cluster).finish_non_exhaustive()
    }
}
