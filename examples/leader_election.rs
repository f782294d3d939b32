//! Elects one of several processes as leader; when it dies, another one takes over.
//!
//! ```text
//! cargo run --release --example leader_election
//! ```

use std::error::Error;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use quorate::hub::Hub;
use quorate::recipes::RecipeError::RequirementFailed;
use quorate::recipes::{Election, Session};
use quorate::{Client, Cluster, Config, Node, put};

fn main() -> Result<(), Box<dyn Error>> {
    // Three members in this process; an application has one in each of its processes.
    let folder = tempfile::tempdir()?;
    let hub = Hub::new();
    let names = ["a", "b", "c"];
    let cluster = Cluster::of_names("leader-election", names);
    let mut nodes = Vec::new();
    for name in names {
        let config = Config::new(folder.path().join(name))
            .named(name)
            .heartbeat_interval(Duration::from_millis(20))
            .election_timeout(Duration::from_millis(200));
        nodes.push(Node::open(config.cluster(cluster.clone()).in_process(&hub))?);
    }

    // The first process campaigns and is elected. Its session lives as long as it renews its lease.
    let session = Session::start(&nodes[0], SESSION_TTL).wait()?;
    let leads = Election::new("scheduler").campaign(&session, names[0]).wait()?;
    println!("a leads, fencing token {}", leads.token());

    // The others campaign as well, and wait.
    let (elected, elections) = mpsc::channel();
    let others: Vec<_> = [1, 2]
        .map(|i| {
            let client = nodes[i].client();
            let elected = elected.clone();
            std::thread::spawn(move || stand(&client, names[i], &elected))
        })
        .into();

    // With the fence, a write fails unless its leader still leads.
    nodes[0].txn().fenced(&leads).then(put("schedule", "by a")).commit().wait()?;

    // The process of the leader dies: its lease is no longer renewed.
    nodes.remove(0).close().wait()?;
    let closed = Instant::now();
    let (name, token) = elections.recv_timeout(TIMEOUT)?;
    println!("{name} leads {:.2?} after a was closed, fencing token {token}", closed.elapsed());
    ensure(token > leads.token(), "a later leader has a greater token")?;

    // A late write of the old leader is refused.
    let late = nodes[0].txn().fenced(&leads).then(put("schedule", "too late")).commit().wait();
    ensure(
        matches!(late, Err(quorate::Error::Recipe(RequirementFailed { .. }))),
        "a no longer leads",
    )?;

    // After a leader resigns, the next one is elected at once.
    let resigned = Instant::now();
    let (name, last) = elections.recv_timeout(TIMEOUT)?;
    println!("{name} leads {:.2?} later, fencing token {last}", resigned.elapsed());
    ensure(last > token, "and the next leader an even greater one")?;
    for other in others {
        other.join().map_err(|_| "a candidate panicked")??;
    }
    Ok(())
}

/// Campaigns, reports its election, and resigns.
fn stand(
    client: &Client,
    name: &'static str,
    elected: &mpsc::Sender<(&'static str, i64)>,
) -> Result<(), quorate::Error> {
    let session = Session::start(client, SESSION_TTL).wait()?;
    let leads = Election::new("scheduler").campaign(&session, name).wait()?;
    // The receiver is gone if the example has failed.
    let _ = elected.send((name, leads.token()));
    leads.resign().wait()
}

fn ensure(holds: bool, what: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(format!("this does not hold: {what}")) }
}

/// Time after which a dead leader is replaced.
const SESSION_TTL: Duration = Duration::from_secs(10);

const TIMEOUT: Duration = Duration::from_secs(30);
