//! Monitoring of a cluster: three members in this process, of which the leader dies.
//!
//! ```sh
//! cargo run --release -p quorate-examples --example monitoring
//! ```

use std::error::Error;
use std::thread;
use std::time::Duration;

use quorate::hub::Hub;
use quorate::{Cluster, Config, MemoryData, Node};

fn main() -> Result<(), Box<dyn Error>> {
    // Members log their events through `tracing`; any subscriber works.
    tracing_subscriber::fmt().init();

    let hub = Hub::new();
    let names = ["a", "b", "c"];
    let cluster = Cluster::of_names("orders", names);
    let open = |name| {
        let config = Config::in_memory(&MemoryData::new()).named(name).cluster(cluster.clone());
        Node::open(config.in_process(&hub))
    };
    let mut nodes = names.into_iter().map(open).collect::<Result<Vec<_>, _>>()?;
    for number in 0..1_000 {
        nodes[number % 3].put(format!("order/{number}"), "placed").wait()?;
    }

    // An application gets changes of the leader as an iterator, or as a stream.
    let leader = nodes[0].leader_changes().find_map(|now| now.member);
    let leader = leader.ok_or("the member has stopped")?;
    let index = nodes.iter().position(|node| node.member_id() == leader);
    nodes.remove(index.ok_or("the leader is not one of these members")?).kill();

    // The first remaining member, whichever it is, reports the next leader.
    let next = nodes[0].leader_changes().find_map(|now| now.member.filter(|next| *next != leader));
    println!("\nmember {} is the new leader\n", next.ok_or("the member has stopped")?);
    nodes[0].put("order/1000", "placed").wait()?;

    // The text for Prometheus; `metrics()` returns the same as plain numbers.
    println!("\n{}", nodes[0].metrics().render_prometheus());

    // A single member of three has no quorum, and reports that.
    nodes.remove(1).kill();
    thread::sleep(Duration::from_secs(3));
    nodes[0].problems().iter().for_each(|problem| println!("{problem}"));
    Ok(())
}
