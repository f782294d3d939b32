//! The tests of clients and recipes once more, with a remote client of each member.
//!
//! Those files take `Node`, `open` and `open_three` from their parent module. A test of a handle
//! that ends with its member belongs in `endings`: a remote client waits for another member.

#![expect(clippy::duplicate_mod, reason = "the same tests run with other clients")]

#[path = "assignments.rs"]
mod assignments;
#[path = "barriers.rs"]
mod barriers;
#[path = "cached.rs"]
mod cached;
#[path = "chosen_revisions.rs"]
mod chosen_revisions;
#[path = "computed.rs"]
mod computed;
#[path = "contention.rs"]
mod contention;
#[path = "data_model.rs"]
mod data_model;
#[path = "deliveries.rs"]
mod deliveries;
#[path = "giving_up.rs"]
mod giving_up;
#[path = "history.rs"]
mod history;
#[path = "indexes.rs"]
mod indexes;
#[path = "jobs.rs"]
mod jobs;
#[path = "live_config.rs"]
mod live_config;
#[path = "locks.rs"]
mod locks;
#[path = "namespace.rs"]
mod namespace;
#[path = "permissions.rs"]
mod permissions;
#[path = "prefix_limits.rs"]
mod prefix_limits;
#[path = "queues.rs"]
mod queues;
#[path = "registry.rs"]
mod registry;
#[path = "shared_locks.rs"]
mod shared_locks;
#[path = "transactions.rs"]
mod transactions;
#[path = "undo.rs"]
mod undo;

use std::collections::BTreeMap;
use std::io;
use std::net::{Shutdown, TcpStream};
use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorate::auth::Audit;
use quorate::backup::Source;
use quorate::monitoring::Metrics;
use quorate::{
    Client, ClientCredentials, Cluster, Config, Dialer, MemberId, OpenError, Pending,
    RemoteClients, Security,
};

use crate::memory::OPENED;
use crate::ports::free_port;

/// A member whose requests come from a remote client.
#[derive(Debug)]
struct Node {
    client: Client,
    member: quorate::Node,
}

impl Deref for Node {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl Node {
    fn open(config: Config) -> Result<Self, OpenError> {
        let network = Network::default();
        let member = network.open("alone", config.at("alone"))?;
        // The publication of the address would show in the audit of a test.
        while member
            .members()
            .wait()
            .expect(OPENED)
            .members
            .iter()
            .all(|it| it.peer_urls.is_empty())
        {
            member.after(Duration::from_millis(5)).wait().expect(OPENED);
        }
        Ok(network.connect("alone", member))
    }

    fn client(&self) -> Client {
        self.client.clone()
    }

    fn member_id(&self) -> MemberId {
        self.member.member_id()
    }

    fn metrics(&self) -> Metrics {
        self.member.metrics()
    }

    fn audit(&self) -> Audit {
        self.member.audit()
    }

    fn backup_source(&self) -> Source {
        self.member.backup_source()
    }

    fn close(self) -> Pending<()> {
        self.member.close()
    }
}

fn open() -> Node {
    Node::open(super::with_operator()).expect(OPENED)
}

fn open_three() -> (Network, [Node; 3]) {
    let network = Network::default();
    let names = ["a", "b", "c"];
    let cluster = names.iter().fold(Cluster::new("test"), |all, name| all.member(*name, *name));
    let members = names.map(|name| {
        let config = super::with_operator().named(name).cluster(cluster.clone());
        let config = config
            .heartbeat_interval(Duration::from_millis(20))
            .election_timeout(Duration::from_millis(200));
        (name, network.open(name, config).expect(OPENED))
    });
    let nodes = members.map(|(name, member)| network.connect(name, member));
    (network, nodes)
}

/// The connections between members. Their addresses are names that only this network knows, so each
/// client stays with its member, as a local one does.
#[derive(Clone, Default)]
struct Network(Arc<Mutex<NetworkState>>);

#[derive(Default)]
struct NetworkState {
    ports: BTreeMap<&'static str, u16>,
    names: BTreeMap<MemberId, &'static str>,
    streams: Vec<([String; 2], TcpStream)>,
    isolated: Option<&'static str>,
}

impl Network {
    fn open(&self, name: &'static str, config: Config) -> Result<quorate::Node, OpenError> {
        let port = free_port();
        self.state().ports.insert(name, port);
        let network = self.clone();
        let dialer = Dialer::new(move |to, _| Ok(network.dial([name, to])?.into()));
        let config = config.over_tcp(Security::Insecure).dialer(dialer);
        let config = config.listen(format!("127.0.0.1:{port}"));
        let member = quorate::Node::open(config.remote_clients(RemoteClients::insecure()))?;
        self.state().names.insert(member.member_id(), name);
        Ok(member)
    }

    fn connect(&self, name: &str, member: quorate::Node) -> Node {
        let address = format!("127.0.0.1:{}", self.state().ports[name]);
        let client = quorate::connect([address], ClientCredentials::insecure()).wait();
        Node { client: client.expect("the member serves clients"), member }
    }

    fn dial(&self, ends: [&str; 2]) -> io::Result<TcpStream> {
        let mut state = self.state();
        let is_cut = state.isolated.is_some_and(|name| ends.contains(&name));
        let port = state.ports.get(ends[1]).filter(|_| !is_cut);
        let stream = TcpStream::connect(("127.0.0.1", *port.ok_or(io::ErrorKind::NotConnected)?))?;
        stream.set_nodelay(true)?;
        state.streams.push((ends.map(str::to_owned), stream.try_clone()?));
        Ok(stream)
    }

    /// Cuts a member off from the other members, but not from its client.
    fn isolate(&self, member: MemberId) {
        let mut state = self.state();
        let name = state.names[&member];
        state.isolated = Some(name);
        for (_, stream) in state.streams.iter().filter(|it| it.0.iter().any(|end| end == name)) {
            let _closed_already = stream.shutdown(Shutdown::Both);
        }
    }

    fn heal(&self) {
        self.state().isolated = None;
    }

    fn state(&self) -> MutexGuard<'_, NetworkState> {
        self.0.lock().expect("no holder panics")
    }
}
