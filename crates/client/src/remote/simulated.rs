//! Remote clients whose connections belong to a simulation.

use std::cell::Cell;
use std::io;
use std::sync::Arc;

use super::runtime::ThreadRuntime;
use crate::client::base::backend::Runtime;
use crate::dispatch::{DispatchOptions, Dispatcher};

/// Creates a dispatcher, and carries out its actions.
pub type LinkDriver = fn(DispatchOptions, OwnedRuntime) -> Arc<Dispatcher>;

thread_local! {
    static DRIVER: Cell<Option<LinkDriver>> = const { Cell::new(None) };
}

/// The runtime of a client. Dropping it ends the client's tasks.
pub struct OwnedRuntime(Arc<ThreadRuntime>);

/// Passes all clients that the calling thread starts to `driver`.
pub fn set_driver(driver: LinkDriver) {
    DRIVER.set(Some(driver));
}

pub(super) fn driver() -> Option<LinkDriver> {
    DRIVER.get()
}

impl OwnedRuntime {
    pub(super) fn start() -> io::Result<Self> {
        ThreadRuntime::on_own_thread().map(Self)
    }

    /// Returns a handle.
    pub fn handle(&self) -> Arc<dyn Runtime> {
        self.0.clone()
    }
}

impl Drop for OwnedRuntime {
    fn drop(&mut self) {
        self.0.stop();
    }
}

impl std::fmt::Debug for OwnedRuntime {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OwnedRuntime").finish_non_exhaustive()
    }
}
