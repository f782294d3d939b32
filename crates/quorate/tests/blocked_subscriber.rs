//! Members whose `tracing` subscriber blocks. This test has its own process and subscriber.

use std::time::Duration;

use quorate::api::AlarmType;
use quorate::hub::Hub;
use quorate::{Cluster, Config, MemoryData, Node};

/// Never returns, like a write to a full pipe.
fn blocked_writer() -> std::io::Sink {
    loop {
        std::thread::park();
    }
}

#[test]
fn members_elect_write_end_leases_and_close_while_their_subscriber_blocks() {
    tracing_subscriber::fmt().with_writer(blocked_writer).init();
    let hub = Hub::new();
    let names = ["a", "b", "c"];
    let nodes = names.map(|name| {
        let config = Config::in_memory(&MemoryData::new()).named(name).in_process(&hub);
        let config = config.cluster(Cluster::of_names("blocked", names));
        Node::open(config.compact_when_full(false).request_timeout(Duration::from_secs(60)))
            .expect("it opens")
    });
    for node in &nodes {
        node.put("k", "v").wait().expect("a quorum responds");
    }
    let lease = nodes[0].lease(Duration::from_secs(1)).wait().expect("a quorum responds").id();
    // The background maintenance logs alarms, and ends leases.
    nodes[0].raise_alarm(nodes[0].member_id(), AlarmType::NoSpace).wait().expect("it is raised");
    while nodes[0].lease_time_to_live(lease, false).wait().expect("a quorum responds").ttl >= 0 {
        std::thread::sleep(Duration::from_millis(50));
    }
    for closing in nodes.map(Node::close) {
        closing.wait().expect("it closes");
    }
}
