//! The volume, the network and the source of a replica in a simulation of services.

use std::cell::Cell;
use std::ffi::OsString;
use std::pin::Pin;
use std::sync::Arc;

use quorate_archive::ArchiveStore;
use quorate_client::ClientCredentials;
use quorate_kv_api::Command;
use quorate_mvcc::{Members, Reader};
use quorate_storage::memory::{MemoryEngine, MemoryLog};
use quorate_streams::HttpAddress;
use quorate_supervisor::internal::ReplicaNote;
use quorate_supervisor::{Listing, Readiness};
use quorate_transport::Transport;
use quorate_types::{ClusterId, MemberId};

use super::process::{Shared, StopMode};
use super::settings::Replicas;
use super::source::Source;
use crate::client::base::status::Status;
use crate::config::memory::MemoryData;
use crate::config::remote_clients::RemoteClients;
use crate::config::seal::Seal;
use crate::config::{Config, Data, Network};
use crate::error::OpenError;
use crate::member::monitoring::problems::Problem;
use crate::member::node::Node;
use crate::member::operator::Operator;
use crate::member::simulated::{DEVICES, MemberDevices};

/// The machine of the simulated process that runs at present.
pub trait ReplicaMachine: MemberDevices + Sync {
    /// Returns its name, its address, and the content of its volume.
    fn mount(&self) -> (String, String, MemoryData, ReplicaNote);

    /// Makes the member reachable only while the service has this route on this port. With TLS,
    /// the route is `None`.
    fn share_port(&self, port: u16, route: Option<String>);

    /// Puts the data on its volume aside, and replaces them.
    fn put_aside(&self, is_kept: bool, empty: &MemoryData);

    /// Returns once that the operator has asked to continue from its volume.
    fn take_order(&self) -> bool;

    /// Notes that its replica closes a member, and goes on without it.
    fn note_close(&self, is_in_use: bool);
    /// Notes a command that its replica proposes.
    fn note_proposal(&self, command: &Command);

    /// Replaces the note on its volume.
    fn store_note(&self, note: &ReplicaNote);

    /// Returns the replicas of the platform; `None` while its DNS is down.
    fn listing(&self) -> Option<Listing>;

    /// Returns the store that all machines share.
    fn archive(&self) -> Arc<dyn ArchiveStore>;

    /// Creates a transport.
    fn transport(&self, cluster: ClusterId, member: MemberId) -> Arc<dyn Transport>;

    /// Returns the variables that the simulation has given the process.
    fn variables(&self) -> Vec<(OsString, OsString)>;

    /// Lets the process handle the signal to stop, and returns a future that completes with it.
    fn stop_signal(&self) -> Pin<Box<dyn Future<Output = ()> + Send>>;

    /// Takes the replica that the process has started.
    fn adopt(&self, replica: ReplicaControl);
}

/// A handle that does not keep its replica running.
#[derive(Clone)]
pub struct ReplicaControl(pub(super) Arc<Shared>);

thread_local! {
    pub(super) static MACHINE: Cell<Option<&'static dyn ReplicaMachine>> =
        const { Cell::new(None) };
}

/// Runs all replicas that the calling thread starts on `machine`.
pub fn set_machine(machine: &'static dyn ReplicaMachine) {
    MACHINE.set(Some(machine));
    DEVICES.set(Some(machine));
}

/// Replaces all settings that refer to a real machine. Returns the note on the volume.
pub(super) fn move_onto(
    machine: &'static dyn ReplicaMachine,
    config: &mut Config,
    replicas: &mut Replicas,
) -> Result<ReplicaNote, OpenError> {
    if matches!(config.network, Network::Tcp(_)) {
        // What is replaced below must not hide that production would refuse it.
        let mut original = config.clone();
        replicas.validate(&original)?;
        replicas.clone().complete(&mut original);
        original.validate()?;
    }
    let own = config.address.as_deref().unwrap_or(replicas.source.typical_address());
    let routes: Option<Vec<_>> = crate::address::each(own).map(HttpAddress::parse).collect();
    if let (Some([route, ..]), None) = (routes.as_deref(), &config.listen) {
        machine.share_port(route.port, (!route.is_https).then(|| route.path.to_owned()));
    }
    let (name, address, data, note) = machine.mount();
    let transport = |cluster, member| machine.transport(cluster, member);
    *config = config.clone().named(name).at(address).over(transport);
    config.data = Data::Memory(data);
    config.listen = None;
    config.remote_clients.get_or_insert_with(RemoteClients::insecure);
    replicas.credentials.get_or_insert_with(ClientCredentials::insecure);
    replicas.source = Source::Custom(Arc::new(|| {
        machine.listing().ok_or_else(|| std::io::Error::other("the DNS is down"))
    }));
    replicas.backups = None;
    replicas.archive = replicas.archive.take().map(|it| it.simulated(machine.archive()));
    Ok(note)
}

/// Opens a fixed member. It blocks, so a simulation calls it on a coroutine.
///
/// # Errors
///
/// As [`Node::open`].
pub fn open_member(config: Config) -> Result<Node, OpenError> {
    Node::start(config)
}

/// What a simulation does to a volume. Applications must not use it.
#[doc(hidden)]
impl MemoryData {
    pub fn stores(&self) -> (&MemoryLog, &MemoryEngine) {
        (&self.log, &self.engine)
    }

    pub fn owner(&self) -> Option<(ClusterId, MemberId, String)> {
        self.identity.lock().as_ref().map(|it| (it.cluster_id, it.member_id, it.name.clone()))
    }

    pub fn is_refused(&self) -> bool {
        self.seal.lock().is_some()
    }

    pub fn refuse(&self) {
        *self.seal.lock() = Some(Seal::Refused);
    }
}

impl ReplicaControl {
    /// Returns what [`Replica::problems`](crate::Replica::problems) does.
    pub fn problems(&self) -> Vec<Problem> {
        self.0.problems()
    }

    /// Returns whether its settings say that its folder ends with its pod.
    pub fn is_without_volume(&self) -> bool {
        self.0.is_without_volume
    }

    /// Returns the state of its member.
    pub fn reader(&self) -> Option<Reader> {
        Some(self.operator()?.member.reader().ok()?.clone())
    }

    /// Returns its readiness.
    pub fn readiness(&self) -> Readiness {
        self.0.shown_readiness()
    }

    /// Returns the handle of its member, if it has one.
    pub fn operator(&self) -> Option<Operator> {
        self.0.state.lock().operator.clone()
    }

    /// Returns the status of its member, if it has one.
    pub fn status(&self) -> Option<Status> {
        self.operator().map(|operator| operator.member.status())
    }

    /// Returns the members in the state of its member, if it has one.
    pub fn members(&self) -> Option<Arc<Members>> {
        Some(self.operator()?.member.reader().ok()?.members())
    }

    /// Lets its threads end.
    pub fn kill(&self) {
        self.0.order(StopMode::Kill);
    }
}

impl std::fmt::Debug for ReplicaControl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ReplicaControl({})", self.readiness())
    }
}
