//! The clusters that are compared.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate::Client;
use quorate_benches::cluster::{At, EngineKind, Members, Network, Shape};
use quorate_benches::error::Outcome;
use quorate_benches::grpc::connect;
use quorate_benches::process::cpu_time;
use quorate_benches::servers::Servers;

use crate::caller::Caller;

/// Kind of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// Members in this process, which callers use without a network.
    Linked(Network),
    /// Processes of Quorate that serve etcd's protocol.
    Gateway,
    /// Processes of etcd.
    Etcd,
}

/// A cluster that serves requests.
pub(crate) struct Subject {
    pub(crate) kind: Kind,
    pub(crate) members: u32,
    serves: Backends,
}

enum Backends {
    Members { clients: Vec<Client>, _members: Members },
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
            Self::Gateway => "gateway",
            Self::Etcd => "etcd",
        }
    }

    /// Returns the kinds that are compared for clusters of this size.
    pub(crate) fn of(members: u32) -> &'static [Self] {
        match members {
            1 => &[Self::Linked(Network::Hub), Self::Gateway, Self::Etcd],
            _ => &[
                Self::Linked(Network::Hub),
                Self::Linked(Network::Tcp),
                Self::Linked(Network::Tls),
                Self::Gateway,
                Self::Etcd,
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
        let program = match kind {
            Kind::Linked(network) => {
                let shape = Shape { engine: EngineKind::Rocksdb, members };
                let members_here = Members::open_over(shape, network, data)?;
                // The leader comes first: a single caller uses it.
                let mut clients = members_here.clients(At::Leader);
                clients.extend(members_here.clients(At::Followers));
                let serves = Backends::Members { clients, _members: members_here };
                return Ok(Some(Self { kind, members, serves }));
            }
            Kind::Gateway => &programs.member,
            Kind::Etcd => &programs.etcd,
        };
        let Some(program) = program else { return Ok(None) };
        let servers = Servers::start(program, members as usize, data)?;
        Ok(Some(Self { kind, members, serves: Backends::Servers(servers) }))
    }

    /// Returns whether callers need no network.
    pub(crate) fn is_linked(&self) -> bool {
        matches!(self.serves, Backends::Members { .. })
    }

    /// Creates a caller: callers use the members in turn, the first one the leader.
    pub(crate) async fn caller(&self, index: usize) -> Outcome<Caller> {
        match &self.serves {
            Backends::Members { clients, .. } => {
                Ok(Caller::Member(clients[index % clients.len()].clone()))
            }
            Backends::Servers(servers) => {
                let urls = servers.urls();
                Ok(Caller::Server(connect(&urls[index % urls.len()]).await?))
            }
        }
    }

    /// Returns the processor time of the servers so far; for members in this process it includes
    /// the callers.
    pub(crate) fn cpu_time(&self) -> Option<Duration> {
        match &self.serves {
            Backends::Members { .. } => cpu_time(None),
            Backends::Servers(servers) => servers.processes().map(|id| cpu_time(Some(id))).sum(),
        }
    }
}
