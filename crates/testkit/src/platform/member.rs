//! The member of a simulated replica. Only the writes to its log take time.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate::Cluster;
use quorate::simulation::replica::StoredMember;
use quorate::simulation::{GivenAddresses, Maintenance, MemberFacts, StoreMachine};
use quorate::transport::PeerAddress;
use quorate_kv_api::protocol::{Command, CommandResponse};
use quorate_kv_api::{COMMANDS_VERSION, KvError, Member as MemberRecord};
use quorate_mvcc::{Reader, Store};
use quorate_raft_node::core::{
    Append, Core, CoreConfig, CoreError, Input, OfferReply, Outbound, Outputs, OwnAddress,
    SnapshotEnd, SnapshotOrder, Tuning,
};
use quorate_raft_node::driver::Leadership;
use quorate_raft_node::{Staged, StateMachine as _, begin, committed_entry, recover};
use quorate_storage::LogStore as _;
use quorate_storage::memory::MemoryLog;
use quorate_types::{ClusterId, Instant, MemberId};

use super::network::{Event, MemberRoute, Packet, ProcessId};
use super::pods::Volume;
use super::{ELECTION_TIMEOUT, Surroundings};
use crate::plan::Housekeeping;

/// The number of a client's write; `None` for other commands.
type WriteTicket = Option<u64>;
type CommandResult = Result<CommandResponse, KvError>;
pub(super) type CoreInput = Input<WriteTicket, CommandResult>;

/// All blocks of a snapshot.
pub(super) type SnapshotCopy = Arc<Vec<Bytes>>;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DiskFault {
    /// The member reports that it has no room.
    Full,
    /// No write to the log ends.
    Stuck,
}

pub(super) struct PodMember {
    process: ProcessId,
    pub(super) cluster: ClusterId,
    pub(super) id: MemberId,
    pub(super) incarnation: u64,
    pub(super) boot_id: u64,
    pub(super) core: Core<WriteTicket, CommandResult>,
    pub(super) reader: Reader,
    pub(super) given: Arc<GivenAddresses>,
    /// Why it has stopped.
    pub(super) failure: Option<CoreError>,
    pub(super) disk_fault: Option<DiskFault>,
    /// The writes to the log that wait for the disk.
    appends: Vec<Append>,
    /// How many of them the disk is writing, and until when.
    writing: Option<(usize, Instant)>,
    machine: StoreMachine,
    maintenance: Maintenance,
    log: MemoryLog,
    peers: BTreeMap<MemberId, String>,
    wakes_at: Instant,
    opened: BTreeMap<MemberId, SnapshotCopy>,
    staged: BTreeMap<u64, Box<dyn Staged>>,
    /// The id of the last offer of a snapshot, and whether it was accepted.
    offer: (u64, bool),
}

impl PodMember {
    /// Opens the member of a volume, as `Node::open` does.
    pub(super) fn open(
        (process, address): (ProcessId, &str),
        volume: &Volume,
        others: &Cluster,
        world: &mut Surroundings,
    ) -> Result<Self, CoreError> {
        let stored: &StoredMember = volume.member.as_ref().expect("the volume has a member");
        let (cluster, id) = stored.ids();
        let addresses = |name: &str| (name.to_owned(), others.addresses(name).collect::<String>());
        let others: BTreeMap<String, String> = others.names().map(addresses).collect();
        let moved_to = (volume.advertised != address).then(|| address.to_owned());
        let former = moved_to.as_ref().map(|_| volume.advertised.clone());
        let contacts = first_peers(stored, &others);
        let given = Arc::new(GivenAddresses::new(id, others, moved_to));
        let store = stored_well(Store::open(Arc::new(volume.engine.clone())));
        let reader = store.reader();
        let maintenance =
            Maintenance::new(&store, Housekeeping::default().config(id, ELECTION_TIMEOUT));
        let machine = StoreMachine::new(store).bootstrapping(stored.bootstrap_members());
        let machine = machine.with_given_addresses(given.clone());
        let mut log = volume.log.clone();
        let tuning = Tuning { log_keep_entries: 50, flush_after_entries: 40, ..Tuning::default() };
        let found =
            stored_well(recover(&mut log, machine.applied(), &machine.membership(), &tuning));
        let incarnation = stored_well(begin(&mut log, volume.data_id));
        let boot_id = world.noise.draw() | 1;
        let peers = contacts.iter().map(|peer| (peer.member, peer.address.clone())).collect();
        let config = CoreConfig {
            logger: None,
            cluster,
            member: id,
            incarnation,
            initial_membership: stored.membership(),
            contacts: given.with_own(contacts),
            via: None,
            roster: machine.roster(),
            data: Some(volume.data_id),
            version: COMMANDS_VERSION,
            seed: boot_id,
            tuning,
        };
        let mut core = Core::open(config, found, world.now)?;
        machine.bootstrap().into_iter().for_each(|command| core.set_bootstrap(command));
        core.set_own_address(OwnAddress { present: address.to_owned(), former }, world.now);
        let facts = facts(volume, stored, incarnation, boot_id);
        let maintenance = maintenance.keeping_members(facts).with_given_addresses(given.clone());
        world.network.schedule(world.now, Event::Wake(process));
        Ok(Self {
            process,
            cluster,
            id,
            incarnation,
            boot_id,
            core,
            reader,
            given,
            failure: None,
            disk_fault: None,
            appends: Vec::new(),
            writing: None,
            machine,
            maintenance,
            log,
            peers,
            wakes_at: world.now,
            opened: BTreeMap::new(),
            staged: BTreeMap::new(),
            offer: (0, false),
        })
    }

    pub(super) fn accepts(&self, route: MemberRoute) -> bool {
        (self.cluster, self.id) == (route.cluster, route.to)
            && self.peers.contains_key(&route.from)
            && self.failure.is_none()
    }

    pub(super) fn leads(&self) -> bool {
        self.failure.is_none() && self.core.leads()
    }

    pub(super) fn wake(&mut self, world: &mut Surroundings) {
        if world.now >= self.wakes_at {
            self.wakes_at = Instant::MAX;
            self.work(Vec::new(), world);
        }
    }

    pub(super) fn handle(&mut self, input: CoreInput, world: &mut Surroundings) {
        self.work(vec![input], world);
    }

    pub(super) fn propose(
        &mut self,
        ticket: WriteTicket,
        command: &Command,
        world: &mut Surroundings,
    ) {
        let deadline = world.now + REQUEST_TIMEOUT;
        self.handle(Input::Propose { ticket, payload: command.to_payload(), deadline }, world);
    }

    pub(super) fn request_health_report(&mut self, world: &mut Surroundings) {
        self.core.request_health_report(world.now);
        self.work(Vec::new(), world);
    }

    pub(super) fn respond(&mut self, request: Bytes, world: &mut Surroundings) -> Option<Bytes> {
        self.work(Vec::new(), world);
        let response = self.failure.is_none().then(|| self.core.on_contact(request).ok());
        self.work(Vec::new(), world);
        response.flatten()
    }

    pub(super) fn maintain(&mut self, world: &mut Surroundings) {
        let leadership = Leadership { term: self.core.term(), leads: self.core.leads() };
        let report = self.core.probe().survey;
        let work = stored_well(self.maintenance.advance(world.now, leadership, report.as_deref()));
        work.commands.iter().for_each(|command| self.propose(None, command, world));
    }

    pub(super) fn receive_snapshot(
        &mut self,
        from: MemberId,
        head: Bytes,
        blocks: &[Bytes],
        world: &mut Surroundings,
    ) -> SnapshotEnd {
        let id = self.offer.0 + 1;
        self.offer = (id, false);
        self.handle(Input::SnapshotOffered { id, from, head: head.clone() }, world);
        if !self.offer.1 {
            return SnapshotEnd::Broken;
        }
        let mut staged = stored_well(self.machine.stager().begin());
        blocks.iter().for_each(|block| stored_well(staged.push(block)));
        let position = stored_well(staged.finish());
        self.staged.insert(id, staged);
        self.handle(Input::SnapshotStaged { id, from, head, position }, world);
        SnapshotEnd::Delivered
    }

    /// Passes inputs to the core, and carries out its outputs until nothing is left.
    fn work(&mut self, mut inputs: Vec<CoreInput>, world: &mut Surroundings) {
        while self.failure.is_none() {
            let handled = inputs.drain(..).try_for_each(|input| self.core.handle(input, world.now));
            match handled.and_then(|()| self.core.poll(world.now)) {
                Ok(outputs) => inputs = self.carry_out(outputs, world),
                Err(error) => self.failure = Some(error),
            }
            if inputs.is_empty() {
                break;
            }
        }
        if self.leads() {
            world.ledger.note_leader(self.cluster, world.now);
        }
    }

    fn carry_out(
        &mut self,
        outputs: Outputs<WriteTicket, CommandResult>,
        world: &mut Surroundings,
    ) -> Vec<CoreInput> {
        let mut inputs = Vec::new();
        if let Some(peers) = outputs.peers {
            self.peers = peers.into_iter().map(|peer| (peer.member, peer.address)).collect();
        }
        self.send_messages(outputs.messages, world);
        for contact in outputs.introductions {
            let packet =
                Packet::Contact { boot_id: self.boot_id, to: contact.to, request: contact.request };
            world.send(Event::Packet { from: self.process, addresses: contact.address, packet });
        }
        self.appends.extend(outputs.appends);
        inputs.extend(self.write_log(world));
        let entries: Vec<_> =
            outputs.apply.into_iter().map(committed_entry).map(stored_well).collect();
        if let Some(position) = entries.last().map(|entry| entry.position) {
            let mut responses = Vec::new();
            stored_well(self.machine.apply(&entries, &mut responses));
            inputs.push(Input::Applied { position, responses, roster: self.machine.roster() });
        }
        if let Some(install) = outputs.install {
            stored_well(
                self.machine.install(self.staged.remove(&install.id).expect("it is staged")),
            );
            let applied =
                install.awaited.into_iter().filter(|id| self.machine.is_over(*id)).collect();
            inputs.push(Input::Installed {
                position: install.position,
                roster: self.machine.roster(),
                applied,
            });
        }
        self.offer.1 |= outputs.offers.contains(&(self.offer.0, OfferReply::Begin));
        self.staged.retain(|id, _| !outputs.discard.contains(id));
        for fetch in outputs.fetches {
            let entries = self.log.reader().entries(fetch.first, fetch.end, fetch.bytes_max);
            inputs.push(Input::Fetched { id: fetch.id, entries: entries.unwrap_or_default() });
        }
        for order in outputs.snapshots {
            inputs.extend(self.follow_snapshot_order(order, world));
        }
        if let Some(position) = outputs.flush {
            stored_well(self.machine.flusher().flush());
            inputs.push(Input::Flushed { position });
        }
        outputs.purge.into_iter().for_each(|through| stored_well(self.log.purge(through)));
        for (number, result) in outputs.answers {
            if let (Some(number), Ok(Ok(_))) = (number, result) {
                world.ledger.acknowledge(number, self.cluster, self.machine.applied());
            }
        }
        let written = self.writing.map(|(_, end)| end).filter(|end| *end > world.now);
        let deadline = outputs.deadline.into_iter().chain(written).min();
        if let Some(deadline) = deadline.filter(|deadline| *deadline < self.wakes_at) {
            self.wakes_at = deadline.max(world.now);
            world.network.schedule(self.wakes_at, Event::Wake(self.process));
        }
        inputs
    }

    /// Begins a write of all waiting appends, or completes the one in flight.
    fn write_log(&mut self, world: &mut Surroundings) -> Vec<CoreInput> {
        if self.writing.is_none() && !self.appends.is_empty() {
            let time = match world.write_time_max {
                Duration::ZERO => Duration::ZERO,
                longest => world.noise.duration(longest / 2, longest),
            };
            self.writing = Some((self.appends.len(), world.now + time));
        }
        let is_stuck = self.disk_fault == Some(DiskFault::Stuck);
        let written = self.writing.take_if(|(_, end)| *end <= world.now && !is_stuck);
        let count = written.map_or(0, |(count, _)| count);
        let mut inputs = Vec::new();
        for append in self.appends.drain(..count).collect::<Vec<_>>() {
            stored_well(self.log.append(&append.batch, append.sync));
            self.send_messages(append.then_send, world);
            inputs.push(Input::Appended { number: append.number });
        }
        inputs
    }

    fn follow_snapshot_order(
        &mut self,
        order: SnapshotOrder,
        world: &mut Surroundings,
    ) -> Option<CoreInput> {
        match order {
            SnapshotOrder::Open { to } => {
                let mut source = stored_well(self.machine.snapshot());
                let blocks = std::iter::from_fn(|| stored_well(source.next_block())).collect();
                self.opened.insert(to, Arc::new(blocks));
                let position = source.position();
                return Some(Input::SnapshotOpened {
                    to,
                    position,
                    membership: source.membership(),
                });
            }
            SnapshotOrder::Send { to, head, .. } => {
                let snapshot = self.opened[&to].clone();
                let packet = Packet::Snapshot {
                    route: self.route(to),
                    boot_id: self.boot_id,
                    head,
                    snapshot,
                };
                self.send(to, packet, world);
            }
            SnapshotOrder::Close { to } => drop(self.opened.remove(&to)),
        }
        None
    }

    fn send_messages(&self, messages: Vec<Outbound>, world: &mut Surroundings) {
        for Outbound { to, message } in messages {
            self.send(to, Packet::Message { route: self.route(to), message }, world);
        }
    }

    fn send(&self, to: MemberId, packet: Packet, world: &mut Surroundings) {
        let addresses = self.peers.get(&to).cloned().unwrap_or_default();
        world.send(Event::Packet { from: self.process, addresses, packet });
    }

    fn route(&self, to: MemberId) -> MemberRoute {
        MemberRoute { cluster: self.cluster, from: self.id, to }
    }
}

/// Returns the peers of a member while its state has none.
fn first_peers(stored: &StoredMember, others: &BTreeMap<String, String>) -> Vec<PeerAddress> {
    let mut contacts = stored.peers();
    for member in stored.bootstrap_members() {
        let contact = contacts.iter_mut().find(|contact| contact.member.get() == member.id);
        if let Some((contact, other)) = contact.zip(others.get(&member.name)) {
            contact.address = format!("{},{other}", contact.address);
        }
    }
    contacts
}

fn facts(volume: &Volume, stored: &StoredMember, incarnation: u64, boot_id: u64) -> MemberFacts {
    let own = MemberRecord {
        id: stored.ids().1.get(),
        name: stored.name().to_owned(),
        data_id: volume.data_id.get(),
        life: incarnation,
        birth: boot_id,
        version: COMMANDS_VERSION,
        ..MemberRecord::default()
    };
    MemberFacts { own, founders: stored.bootstrap_members() }
}

/// Returns the result of a store.
pub(super) fn stored_well<T>(result: Result<T, impl Debug>) -> T {
    result.expect("the stores of the platform do not fail")
}

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
