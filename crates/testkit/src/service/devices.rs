//! What a replica finds on its machine.

use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;

use quorate::MemoryData;
use quorate::replicas::Listing;
use quorate::simulation::machine::{MemberDevices, ReplicaControl, ReplicaMachine, ServerControl};
use quorate::simulation::remote::ClientHost;
use quorate::simulation::replica::ReplicaNote;
use quorate::transport::Transport;
use quorate_storage::{LogBatch, LogReader, LogState, LogStore, StorageError};
use quorate_types::{ClusterId, LogPosition, MemberId, threads};

use super::executor::{self, current};
use super::machines::{self, MachineKind};
use super::transport::LinkTransport;
use super::{journal, remote_server};

/// The machine of the present process.
pub(super) struct CurrentMachine;

impl ReplicaMachine for CurrentMachine {
    fn mount(&self) -> (String, String, MemoryData, ReplicaNote) {
        let index = current().machine;
        if machines::with(index, |machine| machine.kind != MachineKind::Replica) {
            journal::escape("starts a `Replica`, but has no volume. Use `env.connect()`");
        }
        let (data, note) = machines::with(index, |it| it.volume.get_or_insert_default().clone());
        (machines::name(index), address(index), data, note)
    }

    fn store_data(&self, data: &MemoryData) {
        change_volume(|volume| volume.0 = data.clone());
    }

    fn store_note(&self, note: &ReplicaNote) {
        change_volume(|volume| volume.1 = note.clone());
    }

    fn listing(&self) -> Listing {
        let replicas = machines::wanted(MachineKind::Replica);
        Listing::ordered(replicas.iter().copied().map(address)).wanted(replicas.len())
    }

    fn transport(&self, cluster: ClusterId, member: MemberId) -> Arc<dyn Transport> {
        Arc::new(LinkTransport::new(cluster, member))
    }

    fn adopt(&self, replica: ReplicaControl) {
        let former = machines::with_process(current(), |it| it.replica.replace(replica)).flatten();
        if let Some(former) =
            former.filter(|it| it.readiness() != quorate::replicas::Readiness::Stopped)
        {
            former.kill();
            journal::escape("starts a second `Replica`, but has one volume. Clone the first one");
        }
    }
}

impl MemberDevices for CurrentMachine {
    fn on_disk(&self, log: Box<dyn LogStore>) -> Box<dyn LogStore> {
        Box::new(TimedLog(log))
    }

    fn serve_clients(&self, host: Arc<ClientHost>, running: Sender<()>) -> Arc<dyn ServerControl> {
        remote_server::start(host, running)
    }
}

fn change_volume(change: impl FnOnce(&mut (MemoryData, ReplicaNote))) {
    if machines::is_running(current()) {
        machines::with(current().machine, |machine| machine.volume.as_mut().map(change));
    }
}

fn address(machine: usize) -> String {
    format!("{}:{MEMBER_PORT}", machines::name(machine))
}

/// A log whose fsyncs take time. A write becomes durable in the middle of that.
struct TimedLog(Box<dyn LogStore>);

impl LogStore for TimedLog {
    fn state(&self) -> LogState {
        self.0.state()
    }

    fn begin(&mut self) -> Result<u64, StorageError> {
        self.0.begin()
    }

    fn begin_at(&mut self, least: u64) -> Result<u64, StorageError> {
        self.0.begin_at(least)
    }

    fn append(&mut self, batch: &LogBatch, sync: bool) -> Result<(), StorageError> {
        if !sync {
            return self.0.append(batch, sync);
        }
        let longest = SYNC_TIME_MAX + machines::with(current().machine, |it| it.disk_delay);
        let time = executor::with_process(current(), |it| it.random.duration(longest / 4, longest));
        threads::sleep(time / 2);
        self.0.append(batch, sync).inspect(|()| threads::sleep(time / 2))
    }

    fn purge(&mut self, through: LogPosition) -> Result<(), StorageError> {
        self.0.purge(through)
    }

    fn reader(&self) -> Arc<dyn LogReader> {
        self.0.reader()
    }
}

pub(super) const MEMBER_PORT: u16 = 2380;

const SYNC_TIME_MAX: Duration = Duration::from_millis(2);
