//! A member of a cluster, running in this process.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_client::remote::switch::Route;
use quorate_kv_api::Member as MemberRecord;
use quorate_mvcc::{Members, Reader, Store};
use quorate_raft_node::driver::{Driver, DriverConfig, Duty};
use quorate_runtime::foreign_tasks::ForeignTasks;
use quorate_transport::tcp::{TcpConfig, TcpTransport};
use quorate_transport::{PeerAddress, Transport};
use quorate_types::{ClusterId, DataId, MemberId};

use crate::address;
use crate::client::Client;
use crate::client::base::pending::{Pending, Wait as _};
use crate::config::engine::Engine;
use crate::config::identity::Identity;
use crate::config::{Config, Network, wrong};
use crate::data::given_addresses::GivenAddresses;
use crate::data::{HeldData, OpenData};
use crate::error::{Error, OpenError};
use crate::ids::draw_number;
use crate::member::admission::PrefixAdmission;
use crate::member::archived::ArchiveLink;
use crate::member::client_server::{Acceptor, ClientServer};
use crate::member::fullness::FullnessNotes;
use crate::member::leadership::hand_over;
use crate::member::machine::StoreMachine;
use crate::member::maintenance::Maintenance;
use crate::member::maintenance::closing::LastCommands;
use crate::member::maintenance::membership::MemberFacts;
use crate::member::maintenance::scrubber::Scrubber;
use crate::member::memory::MemberMemory;
use crate::member::monitoring::inquiry::InquiryState;
use crate::member::monitoring::problems::Problem;
use crate::member::monitoring::problems::voters::VoterWatch;
use crate::member::no_network::NoNetwork;
use crate::member::open_store::OpenStore;
use crate::member::operator::Operator;
use crate::member::repairs::RepairLog;
use crate::member::room::DiskSpace;
use crate::member::shutdown::{self, StopHandle};
use crate::member::simulated::{DEVICES, fit_batches};
use crate::member::startup_gate::StartupGate;
use crate::member::test_time::client_of;
use crate::member::{Member, join};

/// A member of a cluster, running in this process. Dropping it stops the member.
///
/// A node dereferences to a [`Client`], so it has all methods of one. Clients that outlive the node
/// get [`Error::Stopped`].
///
/// Dropping the node blocks until its threads have ended, its state is durable and its data folder
/// is released. Asynchronous applications should await [`Self::close`] before. There is one
/// exception: a drop on a thread of a member, where wakers run, does not block, and the folder is
/// released a little later.
///
/// ```
/// # let folder = tempfile::tempdir().unwrap();
/// # let folder = folder.path();
/// use quorate::{Config, Node};
///
/// let node = Node::open(Config::new(folder.join("data")))?;
/// node.put("greeting", "hello").wait()?;
/// let found = node.get("greeting").wait()?;
/// assert_eq!(&found.unwrap().value[..], b"hello");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Node {
    /// Implements every method that does not own the member.
    pub(crate) operator: Operator,
    owner: StopHandle,
    clients: Option<Box<ClientServer>>,
    engine: Option<Engine>,
}

impl Node {
    /// Opens a member and starts its threads. The first time, the member bootstraps or joins its
    /// cluster as configured. Later it continues where it stopped, whether it was closed or killed.
    ///
    /// The call returns without waiting for the other members of a bootstrapped cluster. Requests
    /// wait for a quorum until their timeout.
    ///
    /// ```
    /// use quorate::{Config, MemoryData, Node};
    /// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// node.put("k", "v").wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// No member runs after an error. The data folder is unchanged, or contains the data of a new
    /// member.
    ///
    /// - [`OpenError::Config`] if a setting is invalid.
    /// - [`OpenError::ForeignData`], [`OpenError::Unfinished`], [`OpenError::Refused`] or
    ///   [`OpenError::NewerFormat`] if the data cannot be used by this member.
    /// - [`OpenError::Storage`] or [`OpenError::Store`] if the data cannot be read or written, or
    ///   are in use.
    /// - [`OpenError::Transport`] if the network address cannot be used.
    /// - [`OpenError::NotTakenIn`] or `OpenError::Discovery` if the member cannot join or discover
    ///   its cluster.
    /// - [`OpenError::Start`] if the recovery or the start of a thread fails.
    pub fn open(config: Config) -> Result<Self, OpenError> {
        config.validate()?;
        if DEVICES.get().is_some() && config.replica.is_none() {
            let expected = "a `Replica` in a simulation of services".to_owned();
            return Err(wrong("member", "a `Node`".to_owned(), expected).into());
        }
        if let Some(devices) = DEVICES.get() {
            devices.note_election_timeout(config.election_timeout);
        }
        if config.test_clock.is_some() {
            let version = config.announced_version();
            let node = Self::start(config)?;
            node.member().await_cluster_version(version);
            return Ok(node);
        }
        let Some(settings) = &config.remote_clients else { return Self::start(config) };
        let limits = settings.limits;
        let zone = config.zone.clone();
        let mut node = Self::start(config)?;
        let host = node.operator.client_host(limits, zone);
        node.member().inquiries.host.get_or_init(|| Arc::downgrade(&host));
        let tcp = node.member().tcp.as_deref();
        let acceptor = node.member().acceptor.clone().expect("the member serves clients");
        node.clients = Some(ClientServer::start(tcp, acceptor, node.client(), host)?.into());
        Ok(node)
    }

    pub(crate) fn start(config: Config) -> Result<Self, OpenError> {
        let acceptor = Acceptor::new(&config)?;
        let (data, store) = OpenData::open_with_store(&config)?;
        let scrubber = Scrubber::new(&config, &data);
        let OpenData { identity, data_id, log, folder, disk, quota_default, .. } = data;
        let (ids, reader) = ((identity.cluster_id, identity.member_id), store.reader());
        let (log, disk) = DEVICES.get().iter().fold((log, disk), |own, it| it.on_disk(ids, own.0));
        let (given, peers) = known_addresses(&config, &identity, &folder, &reader);
        let (transport, tcp) = open_transport(&config, &identity, &reader.members(), &peers)?;
        let room = Arc::new(DiskSpace::on(disk));
        let memory = MemberMemory::new(&config, quota_default);
        let mut maintenance = Maintenance::configured(&config, &store, identity.member_id, &memory);
        let machine = machine_of(store, &identity, &given, &room);
        let (audit, tokens) = (machine.audit.clone(), machine.tokens.clone());
        let (growth, boot_id) = (machine.growth.clone(), draw_number());
        let mut driver_config = driver_config(&config, &identity, data_id, boot_id, &room);
        driver_config.contacts = given.with_own(peers);
        let address = given.own(&config, &identity, &folder, &*transport, tcp.as_deref());
        let inquiries = InquiryState::new(&config, &transport);
        let lent_log = config.replica.as_ref().map(|_| log.reader());
        let driver = Driver::start_at(address, driver_config, log, machine, transport)?
            .with_consensus_on_callers(config.consensus_on_callers);
        let facts = facts(&config, &identity, data_id, driver.incarnation(), boot_id);
        maintenance = maintenance.keeping_members(facts).with_given_addresses(given.clone());
        let housekeeping = driver.timers().dependent();
        let store = OpenStore::new(reader.clone());
        let member = Arc::new(Member {
            startup: StartupGate::new(config.counts_downtime || reader.members().awaits_jump()),
            test_time: maintenance.follow_test_clock(&config, &housekeeping)?,
            #[cfg(feature = "axum")]
            exposure: config.route_exposure(&own_address(&config, &identity, &reader.members())),
            name: identity.name.clone(),
            cluster_id: identity.cluster_id,
            member_id: identity.member_id,
            limits: config.effective_limits(),
            fullness: FullnessNotes::new(&config),
            client_urls: config.client_urls,
            replica_user: config.replica_user,
            is_published: AtomicBool::new(false),
            is_of_replica: config.replica.is_some(),
            election_timeout: config.election_timeout,
            timers: driver.timers().clone(),
            housekeeping,
            driver,
            tcp,
            acceptor,
            given,
            archive: lent_log.map(|log| ArchiveLink::new(&store, log)),
            store,
            repairs: RepairLog::of_opening(data.repairs),
            inquiries,
            audit,
            tokens,
            memory,
            room,
            ttl_clocks: maintenance.ttl_clocks(),
            foreign_tasks: ForeignTasks::of_member(),
            hashing: Mutex::default(),
            collection_due: Mutex::default(),
            watches: AtomicU32::new(0),
            admission: PrefixAdmission::default(),
            voters: VoterWatch::new(config.voter_missing_after).into(),
            boot_id,
            uniques: AtomicU64::new(0),
        });
        growth.connect(&maintenance, &member);
        member.driver.receive_strangers(join::join_handler(&member, config.replica));
        let owner = shutdown::start(member.clone(), maintenance, scrubber, folder)?;
        Ok(Self::of(member, owner, data.engine_kind, config.request_timeout))
    }

    fn of(
        member: Arc<Member>,
        owner: StopHandle,
        engine: Option<Engine>,
        timeout: Duration,
    ) -> Self {
        let client = client_of(&member, timeout);
        member.inquiries.work.lock().push(client.work_board().clone());
        Self { operator: Operator { member, client }, owner, clients: None, engine }
    }

    /// Returns the engine that stores the member's state; `None` if its data are
    /// [in memory](Config::in_memory).
    ///
    /// ```
    /// # let folder = tempfile::tempdir().unwrap();
    /// use quorate::{Config, Node, settings::Engine};
    /// let node = Node::open(Config::new(folder.path()).engine(Engine::Checkpoint))?;
    /// assert_eq!(node.engine(), Some(Engine::Checkpoint));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn engine(&self) -> Option<Engine> {
        self.engine
    }

    /// Returns a handle that can be cloned and sent to other threads.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let client = node.client();
    /// std::thread::spawn(move || client.put("k", "v").wait()).join().unwrap()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn client(&self) -> Client {
        self.operator.client.clone()
    }

    /// Returns a handle for administration, which can be cloned and sent to other threads.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let operator = node.operator();
    /// std::thread::spawn(move || println!("{:?}", operator.problems())).join().unwrap();
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn operator(&self) -> Operator {
        self.operator.clone()
    }

    /// Returns the route of a replica to this member.
    pub(crate) fn route(&self) -> Route {
        let member = self.member().clone();
        let has_writes = move || {
            let has_any = member.startup.has_requests() || member.driver.has_commands();
            has_any && member.stop_error().is_none()
        };
        Route::new(self.cluster_id(), self.client(), has_writes)
    }

    pub(crate) fn member(&self) -> &Arc<Member> {
        &self.operator.member
    }

    /// Returns the problems that keep the member from serving normally, the worst first; empty if
    /// it is healthy. The `Display` of each is a readable description.
    ///
    /// ```
    /// let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("k", "v").wait()?;
    /// assert!(node.problems().is_empty());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn problems(&self) -> Vec<Problem> {
        self.operator.problems()
    }

    /// Returns the id of the member's cluster.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// assert_eq!(node.status().wait()?.cluster_id, node.cluster_id());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn cluster_id(&self) -> ClusterId {
        self.operator.cluster_id()
    }

    /// Returns the id of the member.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let header = node.put("k", "v").wait()?.header;
    /// assert_eq!(header.member_id, node.member_id().get());
    /// assert_eq!(header.cluster_id, node.cluster_id().get());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn member_id(&self) -> MemberId {
        self.operator.member_id()
    }

    /// Transfers leadership to another member. The call completes as soon as this member knows a
    /// new leader, and returns it; usually it is `to`. Dropping the handle does not cancel the
    /// transfer.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("k", "v").wait()?;
    /// assert_eq!(node.transfer_leader(node.member_id()).wait()?, node.member_id());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// - [`Error::NoSuchMember`] if `to` is not a member.
    /// - [`Error::NotTransferred`] if there is no new leader within
    ///   the request timeout, or sooner if `to` has no vote or has been silent for three seconds.
    /// - [`Error::Stopped`] if this member has stopped.
    pub fn transfer_leader(&self, to: MemberId) -> Pending<MemberId> {
        self.operator.transfer_leader(to)
    }

    /// Shuts the member down: transfers its leadership if it leads other members, stops its
    /// threads, makes its state durable and releases the data folder. Pending requests fail with
    /// [`Error::Stopped`].
    ///
    /// The shutdown continues even if the returned handle is dropped. The handle completes when the
    /// folder can be opened again.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.close().wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::Stopped`] if the member had already stopped, or if its state
    /// could not be made durable. The folder is released in any case, and no acknowledged write is
    /// lost.
    pub fn close(mut self) -> Pending<()> {
        let ending = self.owner.end(true).expect("a node ends once");
        let member = self.member().clone();
        let client = self.client();
        client.stop_work(client.now());
        let drained = self.clients.take().map(|clients| clients.drained(client.clone()));
        self.member().timers.executor().spawn(Box::pin(async move {
            client.work_ended().await;
            if let Some(drained) = drained {
                drained.await;
            }
            let _stopped = hand_over(&member, &client).await;
            member.driver.halt();
        }));
        Pending::waiting(Box::new(ending))
    }

    /// Stops the member immediately, as a crash of the process would, except that the operating
    /// system keeps what was written. Use it to test recovery. It blocks as dropping the node does.
    ///
    /// ```
    /// use quorate::{Config, MemoryData, Node};
    /// let data = MemoryData::new();
    /// let node = Node::open(Config::in_memory(&data))?;
    /// node.put("k", "v").wait()?;
    /// node.kill();
    /// let node = Node::open(Config::in_memory(&data))?;
    /// assert!(node.get("k").wait()?.is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn kill(mut self) {
        self.end(false);
    }

    /// Closes the member. After `timeout` it waits for no peer or client.
    pub(crate) fn close_within(self, timeout: Duration) -> Result<(), Error> {
        let member = Arc::downgrade(self.member());
        let mut closing = self.close();
        closing.wait_timeout(timeout).unwrap_or_else(|| {
            if let Some(member) = member.upgrade() {
                member.driver.halt();
            }
            closing.wait()
        })
    }

    /// Sets whether remote clients are asked to use other members.
    pub(crate) fn turn_clients_away(&self, turns_away: bool) {
        self.clients.iter().for_each(|clients| clients.turn_away(turns_away));
    }

    /// Stops the member, unless that has begun already.
    fn end(&mut self, flushes: bool) {
        let may_wait = flushes && Duty::of_this_thread() == Duty::None;
        if let Some(clients) = self.clients.take().filter(|_| may_wait) {
            clients.drain();
        }
        let Some(ending) = self.owner.end(flushes) else { return };
        if may_wait {
            self.wait_for_unsent_writes(self.timeout());
            LastCommands::propose(self.member()).wait(self.member());
        }
        self.member().driver.halt();
        if Duty::of_this_thread() == Duty::None {
            // Callers that need the result use `close`.
            let _ended = Box::new(ending).wait();
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.end(true);
    }
}

impl Deref for Node {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.operator
    }
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Node({:?}, {})", self.member().name, self.member_id())
    }
}

/// The transport to the other members; for TCP also in its own type, which has statistics.
type Transports = (Arc<dyn Transport>, Option<Arc<TcpTransport>>);

/// Returns the configured addresses, and the peers to contact first. A member whose state is lost
/// also takes those that its folder has noted.
fn known_addresses(
    config: &Config,
    identity: &Identity,
    folder: &HeldData,
    state: &Reader,
) -> (Arc<GivenAddresses>, Vec<PeerAddress>) {
    let given = Arc::new(GivenAddresses::at_opening(config, identity, folder));
    given.warn_of_unknown(&state.members(), identity);
    let noted = folder.peers().filter(|_| state.check_intact().is_err());
    let peers = given.first_peers(identity, noted);
    (given, peers)
}

/// Returns the address at which the other members reach a member that is being opened: the
/// configured one, else the one in its state, else the one with which it joined its cluster. If
/// there is none, its name.
fn own_address(config: &Config, identity: &Identity, members: &Members) -> String {
    let known = members.get(identity.member_id.get()).map(|member| member.peer_urls.join(","));
    let all = [
        config.given_address().map(str::to_owned),
        known,
        identity.own_address().map(str::to_owned),
    ];
    let mut all = all.into_iter().flatten().filter(|address| !address.is_empty());
    all.next().unwrap_or_else(|| config.name.clone())
}

/// Opens the transport to `peers`.
pub(crate) fn open_transport(
    config: &Config,
    identity: &Identity,
    members: &Members,
    peers: &[PeerAddress],
) -> Result<Transports, OpenError> {
    let own = &own_address(config, identity, members);
    let cluster = identity.cluster_id;
    let member = identity.member_id;
    let transport: Arc<dyn Transport> = match &config.network {
        Network::None => Arc::new(NoNetwork),
        Network::Hub(hub) => {
            hub.join_as(own, cluster, member, peers.iter().map(|peer| peer.member))
        }
        Network::Custom(make) => {
            let transport = make(cluster, member);
            transport.set_peers(peers);
            transport
        }
        Network::Tcp(security) => {
            let listen = config.listen_address(own);
            let listens = listen.is_some();
            let listen = listen.unwrap_or_else(|| own.clone());
            let mut tcp = TcpConfig::new(cluster, member, listen, security.clone());
            tcp.tuning = config.tcp.clone();
            tcp.seed = draw_number();
            tcp.peers = peers.iter().map(|peer| (peer.member, peer.address.clone())).collect();
            let tcp = TcpTransport::on_streams(tcp, config.dialer.clone(), listens);
            let tcp = Arc::new(tcp.map_err(OpenError::Transport)?);
            if config.remote_clients.is_some() {
                tcp.expect_clients();
            }
            return Ok((tcp.clone(), Some(tcp)));
        }
    };
    Ok((transport, None))
}

/// Returns the settings of consensus, without contacts.
fn driver_config(
    config: &Config,
    identity: &Identity,
    data: DataId,
    boot_id: u64,
    room: &DiskSpace,
) -> DriverConfig {
    DriverConfig {
        slow_request: config.slow_request,
        cluster: identity.cluster_id,
        member: identity.member_id,
        data,
        version: config.announced_version(),
        initial_membership: identity.membership(),
        contacts: Vec::new(),
        via: config.join.as_ref().map(|join| address::for_tcp(&join.via)),
        seed: boot_id,
        tuning: fit_batches(config.tuning_on(room.disk.as_deref())),
    }
}

fn machine_of(
    store: Store,
    identity: &Identity,
    given: &Arc<GivenAddresses>,
    room: &Arc<DiskSpace>,
) -> StoreMachine {
    let machine = StoreMachine::new(store).bootstrapping(identity.bootstrap_members());
    let machine = machine.with_given_addresses(given.clone()).within(room.clone());
    DEVICES.get().iter().fold(machine, |machine, it| it.of_version(machine))
}

/// Returns what the member announces to its cluster about itself and the bootstrap members.
fn facts(
    config: &Config,
    identity: &Identity,
    data: DataId,
    incarnation: u64,
    boot_id: u64,
) -> MemberFacts {
    let own = MemberRecord {
        id: identity.member_id.get(),
        name: identity.name.clone(),
        client_urls: config.client_urls.clone(),
        data_id: data.get(),
        incarnation,
        boot_id,
        version: config.announced_version(),
        ..MemberRecord::default()
    };
    MemberFacts { own, bootstrap_members: identity.bootstrap_members() }
}
