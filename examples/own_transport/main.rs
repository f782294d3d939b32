//! Runs a cluster over a transport of its own: `cargo run --release --example own_transport`.
//!
//! The cluster is bootstrapped, grows, replaces a lost disk, and is repaired after it has lost its
//! quorum. `switchboard.rs` has the transport, and `tests.rs` runs the conformance suite on it.

mod switchboard;
#[cfg(test)]
mod tests;

use std::error::Error;
use std::sync::Arc;

use quorate::members::Member;
use quorate::repair::{Forcing, RepairError, force_new_cluster_once};
use quorate::{ByteSize, Cluster, Config, MemoryData, Node};

use crate::switchboard::Switchboard;

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

fn main() -> Outcome {
    let board = Arc::new(Switchboard::default());
    let cluster = Cluster::new("phones").member("a", "line-a").member("b", "line-b");
    let config_of_a = config(&board, "a").cluster(cluster.clone());
    let a = Node::open(config_of_a.clone())?;
    let b = Node::open(config(&board, "b").cluster(cluster))?;
    for number in 0..100 {
        a.put(format!("key/{number}"), vec![0; 16 * 1024]).wait()?;
    }
    println!("a and b have bootstrapped a cluster");

    let c = Node::open(config(&board, "c").join("line-a"))?;
    wait_until_votes(&c)?;
    assert!(board.streams_opened() > 0, "the log is purged, so c needs a snapshot");
    println!("c has joined, and got a snapshot");

    drop(c);
    let c = Node::open(config(&board, "c").rejoin("line-b"))?;
    wait_until_votes(&c)?;
    assert_eq!(c.members().wait()?.members.len(), 3);
    println!("c has lost its data, and rejoined");

    drop(a);
    match force_new_cluster_once(&config_of_a, None) {
        Err(RepairError::OthersRun { running }) => {
            assert!(running.len() == 2 && running.iter().all(|member| member.is_recognized));
            println!("no new cluster while {} runs", running[0]);
        }
        _ => return Err("the running members were not found".into()),
    }
    b.kill();
    c.kill();
    if let Forcing::Planned(plan) = force_new_cluster_once(&config_of_a, None)? {
        plan.carry_out()?;
    }
    let _a = Node::open(config_of_a)?;
    let d = Node::open(config(&board, "d").join("line-a"))?;
    wait_until_votes(&d)?;
    assert!(d.get("key/99").wait()?.is_some());
    println!("a has become a new cluster, and d has joined it");
    Ok(())
}

/// Returns the configuration of a member with empty data, which keeps little of its log.
fn config(board: &Arc<Switchboard>, name: &str) -> Config {
    let board = board.clone();
    let address = format!("line-{name}");
    let config = Config::in_memory(&MemoryData::new()).named(name).at(&address);
    let config = config.log_keep_entries(0).flush_after_size(ByteSize::kib(64));
    config.over(move |cluster, member| Arc::new(board.phone(&address, cluster, member)))
}

fn wait_until_votes(node: &Node) -> Outcome {
    let is_voter = |member: &Member| member.id == node.member_id().get() && !member.is_learner;
    let mut changes = node.member_changes();
    changes.find(|members| members.iter().any(is_voter)).ok_or("the member has stopped")?;
    Ok(())
}
