//! Measures how long new members need until they serve, for each way into a cluster: `cargo bench
//! -p quorate-benches --bench bootstrap`. An optional number sets the number of repetitions; the
//! default is 10.
//!
//! Three members with their data on disk communicate over TCP on this machine. All are started at
//! the same time, except for those that join one after the other. They serve when a write was
//! acknowledged. An etcd and a name server are started before the measurement; a case without its
//! program is skipped.

#[path = "../../crates/discovery/tests/discovery/peers.rs"]
mod peers;
#[path = "../../tests/common/ports.rs"]
mod ports;

use std::error::Error;
use std::thread;
use std::time::{Duration, Instant};

use quorate::discovery::Discovery;
use quorate::{Cluster, Config, Node, Security};
use tempfile::TempDir;

use peers::{Etcd, NameServer};
use ports::free_port;

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

/// New members with their folders and configurations.
struct Members {
    configs: Vec<Config>,
    addresses: Vec<String>,
    _folder: TempDir,
}

/// The time until each member served, in the order of the members. `None` if a program is missing.
type Times = Outcome<Option<Vec<Duration>>>;

fn main() -> Outcome {
    let times = std::env::args().filter_map(|text| text.parse().ok()).next().unwrap_or(10);
    println!("{:34} first serves (p50, max)  all serve (p50, max)", "way");
    for (way, found) in [
        ("a list of all members", listed as fn(Members) -> Times),
        ("one, and others join it in turn", joining),
        ("a discovery URL of etcd's v2 API", by_url),
        ("a token in an etcd", by_token),
        ("SRV records", by_domain),
    ] {
        let taken =
            (0..times).map(|_| found(Members::new()?)).collect::<Outcome<Option<Vec<_>>>>()?;
        let Some(taken) = taken else { continue };
        let [first, all] = [0, NAMES.len() - 1].map(|slot| {
            let mut taken: Vec<Duration> = taken.iter().map(|times| times[slot]).collect();
            taken.sort_unstable();
            (taken[(taken.len() - 1) / 2], taken[taken.len() - 1])
        });
        println!("{way:34} {:10.1?} {:10.1?} {:11.1?} {:9.1?}", first.0, first.1, all.0, all.1);
    }
    Ok(())
}

impl Members {
    fn new() -> Outcome<Self> {
        let folder = TempDir::new()?;
        let addresses = NAMES.map(|_| format!("http://127.0.0.1:{}", free_port()));
        let config = |(name, address): (&str, &String)| {
            let config = Config::new(folder.path().join(name)).named(name);
            config.over_tcp(Security::Insecure).at(address)
        };
        let configs = NAMES.into_iter().zip(&addresses).map(config).collect();
        Ok(Self { configs, addresses: addresses.into(), _folder: folder })
    }

    /// Opens all members at once.
    fn open(&self, change: impl Fn(Config) -> Config) -> Times {
        let began = Instant::now();
        let (nodes, mut times): (Vec<Node>, Vec<Duration>) = thread::scope(|scope| {
            let open = |config: &Config| {
                let config = change(config.clone());
                scope.spawn(move || open(config, began))
            };
            let opening: Vec<_> = self.configs.iter().map(open).collect();
            let opened = opening.into_iter().map(|it| it.join().expect("no panic"));
            opened.collect::<Outcome<Vec<_>>>()
        })?
        .into_iter()
        .unzip();
        nodes.into_iter().for_each(Node::kill);
        times.sort_unstable();
        Ok(Some(times))
    }
}

/// Opens a member; returns the time from `began` until it served.
fn open(config: Config, began: Instant) -> Outcome<(Node, Duration)> {
    let node = Node::open(config)?;
    node.put("key", "value").wait()?;
    Ok((node, began.elapsed()))
}

fn listed(members: Members) -> Times {
    let pairs = NAMES.iter().zip(&members.addresses);
    let cluster = pairs.fold(Cluster::new("founding"), |cluster, (name, address)| {
        cluster.member(*name, address.as_str())
    });
    members.open(|config| config.cluster(cluster.clone()))
}

fn joining(members: Members) -> Times {
    let began = Instant::now();
    let address = &members.addresses[0];
    let mut nodes = Vec::new();
    let mut times = Vec::new();
    for config in members.configs.clone() {
        let config = if nodes.is_empty() {
            config.cluster(Cluster::new("founding").member(NAMES[0], address.as_str()))
        } else {
            config.join(address.as_str())
        };
        let (node, time) = open(config, began)?;
        nodes.push(node);
        times.push(time);
    }
    nodes.into_iter().for_each(Node::kill);
    Ok(Some(times))
}

fn by_url(members: Members) -> Times {
    let Some(etcd) = Etcd::start() else { return Ok(None) };
    let url = etcd.prepare("founding", "3");
    members.open(|config| config.discover(Discovery::url(&url)))
}

fn by_token(members: Members) -> Times {
    let Some(etcd) = Etcd::start() else { return Ok(None) };
    // 3 in Base64.
    etcd.prepare_token("Mw==");
    members.open(|config| config.discover(Discovery::token("t", [&etcd.url])))
}

fn by_domain(members: Members) -> Times {
    let record = |address: &String| {
        let port = address.rsplit(':').next().unwrap_or_default();
        format!("_etcd-server._tcp.example.test,localhost,{port}")
    };
    let records: Vec<String> = members.addresses.iter().map(record).collect();
    let Some(server) = NameServer::start(&records) else { return Ok(None) };
    members
        .open(|config| config.discover(Discovery::dns("example.test").name_server(server.address)))
}

const NAMES: [&str; 3] = ["a", "b", "c"];
