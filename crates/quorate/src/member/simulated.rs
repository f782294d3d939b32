//! The disk and the sockets of a member in a simulation of services.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::mpsc::Sender;

use quorate_storage::LogStore;

use crate::member::client_server::ServerControl;
use crate::member::remote::ClientHost;

/// The devices of the simulated process that runs at present.
pub trait MemberDevices {
    /// Returns `log` with the speed of the disk.
    fn on_disk(&self, log: Box<dyn LogStore>) -> Box<dyn LogStore>;

    /// Serves remote clients, and drops `running` at the end.
    fn serve_clients(&self, host: Arc<ClientHost>, running: Sender<()>) -> Arc<dyn ServerControl>;
}

thread_local! {
    pub(crate) static DEVICES: Cell<Option<&'static dyn MemberDevices>> = const { Cell::new(None) };
}
