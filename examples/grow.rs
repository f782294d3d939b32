//! Grows a cluster from one member to five and then replaces all members by three others, while a
//! writer never stops: `cargo run --release --example grow`.
//!
//! Each put is timed. The longest time between two responses is the effect that clients notice.

use std::error::Error;
use std::net::TcpListener;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate::{Client, Cluster, Config, MemberId, Node, Security};

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

/// Default election timeout of members.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

fn main() -> Outcome {
    let folder = tempfile::tempdir()?;
    let addresses = free_addresses()?;
    let cluster = Cluster::new("grow").member("1", &addresses[0]);
    let first = Config::new(folder.path().join("1"))
        .named("1")
        .election_timeout(ELECTION_TIMEOUT)
        .cluster(cluster)
        .over_tcp(Security::Insecure);
    let mut nodes = vec![Node::open(first)?];
    let client = Mutex::new(nodes[0].client());
    let ends = AtomicBool::new(false);
    std::thread::scope(|scope| -> Outcome {
        let writer = scope.spawn(|| write(&client, &ends));
        let changed = change(&mut nodes, &client, &addresses, folder.path());
        ends.store(true, Ordering::Relaxed);
        let (count, longest) = writer.join().map_err(|_| "the writer panicked")??;
        changed?;
        println!("{count} puts, the longest took {longest:.1?}");
        println!("the election timeout is {ELECTION_TIMEOUT:?}");
        let found = nodes.last().ok_or("no member is left")?.range(quorate::Range::all()).wait()?;
        if found.count != count {
            return Err(format!("the last member has {} keys", found.count).into());
        }
        println!("the last member has all {count} of them");
        Ok(())
    })
}

/// Grows the cluster to five members, and moves it to three others.
fn change(
    nodes: &mut Vec<Node>,
    client: &Mutex<Client>,
    addresses: &[String],
    folder: &Path,
) -> Outcome {
    for number in 2..=8 {
        let name = number.to_string();
        let address = &addresses[number - 1];
        let config = Config::new(folder.join(&name)).named(name).at(address).join(&addresses[0]);
        nodes.push(Node::open(config.over_tcp(Security::Insecure))?);
        wait_for(&nodes[0], number)?;
    }
    // A client of a member that will be removed switches to another one first.
    let last = nodes[7].client();
    *client.lock() = last.clone();
    for number in 1..=5 {
        last.remove_member(nodes[number - 1].member_id()).wait()?;
        println!("member {number} was removed");
    }
    let stays = |node: &Node| nodes_left(&last).is_ok_and(|left| left.contains(&node.member_id()));
    nodes.retain(stays);
    Ok(())
}

fn nodes_left(client: &Client) -> Outcome<Vec<MemberId>> {
    let members = client.members().wait()?.members;
    Ok(members.iter().filter_map(|member| MemberId::from_u64(member.id)).collect())
}

/// Waits until the cluster has this number of voters.
fn wait_for(node: &Node, voters: usize) -> Outcome {
    let started = Instant::now();
    let votes = |members: &Vec<quorate::members::Member>| {
        members.iter().filter(|member| !member.is_learner).count() == voters
    };
    node.member_changes().find(votes).ok_or("the member has stopped")?;
    println!("{voters} members vote, {:.1?} after the last one was started", started.elapsed());
    Ok(())
}

/// Puts one key after the other, through the current member; returns their number, and the longest
/// time that one took.
fn write(client: &Mutex<Client>, ends: &AtomicBool) -> Outcome<(i64, Duration)> {
    let mut count = 0;
    let mut longest = Duration::ZERO;
    while !ends.load(Ordering::Relaxed) {
        let started = Instant::now();
        let client = client.lock().clone();
        client.put(format!("key/{count:08}"), "value").wait()?;
        longest = longest.max(started.elapsed());
        count += 1;
    }
    Ok((count, longest))
}

/// Returns eight addresses. All are bound at the same time, so that they differ.
fn free_addresses() -> Outcome<Vec<String>> {
    let listeners = [(); 8].map(|()| TcpListener::bind("127.0.0.1:0"));
    listeners.into_iter().map(|listener| Ok(listener?.local_addr()?.to_string())).collect()
}
