//! What a replica finds on its machine.

use std::cell::{Cell, RefCell};
use std::ffi::OsString;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;

use quorate::MemoryData;
use quorate::replicas::Listing;
use quorate::simulation::StoreMachine;
use quorate::simulation::machine::{
    ArchiveStore, ContainerUse, MemberDevices, ReplicaControl, ReplicaMachine, ReplicaNote,
    ServerControl,
};
use quorate::simulation::remote::ClientHost;
use quorate::transport::Transport;
use quorate_kv_api::{Command, MemberChangeKind};
use quorate_storage::LogStore;
use quorate_storage::space::Disk;
use quorate_types::{ClusterId, MemberId};

use super::disk::{MachineDisk, TimedLog};
use super::executor::current;
use super::links::LINKS;
use super::local::run_local;
use super::machines::{self, MachineKind, Volume};
use super::system::refusal::refuse;
use super::transport::LinkTransport;
use super::{idle, remote_server, shared_ports};

/// The machine of the present process.
pub(crate) struct CurrentMachine;

/// What a replica has decided.
#[derive(Clone)]
pub(crate) enum Decision {
    PutAside {
        data: MemoryData,
        is_kept: bool,
    },
    Close {
        is_in_use: bool,
    },
    /// The voters after a change of them, and the one that it promotes.
    Voters(Vec<u64>, Option<u64>),
}

run_local! {
    /// By machine; `None` unless a checker takes them.
    pub(crate) static DECISIONS: RefCell<Option<Vec<(usize, Decision)>>>;
    pub(crate) static SOURCE: Cell<fn() -> Listing> = Cell::new(wanted_replicas);
    /// Whether the first leader registers the members, which that of the earliest versions does
    /// not.
    pub(crate) static REGISTERS: Cell<bool> = Cell::new(true);
}

fn wanted_replicas() -> Listing {
    let replicas = machines::wanted(MachineKind::Replica);
    Listing::ordered(replicas.iter().copied().map(address)).wanted(replicas.len())
}

impl ReplicaMachine for CurrentMachine {
    fn mount(&self) -> (String, String, MemoryData, ReplicaNote) {
        let index = current().machine;
        if machines::with(index, |machine| machine.kind != MachineKind::Replica) {
            refuse("starts a `Replica`, but has no volume. Use `env.connect()`");
        }
        let Volume { data, note, .. } = machines::volume(index);
        count_in_container(&data);
        let name = machines::with(index, |it| it.pod_name.clone().unwrap_or(it.name.clone()));
        (name, address(index), data, note)
    }

    fn share_port(&self, port: u16, route: Option<String>) {
        shared_ports::declare(current(), port, route);
    }

    fn put_aside(&self, is_kept: bool, empty: &MemoryData) {
        count_in_container(empty);
        if let Some(data) = with_volume(|it| std::mem::replace(&mut it.data, empty.clone())) {
            note_decision(Decision::PutAside { data, is_kept });
        }
    }

    fn note_close(&self, is_in_use: bool) {
        note_decision(Decision::Close { is_in_use });
    }

    fn take_order(&self) -> bool {
        with_volume(|volume| std::mem::take(&mut volume.has_order)) == Some(true)
    }

    fn note_proposal(&self, command: &Command) {
        let members = machines::replica(current().machine).and_then(|it| it.members());
        let (Command::MembersChange(request), Some(members)) = (command, members) else { return };
        let before = Vec::from_iter(members.list().filter(|it| !it.is_learner).map(|it| it.id));
        let mut voters = before.clone();
        let mut promoted = None;
        for change in request.changes.iter().filter_map(|change| change.kind.as_ref()) {
            match change {
                MemberChangeKind::Promote(id) => voters.push(*promoted.insert(*id)),
                MemberChangeKind::Demote(id) | MemberChangeKind::Remove(id) => {
                    voters.retain(|it| it != id)
                }
                _ => {}
            }
        }
        if voters != before {
            note_decision(Decision::Voters(voters, promoted));
        }
    }

    fn store_note(&self, note: &ReplicaNote) {
        with_volume(|volume| volume.note = note.clone());
    }

    fn listing(&self) -> Option<Listing> {
        LINKS.with_borrow(|links| !links.is_source_down).then(SOURCE.get())
    }

    fn archive(&self) -> Arc<dyn ArchiveStore> {
        Arc::new(super::bucket::BucketClient)
    }

    fn transport(&self, cluster: ClusterId, member: MemberId) -> Arc<dyn Transport> {
        Arc::new(LinkTransport::new(cluster, member))
    }

    fn variables(&self) -> Vec<(OsString, OsString)> {
        let changed = super::system::variables::of_process(current()).into_iter();
        changed.filter_map(|(name, value)| Some((name, value?))).collect()
    }

    fn stop_signal(&self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let mut signal = machines::handle_signal(current());
        Box::pin(async move { _ = signal.changed().await })
    }

    fn adopt(&self, replica: ReplicaControl) {
        let former = machines::with_process(current(), |it| it.replica.replace(replica)).flatten();
        if let Some(former) =
            former.filter(|it| it.readiness() != quorate::replicas::Readiness::Stopped)
        {
            former.kill();
            refuse("starts a second `Replica`, but has one volume. Clone the first one");
        }
    }
}

impl MemberDevices for CurrentMachine {
    fn on_disk(
        &self,
        ids: (ClusterId, MemberId),
        log: Box<dyn LogStore>,
    ) -> (Box<dyn LogStore>, Option<Arc<dyn Disk>>) {
        (Box::new(TimedLog { ids, log }), Some(Arc::new(MachineDisk(current().machine))))
    }

    fn of_version(&self, machine: StoreMachine) -> StoreMachine {
        if REGISTERS.get() { machine } else { machine.bootstrapping(Vec::new()) }
    }

    fn container_use(&self) -> Option<ContainerUse> {
        machines::is_running(current()).then(|| container_use(current().machine))?
    }

    fn note_election_timeout(&self, timeout: Duration) {
        idle::note_election_timeout(timeout);
    }

    fn serve_clients(&self, host: Arc<ClientHost>, running: Sender<()>) -> Arc<dyn ServerControl> {
        remote_server::start(host, running)
    }
}

/// Makes data take the memory of the present process, if that has a limit.
fn count_in_container(data: &MemoryData) {
    if machines::with(current().machine, |machine| machine.memory.is_some()) {
        data.stores().1.make_scarce();
    }
}

/// Returns the memory of the process on a machine, if that has a limit.
pub(crate) fn container_use(machine: usize) -> Option<ContainerUse> {
    machines::with(machine, |machine| {
        let memory = machine.memory.as_mut().filter(|_| machine.process.is_some())?;
        memory.heap = memory.heap.max(machine.volume.data.stores().1.size_max());
        let used = memory.application + memory.peak + memory.heap;
        Some(ContainerUse { limit: memory.limit, used })
    })
}

/// Returns `None` if the present process has ended.
fn with_volume<T>(work: impl FnOnce(&mut Volume) -> T) -> Option<T> {
    machines::is_running(current())
        .then(|| machines::with(current().machine, |it| work(&mut it.volume)))
}

fn note_decision(decision: Decision) {
    if machines::is_running(current()) {
        DECISIONS.with_borrow_mut(|all| {
            all.iter_mut().for_each(|all| all.push((current().machine, decision.clone())))
        });
    }
}

pub(crate) fn address(machine: usize) -> String {
    machines::with(machine, |it| {
        format!("{}:{MEMBER_PORT}", it.pool_address.as_ref().unwrap_or(&it.name))
    })
}

pub(super) const MEMBER_PORT: u16 = 2380;
