//! Remote clients and their connections: ordered streams of bytes, under the faults of the network.
//!
//! A client is behind the same cuts as the node of its actor, but has a process of its own.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate::Client;
use quorate::backend::dispatch::{Dispatcher, LinkAction, LinkFailure, LinkId};
use quorate::simulation::remote::{ClientConnection, ClientHost, ClientIdentity, HostOptions};
use quorate_types::{Instant, since};

use super::World;
use crate::actors::actor::REQUEST_TIMEOUT;
use crate::actors::backend::SimulatedMember;
use crate::actors::remote::{CLUSTER_NAME, Connection, Endpoint, NO_MEMBER, zone_of};
use crate::network::SLOW_MAX;
use crate::rng::{MILLION, Purpose, Stream};
use crate::violation::Violation;
use crate::world::queue::Event;

/// The remote clients of a run, and what members keep for them.
#[derive(Default)]
pub(super) struct RemoteClients {
    dispatchers: BTreeMap<usize, Arc<Dispatcher>>,
    hosts: BTreeMap<usize, Arc<ClientHost>>,
    connections: BTreeMap<Connection, SimConnection>,
    /// When each endpoint advances next.
    due: BTreeMap<Endpoint, Instant>,
    /// Selects the noise.
    draws: u64,
    /// The last time with faults or with a remote client.
    busy_at: Instant,
}

/// An event of remote clients.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RemoteEvent {
    Advance(Endpoint),
    /// The request to connect, or the next bytes, reach the member.
    ToMember(Connection),
    ToClient(Connection),
}

#[derive(Default)]
struct SimConnection {
    member: usize,
    is_accepted: bool,
    /// `None` before it is accepted, and after the member's end was closed.
    served: Option<ClientConnection>,
    to_member: Pipe,
    to_client: Pipe,
}

/// The bytes in flight in one direction.
#[derive(Default)]
struct Pipe {
    bytes: Vec<u8>,
    /// Whether the sender has closed it. The receiver learns that after the last byte.
    is_closed: bool,
    is_scheduled: bool,
}

impl World<'_> {
    pub(super) fn add_remote_client(&mut self, actor: usize, dispatcher: Arc<Dispatcher>) {
        self.remote.dispatchers.insert(actor, dispatcher);
        self.advance_at(Endpoint::Client(actor), self.now);
    }

    pub(super) fn on_remote_event(&mut self, event: RemoteEvent) -> Result<(), Violation> {
        let Some(stage) = &self.stage else { return Ok(()) };
        stage.set_time(self.now);
        match event {
            RemoteEvent::Advance(endpoint) => {
                if self.remote.due.get(&endpoint).is_some_and(|due| *due <= self.now) {
                    self.remote.due.remove(&endpoint);
                    match endpoint {
                        Endpoint::Client(actor) => self.advance_client(actor),
                        Endpoint::Member(id) => self.advance_served(id),
                    }
                }
            }
            RemoteEvent::ToMember(id) => self.reach_member(id),
            RemoteEvent::ToClient(id) => self.reach_client(id),
        }
        self.take_asks()
    }

    /// Schedules the endpoints that were woken.
    pub(super) fn wake_remote(&mut self) {
        let has_clients = !self.remote.dispatchers.is_empty();
        if has_clients || !self.healed() {
            self.remote.busy_at = self.now;
        }
        let is_used = has_clients || !self.remote.connections.is_empty();
        let Some(stage) = self.stage.as_ref().filter(|_| is_used) else { return };
        let woken = std::mem::take(&mut stage.remote.lock().woken);
        woken.into_iter().for_each(|endpoint| self.advance_at(endpoint, self.now));
    }

    /// Tells the clients of a member that it shuts down.
    pub(super) fn drain_clients(&mut self, slot: usize) {
        let (Some(host), Some(stage)) = (self.remote.hosts.get(&slot), &self.stage) else { return };
        stage.set_time(self.now);
        host.drain();
        self.served_by(slot).into_iter().for_each(|id| self.advance_served(id));
    }

    /// Ends the connections of a member. After a loss of power, its clients hear nothing.
    pub(super) fn drop_clients(&mut self, slot: usize) {
        self.remote.hosts.remove(&slot);
        for id in self.served_by(slot) {
            let is_noticed = self.remote_noise().chance(MILLION / 2);
            let Some(connection) = self.remote.connections.get_mut(&id) else { continue };
            connection.served = None;
            connection.to_client.is_closed = is_noticed;
            self.transmit(id);
        }
    }

    /// Checks what remote clients were told, and that members forget those that have left.
    pub(super) fn check_remote(&self) -> Result<(), Violation> {
        let Some(stage) = &self.stage else { return Ok(()) };
        crate::oracle::remote::check(&stage.remote.lock(), &self.applied)?;
        let idle = self.now - self.remote.busy_at;
        let receipts = self.applied.model().receipts().client_count();
        let served = self.remote.connections.values().filter(|it| it.served.is_some()).count();
        Violation::unless(idle < FORGOTTEN_WITHIN || receipts + served == 0, "remote-state", || {
            format!("after {idle:?}, {receipts} clients have receipts and {served} connections")
        })
    }

    fn served_by(&self, slot: usize) -> Vec<Connection> {
        let all = self.remote.connections.iter();
        all.filter(|(_, it)| it.member == slot && it.served.is_some()).map(|(id, _)| *id).collect()
    }

    fn remote_noise(&mut self) -> Stream {
        self.remote.draws += 1;
        Stream::new(self.plan.seed, Purpose::Link, u64::MAX, self.remote.draws)
    }

    fn advance_at(&mut self, endpoint: Endpoint, at: Instant) {
        let member = match endpoint {
            Endpoint::Client(_) => Some(NO_MEMBER),
            Endpoint::Member(id) => self.remote.connections.get(&id).map(|it| it.member),
        };
        let at = at.max(self.now + SHORTEST_STEP);
        let is_earlier = at < self.remote.due.get(&endpoint).copied().unwrap_or(Instant::MAX);
        let Some(member) = member.filter(|_| is_earlier) else { return };
        self.remote.due.insert(endpoint, at);
        self.queue.push(at, Event::Remote { member, event: RemoteEvent::Advance(endpoint) });
    }

    fn advance_client(&mut self, actor: usize) {
        let Some(dispatcher) = self.remote.dispatchers.get(&actor) else { return };
        let mut actions = Vec::new();
        match dispatcher.advance(&mut actions) {
            Some(next) => self.advance_at(Endpoint::Client(actor), next),
            None => drop(self.remote.dispatchers.remove(&actor)),
        }
        for action in actions {
            let (LinkAction::Open { link, .. }
            | LinkAction::Send { link, .. }
            | LinkAction::Close { link }) = &action;
            let id = (actor, link.0);
            match (&action, self.remote.connections.get_mut(&id)) {
                (LinkAction::Open { address, .. }, _) => self.dial(id, address),
                (LinkAction::Send { bytes, .. }, Some(it)) => it.to_member.bytes.extend(bytes),
                (LinkAction::Close { .. }, Some(it)) => it.to_member.is_closed = true,
                (_, None) => {}
            }
            self.transmit(id);
        }
    }

    fn dial(&mut self, id: Connection, address: &str) {
        let mut found = match address {
            CLUSTER_NAME => self.present(),
            _ => (0..self.members.len()).collect(),
        };
        found.retain(|slot| {
            let member = &self.members[*slot];
            member.running.is_some()
                && (address == CLUSTER_NAME || member.enrollment.is_at(address))
        });
        if found.is_empty() {
            return self.reset(id);
        }
        let member = found[self.remote_noise().index(found.len())];
        self.remote.connections.insert(id, SimConnection { member, ..SimConnection::default() });
    }

    /// Ends a connection at once; the bytes in flight are lost.
    fn reset(&mut self, id: Connection) {
        self.remote.connections.remove(&id);
        self.remote.due.remove(&Endpoint::Member(id));
        let Some(dispatcher) = self.remote.dispatchers.get(&id.0) else { return };
        dispatcher.closed(LinkId(id.1), LinkFailure::Broken("connection reset".to_owned()));
        self.advance_at(Endpoint::Client(id.0), self.now);
    }

    fn advance_served(&mut self, id: Connection) {
        let Some(connection) = self.remote.connections.get_mut(&id) else { return };
        let Some(served) = &mut connection.served else { return };
        match served.advance(&mut connection.to_client.bytes) {
            Some(next) => self.advance_at(Endpoint::Member(id), next),
            None => {
                connection.served = None;
                connection.to_client.is_closed = true;
            }
        }
        self.transmit(id);
    }

    /// Schedules the next arrival in each direction that has something in flight.
    fn transmit(&mut self, id: Connection) {
        for is_to_member in [true, false] {
            let Some(it) = self.remote.connections.get_mut(&id) else { return };
            let (pipe, member, event) = match is_to_member {
                true => (&mut it.to_member, it.member, RemoteEvent::ToMember(id)),
                false => (&mut it.to_client, NO_MEMBER, RemoteEvent::ToClient(id)),
            };
            let has_news =
                !pipe.bytes.is_empty() || pipe.is_closed || (is_to_member && !it.is_accepted);
            if has_news && !std::mem::replace(&mut pipe.is_scheduled, true) {
                let at = self.now + self.stream_delay(id, is_to_member);
                self.queue.push(at, Event::Remote { member, event });
            }
        }
    }

    fn stream_delay(&mut self, id: Connection, is_to_member: bool) -> Duration {
        let mut noise = self.remote_noise();
        let network = &self.plan.network;
        if self.is_stream_cut(id, is_to_member) {
            RETRANSMISSION
        } else if self.recovery.is_some() {
            noise.duration(network.delay_min, network.delay_min * 4).max(SHORTEST_STEP)
        } else if noise.chance(network.slow_ppm) {
            noise.duration(network.delay_max, SLOW_MAX.max(network.delay_max))
        } else {
            let lost = RETRANSMISSION * u32::from(noise.chance(network.lost_ppm));
            lost + noise.duration(network.delay_min, network.delay_max).max(SHORTEST_STEP)
        }
    }

    fn is_stream_cut(&mut self, id: Connection, is_to_member: bool) -> bool {
        let (Some(players), Some(it)) = (&self.players, self.remote.connections.get(&id)) else {
            return false;
        };
        let home = self.host(players.cast.node(id.0));
        let (from, to) = if is_to_member { (home, it.member) } else { (it.member, home) };
        from != to && self.links.is_cut(from, to)
    }

    /// Takes the bytes that arrive now. Returns `None` if the stream stalls or breaks.
    fn take_chunk(&mut self, id: Connection, is_to_member: bool) -> Option<Vec<u8>> {
        let is_cut = self.is_stream_cut(id, is_to_member);
        let mut noise = self.remote_noise();
        let has_faults = self.recovery.is_none();
        let network = &self.plan.network;
        let it = self.remote.connections.get_mut(&id)?;
        let pipe = if is_to_member { &mut it.to_member } else { &mut it.to_client };
        pipe.is_scheduled = false;
        if is_cut || (is_to_member && it.served.as_ref().is_some_and(|it| !it.wants_input())) {
            self.transmit(id);
            return None;
        }
        // A stream has no duplicates, but a reset makes its client send some.
        if has_faults && noise.chance((network.lost_ppm + network.doubled_ppm) / 4) {
            self.reset(id);
            return None;
        }
        let all = pipe.bytes.len();
        let size = if noise.chance(MILLION / 8) { noise.index(all + 1) } else { all };
        let mut chunk: Vec<u8> = pipe.bytes.drain(..size).collect();
        if has_faults && size > 0 && noise.chance(network.damaged_ppm) {
            chunk[noise.index(size)] ^= 1 << noise.below(8);
        }
        self.trace.fold(crate::oracle::consensus::hash_bytes(id.1, &chunk));
        Some(chunk)
    }

    fn reach_member(&mut self, id: Connection) {
        let Some(chunk) = self.take_chunk(id, true) else { return };
        let Some(connection) = self.remote.connections.get_mut(&id) else { return };
        let is_over = connection.to_member.is_closed && connection.to_member.bytes.is_empty();
        if let Some(dispatcher) = self.remote.dispatchers.get(&id.0) {
            dispatcher.written(LinkId(id.1), chunk.len());
        }
        match &mut connection.served {
            Some(served) => served.receive(&chunk),
            None if is_over => {}
            None if !connection.is_accepted => self.accept_client(id),
            // Only a machine that runs answers with a reset.
            None => {
                connection.to_client.is_closed |= self.members[connection.member].running.is_some()
            }
        }
        self.advance_served(id);
        if is_over {
            return self.reset(id);
        }
        if chunk.len() >= BACKLOG_SIZE {
            self.advance_at(Endpoint::Client(id.0), self.now);
        }
        self.transmit(id);
    }

    fn accept_client(&mut self, id: Connection) {
        let (Some(stage), Some(it)) = (&self.stage, self.remote.connections.get_mut(&id)) else {
            return;
        };
        let member = &self.members[it.member];
        // The backend of a simulated member always reports the latest version.
        let version =
            |it: &crate::member::SimProcess| it.machine.kv.store().reader().members().version();
        if member.running.as_ref().is_none_or(|running| version(running) < since::RECEIPTS) {
            return self.reset(id);
        }
        let host = self.remote.hosts.entry(it.member).or_insert_with(|| {
            let own = Arc::new(SimulatedMember::new(stage.clone(), it.member, member.incarnation));
            let client = Client::over(own.clone(), own.clone(), REQUEST_TIMEOUT);
            let options = HostOptions { zone: Some(zone_of(it.member)), ..HostOptions::default() };
            ClientHost::new(client, own, options)
        });
        let waker = stage.remote.waker(Endpoint::Member(id));
        it.served = Some(host.connection(ClientIdentity::Application, waker));
        it.is_accepted = true;
        if let Some(dispatcher) = self.remote.dispatchers.get(&id.0) {
            dispatcher.opened(LinkId(id.1));
        }
        self.advance_at(Endpoint::Client(id.0), self.now);
    }

    fn reach_client(&mut self, id: Connection) {
        let Some(chunk) = self.take_chunk(id, false) else { return };
        if let Some(dispatcher) = self.remote.dispatchers.get(&id.0) {
            dispatcher.received(LinkId(id.1), &chunk);
        }
        let Some(connection) = self.remote.connections.get(&id) else { return };
        if connection.to_client.is_closed && connection.to_client.bytes.is_empty() {
            return self.reset(id);
        }
        if chunk.len() >= BACKLOG_SIZE {
            self.advance_at(Endpoint::Member(id), self.now);
        }
        self.advance_at(Endpoint::Client(id.0), self.now);
        self.transmit(id);
    }
}

/// Time must pass between two steps of an endpoint.
const SHORTEST_STEP: Duration = Duration::from_micros(1);

/// After this time TCP sends a lost segment again.
const RETRANSMISSION: Duration = Duration::from_millis(200);

/// After a chunk of this size, its sender may have more that has waited for room.
const BACKLOG_SIZE: usize = 1024;

/// Members keep receipts for two minutes, and look at them every ten seconds.
const FORGOTTEN_WITHIN: Duration = Duration::from_secs(150);
