//! The disk and the sockets of a member in a simulation of services.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;

use quorate_raft_node::core::Tuning;
use quorate_storage::LogStore;
use quorate_storage::space::Disk;
use quorate_types::{ByteSize, ClusterId, MemberId};

use crate::config::budget::MemoryBudget;
use crate::member::client_server::ServerControl;
use crate::member::machine::StoreMachine;
use crate::member::memory::capacity::ContainerUse;
use crate::member::remote::ClientHost;

/// The devices of the simulated process that runs at present.
pub trait MemberDevices {
    /// Returns the log of a member with the speed of the disk, and that disk.
    fn on_disk(
        &self,
        ids: (ClusterId, MemberId),
        log: Box<dyn LogStore>,
    ) -> (Box<dyn LogStore>, Option<Arc<dyn Disk>>);

    /// Returns the state machine as the version of the process has it.
    fn of_version(&self, machine: StoreMachine) -> StoreMachine;

    /// Returns the memory of the process, if that has a limit.
    fn container_use(&self) -> Option<ContainerUse> {
        None
    }

    /// Notes the election timeout of a member that opens.
    fn note_election_timeout(&self, _: Duration) {}

    /// Serves remote clients, and drops `running` at the end.
    fn serve_clients(&self, host: Arc<ClientHost>, running: Sender<()>) -> Arc<dyn ServerControl>;
}

/// Returns the budget in a simulated container. Its state is limited as a checkpoint engine is.
pub(crate) fn container_budget() -> Option<MemoryBudget> {
    let limit = ByteSize::new(DEVICES.get()?.container_use()?.limit);
    Some(MemoryBudget::Container { limit, members: 1 })
}

/// Gives the batches of a member the share of a simulated container that they have of a real one.
/// It is smaller than any budget.
pub(crate) fn fit_batches(mut tuning: Tuning) -> Tuning {
    if let Some(container) = DEVICES.get().and_then(MemberDevices::container_use) {
        tuning.unapplied_size_max = ByteSize::new(container.limit / 64);
        tuning.log_read_size = ByteSize::new(container.limit / 128);
    }
    tuning
}

thread_local! {
    pub(crate) static DEVICES: Cell<Option<&'static dyn MemberDevices>> = const { Cell::new(None) };
}
