//! Measures how long writes are impossible when a leader dies: `cargo bench -p quorate-benches
//! --bench failover`. An optional number sets how many leaders die; the default is 100.
//!
//! Three members with their data in memory communicate over TCP on this machine. A leader dies
//! without notifying the others, so most of the time is the election timeout: the others wait once
//! to twice as long.

use std::error::Error;
use std::net::TcpListener;
use std::time::{Duration, Instant};

use quorate::{Cluster, Config, MemoryData, Node, Security};

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

const NAMES: [&str; 3] = ["a", "b", "c"];

/// Heartbeat interval and election timeout: the default ones, and short ones for a fast network.
const TIMES: [(u64, u64); 2] = [(100, 1_000), (20, 200)];

fn main() -> Outcome {
    let deaths = std::env::args().filter_map(|text| text.parse().ok()).next().unwrap_or(100);
    println!("deaths  election timeout      p50      p99      max");
    for (heartbeat, election) in TIMES {
        let mut pauses = Members::new(heartbeat, election)?.kill_leaders(deaths)?;
        pauses.sort_unstable();
        let at = |percent: usize| pauses[(pauses.len() - 1) * percent / 100];
        let election = Duration::from_millis(election);
        println!("{deaths:6}  {election:16.1?} {:8.1?} {:8.1?} {:8.1?}", at(50), at(99), at(100));
    }
    Ok(())
}

struct Members {
    configs: Vec<Config>,
    nodes: Vec<Node>,
}

impl Members {
    fn new(heartbeat: u64, election: u64) -> Outcome<Self> {
        let mut cluster = Cluster::new("failover");
        for name in NAMES {
            let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
            cluster = cluster.member(name, address.to_string());
        }
        let config = |name| {
            let config = Config::in_memory(&MemoryData::new()).named(name);
            config
                .cluster(cluster.clone())
                .over_tcp(Security::Insecure)
                .heartbeat_interval(Duration::from_millis(heartbeat))
                .election_timeout(Duration::from_millis(election))
        };
        let configs: Vec<Config> = NAMES.into_iter().map(config).collect();
        let nodes = configs.iter().cloned().map(Node::open).collect::<Result<_, _>>()?;
        Ok(Self { configs, nodes })
    }

    /// Kills leaders; returns the time until the next acknowledged put for each of them.
    fn kill_leaders(&mut self, deaths: usize) -> Outcome<Vec<Duration>> {
        let mut pauses = Vec::new();
        for death in 0..deaths {
            self.nodes.iter().try_for_each(|node| node.put("all", "well").wait().map(drop))?;
            let leader = self.nodes[0].leader_changes().find_map(|leader| leader.member);
            let leader = leader.ok_or("the member has stopped")?;
            let slot = self.nodes.iter().position(|node| node.member_id() == leader);
            let slot = slot.ok_or("the leader is not one of these members")?;
            self.nodes.remove(slot).kill();
            let killed = Instant::now();
            self.nodes[death % 2].put("after", "it").wait()?;
            pauses.push(killed.elapsed());
            self.nodes.insert(slot, Node::open(self.configs[slot].clone())?);
        }
        Ok(pauses)
    }
}
