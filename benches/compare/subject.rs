//! The clusters that are compared.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use quorate::Client;
use quorate::api::CompactionRequest;
use quorate_benches::cluster::{At, EngineKind, Members, Network, Shape};
use quorate_benches::error::Outcome;
use quorate_benches::grpc::connect;
use quorate_benches::process::cpu_time;
use quorate_benches::servers::Servers;
use tonic::client::Grpc;
use tonic::transport::Channel;

use crate::caller::Caller;
use crate::floor::Floor;
use crate::hosts::Hosts;

/// Kind of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// Members in this process, which callers use without a network.
    Linked(Network),
    /// The same on the checkpoint engine.
    Checkpoint,
    /// See [`Floor`].
    Floor,
    /// Processes of Quorate. All callers share one remote client.
    Remote { is_encrypted: bool },
    /// Processes of Quorate that serve etcd's protocol.
    Gateway,
    /// Processes of etcd.
    Etcd,
    /// The same, but callers share their connections, as the clones of etcd's Rust client do.
    SharedEtcd,
}

/// A cluster that serves requests.
pub(crate) struct Subject {
    pub(crate) kind: Kind,
    pub(crate) members: u32,
    serves: Backends,
    /// The connections that callers share, by member.
    shared: Mutex<Vec<Grpc<Channel>>>,
}

enum Backends {
    Floor(Floor),
    Members { clients: Vec<Client>, _members: Members },
    Hosts(Client, Hosts),
    Servers(Servers),
}

/// The programs that run as processes.
pub(crate) struct Programs {
    pub(crate) member: Option<PathBuf>,
    pub(crate) etcd: Option<PathBuf>,
}

impl Kind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Linked(Network::Hub) => "linked",
            Self::Linked(Network::Tcp) => "linked, TCP",
            Self::Linked(Network::Tls) => "linked, TLS",
            Self::Remote { is_encrypted: false } => "remote",
            Self::Remote { is_encrypted: true } => "remote, TLS",
            Self::Checkpoint => "checkpoint",
            Self::Floor => "floor",
            Self::Gateway => "gateway",
            Self::Etcd => "etcd",
            Self::SharedEtcd => "etcd, shared",
        }
    }

    /// Returns the kinds that are compared for clusters of this size.
    pub(crate) fn of(members: u32) -> &'static [Self] {
        match members {
            1 => &[
                Self::Floor,
                Self::Linked(Network::Hub),
                Self::Checkpoint,
                Self::Remote { is_encrypted: false },
                Self::Remote { is_encrypted: true },
                Self::Gateway,
                Self::Etcd,
                Self::SharedEtcd,
            ],
            _ => &[
                Self::Linked(Network::Hub),
                Self::Linked(Network::Tcp),
                Self::Linked(Network::Tls),
                Self::Remote { is_encrypted: false },
                Self::Remote { is_encrypted: true },
                Self::Gateway,
                Self::Etcd,
                Self::SharedEtcd,
            ],
        }
    }
}

impl Subject {
    /// Bootstraps a cluster on new data below `data`; returns `None` if its program is missing.
    pub(crate) fn start(
        kind: Kind,
        members: u32,
        programs: &Programs,
        data: &Path,
    ) -> Outcome<Option<Self>> {
        let subject = |serves| Some(Self { kind, members, serves, shared: Mutex::default() });
        let program = match kind {
            Kind::Floor => return Ok(subject(Backends::Floor(Floor::start(data)?))),
            Kind::Linked(_) | Kind::Checkpoint => {
                let (engine, network) = match kind {
                    Kind::Linked(network) => (EngineKind::Rocksdb, network),
                    _ => (EngineKind::Checkpoint, Network::Hub),
                };
                let shape = Shape { engine, members };
                let members_here = Members::open_over(shape, network, data)?;
                // The leader comes first: a single caller uses it.
                let mut clients = members_here.clients(At::Leader);
                clients.extend(members_here.clients(At::Followers));
                let serves = Backends::Members { clients, _members: members_here };
                return Ok(subject(serves));
            }
            Kind::Remote { is_encrypted } => {
                let hosts = Hosts::start(members as usize, is_encrypted, data)?;
                return Ok(subject(Backends::Hosts(hosts.connect()?, hosts)));
            }
            Kind::Gateway => &programs.member,
            Kind::Etcd | Kind::SharedEtcd => &programs.etcd,
        };
        let Some(program) = program else { return Ok(None) };
        let servers = Servers::start(program, members as usize, data)?;
        Ok(subject(Backends::Servers(servers)))
    }

    /// Removes the history of the checkpoint engine, which would fill its quota in a few cases.
    pub(crate) fn stay_within_quota(&self) -> Outcome {
        if let (Kind::Checkpoint, Backends::Members { clients, .. }) = (self.kind, &self.serves) {
            let client = clients[0].with_timeout(Duration::from_mins(10));
            let revision = client.put("compacted", "").wait()?.header.revision;
            client.compact_with(CompactionRequest { revision, physical: true }).wait()?;
        }
        Ok(())
    }

    /// Returns whether callers need no network.
    pub(crate) fn is_linked(&self) -> bool {
        matches!(self.serves, Backends::Members { .. } | Backends::Floor(_))
    }

    /// Returns whether callers use a [`Client`], and not etcd's protocol.
    pub(crate) fn is_native(&self) -> bool {
        !matches!(self.serves, Backends::Servers(_))
    }

    /// Creates a caller: callers use the members in turn, the first one the leader.
    pub(crate) async fn caller(&self, index: usize) -> Outcome<Caller> {
        match &self.serves {
            Backends::Members { clients, .. } => {
                Ok(Caller::Member(clients[index % clients.len()].clone()))
            }
            Backends::Floor(floor) => Ok(Caller::Floor(floor.clone())),
            Backends::Hosts(client, _) => Ok(Caller::Member(client.clone())),
            Backends::Servers(servers) if self.kind == Kind::SharedEtcd => {
                self.shared_connection(servers.urls(), index).await.map(Caller::Server)
            }
            Backends::Servers(servers) => {
                let urls = servers.urls();
                Ok(Caller::Server(connect(&urls[index % urls.len()]).await?))
            }
        }
    }

    /// Returns the connection of a caller. The first caller of a measurement replaces all of them,
    /// because a connection ends with its runtime.
    async fn shared_connection(&self, urls: &[String], index: usize) -> Outcome<Grpc<Channel>> {
        let shared = || self.shared.lock().unwrap_or_else(PoisonError::into_inner);
        if index == 0 {
            let mut connections = Vec::new();
            for url in urls {
                connections.push(connect(url).await?);
            }
            *shared() = connections;
        }
        Ok(shared()[index % urls.len()].clone())
    }

    /// Returns the processor time of the servers so far; for members in this process it includes
    /// the callers.
    pub(crate) fn cpu_time(&self) -> Option<Duration> {
        match &self.serves {
            Backends::Members { .. } | Backends::Floor(_) => cpu_time(None),
            Backends::Hosts(_, hosts) => hosts.processes().map(|id| cpu_time(Some(id))).sum(),
            Backends::Servers(servers) => servers.processes().map(|id| cpu_time(Some(id))).sum(),
        }
    }
}
