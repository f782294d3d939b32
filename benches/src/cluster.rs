//! Members for measurements.

use std::net::TcpListener;
use std::path::Path;
use std::time::{Duration, Instant};

use quorate::hub::Hub;
use quorate::monitoring::Status;
use quorate::settings::Engine;
use quorate::{Client, Cluster, Config, MemoryData, Node, Security};
use tempfile::TempDir;

use crate::error::BenchError;

/// Storage of members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EngineKind {
    /// State and log in memory.
    Memory,
    /// State on RocksDB, log on raft-engine.
    Rocksdb,
    /// State in memory with checkpoints, log on raft-engine.
    Checkpoint,
}

impl EngineKind {
    /// Returns the engines that the command line can select.
    pub fn available() -> &'static [Self] {
        if cfg!(feature = "rocksdb") { &[Self::Memory, Self::Rocksdb] } else { &[Self::Memory] }
    }

    /// Returns the engine with this name.
    ///
    /// # Errors
    ///
    /// Returns [`BenchError::InvalidUsage`] if none with this name is compiled in.
    pub fn parse(text: &str) -> Result<Self, BenchError> {
        let found = Self::available().iter().find(|kind| kind.name() == text);
        found.copied().ok_or_else(|| BenchError::usage(format!("engine {text} is not compiled in")))
    }

    /// Returns the name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::Rocksdb => "rocksdb",
            Self::Checkpoint => "checkpoint",
        }
    }
}

/// The properties of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape {
    /// Storage of the members.
    pub engine: EngineKind,
    /// Number of members.
    pub members: u32,
}

/// The network between the members of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Network {
    /// None: messages are passed within the process.
    Hub,
    /// TCP on this machine.
    Tcp,
    /// The same, encrypted.
    Tls,
}

/// The members that callers use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum At {
    /// The leader.
    Leader,
    /// All members except the leader.
    Followers,
    /// All members in turn.
    Spread,
}

impl At {
    /// Returns the name as used in the names of cases.
    pub fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Followers => "followers",
            Self::Spread => "spread",
        }
    }
}

/// A cluster in this process. Dropping it stops the members and removes their data.
pub struct Members {
    nodes: Vec<Node>,
    leader: usize,
    /// Removed after the members have stopped; the field order matters.
    _folder: TempDir,
}

impl Members {
    /// Bootstraps a cluster on new data in a folder below `data` and waits for its leader.
    ///
    /// # Errors
    ///
    /// Returns a [`BenchError`] if that fails.
    pub fn open(shape: Shape, data: &Path) -> Result<Self, BenchError> {
        Self::open_over(shape, Network::Hub, data)
    }

    /// Does the same with a network between the members.
    ///
    /// # Errors
    ///
    /// Returns a [`BenchError`] if that fails.
    pub fn open_over(shape: Shape, network: Network, data: &Path) -> Result<Self, BenchError> {
        let folder = tempfile::Builder::new()
            .prefix("members-")
            .tempdir_in(data)
            .map_err(|error| BenchError::file(data, error))?;
        let names = &NAMES[..shape.members as usize];
        let cluster = match network {
            Network::Hub => Cluster::of_names("bench", names.iter().copied()),
            Network::Tcp | Network::Tls => {
                let addresses = free_addresses(names.len())
                    .map_err(|error| BenchError::file(folder.path(), error))?;
                let members = names.iter().zip(addresses);
                members.fold(Cluster::new("bench"), |all, (name, at)| all.member(*name, at))
            }
        };
        let hub = Hub::new();
        let mut nodes = Vec::new();
        for name in names {
            let config = match shape.engine {
                EngineKind::Memory => Config::in_memory(&MemoryData::new()),
                EngineKind::Checkpoint => {
                    Config::new(folder.path().join(name)).engine(Engine::Checkpoint)
                }
                EngineKind::Rocksdb => Config::new(folder.path().join(name)),
            };
            let config = config.named(*name).cluster(cluster.clone());
            let config = match network {
                _ if shape.members == 1 => config,
                Network::Hub => config.in_process(&hub),
                Network::Tcp => config.over_tcp(Security::Insecure),
                Network::Tls => config.over_tcp(Security::shared_secret(SECRET)),
            };
            let node = Node::open(config).map_err(|source| BenchError::Open { name, source })?;
            nodes.push(node);
        }
        let leader = settle(&nodes)?;
        Ok(Self { nodes, leader, _folder: folder })
    }

    /// Returns clients of these members.
    pub fn clients(&self, at: At) -> Vec<Client> {
        let nodes = self.nodes.iter().enumerate();
        let chosen = nodes.filter(|(index, _)| match at {
            At::Leader => *index == self.leader,
            At::Followers => *index != self.leader,
            At::Spread => true,
        });
        chosen.map(|(_, node)| node.client()).collect()
    }

    /// Returns a client of the leader.
    pub fn leader(&self) -> Client {
        self.nodes[self.leader].client()
    }

    /// Returns the number of elections so far.
    pub fn elections(&self) -> u64 {
        let won = |node: &Node| {
            status(node).consensus.map_or(0, |consensus| consensus.counters.elections_won)
        };
        self.nodes.iter().map(won).sum()
    }

    /// Returns how many requests of a kind have succeeded at all members.
    pub fn successes(&self, what: &str) -> u64 {
        self.nodes.iter().map(|node| node.metrics().successes(what)).sum()
    }

    /// Stops the members without flushing their state, because it is about to be removed.
    pub fn discard(self) {
        self.nodes.into_iter().for_each(Node::kill);
    }
}

/// Returns free addresses of this machine. All are held until all are known, so they differ.
fn free_addresses(count: usize) -> std::io::Result<Vec<String>> {
    let listeners = (0..count).map(|_| TcpListener::bind("127.0.0.1:0"));
    let listeners: Vec<TcpListener> = listeners.collect::<Result<_, _>>()?;
    listeners.iter().map(|listener| Ok(listener.local_addr()?.to_string())).collect()
}

fn status(node: &Node) -> Status {
    node.status().wait().expect("a member always has a status")
}

/// Waits until every member knows the same leader and accepts writes; returns the index of the
/// leader.
fn settle(nodes: &[Node]) -> Result<usize, BenchError> {
    let deadline = Instant::now() + SETTLE_MAX;
    while Instant::now() < deadline {
        // Each of these writes waits for a leader, so this loop does not spin.
        let wrote = nodes
            .iter()
            .all(|node| node.put("settled", node.member_id().to_string()).wait().is_ok());
        let leader = nodes.iter().position(|node| status(node).is_leader());
        let Some(leader) = leader.filter(|_| wrote) else { continue };
        let id = nodes[leader].member_id();
        if nodes.iter().all(|node| status(node).leader() == Some(id)) {
            return Ok(leader);
        }
    }
    Err(BenchError::NoLeader)
}

const SECRET: &str = "a secret for benchmarks only";

/// Names of the members of the largest cluster.
const NAMES: [&str; 7] = ["a", "b", "c", "d", "e", "f", "g"];

/// Many election timeouts; only a broken machine needs longer.
const SETTLE_MAX: Duration = Duration::from_secs(60);
